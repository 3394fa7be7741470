//! The workload. Each seed favours a few kinds of rounds, so that rare features meet often in some seeds.

mod edits;
mod embeddings;
mod loads;

use std::collections::BTreeMap;

use harness::random::Random;
use harness::world::Delays;

use super::call::{Action, Call, Key, Load, Mark, OnConflict, Route};
use super::model::{Model, Moment};
use super::server::Features;

const WRITERS: [&str; 2] = ["ann", "bob"];
/// Few ids, so that writes collide.
const IDS: u64 = 4;
const NAMESPACES_MAX: usize = 3;
/// A flush then takes long enough for writes to arrive, and returns only after the compaction that it causes.
const SLOW_FLUSH: Delays = &[("/seg/", 1_500), ("/manifest/", 4_000)];
/// Creates within which a merge has flushed its branch, written to its source and moved its base.
const MERGE_CREATES: u64 = 16;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Kind {
    Writes,
    /// Two keys patch one document through one server at the same moment.
    Collision,
    Load,
    DistributedLoad,
    Schema,
    Maintenance,
    Fork,
    Merge,
    /// A merge stalls or dies, while the branch changes again and another server merges it.
    MergeRace,
    Undo,
    Erasure,
    Checkpoint,
    Restore,
    Lifecycle,
    Access,
    Embedding,
    /// A restore in the middle of a backfill.
    BackfillRace,
    Renewal,
}

const KINDS: [Kind; 15] = [
    Kind::Writes,
    Kind::Collision,
    Kind::Load,
    Kind::DistributedLoad,
    Kind::Schema,
    Kind::Maintenance,
    Kind::Fork,
    Kind::Merge,
    Kind::MergeRace,
    Kind::Undo,
    Kind::Erasure,
    Kind::Checkpoint,
    Kind::Restore,
    Kind::Lifecycle,
    Kind::Access,
];

/// The fault of a round. Kills and stalls strike the first server.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Fault {
    None,
    /// Dies at a request that creates an object, which may still reach the store.
    Kill {
        nth_create: usize,
        is_sent: bool,
    },
    Stall {
        after_ms: u64,
    },
    Slow(Delays),
}

/// A series of calls, which ends at the first failure.
#[derive(Debug)]
pub(super) struct Client {
    pub(super) server: usize,
    pub(super) delay_ms: u64,
    pub(super) calls: Vec<Call>,
}

#[derive(Debug)]
pub(super) struct Plan {
    pub(super) clients: Vec<Client>,
    pub(super) fault: Fault,
    /// Whether the network fails and delays requests.
    pub(super) is_stormy: bool,
    pub(super) is_provider_down: bool,
}

#[derive(Debug)]
pub(super) struct Workload {
    features: Features,
    /// Each kind as often as it is favoured.
    kinds: Vec<Kind>,
    /// Shares of the edits, per thousand.
    expiring: u64,
    soft_deleting: u64,
    n_calls: u64,
    last_undo_round: u64,
    /// The last merge that may have brought only a plain vector to a document, a write that the model does not know of.
    last_vector_merge_round: u64,
    /// The namespace whose writes of the last round an undo is to take apart.
    undo_due: Option<String>,
    /// The namespace whose erasure of the last round a restore is to meet.
    restore_due: Option<String>,
    /// The keys whose secrets the clients were given, oldest first.
    keys: Vec<Key>,
    /// The bulk loads so far, which may be sent again.
    loads: Vec<Call>,
    /// The distributed loads that may be committed late, again or never, with their namespaces.
    distributed_loads: Vec<(String, Load)>,
}

/// The choices of one round.
struct Draw<'a> {
    workload: &'a mut Workload,
    random: &'a mut Random,
    model: &'a Model,
    marks: &'a BTreeMap<String, Vec<Mark>>,
    moment: Moment,
    /// The namespace that the round is about.
    name: String,
    plan: Plan,
}

impl Workload {
    pub(super) fn new(random: &mut Random, features: Features) -> Self {
        let mut kinds = vec![Kind::Writes; 3];
        for kind in KINDS {
            kinds.extend(vec![kind; random.pick(&[0, 0, 1, 1, 4])]);
        }
        if features.has_texts {
            for kind in [Kind::Embedding, Kind::Merge, Kind::Undo] {
                kinds.extend(vec![kind; random.pick(&[2, 4, 8])]);
            }
            for kind in [Kind::BackfillRace, Kind::Renewal] {
                kinds.extend(vec![kind; random.pick(&[0, 1, 3])]);
            }
        }
        if features.has_large_runs {
            kinds.extend([Kind::Load; 3]);
        }
        Self {
            features,
            kinds,
            expiring: random.pick(&[0, 100, 400]),
            soft_deleting: random.pick(&[0, 200, 600]),
            n_calls: 0,
            last_undo_round: 0,
            last_vector_merge_round: 0,
            undo_due: None,
            restore_due: None,
            keys: Vec::new(),
            loads: Vec::new(),
            distributed_loads: Vec::new(),
        }
    }

    pub(super) fn learn(&mut self, keys: impl Iterator<Item = Key>) {
        self.keys = keys.collect();
    }

    pub(super) fn draw(
        &mut self,
        random: &mut Random,
        model: &Model,
        marks: &BTreeMap<String, Vec<Mark>>,
        moment: Moment,
    ) -> Plan {
        let names = Vec::from_iter(model.namespaces.keys().cloned());
        let fault = match random.below(8) {
            0 | 1 => Fault::Kill {
                nth_create: 1
                    + random.below(3) as usize * random.between(1, 3) as usize
                    + random.below(2) as usize,
                is_sent: random.below(2) == 0,
            },
            2 => Fault::Stall {
                after_ms: random.below(400),
            },
            3 => Fault::Slow(random.pick(&[&SLOW_FLUSH[..1], &SLOW_FLUSH[1..]])),
            _ => Fault::None,
        };
        let mut draw = Draw {
            name: if names.is_empty() {
                "main".to_owned()
            } else {
                random.pick(&names)
            },
            plan: Plan {
                clients: Vec::new(),
                fault,
                is_stormy: random.below(2) == 0,
                is_provider_down: false,
            },
            workload: self,
            random,
            model,
            marks,
            moment,
        };
        draw.round();
        draw.plan
    }
}

impl Draw<'_> {
    fn round(&mut self) {
        let is_usable = |name: &str| {
            self.workload
                .keys
                .iter()
                .any(|key| key.name == name && self.model.is_valid(*key))
        };
        let lacking = Vec::from_iter(WRITERS.into_iter().filter(|name| !is_usable(name)));
        let has_keys = WRITERS.map(|name| self.workload.keys.iter().any(|key| key.name == name));
        // Without keys or with a read-only namespace, little else would happen.
        if has_keys != [true; 2] || !lacking.is_empty() && self.random.below(3) > 0 {
            for name in lacking {
                let action = if self.model.keys.contains_key(name) {
                    Action::RotateKey(name)
                } else {
                    Action::CreateKey(name)
                };
                self.anywhere(vec![action]);
            }
            return;
        }
        if self.model.read_only.contains(&self.name) && self.random.below(2) == 0 {
            return self.anywhere(vec![Action::SetReadOnly(false)]);
        }
        if !self.model.namespaces.contains_key(&self.name) {
            return self.revive();
        }
        if let Some(name) = self.workload.undo_due.take()
            && self.model.namespaces.contains_key(&name)
        {
            self.name = name;
            return self.undo_among(2);
        }
        if let Some(name) = self.workload.restore_due.take()
            && self.model.namespaces.contains_key(&name)
        {
            self.name = name;
            return self.restore();
        }
        if self.has_distributed_load() && self.random.below(3) == 0 {
            return self.distributed_load();
        }
        match self.random.pick(&self.workload.kinds) {
            Kind::Writes => self.writes(3),
            Kind::Collision => self.collision(),
            Kind::Load => self.load(),
            Kind::DistributedLoad => self.distributed_load(),
            Kind::Schema => self.schema(),
            Kind::Maintenance => self.maintenance(),
            Kind::Fork => self.fork(),
            Kind::Merge => self.merge(false),
            Kind::MergeRace => self.merge(true),
            Kind::Undo => self.undo(),
            Kind::Erasure => self.erasure(),
            Kind::Checkpoint => self.checkpoint(),
            Kind::Restore => self.restore(),
            Kind::Lifecycle => self.lifecycle(),
            Kind::Access => self.access(),
            Kind::Embedding => self.embedding(),
            Kind::Renewal => self.renewal(),
            Kind::BackfillRace => self.backfill_race(),
        }
    }

    fn call(&mut self, name: &str, mut action: Action) -> Call {
        if self.workload.features.has_objects {
            super::objects::add_to(&mut action);
        }
        self.workload.n_calls += 1;
        Call {
            number: self.workload.n_calls,
            namespace: name.to_owned(),
            action,
        }
    }

    fn client(&mut self, server: usize, delay_ms: u64, name: &str, actions: Vec<Action>) {
        let calls = actions.into_iter().map(|action| self.call(name, action));
        let calls = calls.collect();
        self.plan.clients.push(Client {
            server,
            delay_ms,
            calls,
        });
    }

    /// Adds a client of the server that suffers the fault.
    fn exposed(&mut self, action: Action) {
        self.client(0, 0, &self.name.clone(), vec![action]);
    }

    fn anywhere(&mut self, actions: Vec<Action>) {
        let longest_ms = self.random.pick(&[1, 30, 400]);
        let (server, delay_ms) = (self.random.below(2), self.random.below(longest_ms));
        self.client(server as usize, delay_ms, &self.name.clone(), actions);
    }

    /// Adds a writer and maintenance, each half of the time.
    fn disturb(&mut self) {
        if self.random.below(2) == 0 {
            self.writes(1);
        }
        if self.random.below(2) == 0 {
            self.maintenance();
        }
    }

    /// Stalls the first server within the time of one call, on a fast store or a slow one.
    fn stall(&mut self) {
        let longest_ms = self.random.pick(&[40, 500]);
        let after_ms = self.random.below(longest_ms);
        self.plan.fault = Fault::Stall { after_ms };
    }

    fn fresh_name(&mut self, prefix: &str) -> String {
        self.workload.n_calls += 1;
        format!("{prefix}{}", self.workload.n_calls)
    }

    fn writes(&mut self, clients_max: u64) {
        for _ in 0..self.random.between(1, clients_max) {
            let mut actions = vec![self.write()];
            if self.random.below(3) == 0 {
                actions.push(Action::Flush);
            }
            self.anywhere(actions);
        }
    }

    fn collision(&mut self) {
        let (id, server) = (self.random.below(IDS), self.random.below(2) as usize);
        for name in WRITERS {
            let write = Action::Write {
                key: self.key(name),
                route: Route::Rows,
                edits: vec![(id, self.patch())],
            };
            self.client(server, 0, &self.name.clone(), vec![write]);
        }
    }

    fn schema(&mut self) {
        let action = match self.random.below(6) {
            0 => Action::Widen,
            1 | 2 => Action::SetFilterable(self.random.below(3) > 0),
            _ => Action::DropAttribute,
        };
        self.exposed(action);
        self.disturb();
    }

    fn maintenance(&mut self) {
        use Action::{Collect, Compact, CompactOnly, Expire, Flush};
        let actions = self.random.pick(&[
            vec![Compact],
            vec![CompactOnly, Collect],
            vec![Expire],
            vec![Flush],
        ]);
        self.anywhere(actions);
    }

    fn fork(&mut self) {
        if self.model.namespaces.len() >= NAMESPACES_MAX {
            return self.writes(2);
        }
        let target = self.fresh_name("n");
        let action = if self.random.below(4) == 0 {
            Action::Copy { target }
        } else {
            Action::Branch { target }
        };
        self.exposed(action);
        self.disturb();
    }

    fn merge(&mut self, is_race: bool) {
        let pairs = self.model.mergeable();
        if pairs.is_empty() {
            return self.fork();
        }
        let (source, branch) = self.random.pick(&pairs);
        if !self.model.namespaces[&branch]
            .contents
            .plain_vectors
            .is_empty()
        {
            self.workload.last_vector_merge_round = self.moment.round;
        }
        let merge = |random: &mut Random| Action::Merge {
            from: branch.clone(),
            on_conflict: random.pick(&[OnConflict::Refuse, OnConflict::Ours, OnConflict::Theirs]),
        };
        let (write, first, second) = (self.write(), merge(self.random), merge(self.random));
        self.name.clone_from(&source);
        if is_race {
            let longest_ms = self.random.pick(&[80, 1_000]);
            let stall = Fault::Stall {
                after_ms: 2_000 + self.random.below(longest_ms),
            };
            let kill = Fault::Kill {
                nth_create: self.random.between(MERGE_CREATES / 4, MERGE_CREATES) as usize,
                is_sent: self.random.below(2) == 0,
            };
            self.plan.fault = self.random.pick(&[stall, kill]);
            let (key, ids) = (self.any_key(), self.ids());
            let [before, after] = [ids.clone(), ids].map(|ids| self.upserts(key, Route::Rows, ids));
            let after = self.random.pick(&[after.clone(), after, write]);
            self.client(1, 0, &branch, vec![before]);
            self.client(0, 2_000, &source, vec![first]);
            let calls = vec![self.call(&branch, after), self.call(&source, second)];
            self.plan.clients.push(Client {
                server: 1,
                delay_ms: 4_000,
                calls,
            });
        } else {
            // The other server writes first, so that a kill strikes the merge.
            self.client(1, 0, &branch, vec![write]);
            self.client(0, 2_000, &source, vec![first]);
            if self.random.below(3) == 0 {
                self.disturb();
                for client in self.plan.clients.iter_mut().skip(2) {
                    client.delay_ms += 2_000;
                }
            }
        }
    }

    fn undo(&mut self) {
        self.undo_among(usize::MAX);
    }

    /// Undoes writes between two of the last `n_marks` ends of rounds.
    fn undo_among(&mut self, n_marks: usize) {
        let born = self.model.namespaces[&self.name].born_in_round;
        let mut born = born.max(self.workload.last_vector_merge_round);
        // An undo whose writes have left the log counts as a write, and the model does not know when they leave.
        if !self.moment.keeps_history {
            born = born.max(self.workload.last_undo_round);
        }
        let marks = self.marks.get(&self.name).into_iter().flatten();
        let marks = Vec::from_iter(marks.copied().filter(|mark| mark.round >= born));
        let marks = &marks[marks.len().saturating_sub(n_marks)..];
        if marks.len() < 2 {
            return self.writes(2);
        }
        self.workload.last_undo_round = self.moment.round;
        let mut ends = [self.random.pick(marks), self.random.pick(marks)];
        if marks.len() == 2 {
            ends = [marks[0], marks[1]];
        }
        ends.sort_by_key(|mark| mark.round);
        if self.random.below(4) > 0 {
            ends[1] = marks[marks.len() - 1];
        }
        let action = Action::Undo {
            key: self
                .random
                .pick(&[Some(WRITERS[0]), Some(WRITERS[1]), None]),
            since: ends[0],
            until: ends[1],
        };
        self.exposed(action);
        self.disturb();
    }

    fn erasure(&mut self) {
        let mut actions = Vec::new();
        if self.random.below(3) > 0 {
            actions.push(self.snapshot_or_backup());
            self.workload.restore_due = Some(self.name.clone());
        }
        actions.push(Action::Erase(self.ids()));
        self.client(0, 0, &self.name.clone(), actions);
        self.disturb();
    }

    fn snapshot_or_backup(&mut self) -> Action {
        if self.random.below(2) == 0 {
            Action::Snapshot(self.fresh_name("s"))
        } else {
            Action::Backup(self.fresh_name("b"))
        }
    }

    /// A snapshot or backup, while writes are flushed and compacted.
    fn checkpoint(&mut self) {
        let action = self.snapshot_or_backup();
        let before = self.write();
        self.client(0, 0, &self.name.clone(), vec![before, action]);
        let writes = vec![self.write(), self.write(), self.write()];
        match self.random.below(3) {
            0 => {
                self.anywhere(writes);
                self.anywhere(vec![Action::Compact]);
            }
            1 => {
                self.stall();
                self.client(1, 1_000, &self.name.clone(), writes);
                self.client(1, 1_000, &self.name.clone(), vec![Action::Compact]);
            }
            _ => {
                self.plan.fault = Fault::Slow(SLOW_FLUSH);
                self.client(0, 1_000, &self.name.clone(), writes);
            }
        }
    }

    fn restore(&mut self) {
        let is_roomy = self.model.namespaces.len() < NAMESPACES_MAX;
        let target = (is_roomy && self.random.below(3) == 0).then(|| self.fresh_name("n"));
        let snapshots = self.model.namespaces[&self.name].snapshots.keys();
        let mut actions = Vec::from_iter(snapshots.map(|label| Action::RestoreSnapshot {
            label: label.clone(),
            target: target.clone(),
        }));
        actions.extend(self.backups(target));
        if actions.is_empty() {
            return self.checkpoint();
        }
        let action = self.random.pick(&actions);
        self.exposed(action);
        self.disturb();
    }

    fn backups(&self, target: Option<String>) -> Vec<Action> {
        let backups = self.model.backups.keys().filter(|(of, _)| *of == self.name);
        Vec::from_iter(backups.map(|(_, label)| Action::RestoreBackup {
            label: label.clone(),
            target: target.clone(),
        }))
    }

    fn lifecycle(&mut self) {
        let names = self.model.deleted.keys();
        let deleted = Vec::from_iter(
            names
                .filter(|name| !self.model.namespaces.contains_key(*name))
                .cloned(),
        );
        if !deleted.is_empty() && self.random.below(2) == 0 {
            self.name = self.random.pick(&deleted);
            return self.revive();
        }
        let purge = self.random.below(3) == 0;
        self.exposed(Action::Delete { purge });
    }

    /// Brings a name to life: by an undelete, a backup or a write.
    fn revive(&mut self) {
        let key = self.any_key();
        let mut actions = vec![self.upserts(key, Route::Rows, Vec::from_iter(1..IDS))];
        actions.extend(self.backups(None).pop());
        actions.extend(
            self.model
                .deleted
                .contains_key(&self.name)
                .then_some(Action::Undelete),
        );
        let action = self.random.pick(&actions);
        self.exposed(action);
    }

    /// Changes of keys and statuses, which race for the access log.
    fn access(&mut self) {
        for _ in 0..self.random.between(1, 2) {
            let name = self.random.pick(&WRITERS);
            let action = match self.random.below(4) {
                0 => Action::RevokeKey(name),
                1 => Action::SetReadOnly(true),
                _ => Action::RotateKey(name),
            };
            self.anywhere(vec![action]);
        }
    }
}
