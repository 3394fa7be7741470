//! Branches, snapshots and restores against merges, garbage collection and the reaper.
//!
//! The source's log is the real state machine, and an append is one step: the other configurations cover its atomicity. Each actor
//! runs a fixed program and may stall between any two steps.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use elacsym_core::lsm::entry::{ClaimKind, Id16};
use elacsym_core::lsm::state::Lifecycle;
use elacsym_core::lsm::{
    ApplyOutcome, Checkpoint, Deletions, Entry, MergeInput, RestoreSource, Rotation, Segment,
    SegmentId, SlotHeader, Snapshot, State,
};
use elacsym_core::types::{Bound, FooterRef, Nonce, ObjectRef, Stats, Timestamp, WalSeq};
use stateright::{Model, Property};

use crate::{ProtocolModel, explore};

/// A rule that is left out.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Mutation {
    NoCheckAfterPin,
    BranchOfReapedSource,
    NoSlotAfterName,
    PinsListedBeforeState,
    CollectorIgnoresPins,
    ReaperIgnoresPins,
    CollectorIgnoresSnapshots,
    CollectorSkipsDeletedSnapshot,
    SnapshotOfReplacedSegments,
    RestoreOfDeletedSnapshot,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash, PartialOrd, Ord)]
enum Actor {
    Merger,
    Brancher,
    BranchReaper,
    Snapshotter,
    Restorer,
    Collector,
    SourceReaper,
}

type Files = BTreeSet<String>;

/// The memory of an actor.
#[derive(Debug, Clone, Default, PartialEq, Eq, Hash)]
struct Memory {
    step: u8,
    checkpoint: Option<Checkpoint>,
    /// The manifests of the snapshots that a collector saw.
    snapshots: Vec<WalSeq>,
    garbage: Files,
    pinned: Files,
}

const DONE: u8 = u8::MAX;

#[derive(Debug, Clone, PartialEq, Eq, Hash)]
struct World {
    source: State,
    files: Files,
    manifests: BTreeMap<WalSeq, Checkpoint>,
    pin: Files,
    is_named: bool,
    /// The winner of the branch's second slot.
    second_slot: Option<Actor>,
    /// The files of the branch, once it is acknowledged.
    acknowledged: Option<Files>,
    actors: BTreeMap<Actor, Memory>,
}

fn files_of(checkpoint: &Checkpoint) -> Files {
    checkpoint
        .objects()
        .map(|object| object.path.clone())
        .collect()
}

/// Applies an entry as the next slot. Returns whether it had an effect.
pub fn apply_next(state: &mut State, entry: &Entry) -> bool {
    let header = SlotHeader {
        seq: state.seq.next(),
        slot: state.next_slot(),
        nonce: Nonce(0),
        written_at: Timestamp(0),
        body_bytes: 1,
        link: None,
    };
    state.apply(&header, entry).expect("in place") == ApplyOutcome::Effective
}

/// A segment of one row in one file.
pub fn one_row_segment(claim: WalSeq, file: ObjectRef) -> Segment {
    Segment {
        id: SegmentId { claim, n: 0 },
        parquet: file.clone(),
        index: file,
        footer: FooterRef {
            offset: 0,
            bytes: 1,
            hash: 0,
            lead: 0,
        },
        rows: 1,
        logical_bytes: 1,
        stats: Stats {
            id_min: Bound::Uint(1),
            id_max: Bound::Uint(1),
            attributes: Vec::new(),
        },
        unindexed: Vec::new(),
        texts: None,
        tenant: None,
        vector_indexes: Vec::new(),
        deletions: Deletions::default(),
    }
}

impl World {
    fn new(actors: &[Actor]) -> Self {
        let mut world = Self {
            source: State::initial(Rotation::default()),
            files: Files::new(),
            manifests: BTreeMap::new(),
            pin: Files::new(),
            is_named: false,
            second_slot: None,
            acknowledged: None,
            actors: actors
                .iter()
                .map(|actor| (*actor, Memory::default()))
                .collect(),
        };
        world.append(&Entry::Init {
            created_at_ms: 0,
            rotation: None,
        });
        let (claim, segment) = world.upload(ClaimKind::Flush, Vec::new());
        world.append(&Entry::Flush {
            claim,
            base: WalSeq(0),
            up_to: claim,
            segments: vec![segment],
            deletions: Vec::new(),
        });
        world
    }

    fn append(&mut self, entry: &Entry) -> bool {
        apply_next(&mut self.source, entry)
    }

    /// Claims, and uploads a segment of one file.
    fn upload(&mut self, claim: ClaimKind, inputs: Vec<SegmentId>) -> (WalSeq, Segment) {
        self.append(&Entry::Claim { claim, inputs });
        let file = ObjectRef {
            path: format!("{claim:?}"),
            bytes: 1,
            hash: 0,
        };
        self.files.insert(file.path.clone());
        let segment = one_row_segment(self.source.seq, file);
        (self.source.seq, segment)
    }

    fn checkpoint(&self) -> Checkpoint {
        Checkpoint::of(&self.source, self.source.seq)
    }

    fn set_snapshot(&mut self, at: Option<WalSeq>) -> bool {
        let snapshot = at.map(|at| Snapshot {
            seq: at,
            manifest: at,
            created_at: Timestamp(0),
            rows: 1,
        });
        self.append(&Entry::Snapshots {
            batch: Id16(0),
            changes: [("s".to_owned(), snapshot)].into(),
        })
    }

    fn violation(&self) -> Option<&'static str> {
        let is_whole = |checkpoint: &Checkpoint| files_of(checkpoint).is_subset(&self.files);
        let is_live = self.source.life == Lifecycle::Live;
        if is_live && !is_whole(&self.checkpoint()) {
            Some("the source has lost a file")
        } else if is_live
            && !self
                .source
                .snapshots
                .values()
                .all(|snapshot| self.manifests.get(&snapshot.manifest).is_some_and(is_whole))
        {
            Some("a snapshot has lost a file")
        } else if self
            .acknowledged
            .as_ref()
            .is_some_and(|files| !files.is_subset(&self.files))
        {
            Some("a branch has lost a file")
        } else if self.acknowledged.is_some() && self.second_slot == Some(Actor::BranchReaper) {
            Some("an acknowledged branch was reaped")
        } else {
            None
        }
    }
}

struct System {
    actors: &'static [Actor],
    mutation: Option<Mutation>,
}

impl System {
    fn has(&self, mutation: Mutation) -> bool {
        self.mutation == Some(mutation)
    }

    /// Runs one step of an actor. Returns whether its program goes on.
    fn step(&self, world: &mut World, actor: Actor, own: &mut Memory) -> bool {
        let is_live = world.source.life == Lifecycle::Live;
        let checkpoint = own.checkpoint.clone().unwrap_or_else(|| world.checkpoint());
        match (actor, own.step) {
            (Actor::Merger, 0) if is_live => {
                let segment = world.source.segments[0].id;
                let (claim, output) = world.upload(ClaimKind::Compact, vec![segment]);
                world.append(&Entry::Compact {
                    claim,
                    inputs: vec![MergeInput {
                        segment,
                        generation: 0,
                    }],
                    outputs: vec![output],
                });
            }
            (Actor::Brancher, 0) if is_live => own.checkpoint = Some(checkpoint),
            (Actor::Brancher, 1) => world.pin = files_of(&checkpoint),
            (Actor::Brancher, 2) => {
                return (is_live || self.has(Mutation::BranchOfReapedSource))
                    && (world.source.covers(&checkpoint) || self.has(Mutation::NoCheckAfterPin));
            }
            (Actor::Brancher, 3) => world.is_named = true,
            (Actor::Brancher, 4)
                if self.has(Mutation::NoSlotAfterName)
                    || *world.second_slot.get_or_insert(actor) == actor =>
            {
                world.acknowledged = Some(files_of(&checkpoint));
            }
            (Actor::BranchReaper, 0) => return !world.is_named,
            (Actor::BranchReaper, 1) => return *world.second_slot.get_or_insert(actor) == actor,
            (Actor::BranchReaper, 2) => world.pin.clear(),
            (Actor::Snapshotter, 0) if is_live => {
                world.manifests.insert(checkpoint.seq, checkpoint.clone());
                own.checkpoint = Some(checkpoint);
            }
            (Actor::Snapshotter, 1)
                if world.source.covers(&checkpoint)
                    || self.has(Mutation::SnapshotOfReplacedSegments) =>
            {
                return world.set_snapshot(Some(checkpoint.seq));
            }
            (Actor::Snapshotter, 2) => return world.set_snapshot(None),
            (Actor::Snapshotter, 3) => drop(world.manifests.remove(&checkpoint.seq)),
            (Actor::Restorer, 0) => {
                own.checkpoint = world
                    .source
                    .snapshots
                    .get("s")
                    .and_then(|snapshot| world.manifests.get(&snapshot.manifest))
                    .cloned();
                return own.checkpoint.is_some();
            }
            (Actor::Restorer, 1) => {
                let source = match self.has(Mutation::RestoreOfDeletedSnapshot)
                    && world.append(&Entry::Claim {
                        claim: ClaimKind::Write,
                        inputs: Vec::new(),
                    }) {
                    true => RestoreSource::Claim(world.source.seq),
                    false => RestoreSource::Snapshot(checkpoint.seq),
                };
                world.append(&Entry::Restore {
                    batch: Id16(0),
                    source,
                    checkpoint,
                });
            }
            (Actor::Collector, 0) => {
                own.pinned = if self.has(Mutation::PinsListedBeforeState) {
                    world.pin.clone()
                } else {
                    Files::new()
                }
            }
            (Actor::Collector, 1) if is_live => {
                own.garbage = &world.files - &files_of(&checkpoint);
                own.snapshots = world
                    .source
                    .snapshots
                    .values()
                    .map(|snapshot| snapshot.manifest)
                    .filter(|_| !self.has(Mutation::CollectorIgnoresSnapshots))
                    .collect();
            }
            (Actor::Collector, 2) => {
                for manifest in &own.snapshots {
                    match world.manifests.get(manifest) {
                        Some(held) => own.garbage = &own.garbage - &files_of(held),
                        None if self.has(Mutation::CollectorSkipsDeletedSnapshot) => {}
                        None => return false,
                    }
                }
            }
            (Actor::Collector, 3)
                if self.has(Mutation::PinsListedBeforeState)
                    || self.has(Mutation::CollectorIgnoresPins) => {}
            (Actor::SourceReaper, 0) => {
                world.append(&Entry::Drop { batch: Id16(0) });
                world.append(&Entry::Reap);
                own.garbage.clone_from(&world.files);
            }
            (Actor::SourceReaper, 1) if self.has(Mutation::ReaperIgnoresPins) => {}
            (Actor::Collector, 3) | (Actor::SourceReaper, 1) => own.pinned.clone_from(&world.pin),
            (Actor::Collector, 4) | (Actor::SourceReaper, 2) => {
                world.files = &world.files - &(&own.garbage - &own.pinned)
            }
            _ => return false,
        }
        true
    }
}

impl Model for System {
    type State = World;
    type Action = Actor;

    fn init_states(&self) -> Vec<World> {
        vec![World::new(self.actors)]
    }

    fn actions(&self, world: &World, actions: &mut Vec<Actor>) {
        actions.extend(
            world
                .actors
                .iter()
                .filter(|(_, own)| own.step != DONE)
                .map(|(actor, _)| *actor),
        );
    }

    fn next_state(&self, last: &World, actor: Actor) -> Option<World> {
        let (mut world, mut own) = (last.clone(), last.actors[&actor].clone());
        own = match self.step(&mut world, actor, &mut own) {
            true => Memory {
                step: own.step + 1,
                ..own
            },
            false => Memory {
                step: DONE,
                ..Memory::default()
            },
        };
        world.actors.insert(actor, own);
        Some(world)
    }

    fn properties(&self) -> Vec<Property<Self>> {
        vec![
            Property::always("safe", |_, world: &World| world.violation().is_none()),
            Property::sometimes("everything is done and acknowledged", |_, world: &World| {
                world.acknowledged.is_some() && world.actors.values().all(|own| own.step == DONE)
            }),
        ]
    }
}

impl ProtocolModel for System {
    fn violation(world: &World) -> Option<&'static str> {
        world.violation()
    }

    fn tell(world: &World, actor: &Actor) -> String {
        format!("{actor:?}, step {}", world.actors[actor].step)
    }
}

const BRANCHING: &[Actor] = &[
    Actor::Merger,
    Actor::Brancher,
    Actor::BranchReaper,
    Actor::Collector,
    Actor::SourceReaper,
];
const RESTORING: &[Actor] = &[
    Actor::Merger,
    Actor::Brancher,
    Actor::Snapshotter,
    Actor::Restorer,
    Actor::Collector,
];
const STATES_MAX: usize = 5_000_000;
const TIME_MAX: Duration = Duration::from_secs(600);

#[test]
fn branches_snapshots_and_restores_lose_no_file_in_any_order() {
    for actors in [BRANCHING, RESTORING] {
        let found = explore(
            System {
                actors,
                mutation: None,
            },
            STATES_MAX,
            TIME_MAX,
        );
        println!("{actors:?}: {} states", found.states);
        assert_eq!(found.violation, None, "{actors:?}");
        assert!(found.completes, "{actors:?}");
    }
}

#[test]
fn every_mutation_of_the_rules_for_branches_is_caught() {
    for (mutation, actors, expected) in [
        (
            Mutation::NoCheckAfterPin,
            BRANCHING,
            "a branch has lost a file",
        ),
        (
            Mutation::BranchOfReapedSource,
            BRANCHING,
            "a branch has lost a file",
        ),
        (
            Mutation::NoSlotAfterName,
            BRANCHING,
            "an acknowledged branch was reaped",
        ),
        (
            Mutation::PinsListedBeforeState,
            BRANCHING,
            "a branch has lost a file",
        ),
        (
            Mutation::CollectorIgnoresPins,
            BRANCHING,
            "a branch has lost a file",
        ),
        (
            Mutation::ReaperIgnoresPins,
            BRANCHING,
            "a branch has lost a file",
        ),
        (
            Mutation::CollectorIgnoresSnapshots,
            RESTORING,
            "a snapshot has lost a file",
        ),
        (
            Mutation::CollectorSkipsDeletedSnapshot,
            RESTORING,
            "the source has lost a file",
        ),
        (
            Mutation::SnapshotOfReplacedSegments,
            RESTORING,
            "a snapshot has lost a file",
        ),
        (
            Mutation::RestoreOfDeletedSnapshot,
            RESTORING,
            "the source has lost a file",
        ),
    ] {
        let found = explore(
            System {
                actors,
                mutation: Some(mutation),
            },
            STATES_MAX,
            TIME_MAX,
        )
        .violation;
        assert!(
            found
                .as_ref()
                .is_some_and(|trace| trace.starts_with(expected)),
            "{mutation:?}: {found:?}"
        );
    }
}
