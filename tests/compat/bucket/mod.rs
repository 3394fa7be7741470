//! Golden buckets: whole stores written by older versions, with the responses they must always produce.
//!
//! `tests/golden/bucket/v1/` is a store; `v1.json` lists requests, responses and the bytes to flip in a copy. Neither is ever
//! rewritten: a new format level adds an entry to `VERSIONS`. Bytes are flipped in the oldest and the newest store, or in all with
//! `ELACSYM_TEST_FLIPS=all`.

mod embedded;
mod erased;
mod followed;
mod history;
mod indexed;
mod loaded;
mod made_now;
mod noted;
mod partitioned;
mod rewritten;
mod story;
mod untyped;
mod vector_indexes;
mod worded;
mod world;

use std::collections::{BTreeMap, BTreeSet};
use std::path::PathBuf;

use serde_json::{Value, json};

use crate::objects::{Objects, kind_of, read_all, write_all};
use story::{SHELVES, Step};
use world::{Folder, Server};

/// The stores that must be readable, oldest first; the newest is what this version writes.
const VERSIONS: [&str; 20] = [
    "v1", "v2", "v3", "v4", "v5", "v6", "v7", "v8", "v9", "v10", "v11", "v12", "v13", "v14", "v15",
    "v16", "v17", "v18", "v19", "v20",
];

/// The stores from `first` on.
fn versions_from(first: &str) -> impl Iterator<Item = &'static str> {
    VERSIONS
        .into_iter()
        .skip_while(move |version| *version != first)
}

struct Golden {
    objects: Objects,
    /// Requests and responses: `method`, `path`, `body`, `status`, `answer`.
    asked: Vec<Value>,
    /// `object` and `at`.
    flips: Vec<(String, usize)>,
}

fn block<T>(work: impl Future<Output = T>) -> T {
    let runtime = tokio::runtime::Builder::new_current_thread()
        .enable_all()
        .build();
    runtime.expect("a runtime").block_on(work)
}

fn folder() -> PathBuf {
    PathBuf::from("tests/golden/bucket")
}

impl Golden {
    /// Writes the story with this version.
    async fn make() -> Self {
        let (steps, questions): (Vec<_>, Vec<_>) = [
            (story::steps(), story::questions()),
            (indexed::steps(), indexed::questions()),
            (embedded::steps(), embedded::questions()),
            (partitioned::steps(), partitioned::questions()),
            (worded::steps(), worded::questions()),
            (untyped::steps(), untyped::questions()),
            (followed::steps(), followed::questions()),
            (erased::steps(), erased::questions()),
        ]
        .into_iter()
        .unzip();
        let bucket = Folder::of(&Objects::new());
        bucket.name_it().await;
        let server = Server::with(&bucket, 7, |options| {
            options.models = vec![embedded::model()];
            options.model_endpoint = Some(noted::endpoint());
        })
        .await;
        for step in steps.concat() {
            let (status, answer) = server.send(&step).await;
            assert_eq!(status, 200, "{step:?}: {answer}");
        }
        loaded::write(&server).await;
        noted::tell(&server).await;
        server.finish().await;
        let objects = bucket.objects();
        let server = Server::on(&bucket, 8).await;
        let mut asked = Vec::new();
        for step in [questions.concat(), loaded::questions(), noted::questions()].concat() {
            let (status, answer) = server.send(&step).await;
            let expected = if step.path.contains("/gone/") {
                404
            } else {
                200
            };
            assert_eq!(status, expected, "{step:?}: {answer}");
            let Step {
                method, path, body, ..
            } = step;
            asked.push(json!({
                "method": method, "path": path, "body": body, "status": status, "answer": answer,
            }));
        }
        server.finish().await;
        // Start, middle and end of the last object of each kind.
        let last: BTreeMap<&str, (&String, usize)> = objects
            .iter()
            .filter(|(_, bytes)| !bytes.is_empty() && !loaded::is_empty_bitmap(bytes))
            .map(|(key, bytes)| (kind_of(key), (key, bytes.len())))
            .collect();
        let flips = last
            .into_values()
            .flat_map(|(key, n_bytes)| [0, n_bytes / 2, n_bytes - 1].map(|at| (key.clone(), at)));
        Self {
            flips: flips.collect(),
            objects,
            asked,
        }
    }

    /// Loads a golden bucket; on request, creates the newest if it is missing.
    fn read(version: &str) -> Self {
        let folder = folder();
        let text = super::goldens::read(&format!("{}/{version}.json", folder.display()), || {
            let made = block(Self::make());
            write_all(&folder.join(version), &made.objects);
            made.text()
        });
        let pages: Value = serde_json::from_slice(&text).expect("the golden page is JSON");
        let list = |name: &str| pages[name].as_array().cloned().unwrap_or_default();
        let flip = |flip: &Value| {
            let object = flip["object"].as_str()?.to_owned();
            Some((object, usize::try_from(flip["at"].as_u64()?).ok()?))
        };
        Self {
            objects: read_all(&folder.join(version)),
            asked: list("asked"),
            flips: list("flips").iter().filter_map(flip).collect(),
        }
    }

    /// Serializes one request or flip per line.
    fn text(&self) -> Vec<u8> {
        let flips = self.flips.iter();
        let flips: Vec<String> = flips
            .map(|(object, at)| json!({"object": object, "at": at}).to_string())
            .collect();
        let asked: Vec<String> = self.asked.iter().map(Value::to_string).collect();
        let text = format!(
            "{{\"asked\": [\n{}\n],\n\"flips\": [\n{}\n]}}\n",
            asked.join(",\n"),
            flips.join(",\n")
        );
        text.into_bytes()
    }

    /// Sends each request to a cold server; returns the expected and actual responses.
    async fn ask(&self, bucket: &Folder) -> Vec<(Step, (u16, Value), (u16, Value))> {
        let server = Server::on(bucket, 9).await;
        server.begin_nothing();
        let mut answers = Vec::new();
        for asked in &self.asked {
            let step = Step {
                method: if asked["method"] == "GET" {
                    "GET"
                } else {
                    "POST"
                },
                path: asked["path"].as_str().expect("a path").to_owned(),
                body: asked["body"].clone(),
                key: None,
            };
            let status = asked["status"].as_u64().expect("a status") as u16;
            let mut found = server.send(&step).await;
            remove_later_fields(&mut found.1, &asked["answer"]);
            answers.push((step, (status, asked["answer"].clone()), found));
        }
        server.finish().await;
        answers
    }

    async fn answers_as_written(&self, bucket: &Folder, what: &str) {
        let answers = self.ask(bucket).await;
        assert!(answers.len() > 60, "{what}: {} questions", answers.len());
        for (step, expected, found) in answers {
            assert_eq!(found, expected, "{what}: {step:?}");
        }
    }
}

#[test]
fn golden_bucket_of_each_version_returns_its_recorded_responses() {
    for version in VERSIONS {
        let golden = Golden::read(version);
        let bucket = Folder::of(&golden.objects);
        block(async {
            golden.answers_as_written(&bucket, version).await;
            assert_eq!(bucket.faults().await, Vec::<String>::new(), "{version}");
        });
    }
}

#[test]
fn golden_bucket_of_each_version_accepts_writes_and_flushes() {
    for version in VERSIONS {
        let golden = Golden::read(version);
        let bucket = Folder::of(&golden.objects);
        for shelf in &SHELVES {
            block(writes_stay(&bucket, shelf));
        }
        let faults = block(bucket.faults());
        assert_eq!(faults, Vec::<String>::new(), "{version}");
    }
}

/// Replaces a document, adds one, flushes, and verifies from a cold server.
async fn writes_stay(bucket: &Folder, shelf: &story::NamespaceFixture) {
    let rows = |(status, answer): (u16, Value)| {
        assert_eq!(status, 200, "{}: {answer}", shelf.name);
        answer["rows"].as_array().cloned().unwrap_or_default()
    };
    let server = Server::on(bucket, 20).await;
    let before = rows(server.send(&story::everything(shelf.name)).await);
    if shelf.name != "again" {
        // Acknowledged when the bucket was created, so not applied again.
        let (status, answer) = server.send(&shelf.keyed()).await;
        assert_eq!(
            (status, &answer["rows_upserted"]),
            (200, &json!(1)),
            "{answer}"
        );
    }
    let step = shelf.upsert([1, 400], 50);
    let written: Vec<Value> = step.body["upsert_rows"].as_array().cloned().expect("rows");
    assert_eq!(server.send(&step).await.0, 200, "{}", shelf.name);
    let warm = rows(server.send(&story::everything(shelf.name)).await);
    assert_eq!(
        server.send(&story::flush(shelf.name)).await.0,
        200,
        "{}",
        shelf.name
    );
    server.finish().await;
    let server = Server::on(bucket, 30).await;
    let cold = rows(server.send(&story::everything(shelf.name)).await);
    server.finish().await;
    assert_eq!(warm, cold, "{}", shelf.name);
    let is_written = |row: &Value| written.iter().any(|new| new["id"] == row["id"]);
    let kept: Vec<&Value> = before.iter().filter(|row| !is_written(row)).collect();
    let found: Vec<&Value> = cold.iter().filter(|row| !is_written(row)).collect();
    assert_eq!(found, kept, "{}: what was not written", shelf.name);
    for new in &written {
        assert!(cold.contains(new), "{}: {new} is not there", shelf.name);
    }
}

#[test]
fn golden_bucket_of_each_version_supports_branch_backup_and_restore() {
    for version in VERSIONS {
        let bucket = Folder::of(&Golden::read(version).objects);
        block(async {
            let server = Server::on(&bucket, 50).await;
            let mut steps = vec![
                story::write("branched", json!({"branch_from_namespace": "segments"})),
                story::step(
                    "POST",
                    "/v1/namespaces/segments/backups",
                    json!({"name": "now"}),
                ),
                story::step(
                    "POST",
                    "/v1/namespaces/segments/backups/now/restore",
                    json!({"target": "restored"}),
                ),
            ];
            let mut pairs = vec![("segments", "branched"), ("segments", "restored")];
            if versions_from("v6").any(|later| later == version) {
                steps.push(story::step(
                    "POST",
                    "/v1/namespaces/trunk/backups/second/restore",
                    json!({"target": "old"}),
                ));
                pairs.push(("cutting", "old"));
            }
            for step in steps {
                let (status, answer) = server.send(&step).await;
                assert_eq!(status, 200, "{version}: {step:?}: {answer}");
            }
            for (original, copy) in pairs {
                assert_eq!(
                    server.send(&story::everything(copy)).await.1["rows"],
                    server.send(&story::everything(original)).await.1["rows"],
                    "{version}: {copy}"
                );
            }
            server.finish().await;
            assert_eq!(bucket.faults().await, Vec::<String>::new(), "{version}");
        });
    }
}

#[test]
fn golden_bucket_keeps_undone_idempotency_keys_and_merge_lineage() {
    for version in versions_from("v7") {
        let bucket = Folder::of(&Golden::read(version).objects);
        block(async {
            let server = Server::on(&bucket, 60).await;
            let (status, answer) = server.send(&history::undone_write()).await;
            assert_eq!(status, 422, "{version}: {answer}");
            let patch = story::write("draft", json!({"patch_rows": [{"id": 5, "n": 1.5}]}));
            for step in [patch, history::merge()] {
                let (status, answer) = server.send(&step).await;
                assert_eq!(status, 200, "{version}: {step:?}: {answer}");
            }
            assert_eq!(
                server.send(&story::everything("journal")).await.1["rows"],
                json!([{"id": 0, "n": 1.0}, {"id": 1, "n": 1.0}, {"id": 5, "n": 1.5}]),
                "{version}"
            );
            server.finish().await;
        });
    }
}

#[test]
fn golden_bucket_of_each_version_returns_the_same_results_after_compaction_and_gc() {
    for version in VERSIONS {
        let golden = Golden::read(version);
        let bucket = Folder::of(&golden.objects);
        block(async {
            let server = Server::on(&bucket, 40).await;
            for shelf in &SHELVES {
                let merged = server.send(&story::compact(shelf.name)).await;
                assert_eq!(merged.0, 200, "{}: {}", shelf.name, merged.1);
                let after = merged.1["segments_after"].as_u64();
                assert!(after <= Some(1), "{}: {}", shelf.name, merged.1);
                server.collect(shelf.name).await;
            }
            server.finish().await;
            let files = |objects: &Objects| -> usize {
                objects.keys().filter(|key| key.contains("/seg/")).count()
            };
            assert!(
                files(&bucket.objects()) < files(&golden.objects),
                "{version}"
            );
            for (step, expected, found) in golden.ask(&bucket).await {
                let same = (expected.0, of_documents(expected.1))
                    == (found.0, of_documents(found.1.clone()));
                assert!(same, "{version}: {step:?}: {found:?}");
            }
            assert_eq!(bucket.faults().await, Vec::<String>::new(), "{version}");
        });
    }
}

#[test]
fn golden_bucket_recognizes_the_model_of_its_embedding() {
    let mut other_model = embedded::model();
    other_model.revision = None;
    for version in versions_from("v9") {
        let bucket = Folder::of(&Golden::read(version).objects);
        // The model has no address, so a call fails at once.
        for (mut model, code) in [
            (embedded::model(), "model_unavailable"),
            (other_model.clone(), "model_changed"),
        ] {
            model.retry_max_tries = 1;
            block(async {
                let server =
                    Server::with(&bucket, 90, |options| options.models = vec![model]).await;
                assert_eq!(
                    server.send(&embedded::new_text()).await.1["type"],
                    code,
                    "{version}"
                );
                server.finish().await;
            });
        }
    }
}

#[test]
fn golden_bucket_shows_its_load_as_an_upsert() {
    for version in versions_from("v10") {
        let bucket = Folder::of(&Golden::read(version).objects);
        block(async {
            let server = Server::on(&bucket, 100).await;
            let (_, answer) = server.send(&story::everything(loaded::NAME)).await;
            assert_eq!(answer["rows"], loaded::rows(), "{version}");
            server.finish().await;
        });
    }
}

#[test]
fn golden_bucket_is_merged_by_its_notes_of_a_restore_and_an_ended_embedding() {
    for version in versions_from("v11") {
        let bucket = Folder::of(&Golden::read(version).objects);
        block(async {
            let server = Server::on(&bucket, 110).await;
            for step in noted::merge_steps() {
                let (status, answer) = server.send(&step).await;
                assert_eq!(status, 200, "{version}: {step:?}: {answer}");
            }
            let (_, answer) = server.send(&story::everything(noted::NAME)).await;
            assert_eq!(answer["rows"], noted::merged_rows(), "{version}");
            server.finish().await;
        });
    }
}

#[test]
fn golden_bucket_refuses_to_restore_what_was_erased() {
    for version in versions_from("v17") {
        let bucket = Folder::of(&Golden::read(version).objects);
        block(async {
            let server = Server::on(&bucket, 120).await;
            let (_, answer) = server.send(&erased::restore()).await;
            assert_eq!(answer["type"], "erased_documents", "{version}");
            server.finish().await;
        });
    }
}

#[test]
fn golden_bucket_names_the_holders_that_an_erasure_has_marked() {
    for version in versions_from("v18") {
        let bucket = Folder::of(&Golden::read(version).objects);
        block(async {
            let server = Server::on(&bucket, 130).await;
            let (_, receipt) = server.send(&erased::erasure_of_ann()).await;
            let holders = receipt["remaining"].as_array().into_iter().flatten();
            let marked = holders.filter(|holder| holder["name"] == "early");
            assert_eq!(marked.count(), 2, "{version}: {receipt}");
            server.finish().await;
        });
    }
}

/// Strips the fields that describe the log, which a merge advances.
fn of_documents(mut answer: Value) -> Value {
    if let Some(fields) = answer.as_object_mut() {
        for name in [
            "performance",
            "index",
            "updated_at",
            "last_write_at",
            "next_since",
        ] {
            fields.remove(name);
        }
    }
    answer
}

/// Removes what responses have gained since an answer was recorded: the fingerprint in a schema's `embed`, and a backup's `namespace_id`.
fn remove_later_fields(found: &mut Value, recorded: &Value) {
    for (name, field) in found.as_object_mut().into_iter().flatten() {
        match field {
            Value::Object(embed) if name == "embed" && recorded[name]["fingerprint"].is_null() => {
                embed.remove("fingerprint");
            }
            Value::Array(backups)
                if name == "backups" && recorded[name][0]["namespace_id"].is_null() =>
            {
                for backup in backups.iter_mut().filter_map(Value::as_object_mut) {
                    backup.remove("namespace_id");
                }
            }
            _ => remove_later_fields(field, &recorded[name]),
        }
    }
}

#[test]
#[allow(clippy::disallowed_methods, reason = "a setting of this test")]
fn flipped_byte_in_a_golden_bucket_is_reported_or_harmless() {
    let is_all = std::env::var("ELACSYM_TEST_FLIPS").is_ok_and(|stores| stores == "all");
    let ends = [VERSIONS[0], VERSIONS[VERSIONS.len() - 1]];
    for version in VERSIONS
        .into_iter()
        .filter(|version| is_all || ends.contains(version))
    {
        let golden = Golden::read(version);
        let flips = golden.flips.iter();
        let named_kinds: BTreeSet<&str> = flips
            .filter(|(key, at)| is_flip_reported(version, &golden, key, *at))
            .map(|(key, _)| kind_of(key))
            .collect();
        // Other kinds have a fallback copy or are never read.
        for kind in ["slot", "parquet", "idx", "dvs", "name"] {
            // The recorded flips may all lie in an object that no question needs, such as a flushed slot.
            let mut keys = golden.objects.keys().filter(|key| kind_of(key) == kind);
            assert!(
                named_kinds.contains(kind)
                    || keys.any(|key| is_flip_reported(version, &golden, key, 0)),
                "{version}: no {kind} was named"
            );
        }
    }
}

/// Flips a bit, and returns whether any answer changes. Each changed answer must name the damaged object.
fn is_flip_reported(version: &str, golden: &Golden, key: &str, at: usize) -> bool {
    let mut bytes = golden.objects[key].clone();
    bytes[at] ^= 0x10;
    let bucket = Folder::of(&golden.objects);
    bucket.put(key, &bytes);
    let mut answers = block(golden.ask(&bucket));
    answers.retain(|(_, expected, found)| found != expected);
    for (step, _, found) in &answers {
        let message = found.1["error"].as_str().unwrap_or_default();
        let is_named = found.1["type"] == "data_corrupt" && message.contains(key);
        // A list of backups goes on without a damaged record, and names it.
        let is_listed = found.1["unreadable"][0]
            .as_str()
            .is_some_and(|name| key.ends_with(&format!("!/names/{name}")));
        assert!(
            is_named || is_listed,
            "{version}: {key}: byte {at}: {step:?}: {found:?}"
        );
    }
    !answers.is_empty()
}
