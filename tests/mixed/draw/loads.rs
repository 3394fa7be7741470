//! Bulk and distributed loads. The latter each begin in one round and commit in later ones, so that any other round can come between.

use std::collections::BTreeMap;

use super::{Draw, Fault, SLOW_FLUSH, Workload};
use crate::call::{Action, Load, Route};
use crate::loads::Upload;

impl Workload {
    /// Forgets the loads that failed before all their segments were uploaded. Returns the numbers of the others.
    pub(crate) fn keep_loads(&mut self, uploads: &BTreeMap<u64, Upload>) -> Vec<u64> {
        self.distributed_loads
            .retain(|(_, load)| uploads.contains_key(&load.number));
        Vec::from_iter(self.distributed_loads.iter().map(|(_, load)| load.number))
    }
}

impl Draw<'_> {
    pub(super) fn load(&mut self) {
        let (key, ids) = (self.any_key(), self.ids());
        let earlier = Vec::from_iter(
            self.workload
                .loads
                .iter()
                .filter(|load| load.namespace == self.name)
                .cloned(),
        );
        let is_allowed = self.model.is_valid(key) && !self.model.read_only.contains(&self.name);
        match self.random.below(3) {
            0 if !earlier.is_empty() => {
                let action = self.random.pick(&earlier).action;
                self.exposed(action);
            }
            // The engine's call passes no check of keys or statuses.
            1 if is_allowed => {
                let more = self.ids();
                let mut batches =
                    Vec::from([ids, more].map(|ids| self.upserts(key, Route::Segment, ids)));
                if self.workload.features.has_large_runs {
                    batches.push(self.upserts(key, Route::Buffered, vec![0, 1]));
                    batches.push(self.upserts(key, Route::Segment, vec![2]));
                }
                self.client(0, 0, &self.name.clone(), batches);
            }
            _ => {
                let receipt = self.workload.n_calls;
                let load = self.upserts(key, Route::Bulk { receipt }, ids);
                self.exposed(load);
                self.workload
                    .loads
                    .push(self.plan.clients[0].calls[0].clone());
            }
        }
        self.disturb();
    }

    pub(super) fn distributed_load(&mut self) {
        let loads = &mut self.workload.distributed_loads;
        let Some(last) = loads.iter().rposition(|(name, _)| *name == self.name) else {
            return self.begin_load();
        };
        let (_, load) = match self.random.below(4) {
            0 => loads[last].clone(),
            _ => loads.remove(last),
        };
        let commit = Action::CommitLoad(load);
        if self.random.below(2) == 0 {
            return self.commit_beside_writes(commit);
        }
        self.exposed(commit);
        match self.random.below(5) {
            0 => self.schema(),
            1 => self.checkpoint(),
            2 => self.restore(),
            3 => self.undo(),
            _ => self.disturb(),
        }
    }

    pub(super) fn has_distributed_load(&self) -> bool {
        let mut loads = self.workload.distributed_loads.iter();
        loads.any(|(name, _)| *name == self.name)
    }

    /// The writes arrive while the commit flushes, so its entry must carry rows.
    fn commit_beside_writes(&mut self, commit: Action) {
        let (before, writes) = (self.write(), vec![self.write(), self.write()]);
        self.client(0, 0, &self.name.clone(), vec![before, commit]);
        let mut delay_ms = self.random.below(60);
        if self.plan.fault == Fault::None {
            (self.plan.fault, delay_ms) = (Fault::Slow(SLOW_FLUSH), 1_000);
        }
        let server = self.random.below(2) as usize;
        self.client(server, delay_ms, &self.name.clone(), writes);
    }

    fn begin_load(&mut self) {
        let tasks = (0..self.random.between(1, 3)).map(|_| {
            let ids = self.ids().into_iter();
            Vec::from_iter(ids.map(|id| (id, self.upsert())))
        });
        let load = Load {
            tasks: tasks.collect(),
            number: self.workload.n_calls,
        };
        self.workload
            .distributed_loads
            .push((self.name.clone(), load.clone()));
        self.anywhere(vec![Action::BeginLoad(load)]);
        self.writes(1);
    }
}
