//! `elacsym fsck`: checks the store and prints the findings and any repairs.

use std::sync::Arc;

use super::startup;
use crate::config::Settings;
use crate::engine::Engine;
use crate::engine::fsck::{
    self, CheckReport, EmbeddingCheck, Finding, QuarantineStatus, Repair, VectorFault,
    VectorFinding,
};
use crate::error::{Code, Error, ErrorKind, Result};
use crate::node::{Node, Parts};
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
    /// Compare stored vectors with those that the models make now.
    pub(super) compare_vectors: bool,
}

/// Checks one namespace or all, and optionally repairs them. Errors: `Corrupted` if objects remain damaged or missing, or
/// vectors wrong.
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
            check_with_engine(settings, &node_parts, name.as_ref(), options).await?
        } else {
            check(&node_parts, name.as_ref()).await?
        };
        print_summary(&report);
        if !report.is_clean() {
            return Err(Error::corrupted(format!(
                "{} objects are damaged, {} are missing",
                report.damaged, report.missing
            )));
        }
        if report.embedded > 0 {
            check_vectors(settings, &node_parts, name.as_ref(), options).await?;
        }
        println!("no damage");
        Ok(())
    })
}

async fn check(node_parts: &Parts, name: Option<&NamespaceName>) -> Result<CheckReport> {
    let Parts {
        bucket,
        clock,
        entropy,
        ..
    } = node_parts;
    let (bucket, clock, entropy) = (Arc::clone(bucket), Arc::clone(clock), Arc::clone(entropy));
    fsck::check(bucket, clock, entropy, name, &mut print_finding).await
}

/// Checks that the texts of embeddings have their vectors. Errors: `Corrupted` if some do not, and were not repaired.
async fn check_vectors(
    settings: &Settings,
    node_parts: &Parts,
    name: Option<&NamespaceName>,
    options: FsckOptions,
) -> Result<()> {
    let node = Node::without_disk_cache(settings, node_parts)?;
    let engine = node.engine();
    engine.drain();
    let check = EmbeddingCheck {
        compares_vectors: options.compare_vectors,
        repairs: options.repair,
    };
    let mut n_wrong = 0;
    let check_one = async |name: &NamespaceName| {
        let findings = match fsck::check_embeddings(engine, name, check).await {
            // It was deleted during the run.
            Err(error) if error.kind() == ErrorKind::NotFound => Vec::new(),
            // The check of its objects has reported it as skipped.
            Err(error) if error.code() == Code::EncryptionKeyUnavailable => Vec::new(),
            findings => findings.map_err(|error| error.within(&format!("namespace `{name}`")))?,
        };
        for finding in &findings {
            print_vector_finding(name, finding, options.repair);
            n_wrong += finding.n_documents;
        }
        Ok(())
    };
    let outcome = for_each_namespace(engine, name, check_one).await;
    node.finish().await;
    outcome?;
    if n_wrong == 0 || options.repair {
        return Ok(());
    }
    Err(Error::corrupted(format!(
        "{n_wrong} vectors are missing or not those of their texts: run this again with --repair"
    )))
}

/// Runs the check with an engine, which repairs and checksums need.
async fn check_with_engine(
    settings: &Settings,
    node_parts: &Parts,
    name: Option<&NamespaceName>,
    options: FsckOptions,
) -> Result<CheckReport> {
    let node = Node::without_disk_cache(settings, node_parts)?;
    let engine = node.engine();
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
        check(node_parts, name).await
    };
    if outcome.is_ok() && options.sum {
        let print = async |name: &NamespaceName| {
            print_sum(engine, name).await;
            Ok(())
        };
        for_each_namespace(engine, name, print).await?;
    }
    node.finish().await;
    outcome
}

/// Visits one namespace, or all.
async fn for_each_namespace(
    engine: &Engine,
    namespace: Option<&NamespaceName>,
    mut visit: impl AsyncFnMut(&NamespaceName) -> Result<()>,
) -> Result<()> {
    if let Some(name) = namespace {
        return visit(name).await;
    }
    let mut pager = engine.names("");
    while let Some(names) = pager.next().await? {
        for name in &names {
            visit(name).await?;
        }
    }
    Ok(())
}

/// Prints a namespace's checksum. A failure does not stop the others: the check has already reported it.
async fn print_sum(engine: &Engine, name: &NamespaceName) {
    match engine.admin().row_sum(name).await {
        Ok((seq, sum)) => println!(
            "sum       {name}: {} documents at {seq}, {:032x}",
            sum.rows, sum.sum
        ),
        Err(error) => println!("sum       {name}: unknown, {}", error.chain()),
    }
}

fn print_vector_finding(name: &NamespaceName, finding: &VectorFinding, is_repaired: bool) {
    let (problem, repair) = match finding.fault {
        VectorFault::Missing => (
            "have a text and no vector",
            "a server with the model now backfills them",
        ),
        _ => (
            "have another vector than the model gives their text",
            "replaced",
        ),
    };
    let ids = Vec::from_iter(finding.ids.iter().map(|id| format!("{:?}", id.to_string())));
    let repair = if is_repaired {
        format!("; {repair}")
    } else {
        String::new()
    };
    println!(
        "vectors   {name}: attribute `{}`: {} documents {problem}, first {}{repair}",
        finding.attribute,
        finding.n_documents,
        ids.join(", ")
    );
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
