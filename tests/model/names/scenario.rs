//! Initial worlds of the fourth configuration, and its mutations.

use std::sync::Arc;

use super::server::{Handle, Op, Server};
use super::world::{Faults, World};

/// An initial configuration.
#[derive(Debug, Clone, Copy)]
pub struct Scenario {
    pub name: &'static str,
    pub build: fn(Faults) -> World,
    pub faults: Faults,
}

/// A deliberately broken rule; each must be caught.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub enum Mutation {
    /// A deletion picks the record that frees the name only after its log has ended.
    RecordAskedLate,
    /// An undelete revives the log before the name points to it.
    LogRevivedFirst,
    /// A log is revived by a record that it has already used.
    RevivedTwice,
    /// The grace counts from any deletion.
    OldMarksCount,
    /// A log is reaped although it has advanced since the name was resolved.
    ReapWhateverCame,
}

/// Every mutation and the scenario that catches it.
pub const MUTATIONS: &[(Mutation, Scenario)] = &[
    (Mutation::RecordAskedLate, STANDSTILL),
    (Mutation::LogRevivedFirst, HALF),
    (Mutation::RevivedTwice, HALF),
    (Mutation::OldMarksCount, GRACE),
    (Mutation::ReapWhateverCame, LATE),
];

pub const SCENARIOS: &[Scenario] = &[STANDSTILL, HALF, GRACE, LATE, PURGE, STRAY];

const CALM: Faults = Faults {
    crashes: 0,
    ticks: 0,
};

const STANDSTILL: Scenario = Scenario {
    name: "4a a deletion that stands still, an undelete",
    build: |faults| {
        let deletes = [Op::Delete { purge: false }];
        servers(
            faults,
            &[&deletes, &[Op::Undelete, Op::Write], &[Op::Read, Op::Write]],
        )
    },
    faults: CALM,
};

const HALF: Scenario = Scenario {
    name: "4b an undelete that dies half way, old handles",
    build: |faults| {
        let first = [Op::Delete { purge: false }, Op::Undelete];
        let second = [Op::Undelete, Op::Delete { purge: false }, Op::Write];
        servers(faults, &[&first, &second, &[Op::Read, Op::Write]])
    },
    faults: Faults { crashes: 1, ..CALM },
};

const GRACE: Scenario = Scenario {
    name: "4c a second deletion, a reaper",
    build: |faults| {
        let deletes = Op::Delete { purge: false };
        servers(
            faults,
            &[&[deletes, Op::Undelete, deletes], &[Op::Reap, Op::Reap]],
        )
    },
    faults: Faults { ticks: 3, ..CALM },
};

const LATE: Scenario = Scenario {
    name: "4d an undelete at the end of the grace",
    build: |faults| {
        let deletes = Op::Delete { purge: false };
        servers(
            faults,
            &[
                &[deletes, Op::Undelete, deletes],
                &[Op::Reap],
                &[Op::Undelete, Op::Read],
            ],
        )
    },
    faults: Faults { ticks: 2, ..CALM },
};

const PURGE: Scenario = Scenario {
    name: "4e purges, undeletes and two reapers",
    build: |faults| {
        let purges = Op::Delete { purge: true };
        servers(
            faults,
            &[
                &[purges, Op::Undelete, purges],
                &[Op::Reap, Op::Reap],
                &[Op::Reap, Op::Write],
            ],
        )
    },
    faults: Faults { ticks: 1, ..CALM },
};

const STRAY: Scenario = Scenario {
    name: "4f an undelete past a purged namespace",
    build: |faults| {
        let deletes = Op::Delete { purge: false };
        let purges = Op::Delete { purge: true };
        let first = [deletes, Op::Write, purges, Op::Reap, Op::Undelete];
        servers(faults, &[&first, &[Op::Undelete, purges, Op::Write]])
    },
    faults: CALM,
};

/// Servers that all have the first namespace open.
fn servers(faults: Faults, scripts: &[&[Op]]) -> World {
    let mut world = World::new(faults);
    let open = Handle {
        ns: 0,
        record: 1,
        state: Arc::clone(&world.logs[0]),
    };
    let server = |script: &&[Op]| Server::new(script, Some(open.clone()));
    world.servers = scripts.iter().map(server).collect();
    world
}
