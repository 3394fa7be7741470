//! Actions of the model, and their effect on the world.

use stateright::{Model, Property};

use super::scenario::{Mutation, Scenario};
use super::world::World;

/// A step of the world.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub enum Action {
    /// A server takes a step.
    Step(usize),
    /// A server crashes, losing its open namespace and current request.
    Crash(usize),
    Tick,
}

impl Action {
    /// Describes the action for a counterexample trace.
    pub fn tell(&self, world: &World) -> String {
        let names = format!("records {:?}, marks {:?}", world.records, world.marks);
        match self {
            Self::Tick => format!("{names}: a tick"),
            Self::Step(index) | Self::Crash(index) => {
                let server = &world.servers[*index];
                let phase = format!("{:?}", server.phase);
                let phase = phase.split([' ', '(']).next().unwrap_or_default();
                format!("{names}: {self:?} of {:?} in {phase}", server.op())
            }
        }
    }
}

/// A scenario, with or without a mutation.
#[derive(Debug, Clone)]
pub struct System {
    pub scenario: Scenario,
    pub mutation: Option<Mutation>,
}

impl Model for System {
    type State = World;
    type Action = Action;

    fn init_states(&self) -> Vec<World> {
        vec![(self.scenario.build)(self.scenario.faults)]
    }

    fn actions(&self, world: &World, actions: &mut Vec<Action>) {
        if world.violation.is_some() {
            return;
        }
        for (index, server) in world.servers.iter().enumerate() {
            if server.op().is_some() {
                actions.push(Action::Step(index));
                if world.faults.crashes > 0 {
                    actions.push(Action::Crash(index));
                }
            }
        }
        if world.faults.ticks > 0 {
            actions.push(Action::Tick);
        }
    }

    fn next_state(&self, last: &World, action: Action) -> Option<World> {
        let mut world = last.clone();
        match action {
            Action::Tick => {
                world.faults.ticks -= 1;
                world.now += 1;
            }
            Action::Crash(index) => {
                world.faults.crashes -= 1;
                let server = &mut world.servers[index];
                server.open = None;
                server.finish();
            }
            Action::Step(index) => {
                let mut server = world.servers[index].clone();
                server.step(&mut world, self.mutation);
                world.servers[index] = server;
            }
        }
        // A crashed server's work is completed by the next request, or found as a stray.
        let died = world.faults.crashes < self.scenario.faults.crashes;
        if !died && world.servers.iter().all(|server| server.op().is_none()) {
            world.check_end();
        }
        Some(world)
    }

    fn properties(&self) -> Vec<Property<Self>> {
        vec![
            Property::always("safe", |_, world: &World| world.violation.is_none()),
            Property::sometimes("everything is done and acknowledged", |_, world: &World| {
                world.servers.iter().all(|server| server.op().is_none())
            }),
        ]
    }
}
