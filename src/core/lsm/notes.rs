//! Facts about attributes that a state's configuration keeps beside its settings. None changes a state, so a release that does not
//! know one only lacks that knowledge. `docs/format/wal.md` lists the keys.

use std::collections::{BTreeMap, BTreeSet};

use super::checkpoint::{Checkpoint, RestoreSource};
use super::settings::{BACKFILL_ERROR, EMBEDDED_FROM, MERGE_LOST};
use super::state::State;
use crate::types::{AttrId, NamespaceSchema, WalSeq};

/// The `settings` of a `Configure` entry; `None` removes a key.
pub type NoteChanges = BTreeMap<String, Option<String>>;

impl State {
    /// The notes to commit before a restore: of the attributes that it takes away without anybody having dropped them.
    pub fn notes_for_restore(&self, source: RestoreSource, checkpoint: &Checkpoint) -> NoteChanges {
        let restored = &checkpoint.schema;
        // The backup of an earlier namespace brings the origins of its own vectors.
        let mut changes: NoteChanges = (checkpoint.config.iter())
            .filter(|(key, _)| key.starts_with(EMBEDDED_FROM))
            .map(|(key, text)| (key.clone(), Some(text.clone())))
            .collect();
        for attribute in restored.attributes.values() {
            changes.insert(lost_key(attribute.id), None);
        }
        for (name, attribute) in &self.schema.attributes {
            // A backup may be of an earlier namespace, whose numbers tell nothing.
            let was_dropped = matches!(source, RestoreSource::Snapshot(_))
                && attribute.id.0 < restored.next_attr_id;
            if !was_dropped
                && restored
                    .get(name)
                    .is_none_or(|kept| kept.id != attribute.id)
            {
                changes.insert(lost_key(attribute.id), Some(self.seq.0.to_string()));
            }
        }
        self.without_unchanged(changes)
    }

    /// The attributes that restores after `seq` have taken away.
    pub fn attributes_lost_after(&self, seq: WalSeq) -> BTreeSet<AttrId> {
        let lost_id = |(key, noted_at): (&String, &String)| {
            let id = AttrId(key.strip_prefix(MERGE_LOST)?.parse().ok()?);
            let noted_at = WalSeq(noted_at.parse().ok()?);
            (seq <= noted_at && noted_at < self.reset_seq()).then_some(id)
        };
        self.config.iter().filter_map(lost_id).collect()
    }

    /// The notes to commit before an embedding ends, after which the schema no longer tells where its vectors came from.
    pub fn notes_of_embeddings(&self) -> NoteChanges {
        let embeddings = self.schema.embeddings();
        let origins = embeddings.map(|(target, embedding)| (target, &*embedding.source));
        self.notes_of_origins(&self.schema, origins)
    }

    /// The notes that vector attributes of `schema` were filled from texts. `origins` pairs their names.
    pub fn notes_of_origins<'a>(
        &self,
        schema: &NamespaceSchema,
        origins: impl Iterator<Item = (&'a str, &'a str)>,
    ) -> NoteChanges {
        let notes = origins.filter_map(|(target, source)| {
            let key = origin_key(target, schema.get(target)?.id);
            Some((key, Some(source.to_owned())))
        });
        self.without_unchanged(notes.collect())
    }

    /// The vector attributes that a model is noted to have filled, each with the name of its text.
    pub fn noted_embeddings(&self) -> impl Iterator<Item = (&str, &str)> {
        self.schema
            .vectors()
            .into_iter()
            .filter_map(|(name, attribute)| {
                Some((name, &**self.config.get(&origin_key(name, attribute.id))?))
            })
    }

    /// The reason for which the running backfill of an attribute waits, if it does.
    pub fn backfill_error(&self, target: &str) -> Option<&str> {
        let key = format!("{BACKFILL_ERROR}{target}");
        self.config.get(&key).map(String::as_str)
    }

    /// All such reasons by attribute, also those left by a backfill that no longer runs.
    pub fn backfill_errors(&self) -> impl Iterator<Item = (&str, &str)> {
        self.config
            .iter()
            .filter_map(|(key, error)| Some((key.strip_prefix(BACKFILL_ERROR)?, error.as_str())))
    }

    /// The note that sets or clears the reason of one attribute.
    pub fn notes_of_backfill_error(&self, target: &str, error: Option<&str>) -> NoteChanges {
        let note = (
            format!("{BACKFILL_ERROR}{target}"),
            error.map(str::to_owned),
        );
        self.without_unchanged([note].into())
    }

    fn without_unchanged(&self, mut changes: NoteChanges) -> NoteChanges {
        changes.retain(|key, value| self.config.get(key) != value.as_ref());
        changes
    }
}

fn lost_key(id: AttrId) -> String {
    format!("{MERGE_LOST}{}", id.0)
}

fn origin_key(name: &str, id: AttrId) -> String {
    format!("{EMBEDDED_FROM}{}.{name}", id.0)
}
