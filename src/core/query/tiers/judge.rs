//! Judges from their positions how closely a row has the words of a search.

use super::{BoundTiers, TermRole, WORDS_MAX, WordRole};
use crate::error::Result;
use crate::error::cancellation::checkpoint;
use crate::index::Occurrences;
use crate::text::POSITION_GAP;
use crate::types::tokens::Symbols;

/// Tokens of the rows that are judged together, which bounds the memory of their occurrences.
const BATCH_TOKENS: u64 = 1 << 20;
/// The longest distance at which a word still follows another, with stop words between them.
const DISTANCE_MAX: usize = 8;

/// The closeness of a row to the words; a greater one ranks first.
///
/// A full match has, from the highest bits: the words spelled as typed, the adjacent pairs, its symbols, and its coverage. Another row
/// has only the number of its words.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Tier(pub(super) u32);

/// The coverage of a value that consists of the words, and of one that begins with them. Lower ones are those of a row in which a
/// value consists of some words and another has the rest: the shorter that is, the higher.
const WHOLE: u32 = (1 << 19) - 1;
const START: u32 = WHOLE - 1;
/// The most repetitions of a whole value's words that are told apart.
const REPEATS_MAX: u32 = 15;

/// Whether a tier, as a sort key has it, is that of a row with all required words.
pub fn is_full_match(tier: f64) -> bool {
    tier >= f64::from(Tier::of_full_match(0).0)
}

impl Tier {
    pub(super) fn of_full_match(n_exact_words: usize) -> Self {
        Self((n_exact_words as u32 + 1) << 24)
    }

    pub(super) fn is_full_match(self) -> bool {
        is_full_match(self.0.into())
    }

    fn with_positions(self, n_pairs: u32, has_symbols: bool, coverage: u32) -> Self {
        Self(self.0 >> 24 << 24 | n_pairs << 20 | u32::from(has_symbols) << 19 | coverage)
    }
}

/// An occurrence of a term in a row of a batch.
#[derive(Debug, Clone, Copy)]
struct Hit {
    row: u32,
    field: u32,
    position: usize,
    role: TermRole,
    symbols: Symbols,
}

/// The words in one attribute of a row, with a bit for each.
struct Value {
    words: u8,
    n_tokens: u32,
    /// Whether it is a single text without any other token.
    is_whole: bool,
    /// Whether it is a single text in an attribute of the highest weight.
    is_main: bool,
}

struct Judge<'a> {
    tiers: &'a BoundTiers,
    fields: &'a [Occurrences],
    required: u8,
    /// By distance, the words that may follow the one before them at it.
    within: [u8; DISTANCE_MAX + 1],
    values: Vec<Value>,
}

impl BoundTiers {
    /// Completes the `tiers` of the ascending `rows`. Errors: `Corrupted`.
    pub(super) fn judge(
        &self,
        fields: &[Occurrences],
        mut rows: &[u32],
        mut tiers: &mut [Tier],
    ) -> Result<()> {
        let (mut judge, mut hits) = (Judge::new(self, fields), Vec::new());
        while !rows.is_empty() {
            let mut n_tokens = 0;
            let is_last = |row: &u32| {
                n_tokens += fields
                    .iter()
                    .map(|field| u64::from(field.length(*row)))
                    .sum::<u64>();
                n_tokens >= BATCH_TOKENS
            };
            let n_rows = rows
                .iter()
                .position(is_last)
                .map_or(rows.len(), |index| index + 1);
            let pairs = self.pairs(fields, &rows[..n_rows], n_tokens)?;
            let mut open_indexes = Vec::new();
            for (index, pairs) in pairs.into_iter().enumerate() {
                match pairs {
                    Some(pairs) => {
                        tiers[index] = tiers[index].with_positions(pairs.count_ones(), true, 0)
                    }
                    None => open_indexes.push(index),
                }
            }
            let open_rows: Vec<u32> = open_indexes.iter().map(|index| rows[*index]).collect();
            hits.clear();
            for ((field, occurrences), number) in self.roles.iter().zip(fields).zip(0..) {
                for (term, role) in field.judged_terms() {
                    occurrences.each_in(term, &open_rows, |index, occurrence| {
                        hits.push(Hit {
                            row: index as u32,
                            field: number,
                            position: occurrence.position,
                            role: *role,
                            symbols: occurrence.symbols,
                        });
                    })?;
                }
            }
            // Each token has left a sorted run, and this sort merges runs.
            hits.sort_by_key(|hit| (hit.row, hit.field, hit.position));
            for row_hits in hits.chunk_by(|a, b| a.row == b.row) {
                let index = open_indexes[row_hits[0].row as usize];
                tiers[index] = judge.complete(tiers[index], rows[index], row_hits);
            }
            checkpoint();
            (rows, tiers) = (&rows[n_rows..], &mut tiers[n_rows..]);
        }
        Ok(())
    }
}

impl<'a> Judge<'a> {
    fn new(tiers: &'a BoundTiers, fields: &'a [Occurrences]) -> Self {
        let within = |distance: usize| {
            let words = tiers.unbound.words.iter().zip(0..WORDS_MAX);
            words.fold(0, |bits, (word, number)| {
                bits | u8::from(word.distance >= distance) << number
            })
        };
        Self {
            tiers,
            fields,
            required: tiers.unbound.words_with(WordRole::Required),
            within: std::array::from_fn(within),
            values: Vec::new(),
        }
    }

    fn are_all(&self, words: u8) -> bool {
        words & self.required == self.required
    }

    fn complete(&mut self, tier: Tier, row: u32, hits: &[Hit]) -> Tier {
        let (mut pairs, mut coverage) = (0_u8, 0);
        self.values.clear();
        // A row that has a word as it is written gains no coverage from another word with the same stem.
        let written_words = (hits.iter().filter(|hit| !hit.role.is_stem))
            .fold(0, |bits, hit| bits | hit.role.words);
        let covering = |token: &[Hit], words_of: fn(&Hit) -> u8| {
            let words =
                |hit: &Hit| words_of(hit) & !if hit.role.is_stem { written_words } else { 0 };
            token.iter().fold(0, |bits, hit| bits | words(hit))
        };
        for hits in hits.chunk_by(|a, b| a.field == b.field) {
            let number = hits[0].field as usize;
            let field = &self.tiers.roles[number];
            let n_tokens = self.fields[number].length(row);
            let tokens = || hits.chunk_by(|a, b| a.position == b.position);
            // One of many tags says less about a row than its whole title.
            let is_one_text = !field.is_list || hits.iter().all(|hit| hit.position < POSITION_GAP);
            let is_whole = is_one_text
                && hits.len() >= n_tokens as usize
                && tokens().count() >= n_tokens as usize;
            let (mut words, mut previous_words, mut next_position) = (0, 0, 0);
            let (mut leading_words, mut is_leading) = (0, !field.is_list);
            for token in tokens() {
                let own_words = token.iter().fold(0, |bits, hit| bits | hit.role.words);
                let distance = token[0].position + 1 - next_position;
                // In a whole value, only stop words can lie between them.
                let near_words = if is_whole {
                    own_words
                } else {
                    own_words & self.within.get(distance).unwrap_or(&0)
                };
                pairs |= near_words & previous_words << 1;
                is_leading &= near_words != 0;
                if is_leading {
                    leading_words |= covering(token, |hit| hit.role.ends);
                }
                words |= covering(token, |hit| hit.role.words);
                (previous_words, next_position) = (own_words, token[0].position + 1);
            }
            let is_whole =
                is_whole && tokens().all(|token| covering(token, |hit| hit.role.words) != 0);
            // The request's weights must prevail.
            if !field.is_minor && is_whole && self.are_all(words) {
                coverage = WHOLE;
            } else if !field.is_minor && self.are_all(leading_words) {
                coverage = coverage.max(START);
            }
            self.values.push(Value {
                words,
                n_tokens,
                is_whole,
                is_main: !field.is_minor && !field.is_list,
            });
        }
        let coverage = if coverage == 0 {
            self.split_coverage()
        } else {
            coverage
        };
        tier.with_positions(pairs.count_ones(), self.has_symbols(hits), coverage)
    }

    /// The coverage of a row in which a value consists of some of the words, such as an author, and another has the rest.
    fn split_coverage(&self) -> u32 {
        let whole_values = self
            .values
            .iter()
            .filter(|value| value.is_whole && value.words & self.required != 0)
            .filter(|value| !self.are_all(value.words));
        let costs = whole_values.flat_map(|whole| {
            // The score counts the author's name once more for each other value that has it, which says nothing for the row.
            let n_repeats: u32 = self
                .values
                .iter()
                .map(|value| (value.words & whole.words).count_ones())
                .sum();
            let n_repeats = (n_repeats - whole.words.count_ones()).min(REPEATS_MAX);
            let rest = self.required & !whole.words;
            let values = self
                .values
                .iter()
                .filter(move |value| value.is_main && value.words & rest == rest);
            values.map(move |value| {
                let n_other_tokens = value.n_tokens.saturating_sub(rest.count_ones());
                n_other_tokens.saturating_mul(REPEATS_MAX + 1) | n_repeats
            })
        });
        costs
            .min()
            .map_or(0, |cost| (START - 1).saturating_sub(cost).max(1))
    }

    /// Whether each word occurs beside the symbols that it was typed with.
    fn has_symbols(&self, hits: &[Hit]) -> bool {
        let words = self.tiers.unbound.words.iter().zip(0..WORDS_MAX);
        words
            .filter(|(word, _)| word.role != WordRole::Stray && word.symbols != Symbols::default())
            .all(|(word, number)| {
                let own_hits = hits.iter().filter(|hit| hit.role.words >> number & 1 == 1);
                Symbols(own_hits.fold(0, |bits, hit| bits | hit.symbols.0)).contains(word.symbols)
            })
    }
}
