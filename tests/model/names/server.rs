//! A server: a script of client requests, its open namespace, and its progress. Each store request is one step, and the server
//! may stall between any two.

use std::sync::Arc;

use elacsym_core::lsm::entry::{Id16, WriteEntry};
use elacsym_core::lsm::naming::{self, Step};
use elacsym_core::lsm::state::Lifecycle;
use elacsym_core::lsm::{Entry, State};

use super::scenario::Mutation;
use super::world::{GRACE, PURGED_MAX, RecordKind, World};

/// A client request or a background operation.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub enum Op {
    Write,
    Read,
    Delete {
        purge: bool,
    },
    Undelete,
    /// Processes the oldest mark whose grace period has expired.
    Reap,
}

/// A namespace that a server has open.
#[derive(Debug, Clone, PartialEq, Eq, Hash)]
pub struct Handle {
    pub ns: usize,
    /// The record by which it was found.
    pub record: u64,
    pub state: Arc<State>,
}

#[derive(Debug, Clone, PartialEq, Eq, Hash)]
pub enum Phase {
    Ready,
    /// Has read the newest record, which points to a namespace.
    Named {
        ns: usize,
        record: u64,
        restores: bool,
    },
    /// The log has ended; its mark and then this name record remain to be written.
    Freeing {
        ns: usize,
        next: u64,
        since: Option<u8>,
        marked: bool,
        ends: bool,
    },
    /// A record has restored the name; the log remains to be revived.
    Reviving {
        ns: usize,
        record: u64,
        ends: bool,
    },
    /// Has begun a log for the name.
    Creating {
        ns: usize,
        next: u64,
    },
    /// Knows which namespace was deleted last, but for those that are reaped.
    Restoring {
        ns: usize,
        next: u64,
    },
    /// Knows that the log has ended, and may take the name.
    Taking {
        ns: usize,
        next: u64,
    },
    /// Knows the state of a marked log.
    Reaping {
        ns: usize,
        since: u8,
        state: Arc<State>,
    },
    /// Knows that nothing names it.
    Unnamed {
        ns: usize,
        state: Arc<State>,
    },
    /// Has deleted the mark of a live log.
    Unmarked {
        ns: usize,
        since: u8,
    },
}

#[derive(Debug, Clone, PartialEq, Eq, Hash)]
pub struct Server {
    pub script: Arc<[Op]>,
    pub at: usize,
    pub phase: Phase,
    pub open: Option<Handle>,
}

impl Server {
    pub fn new(script: &[Op], open: Option<Handle>) -> Self {
        Self {
            script: script.into(),
            at: 0,
            phase: Phase::Ready,
            open,
        }
    }

    pub fn op(&self) -> Option<Op> {
        self.script.get(self.at).copied()
    }

    pub fn finish(&mut self) {
        self.at += 1;
        self.phase = Phase::Ready;
    }

    fn end_phase(&mut self, ends: bool) {
        match ends {
            true => self.finish(),
            false => self.phase = Phase::Ready,
        }
    }

    /// Takes one step.
    pub fn step(&mut self, world: &mut World, mutation: Option<Mutation>) {
        let Some(op) = self.op() else { return };
        let is = |other| mutation == Some(other);
        match self.phase.clone() {
            Phase::Ready => self.begin(world, op),
            Phase::Named {
                ns,
                record,
                restores,
            } => {
                let state = Arc::clone(&world.logs[ns]);
                self.phase = match naming::next_step(record, restores, &state) {
                    Step::Serve => {
                        self.open = Some(Handle { ns, record, state });
                        Phase::Ready
                    }
                    Step::FreeName(next) => Phase::Freeing {
                        ns,
                        next,
                        since: None,
                        marked: false,
                        ends: false,
                    },
                    Step::Revive(record) => Phase::Reviving {
                        ns,
                        record,
                        ends: false,
                    },
                }
            }
            Phase::Freeing {
                ns,
                since,
                marked: false,
                next,
                ends,
            } => {
                world.marks.insert((since.unwrap_or(world.now), ns));
                self.phase = Phase::Freeing {
                    ns,
                    since,
                    marked: true,
                    next,
                    ends,
                };
            }
            Phase::Freeing { ns, next, ends, .. } => {
                if !is(Mutation::RecordAskedLate) {
                    world.put_record(next, (RecordKind::Dropped, ns));
                } else if world.means(ns) {
                    world.put_record(world.newest_record().0 + 1, (RecordKind::Dropped, ns));
                }
                self.end_phase(ends);
            }
            Phase::Reviving { ns, record, ends } => {
                self.revive(world, (ns, record), ends, mutation)
            }
            Phase::Creating { ns, next } => {
                if world.put_record(next, (RecordKind::Created, ns)) {
                    let state = Arc::clone(&world.logs[ns]);
                    self.open = Some(Handle {
                        ns,
                        record: next,
                        state,
                    });
                    self.phase = Phase::Ready;
                } else {
                    world.marks.insert((0, ns));
                    self.phase = Phase::Ready;
                }
            }
            Phase::Restoring { ns, next } => {
                let state = &world.logs[ns];
                match state.life {
                    Lifecycle::Reaped => match world.last_unreaped(next) {
                        Some(ns) => self.phase = Phase::Restoring { ns, next },
                        None => self.finish(),
                    },
                    Lifecycle::Live => self.phase = Phase::Ready,
                    Lifecycle::Dropped if is(Mutation::LogRevivedFirst) => {
                        world.append(ns, &Entry::Undrop { record: None });
                        self.phase = Phase::Taking { ns, next };
                    }
                    Lifecycle::Dropped => self.phase = Phase::Taking { ns, next },
                }
            }
            Phase::Taking { ns, next } => {
                self.phase = match world.put_record(next, (RecordKind::Restored, ns)) {
                    true => Phase::Reviving {
                        ns,
                        record: next,
                        ends: true,
                    },
                    false => Phase::Ready,
                }
            }
            Phase::Reaping { ns, since, state } => self.judge(world, (ns, since), state, mutation),
            Phase::Unnamed { ns, state } => {
                let newest = Arc::clone(&world.logs[ns]);
                let seen = match is(Mutation::ReapWhateverCame) {
                    true => &newest,
                    false => &state,
                };
                world.commit(ns, seen, &Entry::Reap);
                self.finish();
            }
            Phase::Unmarked { ns, since } => {
                if world.logs[ns].life != Lifecycle::Live {
                    world.marks.insert((since, ns));
                }
                self.finish();
            }
        }
    }

    fn begin(&mut self, world: &mut World, op: Op) {
        match (op, self.open.take()) {
            (Op::Reap, open) => {
                self.open = open;
                let is_over = |since: u8| since <= PURGED_MAX || world.now - since >= GRACE;
                let due = world.marks.iter().find(|(since, _)| is_over(*since));
                match due.copied() {
                    Some((since, ns)) => {
                        let state = Arc::clone(&world.logs[ns]);
                        self.phase = Phase::Reaping { ns, since, state };
                    }
                    None => self.finish(),
                }
            }
            (_, None) => self.look(world, op),
            (Op::Delete { purge }, open) => {
                self.open = open;
                self.drop_log(world, purge);
            }
            (_, Some(mut open)) => {
                // A strong read of the log; a write commits after the newest state, here in the same step.
                open.state = Arc::clone(&world.logs[open.ns]);
                if open.state.life != Lifecycle::Live {
                    return;
                }
                match op {
                    Op::Write => {
                        let write = WriteEntry {
                            batch: Id16(7),
                            keyed: Vec::new(),
                            schema: None,
                            authors: Vec::new(),
                            load: None,
                            positions: Default::default(),
                        };
                        world.append(open.ns, &Entry::Write(write));
                        world.answer(open.ns);
                    }
                    Op::Read => world.answer(open.ns),
                    // It exists.
                    Op::Undelete | Op::Delete { .. } | Op::Reap => {}
                }
                self.open = Some(open);
                self.finish();
            }
        }
    }

    /// Reads the newest record of the name.
    fn look(&mut self, world: &mut World, op: Op) {
        let (record, says) = world.newest_record();
        let next = record + 1;
        match (says, op) {
            (Some((says @ (RecordKind::Created | RecordKind::Restored), ns)), _) => {
                let restores = says == RecordKind::Restored;
                self.phase = Phase::Named {
                    ns,
                    record,
                    restores,
                };
            }
            (_, Op::Write) => {
                let ns = world.begin_log();
                self.phase = Phase::Creating { ns, next };
            }
            (Some((RecordKind::Dropped, ns)), Op::Undelete) => {
                self.phase = Phase::Restoring { ns, next }
            }
            (Some((RecordKind::Dropped, ns)), Op::Delete { purge: true })
                if world.logs[ns].life == Lifecycle::Dropped =>
            {
                world.deleted_at[ns] = None;
                // The record exists, so only the mark is new.
                self.phase = Phase::Freeing {
                    ns,
                    next: record,
                    since: Some(purged(&world.logs[ns])),
                    marked: false,
                    ends: true,
                };
            }
            // Not found.
            _ => self.finish(),
        }
    }

    fn drop_log(&mut self, world: &mut World, purge: bool) {
        let Some(open) = self.open.take() else { return };
        let state = Arc::clone(&world.logs[open.ns]);
        if state.life != Lifecycle::Live {
            return;
        }
        world.append(open.ns, &Entry::Drop { batch: Id16(9) });
        world.deleted_at[open.ns] = (!purge).then_some(world.now);
        self.phase = Phase::Freeing {
            ns: open.ns,
            next: state.restored.unwrap_or(open.record) + 1,
            since: purge.then(|| purged(&state)),
            marked: false,
            ends: true,
        };
    }

    fn revive(
        &mut self,
        world: &mut World,
        (ns, record): (usize, u64),
        ends: bool,
        mutation: Option<Mutation>,
    ) {
        let state = Arc::clone(&world.logs[ns]);
        let again = mutation == Some(Mutation::RevivedTwice);
        match state.life {
            Lifecycle::Dropped if again => {
                world.append(ns, &Entry::Undrop { record: None });
                self.end_phase(ends);
            }
            Lifecycle::Dropped if state.restored_by() < record => {
                world.append(
                    ns,
                    &Entry::Undrop {
                        record: Some(record),
                    },
                );
                self.end_phase(ends);
            }
            // The reaper was faster: the name is free again.
            Lifecycle::Reaped if state.restored_by() < record => {
                self.phase = Phase::Freeing {
                    ns,
                    next: record + 1,
                    since: None,
                    marked: false,
                    ends,
                };
            }
            Lifecycle::Live | Lifecycle::Dropped | Lifecycle::Reaped => self.end_phase(ends),
        }
    }

    /// Decides how to handle a mark, from the state read earlier and the current name record.
    fn judge(
        &mut self,
        world: &mut World,
        (ns, since): (usize, u8),
        state: Arc<State>,
        mutation: Option<Mutation>,
    ) {
        let is_purge = since <= PURGED_MAX;
        let is_old =
            is_purge && since != purged(&state) && mutation != Some(Mutation::OldMarksCount);
        match state.life {
            Lifecycle::Reaped => {
                world.marks.remove(&(since, ns));
                self.finish();
            }
            Lifecycle::Dropped if is_old => {
                world.marks.remove(&(since, ns));
                self.finish();
            }
            Lifecycle::Live if state.restored.is_some() || world.means(ns) => {
                world.marks.remove(&(since, ns));
                self.phase = Phase::Unmarked { ns, since };
            }
            Lifecycle::Live => {
                let entry = Entry::Drop { batch: Id16(8) };
                world.commit(ns, &state, &entry);
                self.finish();
            }
            Lifecycle::Dropped if world.means(ns) => {
                let (record, says) = world.newest_record();
                let restores = matches!(says, Some((RecordKind::Restored, _)));
                // Opening the name completes the missing step; the mark is then rechecked.
                self.phase = Phase::Named {
                    ns,
                    record,
                    restores,
                };
            }
            // The mark may be from an earlier deletion; the grace runs from when the name was last freed.
            Lifecycle::Dropped if !is_purge && !counts(world, (ns, &state), mutation) => {
                self.finish()
            }
            Lifecycle::Dropped => self.phase = Phase::Unnamed { ns, state },
        }
    }
}

/// The timestamp of a purge mark, which identifies the life that was purged.
fn purged(state: &State) -> u8 {
    u8::try_from(state.restored_by()).expect("few records")
}

/// Whether the grace period of the last marked deletion has expired.
fn counts(world: &World, (ns, state): (usize, &State), mutation: Option<Mutation>) -> bool {
    let marks = world.marks.iter();
    let marks = marks.filter(|(since, of)| *of == ns && *since > PURGED_MAX);
    let newest = marks.map(|(since, _)| *since).max();
    mutation == Some(Mutation::OldMarksCount)
        || state.restored.is_none()
        || newest.is_some_and(|since| world.now - since >= GRACE)
}
