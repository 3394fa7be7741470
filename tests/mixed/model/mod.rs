//! The reference model: plain maps, written from the API documentation, with no engine code.
//!
//! A call leads to a list of possible outcomes, since the documentation leaves some open, such as whether a purge has run.

mod contents;
mod embeddings;
mod erasure;
mod load;
mod merge;
mod namespace;
mod undo;

use std::collections::{BTreeMap, BTreeSet};

pub(super) use self::contents::{Contents, Documents};
use self::erasure::Erasures;
pub(super) use self::namespace::Namespace;
use self::undo::Selection;
use super::call::{Action, Call, Edit, Key};

/// The circumstances of a round.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Moment {
    pub(super) round: u64,
    /// Unix seconds.
    pub(super) now: i64,
    /// The log position of the call's commit, if its response has one.
    pub(super) seq: Option<u64>,
    /// Whether past states stay readable for the whole run.
    pub(super) keeps_history: bool,
}

/// An HTTP status, and the state after it.
type Outcomes<T> = Vec<(u16, T)>;

#[derive(Debug, Clone, Default, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Model {
    pub(super) namespaces: BTreeMap<String, Namespace>,
    /// The namespaces that can be undeleted, if they were the last of their names. `lineage` models the earlier ones.
    pub(super) deleted: BTreeMap<String, Namespace>,
    /// Backups by namespace and label.
    pub(super) backups: BTreeMap<(String, String), Contents>,
    /// The erasures by name, which backups outlive.
    erasures: BTreeMap<String, Erasures>,
    /// The number of the call that issued each key's secret.
    pub(super) keys: BTreeMap<&'static str, u64>,
    pub(super) read_only: BTreeSet<String>,
    /// The targets of the access log's entries.
    pub(super) audit: Vec<String>,
}

impl Model {
    pub(super) fn is_valid(&self, key: Key) -> bool {
        self.keys.get(key.name) == Some(&key.issued)
    }

    /// The pairs of a source and its branch.
    pub(super) fn mergeable(&self) -> Vec<(String, String)> {
        let mut pairs = Vec::new();
        for (name, source) in &self.namespaces {
            let branches = self.namespaces.iter();
            let branches = branches.filter(|(_, branch)| branch.is_branch_of(source));
            pairs.extend(branches.map(|(branch, _)| (name.clone(), branch.clone())));
        }
        pairs
    }

    /// The outcomes of a call that runs to its end.
    pub(super) fn outcomes(&self, call: &Call, moment: Moment) -> Outcomes<Self> {
        let mut outcomes = match &call.action {
            Action::CreateKey(_)
            | Action::RotateKey(_)
            | Action::RevokeKey(_)
            | Action::SetReadOnly(_) => return vec![self.change_access(call)],
            Action::Write { key, route, .. } if !route.is_of_engine() && !self.is_valid(*key) => {
                return self.refuse(401);
            }
            _ => self.change_data(call, moment),
        };
        self.refuse_after_erasure(call, &mut outcomes);
        if self.read_only.contains(&call.namespace) {
            if changes_documents(&call.action) {
                outcomes.clear();
            }
            outcomes.extend(self.refuse(403));
        }
        outcomes
    }

    /// The states that a call may leave if it fails on the way.
    pub(super) fn interrupted(&self, call: &Call, moment: Moment) -> Vec<Self> {
        let mut states = vec![self.clone()];
        match &call.action {
            Action::Merge { from, on_conflict } => {
                return self.interrupted_merge(call, from, *on_conflict, moment);
            }
            // A first write creates the namespace, and then commits.
            Action::Write { key, .. }
                if self.is_valid(*key) && !self.namespaces.contains_key(&call.namespace) =>
            {
                let empty = Namespace::new(call.number, Contents::default(), moment);
                states.push(self.with(&call.namespace, empty));
            }
            // The schema of a load is a commit of its own.
            Action::BeginLoad(load) => {
                let namespace = self.namespaces.get(&call.namespace);
                states.extend(namespace.map(|own| self.with(&call.namespace, own.declare(load))));
            }
            // A key whose limit cannot be stored is revoked again.
            Action::CreateKey(name) if !self.keys.contains_key(name) => {
                let mut revoked = self.clone();
                revoked.audit.extend([*name, *name].map(str::to_owned));
                states.push(revoked);
            }
            Action::Collect => {
                let namespace = states[0].namespaces.get_mut(&call.namespace);
                namespace.into_iter().for_each(Namespace::doubt_loads);
            }
            Action::Erase(ids) => {
                return [&[], &ids[..]]
                    .map(|ids| self.erase(call, ids, false, moment))
                    .into();
            }
            // An undo voids receipts before it writes.
            Action::Undo { .. } => {
                let namespace = states[0].namespaces.get_mut(&call.namespace);
                namespace.into_iter().for_each(Namespace::doubt_receipts);
            }
            // The purge before a compaction is a commit of its own.
            Action::Compact => {
                states.extend(
                    self.outcomes(call, moment)
                        .into_iter()
                        .map(|(_, model)| model),
                );
            }
            _ => {}
        }
        states
    }

    fn refuse(&self, status: u16) -> Outcomes<Self> {
        vec![(status, self.clone())]
    }

    fn with(&self, name: &str, namespace: Namespace) -> Self {
        let mut model = self.clone();
        model.namespaces.insert(name.to_owned(), namespace);
        model
    }

    fn change_access(&self, call: &Call) -> (u16, Self) {
        let mut model = self.clone();
        let target = match call.action {
            Action::CreateKey(name) if self.keys.contains_key(name) => return (409, model),
            Action::RotateKey(name) | Action::RevokeKey(name) if !self.keys.contains_key(name) => {
                return (404, model);
            }
            Action::CreateKey(name) | Action::RotateKey(name) => {
                model.keys.insert(name, call.number);
                name
            }
            Action::RevokeKey(name) => {
                model.keys.remove(name);
                name
            }
            Action::SetReadOnly(true) => {
                model.read_only.insert(call.namespace.clone());
                &call.namespace
            }
            _ => {
                model.read_only.remove(&call.namespace);
                &call.namespace
            }
        };
        model.audit.push(target.to_owned());
        (200, model)
    }

    fn change_data(&self, call: &Call, moment: Moment) -> Outcomes<Self> {
        let name = &call.namespace;
        let created = |contents: &Contents| Namespace::new(call.number, contents.clone(), moment);
        let Some(namespace) = self.namespaces.get(name) else {
            return self.revive(call, moment);
        };
        let changed = |outcomes: Outcomes<Namespace>| -> Outcomes<Self> {
            let outcomes = outcomes.into_iter();
            Vec::from_iter(outcomes.map(|(status, changed)| (status, self.with(name, changed))))
        };
        let (mut model, mut own) = (self.clone(), namespace.clone());
        match &call.action {
            Action::Write { key, route, edits } => {
                return changed(namespace.write(key.name, *route, edits, moment));
            }
            Action::BeginLoad(load) => return changed(namespace.begin_load(load)),
            Action::CommitLoad(load) => return changed(namespace.commit_load(load, moment)),
            Action::Undo { key, since, until } => {
                let selection = Selection {
                    key: *key,
                    since: since.round,
                    until: until.round,
                };
                return changed(namespace.undo(selection, moment));
            }
            Action::Merge { from, on_conflict } => {
                return self.merge(call, from, *on_conflict, moment);
            }
            Action::Erase(ids) => return vec![(200, self.erase(call, ids, true, moment))],
            Action::DropAttribute => own.drop_attribute(),
            Action::SetFilterable(on) => own.contents.add_attribute().is_filterable = *on,
            Action::Widen => own.widen(),
            Action::Embedding(target, change) => {
                return changed(namespace.change_embedding(target, *change));
            }
            Action::Compact => own.contents.allow_purge(),
            Action::Collect => own.doubt_loads(),
            Action::Flush | Action::Expire | Action::CompactOnly => {}
            Action::Branch { target } => {
                let branch = created(&own.contents).with_receipts_of(&own);
                model = model.with(target, branch.branched_from(&own, false));
            }
            Action::Copy { target } => {
                model = model.with(target, created(&own.contents).with_receipts_of(&own));
            }
            Action::Snapshot(label) => {
                own.snapshots.insert(label.clone(), own.contents.clone());
            }
            Action::RestoreSnapshot { label, target } => {
                let contents = &namespace.snapshots[label];
                match target {
                    Some(target) => {
                        model = model.with(target, created(contents).branched_from(&own, true))
                    }
                    None => own.restore_snapshot(contents, moment),
                }
            }
            Action::Backup(label) => {
                let key = (name.clone(), label.clone());
                model.backups.insert(key, own.contents.clone());
            }
            Action::RestoreBackup { label, target } => {
                let contents = &self.backups[&(name.clone(), label.clone())];
                match target {
                    Some(target) => model = model.with(target, created(contents)),
                    None => own.restore(contents, moment),
                }
            }
            Action::Delete { purge } => {
                model.namespaces.remove(name);
                model.deleted.remove(name);
                model.deleted.extend((!purge).then(|| (name.clone(), own)));
                return vec![(200, model)];
            }
            Action::Undelete => return self.refuse(409),
            action => panic!("{action:?} changes no data"),
        }
        vec![(200, model.with(name, own))]
    }

    /// The outcomes of a call on a name that has no namespace.
    fn revive(&self, call: &Call, moment: Moment) -> Outcomes<Self> {
        let name = &call.namespace;
        let created = |contents: &Contents| Namespace::new(call.number, contents.clone(), moment);
        match &call.action {
            Action::Write { edits, .. }
                if edits
                    .iter()
                    .any(|(_, edit)| matches!(edit, Edit::Upsert(_))) =>
            {
                let empty = self.with(name, created(&Contents::default()));
                empty.change_data(call, moment)
            }
            Action::RestoreBackup { label, .. } => {
                let contents = &self.backups[&(name.clone(), label.clone())];
                vec![(200, self.with(name, created(contents)))]
            }
            Action::Undelete if self.deleted.contains_key(name) => {
                let mut model = self.with(name, self.deleted[name].clone());
                model.deleted.remove(name);
                vec![(200, model)]
            }
            _ => self.refuse(404),
        }
    }
}

fn changes_documents(action: &Action) -> bool {
    match action {
        Action::Write { route, .. } => !route.is_of_engine(),
        Action::RestoreSnapshot { target, .. } | Action::RestoreBackup { target, .. } => {
            target.is_none()
        }
        Action::DropAttribute
        | Action::Widen
        | Action::Embedding(..)
        | Action::Erase(_)
        | Action::Merge { .. }
        | Action::Undo { .. } => true,
        _ => false,
    }
}
