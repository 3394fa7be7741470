//! Loads a segment's postings for text search, from its index or, failing that, from the documents.

use std::ops::Range;
use std::sync::Arc;

use arrow_array::RecordBatch;
use bytes::Bytes;
use futures::future::try_join;
use futures::stream::{self, StreamExt, TryStreamExt};

use super::reader::{OpenSegment, SegmentReader};
use crate::boxed;
use crate::error::{Error, Result};
use crate::filter::{BoundFilter, Phrase, RowMask};
use crate::format::segment::Footer;
use crate::index::{Corpus, Occurrences, Postings, Term, TextDetail, TextInMemory, TextIndex};
use crate::lsm::Segment;
use crate::store::cache::{Admission, Purpose};
use crate::text::{Analyzer, has_other_spelling};
use crate::types::{Analysis, AttrId};

/// Maximum leaves looked up, as each needs a bitmap. Larger filters are evaluated row by row.
const LEAVES_MAX: usize = 160;
/// Leaves whose postings are loaded concurrently.
const LEAF_CONCURRENCY: usize = 8;
/// Memory of a cached term beside its text, bytes.
const TERM_OVERHEAD_BYTES: u64 = 32;

/// A test of terms, which runs on the compute pool.
pub type TermTest = Arc<dyn Fn(&str) -> bool + Send + Sync>;

/// The terms to look up in a text attribute.
#[derive(Debug, Clone, Copy)]
pub struct TextQuery<'a> {
    /// The text attribute.
    pub attr: AttrId,
    /// The analyzer settings.
    pub analysis: &'a Analysis,
    /// Tokens, ascending.
    pub tokens: &'a Arc<[Box<str>]>,
    /// A token prefix to match as well.
    pub prefix: Option<&'a str>,
}

/// Whether the segment's text index can evaluate a token leaf.
pub fn is_indexed_token_leaf(segment: &Segment, footer: &Footer, leaf: &BoundFilter) -> bool {
    match leaf {
        BoundFilter::Tokens { attr, test } => {
            segment.serves_text(*attr, &test.analysis)
                && (test.ignores_positions()
                    || footer.text(*attr).is_none_or(|index| index.has_positions()))
        }
        _ => false,
    }
}

/// The token leaves that the segment's index can evaluate, with other phrases relaxed to token sets; empty if there are
/// too many.
fn leaves(segment: &Segment, footer: &Footer, filter: &BoundFilter) -> Vec<BoundFilter> {
    fn collect(
        is_indexed: &dyn Fn(&BoundFilter) -> bool,
        filter: &BoundFilter,
        leaves: &mut Vec<BoundFilter>,
    ) {
        match filter {
            BoundFilter::And(children) | BoundFilter::Or(children) => {
                children
                    .iter()
                    .for_each(|child| collect(is_indexed, child, leaves));
            }
            BoundFilter::Not(child) => collect(is_indexed, child, leaves),
            leaf if leaves.contains(leaf) => {}
            leaf if is_indexed(leaf) => leaves.push(leaf.clone()),
            BoundFilter::Tokens { attr, test } if !test.ignores_positions() => {
                let each_token_filter = BoundFilter::Tokens {
                    attr: *attr,
                    test: Arc::new(test.each()),
                };
                collect(is_indexed, &each_token_filter, leaves);
            }
            _ => {}
        }
    }
    let mut leaves = Vec::new();
    collect(
        &|leaf| is_indexed_token_leaf(segment, footer, leaf),
        filter,
        &mut leaves,
    );
    match leaves.len() {
        0..=LEAVES_MAX => leaves,
        _ => Vec::new(),
    }
}

fn total_bytes(pieces: &[(Range<u64>, Bytes)]) -> u64 {
    pieces.iter().map(|(_, bytes)| bytes.len() as u64).sum()
}

impl SegmentReader {
    /// Loads the postings of a query, in two round trips on a cold cache.
    ///
    /// If no index has the same analysis, reads all documents and builds one in memory.
    /// Errors: as `footer`, and from the cache. Cancel safe.
    pub async fn postings(&self, query: TextQuery<'_>) -> Result<Postings> {
        let TextQuery {
            attr,
            analysis,
            tokens,
            prefix,
        } = query;
        if !self.segment().serves_text(attr, analysis) {
            return self.postings_of_documents(query).await;
        }
        let files = self.open_cached().await?;
        let Some(index) = files.footer.text(attr) else {
            return Ok(Postings::none(files.footer.rows()));
        };
        let mut ranges = index.blocks(tokens, prefix);
        ranges.push(index.lengths());
        let mut index_pieces = self.index_pieces(&files, &ranges).await?;
        let lengths = index_pieces.pop().unwrap_or_default();
        let blocks: Vec<(Range<u64>, Bytes)> = ranges.into_iter().zip(index_pieces).collect();
        // A few tokens are looked up inline, but a prefix may expand to thousands.
        let weight = |term_blocks: &[(Range<u64>, Bytes)]| match prefix {
            None => 0,
            Some(_) => total_bytes(term_blocks),
        };
        let n_bytes = weight(&blocks);
        let find = {
            let (index, tokens) = (Arc::clone(index), Arc::clone(tokens));
            let prefix = prefix.map(str::to_owned);
            move || index.find(&tokens, prefix.as_deref(), &blocks)
        };
        let terms = self.run_sized(n_bytes, find).await?;
        let terms = terms.map_err(|error| self.with_index_context(error))?;
        let ranges = terms.lists();
        let index_pieces = self.index_pieces(&files, &ranges).await?;
        let lists: Vec<(Range<u64>, Bytes)> = ranges.into_iter().zip(index_pieces).collect();
        let n_bytes = weight(&lists);
        let index = Arc::clone(index);
        let open = move || Postings::open(&index, terms, &lists, lengths);
        let postings = self.run_sized(n_bytes, open).await?;
        postings.map_err(|error| self.with_index_context(error))
    }

    /// Like `postings`, using only the documents. Errors: as `columns`. Cancel safe.
    pub async fn postings_of_documents(&self, query: TextQuery<'_>) -> Result<Postings> {
        self.text_of_documents(query.attr, *query.analysis)
            .await?
            .postings(query.tokens, query.prefix)
    }

    /// Lists the terms of a text attribute that pass `keep` and start with one of `prefixes`, which are ascending and no prefixes
    /// of each other. Errors: as `postings`. Cancel safe.
    pub async fn terms(
        &self,
        attr: AttrId,
        prefixes: Arc<[String]>,
        keep: TermTest,
    ) -> Result<Vec<Box<str>>> {
        let files = self.open_cached().await?;
        let Some(index) = files.footer.text(attr).cloned() else {
            return Ok(Vec::new());
        };
        let ranges = index.blocks_with_prefixes(&prefixes);
        let index_pieces = self.index_pieces(&files, &ranges).await?;
        let blocks: Vec<(Range<u64>, Bytes)> = ranges.into_iter().zip(index_pieces).collect();
        let terms = self
            .run_sized(total_bytes(&blocks), move || {
                index.terms(&prefixes, &blocks, &*keep)
            })
            .await?;
        terms.map_err(|error| self.with_index_context(error))
    }

    /// Lists the terms with accents or punctuation that pass `keep`. The first call reads the whole dictionary, and caches all such
    /// terms. Errors: as `postings`. Cancel safe.
    pub async fn terms_with_other_spellings(
        &self,
        attr: AttrId,
        keep: TermTest,
    ) -> Result<Vec<Box<str>>> {
        let key: Arc<str> = format!("{}#{}/spellings", self.path(), attr.0).into();
        let terms = match self.cache().decoded::<Vec<Box<str>>>(&key) {
            Some(terms) => terms,
            None => {
                let (all, test) = (Arc::new([String::new()]), Arc::new(has_other_spelling));
                let terms = Arc::new(Box::pin(self.terms(attr, all, test)).await?);
                let n_bytes = terms
                    .iter()
                    .map(|term| term.len() as u64 + TERM_OVERHEAD_BYTES);
                self.cache()
                    .keep_decoded(&key, Arc::clone(&terms), n_bytes.sum());
                terms
            }
        };
        let n_bytes = terms.len() as u64 * TERM_OVERHEAD_BYTES;
        let select = move || terms.iter().filter(|term| keep(term)).cloned().collect();
        self.run_sized(n_bytes, select).await
    }

    /// Builds a text index from the documents, and caches it. Errors: as `columns`. Cancel safe.
    pub async fn text_of_documents(
        &self,
        attr: AttrId,
        analysis: Analysis,
    ) -> Result<Arc<TextInMemory>> {
        let documents = &self.segment().parquet.path;
        let key: Arc<str> = format!("{documents}#{}/{analysis:?}", attr.0).into();
        Ok(match self.cache().decoded::<TextInMemory>(&key) {
            Some(index) => index,
            None => {
                let attrs = [attr];
                let batches = self.columns(&attrs, false, None, &Purpose::Rows, Ok);
                let batches = batches.await?.map_ok(|read| read.batch);
                let batches: Vec<RecordBatch> = batches.try_collect().await?;
                let build = move || {
                    let mut analyzer = Analyzer::new(&analysis);
                    TextInMemory::of(&batches, attr, |texts, visit| {
                        analyzer.tokenize(texts, visit);
                    })
                };
                let index = Arc::new(self.run(build).await??);
                let n_bytes = index.memory_bytes();
                self.cache().keep_decoded(&key, Arc::clone(&index), n_bytes);
                index
            }
        })
    }

    /// Reads the dictionary blocks of some terms, and the field lengths if `with_lengths`.
    async fn term_blocks(
        &self,
        files: &OpenSegment,
        index: &TextIndex,
        (terms, detail): (&[Term], TextDetail),
        with_lengths: bool,
    ) -> Result<Vec<(Range<u64>, Bytes)>> {
        let mut ranges = index.term_blocks(terms, detail);
        ranges.extend(with_lengths.then(|| index.lengths()));
        let blocks = self.index_pieces(files, &ranges).await?;
        Ok(ranges.into_iter().zip(blocks).collect())
    }

    /// Counts rows as [`TextIndex::count`] does, in an index that serves the attribute. A later lookup of the terms in that `detail`
    /// finds their blocks cached, and with positions also the field lengths. Errors: as `postings`. Cancel safe.
    #[boxed]
    pub async fn count_terms(
        &self,
        attr: AttrId,
        terms: &[Term],
        detail: TextDetail,
    ) -> Result<Corpus> {
        let files = self.open_cached().await?;
        let Some(index) = files.footer.text(attr) else {
            return Ok(Corpus::default());
        };
        let with_lengths = detail == TextDetail::Positions;
        let mut blocks = self
            .term_blocks(&files, index, (terms, detail), with_lengths)
            .await?;
        blocks.truncate(blocks.len() - usize::from(with_lengths));
        index
            .count(terms, &blocks)
            .map_err(|error| self.with_index_context(error))
    }

    /// Loads the rows of some terms, and in that detail their positions if the index has any. With `needs_all`, loads none unless
    /// it has every term. The index must serve the attribute.
    ///
    /// Takes as many round trips as `postings`, and has its errors. Cancel safe.
    #[boxed]
    pub async fn occurrences(
        &self,
        attr: AttrId,
        terms: &[Term],
        detail: TextDetail,
        needs_all: bool,
    ) -> Result<Occurrences> {
        let files = self.open_cached().await?;
        let Some(index) = files.footer.text(attr).cloned() else {
            return Ok(Occurrences::none(files.footer.rows()));
        };
        let mut blocks = self
            .term_blocks(&files, &index, (terms, detail), true)
            .await?;
        let (_, lengths) = blocks.pop().unwrap_or_default();
        // A few tokens are looked up inline, but a prefix may expand to thousands.
        let has_prefix = terms.iter().any(|term| term.is_prefix);
        let n_bytes = if has_prefix { total_bytes(&blocks) } else { 0 };
        let (shared_index, terms) = (Arc::clone(&index), terms.to_vec());
        let found = self.run_sized(n_bytes, move || {
            shared_index.find_terms(&terms, detail, &blocks)
        });
        let found = found
            .await?
            .map_err(|error| self.with_index_context(error))?;
        if needs_all && !found.is_complete() {
            return Ok(Occurrences::none(files.footer.rows()));
        }
        let (pieces, spans) = (found.pieces(), found.spans());
        let (piece_bytes, span_bytes) = try_join(
            self.index_pieces(&files, &pieces),
            self.index_ranges(&files, &spans, Admission::Keep),
        )
        .await?;
        let loaded = pieces
            .into_iter()
            .zip(piece_bytes)
            .chain(spans.into_iter().zip(span_bytes))
            .collect();
        let occurrences = self.run_sized(n_bytes, move || found.open(&index, loaded, lengths));
        occurrences
            .await?
            .map_err(|error| self.with_index_context(error))
    }

    /// Finds the rows that have a phrase, in an index with positions.
    async fn phrase_rows(&self, query: TextQuery<'_>, phrase: Phrase) -> Result<RowMask> {
        let terms = Term::all(query.tokens, query.prefix);
        let occurrences = self
            .occurrences(query.attr, &terms, TextDetail::Positions, true)
            .await?;
        let n_bytes = (2 * occurrences.total_postings()).saturating_mul(phrase.cost());
        let rows = self.run_sized(n_bytes, move || occurrences.phrase_rows(&phrase));
        rows.await?.map_err(|error| self.with_index_context(error))
    }

    /// Returns each indexed token leaf with its matching rows. Errors: as `postings`. Cancel safe.
    pub(super) async fn evaluate_token_leaves(
        &self,
        footer: &Footer,
        filter: &BoundFilter,
    ) -> Result<Vec<(BoundFilter, RowMask)>> {
        let n_rows = footer.rows() as usize;
        let lookups = leaves(self.segment(), footer, filter)
            .into_iter()
            .map(|leaf| async move {
                let BoundFilter::Tokens { attr, test } = &leaf else {
                    return Err(Error::internal("a token leaf has no tokens"));
                };
                let (tokens, prefix) = test.terms();
                let query = TextQuery {
                    attr: *attr,
                    analysis: &test.analysis,
                    tokens: &tokens.into(),
                    prefix,
                };
                if let Some(phrase) = test.phrase() {
                    let rows = self.phrase_rows(query, phrase).await?;
                    return Ok((leaf, rows));
                }
                let postings = self.postings(query).await?;
                let (requires_all, n_bytes) = (test.requires_all(), postings.bytes_to_match());
                let match_rows = move || {
                    if postings.has_text() {
                        postings.matching(requires_all)
                    } else {
                        Ok(RowMask::none(n_rows))
                    }
                };
                let rows = self
                    .run_sized(n_bytes, match_rows)
                    .await?
                    .map_err(|error| self.with_index_context(error))?;
                Ok((leaf, rows))
            });
        stream::iter(lookups.collect::<Vec<_>>())
            .buffered(LEAF_CONCURRENCY)
            .try_collect()
            .await
    }
}
