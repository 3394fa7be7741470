//! The erasures of a source that have also reached a branch. A merge of a branch that has missed one could bring documents back.
//!
//! No list of erased ids is kept, so a later erasure cannot make up for one that was missed.

use std::collections::BTreeMap;

use super::checkpoint::Checkpoint;
use super::settings::{MERGE_ERASURE, parse_setting};
use super::state::State;
use crate::types::WalSeq;

/// The position of an erasure's mark, and that of the one before it in the same log.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct MarkLink {
    /// The previous mark, if there is any.
    pub previous: Option<WalSeq>,
    /// The mark.
    pub seq: WalSeq,
}

impl State {
    /// Whether every erasure in `source` has reached this branch of it.
    pub fn shares_erasures_of(&self, source: &State) -> bool {
        source.erasure_mark().map(|mark| mark.seq) <= self.shared_erasure()
    }

    /// The change to a branch's settings after an erasure that has reached it, and has left `marks` in its source.
    pub fn note_shared_erasures(&self, marks: &[MarkLink]) -> BTreeMap<String, Option<String>> {
        let follow = |shared: Option<WalSeq>, mark: &MarkLink| match mark.previous == shared {
            true => Some(mark.seq),
            false => shared,
        };
        let shared = marks.iter().fold(self.shared_erasure(), follow);
        let change = shared.filter(|_| shared != self.shared_erasure());
        BTreeMap::from_iter(change.map(|seq| (MERGE_ERASURE.to_owned(), Some(seq.0.to_string()))))
    }

    /// The change to a branch's settings before it receives documents that an erasure may have removed.
    pub fn forget_shared_erasures(&self) -> BTreeMap<String, Option<String>> {
        BTreeMap::from_iter((self.shared_erasure()).map(|_| (MERGE_ERASURE.to_owned(), None)))
    }

    /// Whether the documents at a position of this log, or of an unknown one, may include some that were erased since.
    pub fn may_have_erased_since(&self, seq: Option<WalSeq>) -> bool {
        seq.is_none_or(|seq| self.erasure_mark().is_some_and(|mark| seq < mark.seq))
    }

    fn shared_erasure(&self) -> Option<WalSeq> {
        parse_setting(&self.config, MERGE_ERASURE).map(WalSeq)
    }
}

impl Checkpoint {
    /// Returns the first contents of a branch, which shares the erasures of `source` unless it predates one.
    #[must_use]
    pub fn for_branch_of(mut self, source: &State) -> Self {
        if let Some(mark) = source.erasure_mark().filter(|mark| mark.seq <= self.seq) {
            self.config
                .insert(MERGE_ERASURE.to_owned(), mark.seq.0.to_string());
        }
        self
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::lsm::Entry;
    use crate::lsm::entry::Id16;
    use crate::lsm::erasure::ErasureStep;
    use crate::lsm::tests::{claimed, step};
    use crate::types::Timestamp;

    fn mark(source: &mut State) -> MarkLink {
        let previous = source.erasure_mark().map(|mark| mark.seq);
        let erasure = ErasureStep::Mark { at: Timestamp(0) };
        step(source, &Entry::Erase { step: erasure });
        let seq = source.seq;
        MarkLink { previous, seq }
    }

    #[test]
    fn erasure_of_the_source_alone_between_two_marks_of_a_shared_one_is_missed() {
        for is_interrupted in [false, true] {
            let (mut source, mut branch) = (claimed(), claimed());
            let first_mark = mark(&mut source);
            if is_interrupted {
                mark(&mut source);
            }
            let settings = branch.note_shared_erasures(&[first_mark, mark(&mut source)]);
            let batch = Id16(1);
            step(&mut branch, &Entry::Configure { batch, settings });
            assert_eq!(branch.shares_erasures_of(&source), !is_interrupted);
        }
    }
}
