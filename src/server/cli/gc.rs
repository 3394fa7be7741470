//! `elacsym gc`: deletes unreferenced objects, or lists them in a dry run.

use super::retention::note_unrecorded_periods;
use super::startup;
use crate::config::Settings;
use crate::engine::{Engine, GcReport, ReapReport};
use crate::error::{Code, Result};
use crate::node::{Node, Parts};
use crate::types::NamespaceName;

/// Garbage-collects one namespace, or all including deleted ones. Errors: stops at the first namespace that fails, unless it
/// is one of all and its encryption key is revoked.
pub(super) fn gc(settings: &Settings, namespace: Option<&str>, dry_run: bool) -> Result<()> {
    let name = namespace.map(NamespaceName::parse).transpose()?;
    startup::runtime()?.block_on(async {
        startup::check_store_exists(&settings.storage.url).await?;
        let node_parts = Parts::open_unchecked(settings).await?;
        let mut settings = settings.clone();
        // Disable background work.
        settings.compaction.enabled = false;
        settings.gc.enabled = false;
        let node = Node::without_disk_cache(&settings, &node_parts)?;
        let engine = node.engine();
        note_unrecorded_periods(engine.admin()).await?;
        let outcome = match name {
            Some(name) => collect(engine, &name, dry_run, &mut GcReport::default()).await,
            None => collect_all(engine, dry_run).await,
        };
        node.finish().await;
        outcome
    })
}

async fn collect_all(engine: &Engine, dry_run: bool) -> Result<()> {
    let mut total_report = GcReport::default();
    let mut pager = engine.names("");
    while let Some(names) = pager.next().await? {
        for name in &names {
            match collect(engine, name, dry_run, &mut total_report).await {
                // Deleted since the listing.
                Err(error) if error.code() == Code::NamespaceNotFound => {}
                Err(error) if error.code() == Code::EncryptionKeyUnavailable => {
                    println!("{name}: skipped: {}", error.chain());
                }
                outcome => outcome?,
            }
        }
    }
    let n_strays = engine.admin().mark_strays(dry_run).await?;
    let (reap_report, reap_failures) = engine.admin().reap_with_failures(dry_run).await?;
    for (id, error) in reap_failures {
        println!("deleted namespace {id}: skipped: {}", error.chain());
    }
    let delete_verb = delete_verb(dry_run);
    let GcReport {
        objects,
        bytes,
        kept,
        held,
        ..
    } = total_report;
    println!(
        "{delete_verb} {objects} unreferenced objects, {bytes} bytes; {kept} kept for historical states or claims, {held} for snapshots or branches"
    );
    let ReapReport {
        namespaces,
        objects,
        waiting,
    } = reap_report;
    println!(
        "{delete_verb} {objects} objects of {namespaces} deleted namespaces; {waiting} pending"
    );
    if n_strays > 0 {
        println!(
            "found {n_strays} namespaces without a name: they are deleted after the undelete period"
        );
    }
    Ok(())
}

async fn collect(
    engine: &Engine,
    name: &NamespaceName,
    dry_run: bool,
    total_report: &mut GcReport,
) -> Result<()> {
    let mut report = engine.admin().collect(name, dry_run).await?;
    let mut n_objects = report.objects;
    let mut n_bytes = report.bytes;
    if dry_run {
        for key in &report.keys {
            println!("{key}");
        }
    } else {
        while report.has_backlog() {
            report = engine.admin().collect(name, false).await?;
            n_objects += report.objects;
            n_bytes += report.bytes;
        }
    }
    println!(
        "{name}: {} {n_objects} objects, {n_bytes} bytes; {} kept",
        delete_verb(dry_run),
        report.kept + report.held
    );
    total_report.objects += n_objects;
    total_report.bytes += n_bytes;
    total_report.kept += report.kept;
    total_report.held += report.held;
    Ok(())
}

fn delete_verb(dry_run: bool) -> &'static str {
    if dry_run { "would delete" } else { "deleted" }
}
