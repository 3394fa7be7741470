//! Erasure among namespaces with a past: reused names, branches, restores under the same name, aliases, several places of backups, a
//! revoked key, the deadline, and `maintain` beside a backfill that cannot finish.
//!
//! A run takes random steps, one at a time. A call that a kill or a store fault has ended is sent again. Two invariants hold:
//!
//! 1. A step changes nothing outside what it names. After each attempt, the whole bucket must equal the model.
//! 2. A clean receipt is true, for the API and for the stored bytes.
//!
//! Read `Run::take` first. `step.rs` has the steps, `draw.rs` their choice, `model.rs` their effects, and `observe.rs` the comparison.
//! `contract.rs` says what an erasure may and must do, `erasure.rs` judges it, and `bytes.rs` searches the objects.

mod audit;
mod bytes;
mod contract;
mod deadline;
mod draw;
mod erasure;
mod faults;
mod model;
mod observe;
mod places;
mod step;

use std::collections::BTreeSet;
use std::sync::Arc;
use std::sync::atomic::AtomicBool;

use elacsym_engine::engine::EngineOptions;
use elacsym_engine::lsm::erasure_rules::Deadline;
use elacsym_engine::runtime::clock::{sleep_ms, within_ms};
use elacsym_engine::store::StoreKind;
use harness::keys::KeyService;
use harness::node::NodeOptions;
use harness::seeds::{Outcome, in_virtual_time, run_seeds};
use harness::store::{Store, StoreDefect};
use harness::world::World;

use self::deadline::{DEADLINE_EXCUSED, DEADLINE_MET, DEADLINE_MS};
use self::draw::Workload;
use self::erasure::{CLEAN_RECEIPT, RECEIPT, Receipt};
use self::model::{Contents, Life, Model, VersionNumber};
use self::observe::Fact;
use self::places::{PLACES, Places};
use self::step::{ENCRYPTION_KEY, Name, Step};
use crate::embeddings::Provider;
use crate::server::{Response, Server};
use crate::{DAY_MS, HOUR_MS, SEEDS, Verdict};

/// Steps per seed, before its last erasure.
const STEPS: u64 = 20;
/// Attempts at one step. Only the first two may be disturbed.
const ATTEMPTS_MAX: u64 = 4;
/// The time for which a server trusts a key that has worked, milliseconds.
const KEY_RECHECK_MS: u64 = 60_000;

/// Events that must occur in a default run.
const EVENTS: [&str; 24] = [
    "namespace reopened",
    "clean receipt of deleted documents",
    "version sought after a clean receipt",
    "holder dropped",
    "holder deleted by hand",
    "erasure in several namespaces",
    "erasure under a reused name",
    "erasure beside a restored namespace",
    "erasure through an alias",
    "erasure beside a backup in another place",
    "erasure beside a revoked key",
    "directory unmounted or mounted",
    "erasure killed",
    "other step killed",
    "maintain killed",
    "deadline met beside a waiting backfill",
    "backup restored under its own name",
    "backup restored under another name",
    "snapshot restored",
    "copy",
    "merge",
    "undelete",
    "refused",
    "reply lost",
];

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Deployment {
    WithoutDeadline,
    /// The servers' own loops meet a deadline.
    WithDeadline,
    /// The servers have no background work, and `maintain` meets a deadline.
    ScaleToZero,
}

/// The features that only some seeds have.
#[derive(Debug, Clone, Copy)]
struct Features {
    deployment: Deployment,
    /// Whether some namespaces have a customer's key, which gets revoked.
    has_keys: bool,
    /// Whether backups also go to two directories.
    has_directories: bool,
}

struct Run {
    world: Arc<World>,
    store: Arc<Store>,
    provider: Arc<Provider>,
    places: Places,
    options: NodeOptions,
    features: Features,
    servers: Vec<Server>,
    n_servers_started: u64,
    workload: Workload,
    model: Model,
    /// The versions that a failed copy or restore may have left, which erasure does not reach.
    in_failed_copies: BTreeSet<VersionNumber>,
    /// The versions that a failed creation or deletion of a backup may have left, which the deadline does not reach.
    in_failed_backups: BTreeSet<VersionNumber>,
    /// The steps and their outcomes, for the report of a violation.
    history: Vec<String>,
}

/// Runs one seed in virtual time.
fn simulate(seed: u64, keep_trace: bool) -> Outcome {
    in_virtual_time(async move {
        let world = Arc::new(World::new(seed, keep_trace));
        let mut run = Run::new(&world, seed);
        let verdict = within_ms(100 * DEADLINE_MS, Box::pin(run.run())).await;
        if let Err(violation) = verdict.unwrap_or_else(|| Err("a call never ends".to_owned())) {
            world.alarm(format!(
                "{violation}\n  after these steps, with {:?}:\n    {}",
                run.features,
                run.history.join("\n    ")
            ));
        }
        Outcome {
            violations: world.alarms(),
            trace_hash: world.trace_hash(),
            trace: world.take_lines(),
            counts: world.counts(),
            virtual_ms: world.now_ms(),
        }
    })
}

impl Run {
    fn new(world: &Arc<World>, seed: u64) -> Self {
        let features = Features {
            deployment: match seed % 7 {
                0 | 1 => Deployment::ScaleToZero,
                2 => Deployment::WithDeadline,
                _ => Deployment::WithoutDeadline,
            },
            has_keys: seed.is_multiple_of(3),
            has_directories: seed % 4 == 1,
        };
        let kind = if features.has_keys {
            StoreKind::Http
        } else {
            world.choose(|random| random.pick(&[StoreKind::Http, StoreKind::Local]))
        };
        let mut store = Store::new(kind, StoreDefect::None);
        store.key_service = features.has_keys.then(KeyService::default);
        let mut options = crate::options(world);
        options.faults.per_thousand = 20;
        options.flush.history_ms = options.flush.history_ms.min(DEADLINE_MS / 6);
        options.gc.enabled = features.deployment != Deployment::WithoutDeadline;
        options.gc.interval_ms = HOUR_MS;
        options.gc.claim_grace_ms = HOUR_MS;
        options.gc.undelete_grace_ms = DEADLINE_MS / 2;
        options.background.interval_ms = 10 * DAY_MS;
        world.note(format_args!("{options:?} {features:?}"));
        Self {
            world: Arc::clone(world),
            store: Arc::new(store),
            provider: Arc::new(Provider {
                world: Arc::clone(world),
                is_down: AtomicBool::new(false),
            }),
            places: Places::new(seed, features.has_directories),
            options,
            features,
            servers: Vec::new(),
            n_servers_started: 0,
            workload: world.choose(|random| Workload::new(random, features)),
            model: Model::default(),
            in_failed_copies: BTreeSet::new(),
            in_failed_backups: BTreeSet::new(),
            history: Vec::new(),
        }
    }

    fn start_server(&mut self, role: &str) -> Server {
        self.n_servers_started += 1;
        let label = format!("{role}{}", self.n_servers_started);
        let deployment = self.features.deployment;
        let adjust = |options: &mut EngineOptions| {
            options.scales_to_zero = deployment == Deployment::ScaleToZero;
            if deployment != Deployment::WithoutDeadline {
                options.erasure_deadline = Some(Deadline {
                    total_ms: DEADLINE_MS,
                });
            }
            options.encryption.allowed_keys = vec![format!("*={ENCRYPTION_KEY}")];
            options.encryption.recheck_ms = KEY_RECHECK_MS;
            options.remote.allowed_urls = PLACES
                .iter()
                .filter_map(|place| self.places.url(*place))
                .collect();
        };
        Server::start_with(&self.provider, &self.store, self.options, label, adjust)
    }

    fn any_server(&self) -> &Server {
        &self.servers[self.world.choose(|random| random.below(2)) as usize]
    }

    async fn run(&mut self) -> Verdict {
        self.servers = vec![self.start_server("server"), self.start_server("server")];
        for _ in 0..STEPS {
            let step = self
                .world
                .choose(|random| self.workload.draw(random, &self.model));
            self.take(&step, true).await?;
        }
        if self.features.deployment != Deployment::WithoutDeadline
            && self.world.choose(|random| random.strikes(500))
        {
            self.take(&Step::Wait, true).await?;
        }
        if !self.workload.has_reactions()
            && let Some(erasure) = self
                .world
                .choose(|random| self.workload.draw_erasure(random, &self.model))
        {
            self.take(&erasure, true).await?;
        }
        while let Some(step) = self.workload.next_reaction(&self.model) {
            self.take(&step, true).await?;
        }
        self.audit().await
    }

    /// Takes a step that the model allows, and checks the invariants after each attempt at it.
    async fn take(&mut self, step: &Step, may_be_disturbed: bool) -> Verdict {
        self.world.note(format_args!("STEP {step:?}"));
        self.world.count(step.event());
        self.history.push(format!("{step:?}"));
        match step {
            Step::SetKeyRevoked(is_revoked) => {
                let service = self.store.key_service.as_ref().expect("a key service");
                service.set_revoked(ENCRYPTION_KEY, *is_revoked);
                sleep_ms(KEY_RECHECK_MS).await;
                self.model.apply(step);
            }
            Step::SetWestUnmounted(is_unmounted) => {
                self.places.set_west_unmounted(*is_unmounted);
                self.model.apply(step);
            }
            Step::Maintain => drop(self.maintain().await),
            Step::Wait => Box::pin(self.wait()).await?,
            _ => return Box::pin(self.call(step, may_be_disturbed)).await,
        }
        let found = self.observe().await?;
        self.model.forget_collected_bases(&found);
        self.model.compare(&found)
    }

    /// Sends the request of a step until it has taken effect.
    async fn call(&mut self, step: &Step, may_be_disturbed: bool) -> Verdict {
        let (fault_share, kill_event) = match step {
            // An unfinished merge leaves snapshots of its own, which the rounds of `round.rs` model.
            Step::Merge { .. } => (0, "other step killed"),
            Step::Erase(_) => (350, "erasure killed"),
            _ => (100, "other step killed"),
        };
        for number in 0..ATTEMPTS_MAX {
            let is_disturbed = may_be_disturbed
                && number < 2
                && self.world.choose(|random| random.strikes(fault_share));
            let request = step
                .request(self.model.versions.len(), &self.places)
                .expect("a call");
            let response = self
                .attempt(request, self.owner_of_operation(step), is_disturbed)
                .await?;
            let body = match response {
                Some(Response { status: 200, body }) => Some(body),
                Some(Response {
                    status: 502..=504,
                    body,
                }) => {
                    self.history.push(format!("  failed: {body}"));
                    None
                }
                // A store that refuses the probe of a key cannot be told from one that refuses the key.
                Some(Response { status: 400, body })
                    if is_disturbed && body.to_string().contains(" of `probe/") =>
                {
                    self.history.push(format!("  failed: {body}"));
                    None
                }
                Some(Response { status, body }) => {
                    return Err(format!("expected 200, found {status} {body}"));
                }
                None => {
                    self.world.count(kill_event);
                    self.history.push("  killed".to_owned());
                    None
                }
            };
            let is_done = if let Step::Erase(erasure) = step {
                let receipt = body.as_ref().map(Receipt::parse).transpose()?;
                self.history.extend(body.map(|body| {
                    format!(
                        "  dropped {}, remaining {}",
                        body["dropped"], body["remaining"]
                    )
                }));
                self.judge_erasure(erasure, receipt.as_ref()).await?;
                if let Some(receipt) = &receipt {
                    self.world.choose(|random| {
                        self.workload
                            .react_to_receipt(random, &self.model, erasure, receipt)
                    });
                }
                receipt.is_some()
            } else {
                self.judge_call(step, body.is_some()).await?
            };
            if is_done {
                return Ok(());
            }
        }
        Err(format!("a step has failed {ATTEMPTS_MAX} times"))
    }

    /// The namespace in which a step's long operation is polled.
    fn owner_of_operation(&self, step: &Step) -> Name {
        let name = match step {
            Step::Compact(name)
            | Step::Merge { source: name, .. }
            | Step::RestoreSnapshot { name, .. } => name,
            Step::Backup(path) | Step::RestoreBackup { path, .. } => path.name,
            Step::Erase(erasure) => erasure.name,
            _ => "",
        };
        self.model.aliases.get(name).copied().unwrap_or(name)
    }

    /// Requires that an attempt has had its whole effect, or none if it has failed. Returns whether the step is done.
    async fn judge_call(&mut self, step: &Step, has_succeeded: bool) -> Verdict<bool> {
        let found = self.observe().await?;
        let mut after = self.model.clone();
        after.apply(step);
        if !has_succeeded {
            if let Step::Delete {
                name,
                is_purge: true,
            } = step
            {
                after.incarnations[self.model.number(name)].life = Life::InDoubt;
            }
            self.note_leftovers(step);
            self.model.forget_collected_bases(&found);
            // A first write creates its namespace before its commit.
            if let Step::Upsert { name, has_key, .. } = step
                && self.model.is_free(name)
                && found.contains(&Fact::Namespace((*name).to_owned()))
            {
                self.model.create(name, *has_key, Contents::default());
            }
            if self.model.facts() == found {
                self.model.failed_births.extend(step.target());
                return Ok(false);
            }
        }
        self.model = after;
        self.model.forget_collected_bases(&found);
        self.model.compare(&found)?;
        if let Step::Delete { name, .. } = step
            && !self.workload.has_reactions()
        {
            self.world
                .choose(|random| self.workload.react_to_deletion(random, &self.model, name));
        }
        Ok(true)
    }

    /// Notes the versions whose files a failed attempt may have left.
    fn note_leftovers(&mut self, step: &Step) {
        let model = &self.model;
        let stored_in = |name: Name| &model.incarnations[model.number(name)].contents.stored;
        match step {
            Step::Copy { source, .. } => self.in_failed_copies.extend(stored_in(source)),
            Step::RestoreBackup { path, .. } => self
                .in_failed_copies
                .extend(&model.backups[path].contents.stored),
            Step::Backup(path) => self.in_failed_backups.extend(stored_in(path.name)),
            Step::DeleteBackup(path) => self
                .in_failed_backups
                .extend(&model.backups[path].contents.stored),
            _ => {}
        }
    }
}

#[test]
fn erasure_changes_only_what_it_names_and_a_clean_receipt_is_true() {
    let counts = run_seeds("mixed", "clean_receipt", SEEDS, &EVENTS, simulate);
    let count = |event: &str| counts.get(event).copied().unwrap_or_default();
    let n_receipts = count(RECEIPT);
    let n_clean = count(CLEAN_RECEIPT);
    // An engine that named every namespace, or a `maintain` that always failed, would keep all promises.
    assert!(
        n_receipts < 50 || 4 * n_clean >= n_receipts,
        "expected a quarter of {n_receipts} receipts to be clean, found {n_clean}"
    );
    let n_met = count(DEADLINE_MET);
    let n_excused = count(DEADLINE_EXCUSED);
    assert!(
        n_excused <= 1 + n_met / 10,
        "`maintain` failed before {n_excused} deadlines, and met {n_met}"
    );
}

#[test]
fn lineage_simulation_gives_the_same_trace_for_the_same_seed() {
    // Between them, these seeds have all deployments, keys and directories.
    let mut has_used_directories = false;
    for seed in [1, 9, 17, 45] {
        let [first, second] = [(); 2].map(|()| simulate(seed, false));
        assert_eq!(first.trace_hash, second.trace_hash, "seed {seed}");
        has_used_directories |= first.counts.contains_key("backup in another place");
    }
    assert!(
        has_used_directories,
        "choose a seed that backs up to a directory"
    );
}
