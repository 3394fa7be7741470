//! The network between nodes. In a storm it loses, delays and repeats calls, and cuts links in one direction.

use std::collections::BTreeMap;
use std::pin::Pin;
use std::sync::{Arc, Weak};

use bytes::Bytes;
use elacsym_engine::engine::Transport;
use elacsym_engine::error::{Error, Result};
use elacsym_engine::fleet::messages::{PeerRequest, PeerResponse};
use elacsym_engine::fleet::{ServerId, ServerRecord, name_key};
use elacsym_engine::runtime::clock::sleep_ms;
use elacsym_engine::runtime::tasks::Tasks;
use elacsym_engine::types::role::ServerRole;
use parking_lot::Mutex;
use tokio::sync::mpsc;

use crate::node::Node;
use crate::world::World;

/// The time within which nodes on a calm network learn who answers, milliseconds.
pub const DISCOVERY_MS: u64 = 3_000;

#[derive(Debug)]
pub struct Network {
    world: Arc<World>,
    /// Calls in a thousand that meet a fault.
    per_thousand: u64,
    nodes: Mutex<BTreeMap<ServerId, Weak<Node>>>,
    /// The time until which calls from one node to another are lost.
    cuts: Mutex<BTreeMap<(ServerId, ServerId), u64>>,
    is_partitioned: Mutex<bool>,
    loops: Mutex<Tasks>,
}

impl Network {
    pub fn new(world: &Arc<World>, per_thousand: u64) -> Arc<Self> {
        Arc::new(Self {
            world: Arc::clone(world),
            per_thousand,
            nodes: Mutex::default(),
            cuts: Mutex::default(),
            is_partitioned: Mutex::default(),
            loops: Mutex::default(),
        })
    }

    /// Lets a node find and ping the others, until it dies or `stop_pings` is called.
    pub fn join(self: &Arc<Self>, node: &Arc<Node>, role: ServerRole) {
        let id = ServerId(name_key(&node.label).into());
        self.nodes.lock().insert(id, Arc::downgrade(node));
        let record = ServerRecord {
            id,
            host: node.label.clone(),
            port: std::num::NonZeroU16::new(1),
            role,
            public_key: String::new(),
        };
        let (engine, gate, socket) = (
            node.engine.clone(),
            Arc::clone(&node.gate),
            Socket(Arc::clone(self), id),
        );
        self.loops.lock().spawn(async move {
            let run = async {
                engine.fleet().join(record, Arc::new(socket)).await;
                engine.fleet().run().await;
            };
            tokio::select! {
                biased;
                () = gate.dead() => {}
                () = run => {}
            }
        });
    }

    /// Freezes what the nodes know of each other, so that hours can pass quickly.
    pub fn stop_pings(&self) {
        *self.loops.lock() = Tasks::default();
    }

    /// Cuts or mends all links.
    pub fn set_partitioned(&self, is_partitioned: bool) {
        *self.is_partitioned.lock() = is_partitioned;
    }

    /// Waits until a node runs; `None` if it is dead.
    async fn running(&self, id: ServerId) -> Option<Arc<Node>> {
        let node = self.nodes.lock().get(&id)?.upgrade()?;
        node.gate.pass_or_dead().await.then_some(node)
    }

    async fn deliver(&self, from: ServerId, to: ServerId, bytes: &[u8]) -> Option<Bytes> {
        let node = self.running(to).await?;
        let (caller, request) = (
            node.engine.fleet().find_peer(from)?,
            PeerRequest::decode(bytes).expect("a call"),
        );
        if matches!(request, PeerRequest::Delegate(..)) {
            self.world.count("job delegated");
        }
        let response = tokio::select! {
            biased;
            () = node.gate.dead() => return None,
            response = node.engine.fleet().answer_peer(&caller, request) => response,
        };
        match &response {
            PeerResponse::Written(..) => self.world.count("write forwarded"),
            PeerResponse::Approvals(approvals) if approvals.contains(&false) => {
                self.world.count("approval refused")
            }
            PeerResponse::Report(_) => self.world.count("ping answered"),
            PeerResponse::Scanned(_) => self.world.count("shard scanned"),
            PeerResponse::MissingMasks(_) => self.world.count("mask sent"),
            _ => {}
        }
        self.running(to).await?;
        Some(response.encode().expect("an answer").into())
    }

    async fn call(self: &Arc<Self>, from: ServerId, to: ServerId, request: Bytes) -> Option<Bytes> {
        let world = &self.world;
        self.running(from).await?;
        let is_cut = self
            .cuts
            .lock()
            .get(&(from, to))
            .is_some_and(|until_ms| world.now_ms() < *until_ms);
        if is_cut || *self.is_partitioned.lock() {
            sleep_ms(60_000).await;
            return None;
        }
        let is_faulty =
            world.is_stormy() && world.choose(|random| random.below(1_000)) < self.per_thousand;
        let faults = [
            "call late",
            "call twice",
            "answer lost",
            "connection reset",
            "link cut",
        ];
        let fault = is_faulty.then(|| world.choose(|random| random.pick(&faults)));
        let delay_ms = world.choose(|random| {
            let max_ms = random.pick(&[20, 200, 2_000]);
            random.below(max_ms)
        });
        let (sender, mut receiver) = mpsc::unbounded_channel();
        let send_after = move |delay_ms| {
            let (network, sender, request) = (Arc::clone(self), sender.clone(), request.clone());
            // A call arrives even if its caller has given up.
            world.network.spawn(async move {
                sleep_ms(delay_ms).await;
                let _ = sender.send(network.deliver(from, to, &request).await);
            });
        };
        fault.inspect(|fault| world.count(fault));
        send_after(if fault == Some("call late") {
            delay_ms
        } else {
            1
        });
        match fault {
            Some("call twice") => send_after(delay_ms),
            Some("link cut") => drop(
                self.cuts
                    .lock()
                    .insert((from, to), world.now_ms() + delay_ms),
            ),
            Some("connection reset") => {
                sleep_ms(delay_ms / 10).await;
                return None;
            }
            _ => {}
        }
        let response = receiver.recv().await?;
        self.running(from).await?;
        response.filter(|_| fault != Some("answer lost"))
    }
}

#[derive(Debug)]
struct Socket(Arc<Network>, ServerId);

impl Transport for Socket {
    fn call<'a>(
        &'a self,
        server: &'a ServerRecord,
        request: Bytes,
    ) -> Pin<Box<dyn Future<Output = Result<Bytes>> + Send + 'a>> {
        Box::pin(async move {
            self.0
                .call(self.1, server.id, request)
                .await
                .ok_or_else(|| Error::unavailable("the call failed"))
        })
    }
}
