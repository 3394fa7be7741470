//! The lookups that complete a search box before it runs: the variants and corrections of its words, and the tiers of its rows.

use std::sync::Arc;

use futures::future::try_join_all;

use super::bind::{BoundSubquery, PreparedSubquery};
use super::search;
use super::source::Source;
use super::text::{typos, variants};
use crate::boxed;
use crate::error::Result;
use crate::query;
use crate::query::reply::Row;
use crate::query::request::{Query, RankBy, Subquery};
use crate::query::search::tiers::Tiers;
use crate::query::search::{StoredSpellings, Translation};

/// Looks up the other ways in which documents write the words of a search. Errors: as for a query. Cancel safe.
#[boxed]
pub(super) async fn find_spellings(
    source: &Source,
    translation: &Translation,
) -> Result<StoredSpellings> {
    let variants = variants::find(source, &translation.typed_words).await?;
    let mut words = translation.words.clone();
    // A word that is stored with accents or punctuation is no typo.
    words.retain(|word| !variants.iter().any(|variant| variant.spells(&word.text)));
    Ok(StoredSpellings {
        corrections: typos::correct(source, &words).await?,
        variants,
    })
}

/// Binds a search with the tiers of its rows; `None` if it needs none. `base` is the subquery before its search box was applied.
///
/// Errors: as for a query. Cancel safe.
#[boxed]
pub(super) async fn bind_with_tiers(
    source: &Source,
    base: &Subquery,
    prepared: &PreparedSubquery<'_>,
) -> Result<Option<BoundSubquery>> {
    let tiers = (prepared.translation.as_ref()).and_then(|translation| translation.tiers.as_ref());
    let (Some(tiers), Subquery::Rows(base), Subquery::Rows(query)) =
        (tiers, base, &*prepared.plain)
    else {
        return Ok(None);
    };
    if base.rank_by != RankBy::Id || !matches!(query.rank_by, RankBy::Score(_)) {
        return Ok(None);
    }
    let mut searches = Vec::new();
    for window in tiers.windows(query) {
        searches.push(find_rows(source, window));
    }
    let window: Vec<Row> = try_join_all(searches)
        .await?
        .into_iter()
        .flatten()
        .collect();
    if window.is_empty() {
        return Ok(None);
    }
    let best_rows = find_rows(source, Tiers::without_tiers(query)).await?;
    let (tiers, query, schema) = (tiers.clone(), query.clone(), Arc::clone(&source.schema));
    let bind = move || query::bind(&tiers.apply(&query, &schema, &window, &best_rows), &schema);
    let bound = source.compute.run(bind).await??;
    Ok(Some(BoundSubquery::Rows(Arc::new(bound))))
}

async fn find_rows(source: &Source, query: Query) -> Result<Vec<Row>> {
    let bound = Arc::new(query::bind(&query, &source.schema)?);
    Ok(search::run(source, &bound).await?.result)
}
