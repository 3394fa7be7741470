//! The lookups that complete a search box before it runs: the other spellings of its words, and the tiers of its rows.

use std::sync::Arc;

use futures::future::try_join_all;

use super::bind::{BoundSubquery, PreparedSubquery};
use super::shards::root;
use super::source::Source;
use super::text::{typos, variants};
use crate::boxed;
use crate::error::Result;
use crate::query;
use crate::query::reply::Row;
use crate::query::request::{Query, RankBy, Subquery};
use crate::query::search::StoredSpellings;
use crate::query::search::tiers::{Tiers, Windows};
use crate::query::search::variants::TypedWord;

/// Binds a search again, with the synonyms, variants and corrections of its words. Errors: as for a query. Cancel safe.
pub(super) async fn bind_with_spellings<'a>(
    source: &Source,
    subquery: &'a Subquery,
    mut prepared: PreparedSubquery<'a>,
) -> Result<PreparedSubquery<'a>> {
    let (schema, compute) = (&source.schema, &source.compute);
    let mut spellings = StoredSpellings {
        thesaurus: source.thesaurus.clone(),
        ..StoredSpellings::default()
    };
    // The synonyms decide which words may be typos.
    if spellings.thesaurus.is_some() {
        prepared = PreparedSubquery::bind_with(subquery, schema, &spellings, compute).await?;
    }
    let Some(translation) = &prepared.translation else {
        return Ok(prepared);
    };
    let found = variants::find(source, &translation.typed_words).await?;
    spellings.variants = found.variants;
    let mut words = translation.words.clone();
    // A word that is stored with accents or punctuation is no typo.
    words.retain(|word| !(spellings.variants.iter()).any(|variant| variant.spells(&word.text)));
    let frequencies = typos::frequencies(source, &words).await?;
    let words = Vec::from_iter(words.iter().zip(frequencies));
    spellings.corrections = typos::correct(source, &words).await?;
    if !spellings.variants.is_empty() || !spellings.corrections.is_empty() {
        prepared = PreparedSubquery::bind_with(subquery, schema, &spellings, compute).await?;
    }
    drop_absent_words(&mut prepared, &found.absent_words);
    // A typo may spell another word. Only the words beside it show that.
    if !words.is_empty()
        && has_no_full_match(source, &prepared).await?
        && let Some(correction) = typos::correct_rarest(source, &words).await?
    {
        spellings.corrections.push(correction);
        let mut corrected =
            PreparedSubquery::bind_with(subquery, schema, &spellings, compute).await?;
        drop_absent_words(&mut corrected, &found.absent_words);
        if !has_no_full_match(source, &corrected).await? {
            return Ok(corrected);
        }
    }
    Ok(prepared)
}

fn tiers_of<'a>(prepared: &'a PreparedSubquery<'_>) -> Option<&'a Tiers> {
    prepared.translation.as_ref()?.tiers.as_ref()
}

fn drop_absent_words(prepared: &mut PreparedSubquery<'_>, absent_words: &[TypedWord]) {
    if let Some(translation) = &mut prepared.translation
        && let Some(tiers) = &mut translation.tiers
    {
        tiers.drop_absent_words(absent_words);
    }
}

/// Whether a search has several plain words, and no visible document has them all.
async fn has_no_full_match(source: &Source, prepared: &PreparedSubquery<'_>) -> Result<bool> {
    match tiers_of(prepared).and_then(Tiers::full_match_query) {
        Some(query) => Ok(find_rows(source, query).await?.is_empty()),
        None => Ok(false),
    }
}

/// Binds a search with the tiers of its rows; `None` if it needs none. `base` is the subquery before its search box was applied.
///
/// Errors: as for a query. Cancel safe.
#[boxed]
pub(super) async fn bind_with_tiers(
    source: &Source,
    base: &Subquery,
    prepared: &PreparedSubquery<'_>,
) -> Result<Option<(Query, BoundSubquery)>> {
    let (Some(tiers), Subquery::Rows(base), Subquery::Rows(query)) =
        (tiers_of(prepared), base, &*prepared.plain)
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
    windows.read = find_all_rows(source, tiers.text_queries(query)).await?;
    if let Some(text_query) = tiers.spread_text_query(query, &windows) {
        windows.read.extend(find_rows(source, text_query).await?);
        let queries = tiers.remainder_queries(query, &source.schema, &windows);
        windows.by_remainder = find_all_rows(source, queries).await?;
    }
    let best_rows = match windows.can_fill(query) {
        true => Vec::new(),
        false => find_rows(source, Tiers::without_tiers(query)).await?,
    };
    let (tiers, query, schema) = (tiers.clone(), query.clone(), Arc::clone(&source.schema));
    let bind = move || {
        let query = tiers.apply(&query, &schema, &windows, &best_rows);
        let bound = BoundSubquery::Rows(Arc::new(query::bind(&query, &schema)?));
        Ok(Some((query, bound)))
    };
    source.compute.run(bind).await?
}

async fn find_all_rows(source: &Source, queries: Vec<Query>) -> Result<Vec<Row>> {
    let mut reads = Vec::new();
    for query in queries {
        reads.push(find_rows(source, query));
    }
    Ok(try_join_all(reads).await?.into_iter().flatten().collect())
}

async fn find_rows(source: &Source, query: Query) -> Result<Vec<Row>> {
    let bound = Arc::new(query::bind(&query, &source.schema)?);
    Ok(root::find_rows(source, &query, &bound).await?.result)
}
