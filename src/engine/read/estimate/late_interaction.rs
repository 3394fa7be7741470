//! The distances of a search by a list of vectors: each of the query's is compared with each stored one of the scored rows.

use arrow_array::cast::AsArray;

use super::live_rows;
use crate::namespace::View;
use crate::query::late_interaction::LateInteraction;
use crate::query::request::Subquery;
use crate::read::bind::PreparedSubquery;
use crate::rows;
use crate::types::{AttrId, NamespaceSchema};

/// The distances of a subquery whose filter keeps `n_matches` rows; 0 if it ranks otherwise.
pub(super) fn n_distances(
    view: &View,
    schema: &NamespaceSchema,
    prepared: &PreparedSubquery<'_>,
    n_matches: f64,
) -> u64 {
    let Subquery::Rows(query) = &*prepared.plain else {
        return 0;
    };
    let Ok(Some(ranking)) = LateInteraction::bind(query, schema) else {
        return 0;
    };
    let first_pass = prepared.first_pass.as_ref();
    let n_scored = first_pass.map_or(n_matches, |query| n_matches.min(query.limit as f64));
    let share = n_scored / live_rows(view).max(1) as f64;
    ranking.n_distances(share * list_bytes(view, ranking.attribute())) as u64
}

/// The bytes of all lists. In segments their documents stand in for them: the compressed size of a column bounds nothing.
fn list_bytes(view: &View, attribute: AttrId) -> f64 {
    let in_tail = view.tail.chunks.iter().filter_map(|chunk| {
        let lists = rows::column(chunk.rows(), attribute)?.as_binary_opt::<i32>()?;
        let offsets = lists.value_offsets();
        Some(f64::from(offsets.last()? - offsets.first()?))
    });
    let in_segments = view
        .state
        .segments
        .iter()
        .map(|segment| segment.live_bytes() as f64);
    in_tail.chain(in_segments).sum()
}
