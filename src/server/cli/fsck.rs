//! `elacsym fsck`: checks the store and prints the findings and any repairs.

use super::startup;
use crate::config::Settings;
use crate::db::{Node, Parts};
use crate::engine::Engine;
use crate::engine::fsck::{self, CheckReport, Finding, QuarantineStatus, Repair};
use crate::error::{Error, Result};
use crate::types::NamespaceName;

/// Options of a check.
#[derive(Debug, Clone, Copy)]
pub(super) struct FsckOptions {
    /// Repair where possible.
    pub(super) repair: bool,
    /// Discard unreadable log entries.
    pub(super) accept_loss: bool,
    /// Print a checksum of the documents.
    pub(super) sum: bool,
}

/// Checks one namespace or all, and optionally repairs them. Errors: `Corrupted` if objects remain damaged or missing.
pub(super) fn fsck(
    settings: &Settings,
    namespace: Option<&str>,
    options: FsckOptions,
) -> Result<()> {
    let name = namespace.map(NamespaceName::parse).transpose()?;
    startup::runtime()?.block_on(async {
        startup::check_store_exists(&settings.storage.url).await?;
        let node_parts = Parts::open_unchecked(settings).await?;
        let report = if options.repair || options.sum {
            check_with_engine(settings, node_parts, name.as_ref(), options).await?
        } else {
            let (bucket, clock, entropy) =
                (node_parts.bucket, node_parts.clock, node_parts.entropy);
            fsck::check(bucket, clock, entropy, name.as_ref(), &mut print_finding).await?
        };
        print_summary(&report);
        if !report.is_clean() {
            return Err(Error::corrupted(format!(
                "{} objects are damaged, {} are missing",
                report.damaged, report.missing
            )));
        }
        println!("no damage");
        Ok(())
    })
}

/// Runs the check with an engine, which repairs and checksums need.
async fn check_with_engine(
    settings: &Settings,
    node_parts: Parts,
    name: Option<&NamespaceName>,
    options: FsckOptions,
) -> Result<CheckReport> {
    let node = Node::without_disk_cache(settings, &node_parts)?;
    let engine = node.engine();
    let (bucket, clock, entropy) = (node_parts.bucket, node_parts.clock, node_parts.entropy);
    // Disable background flushes and compactions.
    engine.drain();
    let outcome = if options.repair {
        let accept_loss = options.accept_loss;
        fsck::check_and_repair(
            engine,
            name,
            accept_loss,
            &mut print_finding,
            &mut print_repair,
        )
        .await
    } else {
        fsck::check(bucket, clock, entropy, name, &mut print_finding).await
    };
    if outcome.is_ok() && options.sum {
        print_sums(engine, name).await?;
    }
    node.finish().await;
    outcome
}

/// Namespaces per listing request.
const LIST_PAGE_SIZE: usize = 1_000;

async fn print_sums(engine: &Engine, namespace: Option<&NamespaceName>) -> Result<()> {
    if let Some(name) = namespace {
        print_sum(engine, name).await;
        return Ok(());
    }
    let mut after_name: Option<NamespaceName> = None;
    loop {
        let page = engine.list("", after_name.as_ref(), LIST_PAGE_SIZE).await?;
        for name in &page.names {
            print_sum(engine, name).await;
        }
        after_name = page.next_after;
        if after_name.is_none() {
            return Ok(());
        }
    }
}

/// Prints a namespace's checksum. A failure does not stop the others: the check has already reported it.
async fn print_sum(engine: &Engine, name: &NamespaceName) {
    match engine.row_sum(name).await {
        Ok((seq, sum)) => println!(
            "sum       {name}: {} documents at {seq}, {:032x}",
            sum.rows, sum.sum
        ),
        Err(error) => println!("sum       {name}: unknown, {}", error.chain()),
    }
}

fn print_summary(report: &CheckReport) {
    println!(
        "checked {} namespaces and the final log entries of {} dropped ones: {} objects read, {} bytes",
        report.namespaces, report.dropped, report.objects, report.bytes
    );
    if report.orphans > 0 {
        println!(
            "{} orphans take {} bytes: unreferenced and harmless",
            report.orphans, report.orphan_bytes
        );
    }
    if report.dirty_hints > 0 {
        println!(
            "{} dirty hints: they notify servers of unflushed rows",
            report.dirty_hints
        );
    }
    if report.advisory > 0 {
        println!(
            "{} damaged advisory copies or hints: harmless, readers skip them",
            report.advisory
        );
    }
    if report.past > 0 {
        println!(
            "{} damaged or missing objects referenced only by historical states: they expire with those states",
            report.past
        );
    }
    if report.mended > 0 {
        println!(
            "{} of {} quarantine markers name objects that are intact again or no longer needed",
            report.mended, report.quarantined
        );
    }
}

fn print_repair(repair: &Repair) {
    match repair {
        Repair::Rebuilt { object } => {
            println!("rebuilt   {object}: replaced by a new index file")
        }
        Repair::Rewritten { object } => println!("rewritten {object}"),
        Repair::Unmarked { object, marker } => {
            println!("unmarked  {object}: marker {marker} removed");
        }
        Repair::Lost { object } => {
            println!(
                "lost      {object}: discarded with its documents; restart servers that had read it"
            );
        }
        Repair::Left { object, why } => println!("left      {object}: {why}"),
    }
}

fn print_finding(finding: &Finding) {
    match finding {
        Finding::Damaged { object, error } => println!("damaged   {object}: {error}"),
        Finding::Missing { object, needed_by } => {
            println!("missing   {object}: needed by {needed_by}");
        }
        Finding::Advisory { object, error } => println!("advisory  {object}: {error}"),
        Finding::Past { object, error } => println!("replaced  {object}: {error}"),
        Finding::Orphan { object, bytes } => println!("orphan    {object}: {bytes} bytes"),
        Finding::Quarantined {
            object,
            marker,
            now: QuarantineStatus::Damaged,
        } => println!("marked    {object}: still damaged; marker {marker}"),
        Finding::Quarantined {
            object,
            marker,
            now: QuarantineStatus::Whole,
        } => println!("mended    {object}: intact again; marker {marker} may be removed"),
        Finding::Quarantined {
            object,
            marker,
            now: QuarantineStatus::Unreferenced,
        } => println!("mended    {object}: unreferenced; marker {marker} may be removed"),
        Finding::Skipped { object, why } => println!("skipped   {object}: {why}"),
    }
}
