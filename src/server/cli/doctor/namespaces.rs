//! The thorough checks that run the engine: racing writers, the life of a namespace, and the requests of queries and writes.

use std::collections::BTreeSet;
use std::ops::Range;
use std::sync::Arc;

use elacsym_engine::{
    Attribute, DistanceMetric, Document, Elacsym, Filter, Namespace, Write, bm25, nearest,
};
use futures::future::try_join_all;

use super::objects::{RACING_MS_MAX, unfit_error};
use crate::config::{Settings, UsageSettings};
use crate::error::Result;
use crate::node::{Node, Parts};
use crate::store::count::{CountingLayer, StoreCounts};

const WRITERS: u64 = 4;
const WRITES_PER_WRITER: u64 = 25;
const DOCUMENTS: u64 = 1_000;
const DIMS: u64 = 16;
/// Requests whose cost is counted: enough writes for their share of a flush.
const COUNTED_REQUESTS: u64 = 100;

/// A node that shares only the bucket with the others, and counts its requests.
struct Server {
    db: Elacsym,
    counter: Arc<CountingLayer>,
}

impl Server {
    fn start(settings: &Settings, node_parts: &Parts) -> Result<Self> {
        let counter = Arc::new(CountingLayer::new(Arc::clone(&node_parts.bucket)));
        let own_parts = Parts {
            bucket: Arc::clone(&counter) as _,
            ..node_parts.clone()
        };
        let mut settings = settings.clone();
        // No background work may write after the scratch prefix is removed.
        settings.server.scale_to_zero = true;
        let node = Node::without_disk_cache(&settings, &own_parts)?;
        node.engine().fleet().join_queues();
        let db = Elacsym::of_node(node, settings);
        Ok(Self { db, counter })
    }

    async fn count(&self, work: impl Future<Output = Result<()>>) -> Result<StoreCounts> {
        let counts_before = self.counter.snapshot();
        work.await?;
        Ok(self.counter.snapshot() - counts_before)
    }
}

fn vector(id: u64) -> Vec<f32> {
    (1..=DIMS)
        .map(|dim| (((id + 1) * dim) as f32).sin())
        .collect()
}

fn upsert(ids: Range<u64>) -> Write {
    let document = |id: u64| {
        Document::new(id)
            .with("text", format!("word{id} of a note"))
            .with("vector", vector(id))
    };
    let write = Write::new().upsert(ids.map(document));
    write
        .declare("text", Attribute::text())
        .metric(DistanceMetric::EuclideanSquared)
}

fn expect(step: &str, expected: u64, found: u64) -> Result<()> {
    match expected == found {
        true => Ok(()),
        false => Err(unfit_error(format!(
            "{step}: expected {expected}, found {found}"
        ))),
    }
}

/// Lets several nodes write to one namespace at once. Errors: `Unavailable` if a write is lost or read late.
pub(super) async fn race_writers(settings: &Settings, node_parts: &Parts) -> Result<()> {
    let servers = (0..=WRITERS).map(|_| Server::start(settings, node_parts));
    let servers = servers.collect::<Result<Vec<_>>>()?;
    let reader = &servers[WRITERS as usize].db.namespace("race");
    let ends_at_ms = node_parts.clock.monotonic_ms() + RACING_MS_MAX;
    let write = async |(writer, server): (u64, &Server)| {
        let mut seqs = Vec::new();
        let ids = writer * WRITES_PER_WRITER..(writer + 1) * WRITES_PER_WRITER;
        for id in ids.take_while(|_| node_parts.clock.monotonic_ms() < ends_at_ms) {
            seqs.push(
                server
                    .db
                    .namespace("race")
                    .write(upsert(id..id + 1))
                    .await?
                    .seq,
            );
            let n_found = reader.get(id).await?.is_some().into();
            expect(
                "documents that another node reads after their write",
                1,
                n_found,
            )?;
        }
        Ok::<_, crate::error::Error>(seqs)
    };
    let seqs = try_join_all((0..WRITERS).zip(&servers).map(write)).await?;
    let n_writes = seqs.iter().map(Vec::len).sum::<usize>() as u64;
    let n_commits = BTreeSet::from_iter(seqs.into_iter().flatten()).len() as u64;
    expect("commits of racing writers", n_writes, n_commits)?;
    expect(
        "documents of racing writers",
        n_writes,
        reader.count(None).await?,
    )?;
    for server in servers {
        server.db.close().await;
    }
    println!("racing writers: {n_writes} writes of {WRITERS} nodes, none lost and none read late");
    Ok(())
}

/// Takes a namespace through its life, and checks each step from a node without caches. Errors: those of the step.
pub(super) async fn live_a_life(settings: &Settings, node_parts: &Parts) -> Result<()> {
    let server = Server::start(settings, node_parts)?;
    let (notes, branch) = (server.db.namespace("notes"), server.db.namespace("branch"));
    let check = async |step: &str, name: &str, n_documents: u64| {
        let cold = Server::start(settings, node_parts)?;
        let outcome = check_contents(&cold.db.namespace(name), n_documents).await;
        outcome.map_err(|error| error.within(&format!("after {step}")))
    };
    notes.write(upsert(0..DOCUMENTS)).await?;
    check("a write", "notes", DOCUMENTS).await?;
    notes.flush().await?;
    check("a flush", "notes", DOCUMENTS).await?;
    notes
        .write(upsert(DOCUMENTS / 2..DOCUMENTS).delete([0]))
        .await?;
    notes.compact().await?;
    check("a merge", "notes", DOCUMENTS - 1).await?;
    branch.branch_from("notes").await?;
    check("branching", "branch", DOCUMENTS - 1).await?;
    branch.purge().await?;
    notes.backups().create("first").await?;
    notes.write(Write::new().delete([1])).await?;
    notes.backups().restore("first").await?;
    check("a restore", "notes", DOCUMENTS - 1).await?;
    notes.erase(Filter::eq("id", 1)).await?;
    check("an erasure", "notes", DOCUMENTS - 2).await?;
    notes.purge().await?;
    expect(
        "namespaces after a deletion",
        0,
        server.db.list("notes").await?.len() as u64,
    )?;
    server.db.close().await;
    println!(
        "life of a namespace: write, flush, merge, branch, backup, restore, erasure and deletion all work"
    );
    Ok(())
}

async fn check_contents(namespace: &Namespace, n_documents: u64) -> Result<()> {
    expect("documents", n_documents, namespace.count(None).await?)?;
    let id = DOCUMENTS - 1;
    for query in [
        nearest("vector", &vector(id)),
        bm25("text", &format!("word{id}")),
    ] {
        let hits = namespace.query(query.limit(1)).await?;
        let n_right = hits
            .iter()
            .filter(|hit| *hit.id() == crate::types::DocId::Uint(id))
            .count();
        expect(
            "best hits that are the document searched for",
            1,
            n_right as u64,
        )?;
    }
    Ok(())
}

/// Counts the requests of writes and queries that come one at a time, and prints them for a million. Errors: theirs.
pub(super) async fn count_requests(settings: &Settings, node_parts: &Parts) -> Result<()> {
    let (writer, reader) = (
        Server::start(settings, node_parts)?,
        Server::start(settings, node_parts)?,
    );
    let namespace = writer.db.namespace("costs");
    namespace.write(upsert(0..DOCUMENTS)).await?;
    namespace.flush().await?;
    let writes = writer.count(async {
        for id in DOCUMENTS..DOCUMENTS + COUNTED_REQUESTS {
            namespace.write(upsert(id..id + 1)).await?;
        }
        namespace.flush().await
    });
    let writes = writes.await?;
    let query = async |n_queries: u64| {
        let namespace = reader.db.namespace("costs");
        for _ in 0..n_queries {
            namespace
                .query(nearest("vector", &vector(0)).limit(10).select_all())
                .await?;
        }
        Ok(())
    };
    let cold_query = reader.count(query(1)).await?;
    let warm_queries = reader.count(query(COUNTED_REQUESTS)).await?;
    println!(
        "{:<26}{:>12}{:>14}{:>10}",
        "requests for a million", "GET", "PUT and LIST", "price"
    );
    print_cost(
        "writes, with flushes",
        writes,
        COUNTED_REQUESTS,
        &settings.usage,
    );
    print_cost(
        "queries from the cache",
        warm_queries,
        COUNTED_REQUESTS,
        &settings.usage,
    );
    print_cost("queries on a new node", cold_query, 1, &settings.usage);
    if settings.usage.read_price.get() + settings.usage.write_price.get() == 0.0 {
        println!("  for prices, set `usage.read_price` and `usage.write_price`");
    }
    writer.db.close().await;
    reader.db.close().await;
    Ok(())
}

fn print_cost(label: &str, counts: StoreCounts, n_requests: u64, prices: &UsageSettings) {
    let [reads, writes] = [
        counts.get + counts.get_range,
        counts.create + counts.put + counts.list,
    ]
    .map(|count| count * 1_000_000 / n_requests);
    let price =
        (reads as f64 * prices.read_price.get() + writes as f64 * prices.write_price.get()) / 1e6;
    println!("  {label:<24}{reads:>12}{writes:>14}{price:>10.2}");
}
