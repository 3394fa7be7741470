//! Copies a collection from a Qdrant server: its vectors' settings, payload indexes and points.
//!
//! The position of an unfinished copy is in the metadata of the target, so that it is lost or restored together with the points.

mod source;

use std::collections::BTreeMap;

use elacsym_client::Collection;
use serde_json::{Value, json};

pub(super) use self::source::Source;
use super::arguments::ImportArgs;
use super::context::Context;
use super::events::{CopyReport, Event, RunningWork, Work};
use super::flags;
use crate::error::{Code, Error, ErrorKind, Result};
use crate::runtime::SystemClock;
use crate::types::{Clock, NamespaceName};

/// The key of the metadata with the source and the next id.
const POSITION_KEY: &str = "elacsym.import";
/// A page is sized to have about this many bytes.
const PAGE_BYTES: usize = 4 << 20;
const FIRST_PAGE_POINTS: usize = 16;
const PAGE_POINTS_MAX: usize = 2_000;
/// Each save is a commit, and copying a few pages again does no harm.
const PAGES_PER_SAVE: u64 = 4;

/// The collection that receives the copy.
struct Target(Collection);

impl Target {
    async fn describe(&self) -> Result<Option<Value>> {
        match self.0.exists().await {
            Ok(true) => self.0.describe().await.map(Some),
            Err(error) if error.kind() == ErrorKind::NotFound => Err(Error::invalid(
                "the server at --url does not serve Qdrant's API there: start it with --qdrant, and name its own port, which is 3000 by default",
            )),
            outcome => outcome.map(|_| None),
        }
    }

    async fn save(&self, position: Value) -> Result<()> {
        let change = json!({"metadata": {POSITION_KEY: position}});
        self.0.configure(&change).await
    }

    /// Creates the payload indexes. Errors: `InvalidRequest` for one that would match other words, unless it may be left out.
    async fn create_indexes(&self, description: &Value, context: Context<'_>) -> Result<()> {
        for (path, index) in description["payload_schema"]
            .as_object()
            .into_iter()
            .flatten()
        {
            let schema = if index["params"].is_object() {
                &index["params"]
            } else {
                &index["data_type"]
            };
            let request = json!({"field_name": path, "field_schema": schema});
            match self.0.create_index(&request).await {
                Err(error) if error.kind() == ErrorKind::InvalidRequest => {
                    let problem = format!("the index of {path:?}: {}", error.message());
                    if context.args.on_error != "skip" {
                        return Err(Error::invalid(format!(
                            "{problem}; --on-error skip copies without this index"
                        )));
                    }
                    context.note(&format!("left out {problem}"));
                }
                outcome => outcome?,
            }
        }
        Ok(())
    }
}

/// The settings that decide the scores, by the name of each vector.
fn spaces(description: &Value) -> BTreeMap<&str, String> {
    let params = &description["config"]["params"];
    let named = |section: &str| {
        params[section]
            .as_object()
            .into_iter()
            .flatten()
            .map(|(name, space)| (name.as_str(), space))
    };
    let dense = match params["vectors"]["size"] {
        Value::Number(_) => vec![("", &params["vectors"])],
        _ => named("vectors").collect(),
    };
    let dense = dense.into_iter().map(|(name, space)| {
        let form = if space["multivector_config"].is_object() {
            "lists of "
        } else {
            ""
        };
        (
            name,
            format!(
                "{form}{} {}",
                space["size"],
                space["distance"].as_str().unwrap_or_default()
            ),
        )
    });
    let sparse = named("sparse_vectors").map(|(name, space)| {
        (
            name,
            if space["modifier"] == "idf" {
                "sparse with idf"
            } else {
                "sparse"
            }
            .to_owned(),
        )
    });
    dense.chain(sparse).collect()
}

fn check_flags(args: &ImportArgs) -> Result<()> {
    flags::check_effects(args, &[], false)?;
    let flags = [
        ("--watch", args.documents.watch),
        ("--git", args.documents.git),
        ("--schema", args.schema.is_some()),
        ("--distance-metric", args.distance_metric.is_some()),
        ("--ttl-seconds", args.ttl_seconds.is_some()),
    ];
    match flags.into_iter().find(|(_, is_given)| *is_given) {
        Some((flag, _)) => Err(Error::invalid(format!(
            "{flag} does not apply to the copy of a collection: leave it out"
        ))),
        None if ["abort", "skip"].contains(&args.on_error.as_str()) => Ok(()),
        None => Err(Error::invalid(format!(
            "--on-error: expected abort or skip, found `{}`",
            args.on_error
        ))),
    }
}

/// Copies or resumes. Errors: those of either server; `InvalidRequest` if the target has other vectors.
pub(super) async fn copy(
    context: Context<'_>,
    source: &Source,
    name: &NamespaceName,
) -> Result<()> {
    let Context {
        args,
        client,
        observer,
        ..
    } = context;
    check_flags(args)?;
    let label = &source.label;
    let target = Target(client.with_retries().collection(name));
    let (description, _) = source.call("", None).await?;
    let config = &description["config"];
    if config["params"]["sharding_method"] == "custom" {
        return Err(Error::invalid(format!(
            "`{label}` has shard keys, which Elacsym lacks: copy each shard with a client, and put its key into the payload"
        )));
    }
    let stored = target.describe().await?;
    if let Some(own_spaces) = stored
        .as_ref()
        .map(spaces)
        .filter(|own_spaces| *own_spaces != spaces(&description))
    {
        return Err(Error::invalid(format!(
            "`{name}` has the vectors {own_spaces:?}, and `{label}` has {:?}: copy to another name",
            spaces(&description)
        )));
    }
    if args.dry_run {
        let preview = json!({"points": description["points_count"], "vectors": spaces(&description), "payload_schema": description["payload_schema"]});
        observer.tell(Event::CollectionPreviewed(&preview));
        return Ok(());
    }
    if stored.is_none() {
        let mut metadata = config["metadata"].clone();
        if let Some(entries) = metadata.as_object_mut() {
            entries.remove(POSITION_KEY);
        }
        let settings = json!({"vectors": config["params"]["vectors"], "sparse_vectors": config["params"]["sparse_vectors"], "metadata": metadata});
        target.0.create(&settings).await?;
    }
    target.create_indexes(&description, context).await?;
    let position = stored
        .as_ref()
        .map(|stored| &stored["config"]["metadata"][POSITION_KEY])
        .filter(|position| position["source"] == **label);
    let n_earlier = position
        .and_then(|position| position["points"].as_u64())
        .unwrap_or_default();
    if n_earlier > 0 {
        context.note(&format!("resuming after {n_earlier} points"));
    }
    let clock = SystemClock::new();
    let began_us = clock.monotonic_us();
    let work = Work::Points(description["points_count"].as_u64().unwrap_or_default());
    let work = RunningWork::begin(observer, work);
    work.update(n_earlier, 0);
    let next = position.map_or(Value::Null, |position| position["next"].clone());
    let n_points = copy_points(source, &target, next, n_earlier, work).await?;
    target.save(Value::Null).await?;
    observer.tell(Event::CollectionCopied(&CopyReport {
        label,
        name,
        n_points,
        n_earlier,
        seconds: clock.seconds_since(began_us),
    }));
    let (count, _) = source
        .call("/points/count", Some(&json!({"exact": true})))
        .await?;
    let own_count = target.0.describe().await?["points_count"].take();
    if count["count"] != own_count {
        context.note(&format!(
            "`{name}` has {own_count} points, and the source now has {}: stop its writers, and copy it to a new name",
            count["count"]
        ));
    }
    Ok(())
}

/// Copies the points from the id `next` on, after `n_copied` earlier ones. Returns the number of all.
async fn copy_points(
    source: &Source,
    target: &Target,
    mut next: Value,
    mut n_copied: u64,
    work: RunningWork,
) -> Result<u64> {
    let (mut limit, mut limit_max, mut n_pages) = (FIRST_PAGE_POINTS, PAGE_POINTS_MAX, 0);
    loop {
        let request =
            json!({"offset": next, "limit": limit, "with_payload": true, "with_vector": true});
        let (mut page, n_bytes) = match source.call("/points/scroll", Some(&request)).await {
            // Strict mode limits the points of a page.
            Err(error)
                if limit > 1
                    && matches!(
                        error.kind(),
                        ErrorKind::InvalidRequest | ErrorKind::TooLarge
                    ) =>
            {
                limit /= 2;
                limit_max = limit;
                continue;
            }
            outcome => outcome?,
        };
        let Value::Array(mut points) = page["points"].take() else {
            return Err(Error::invalid(format!(
                "`{}`: expected a page of points, found another reply",
                source.label
            )));
        };
        for point in points
            .iter_mut()
            .filter(|point| point.is_object() && point["vector"].is_null())
        {
            point["vector"] = json!({});
        }
        let n_points = points.len();
        if n_points > 0 {
            let upsert = Value::from_iter([("points", points)]);
            match target.0.upsert(&upsert).await {
                // A quota or a limit may allow fewer points. Otherwise this finds the point that cannot be stored.
                Err(error)
                    if n_points > 1
                        && (error.code() == Code::QuotaExceeded
                            || error.kind() == ErrorKind::InvalidRequest) =>
                {
                    limit = n_points / 2;
                    limit_max = limit;
                    continue;
                }
                Err(error) => {
                    return Err(error.within(&format!(
                        "the copy stopped at point {}, where the same command resumes it",
                        upsert["points"][0]["id"]
                    )));
                }
                Ok(()) => n_copied += n_points as u64,
            }
        }
        work.update(n_copied, 0);
        let start = std::mem::replace(&mut next, page["next_page_offset"].take());
        if next.is_null() {
            return Ok(n_copied);
        }
        if next == start {
            return Err(Error::invalid(format!(
                "`{}`: expected the next page, found the same again",
                source.label
            )));
        }
        n_pages += 1;
        if n_pages % PAGES_PER_SAVE == 0 {
            target
                .save(json!({"source": source.label, "next": next, "points": n_copied}))
                .await?;
        }
        limit = (n_points * PAGE_BYTES / n_bytes.max(1))
            .min(4 * limit)
            .clamp(1, limit_max);
    }
}
