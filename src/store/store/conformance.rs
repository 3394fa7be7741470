//! Conformance checks that a store must pass before its first use.
//!
//! Each check is a function in [`CHECKS`]; `check` runs them under a scratch prefix, then cleans up.

use std::fmt;

use bytes::Bytes;
use futures::future::{BoxFuture, join_all};

use super::{Attempts, Bucket, CreateOutcome, StoreError, StoreKind};
use crate::boxed;
use crate::types::Entropy;

/// Maximum attempts.
const TRIES_MAX: u32 = 4;
/// Contenders per race.
const RACERS: usize = 32;
/// Races per run.
const RACE_ROUNDS: usize = 6;
/// Objects created by the listing checks.
const LISTING_OBJECTS: usize = 24;

/// A failed conformance check.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Violation {
    /// The name of the check.
    pub check_name: &'static str,
    /// The required behaviour.
    pub expected: String,
    /// The observed behaviour.
    pub found: String,
    /// Whether a response was lost, in which case the store may still conform.
    pub lost: bool,
}

impl fmt::Display for Violation {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(
            f,
            "the store failed conformance check `{}`: expected {}, found {}",
            self.check_name, self.expected, self.found
        )
    }
}

impl std::error::Error for Violation {}

/// Size of the probe write before a run. Larger than any object the checks write, so that a full store is reported as full.
pub const PROBE_BYTES: usize = 1 << 20;

/// A conformance check, run under its own prefix.
type Check = for<'a> fn(Scratch<'a>) -> BoxFuture<'a, Result<(), Violation>>;

/// All checks, in execution order.
pub const CHECKS: [(&str, Check); 11] = [
    ("create_twice", |scratch| Box::pin(create_twice(scratch))),
    ("create_race", |scratch| Box::pin(create_race(scratch))),
    ("get_after_create", |scratch| {
        Box::pin(get_after_create(scratch))
    }),
    ("get_missing", |scratch| Box::pin(get_missing(scratch))),
    ("ranges", |scratch| Box::pin(ranges(scratch))),
    ("list_complete", |scratch| Box::pin(list_complete(scratch))),
    ("list_start_after", |scratch| {
        Box::pin(list_start_after(scratch))
    }),
    ("delete_then_create", |scratch| {
        Box::pin(delete_then_create(scratch))
    }),
    ("delete_missing", |scratch| {
        Box::pin(delete_missing(scratch))
    }),
    ("put_overwrites", |scratch| {
        Box::pin(put_overwrites(scratch))
    }),
    ("case_sensitive", |scratch| {
        Box::pin(case_sensitive(scratch))
    }),
];

/// Runs all checks and returns the first violation. Restarts if a response is lost. Leaves nothing behind unless it is
/// cancelled or a delete fails.
#[boxed]
pub async fn check(bucket: &dyn Bucket, entropy: &dyn Entropy) -> Result<(), Violation> {
    for _ in 1..TRIES_MAX {
        match check_once(bucket, entropy).await {
            Err(violation) if violation.lost => {}
            verdict => return verdict,
        }
    }
    check_once(bucket, entropy).await
}

async fn check_once(bucket: &dyn Bucket, entropy: &dyn Entropy) -> Result<(), Violation> {
    let prefix = format!("conformance/{:032x}/", entropy.next_u128());
    let verdict = check_under_prefix(bucket, &prefix).await;
    let sweep_result = sweep(bucket, &prefix).await;
    verdict?;
    sweep_result.map_err(|error| Violation {
        check_name: "scratch_removed",
        expected: "the scratch objects to be deleted".to_owned(),
        found: error.to_string(),
        lost: error.is_transient(),
    })
}

async fn check_under_prefix(bucket: &dyn Bucket, prefix: &str) -> Result<(), Violation> {
    for (check_name, run) in CHECKS {
        let scratch = Scratch {
            bucket,
            check_name,
            prefix: format!("{prefix}{check_name}/"),
        };
        run(scratch).await?;
    }
    Ok(())
}

async fn sweep(bucket: &dyn Bucket, prefix: &str) -> Result<(), StoreError> {
    for entry in bucket.list(prefix, None, None).await? {
        bucket.delete(&entry.key).await?;
    }
    Ok(())
}

/// The scratch area of a check.
pub struct Scratch<'a> {
    bucket: &'a dyn Bucket,
    check_name: &'static str,
    /// Ends in `/`; initially holds no objects.
    prefix: String,
}

impl fmt::Debug for Scratch<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "Scratch({})", self.prefix)
    }
}

impl Scratch<'_> {
    fn key(&self, name: &str) -> String {
        format!("{}{name}", self.prefix)
    }

    fn expect(
        &self,
        is_satisfied: bool,
        expected: &str,
        observation: impl fmt::Debug,
    ) -> Result<(), Violation> {
        if is_satisfied {
            return Ok(());
        }
        Err(self.violation(expected, format!("{observation:?}")))
    }

    fn violation(&self, expected: &str, observation: String) -> Violation {
        Violation {
            check_name: self.check_name,
            expected: expected.to_owned(),
            found: observation.chars().take(2_000).collect(),
            lost: false,
        }
    }

    fn expect_response<T>(&self, response: Result<T, StoreError>) -> Result<T, Violation> {
        response.map_err(|error| Violation {
            lost: error.is_transient(),
            ..self.violation("a response", error.to_string())
        })
    }

    /// Checks the outcome of a create.
    fn expect_outcome(
        &self,
        is_satisfied: bool,
        expected: &str,
        outcome: &CreateOutcome,
    ) -> Result<(), Violation> {
        self.expect(is_satisfied, expected, outcome)
            .map_err(|violation| Violation {
                lost: matches!(outcome, CreateOutcome::Unknown(_)),
                ..violation
            })
    }

    /// Creates an object, backing off and retrying when throttled. Also returns whether it retried.
    async fn create(&self, name: &str, bytes: &Bytes) -> Result<(CreateOutcome, bool), Violation> {
        let (mut attempts, mut n_tries) = (Attempts::default(), 0);
        loop {
            let outcome = self.try_create(name, bytes).await?;
            n_tries += 1;
            let wait_ms = match &outcome {
                CreateOutcome::Unknown(error) if n_tries < TRIES_MAX => error.retry_after_ms(),
                _ => None,
            };
            if wait_ms.is_none() || !self.bucket.back_off(&mut attempts, wait_ms).await {
                return Ok((outcome, n_tries > 1));
            }
        }
    }

    async fn try_create(&self, name: &str, bytes: &Bytes) -> Result<CreateOutcome, Violation> {
        self.expect_response(self.bucket.create(&self.key(name), bytes.clone()).await)
    }

    async fn must_create(&self, name: &str, bytes: &Bytes) -> Result<(), Violation> {
        let (mut outcome, mut is_repeated) = self.create(name, bytes).await?;
        // As in `must_reject`: a connection that the store has closed would be met again after a restart.
        if matches!(outcome, CreateOutcome::Unknown(_)) {
            (outcome, is_repeated) = (self.create(name, bytes).await?.0, true);
        }
        if is_repeated && matches!(outcome, CreateOutcome::Exists) {
            return self
                .must_hold(name, bytes, "the bytes of an earlier attempt")
                .await;
        }
        let is_created = matches!(outcome, CreateOutcome::Created { .. });
        self.expect_outcome(is_created, "a create of a new key to be Created", &outcome)
    }

    /// Checks that a create of an existing key is rejected. MinIO closes the connection after a rejection, which can lose the next
    /// response. A restart would repeat that sequence, so only the create is repeated.
    async fn must_reject(
        &self,
        name: &str,
        bytes: &Bytes,
        expected: &str,
    ) -> Result<(), Violation> {
        let (mut outcome, _) = self.create(name, bytes).await?;
        if matches!(outcome, CreateOutcome::Unknown(_)) {
            (outcome, _) = self.create(name, bytes).await?;
        }
        self.expect_outcome(matches!(outcome, CreateOutcome::Exists), expected, &outcome)
    }

    async fn must_hold(&self, name: &str, bytes: &Bytes, expected: &str) -> Result<(), Violation> {
        let stored_body = self.expect_response(self.bucket.get(&self.key(name)).await)?;
        let stored_body = stored_body.into_bytes();
        self.expect(stored_body.as_ref() == Some(bytes), expected, stored_body)
    }

    async fn names(
        &self,
        prefix: &str,
        start_after: Option<&str>,
        limit: Option<usize>,
    ) -> Result<Vec<String>, Violation> {
        let start_after = start_after.map(|name| self.key(name));
        let entries = self
            .bucket
            .list(&self.key(prefix), start_after.as_deref(), limit)
            .await;
        let strip_prefix = |key: String| {
            key.strip_prefix(&self.prefix)
                .map(str::to_owned)
                .unwrap_or(key)
        };
        let entries = self.expect_response(entries)?;
        Ok(entries
            .into_iter()
            .map(|entry| strip_prefix(entry.key))
            .collect())
    }
}

async fn create_twice(scratch: Scratch<'_>) -> Result<(), Violation> {
    let (first, second) = (Bytes::from_static(b"first"), Bytes::from_static(b"second"));
    scratch.must_create("once", &first).await?;
    for bytes in [&second, &first] {
        scratch
            .must_reject("once", bytes, "a second create to be Exists")
            .await?;
    }
    let expected = "the bytes of the first create";
    scratch.must_hold("once", &first, expected).await
}

async fn create_race(scratch: Scratch<'_>) -> Result<(), Violation> {
    for round in 0..RACE_ROUNDS {
        let name = format!("race-{round}");
        let bodies: Vec<Bytes> = (0..RACERS)
            .map(|racer| Bytes::from(format!("round {round} racer {racer}")))
            .collect();
        let racers = bodies.iter().map(|body| scratch.try_create(&name, body));
        let outcomes = join_all(racers).await;
        judge_race(&scratch, &name, &bodies, outcomes).await?;
    }
    Ok(())
}

/// Checks that exactly one racer got `Created` and its bytes are stored. A racer whose response was lost may have won instead.
async fn judge_race(
    scratch: &Scratch<'_>,
    name: &str,
    bodies: &[Bytes],
    outcomes: Vec<Result<CreateOutcome, Violation>>,
) -> Result<(), Violation> {
    let mut winners = Vec::new();
    let mut unknown_racers = Vec::new();
    for (racer, outcome) in outcomes.into_iter().enumerate() {
        match outcome? {
            CreateOutcome::Created { .. } => winners.push(racer),
            CreateOutcome::Exists => {}
            CreateOutcome::Unknown(_) => unknown_racers.push(racer),
        }
    }
    let has_one_winner = winners.len() == 1 || (winners.is_empty() && !unknown_racers.is_empty());
    let winner_summary = format!("{} of {RACERS}: {winners:?}", winners.len());
    scratch.expect(
        has_one_winner,
        "exactly one of all racers to be Created",
        winner_summary,
    )?;
    let Some(winner) = winners.first() else {
        // The object must be missing or hold the bytes of a racer whose response was lost.
        let stored_bytes = scratch.expect_response(scratch.bucket.get(&scratch.key(name)).await)?;
        let stored_bytes = stored_bytes.into_bytes();
        let is_possible_body = stored_bytes.as_ref().is_none_or(|stored_bytes| {
            unknown_racers
                .iter()
                .any(|racer| bodies[*racer] == stored_bytes)
        });
        return scratch.expect(
            is_possible_body,
            "bytes of a racer whose response was lost",
            stored_bytes,
        );
    };
    scratch
        .must_hold(name, &bodies[*winner], "the bytes of the winner")
        .await
}

async fn get_after_create(scratch: Scratch<'_>) -> Result<(), Violation> {
    let large_body = Bytes::from(vec![0xA5; 70_000]);
    for (name, bytes) in [
        ("empty", Bytes::new()),
        ("small", Bytes::from_static(b"\x00\xff\r\n")),
        ("large", large_body),
    ] {
        scratch.must_create(name, &bytes).await?;
        let expected = "the bytes just created";
        scratch.must_hold(name, &bytes, expected).await?;
    }
    // Every character our keys use.
    let unusual_name = "Name_1.x-y%41!/~hint";
    let bytes = Bytes::from_static(b"odd");
    scratch.must_create(unusual_name, &bytes).await?;
    scratch
        .must_hold(
            unusual_name,
            &bytes,
            "the bytes just created under an odd key",
        )
        .await
}

async fn get_missing(scratch: Scratch<'_>) -> Result<(), Violation> {
    let key = scratch.key("missing");
    let outcome = scratch.expect_response(scratch.bucket.get(&key).await)?;
    scratch.expect(outcome.is_missing(), "nothing under a missing key", outcome)?;
    let outcome = scratch.expect_response(scratch.bucket.get_range(&key, 0..4).await)?;
    scratch.expect(outcome.is_missing(), "no range of a missing key", outcome)?;
    let names = scratch.names("", None, None).await?;
    scratch.expect(names.is_empty(), "an empty listing", names)
}

async fn ranges(scratch: Scratch<'_>) -> Result<(), Violation> {
    let bytes = Bytes::from_static(b"0123456789");
    scratch.must_create("digits", &bytes).await?;
    scratch.must_create("empty", &Bytes::new()).await?;
    let cases = [
        ("digits", 0..10, "0123456789"),
        ("digits", 3..7, "3456"),
        ("digits", 9..10, "9"),
        ("digits", 8..40, "89"),
        ("digits", 10..12, ""),
        ("digits", 50..60, ""),
        ("digits", 4..4, ""),
        ("empty", 0..8, ""),
    ];
    for (name, range, expected) in cases {
        let key = scratch.key(name);
        let range_body =
            scratch.expect_response(scratch.bucket.get_range(&key, range.clone()).await)?;
        let range_body = range_body.into_bytes();
        let is_satisfied = range_body.as_deref() == Some(expected.as_bytes());
        let expected = format!("bytes {range:?} of `{name}` to be `{expected}`");
        scratch.expect(is_satisfied, &expected, range_body)?;
    }
    Ok(())
}

/// Names whose byte order differs from directory traversal order.
fn listed_names() -> Vec<String> {
    let mut names = vec![
        "a!/k".to_owned(),
        "a.b".to_owned(),
        "a/deep/er/k".to_owned(),
        "a/k".to_owned(),
        "a0".to_owned(),
        "a~".to_owned(),
    ];
    names.extend((names.len()..LISTING_OBJECTS).map(|n| format!("b/{:02}", n * 7 % 100)));
    names.sort_unstable();
    names
}

/// Creates the names out of order and returns them sorted.
async fn create_listed(
    scratch: &Scratch<'_>,
    names: Vec<String>,
) -> Result<Vec<String>, Violation> {
    let (late, early): (Vec<_>, Vec<_>) = names.iter().enumerate().partition(|(n, _)| n % 3 == 0);
    for (_, name) in early.into_iter().rev().chain(late) {
        let bytes = Bytes::from(name.clone());
        scratch.must_create(name, &bytes).await?;
    }
    Ok(names)
}

async fn list_complete(scratch: Scratch<'_>) -> Result<(), Violation> {
    let names = create_listed(&scratch, listed_names()).await?;
    let listing = scratch.names("", None, None).await?;
    let expected = "every key just created, sorted by bytes";
    scratch.expect(listing == names, expected, listing)?;
    for prefix in ["a", "a/", "a/d", "b/", "b/0", "zzz", "a/k"] {
        let expected: Vec<_> = names
            .iter()
            .filter(|name| name.starts_with(prefix))
            .cloned()
            .collect();
        let listing = scratch.names(prefix, None, None).await?;
        let expectation = format!("keys that start with `{prefix}`: {expected:?}");
        scratch.expect(listing == expected, &expectation, listing)?;
    }
    let entries = scratch.bucket.list(&scratch.key("a.b"), None, None).await;
    let sizes: Vec<_> = scratch
        .expect_response(entries)?
        .iter()
        .map(|entry| entry.size_bytes)
        .collect();
    scratch.expect(sizes == [3], "the size of `a.b` to be 3 bytes", sizes)
}

async fn list_start_after(scratch: Scratch<'_>) -> Result<(), Violation> {
    let mut names = listed_names();
    if scratch.bucket.kind() == StoreKind::Http {
        // As the keys of Elacsym have it: a folder that is named by a user ends in `!`. Walking the folders is then in byte order.
        for name in &mut names {
            *name = name.replace("a/", "a-!/");
        }
        names.sort_unstable();
    }
    let names = create_listed(&scratch, names).await?;
    // Existing keys, missing ones, some inside a folder, and one past all.
    for after in [
        "a.b",
        "a!/~~",
        "a-!/a",
        "a-!/deep/er/k",
        "a/a",
        "a/deep/er/k",
        "b/",
        "zzz",
    ] {
        for limit in [None, Some(1), Some(3), Some(LISTING_OBJECTS)] {
            let expected: Vec<_> = names
                .iter()
                .filter(|name| name.as_str() > after)
                .take(limit.unwrap_or(usize::MAX))
                .cloned()
                .collect();
            let listing = scratch.names("", Some(after), limit).await?;
            let expectation = format!("limit {limit:?} after `{after}`: {expected:?}");
            scratch.expect(listing == expected, &expectation, listing)?;
        }
    }
    let listing = scratch.names("", None, Some(2)).await?;
    scratch.expect(listing == names[..2], "the first two keys", listing)
}

async fn delete_then_create(scratch: Scratch<'_>) -> Result<(), Violation> {
    let (old_body, new_body) = (Bytes::from_static(b"old"), Bytes::from_static(b"new"));
    scratch.must_create("again", &old_body).await?;
    let key = scratch.key("again");
    scratch.expect_response(scratch.bucket.delete(&key).await)?;
    let outcome = scratch.expect_response(scratch.bucket.get(&key).await)?;
    scratch.expect(outcome.is_missing(), "nothing after a delete", outcome)?;
    let names = scratch.names("", None, None).await?;
    scratch.expect(names.is_empty(), "no deleted key in a listing", names)?;
    scratch.must_create("again", &new_body).await?;
    let expected = "the bytes created after the delete";
    scratch.must_hold("again", &new_body, expected).await
}

async fn delete_missing(scratch: Scratch<'_>) -> Result<(), Violation> {
    for name in ["never", "no/such/folder"] {
        let delete_result = scratch.bucket.delete(&scratch.key(name)).await;
        let delete_error = delete_result.as_ref().err().map(ToString::to_string);
        scratch.expect(
            delete_result.is_ok(),
            "deleting a missing key to succeed",
            delete_error,
        )?;
    }
    Ok(())
}

async fn put_overwrites(scratch: Scratch<'_>) -> Result<(), Violation> {
    for text in ["one", "a longer two", "3"] {
        let bytes = Bytes::from(text);
        let key = scratch.key("hint");
        scratch.expect_response(scratch.bucket.put(&key, bytes.clone()).await)?;
        let expected = "the bytes of the last put";
        scratch.must_hold("hint", &bytes, expected).await?;
    }
    scratch
        .must_reject(
            "hint",
            &Bytes::new(),
            "a create of a key that was put to be Exists",
        )
        .await
}

async fn case_sensitive(scratch: Scratch<'_>) -> Result<(), Violation> {
    // Directories on macOS ignore case by default; there the engine refuses namespaces whose names collide.
    if scratch.bucket.kind() == StoreKind::Local {
        return Ok(());
    }
    scratch
        .must_create("Case", &Bytes::from_static(b"upper"))
        .await?;
    let outcome = scratch.expect_response(scratch.bucket.get(&scratch.key("case")).await)?;
    scratch.expect(
        outcome.is_missing(),
        "`Case` and `case` to be two keys",
        outcome,
    )
}
