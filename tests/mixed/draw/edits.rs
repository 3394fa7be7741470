//! The writes of the workload: their keys, ids and values.

use super::{Draw, IDS, WRITERS};
use crate::ROUND_MS;
use crate::call::{Action, DROPPED, EXPIRES_AT, Edit, Fields, Key, Patch, Route, TEXT};

/// Few values, so that documents return to earlier versions.
const VALUES: u64 = 4;

impl Draw<'_> {
    /// The newest secret of a key, or seldom an earlier one.
    pub(super) fn key(&mut self, name: &str) -> Key {
        let keys = Vec::from_iter(
            self.workload
                .keys
                .iter()
                .copied()
                .filter(|key| key.name == name),
        );
        if self.random.strikes(50) {
            self.random.pick(&keys)
        } else {
            keys[keys.len() - 1]
        }
    }

    pub(super) fn any_key(&mut self) -> Key {
        let name = self.random.pick(&WRITERS);
        self.key(name)
    }

    pub(super) fn value(&mut self) -> i64 {
        self.random.below(VALUES) as i64
    }

    fn expiry(&mut self) -> i64 {
        self.moment.now + (self.random.between(1, 3) * ROUND_MS / 1_000) as i64
    }

    /// A document without an expiry. Each has `a` and `b`, so that every schema does.
    fn fields(&mut self) -> Fields {
        let mut fields = Fields::from([("a", self.value()), ("b", self.value())]);
        if self.workload.features.has_texts {
            fields.insert(TEXT, self.value());
        }
        if self.random.below(3) == 0 {
            fields.insert(DROPPED, self.value());
        }
        fields
    }

    pub(super) fn upsert(&mut self) -> Edit {
        let mut fields = self.fields();
        if self.random.strikes(self.workload.expiring) {
            fields.insert(EXPIRES_AT, self.expiry());
        }
        Edit::Upsert(fields)
    }

    pub(super) fn patch(&mut self) -> Edit {
        let (name, value) = if self.random.strikes(self.workload.expiring) {
            let expiry = self.expiry();
            (EXPIRES_AT, self.random.pick(&[Some(expiry), None]))
        } else {
            let value = self.value();
            let value = (self.random.below(8) > 0).then_some(value);
            let names = ["a", "a", "b", "b", DROPPED, TEXT, TEXT];
            let n_names = if self.workload.features.has_texts {
                7
            } else {
                5
            };
            (self.random.pick(&names[..n_names]), value)
        };
        Edit::Patch(Patch::from([(name, value)]))
    }

    pub(super) fn ids(&mut self) -> Vec<u64> {
        let first = self.random.below(IDS);
        Vec::from_iter((0..self.random.between(1, 2)).map(|step| (first + step) % IDS))
    }

    pub(super) fn write(&mut self) -> Action {
        let is_batch = self.random.strikes(200 + self.workload.soft_deleting);
        let mut edits = Vec::new();
        for id in self.ids() {
            // Only a batch may name a document twice.
            for _ in 0..if is_batch {
                self.random.pick(&[1, 1, 2])
            } else {
                1
            } {
                let edit = if is_batch && self.random.strikes(self.workload.soft_deleting) {
                    self.random
                        .pick(&[Edit::SoftDelete, Edit::SoftDelete, Edit::Restore])
                } else {
                    match self.random.below(8) {
                        0 => Edit::Delete,
                        1..=3 => self.upsert(),
                        _ => self.patch(),
                    }
                };
                edits.push((id, edit));
            }
        }
        Action::Write {
            key: self.any_key(),
            route: if is_batch { Route::Batch } else { Route::Rows },
            edits,
        }
    }

    pub(super) fn upserts(&mut self, key: Key, route: Route, ids: Vec<u64>) -> Action {
        let edits = ids.into_iter().map(|id| (id, Edit::Upsert(self.fields())));
        Action::Write {
            key,
            route,
            edits: edits.collect(),
        }
    }
}
