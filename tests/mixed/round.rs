//! A round: the clients' calls beside faults, then the check of their responses and of the state that they leave.

use std::collections::{BTreeSet, VecDeque};
use std::sync::Arc;
use std::sync::atomic::Ordering;

use elacsym_api::tenancy::existing;
use elacsym_engine::engine::BulkLoad;
use elacsym_engine::error::Error;
use elacsym_engine::runtime::clock::sleep_ms;
use elacsym_engine::types::document::{Document, RawValue};
use elacsym_engine::types::role::ServerRole;
use elacsym_engine::types::write::WriteBatch;
use elacsym_engine::types::{DistanceMetric, NamespaceName};
use harness::network::{DISCOVERY_MS, Network};
use harness::trap::Trap;

use super::call::{Action, Call, Edit, Key, Route, TEXT, vector_of};
use super::draw::{Client, Fault, Plan};
use super::judge::{self, Event};
use super::model::{Model, Moment};
use super::server::{OPERATOR, Response, Server};
use super::{ROUND_MS, Simulation, Verdict};

/// Time for all delayed requests to arrive, and for work that outlasted its request to end, milliseconds.
const SETTLE_MS: u64 = 120_000;

impl Simulation {
    pub(super) fn moment(&self) -> Moment {
        Moment {
            round: self.round,
            // A minute before the round, so that no expiry depends on the instant of a call.
            now: self.world.wall(-(self.world.now_ms() as i64)).0 / 1_000
                + (self.round * ROUND_MS / 1_000) as i64
                - 60,
            seq: None,
            keeps_history: self.keeps_history(),
        }
    }

    pub(super) async fn begin_round(&mut self) -> Verdict {
        self.round += 1;
        let wait_ms = (self.round * ROUND_MS).checked_sub(self.world.now_ms());
        sleep_ms(wait_ms.ok_or("the last round did not end in time")?).await;
        self.world.note(format_args!("ROUND {}", self.round));
        for server in &self.servers {
            server.refresh().await?;
        }
        Ok(())
    }

    /// Lets the servers find each other, and shards every namespace.
    async fn connect(&self, network: &Arc<Network>) -> Result<(), Error> {
        for server in &self.servers {
            network.join(&server.node, ServerRole::All);
        }
        sleep_ms(DISCOVERY_MS).await;
        let engine = &self.servers[1].node.engine;
        for name in engine.list("", None, 1_000).await?.names {
            if engine.fleet().distribution(&name).num_shards.is_none() {
                existing(engine.set_shards(&name, Some(2)).await)?;
            }
        }
        Ok(())
    }

    pub(super) async fn play(&mut self, plan: &Plan) -> Verdict {
        if let Some(network) = &self.network {
            self.connect(network)
                .await
                .map_err(|error| format!("sharding: {}", error.chain()))?;
        }
        let victim = Arc::clone(&self.servers[0].node);
        if let Fault::Kill {
            nth_create,
            is_sent,
        } = plan.fault
        {
            *self.world.trap.lock() = Some(Trap {
                node: victim.label.clone(),
                writes: VecDeque::from(vec!["create "; nth_create]),
                is_sent,
            });
        }
        if let Fault::Slow(delays) = plan.fault {
            self.world.count("slow writes");
            *self.world.delays.lock() = delays;
        }
        let stall = async {
            if let Fault::Stall { after_ms } = plan.fault {
                sleep_ms(after_ms).await;
                self.world.count("stall");
                victim.gate.stall_for(&self.world, &victim.label, 8_000);
            }
        };
        self.world.set_stormy(plan.is_stormy);
        self.provider
            .is_down
            .store(plan.is_provider_down, Ordering::Relaxed);
        let clients = plan.clients.iter().map(|client| self.run_client(client));
        let (events, ()) = futures::join!(futures::future::join_all(clients), stall);
        self.world.set_stormy(false);
        *self.world.delays.lock() = &[];
        self.network.iter().for_each(|network| network.stop_pings());
        sleep_ms(SETTLE_MS).await;
        if matches!(plan.fault, Fault::Kill { .. }) && self.world.trap.lock().take().is_none() {
            self.world.count("kill");
            self.servers[0] = self.start_server("first");
            self.servers[0].refresh().await?;
        }
        self.check(&events.concat(), !plan.is_provider_down).await
    }

    /// Keeps the states that explain the events and what is read after them; none if they are too many to search.
    async fn check(&mut self, events: &[Event], ends_backfills: bool) -> Verdict {
        let moment = self.moment();
        let calls = events.iter().map(|event| &event.call);
        let names: BTreeSet<String> = calls
            .clone()
            .flat_map(|call| [Some(&call.namespace), call.action.other_namespace()])
            .flatten()
            .cloned()
            .collect();
        let scope = super::observe::Scope::of(names, calls);
        let (found, complete_names) = self.observe(&scope, ends_backfills).await?;
        let Some(candidates) = judge::explain(&self.possible, events, moment) else {
            self.possible.clear();
            return Ok(());
        };
        let fits = |model: &Model| scope.expected(model, moment) == found;
        let (mut possible, others): (Vec<_>, Vec<_>) = candidates.into_iter().partition(fits);
        if possible.is_empty() {
            let states = judge::explain_beside_refused_merge(&self.possible, events, moment);
            possible.extend(states.into_iter().flatten().filter(fits));
        }
        if possible.is_empty() {
            let expected: BTreeSet<String> = others
                .iter()
                .map(|model| format!("\n  expected {:?}", scope.expected(model, moment)))
                .collect();
            let events: String = events.iter().map(|event| format!("\n  {event}")).collect();
            return Err(format!(
                "no order of these calls explains their responses and the state:{events}\n  before   {:?}{}\n  found    {found:?}",
                scope.expected(&self.possible[0], moment),
                String::from_iter(expected),
            ));
        }
        for model in &mut possible {
            for name in &complete_names {
                model.complete_backfills(name);
            }
        }
        self.world
            .note(format_args!("{} states are possible", possible.len()));
        self.possible = possible;
        Ok(())
    }

    async fn run_client(&self, client: &Client) -> Vec<Event> {
        sleep_ms(client.delay_ms).await;
        let server = &self.servers[client.server];
        let (mut events, mut load) = (Vec::new(), None);
        for call in &client.calls {
            let label = &server.node.label;
            let began = self.world.note(format_args!("CALL {label} {call:?}"));
            let response = tokio::select! {
                biased;
                () = server.node.gate.dead() => None,
                response = Box::pin(self.send(server, call, &mut load)) => Some(response),
            };
            let ended = self
                .world
                .note(format_args!("RESPONSE {} {response:?}", call.number));
            self.count(call, response.as_ref());
            let goes_on = response
                .as_ref()
                .is_some_and(|response| response.status == 200);
            let is_buffered =
                |event: &&mut Event| event.call.action.route() == Some(Route::Buffered);
            for earlier in events.iter_mut().filter(is_buffered) {
                earlier.ended = ended;
                earlier.response.take_if(|_| !goes_on);
            }
            events.push(Event {
                call: call.clone(),
                began,
                ended,
                response,
            });
            if !goes_on {
                break;
            }
        }
        events
    }

    async fn send(&self, server: &Server, call: &Call, load: &mut Option<BulkLoad>) -> Response {
        let engine = &server.node.engine;
        let name = NamespaceName::parse(&call.namespace).expect("a name");
        match &call.action {
            Action::BeginLoad(load) => {
                return Response::of_engine(self.begin_load(engine, &name, load).await);
            }
            Action::CommitLoad(load) => {
                return Response::of_engine(self.commit_load(engine, &name, load).await);
            }
            _ => {}
        }
        let Some(request) = call.request(self.features.has_vectors) else {
            let Action::Write { key, route, edits } = &call.action else {
                return Response::of_engine(engine.admin().collect(&name, false).await);
            };
            let load = load.get_or_insert_with(|| BulkLoad::new(engine.writer(), &name));
            let loaded = async {
                load.write(
                    &Arc::new(batch_of(Some(key), edits, self.features.has_vectors)),
                    None,
                )
                .await?;
                if load.is_buffering() {
                    self.world.count("bulk load of a segment");
                }
                if *route == Route::Segment {
                    load.flush().await?;
                }
                let commits = load.take_commits();
                if commits.iter().any(|commit| commit.rows_upserted > Some(2)) {
                    self.world.count("bulk load of a large segment");
                }
                Ok(())
            };
            return Response::of_engine(loaded.await);
        };
        let secret = match &call.action {
            Action::Write { key, .. } => self.secrets.lock().get(key).cloned(),
            _ => Some(OPERATOR.to_owned()),
        };
        let secret = secret.expect("only keys with a known secret are drawn");
        let response = server.send(&secret, request).await;
        if let (Action::CreateKey(name) | Action::RotateKey(name), Some(secret)) =
            (&call.action, response.body["key"].as_str())
        {
            let key = Key {
                name,
                issued: call.number,
            };
            self.secrets.lock().insert(key, secret.to_owned());
        }
        response
    }

    fn count(&self, call: &Call, response: Option<&Response>) {
        let is_merge = matches!(call.action, Action::Merge { .. });
        let is_engine_load = call.action.route().is_some_and(Route::is_of_engine);
        let namespace = self.possible[0].namespaces.get(&call.namespace);
        let is_embedded = namespace.is_some_and(|own| !own.contents.embeddings.is_empty());
        match response {
            Some(response) if response.body["type"] == "erased_documents" => {
                self.world.count("erased documents refused")
            }
            None if is_merge => self.world.count("merge in doubt"),
            Some(Response { status: 409, .. }) if is_merge => self.world.count("merge conflict"),
            Some(Response { status: 409, .. }) if matches!(call.action, Action::CommitLoad(_)) => {
                self.world.count("load ended");
            }
            Some(Response { status: 410, .. })
                if self.options.flush.history_ms > 0 && self.options.flush.max_log_bytes > 0 =>
            {
                self.world.count("history ended by the log's size");
            }
            Some(Response { status: 200, body }) if !is_engine_load => {
                match call.action {
                    _ if !is_embedded || body["commits"] == 0 => {}
                    Action::Merge { .. } => self.world.count("merge of embedded texts"),
                    Action::Undo { .. } => self.world.count("undo of embedded texts"),
                    _ => {}
                }
                self.world.count(call.action.name());
                let purged = ["purged_count", "expired_count"].map(|field| body[field].as_u64());
                self.world
                    .count_many("documents purged", purged.into_iter().flatten().sum());
            }
            _ => {}
        }
    }
}

pub(super) fn batch_of(key: Option<&Key>, edits: &[(u64, Edit)], has_vectors: bool) -> WriteBatch {
    let document = |(id, edit): &(u64, Edit)| {
        let Edit::Upsert(fields) = edit else {
            panic!("a load has only upserts: {edit:?}");
        };
        let vector = RawValue::Numbers {
            values: vector_of(*id).to_vec(),
            integers: false,
        };
        Document {
            id: RawValue::Uint(*id),
            attributes: fields
                .iter()
                .map(|(name, value)| match *name {
                    TEXT => (TEXT.into(), RawValue::String(format!("t{value}").into())),
                    name => (name.into(), RawValue::Int(*value)),
                })
                .chain(has_vectors.then(|| ("vector".into(), vector)))
                .collect(),
        }
    };
    WriteBatch {
        distance_metric: has_vectors.then_some(DistanceMetric::EuclideanSquared),
        author: key.map(|key| key.name.into()),
        ..WriteBatch::upsert(edits.iter().map(document).collect())
    }
}
