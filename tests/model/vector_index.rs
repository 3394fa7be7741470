//! The build and the drop of a vector index, and a compaction that carries it over, against revoked claims and garbage collection.
//!
//! The log is the real state machine, and an append is one step. Each actor runs a fixed program and may stall between any two steps.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use elacsym_core::lsm::entry::ClaimKind;
use elacsym_core::lsm::vector_index::{BuiltVectorIndex, IndexMember};
use elacsym_core::lsm::{Entry, MergeInput, Rotation, RowNumbers, State, TreeFiles, VectorIndex};
use elacsym_core::types::{AttrId, ObjectRef, WalSeq};
use stateright::{Model, Property};

use crate::branches::{apply_next, one_row_segment};
use crate::{Exploration, ProtocolModel, explore};

/// A rule that is left out.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Mutation {
    CompactionRevivesDroppedIndex,
    BuildOutlivesItsClaim,
    CollectorIgnoresClaims,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash, PartialOrd, Ord)]
enum Actor {
    Builder,
    Merger,
    Dropper,
    Revoker,
    Collector,
}

const ACTORS: [Actor; 5] = [
    Actor::Builder,
    Actor::Merger,
    Actor::Dropper,
    Actor::Revoker,
    Actor::Collector,
];
const DONE: u8 = u8::MAX;
const LOST_FILE: &str = "the state refers to a deleted file";

/// The memory of an actor.
#[derive(Debug, Clone, Default, PartialEq, Eq, Hash)]
struct Memory {
    step: u8,
    /// The state that ends with its claim.
    claimed_state: Option<State>,
    commit: Option<Entry>,
    garbage: BTreeSet<String>,
}

#[derive(Debug, Clone, PartialEq, Eq, Hash)]
struct World {
    state: State,
    /// The claim of each file in the store.
    files: BTreeMap<String, WalSeq>,
    actors: BTreeMap<Actor, Memory>,
}

impl World {
    /// Starts with one segment, which an index covers.
    fn new() -> Self {
        let mut world = Self {
            state: State::initial(Rotation::default()),
            files: BTreeMap::new(),
            actors: ACTORS.map(|actor| (actor, Memory::default())).into(),
        };
        world.append(&Entry::Init {
            created_at_ms: 0,
            rotation: None,
        });
        world.append(&Entry::Claim {
            claim: ClaimKind::Flush,
            inputs: Vec::new(),
        });
        let claim = world.state.seq;
        let segment = one_row_segment(claim, world.upload(claim, "rows"));
        world.append(&Entry::Flush {
            claim,
            base: WalSeq(0),
            up_to: claim,
            segments: vec![segment],
            deletions: Vec::new(),
        });
        let claimed_state = world.claim_segment().expect("the segment is free");
        let commit = world.upload_index(&claimed_state);
        assert!(world.append(&commit), "the first index is committed");
        world
    }

    fn append(&mut self, entry: &Entry) -> bool {
        apply_next(&mut self.state, entry)
    }

    fn upload(&mut self, claim: WalSeq, name: &str) -> ObjectRef {
        let path = format!("{}/{name}", claim.0);
        self.files.insert(path.clone(), claim);
        ObjectRef {
            path,
            bytes: 1,
            hash: 0,
        }
    }

    /// Returns the state after the claim; `None` if another worker has the segment.
    fn claim_segment(&mut self) -> Option<State> {
        let entry = Entry::Claim {
            claim: ClaimKind::Compact,
            inputs: vec![self.state.segments[0].id],
        };
        self.append(&entry).then(|| self.state.clone())
    }

    /// Uploads an index that replaces the segment's own. Returns its commit.
    fn upload_index(&mut self, claimed_state: &State) -> Entry {
        let claim = claimed_state.seq;
        // No state refers to a working file, so only its claim protects it.
        self.upload(claim, "records");
        let index = VectorIndex {
            attribute: AttrId(0),
            numbers: 1,
            live_rows: 1,
            directory: self.upload(claim, "directory"),
            leaves: vec![self.upload(claim, "leaves")],
            tree: Some(TreeFiles {
                lists_branches: true,
                pages: vec![self.upload(claim, "pages")],
                room: 0,
            }),
        };
        let member = IndexMember {
            segment: claimed_state.segments[0].id,
            rows: 1,
            numbering: RowNumbers::From(0),
        };
        let built = BuiltVectorIndex {
            index: Arc::new(index),
            members: vec![member],
            replaced: Vec::from_iter(index_key(claimed_state)),
        };
        Entry::VectorIndex { claim, built }
    }

    /// Uploads the segment again, with a row map for its index. Returns the commit.
    fn upload_merge(&mut self, claimed_state: &State) -> Entry {
        let (claim, input) = (claimed_state.seq, &claimed_state.segments[0]);
        let mut output = one_row_segment(claim, self.upload(claim, "rows"));
        output.vector_indexes.clone_from(&input.vector_indexes);
        for indexed in &mut output.vector_indexes {
            indexed.numbering = RowNumbers::Mapped(self.upload(claim, "row map"));
        }
        Entry::Compact {
            claim,
            inputs: vec![MergeInput {
                segment: input.id,
                generation: 0,
            }],
            outputs: vec![output],
        }
    }

    fn has_moved_index(&self) -> bool {
        let mut indexes = self.state.segments[0].vector_indexes.iter();
        indexes.any(|indexed| matches!(indexed.numbering, RowNumbers::Mapped(_)))
    }

    fn violation(&self) -> Option<&'static str> {
        let mut objects = self.state.objects();
        let has_lost_file = objects.any(|object| !self.files.contains_key(&object.path));
        has_lost_file.then_some(LOST_FILE)
    }
}

fn index_key(state: &State) -> Option<String> {
    let indexed = state.segments[0].vector_indexes.first()?;
    Some(indexed.index.key().to_owned())
}

struct System {
    mutation: Option<Mutation>,
}

impl System {
    /// Runs one step of an actor. Returns whether its program goes on.
    fn step(&self, world: &mut World, actor: Actor, own: &mut Memory) -> bool {
        match (actor, own.step) {
            (Actor::Builder | Actor::Merger, 0) => {
                own.claimed_state = world.claim_segment();
                own.claimed_state.is_some()
            }
            (Actor::Builder | Actor::Merger, 1) => {
                let claimed_state = own.claimed_state.take().expect("claimed");
                own.commit = Some(if actor == Actor::Builder {
                    world.upload_index(&claimed_state)
                } else {
                    world.upload_merge(&claimed_state)
                });
                true
            }
            (Actor::Builder | Actor::Merger, _) => {
                self.commit(world, &own.commit.take().expect("uploaded"));
                false
            }
            (Actor::Dropper, _) => {
                if let Some(directory) = index_key(&world.state) {
                    world.append(&Entry::DropVectorIndex { directory });
                }
                false
            }
            (Actor::Revoker, _) => {
                if let Some(claim) = world.state.claims.keys().next().copied() {
                    world.append(&Entry::Abort { claim });
                }
                false
            }
            (Actor::Collector, 0) => {
                let ignores_claims = self.mutation == Some(Mutation::CollectorIgnoresClaims);
                for (path, claim) in &world.files {
                    let is_claimed = world.state.claims.contains_key(claim) && !ignores_claims;
                    if !is_claimed && world.state.objects().all(|object| object.path != *path) {
                        own.garbage.insert(path.clone());
                    }
                }
                true
            }
            (Actor::Collector, _) => {
                world.files.retain(|path, _| !own.garbage.contains(path));
                false
            }
        }
    }

    fn commit(&self, world: &mut World, entry: &Entry) {
        let is_effective = world.append(entry);
        match (self.mutation, entry) {
            (Some(Mutation::CompactionRevivesDroppedIndex), Entry::Compact { outputs, .. })
                if is_effective =>
            {
                world.state.segments[0] = Arc::new(outputs[0].clone());
            }
            (Some(Mutation::BuildOutlivesItsClaim), Entry::VectorIndex { built, .. })
                if !is_effective =>
            {
                if let Some(claimed_state) = world.claim_segment() {
                    let (claim, built) = (claimed_state.seq, built.clone());
                    world.append(&Entry::VectorIndex { claim, built });
                }
            }
            _ => {}
        }
    }
}

impl Model for System {
    type State = World;
    type Action = Actor;

    fn init_states(&self) -> Vec<World> {
        vec![World::new()]
    }

    fn actions(&self, world: &World, actions: &mut Vec<Actor>) {
        let is_running = |actor: &Actor| world.actors[actor].step != DONE;
        actions.extend(ACTORS.into_iter().filter(is_running));
    }

    fn next_state(&self, last: &World, actor: Actor) -> Option<World> {
        let (mut world, mut own) = (last.clone(), last.actors[&actor].clone());
        if self.step(&mut world, actor, &mut own) {
            own.step += 1;
        } else {
            own = Memory {
                step: DONE,
                ..Memory::default()
            };
        }
        world.actors.insert(actor, own);
        Some(world)
    }

    fn properties(&self) -> Vec<Property<Self>> {
        vec![
            Property::always("safe", |_, world: &World| world.violation().is_none()),
            Property::sometimes("everything is done and acknowledged", |_, world: &World| {
                world.has_moved_index() && world.actors.values().all(|own| own.step == DONE)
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

fn explore_all(mutation: Option<Mutation>) -> Exploration {
    explore(System { mutation }, 5_000_000, Duration::from_secs(600))
}

#[test]
fn vector_index_loses_no_file_in_any_order_of_build_drop_compaction_and_gc() {
    let exploration = explore_all(None);
    println!("{} states", exploration.states);
    assert_eq!(exploration.violation, None);
    assert!(exploration.completes);
}

#[test]
fn every_mutation_of_the_rules_for_vector_indexes_is_caught() {
    for mutation in [
        Mutation::CompactionRevivesDroppedIndex,
        Mutation::BuildOutlivesItsClaim,
        Mutation::CollectorIgnoresClaims,
    ] {
        let violation = explore_all(Some(mutation)).violation;
        assert!(violation.is_some(), "{mutation:?} is not caught");
    }
}
