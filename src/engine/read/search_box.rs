//! The lookups that complete a search box before it runs: the other spellings of its words, and the tiers of its rows.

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
use crate::query::search::StoredSpellings;
use crate::query::search::tiers::{Tiers, Windows};

/// Binds a search again, with the synonyms, variants and corrections of its words. Errors: as for a query. Cancel safe.
pub(super) async fn bind_with_spellings<'a>(
    source: &Source,
    subquery: &'a Subquery,
    mut prepared: PreparedSubquery<'a>,
) -> Result<PreparedSubquery<'a>> {
    let mut spellings = StoredSpellings {
        thesaurus: source.thesaurus.clone(),
        ..StoredSpellings::default()
    };
    // The synonyms decide which words may be typos.
    if spellings.thesaurus.is_some() {
        prepared = PreparedSubquery::bind(subquery, &source.schema, &spellings)?;
    }
    let Some(translation) = &prepared.translation else {
        return Ok(prepared);
    };
    spellings.variants = variants::find(source, &translation.typed_words).await?;
    let mut words = translation.words.clone();
    // A word that is stored with accents or punctuation is no typo.
    words.retain(|word| !(spellings.variants.iter()).any(|variant| variant.spells(&word.text)));
    spellings.corrections = typos::correct(source, &words).await?;
    if spellings.variants.is_empty() && spellings.corrections.is_empty() {
        return Ok(prepared);
    }
    PreparedSubquery::bind(subquery, &source.schema, &spellings)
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
    let mut windows = Windows {
        exact: find_rows(source, tiers.exact_window(query)).await?,
        ..Windows::default()
    };
    if let Some(window) = tiers.inexact_window(query, &windows.exact) {
        windows.inexact = find_rows(source, window).await?;
    }
    if windows.is_empty() {
        return Ok(None);
    }
    let mut reads = Vec::new();
    for text_query in tiers.text_queries(query) {
        reads.push(find_rows(source, text_query));
    }
    windows.read = try_join_all(reads).await?.into_iter().flatten().collect();
    if let Some(text_query) = tiers.spread_text_query(query, &windows) {
        windows.read = find_rows(source, text_query).await?;
    }
    let best_rows = match windows.can_fill(query) {
        true => Vec::new(),
        false => find_rows(source, Tiers::without_tiers(query)).await?,
    };
    let (tiers, query, schema) = (tiers.clone(), query.clone(), Arc::clone(&source.schema));
    let bind = move || query::bind(&tiers.apply(&query, &schema, &windows, &best_rows), &schema);
    let bound = source.compute.run(bind).await??;
    Ok(Some(BoundSubquery::Rows(Arc::new(bound))))
}

async fn find_rows(source: &Source, query: Query) -> Result<Vec<Row>> {
    let bound = Arc::new(query::bind(&query, &source.schema)?);
    Ok(search::run(source, &bound).await?.result)
}
