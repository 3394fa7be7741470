//! The lookups that complete a search box before it runs: the other spellings of its words, and its stray words.

use std::sync::Arc;

use super::bind::PreparedSubquery;
use super::shards::root;
use super::source::Source;
use super::text::occurrences::{self, PartFunction};
use super::text::{typos, variants};
use crate::boxed;
use crate::error::Result;
use crate::query;
use crate::query::request::Subquery;
use crate::query::search::typos::Word;
use crate::query::search::{StoredSpellings, Translation};
use crate::query::tiers::{BoundTiers, WORDS_MAX, WordSets};

/// The outcome of looking up the words of a search.
pub(super) struct Lookups {
    spellings: StoredSpellings,
    /// The words that may be typos, with their document frequencies.
    words: Vec<(Word, u64)>,
    /// The score of a text of average length that has each word once; 0 if that is unknown.
    pub(super) ideal_score: f64,
}

/// Binds a search again, with the synonyms, variants and corrections of its words. Errors: as for a query. Cancel safe.
pub(super) async fn bind_with_spellings<'a>(
    source: &Source,
    subquery: &'a Subquery,
    mut prepared: PreparedSubquery<'a>,
) -> Result<(PreparedSubquery<'a>, Lookups)> {
    let schema = &source.schema;
    let compute = &source.context.compute;
    let mut spellings = StoredSpellings {
        thesaurus: source.thesaurus.clone(),
        ..StoredSpellings::default()
    };
    // The synonyms decide which words may be typos.
    if spellings.thesaurus.is_some() {
        prepared = PreparedSubquery::bind_with(subquery, schema, &spellings, compute).await?;
    }
    let Some(translation) = &prepared.translation else {
        return Ok((
            prepared,
            Lookups {
                spellings,
                words: Vec::new(),
                ideal_score: 0.0,
            },
        ));
    };
    let found = variants::find(source, &translation.typed_words).await?;
    spellings.variants = found.variants;
    spellings.is_catalogue = found.is_catalogue;
    let has_default_fields = matches!(subquery, Subquery::Search(query) if query.search.as_ref().is_some_and(|search| search.fields.is_empty()));
    if has_default_fields {
        spellings.short_attributes = found.short_attributes;
    }
    let mut words = translation.words.clone();
    // A word that is stored with accents or punctuation is no typo.
    words.retain(|word| !(spellings.variants.iter()).any(|variant| variant.spells(&word.text)));
    let words = typos::with_frequencies(source, words, found.frequencies).await?;
    // A typo may have a stem that documents have, as `tilte` does. In a few words it counts as a rare word with that frequency.
    let absent_words = words
        .iter()
        .filter(|(word, frequency)| *frequency == 0 && !word.is_short());
    let stem_frequency = |word: &Word| found.stem_frequencies.get(&word.text).copied().unwrap_or(0);
    let mut suspects: Vec<_> = absent_words
        .map(|(word, _)| (word, stem_frequency(word)))
        .collect();
    let n_long_words = translation
        .words
        .iter()
        .filter(|word| !word.is_short())
        .count();
    suspects.retain(|(_, frequency)| *frequency == 0 || n_long_words <= WORDS_MAX);
    spellings.corrections = typos::correct(source, &suspects).await?;
    if !spellings.variants.is_empty()
        || !spellings.corrections.is_empty()
        || !spellings.short_attributes.is_empty()
        || spellings.is_catalogue
    {
        prepared = PreparedSubquery::bind_with(subquery, schema, &spellings, compute).await?;
    }
    Ok((
        prepared,
        Lookups {
            spellings,
            words,
            ideal_score: found.ideal_score,
        },
    ))
}

/// A search that is bound once more.
pub(super) struct Retry<'a> {
    pub(super) prepared: PreparedSubquery<'a>,
    /// Whether its full matches lack some of the typed words.
    pub(super) has_strays: bool,
}

/// Binds a search that found no row with all its words once more, if it has a typo or a stray word.
///
/// Errors: as for a query. Cancel safe.
#[boxed]
pub(super) async fn bind_again<'a>(
    source: &Source,
    subquery: &'a Subquery,
    prepared: &PreparedSubquery<'a>,
    mut lookups: Lookups,
) -> Result<Option<Retry<'a>>> {
    let Some(translation) = &prepared.translation else {
        return Ok(None);
    };
    let mut spellings = lookups.spellings.clone();
    spellings.stray_words = find_stray_words(source, subquery, translation).await?;
    if spellings.stray_words != 0 {
        // A word that rows have beside the others is no typo.
        let is_stray = |word: &Word| translation.is_among(word, spellings.stray_words);
        lookups.words.retain(|(word, _)| is_stray(word));
    }
    if translation.has_several_plain_words()
        && let Some(prepared) =
            bind_with_rare_word_corrected(source, subquery, prepared, lookups).await?
    {
        return Ok(Some(Retry {
            prepared,
            has_strays: false,
        }));
    }
    if spellings.stray_words == 0 {
        return Ok(None);
    }
    let compute = &source.context.compute;
    Ok(Some(Retry {
        prepared: PreparedSubquery::bind_with(subquery, &source.schema, &spellings, compute)
            .await?,
        has_strays: true,
    }))
}

/// The plain words that no row has beside the others, with a bit for each.
async fn find_stray_words(
    source: &Source,
    subquery: &Subquery,
    translation: &Translation,
) -> Result<u8> {
    let tiers = translation.tiers_for(subquery.base());
    let Some(tiers) = tiers.filter(|tiers| tiers.may_have_strays()) else {
        return Ok(0);
    };
    let mut sets = WordSets::default();
    for member in source.members() {
        let tiers = BoundTiers::bind(tiers, &member.schema)?;
        // The search has loaded the terms in this detail.
        let detail = tiers.detail();
        let fields = tiers.fields.as_slice().into();
        let find: PartFunction<WordSets> =
            Arc::new(move |fields, rows| tiers.word_sets(fields, rows));
        for part_sets in occurrences::map_parts(member, fields, detail, find).await? {
            sets.add(part_sets);
        }
    }
    Ok(sets.strays(tiers))
}

/// Binds a search with a word corrected that spells another word, or is short. Only the words beside it show such a typo.
async fn bind_with_rare_word_corrected<'a>(
    source: &Source,
    subquery: &'a Subquery,
    prepared: &PreparedSubquery<'a>,
    lookups: Lookups,
) -> Result<Option<PreparedSubquery<'a>>> {
    let Lookups {
        mut spellings,
        words,
        ..
    } = lookups;
    let Some(correction) = typos::correct_rarest(source, &words).await? else {
        return Ok(None);
    };
    spellings.corrections.push(correction);
    let corrected = PreparedSubquery::bind_with(
        subquery,
        &source.schema,
        &spellings,
        &source.context.compute,
    )
    .await?;
    let has_seen_all_rows = prepared.bound.has_tiers() && prepared.bound.filter().is_none();
    let is_better = has_full_match(source, &corrected).await?
        && (has_seen_all_rows || !has_full_match(source, prepared).await?);
    Ok(is_better.then_some(corrected))
}

/// Whether a visible document has all plain words of a search, whatever the filter.
async fn has_full_match(source: &Source, prepared: &PreparedSubquery<'_>) -> Result<bool> {
    let Some((query, tiers)) = prepared
        .translation
        .as_ref()
        .and_then(|translation| translation.best_match_query())
    else {
        return Ok(false);
    };
    for member in source.members() {
        let bound = query::bind(&query, &member.schema)?.with_tiers(tiers, &member.schema)?;
        let ranking = root::rank(member, &query, &Arc::new(bound)).await?;
        if ranking.stats.n_full_matches > 0 {
            return Ok(true);
        }
    }
    Ok(false)
}
