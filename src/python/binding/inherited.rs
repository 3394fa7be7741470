//! Values that belong to the threads of one process.

use std::mem::ManuallyDrop;
use std::ops::{Deref, DerefMut};

/// A value that the child of a `fork` never drops: that could wait for a lock of a thread that stayed in the parent.
#[derive(Debug)]
pub(super) struct NotInherited<T> {
    value: Option<T>,
    forks: forkguard::Guard,
}

impl<T> NotInherited<T> {
    pub(super) fn new(value: T) -> Self {
        Self {
            value: Some(value),
            forks: forkguard::new(),
        }
    }
}

impl<T> Deref for NotInherited<T> {
    type Target = T;

    fn deref(&self) -> &T {
        self.value.as_ref().expect("only `drop` takes the value")
    }
}

impl<T> DerefMut for NotInherited<T> {
    fn deref_mut(&mut self) -> &mut T {
        self.value.as_mut().expect("only `drop` takes the value")
    }
}

impl<T> Drop for NotInherited<T> {
    fn drop(&mut self) {
        if self.forks.detected_fork() {
            let _ = ManuallyDrop::new(self.value.take());
        }
    }
}
