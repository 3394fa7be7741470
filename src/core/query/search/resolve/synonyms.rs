//! Adds the synonyms of a word, and of the phrases that it is part of.

use super::{PASS_COST, Resolver};
use crate::query::request::SearchField;
use crate::query::search::clause::Clause;
use crate::query::search::synonyms::{LookupKeys, PHRASE_WORDS_MAX, Thesaurus};
use crate::text::{QueryTokens, analyze_query};
use crate::types::Analysis;

/// The work that the synonyms of one search may cause, in terms looked up. It is apart from that of the typed words, so that
/// none of those is dropped for a synonym.
pub(super) const SYNONYM_BUDGET: usize = 2_048;
/// The phrases of rules that one search may look at. Those that add nothing count too: they take as long.
pub(super) const RULE_PHRASE_BUDGET: usize = 4 * SYNONYM_BUDGET;
const TOO_MANY_WARNING: &str = "some synonyms were left out: the words have too many";
/// The factor on the score of a synonym.
const WEIGHT: f64 = 0.5;

/// The plain words beside a word, nearest first.
#[derive(Debug, Default)]
pub(super) struct Neighbours {
    before: Vec<String>,
    after: Vec<String>,
}

impl Neighbours {
    /// Collects the words up to the first operand that is none.
    pub(super) fn new<'a>(
        before: impl Iterator<Item = Option<&'a str>>,
        after: impl Iterator<Item = Option<&'a str>>,
    ) -> Self {
        let collect = |words: &mut dyn Iterator<Item = Option<&'a str>>| {
            let words = words.take(PHRASE_WORDS_MAX - 1);
            words.map_while(|word| word.map(str::to_owned)).collect()
        };
        Self {
            before: collect(&mut { before }),
            after: collect(&mut { after }),
        }
    }
}

impl Resolver<'_> {
    /// The clauses for the synonyms of a word in `fields`. Each word of a typed phrase gets those of the phrase, so that a
    /// synonym stands for all of them.
    pub(super) fn synonyms(
        &mut self,
        fields: &[SearchField],
        word: &str,
        neighbours: &Neighbours,
    ) -> Vec<Clause> {
        let mut clauses = Vec::new();
        let Some(thesaurus) = self.spellings.thesaurus.as_deref() else {
            return clauses;
        };
        for field in fields {
            let Some(analysis) = self.analysis(&field.attribute) else {
                continue;
            };
            if !thesaurus.serves(&analysis) {
                self.warn_once("some attributes were searched without synonyms: the rules are too large for so many different settings of `full_text_search`");
                continue;
            }
            for (terms, n_words) in self.find_synonyms(thesaurus, analysis, word, neighbours) {
                let is_phrase = terms.tokens.len() > 1;
                let cost = if is_phrase { PASS_COST } else { 1 };
                let Some(budget_left) = self.synonym_budget.checked_sub(cost) else {
                    self.warn_once(TOO_MANY_WARNING);
                    self.synonym_budget = 0;
                    return clauses;
                };
                self.synonym_budget = budget_left;
                let text = Clause::Text {
                    attribute: field.attribute.clone(),
                    terms,
                    slop: is_phrase.then_some(0),
                };
                // Powers of two, so that many share a clause.
                let share = f64::from(n_words.next_power_of_two());
                let weight = field.weight * WEIGHT / share;
                clauses.push(Clause::Inexact(Box::new(text.boosted(weight))));
            }
        }
        clauses
    }

    /// The synonyms of the phrases around a word, each with the number of typed words that it stands for.
    fn find_synonyms(
        &mut self,
        thesaurus: &Thesaurus,
        analysis: Analysis,
        word: &str,
        neighbours: &Neighbours,
    ) -> Vec<(QueryTokens, u32)> {
        let mut key_of = |word: &str| {
            let key = self.synonym_keys.entry((analysis, word.to_owned()));
            key.or_insert_with(|| LookupKeys::new(&analysis).of(word))
                .clone()
        };
        let words_before = neighbours.before.iter().rev().map(String::as_str);
        let words_after = neighbours.after.iter().map(String::as_str);
        let words = words_before.chain([word]).chain(words_after);
        let keys: Vec<String> = words.map(&mut key_of).collect();
        let own_position = neighbours.before.len();
        // A stop word must stay optional, or rows with the typed phrase would no longer match.
        let reach = match analyze_query(&analysis, &[word], false).is_empty() {
            true => 1,
            false => PHRASE_WORDS_MAX,
        };
        let mut synonyms: Vec<(QueryTokens, u32)> = Vec::new();
        for (length, n_words) in (1..=reach).zip(1..) {
            for start in own_position.saturating_sub(length - 1)..=own_position {
                let Some(key) = keys.get(start..start + length).map(<[_]>::concat) else {
                    break;
                };
                for terms in thesaurus.find(analysis, &key) {
                    if synonyms.len() > self.synonym_budget {
                        return synonyms;
                    }
                    if self.rule_phrase_budget == 0 {
                        self.warn_once(TOO_MANY_WARNING);
                        return synonyms;
                    }
                    self.rule_phrase_budget -= 1;
                    if let Some(terms) = terms
                        && synonyms.iter().all(|(known, _)| *known != terms)
                    {
                        synonyms.push((terms, n_words));
                    }
                }
            }
        }
        synonyms
    }
}
