//! `elacsym doctor --thorough`: examines a store under a scratch prefix, and prints a report that can be published.

use futures::stream::{self, StreamExt, TryStreamExt};

use super::redaction::Redaction;
use super::{namespaces, objects, report_retention};
use crate::cli::startup;
use crate::config::Settings;
use crate::error::{Error, Result};
use crate::node::{Parts, preflight};
use crate::runtime::shutdown::listen_for_signals;
use crate::runtime::{OsEntropy, Shutdown};
use crate::store::{Bucket, Provider, StoreKind};
use crate::types::Entropy;
use crate::vector::kernel;

/// Objects deleted at once.
const DELETE_CONCURRENCY: usize = 32;

/// Runs all checks, and removes what they wrote. Errors: the first failure, without secrets.
pub(in crate::cli) fn examine(settings: &Settings) -> Result<()> {
    let redaction = Redaction::new(settings);
    let runtime = startup::runtime()?;
    runtime.block_on(startup::check_store_exists(&settings.storage.url))?;
    let outcome = runtime.block_on(examine_in_scratch(settings));
    let outcome = outcome
        .map_err(|error| Error::new(error.kind(), error.code(), redaction.apply(&error.chain())));
    match &outcome {
        Ok(()) => println!("result: passed"),
        Err(error) => println!("result: failed: {}", error.message()),
    }
    outcome
}

async fn examine_in_scratch(settings: &Settings) -> Result<()> {
    let (system, processor) = (std::env::consts::OS, std::env::consts::ARCH);
    let version = env!("CARGO_PKG_VERSION");
    println!(
        "elacsym {version} on {system}, {processor}, {}",
        kernel::selected()
    );
    let prefix = format!("doctor-{:016x}", OsEntropy.next_u128() as u64);
    // The rest of the user's settings could send backups or texts elsewhere, or forbid a step.
    let mut scratch = Settings {
        storage: settings.storage.clone(),
        environment: settings.environment.clone(),
        usage: settings.usage.clone(),
        ..Settings::default()
    };
    let url = &settings.storage.url;
    scratch.storage.url = format!("{}/{prefix}", url.strip_suffix('/').unwrap_or(url));
    let signals = listen_for_signals(Shutdown::new())?;
    let node_parts = Parts::open_unchecked(&scratch).await?;
    println!(
        "store: {}, under the scratch prefix {prefix}/",
        describe_store(&node_parts)
    );
    let outcome = tokio::select! {
        biased;
        () = signals => Err(Error::unavailable("the examination was interrupted")),
        outcome = Box::pin(run_checks(&scratch, &node_parts)) => outcome,
    };
    let removal = remove_all(&*node_parts.bucket).await;
    match &removal {
        Ok(n_objects) => println!("scratch prefix: removed, with {n_objects} objects"),
        Err(_) => println!("scratch prefix: cannot be removed; delete what lies under {prefix}/"),
    }
    outcome.and(removal.map(drop))
}

async fn run_checks(settings: &Settings, node_parts: &Parts) -> Result<()> {
    preflight::check_file_system(node_parts, &settings.storage)?;
    preflight::check_conformance(node_parts).await?;
    println!("store laws: all kept");
    report_retention(&*node_parts.bucket);
    objects::race_creates(node_parts).await?;
    objects::measure_latencies(node_parts).await?;
    namespaces::race_writers(settings, node_parts).await?;
    namespaces::live_a_life(settings, node_parts).await?;
    namespaces::count_requests(settings, node_parts).await
}

fn describe_store(node_parts: &Parts) -> String {
    let api = match (node_parts.bucket.provider(), node_parts.bucket.kind()) {
        (Some(Provider::S3), _) => "S3",
        (Some(Provider::Google), _) => "Google Cloud Storage",
        (Some(Provider::Azure), _) => "Azure Blob Storage",
        (None, StoreKind::Local) => return "a local directory".to_owned(),
        (None, _) => return "memory".to_owned(),
    };
    match node_parts.location == node_parts.bucket.url() {
        true => api.to_owned(),
        false => format!("the API of {api} at another endpoint"),
    }
}

/// Deletes all objects of a scratch bucket, and its directory if it has one. Returns their number.
async fn remove_all(bucket: &dyn Bucket) -> Result<usize> {
    let listing = bucket.list("", None, None).await?;
    let n_objects = listing.len();
    let deletions =
        stream::iter(listing).map(|object| async move { bucket.delete(&object.key).await });
    deletions
        .buffer_unordered(DELETE_CONCURRENCY)
        .try_collect::<()>()
        .await?;
    if let Some(directory) = bucket.url().strip_prefix("file://") {
        let removal = tokio::fs::remove_dir_all(directory).await;
        removal.map_err(|error| {
            Error::unavailable("cannot remove the scratch directory").with_source(error)
        })?;
    }
    Ok(n_objects)
}
