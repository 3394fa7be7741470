//! The best points for each value at a path. A point with several values is in each of their groups.

use std::collections::{BTreeMap, BTreeSet};

use serde_json::{Value, json};

use super::Hit;
use super::stage::{Ranking, Search};
use crate::collection::{Collection, PAYLOAD};
use crate::error::{Error, Result};
use crate::field::Field;
use crate::filter::{at, not};
use crate::point::{PointId, has_id};
use crate::reads::{DEFAULT_LIMIT, Key};
use crate::rows::json::to_raw;
use crate::selection::{Selection, payload_of};
use crate::types::document::RawValue;
use crate::types::filter::{Filter, JsonTest};
use crate::types::json::JsonPath;

const DEFAULT_GROUP_SIZE: usize = 3;
/// Points of a search for each place in the result.
const POINTS_PER_PLACE: usize = 2;
/// Searches that may find no further group, as when the best points have only values that form none.
const IDLE_ROUNDS_MAX: usize = 32;

/// The groups so far, in the order of their best points.
#[derive(Default)]
struct Groups {
    path: JsonPath,
    limit: usize,
    size: usize,
    hits: Vec<(Key, Vec<Hit>)>,
    positions: BTreeMap<Key, usize>,
}

impl Groups {
    /// Adds points that come after all earlier ones.
    async fn add(&mut self, collection: &Collection, hits: Vec<Hit>) -> Result<()> {
        let mut groups = std::mem::take(self);
        let distribute = move || {
            groups.distribute(&hits);
            Ok(groups)
        };
        *self = collection.compute(distribute).await?;
        Ok(())
    }

    fn distribute(&mut self, hits: &[Hit]) {
        for hit in hits {
            let payload = payload_of(&hit.row);
            let keys = self
                .path
                .elements(&payload)
                .filter(|value| !value.is_boolean())
                .filter_map(Key::of);
            for key in BTreeSet::from_iter(keys) {
                if !self.positions.contains_key(&key) && self.hits.len() < self.limit {
                    self.positions.insert(key.clone(), self.hits.len());
                    self.hits.push((key.clone(), Vec::new()));
                }
                if let Some((_, members)) = self
                    .positions
                    .get(&key)
                    .map(|position| &mut self.hits[*position])
                    && members.len() < self.size
                {
                    members.push(hit.clone());
                }
            }
        }
    }

    /// The points of one search for groups.
    fn search_limit(&self) -> usize {
        self.limit
            .saturating_mul(self.size)
            .saturating_mul(POINTS_PER_PLACE)
    }

    fn keys(&self) -> Vec<RawValue> {
        self.hits
            .iter()
            .map(|(key, _)| to_raw(&key.to_json()))
            .collect()
    }
}

pub(super) async fn run(collection: &Collection, request: &Field<'_>) -> Result<Value> {
    let selection = Selection::parse(request, &collection.spaces, false)?;
    let mut groups = Groups {
        path: request.required("group_by")?.json_path()?,
        limit: request
            .optional("limit", Field::positive_count)?
            .unwrap_or(DEFAULT_LIMIT),
        size: request
            .optional("group_size", Field::positive_count)?
            .unwrap_or(DEFAULT_GROUP_SIZE),
        hits: Vec::new(),
        positions: BTreeMap::new(),
    };
    collection.check_length(groups.limit.saturating_mul(groups.size))?;
    let lookup = match request.get("with_lookup") {
        None => None,
        Some(lookup) => {
            let name = if lookup.value.is_string() {
                lookup.clone()
            } else {
                lookup.required("collection")?
            };
            let other = collection.open_other(&name).await?;
            Some((Selection::parse(&lookup, &other.spaces, true)?, other))
        }
    };
    let mut search = Search::parse(collection, request).await?;
    let mut attributes = selection.attributes();
    attributes.push(PAYLOAD.to_owned());
    // In the other rankings, a filter for a group would change the scores.
    let scores_each_point = !matches!(
        search.stage.ranking,
        Ranking::Random | Ranking::Diverse { .. } | Ranking::Fusion(_)
    );
    let mut stages = Vec::from_iter(&mut search.stage.earlier);
    while let Some(stage) = stages.pop() {
        let least = if scores_each_point {
            groups.search_limit()
        } else {
            0
        };
        stage.limit = stage
            .limit
            .saturating_mul(groups.size)
            .max(least)
            .min(collection.rows_max());
        stages.extend(&mut stage.earlier);
    }
    if scores_each_point {
        fill(collection, &search, &mut groups, &attributes).await?;
    } else {
        let has_key = not(at(&groups.path, JsonTest::Empty));
        let hits = search
            .run(collection, Some(has_key), collection.rows_max(), attributes)
            .await?;
        groups.add(collection, hits).await?;
    }
    let mut records = BTreeMap::new();
    if let Some((selection, other)) = lookup {
        let ids = Vec::from_iter(
            groups
                .hits
                .iter()
                .filter_map(|(key, _)| PointId::of(&key.to_json())),
        );
        let points = other.fetch(&ids, &selection.attributes()).await?;
        let record = move |(id, row)| (id, selection.record(&row));
        records = other
            .compute(move || Ok(points.into_iter().map(record).collect()))
            .await?;
        // The reply has a copy of each record.
        let n_bytes = other.memory.lock().held_bytes();
        collection.memory.lock().add(0, n_bytes)?;
    }
    let seq = collection.seq;
    let render = move |(key, hits): (Key, Vec<Hit>)| {
        let mut group = json!({"id": key.to_json()});
        group["hits"] = hits
            .iter()
            .map(|hit| hit.to_json(&selection, seq))
            .collect();
        if let Some(record) = PointId::of(&group["id"]).and_then(|id| records.get(&id)) {
            group["lookup"] = record.clone();
        }
        group
    };
    collection
        .compute(move || {
            Ok(Value::from_iter([(
                "groups",
                Value::from_iter(groups.hits.into_iter().map(render)),
            )]))
        })
        .await
}

/// Searches until there are enough groups, and then once more for each that may have further points.
async fn fill(
    collection: &Collection,
    search: &Search,
    groups: &mut Groups,
    attributes: &[String],
) -> Result<()> {
    let limit = groups.search_limit().min(collection.rows_max());
    let mut seen = Vec::new();
    let mut n_idle_rounds = 0;
    for round in 0.. {
        // This filter visits every distinct value, and the best points mostly have a key anyway.
        let has_new_key = (round > 0 || !search.stage.earlier.is_empty())
            .then(|| at(&groups.path, JsonTest::NoneOf(groups.keys())));
        let filter = Filter::both(has_new_key, (round > 0).then(|| not(has_id(&seen))));
        let hits = search
            .run(collection, filter, limit, attributes.to_vec())
            .await?;
        let n_earlier = groups.hits.len();
        let earlier = Vec::from_iter(groups.hits.iter().map(|(_, members)| members.len()));
        groups.add(collection, hits.clone()).await?;
        // This search has skipped points of the earlier groups.
        groups.hits[..n_earlier]
            .iter_mut()
            .zip(earlier)
            .for_each(|((_, members), n_members)| members.truncate(n_members));
        if round == 0 && hits.len() < limit {
            return Ok(());
        }
        if hits.len() < limit || groups.hits.len() == groups.limit {
            break;
        }
        n_idle_rounds += usize::from(groups.hits.len() == n_earlier);
        if n_idle_rounds == IDLE_ROUNDS_MAX {
            return Err(Error::invalid(
                "`group_by`: too many of the best points have values that form no group: expected texts or integers, so filter the others out",
            ));
        }
        seen.extend(
            hits.iter()
                .map(Hit::id)
                .take(crate::types::limits::QUERY_LIMIT_MAX.saturating_sub(seen.len())),
        );
    }
    let keys = groups.keys();
    for ((_, members), key) in groups
        .hits
        .iter_mut()
        .zip(keys)
        .filter(|((_, members), _)| members.len() < groups.size)
    {
        let filter = at(&groups.path, JsonTest::OneOf(vec![key]));
        let hits = search
            .run(collection, Some(filter), groups.size, attributes.to_vec())
            .await?;
        if hits.len() > members.len() {
            *members = hits;
        }
    }
    Ok(())
}
