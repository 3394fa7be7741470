//! Looks up the terms of a text attribute, in the tail and all segments.

use std::collections::BTreeMap;
use std::sync::Arc;

use futures::future;
use futures::stream::{self, StreamExt, TryStreamExt};

use super::postings::read_postings;
use crate::boxed;
use crate::error::{Error, Result};
use crate::index::{Corpus, Term, TextDetail};
use crate::namespace::{ChunkText, SEGMENT_CONCURRENCY, with_segment_context};
use crate::query::score::TextClause;
use crate::read::scan::chunks::live_in_chunk;
use crate::read::source::{Part, Source};
use crate::segment::TermTest;
use crate::store::StoreKind;
use crate::text::QueryTokens;
use crate::types::{AttrId, FullText};

/// The document frequencies of some tokens, by attribute.
pub(in crate::read) type Frequencies = BTreeMap<String, BTreeMap<Box<str>, u64>>;

/// The terms of one attribute, in all namespaces of a source. Every call is cancel safe, and fails with the errors of the readers,
/// naming the segment.
pub(super) struct Vocabulary<'a>(Vec<MemberTerms<'a>>);

/// The same in one namespace.
#[derive(Clone, Copy)]
struct MemberTerms<'a> {
    source: &'a Source,
    attr: AttrId,
    settings: FullText,
    detail: TextDetail,
    counts_hidden_rows: bool,
}

impl<'a> Vocabulary<'a> {
    /// Errors: `Internal` if the attribute has no full-text search.
    pub(super) fn new(source: &'a Source, name: &str) -> Result<Self> {
        let members = source
            .members()
            .map(|member| MemberTerms::new(member, name));
        members.collect::<Result<_>>().map(Self)
    }

    /// Makes its counts also fetch what a search needs to find the positions of those terms.
    pub(super) fn before_search(mut self) -> Self {
        (self.0.iter_mut()).for_each(|member| member.detail = TextDetail::Positions);
        self
    }

    /// Makes its counts upper bounds, which take no posting lists.
    pub(super) fn with_hidden_rows(mut self) -> Self {
        (self.0.iter_mut()).for_each(|member| member.counts_hidden_rows = true);
        self
    }

    /// Counts the visible documents that contain each of the ascending, distinct `tokens`.
    pub(super) async fn frequencies(&self, tokens: Vec<Box<str>>) -> Result<Corpus> {
        let n_tokens = tokens.len();
        let mut corpus = self.count(QueryTokens::of(tokens)).await?;
        corpus.having.resize(n_tokens, 0);
        Ok(corpus)
    }

    /// Whether a visible document has a term that begins with `prefix`.
    pub(super) async fn has_prefix(&self, prefix: &str) -> Result<bool> {
        let tokens = QueryTokens {
            tokens: Vec::new(),
            prefix: Some((0, prefix.into())),
        };
        Ok(self
            .count(tokens)
            .await?
            .having
            .iter()
            .any(|count| *count > 0))
    }

    async fn count(&self, tokens: QueryTokens) -> Result<Corpus> {
        let mut counts = Vec::new();
        for member in &self.0 {
            counts.push(member.count(tokens.clone()));
        }
        let mut sum = Corpus::default();
        (future::try_join_all(counts).await?.iter()).for_each(|corpus| sum.add(corpus));
        Ok(sum)
    }

    /// The number of terms in the dictionaries of all segments.
    pub(super) async fn size(&self) -> Result<u64> {
        let mut sizes = Vec::new();
        for member in &self.0 {
            sizes.push(member.size());
        }
        Ok(future::try_join_all(sizes).await?.into_iter().sum())
    }

    /// The terms that begin with one of `prefixes` and pass `keep`, also those of hidden documents, some more than once.
    pub(super) async fn terms(
        &self,
        mut prefixes: Vec<String>,
        keep: impl Fn(&str) -> bool + Send + Sync + 'static,
    ) -> Result<Vec<Box<str>>> {
        prefixes.sort_unstable();
        prefixes.dedup_by(|later, earlier| later.starts_with(earlier.as_str()));
        self.scan(Some(prefixes.into()), Arc::new(keep)).await
    }

    /// Like [`Self::terms`], for those with accents or punctuation, of which each segment caches a list.
    pub(super) async fn terms_with_other_spellings(
        &self,
        keep: impl Fn(&str) -> bool + Send + Sync + 'static,
    ) -> Result<Vec<Box<str>>> {
        self.scan(None, Arc::new(keep)).await
    }

    async fn scan(&self, prefixes: Option<Arc<[String]>>, keep: TermTest) -> Result<Vec<Box<str>>> {
        let mut scans = Vec::new();
        for member in &self.0 {
            scans.push(member.scan(prefixes.clone(), Arc::clone(&keep)));
        }
        Ok(future::try_join_all(scans).await?.concat())
    }
}

impl<'a> MemberTerms<'a> {
    fn new(source: &'a Source, name: &str) -> Result<Self> {
        let attribute = source.schema.get(name);
        let (attr, settings) = attribute
            .and_then(|attribute| Some((attribute.id, attribute.full_text?)))
            .ok_or_else(|| {
                Error::internal(format!("a word searches `{name}`, which has no text index"))
            })?;
        Ok(Self {
            source,
            attr,
            settings,
            detail: TextDetail::Frequencies,
            counts_hidden_rows: false,
        })
    }

    /// Counts tokens, and then a prefix, for which only 0 is exact. A part that hides no row needs only its dictionary.
    #[boxed]
    async fn count(&self, tokens: QueryTokens) -> Result<Corpus> {
        let clause = Arc::new(TextClause::new(self.attr, self.settings, tokens, 0));
        let terms: Arc<[Term]> = Term::all(&clause.tokens, clause.prefix.as_deref()).into();
        let mut counts = Vec::new();
        for part in self.source.parts() {
            counts.push(self.count_in_segment(part, &clause, &terms));
        }
        let in_segments = stream::iter(counts)
            .buffered(SEGMENT_CONCURRENCY)
            .try_collect::<Vec<Corpus>>();
        let (source, tail_clause, tail_terms) =
            (self.source.clone(), Arc::clone(&clause), Arc::clone(&terms));
        let count_in_tail = move || count_in_tail(&source, &tail_clause, &tail_terms);
        let in_tail = self
            .source
            .context
            .compute
            .run_sized(self.source.tail.memory_bytes, count_in_tail);
        let (in_segments, in_tail) = future::try_join(in_segments, in_tail).await?;
        let mut corpus = in_tail?;
        in_segments.iter().for_each(|other| corpus.add(other));
        Ok(corpus)
    }

    async fn count_in_segment(
        &self,
        part: Part,
        clause: &TextClause,
        terms: &[Term],
    ) -> Result<Corpus> {
        let (reader, live_mask) = (&part.reader, Arc::clone(&part.live_mask));
        let count = async {
            let has_index = reader
                .segment()
                .serves_text(self.attr, &self.settings.analysis);
            if has_index
                && (self.counts_hidden_rows || live_mask.count() == live_mask.len())
                && let Some(corpus) =
                    part.or_fall_back(reader.count_terms(self.attr, terms, self.detail).await)?
            {
                return Ok(corpus);
            }
            let fetch_positions = async {
                if has_index
                    && self.detail == TextDetail::Positions
                    && reader.bucket().kind() == StoreKind::Http
                {
                    // The search meets any error again.
                    drop(
                        reader
                            .occurrences(self.attr, terms, self.detail, false)
                            .await,
                    );
                }
            };
            let (postings, ()) =
                future::join(Box::pin(read_postings(&part, clause)), fetch_positions).await;
            let postings = postings?;
            let n_bytes = postings.bytes_to_count(&live_mask);
            part.context
                .compute
                .run_sized(n_bytes, move || postings.count_with_prefix(&live_mask))
                .await?
        };
        count
            .await
            .map_err(|error| with_segment_context(error, reader.segment()))
    }

    async fn size(&self) -> Result<u64> {
        let attr = self.attr;
        let size = |part: Part| async move {
            let footer = part.or_fall_back(part.reader.footer().await);
            let footer =
                footer.map_err(|error| with_segment_context(error, part.reader.segment()))?;
            let index = footer.as_ref().and_then(|footer| footer.text(attr));
            Ok::<_, Error>(index.map_or(0, |index| u64::from(index.n_tokens())))
        };
        let sizes: Vec<_> = self.source.parts().into_iter().map(size).collect();
        let sizes: Vec<u64> = stream::iter(sizes)
            .buffered(SEGMENT_CONCURRENCY)
            .try_collect()
            .await?;
        Ok(sizes.into_iter().sum())
    }

    async fn scan(&self, prefixes: Option<Arc<[String]>>, keep: TermTest) -> Result<Vec<Box<str>>> {
        let (attr, analysis) = (self.attr, self.settings.analysis);
        let mut scans = Vec::new();
        for part in self.source.parts() {
            scans.push(self.scan_segment(part, prefixes.clone(), Arc::clone(&keep)));
        }
        let in_segments = stream::iter(scans)
            .buffered(SEGMENT_CONCURRENCY)
            .try_concat();
        let tail = self.source.tail.clone();
        let in_tail = self
            .source
            .context
            .compute
            .run_sized(tail.memory_bytes, move || {
                let chunks = tail.chunks.iter();
                let terms = chunks.map(|chunk| {
                    let text = ChunkText::of(chunk, attr, analysis)?;
                    let other_spellings = text.other_spellings.iter().filter(|term| keep(term));
                    match &prefixes {
                        Some(prefixes) => text.index.terms(prefixes, &*keep),
                        None => Ok(other_spellings.cloned().collect()),
                    }
                });
                terms.collect::<Result<Vec<_>>>()
            });
        let (mut terms, tail_terms) = future::try_join(in_segments, in_tail).await?;
        terms.extend(tail_terms?.into_iter().flatten());
        Ok(terms)
    }

    async fn scan_segment(
        &self,
        part: Part,
        prefixes: Option<Arc<[String]>>,
        keep: TermTest,
    ) -> Result<Vec<Box<str>>> {
        let (attr, analysis, reader) = (self.attr, self.settings.analysis, &part.reader);
        let terms = async {
            if reader.segment().serves_text(attr, &analysis) {
                let terms = match prefixes.clone() {
                    Some(prefixes) => reader.terms(attr, prefixes, Arc::clone(&keep)).await,
                    None => {
                        reader
                            .terms_with_other_spellings(attr, Arc::clone(&keep))
                            .await
                    }
                };
                if let Some(terms) = part.or_fall_back(terms)? {
                    return Ok(terms);
                }
            }
            let index = Box::pin(reader.text_of_documents(attr, analysis)).await?;
            let scan = move || index.terms(&or_all(prefixes), &*keep);
            part.context.compute.run(scan).await?
        };
        let terms = terms.await;
        terms.map_err(|error| with_segment_context(error, reader.segment()))
    }
}

fn count_in_tail(source: &Source, clause: &TextClause, terms: &[Term]) -> Result<Corpus> {
    let mut corpus = Corpus::default();
    for chunk in source.tail.chunks.iter() {
        let index = &ChunkText::of(chunk, clause.attr, clause.settings.analysis)?.index;
        let live_mask = live_in_chunk(chunk, source);
        corpus.add(&match live_mask.count() == live_mask.len() {
            true => index.count(terms)?,
            false => index
                .postings(&clause.tokens, clause.prefix.as_deref())?
                .count_with_prefix(&live_mask)?,
        });
    }
    Ok(corpus)
}

fn or_all(prefixes: Option<Arc<[String]>>) -> Arc<[String]> {
    prefixes.unwrap_or_else(|| Arc::new([String::new()]))
}
