//! A backup that shares a file with its predecessor, against the deletion of that predecessor and a sweep.
//!
//! Backup 0 has file 0. Backup 1 needs the same contents, and file 1 in addition; file 2 is its own copy of file 0.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use stateright::{Model, Property};

use crate::{ProtocolModel, explore};

/// A rule that is left out.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Mutation {
    NoCheckOfPredecessor,
    FilesBeforeManifest,
    ManifestsListedOnce,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
enum Actor {
    Creator,
    Deleter,
    Sweeper,
}

const ACTORS: [Actor; 3] = [Actor::Creator, Actor::Deleter, Actor::Sweeper];
const DONE: u8 = u8::MAX;

#[derive(Debug, Clone, Default, PartialEq, Eq, Hash)]
struct World {
    files: BTreeSet<u8>,
    manifests: BTreeMap<u8, [u8; 2]>,
    /// The manifest that the new backup's record names.
    record: Option<u8>,
    steps: [u8; 3],
    /// The sweeper's memory.
    garbage: BTreeSet<u8>,
    listed: BTreeSet<u8>,
}

struct System(Option<Mutation>);

impl System {
    /// Runs one step of an actor. Returns whether its program goes on.
    fn step(&self, world: &mut World, actor: Actor) -> bool {
        let own = if world.manifests.contains_key(&2) {
            2
        } else {
            1
        };
        match (actor, world.steps[actor as usize]) {
            (Actor::Creator, 0) => world
                .files
                .extend((self.0 == Some(Mutation::FilesBeforeManifest)).then_some(1)),
            (Actor::Creator, 1) => drop(world.manifests.insert(1, [0, 1])),
            (Actor::Creator, 2)
                if world.manifests.contains_key(&0)
                    || self.0 == Some(Mutation::NoCheckOfPredecessor) => {}
            (Actor::Creator, 2) => drop(world.manifests.insert(2, [2, 1])),
            (Actor::Creator, 3) => world.files.extend(
                (own == 2)
                    .then_some(2)
                    .into_iter()
                    .chain((self.0 != Some(Mutation::FilesBeforeManifest)).then_some(1)),
            ),
            (Actor::Creator, 4) => world.record = Some(own),
            (Actor::Deleter, 0) => drop(world.manifests.remove(&0)),
            (Actor::Sweeper, 0) => world.garbage.clone_from(&world.files),
            // A listing is not atomic: here it passes the new manifests before the old one.
            (Actor::Sweeper, 1) => world
                .listed
                .extend(world.manifests.keys().filter(|id| **id > 0)),
            (Actor::Sweeper, 2) => world
                .listed
                .extend(world.manifests.keys().filter(|id| **id == 0)),
            (Actor::Sweeper, 3) => {
                for id in &world.listed {
                    let Some(files) = world.manifests.get(id) else {
                        return false;
                    };
                    world.garbage.retain(|file| !files.contains(file));
                }
            }
            (Actor::Sweeper, 4) => {
                return world.manifests.keys().eq(&world.listed)
                    || self.0 == Some(Mutation::ManifestsListedOnce);
            }
            (Actor::Sweeper, 5) => world.files = &world.files - &world.garbage,
            _ => return false,
        }
        true
    }
}

impl Model for System {
    type State = World;
    type Action = Actor;

    fn init_states(&self) -> Vec<World> {
        vec![World {
            files: [0].into(),
            manifests: [(0, [0, 0])].into(),
            ..World::default()
        }]
    }

    fn actions(&self, world: &World, actions: &mut Vec<Actor>) {
        actions.extend(
            ACTORS
                .into_iter()
                .filter(|actor| world.steps[*actor as usize] != DONE),
        );
    }

    fn next_state(&self, last: &World, actor: Actor) -> Option<World> {
        let mut world = last.clone();
        world.steps[actor as usize] = if self.step(&mut world, actor) {
            last.steps[actor as usize] + 1
        } else {
            DONE
        };
        Some(world)
    }

    fn properties(&self) -> Vec<Property<Self>> {
        vec![
            Property::always("safe", |_, world| Self::violation(world).is_none()),
            Property::sometimes("everything is done and acknowledged", |_, world: &World| {
                world.steps == [DONE; 3] && world.record.is_some()
            }),
        ]
    }
}

impl ProtocolModel for System {
    fn violation(world: &World) -> Option<&'static str> {
        let needed = world.manifests[&world.record?];
        (!needed.iter().all(|file| world.files.contains(file)))
            .then_some("a backup has lost a file")
    }

    fn tell(world: &World, actor: &Actor) -> String {
        format!("{actor:?}, step {}", world.steps[*actor as usize])
    }
}

#[test]
fn backup_protocol_loses_no_shared_file_and_its_mutations_are_caught() {
    let run = |mutation| explore(System(mutation), 1_000_000, Duration::from_secs(600));
    let sound = run(None);
    assert_eq!((sound.violation, sound.completes), (None, true));
    for mutation in [
        Mutation::NoCheckOfPredecessor,
        Mutation::FilesBeforeManifest,
        Mutation::ManifestsListedOnce,
    ] {
        assert!(run(Some(mutation)).violation.is_some(), "{mutation:?}");
    }
}
