//! The reference model: every namespace that ever existed, with its snapshots and backups, as plain maps.

use std::collections::{BTreeMap, BTreeSet};

use super::places::Place;
use super::step::{BackupPath, MERGE_BASE, Name, Step, Subject};

/// The number of a version in [`Model::versions`].
pub(super) type VersionNumber = usize;
/// The number of a namespace in [`Model::incarnations`].
pub(super) type IncarnationNumber = usize;
/// The version of each id.
pub(super) type Documents = BTreeMap<u64, VersionNumber>;

/// The result of one upsert or patch of one document.
#[derive(Debug, Clone, Copy)]
pub(super) struct Version {
    pub(super) id: u64,
    pub(super) user: &'static str,
    /// The first version of the document, which tells it from others with the same id.
    pub(super) document: VersionNumber,
}

/// The contents of a namespace, a snapshot or a backup.
#[derive(Debug, Clone, Default)]
pub(super) struct Contents {
    pub(super) documents: Documents,
    /// The versions that its files may have, dead ones included.
    pub(super) stored: BTreeSet<VersionNumber>,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Life {
    Live,
    /// In its undelete period.
    Deleted,
    /// Deleted, and a call without a response may have ended the undelete period.
    InDoubt,
    Ended,
}

/// A namespace, from its creation under a name.
#[derive(Debug, Clone)]
pub(super) struct Incarnation {
    pub(super) name: Name,
    pub(super) life: Life,
    pub(super) has_key: bool,
    pub(super) branched_from: Option<IncarnationNumber>,
    /// The namespaces whose backups were restored as this one, or into it, under their own name.
    pub(super) restored_from: BTreeSet<IncarnationNumber>,
    pub(super) contents: Contents,
    pub(super) snapshots: BTreeMap<String, Contents>,
    /// All versions that its files may ever have had.
    pub(super) ever_stored: BTreeSet<VersionNumber>,
}

#[derive(Debug, Clone)]
pub(super) struct Backup {
    pub(super) owner: IncarnationNumber,
    pub(super) contents: Contents,
    /// Whether an erasure that was free to drop it has failed, maybe halfway through that.
    pub(super) may_be_damaged: bool,
}

#[derive(Debug, Clone, Default)]
pub(super) struct Model {
    pub(super) versions: Vec<Version>,
    pub(super) incarnations: Vec<Incarnation>,
    pub(super) backups: BTreeMap<BackupPath, Backup>,
    pub(super) aliases: BTreeMap<Name, Name>,
    /// The targets of failed branches, copies and restores. A receipt calls their remains a deleted namespace.
    pub(super) failed_births: BTreeSet<Name>,
    pub(super) is_key_revoked: bool,
    pub(super) is_west_unmounted: bool,
    /// Whether any namespace was given an embedding. A merge is refused until its backfill ends.
    has_embeddings: bool,
    /// The documents that a request and its repetitions have deleted, by the namespace and the subject that it names.
    pub(super) erased: BTreeMap<(IncarnationNumber, Subject), BTreeSet<VersionNumber>>,
}

impl Contents {
    /// Forgets the dead versions, after a rewrite.
    pub(super) fn rewrite(&mut self) {
        self.stored = self.documents.values().copied().collect();
    }
}

impl Model {
    /// The newest namespace of a name that has not ended, which alone may be undeleted. A revoked key hides its end.
    pub(super) fn newest(&self, name: &str) -> Option<IncarnationNumber> {
        (0..self.incarnations.len()).rfind(|number| {
            let namespace = &self.incarnations[*number];
            namespace.name == name && (namespace.life != Life::Ended || self.is_locked(*number))
        })
    }

    pub(super) fn live(&self, name: &str) -> Option<IncarnationNumber> {
        self.incarnations
            .iter()
            .position(|namespace| namespace.name == name && namespace.life == Life::Live)
    }

    /// The live namespace that a request to a name or an alias reaches.
    pub(super) fn resolve(&self, name: Name) -> Option<IncarnationNumber> {
        self.live(self.aliases.get(name).unwrap_or(&name))
    }

    pub(super) fn is_locked(&self, number: IncarnationNumber) -> bool {
        self.is_key_revoked && self.incarnations[number].has_key
    }

    pub(super) fn is_mounted(&self, place: Place) -> bool {
        place != Place::West || !self.is_west_unmounted
    }

    pub(super) fn is_free(&self, name: Name) -> bool {
        self.live(name).is_none() && !self.aliases.contains_key(name)
    }

    /// The namespace that a request reaches, unless its key is revoked.
    pub(super) fn open(&self, name: Name) -> Option<&Incarnation> {
        let number = self
            .resolve(name)
            .filter(|number| !self.is_locked(*number))?;
        Some(&self.incarnations[number])
    }

    /// The backup that a request reaches. An alias hides those of its name.
    fn open_backup(&self, path: &BackupPath) -> Option<&Backup> {
        let backup = self.backups.get(path)?;
        let is_readable = self.is_mounted(path.place) && !self.is_locked(backup.owner);
        (is_readable && !self.aliases.contains_key(path.name)).then_some(backup)
    }

    /// Whether a step must succeed, by the documentation.
    pub(super) fn allows(&self, step: &Step) -> bool {
        let is_open = |name: Name| self.open(name).is_some();
        let is_alias = |name: Name| self.aliases.contains_key(name);
        let has_snapshot = |name: Name, label: &str| {
            self.open(name)
                .is_some_and(|namespace| namespace.snapshots.contains_key(label))
        };
        match step {
            Step::Upsert {
                name,
                has_key: true,
                ..
            } => self.is_free(name) && !self.is_key_revoked,
            Step::Upsert { name, .. } => self.is_free(name) || is_open(name),
            Step::Patch { name, id, .. } | Step::DeleteDocument { name, id } => self
                .open(name)
                .is_some_and(|namespace| namespace.contents.documents.contains_key(id)),
            Step::Flush(name)
            | Step::Compact(name)
            | Step::Embed(name)
            | Step::Snapshot { name, .. } => is_open(name),
            Step::DeleteSnapshot { name, label } => has_snapshot(name, label),
            Step::RestoreSnapshot {
                name,
                label,
                target,
            } => has_snapshot(name, label) && target.is_none_or(|target| self.is_free(target)),
            Step::Backup(path) => {
                // A directory takes no key.
                let fits =
                    |namespace: &Incarnation| !namespace.has_key || path.place == Place::Default;
                self.is_mounted(path.place)
                    && !is_alias(path.name)
                    && self.open(path.name).is_some_and(fits)
            }
            Step::DeleteBackup(path) => self.open_backup(path).is_some(),
            Step::RestoreBackup { path, target } => {
                let has_room = match target {
                    Some(target) => *target != path.name && self.is_free(target),
                    None => self.is_free(path.name) || is_open(path.name),
                };
                // A namespace without a key takes no documents that have one.
                let replaces_plain = target.is_none()
                    && (self.open(path.name)).is_some_and(|namespace| !namespace.has_key);
                let fits = |backup: &Backup| {
                    let loses_key = replaces_plain && self.incarnations[backup.owner].has_key;
                    !backup.may_be_damaged && !loses_key
                };
                has_room && self.open_backup(path).is_some_and(fits)
            }
            Step::Branch { source, target } | Step::Copy { source, target } => {
                is_open(source) && self.is_free(target)
            }
            Step::Merge { source, branch } => {
                let is_source =
                    |namespace: &Incarnation| namespace.branched_from == self.resolve(source);
                !self.has_embeddings
                    && is_open(source)
                    && has_snapshot(branch, MERGE_BASE)
                    && self.open(branch).is_some_and(is_source)
            }
            Step::Delete { name, .. } => !is_alias(name) && is_open(name),
            Step::Undelete(name) => {
                let is_deleted = |number: IncarnationNumber| {
                    self.incarnations[number].life == Life::Deleted && !self.is_locked(number)
                };
                !is_alias(name) && self.newest(name).is_some_and(is_deleted)
            }
            Step::PutAlias { alias, target } => {
                let is_target = self.aliases.values().any(|other| other == alias);
                self.live(alias).is_none() && !is_target && !is_alias(target) && is_open(target)
            }
            Step::DeleteAlias(alias) => is_alias(alias),
            Step::SetKeyRevoked(is_revoked) => {
                *is_revoked != self.is_key_revoked
                    && self.incarnations.iter().any(|namespace| namespace.has_key)
            }
            Step::SetWestUnmounted(is_unmounted) => {
                *is_unmounted != self.is_west_unmounted
                    && self.backups.keys().any(|path| path.place == Place::West)
            }
            Step::Maintain | Step::Wait => true,
            Step::Erase(erasure) => is_open(erasure.name) && self.is_mounted(erasure.place),
        }
    }

    /// Applies a step that it allows. `erasure.rs` applies erasures.
    pub(super) fn apply(&mut self, step: &Step) {
        match step {
            Step::Upsert {
                name,
                rows,
                has_key,
            } => {
                if self.is_free(name) {
                    self.create(name, *has_key, Contents::default());
                }
                for (id, user) in rows {
                    self.write(name, *id, user);
                }
            }
            Step::Patch { name, id, user } => self.write(name, *id, user),
            Step::DeleteDocument { name, id } => {
                self.namespace(name).contents.documents.remove(id);
            }
            Step::Snapshot { name, label } => {
                let namespace = self.namespace(name);
                namespace
                    .snapshots
                    .insert(label.clone(), namespace.contents.clone());
            }
            Step::DeleteSnapshot { name, label } => {
                self.namespace(name).snapshots.remove(label);
            }
            Step::RestoreSnapshot {
                name,
                label,
                target,
            } => {
                let contents = self.namespace(name).snapshots[label].clone();
                match target {
                    Some(target) => self.branch(name, target, contents),
                    None => self.namespace(name).replace(contents),
                }
                self.erased.clear();
            }
            Step::Backup(path) => {
                let backup = Backup {
                    owner: self.number(path.name),
                    contents: self.namespace(path.name).contents.clone(),
                    may_be_damaged: false,
                };
                self.backups.insert(path.clone(), backup);
            }
            Step::DeleteBackup(path) => {
                self.backups.remove(path);
            }
            Step::RestoreBackup { path, target } => self.restore_backup(path, *target),
            Step::Branch { source, target } => {
                let contents = self.namespace(source).contents.clone();
                self.branch(source, target, contents);
            }
            Step::Copy { source, target } => {
                let source = self.namespace(source).clone();
                self.create(target, source.has_key, source.contents);
            }
            Step::Merge { source, branch } => self.merge(source, branch),
            Step::Delete { name, is_purge } => {
                self.namespace(name).life = if *is_purge {
                    Life::Ended
                } else {
                    Life::Deleted
                };
            }
            Step::Undelete(name) => {
                let number = self.newest(name).expect("a deleted namespace");
                self.incarnations[number].life = Life::Live;
            }
            Step::PutAlias { alias, target } => {
                self.aliases.insert(alias, target);
            }
            Step::DeleteAlias(alias) => {
                self.aliases.remove(alias);
            }
            Step::SetKeyRevoked(is_revoked) => self.is_key_revoked = *is_revoked,
            Step::SetWestUnmounted(is_unmounted) => self.is_west_unmounted = *is_unmounted,
            Step::Embed(_) => self.has_embeddings = true,
            Step::Wait => {
                for namespace in &mut self.incarnations {
                    if namespace.life != Life::Live {
                        namespace.life = Life::Ended;
                    }
                }
            }
            Step::Flush(_) | Step::Compact(_) | Step::Maintain | Step::Erase(_) => {}
        }
    }

    pub(super) fn number(&self, name: Name) -> IncarnationNumber {
        self.resolve(name).expect("a live namespace")
    }

    fn namespace(&mut self, name: Name) -> &mut Incarnation {
        let number = self.number(name);
        &mut self.incarnations[number]
    }

    pub(super) fn create(&mut self, name: Name, has_key: bool, contents: Contents) {
        self.incarnations.push(Incarnation {
            name,
            life: Life::Live,
            has_key,
            branched_from: None,
            restored_from: BTreeSet::new(),
            ever_stored: contents.stored.clone(),
            contents,
            snapshots: BTreeMap::new(),
        });
    }

    fn write(&mut self, name: Name, id: u64, user: &'static str) {
        let version = self.versions.len();
        let replaced = self.namespace(name).put(id, version);
        let document = replaced.map_or(version, |replaced| self.versions[replaced].document);
        self.versions.push(Version { id, user, document });
    }

    fn branch(&mut self, source: Name, target: Name, contents: Contents) {
        let source = self.number(source);
        self.create(target, self.incarnations[source].has_key, contents.clone());
        let branch = self.namespace(target);
        branch.branched_from = Some(source);
        branch.snapshots.insert(MERGE_BASE.to_owned(), contents);
    }

    fn restore_backup(&mut self, path: &BackupPath, target: Option<Name>) {
        let Backup {
            owner, contents, ..
        } = self.backups[path].clone();
        let name = target.unwrap_or(path.name);
        if self.is_free(name) {
            self.create(name, self.incarnations[owner].has_key, contents);
        } else {
            self.namespace(name).replace(contents);
        }
        if target.is_none() {
            self.namespace(name).restored_from.insert(owner);
        }
        // The request allows erased documents to return, and its sender must erase them anew.
        self.erased.clear();
    }

    fn merge(&mut self, source: Name, branch: Name) {
        let branch = self.namespace(branch);
        let head = branch.contents.clone();
        let base = branch.snapshots.insert(MERGE_BASE.to_owned(), head.clone());
        let base = base.expect("a base").documents;
        let source = self.namespace(source);
        for id in base.keys().chain(head.documents.keys()) {
            match head.documents.get(id) {
                version if version == base.get(id) => None,
                Some(version) => source.put(*id, *version),
                None => source.contents.documents.remove(id),
            };
        }
        self.erased.clear();
    }
}

impl Incarnation {
    /// Stores a version, and returns the one that it replaces.
    fn put(&mut self, id: u64, version: VersionNumber) -> Option<VersionNumber> {
        self.ever_stored.insert(version);
        self.contents.stored.insert(version);
        self.contents.documents.insert(id, version)
    }

    fn replace(&mut self, contents: Contents) {
        self.ever_stored.extend(&contents.stored);
        self.contents.stored.extend(contents.stored);
        self.contents.documents = contents.documents;
    }

    /// The contents of the namespace and of its snapshots.
    pub(super) fn all_contents(&self) -> impl Iterator<Item = &Contents> {
        self.snapshots.values().chain([&self.contents])
    }
}
