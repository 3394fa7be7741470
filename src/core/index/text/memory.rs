//! An in-memory text index for the tail and for segments that have no stored one yet.

use std::ops::Range;

use arrow_array::RecordBatch;
use bytes::Bytes;

use super::{Corpus, Occurrences, Postings, Term, TextDetail, TextIndex, build_text};
use crate::error::{Error, Result};
use crate::filter::{RowMask, TokenTest};
use crate::types::AttrId;
use crate::types::tokens::Occurrence;

/// A text index in memory.
#[derive(Debug, Clone)]
pub struct TextInMemory {
    index: TextIndex,
    sections: Bytes,
}

impl TextInMemory {
    /// Builds the index with [`build_text`].
    pub fn of(
        chunks: &[RecordBatch],
        attr: AttrId,
        tokenize: impl FnMut(&[&str], &mut dyn FnMut(&str, Occurrence)),
    ) -> Result<Self> {
        let draft = build_text(chunks, attr, 0, tokenize)?;
        let sections: Vec<u8> = draft
            .sections
            .into_iter()
            .flat_map(|(_, bytes)| bytes)
            .collect();
        Ok(Self {
            index: draft.index,
            sections: sections.into(),
        })
    }

    /// Returns the postings of the sorted `tokens` and of `prefix`. Errors: `Internal`, as the bytes never left memory.
    pub fn postings(&self, tokens: &[Box<str>], prefix: Option<&str>) -> Result<Postings> {
        let search = || {
            let term_infos = self.index.find(
                tokens,
                prefix,
                &self.read_ranges(self.index.blocks(tokens, prefix)),
            )?;
            let lists = self.read_ranges(term_infos.lists());
            Postings::open(
                &self.index,
                term_infos,
                &lists,
                self.read_range(&self.index.lengths()),
            )
        };
        search().map_err(unreadable_error)
    }

    /// The rows that pass a test with the analysis of this index; `None` for a phrase if it has no positions. Errors: as `postings`.
    pub fn matching(&self, test: &TokenTest) -> Result<Option<RowMask>> {
        let (tokens, prefix) = test.terms();
        let Some(phrase) = test.phrase() else {
            let matches = self
                .postings(&tokens, prefix)?
                .matching(test.requires_all());
            return matches.map(Some).map_err(unreadable_error);
        };
        if !self.index.has_positions() {
            return Ok(None);
        }
        let occurrences = self.occurrences(&Term::all(&tokens, prefix), TextDetail::Positions)?;
        occurrences
            .phrase_rows(&phrase)
            .map(Some)
            .map_err(unreadable_error)
    }

    /// Loads the rows of terms, and in that detail their positions. Errors: as `postings`.
    pub fn occurrences(&self, terms: &[Term], detail: TextDetail) -> Result<Occurrences> {
        let blocks = self.read_ranges(self.index.term_blocks(terms, detail));
        let occurrences = self
            .index
            .find_terms(terms, detail, &blocks)
            .and_then(|found| {
                let loaded = self.read_ranges([found.pieces(), found.spans()].concat());
                found.open(&self.index, loaded, self.read_range(&self.index.lengths()))
            });
        occurrences.map_err(unreadable_error)
    }

    /// Counts rows as [`TextIndex::count`] does. Errors: as `postings`.
    pub fn count(&self, terms: &[Term]) -> Result<Corpus> {
        let blocks = self.read_ranges(self.index.term_blocks(terms, TextDetail::Frequencies));
        self.index.count(terms, &blocks).map_err(unreadable_error)
    }

    /// Lists the terms that start with one of `prefixes` and pass `keep`. Errors: as `postings`.
    pub fn terms(&self, prefixes: &[String], keep: impl Fn(&str) -> bool) -> Result<Vec<Box<str>>> {
        let blocks = self.read_ranges(self.index.blocks_with_prefixes(prefixes));
        self.index
            .terms(prefixes, &blocks, keep)
            .map_err(unreadable_error)
    }

    fn read_ranges(&self, ranges: Vec<Range<u64>>) -> Vec<(Range<u64>, Bytes)> {
        ranges
            .into_iter()
            .map(|range| (range.clone(), self.read_range(&range)))
            .collect()
    }

    fn read_range(&self, range: &Range<u64>) -> Bytes {
        // In-memory offsets fit in usize.
        self.sections
            .slice(range.start as usize..range.end as usize)
    }

    /// Memory usage in bytes.
    pub fn memory_bytes(&self) -> u64 {
        (self.sections.len() + self.index.memory_bytes()) as u64
    }
}

fn unreadable_error(error: Error) -> Error {
    Error::internal("cannot read an in-memory text index").with_source(error)
}
