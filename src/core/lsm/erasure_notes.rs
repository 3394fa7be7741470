//! Notes of work that an erasure need not repeat. Without a note the work is done again, so losing one is safe.

use super::notes::NoteChanges;
use super::settings::{ERASURE_ANNOUNCED, ERASURE_RETRAINED, parse_setting};
use super::state::State;
use crate::types::WalSeq;

/// The record that all servers were told to empty their caches after an erasure.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Announcement {
    /// The values that were deleted or replaced up to this position had left the namespace by then.
    pub covered_seq: WalSeq,
    /// The hash of the related namespaces and their lifecycles at that time.
    pub family_hash: u64,
    /// The number of the entry in the access log that told the servers.
    pub access_seq: u64,
}

impl Announcement {
    fn parse(text: &str) -> Option<Self> {
        let mut numbers = text.split(' ').map(|number| number.parse().ok());
        Some(Self {
            covered_seq: WalSeq(numbers.next()??),
            family_hash: numbers.next()??,
            access_seq: numbers.next()??,
        })
    }

    /// The note that records the announcement.
    pub fn to_notes(self) -> NoteChanges {
        let text = format!(
            "{} {} {}",
            self.covered_seq.0, self.family_hash, self.access_seq
        );
        [(ERASURE_ANNOUNCED.to_owned(), Some(text))].into()
    }
}

impl State {
    /// The last announcement, unless the namespace has changed or another erasure has begun since.
    pub fn current_announcement(&self) -> Option<Announcement> {
        let announcement = Announcement::parse(self.config.get(ERASURE_ANNOUNCED)?)?;
        (self.erasure?.changed_seq <= announcement.covered_seq).then_some(announcement)
    }

    /// Whether rows may have been deleted since the vector indexes were last trained to forget deleted rows.
    pub fn has_deletions_since_retraining(&self) -> bool {
        let retrained_seq = WalSeq(parse_setting(&self.config, ERASURE_RETRAINED).unwrap_or(0));
        self.erasure.is_none_or(|erasure| {
            erasure.has_new_deletions() && erasure.deleted_seq > retrained_seq
        })
    }

    /// The note to commit once segments and vector indexes have lost all rows that are deleted in this state.
    pub fn notes_of_retraining(&self) -> NoteChanges {
        match self.erasure {
            Some(erasure) if self.has_deletions_since_retraining() => {
                let text = erasure.deleted_seq.0.to_string();
                [(ERASURE_RETRAINED.to_owned(), Some(text))].into()
            }
            _ => NoteChanges::new(),
        }
    }
}
