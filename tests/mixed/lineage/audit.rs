//! The end of a run: every deleted namespace, snapshot and backup that the model keeps must still give its documents back.

use super::Run;
use super::draw::NAMES;
use super::step::{Name, Step};
use crate::Verdict;

/// The name under which backups are restored, one after the other.
const SCRATCH: Name = "scratch";

impl Run {
    pub(super) async fn audit(&mut self) -> Verdict {
        let mut steps = vec![Step::SetKeyRevoked(false), Step::SetWestUnmounted(false)];
        steps.extend(NAMES.map(Step::DeleteAlias));
        steps.extend(NAMES.map(Step::Undelete));
        for path in self.model.backups.keys().cloned() {
            steps.push(Step::RestoreBackup {
                path,
                target: Some(SCRATCH),
            });
            steps.push(Step::Delete {
                name: SCRATCH,
                is_purge: true,
            });
        }
        for step in steps {
            if self.model.allows(&step) {
                self.take(&step, false).await?;
            }
        }
        self.check_snapshots().await
    }
}
