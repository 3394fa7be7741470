//! Looks up the terms of a text attribute, in the tail and all segments.

use std::sync::Arc;

use futures::future;
use futures::stream::{self, StreamExt, TryStreamExt};

use super::postings::{has_match, load_clause};
use crate::error::{Error, Result};
use crate::index::Corpus;
use crate::namespace::{SEGMENT_CONCURRENCY, with_segment_context};
use crate::query::score::TextClause;
use crate::read::scan::chunk_text::ChunkText;
use crate::read::source::{Clause, Part, Source};
use crate::segment::TermTest;
use crate::text::QueryTokens;
use crate::types::{AttrId, FullText};

/// The terms of one attribute. Every call is cancel safe, and fails with the errors of the readers, naming the segment.
#[derive(Clone, Copy)]
pub(super) struct Vocabulary<'a> {
    source: &'a Source,
    attr: AttrId,
    settings: FullText,
}

impl<'a> Vocabulary<'a> {
    /// Errors: `Internal` if the attribute has no full-text search.
    pub(super) fn new(source: &'a Source, name: &str) -> Result<Self> {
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
        })
    }

    /// Counts the visible documents that contain each of the ascending, distinct `tokens`.
    pub(super) async fn frequencies(&self, tokens: Vec<Box<str>>) -> Result<Corpus> {
        let n_tokens = tokens.len();
        let mut corpus = self.load(QueryTokens::of(tokens)).await?.corpus;
        corpus.having.resize(n_tokens, 0);
        Ok(corpus)
    }

    /// Whether a visible document has a term that begins with `prefix`.
    pub(super) async fn has_prefix(&self, prefix: &str) -> Result<bool> {
        let tokens = QueryTokens {
            tokens: Vec::new(),
            prefix: Some((0, prefix.into())),
        };
        let (clause, source) = (self.load(tokens).await?, self.source.clone());
        let job = move || has_match(&clause, &source);
        self.source.compute.run(job).await?
    }

    async fn load(&self, tokens: QueryTokens) -> Result<Clause> {
        let clause = TextClause::new(self.attr, self.settings, tokens, 0);
        Box::pin(load_clause(self.source.clone(), Arc::new(clause))).await
    }

    /// The number of terms in the dictionaries of all segments.
    pub(super) async fn size(&self) -> Result<u64> {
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
        let (attr, analysis) = (self.attr, self.settings.analysis);
        let mut scans = Vec::new();
        for part in self.source.parts() {
            scans.push(self.scan_segment(part, prefixes.clone(), Arc::clone(&keep)));
        }
        let in_segments = stream::iter(scans)
            .buffered(SEGMENT_CONCURRENCY)
            .try_concat();
        let tail = self.source.tail.clone();
        let in_tail = self.source.compute.run_sized(tail.memory_bytes, move || {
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
            part.compute.run(scan).await?
        };
        let terms = terms.await;
        terms.map_err(|error| with_segment_context(error, reader.segment()))
    }
}

fn or_all(prefixes: Option<Arc<[String]>>) -> Arc<[String]> {
    prefixes.unwrap_or_else(|| Arc::new([String::new()]))
}
