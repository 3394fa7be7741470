//! Explores the commit protocol: the machines of `elacsym_core::lsm` against a modelled object store that
//! loses replies and executes late, with nodes that stall and die anywhere.
//!
//! Every scenario must be safe as it is, and every mutation must be caught. `ELACSYM_TEST_MODEL=full` explores
//! up to five million states of each scenario, `long` 300,000, and the default 100,000. Read `world.rs` first, then
//! `node.rs`, `system.rs` (with a file for each phase of an operation) and `scenario.rs`. `garbage/`, `names/`, `branches.rs`,
//! `backups.rs`, `vector_index.rs` and `load.rs` are configurations of their own.

// The bounds come from the environment, and the table shows how long each exploration took.
#![allow(clippy::disallowed_methods)]
#![allow(missing_docs, unreachable_pub)]

mod append;
mod backups;
mod branches;
mod catch_up;
mod end;
mod flush;
mod garbage;
mod load;
mod names;
mod node;
mod open;
mod probe;
mod scenario;
mod system;
mod vector_index;
mod world;

use std::fmt::Debug;
use std::hash::Hash;
use std::time::{Duration, Instant};

use scenario::{MUTATIONS, SCENARIOS};
use stateright::{Checker, HasDiscoveries, Model};
use system::{Action, System};
use world::World;

/// The system's allocator would take a sixth of these tests' time.
#[global_allocator]
static ALLOCATOR: mimalloc::MiMalloc = mimalloc::MiMalloc;

/// The result of an exploration.
struct Exploration {
    states: usize,
    seconds: f64,
    violation: Option<String>,
    completes: bool,
}

/// A model of the protocol.
trait ProtocolModel:
    Model<State: Clone + Debug + Hash + PartialEq + Send + Sync, Action: Send + Sync>
{
    /// The invariant that a world violates, if any.
    fn violation(world: &Self::State) -> Option<&'static str>;

    /// Describes an action for a counterexample trace.
    fn tell(world: &Self::State, action: &Self::Action) -> String;
}

impl ProtocolModel for System {
    fn violation(world: &World) -> Option<&'static str> {
        world.violation
    }

    fn tell(_: &World, action: &Action) -> String {
        format!("{action:?}")
    }
}

impl ProtocolModel for garbage::System {
    fn violation(world: &garbage::World) -> Option<&'static str> {
        world.violation
    }

    fn tell(world: &garbage::World, action: &garbage::Action) -> String {
        action.tell(world)
    }
}

impl ProtocolModel for names::System {
    fn violation(world: &names::World) -> Option<&'static str> {
        world.violation
    }

    fn tell(world: &names::World, action: &names::Action) -> String {
        action.tell(world)
    }
}

fn explore<M>(system: M, states: usize, time: Duration) -> Exploration
where
    M: ProtocolModel + Send + Sync + 'static,
    M::Action: Clone + Debug + PartialEq,
{
    let begun = Instant::now();
    let checker = system
        .checker()
        .threads(2)
        .finish_when(HasDiscoveries::AnyFailures)
        .target_state_count(states)
        .timeout(time)
        .spawn_bfs()
        .join();
    let trace = checker.discovery("safe").map(|path| {
        let violation = M::violation(path.last_state()).unwrap_or_default();
        let steps = path.into_vec().into_iter();
        let told = steps.filter_map(|(world, action)| Some(M::tell(&world, &action?)));
        (violation, told.collect::<Vec<String>>())
    });
    Exploration {
        states: checker.unique_state_count(),
        seconds: begun.elapsed().as_secs_f64(),
        violation: trace
            .map(|(violation, actions)| format!("{violation}\n  {}", actions.join("\n  "))),
        completes: checker
            .discovery("everything is done and acknowledged")
            .is_some(),
    }
}

/// State and time limits per scenario.
fn bounds() -> (usize, Duration) {
    match std::env::var("ELACSYM_TEST_MODEL").as_deref() {
        Ok("full") => (5_000_000, Duration::from_secs(60)),
        Ok("long") => (300_000, Duration::from_secs(10)),
        _ => (100_000, Duration::from_secs(10)),
    }
}

/// Asserts that unmutated scenarios are safe.
fn all_are_safe(explored: impl Iterator<Item = (&'static str, Exploration)>) {
    let mut failures = Vec::new();
    let mut completed = 0;
    for (scenario, found) in explored {
        println!(
            "{:<44} {:>9} states {:>6.1} s  safe {:<3}  completes {}",
            scenario,
            found.states,
            found.seconds,
            if found.violation.is_none() {
                "yes"
            } else {
                "NO"
            },
            if found.completes { "yes" } else { "not seen" },
        );
        completed += usize::from(found.completes);
        if let Some(violation) = found.violation {
            failures.push(format!("{scenario}: {violation}"));
        }
    }
    assert!(failures.is_empty(), "{}", failures.join("\n"));
    assert!(completed > 0, "no scenario ran to its end");
}

/// Asserts that every mutation is caught.
fn all_are_caught(explored: impl Iterator<Item = (&'static str, String, Exploration)>) {
    let mut missed = Vec::new();
    for (scenario, mutation, found) in explored {
        let violation = found
            .violation
            .as_deref()
            .and_then(|all| all.lines().next());
        println!(
            "{:<44} {:>9} states {:>6.1} s  {:<24} caught {}",
            scenario,
            found.states,
            found.seconds,
            mutation,
            violation.unwrap_or("NO"),
        );
        if violation.is_none() {
            missed.push(mutation);
        }
    }
    assert!(missed.is_empty(), "not caught: {missed:?}");
}

/// State and time limits per mutation. The search ends at the first violation, so only a busy machine needs the time.
const MUTATED: (usize, Duration) = (5_000_000, Duration::from_secs(300));

#[test]
fn commit_protocol_is_safe_and_can_complete() {
    let (states, time) = bounds();
    all_are_safe(SCENARIOS.iter().map(|scenario| {
        let (scenario, mutation) = (*scenario, None);
        let system = System { scenario, mutation };
        (scenario.name, explore(system, states, time))
    }));
}

#[test]
fn every_mutation_of_the_commit_protocol_is_caught() {
    let (states, time) = MUTATED;
    all_are_caught(MUTATIONS.iter().map(|(mutation, scenario)| {
        let (scenario, name) = (*scenario, format!("{mutation:?}"));
        let mutation = Some(*mutation);
        let found = explore(System { scenario, mutation }, states, time);
        (scenario.name, name, found)
    }));
}

#[test]
fn compaction_and_gc_are_safe_and_leave_no_garbage() {
    let (states, time) = bounds();
    all_are_safe(garbage::SCENARIOS.iter().map(|scenario| {
        let (scenario, mutation) = (*scenario, None);
        let system = garbage::System { scenario, mutation };
        (scenario.name, explore(system, states, time))
    }));
}

#[test]
fn every_mutation_of_compaction_and_gc_is_caught() {
    let (states, time) = MUTATED;
    all_are_caught(garbage::MUTATIONS.iter().map(|(mutation, scenario)| {
        let (scenario, name) = (*scenario, format!("{mutation:?}"));
        let mutation = Some(*mutation);
        let found = explore(garbage::System { scenario, mutation }, states, time);
        (scenario.name, name, found)
    }));
}

#[test]
fn namespace_delete_undelete_and_reap_are_safe() {
    let (states, time) = bounds();
    all_are_safe(names::SCENARIOS.iter().map(|scenario| {
        let (scenario, mutation) = (*scenario, None);
        let system = names::System { scenario, mutation };
        (scenario.name, explore(system, states, time))
    }));
}

#[test]
fn every_mutation_of_the_naming_protocol_is_caught() {
    let (states, time) = MUTATED;
    all_are_caught(names::MUTATIONS.iter().map(|(mutation, scenario)| {
        let (scenario, name) = (*scenario, format!("{mutation:?}"));
        let mutation = Some(*mutation);
        let found = explore(names::System { scenario, mutation }, states, time);
        (scenario.name, name, found)
    }));
}
