//! A trap kills one node at a chosen write to the store.

use std::collections::VecDeque;

/// The writes that a node must send, in order; it dies at the last.
#[derive(Debug)]
pub struct Trap {
    pub node: String,
    /// Each a verb and a part of a key, such as `create /pins/`.
    pub writes: VecDeque<&'static str>,
    /// Whether the last write still reaches the store.
    pub is_sent: bool,
}

impl Trap {
    /// Notes a write, and returns whether it is the last.
    pub(crate) fn springs(&mut self, node: &str, verb: &str, key: &str) -> bool {
        let expected = self.writes.front().and_then(|write| write.split_once(' '));
        let is_next = node == self.node
            && expected.is_some_and(|(wanted, part)| wanted == verb && key.contains(part));
        is_next && self.writes.pop_front().is_some() && self.writes.is_empty()
    }
}
