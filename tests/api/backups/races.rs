//! Checkpoints that are taken while other requests write and merge, so that their segments are newer than their position.

use std::cell::{Cell, RefCell};
use std::collections::BTreeMap;
use std::sync::Arc;

use async_trait::async_trait;
use bytes::Bytes;
use elacsym_engine::format::backup::BackupManifest;
use elacsym_engine::format::record::{self, Genesis};
use elacsym_engine::format::wal::Body;
use elacsym_engine::format::{Effects, path};
use elacsym_engine::lsm::{Checkpoint, Entry, Rotation, State};
use elacsym_engine::runtime::SeededEntropy;
use elacsym_engine::store::object::ObjectBucket;
use elacsym_engine::store::{Bucket, CreateOutcome, GetOutcome, Layer, StoreError};
use elacsym_engine::types::{Entropy, NamespaceId, Timestamp, WalSeq};
use elacsym_engine::wal::{Proof, Wal, WalOptions};
use serde_json::{Value, json};
use sha2::{Digest, Sha256};
use tokio::task::yield_now;

use crate::branches::{books, compact, fill};
use crate::rig::{Rig, forgetful};

/// A store whose requests let other tasks run first: briefly, or for whole commits and merges before an advisory write.
#[derive(Debug)]
struct YieldingBucket {
    inner: ObjectBucket,
    entropy: SeededEntropy,
}

impl YieldingBucket {
    async fn wait(&self, turns_max: u128) {
        for _ in 0..self.entropy.next_u128() % turns_max {
            yield_now().await;
        }
    }
}

#[async_trait]
impl Layer for YieldingBucket {
    fn wrapped(&self) -> &dyn Bucket {
        &self.inner
    }

    async fn on_create(&self, key: &str, bytes: Bytes) -> Result<CreateOutcome, StoreError> {
        self.wait(3).await;
        self.inner.create(key, bytes).await
    }

    async fn on_put(&self, key: &str, bytes: Bytes) -> Result<(), StoreError> {
        self.wait(40).await;
        self.inner.put(key, bytes).await
    }

    async fn on_get(&self, key: &str) -> Result<GetOutcome, StoreError> {
        self.wait(2).await;
        self.inner.get(key).await
    }
}

fn racing(seed: u64) -> Rig {
    let bucket = YieldingBucket {
        inner: ObjectBucket::memory(),
        entropy: SeededEntropy::new(seed),
    };
    Rig::on(Arc::new(bucket), |options| {
        options.gc.enabled = false;
        options.compaction.policy.fan_in = 2;
    })
}

fn digest(rows: &Value) -> String {
    let digest = Sha256::digest(rows.to_string());
    digest.iter().map(|byte| format!("{byte:02x}")).collect()
}

fn seq_of(answer: &Value) -> u64 {
    answer["seq"].as_u64().expect("a position")
}

/// The digests of the documents of `t` after each write, by position.
#[derive(Default)]
struct History(RefCell<BTreeMap<u64, String>>);

impl History {
    fn at(&self, seq: u64) -> String {
        let digests = self.0.borrow();
        let (_, digest) = digests.range(..=seq).next_back().expect("a write");
        digest.clone()
    }

    fn newest_seq(&self) -> u64 {
        self.0.borrow().keys().next_back().copied().unwrap_or(0)
    }

    /// Runs `work` after the first write, while writes go on and start merges.
    #[allow(clippy::future_not_send, reason = "the test runs on one thread")]
    async fn beside_writes<T>(&self, rig: &Rig, work: impl Future<Output = T>) -> T {
        let is_done = Cell::new(false);
        let writer = async {
            let mut documents = BTreeMap::new();
            for n in (0_u64..).take_while(|_| !is_done.get()) {
                let (id, gone) = (n % 11, (n + 4) % 11);
                let row = json!({"id": id, "n": n});
                let written = rig
                    .write(json!({"upsert_rows": [row], "deletes": [gone]}))
                    .await;
                documents.insert(id, row);
                documents.remove(&gone);
                let rows = Value::from_iter(documents.values().cloned());
                self.0.borrow_mut().insert(seq_of(&written), digest(&rows));
                for _ in 0..20 {
                    yield_now().await;
                }
            }
        };
        let worker = async {
            while self.newest_seq() == 0 {
                yield_now().await;
            }
            let done = work.await;
            is_done.set(true);
            done
        };
        futures::join!(writer, worker).1
    }
}

/// The digest of a namespace, with the fields of its rows in the order of the writes.
async fn digest_of(rig: &Rig, name: &str) -> String {
    let documents = rig.documents(name).await;
    let rows = documents.as_array().expect("rows").iter();
    digest(
        &rows
            .map(|row| json!({"id": row["id"], "n": row["n"]}))
            .collect(),
    )
}

async fn checkpoints(rig: &Rig) -> Vec<Checkpoint> {
    let mut found = Vec::new();
    for key in rig.keys("!/manifests/").await {
        let bytes = rig.store.get(&key).await.expect("a get").into_bytes();
        let manifest: BackupManifest =
            record::decode(&key, &bytes.expect("listed")).expect("a manifest");
        found.push(manifest.checkpoint);
    }
    found
}

/// Whether a segment comes from a claim after the position at which a log would continue the checkpoint.
fn has_later_segment(checkpoint: &Checkpoint) -> bool {
    let mut segments = checkpoint.segments.iter();
    segments.any(|segment| segment.id.claim > checkpoint.seq.next())
}

#[tokio::test]
async fn backups_taken_during_writes_and_compactions_restore_to_their_seq() {
    let (mut n_writes, mut n_later, mut n_equal) = (0, 0, 0);
    // Each backup reads the manifests of all others, so short series are quicker.
    for seed in 0..20 {
        let (mut rig, history) = (racing(seed), History::default());
        let take = async {
            let mut positions = Vec::new();
            for n in 0..10 {
                let name = format!("b{n}");
                let created = rig.ok("POST", "backups", json!({"name": name})).await;
                positions.push((name, seq_of(&created)));
            }
            positions
        };
        let positions = history.beside_writes(&rig, take).await;
        rig.ok("DELETE", "/v2/namespaces/t?purge=true", Value::Null)
            .await;
        rig.restart().await;
        rig.engine.admin().reap(false).await.expect("reaps");
        assert_eq!(rig.keys("/seg/").await, Vec::<String>::new());
        for (name, seq) in positions {
            let path = format!("backups/{name}/restore");
            rig.ok("POST", &path, json!({"target": name})).await;
            assert_eq!(
                digest_of(&rig, &name).await,
                history.at(seq),
                "{seed} {name}"
            );
            n_equal += 1;
        }
        n_writes += history.0.borrow().len();
        let checkpoints = checkpoints(&rig).await;
        n_later += checkpoints.into_iter().filter(has_later_segment).count();
    }
    println!(
        "{n_equal} backups beside {n_writes} writes restored to equal digests; {n_later} have a segment newer than their position"
    );
    assert!(n_equal == 200 && n_later > 0);
}

/// Forks `t` beside writes and merges, and checks the results. Returns the number of snapshots with a later segment.
#[allow(clippy::future_not_send, reason = "the test runs on one thread")]
async fn fork_in_every_way(seed: u64) -> u32 {
    let (mut rig, history) = (racing(seed), History::default());
    let take = async {
        let (mut forks, mut snapshots, mut n_later) = (Vec::new(), Vec::new(), 0);
        for name in (0..6).map(|n| format!("snapshot{n}")) {
            let created = rig.ok("POST", "snapshots", json!({"name": name})).await;
            snapshots.push((name, seq_of(&created)));
        }
        for field in ["branch_from_namespace", "copy_from_namespace"] {
            let first = history.newest_seq();
            let forked = rig.write_to(field, json!({field: "t"})).await;
            forks.push((field.to_owned(), first..=seq_of(&forked)));
        }
        for (name, seq) in snapshots {
            let path = format!("snapshots/{name}/restore");
            let restored = rig.ok("POST", &path, json!({"target": name})).await;
            n_later += u32::from(seq_of(&restored) > seq + 2);
            forks.push((name, seq..=seq));
        }
        (forks, n_later)
    };
    let (forks, n_later) = history.beside_writes(&rig, take).await;
    rig.restart().await;
    for (name, mut positions) in forks {
        let found = digest_of(&rig, &name).await;
        assert!(positions.any(|seq| history.at(seq) == found), "{name}");
        // The claims of the new log must not collide with the ids of its first segments.
        rig.write_to(&name, json!({"upsert_rows": [{"id": 99, "n": 0}]}))
            .await;
        compact(&rig, &name).await;
        rig.write_to(&name, json!({"deletes": [99]})).await;
        assert_eq!(digest_of(&rig, &name).await, found, "{name}");
    }
    n_later
}

#[tokio::test]
async fn snapshots_and_forks_taken_during_writes_and_compactions_are_consistent() {
    let mut n_later = 0;
    for seed in 0..6 {
        n_later += fork_in_every_way(seed).await;
    }
    println!("{n_later} snapshots have a segment newer than their position");
    assert!(n_later > 0);
}

#[tokio::test]
async fn failed_fork_with_a_segment_newer_than_its_checkpoint_is_reaped() {
    let mut rig = Rig::with(forgetful);
    fill(&rig).await;
    rig.write(books(0..1, 9)).await;
    rig.ok("POST", "backups", json!({"name": "b"})).await;
    let checkpoint = Checkpoint {
        seq: WalSeq(2),
        ..checkpoints(&rig).await.remove(0)
    };
    assert!(has_later_segment(&checkpoint));
    let id = NamespaceId(
        "00000000-0000-4000-8000-000000000007"
            .parse()
            .expect("an id"),
    );
    let checkpoint = checkpoint.relocated(|file| path::copied_file(id, WalSeq(0), 0, &file.path));
    let genesis = Genesis::Created {
        name: "failed".to_owned(),
    };
    let files = checkpoint.objects().map(|file| file.path.clone());
    let empty = files.chain([path::dropped(Timestamp(0), id)]);
    for (key, bytes) in empty
        .map(|key| (key, Bytes::new()))
        .chain([(path::genesis(id), Bytes::from(record::encode(&genesis)))])
    {
        rig.store.put(&key, bytes).await.expect("a put");
    }
    let rotation = Rotation::default();
    let before = State {
        seq: checkpoint.seq,
        ..State::initial(rotation)
    };
    let fork = Entry::Fork {
        rotation,
        parent: None,
        checkpoint,
    };
    let wal = Wal::new(
        Arc::clone(&rig.store) as _,
        Arc::clone(&rig.clock) as _,
        Arc::new(SeededEntropy::new(7)),
        id,
        WalOptions::default(),
    );
    let mut body = Body::encode(&fork, &Effects::default()).expect("an entry");
    wal.append(&before, &mut body, &mut Proof::default())
        .await
        .expect("the first slot");
    rig.collect().await;
    // The birth record and the final manifest.
    assert_eq!(rig.keys(&id.to_string()).await.len(), 2);
}
