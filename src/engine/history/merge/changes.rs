//! Reads the documents that a branch has changed, in id order and in bounded memory.

use std::sync::Arc;

use super::plan::Change;
use crate::error::Result;
use crate::namespace::{Namespace, View};
use crate::read::{Diff, Difference, Documents};

/// A comparison of states of a branch.
#[derive(Debug)]
pub(super) struct Changes {
    diff: Diff,
}

impl Changes {
    /// Begins to compare the base, which is the first of `states`, with the last. Errors: from the readers.
    pub(super) async fn new(branch: &Namespace, states: &[Arc<View>]) -> Result<Self> {
        let base = Documents::all(branch, Arc::clone(&states[0])).await?;
        let head = Documents::all(branch, Arc::clone(&states[states.len() - 1])).await?;
        Ok(Self {
            diff: Diff::new(base, head, None).await?,
        })
    }

    /// Returns the next changes, possibly none; `None` at the end. Errors: from the readers.
    pub(super) async fn next(&mut self) -> Result<Option<Vec<Change>>> {
        let differences = self.diff.next(usize::MAX).await?;
        Ok(differences.map(|all| all.into_iter().map(change_of).collect()))
    }
}

fn change_of(Difference { id, old, new }: Difference) -> Change {
    Change {
        id,
        versions: vec![old, new],
    }
}
