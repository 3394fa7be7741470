//! The nodes of a simulation, and their faults.

use std::sync::Arc;

use elacsym_engine::runtime::clock::sleep_ms;
use elacsym_engine::store::cache::Disk;
use elacsym_engine::types::role::ServerRole;
use harness::network::{DISCOVERY_MS, Network};
use harness::node::{Node, NodeOptions};
use harness::store::Store;
use harness::world::World;
use parking_lot::Mutex;

const DAY_MS: u64 = 86_400_000;

/// Node faults injected while clients run.
#[derive(Debug, Clone, Copy)]
pub(crate) struct NodeFaults {
    /// Maximum interval between faults, milliseconds; 0 disables them.
    pub(crate) every_ms: u64,
    /// The longest stall of a node, milliseconds.
    pub(crate) stalls_ms: u64,
    /// Whether clocks of nodes jump.
    pub(crate) clocks_jump: bool,
}

/// The nodes; crashed ones are replaced.
#[derive(Debug)]
pub(crate) struct Fleet {
    world: Arc<World>,
    store: Arc<Store>,
    options: NodeOptions,
    /// Used only by the fleet's nodes; other nodes read the store directly.
    disk: Option<Arc<dyn Disk>>,
    blows: NodeFaults,
    places: Mutex<Vec<Member>>,
    /// The network that the nodes join, and the role at each place.
    network: Mutex<Option<(Arc<Network>, [ServerRole; 3])>>,
}

#[derive(Debug)]
struct Member {
    lives: u32,
    node: Option<Arc<Node>>,
}

impl Fleet {
    pub(crate) fn start(
        world: Arc<World>,
        store: Arc<Store>,
        options: NodeOptions,
        disk: Option<Arc<dyn Disk>>,
        blows: NodeFaults,
        n_nodes: usize,
    ) -> Arc<Self> {
        let fleet = Arc::new(Self {
            world,
            store,
            options,
            disk,
            blows,
            places: Mutex::default(),
            network: Mutex::default(),
        });
        for place in 0..n_nodes {
            fleet.places.lock().push(Member {
                lives: 0,
                node: None,
            });
            fleet.start_node(place);
        }
        fleet
    }

    fn start_node(&self, place: usize) {
        let label = {
            let mut places = self.places.lock();
            places[place].lives += 1;
            format!("n{place}.{}", places[place].lives)
        };
        let node = Node::start(
            &self.world,
            &self.store,
            self.options,
            self.disk.clone(),
            label,
        );
        if let Some((network, roles)) = &*self.network.lock() {
            network.join(&node, roles[place]);
        }
        self.places.lock()[place].node = Some(node);
    }

    /// Lets the nodes, and those that replace them, forward writes, share searches and delegate jobs.
    pub(crate) async fn connect(&self) {
        use ServerRole::{All, Indexer, Query};
        let network = Network::new(
            &self.world,
            self.world.choose(|random| random.pick(&[0, 50, 200])),
        );
        let roles = self.world.choose(|random| {
            random.pick(&[[All; 3], [Query, Query, Indexer], [Indexer, Query, All]])
        });
        for (node, role) in self.live_nodes().iter().zip(roles) {
            network.join(node, role);
        }
        *self.network.lock() = Some((network, roles));
        sleep_ms(DISCOVERY_MS).await;
    }

    /// Cuts the nodes off from each other for good.
    pub(crate) async fn disconnect(&self) {
        let Some((network, _)) = self.network.lock().take() else {
            return;
        };
        network.set_partitioned(true);
        sleep_ms(DISCOVERY_MS).await;
        network.stop_pings();
    }

    /// A node outside the fleet.
    pub(crate) fn fresh_node(&self, label: String) -> Arc<Node> {
        Node::start(&self.world, &self.store, self.options, None, label)
    }

    /// A node outside the fleet that does no background work.
    pub(crate) fn idle_node(&self, label: String) -> Arc<Node> {
        let mut options = self.options;
        options.background.find = false;
        Node::start(&self.world, &self.store, options, None, label)
    }

    /// A node outside the fleet that does no background work and waits for no claim.
    pub(crate) fn sweeping_node(&self, label: String) -> Arc<Node> {
        let mut options = self.options;
        options.background.find = false;
        options.gc.enabled = false;
        options.gc.claim_grace_ms = 0;
        Node::start(&self.world, &self.store, options, None, label)
    }

    pub(crate) fn len(&self) -> usize {
        self.places.lock().len()
    }

    /// The node at `place`, or another live one; `None` if all are dead.
    pub(crate) fn node_near(&self, place: usize) -> Option<Arc<Node>> {
        let places = self.places.lock();
        let (before, from) = places.split_at(place % places.len());
        let mut near = from.iter().chain(before);
        near.find_map(|place| place.node.clone())
    }

    pub(crate) fn live_nodes(&self) -> Vec<Arc<Node>> {
        let places = self.places.lock();
        places
            .iter()
            .filter_map(|place| place.node.clone())
            .collect()
    }

    /// Injects node faults at random intervals until dropped.
    pub(crate) async fn suffer(self: Arc<Self>) {
        let NodeFaults {
            every_ms,
            clocks_jump,
            ..
        } = self.blows;
        loop {
            sleep_ms(self.world.choose(|random| random.between(20, every_ms))).await;
            let place = self.world.choose(|random| random.below(self.len() as u64)) as usize;
            let Some(node) = self.places.lock()[place].node.clone() else {
                continue;
            };
            match self.world.choose(|random| random.below(8)) {
                0 => self.crash(place, &node),
                1..=3 => self.stall(&node),
                4 if clocks_jump => self.jump(&node),
                _ => {}
            }
        }
    }

    fn crash(self: &Arc<Self>, place: usize, node: &Node) {
        self.world.count("crash");
        self.places.lock()[place].node = None;
        node.crash(&self.world);
        let down_ms = self.world.choose(|random| random.below(1_500));
        let fleet = Arc::clone(self);
        self.world.network.spawn(async move {
            sleep_ms(down_ms).await;
            fleet.start_node(place);
        });
    }

    fn stall(&self, node: &Node) {
        self.world.count("stall");
        let ms = self.world.choose(|random| match random.below(10) {
            0 => random.below(self.blows.stalls_ms),
            1..=3 => random.below(15_000),
            _ => random.below(500),
        });
        node.gate.stall_for(&self.world, &node.label, ms);
    }

    fn jump(&self, node: &Node) {
        self.world.count("clock jump");
        let skew_ms = self
            .world
            .choose(|random| random.below(2 * DAY_MS) as i64 - DAY_MS as i64);
        self.world.note(format_args!(
            "{} has its clock {skew_ms} ms off",
            node.label
        ));
        node.clock.jump_to(skew_ms);
    }
}
