//! The distance matrix: the nearest neighbours of each point of a random sample, within that sample.

use serde_json::{Value, json};

use super::stage::{Ranking, Search, Stage};
use crate::collection::Collection;
use crate::error::Result;
use crate::field::Field;
use crate::point::has_id;
use crate::reads::DEFAULT_LIMIT;
use crate::types::filter::Filter;
use crate::vector::{Vector, float_json};

/// Each point of a sample takes a search of its own.
const SAMPLE_MAX: usize = 2_000;
const DEFAULT_NEIGHBOURS: usize = 3;

/// The form of the reply.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Matrix {
    /// Two ids and a score for each entry.
    Pairs,
    /// The ids, and the rows, columns and scores of the entries as lists.
    Offsets,
}

fn search(ranking: Ranking, filter: Option<Filter>) -> Search {
    let stage = Stage {
        earlier: Vec::new(),
        ranking,
        filter,
        threshold: None,
        limit: 0,
        is_exact: true,
    };
    Search { stage }
}

impl Matrix {
    pub(crate) async fn run(self, collection: &Collection, request: &Field<'_>) -> Result<Value> {
        request.refuse_shards()?;
        let space =
            collection.space(request.optional("using", Field::text)?.unwrap_or_default())?;
        let sample_size = |field: &Field<'_>| match field.count()? {
            size @ 2..=SAMPLE_MAX => Ok(size),
            size => Err(field.out_of_range(format_args!(
                "value {size} invalid, must be from 2 to {SAMPLE_MAX}"
            ))),
        };
        let n_points = request
            .optional("sample", sample_size)?
            .unwrap_or(DEFAULT_LIMIT);
        let limit = request
            .optional("limit", Field::positive_count)?
            .unwrap_or(DEFAULT_NEIGHBOURS);
        let has_vector = Filter::Present {
            attribute: space.attribute.clone(),
        };
        let sample = search(Ranking::Random, Some(has_vector));
        let mut points = sample
            .run(
                collection,
                collection.filter(request, "filter")?,
                n_points,
                vec![space.attribute.clone()],
            )
            .await?;
        if points.len() < 2 {
            points.clear();
        }
        points.sort_by_key(|point| point.id());
        let ids = Vec::from_iter(points.iter().map(|point| point.id()));
        let mut entries = Vec::new();
        for (row, point) in points.iter().enumerate() {
            let Some(vector) = point
                .row
                .attribute(&space.attribute)
                .and_then(Vector::stored)
            else {
                continue;
            };
            let others = has_id(ids.iter().filter(|id| **id != ids[row]));
            let nearest = search(Ranking::Nearest(space.clone(), vector), Some(others));
            for hit in nearest
                .run(collection, None, limit.min(ids.len()), Vec::new())
                .await?
            {
                entries.extend(
                    ids.binary_search(&hit.id())
                        .ok()
                        .map(|column| (row, column, float_json(hit.score as f32))),
                );
            }
        }
        let ids = Vec::from_iter(ids.iter().map(|id| id.to_json()));
        if self == Self::Pairs {
            let pairs = entries.into_iter().map(
                |(row, column, score)| json!({"a": ids[row], "b": ids[column], "score": score}),
            );
            return Ok(json!({"pairs": Value::from_iter(pairs)}));
        }
        let (rows, columns, scores): (Vec<_>, Vec<_>, Vec<_>) = entries.into_iter().collect();
        Ok(json!({"offsets_row": rows, "offsets_col": columns, "scores": scores, "ids": ids}))
    }
}
