//! The reads of a segment's text indexes. Mirrors `text/`.

use super::model::{DICTIONARY_BLOCK_BYTES, RARE_WORD_SHARE, SegmentModel, word_share};
use super::trace::{Read, Stage, Unit, draw};
use crate::filter::Columns;
use crate::format::segment::Region;
use crate::query::search::typos::Word;
use crate::query::search::variants::TypedWord;
use crate::query::tiers::{BoundTiers, READ_ROWS, WORDS_MAX};
use crate::read::text::variants::WHOLE_DICTIONARY_TERMS_MAX;
use crate::types::AttrId;

const DICTIONARY_ENTRY_BYTES: f64 = 16.0;

impl SegmentModel<'_> {
    /// Looks up the words of a search box, assuming that none is misspelled.
    pub(super) fn look_up_words(&mut self, words: &[Word]) {
        for (name, attribute) in &self.schema.attributes {
            let terms = words
                .iter()
                .flat_map(|word| &word.terms)
                .filter(|term| term.attribute == *name);
            let mut tokens: Vec<Box<str>> = terms.map(|term| term.token.clone()).collect();
            tokens.sort_unstable();
            if !tokens.is_empty() {
                self.postings(attribute.id, &tokens, None);
            }
        }
    }

    /// Reads the dictionaries in which the variants of a short search are found. The segment has this `share` of all rows.
    pub(super) fn look_up_variants(&mut self, words: &[TypedWord], share: f64) {
        for (name, attribute) in &self.schema.attributes {
            let n_words = words.iter().filter(|word| word.attribute == *name).count();
            let region = Region::Terms(attribute.id);
            let footer = self.trace.metadata.as_ref().map(|segment| segment.footer());
            let n_terms = match footer.and_then(|footer| footer.text(attribute.id)) {
                Some(index) => f64::from(index.n_tokens()),
                None => self.trace.layout.bytes(region) as f64 / DICTIONARY_ENTRY_BYTES,
            };
            if (1..=WORDS_MAX).contains(&n_words)
                && n_terms <= share * WHOLE_DICTIONARY_TERMS_MAX as f64
            {
                let reads = self.trace.region_reads(region);
                self.trace.read(Stage::Directory, Unit::Pieces, reads);
            }
        }
    }

    /// Reads the positions of the words of a search, or in an older segment the texts of the best rows that have them all.
    pub(super) fn tiers(&mut self, tiers: &BoundTiers) {
        let (mut columns, mut n_matches) = (Columns::default(), 0.0_f64);
        for field in tiers.fields.iter().filter(|_| tiers.weighs_positions()) {
            let tokens: Vec<Box<str>> = field.terms.iter().map(|term| term.text.clone()).collect();
            if !self.positions(field.attr, &tokens) {
                columns.attrs.insert(field.attr);
            }
            // The words of a search occur together more often than by chance.
            let together_share: f64 = tokens
                .iter()
                .map(|token| word_share(token).sqrt())
                .product();
            n_matches = n_matches.max(self.rows * together_share * RARE_WORD_SHARE.sqrt());
        }
        self.documents(Stage::Residual, &columns, n_matches.min(READ_ROWS as f64));
    }

    /// Reads the positions of tokens; returns whether the index has any.
    pub(super) fn positions(&mut self, attr: AttrId, tokens: &[Box<str>]) -> bool {
        let region = Region::Positions(attr);
        let read = |token: &str| {
            self.trace.read_at(
                region,
                dictionary_position(token),
                self.rows * word_share(token),
            )
        };
        let reads = tokens.iter().filter_map(|token| read(token)).collect();
        self.trace.read(Stage::Lists, Unit::Pieces, reads);
        self.trace.layout.bytes(region) > 0
    }

    pub(super) fn postings(&mut self, attr: AttrId, tokens: &[Box<str>], prefix: Option<&str>) {
        let (terms, lists) = (Region::Terms(attr), Region::Postings(attr));
        let (trace, all_tokens) = (&self.trace, || {
            tokens.iter().map(|token| &**token).chain(prefix)
        });
        let mut blocks: Vec<Read> = match trace
            .metadata
            .as_ref()
            .and_then(|cached_segment| cached_segment.footer().text(attr))
        {
            Some(index) => index
                .blocks(tokens, prefix)
                .into_iter()
                .map(|block| (terms, block))
                .collect(),
            None => all_tokens()
                .filter_map(|token| {
                    trace.read_at(terms, dictionary_position(token), DICTIONARY_BLOCK_BYTES)
                })
                .collect(),
        };
        blocks.extend(trace.region_reads(Region::Lengths(attr)));
        let list_bytes = |token: &str| self.rows * word_share(token);
        let reads = match trace
            .metadata
            .as_ref()
            .and_then(|cached_segment| cached_segment.posting_lists(attr, tokens, prefix))
        {
            Some(exact) => exact.into_iter().map(|list| (lists, list)).collect(),
            None => all_tokens()
                .filter_map(|token| {
                    trace.read_at(lists, dictionary_position(token), list_bytes(token))
                })
                .collect(),
        };
        self.trace.read(Stage::Directory, Unit::Pieces, blocks);
        self.trace.read(Stage::Lists, Unit::Pieces, reads);
    }
}

/// The place of a term in a dictionary, from 0 to 1: by its first letters if they are Latin, which keeps neighbours together.
fn dictionary_position(token: &str) -> f64 {
    match token.as_bytes() {
        [first @ b'a'..=b'z', rest @ ..] => (f64::from(first - b'a') + draw(rest, 0)) / 26.0,
        other => draw(other, 0),
    }
}
