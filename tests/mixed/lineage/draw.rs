//! The workload. Few names, ids and users make them meet, and each seed favours some kinds of steps.

use std::collections::VecDeque;

use harness::random::Random;

use super::erasure::Receipt;
use super::model::{Documents, Model};
use super::places::{PLACES, Place};
use super::step::{BackupPath, Erasure, Name, Step, Subject};
use super::{Deployment, Features};

pub(super) const NAMES: [Name; 4] = ["a", "b", "c", "d"];
const USERS: [&str; 4] = ["ann", "bob", "carl", "dora"];
const IDS: u64 = 4;

#[derive(Debug, Clone, Copy)]
enum Kind {
    Upsert,
    Patch,
    DeleteDocument,
    Flush,
    Compact,
    Embed,
    Snapshot,
    DeleteSnapshot,
    RestoreSnapshot,
    Backup,
    DeleteBackup,
    RestoreBackup,
    Branch,
    Copy,
    Merge,
    Delete,
    Undelete,
    PutAlias,
    DeleteAlias,
    SetKeyRevoked,
    SetWestUnmounted,
    Maintain,
    Wait,
    Erase,
}

pub(super) struct Workload {
    features: Features,
    /// Each kind as often as its weight.
    kinds: Vec<Kind>,
    /// The name of the last step, which the next one prefers.
    focus: Name,
    /// The reactions to a step or a receipt, which come before new steps if the model allows them.
    reactions: VecDeque<Step>,
    n_labels: u64,
}

impl Workload {
    pub(super) fn new(random: &mut Random, features: Features) -> Self {
        let scales_to_zero = features.deployment == Deployment::ScaleToZero;
        let weights = [
            (Kind::Upsert, 8),
            (Kind::Patch, 8),
            (Kind::DeleteDocument, 2),
            (Kind::Flush, 2),
            (Kind::Compact, 1),
            (Kind::Embed, 4 * usize::from(scales_to_zero)),
            (Kind::Snapshot, 4),
            (Kind::DeleteSnapshot, 1),
            (Kind::RestoreSnapshot, 2),
            (Kind::Backup, 8),
            (Kind::DeleteBackup, 1),
            (Kind::RestoreBackup, 3),
            (Kind::Branch, 8),
            (Kind::Copy, 1),
            (Kind::Merge, 2),
            (Kind::Delete, 7),
            (Kind::Undelete, 2),
            (Kind::PutAlias, 1),
            (Kind::DeleteAlias, 2),
            (Kind::SetKeyRevoked, 6 * usize::from(features.has_keys)),
            (
                Kind::SetWestUnmounted,
                3 * usize::from(features.has_directories),
            ),
            (Kind::Maintain, usize::from(scales_to_zero)),
            (Kind::Wait, 1),
        ];
        let mut kinds = vec![Kind::Erase; 8];
        for (kind, weight) in weights {
            kinds.extend(vec![kind; weight * random.pick(&[1, 1, 3])]);
        }
        Self {
            features,
            kinds,
            focus: NAMES[0],
            reactions: VecDeque::new(),
            n_labels: 0,
        }
    }

    pub(super) fn has_reactions(&self) -> bool {
        !self.reactions.is_empty()
    }

    /// Draws a step that the model allows.
    pub(super) fn draw(&mut self, random: &mut Random, model: &Model) -> Step {
        loop {
            let step = self.next_reaction(model).or_else(|| {
                let kind = if model.versions.is_empty() {
                    Kind::Upsert
                } else {
                    random.pick(&self.kinds)
                };
                self.draw_allowed(random, model, kind)
            });
            if let Some(step) = step {
                if matches!(&step, Step::Backup(path) if path.place == Place::West)
                    && random.strikes(400)
                {
                    self.reactions.push_back(Step::SetWestUnmounted(true));
                }
                return step;
            }
        }
    }

    /// Draws an erasure, unless no namespace is open.
    pub(super) fn draw_erasure(&mut self, random: &mut Random, model: &Model) -> Option<Step> {
        self.draw_allowed(random, model, Kind::Erase)
    }

    pub(super) fn next_reaction(&mut self, model: &Model) -> Option<Step> {
        std::iter::from_fn(|| self.reactions.pop_front()).find(|step| model.allows(step))
    }

    fn draw_allowed(&mut self, random: &mut Random, model: &Model, kind: Kind) -> Option<Step> {
        for _ in 0..6 {
            if random.strikes(600) {
                self.focus = random.pick(&NAMES);
            }
            let step = self.draw_of_kind(random, model, kind, self.focus);
            if let Some(step) = step.filter(|step| model.allows(step)) {
                return Some(step);
            }
        }
        None
    }

    /// Gives a name that has become free a new use, more often than not, and then may erase a document of the deleted namespace there.
    pub(super) fn react_to_deletion(&mut self, random: &mut Random, model: &Model, name: Name) {
        let other = random.pick(&NAMES);
        let step = match random.below(7) {
            0 | 1 => self.draw_of_kind(random, model, Kind::Upsert, name),
            2 | 3 => any_backup(random, model, name)
                .map(|path| Step::RestoreBackup { path, target: None }),
            4 => Some(Step::PutAlias {
                alias: name,
                target: other,
            }),
            5 => Some(Step::Branch {
                source: other,
                target: name,
            }),
            _ => None,
        };
        self.reactions.extend(step);
        let mut namespaces = model.incarnations.iter();
        let deleted = namespaces.rfind(|namespace| namespace.name == name);
        let deleted = deleted.expect("a deleted namespace");
        if deleted.has_key && random.strikes(600) {
            self.reactions.push_back(Step::SetKeyRevoked(true));
        }
        if random.strikes(500) {
            let erasure = self.erasure_of(random, model, name, &deleted.contents.documents);
            self.reactions.push_back(erasure);
        }
    }

    /// Works towards a clean receipt as a user would: repeats the request with more options, or first deletes the holders.
    pub(super) fn react_to_receipt(
        &mut self,
        random: &mut Random,
        model: &Model,
        erasure: &Erasure,
        receipt: &Receipt,
    ) {
        if receipt.remaining.is_empty() || random.strikes(200) {
            return;
        }
        let has_all_options = erasure.erases_branches
            && erasure.drops_snapshots
            && erasure.drops_backups
            && erasure.drops_deleted_namespaces;
        if has_all_options && !erasure.is_dry_run {
            let deletions = deletions_of(model, erasure, receipt);
            if deletions.is_empty() {
                return;
            }
            self.reactions.extend(deletions);
        }
        let share = random.pick(&[500, 1_000, 1_000]);
        self.reactions.push_back(Step::Erase(Erasure {
            is_dry_run: false,
            erases_branches: erasure.erases_branches || random.strikes(share),
            drops_snapshots: erasure.drops_snapshots || random.strikes(share),
            drops_backups: erasure.drops_backups || random.strikes(share),
            drops_deleted_namespaces: erasure.drops_deleted_namespaces || random.strikes(share),
            ..*erasure
        }));
    }

    fn label(&mut self) -> String {
        self.n_labels += 1;
        format!("label{}", self.n_labels)
    }

    fn draw_of_kind(
        &mut self,
        random: &mut Random,
        model: &Model,
        kind: Kind,
        name: Name,
    ) -> Option<Step> {
        let id = random.between(1, IDS);
        let user = random.pick(&USERS);
        let other = random.pick(&NAMES);
        let place = self.any_place(random);
        let target = random.strikes(300).then_some(other);
        Some(match kind {
            Kind::Upsert => {
                let mut rows = vec![(id, user)];
                if random.strikes(500) {
                    rows.push((id % IDS + 1, random.pick(&USERS)));
                }
                let has_key = self.features.has_keys && model.is_free(name) && random.strikes(500);
                Step::Upsert {
                    name,
                    rows,
                    has_key,
                }
            }
            Kind::Patch => Step::Patch { name, id, user },
            Kind::DeleteDocument => Step::DeleteDocument { name, id },
            Kind::Flush => Step::Flush(name),
            Kind::Compact => Step::Compact(name),
            Kind::Embed => Step::Embed(name),
            Kind::Snapshot => Step::Snapshot {
                name,
                label: self.label(),
            },
            Kind::DeleteSnapshot => Step::DeleteSnapshot {
                name,
                label: any_snapshot(random, model, name)?,
            },
            Kind::RestoreSnapshot => Step::RestoreSnapshot {
                name,
                label: any_snapshot(random, model, name)?,
                target,
            },
            Kind::Backup => Step::Backup(BackupPath {
                name,
                place,
                label: self.label(),
            }),
            Kind::DeleteBackup => Step::DeleteBackup(any_backup(random, model, name)?),
            Kind::RestoreBackup => Step::RestoreBackup {
                path: any_backup(random, model, name)?,
                target,
            },
            Kind::Branch => Step::Branch {
                source: name,
                target: other,
            },
            Kind::Copy => Step::Copy {
                source: name,
                target: other,
            },
            Kind::Merge => Step::Merge {
                source: model.incarnations[model.open(name)?.branched_from?].name,
                branch: name,
            },
            Kind::Delete => Step::Delete {
                name,
                is_purge: random.strikes(300),
            },
            Kind::Undelete => Step::Undelete(name),
            Kind::PutAlias => Step::PutAlias {
                alias: other,
                target: name,
            },
            Kind::DeleteAlias => Step::DeleteAlias(name),
            Kind::SetKeyRevoked => Step::SetKeyRevoked(!model.is_key_revoked),
            Kind::SetWestUnmounted => Step::SetWestUnmounted(!model.is_west_unmounted),
            Kind::Maintain => Step::Maintain,
            Kind::Wait => Step::Wait,
            Kind::Erase => {
                self.erasure_of(random, model, name, &model.open(name)?.contents.documents)
            }
        })
    }

    /// Draws an erasure in a name, mostly of one of `documents`.
    fn erasure_of(
        &self,
        random: &mut Random,
        model: &Model,
        name: Name,
        documents: &Documents,
    ) -> Step {
        let (id, user) = match pick_any(random, documents.values()) {
            Some(version) if random.strikes(850) => {
                (model.versions[*version].id, model.versions[*version].user)
            }
            _ => (random.between(1, IDS), random.pick(&USERS)),
        };
        let share = random.pick(&[0, 500, 800, 1_000]);
        Step::Erase(Erasure {
            name,
            subject: if random.strikes(250) {
                Subject::Id(id)
            } else {
                Subject::User(user)
            },
            is_dry_run: random.strikes(80),
            erases_branches: random.strikes(share),
            drops_snapshots: random.strikes(share),
            drops_backups: random.strikes(share),
            drops_deleted_namespaces: random.strikes(share),
            place: self.any_place(random),
        })
    }

    fn any_place(&self, random: &mut Random) -> Place {
        if self.features.has_directories {
            random.pick(&PLACES)
        } else {
            Place::Default
        }
    }
}

fn pick_any<T: Clone>(random: &mut Random, items: impl Iterator<Item = T>) -> Option<T> {
    let items = Vec::from_iter(items);
    (!items.is_empty()).then(|| random.pick(&items))
}

fn any_snapshot(random: &mut Random, model: &Model, name: Name) -> Option<String> {
    pick_any(random, model.open(name)?.snapshots.keys()).cloned()
}

fn any_backup(random: &mut Random, model: &Model, name: Name) -> Option<BackupPath> {
    pick_any(
        random,
        model.backups.keys().filter(|path| path.name == name),
    )
    .cloned()
}

/// The steps that delete the remaining holders of a receipt, as far as the model allows them.
fn deletions_of(model: &Model, erasure: &Erasure, receipt: &Receipt) -> Vec<Step> {
    let mut steps = Vec::new();
    for holder in &receipt.remaining {
        let Some(name) = NAMES.into_iter().find(|name| *name == holder.namespace) else {
            continue;
        };
        let label = holder.label.clone();
        match holder.kind.as_str() {
            "snapshot" => steps.push(Step::DeleteSnapshot { name, label }),
            "backup" => steps.extend(PLACES.map(|place| {
                Step::DeleteBackup(BackupPath {
                    name,
                    place,
                    label: label.clone(),
                })
            })),
            "branch" if model.live(name) != model.resolve(erasure.name) => {
                steps.push(Step::Delete {
                    name,
                    is_purge: true,
                })
            }
            _ => {}
        }
    }
    steps.retain(|step| model.allows(step));
    steps
}
