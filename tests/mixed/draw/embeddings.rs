//! Embeddings that begin on stored documents, and changes of model.

use super::{Draw, IDS, WRITERS};
use crate::call::{Action, Edit, EmbeddingChange, Patch, Route, TEXT};
use crate::embeddings::TARGETS;

impl Draw<'_> {
    /// Whether an embedding would choose the metric of a namespace, which the writes of vectors then could not name.
    fn may_lack_metric(&self, name: &str) -> bool {
        let contents = &self.model.namespaces[name].contents;
        self.workload.features.has_vectors && contents.visible(self.moment).is_empty()
    }

    /// The embedding that the namespace can add next, if any.
    fn addition(&self) -> Option<Action> {
        let contents = &self.model.namespaces[&self.name].contents;
        let mut targets = TARGETS.into_iter().map(|(target, _)| target);
        let target = targets.find(|target| {
            !contents.embeddings.contains_key(target) && !contents.plain_vectors.contains(target)
        });
        let target = target.filter(|_| !self.may_lack_metric(&self.name));
        target.map(|target| Action::Embedding(target, EmbeddingChange::Add))
    }

    /// Takes the next step towards another model, mostly in all namespaces, since only those that agree can be merged.
    pub(super) fn embedding(&mut self) {
        use EmbeddingChange::{End, MakePrimary, Pause, Resume};
        let embeddings = &self.model.namespaces[&self.name].contents.embeddings;
        let mut actions = Vec::new();
        if embeddings.len() < 2 {
            actions.extend(std::iter::repeat_n(self.addition(), 8).flatten());
        }
        for (target, is_primary) in embeddings {
            let changes: &[EmbeddingChange] = if *is_primary {
                &[Pause, Resume, End]
            } else {
                &[Pause, Resume, MakePrimary, MakePrimary, End, End]
            };
            let changes = changes.iter();
            actions.extend(changes.map(|change| Action::Embedding(target, *change)));
        }
        if actions.is_empty() {
            return self.writes(2);
        }
        let action = self.random.pick(&actions);
        self.plan.is_provider_down = self.random.below(4) == 0;
        self.exposed(action.clone());
        if self.random.below(4) > 0 {
            for name in self.model.namespaces.keys() {
                if *name != self.name && !self.may_lack_metric(name) {
                    self.client(1, 0, name, vec![action.clone()]);
                }
            }
        }
        self.disturb();
    }

    /// A key changes a text, and the other has only one of its vectors made again.
    pub(super) fn renewal(&mut self) {
        let embeddings = &self.model.namespaces[&self.name].contents.embeddings;
        if embeddings.len() < 2 {
            return self.embedding();
        }
        let target = self
            .random
            .pick(&Vec::from_iter(embeddings.keys().copied()));
        let id = self.random.below(IDS);
        let text = (TEXT, Some(self.value()));
        let patches = [Patch::from([text]), Patch::from([text, (target, None)])];
        let writes = WRITERS
            .into_iter()
            .zip(patches)
            .map(|(name, patch)| Action::Write {
                key: self.key(name),
                route: Route::Rows,
                edits: vec![(id, Edit::Patch(patch))],
            });
        let writes = writes.collect();
        self.anywhere(writes);
        self.workload.undo_due = Some(self.name.clone());
    }

    /// A snapshot or backup from the start of a backfill is restored while that waits for the model.
    pub(super) fn backfill_race(&mut self) {
        let Some(addition) = self.addition() else {
            return self.restore();
        };
        let target = None;
        let (checkpoint, restore) = if self.random.below(3) > 0 {
            let label = self.fresh_name("s");
            let snapshot = Action::Snapshot(label.clone());
            (snapshot, Action::RestoreSnapshot { label, target })
        } else {
            let label = self.fresh_name("b");
            let backup = Action::Backup(label.clone());
            (backup, Action::RestoreBackup { label, target })
        };
        let key = self.any_key();
        let deleted_id = self.random.below(IDS);
        let delete = Action::Write {
            key,
            route: Route::Rows,
            edits: vec![(deleted_id, Edit::Delete)],
        };
        // This write waits for the model too.
        let upsert = self.upserts(key, Route::Rows, vec![deleted_id]);
        self.anywhere(vec![addition, checkpoint, delete, upsert, restore]);
    }
}
