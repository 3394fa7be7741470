//! Resolves a syntax tree against a schema. Whatever does not fit is searched as words or matches nothing, with a warning.

mod synonyms;
mod words;

use std::collections::BTreeMap;

use tantivy_query_grammar::{Occur, UserInputAst, UserInputLeaf};

use self::synonyms::{Neighbours, RULE_PHRASE_BUDGET, SYNONYM_BUDGET};
use super::clause::{Clause, Group};
use super::condition::Column;
use super::leaf::{
    Literal, bound, equality_attribute, format_range, is_unqualified, leaf_field, plain_word,
};
use super::path::Place;
use super::tiers::{PlainWord, tiers};
use super::typos::{Correction, Word};
use super::variants::{Compound, TypedWord};
use super::{Interpretation, StoredSpellings, Translation, syntax};
use crate::error::{Error, Result};
use crate::filter;
use crate::query::attribute::not_found;
use crate::query::request::{SearchBox, SearchField};
use crate::query::tiers::WORDS_MAX;
use crate::text::analyze_query;
use crate::types::filter::{Filter, TermRange};
use crate::types::{Analysis, NamespaceSchema, limits, system};

/// The work that one search may cause, in terms looked up.
const TERM_BUDGET: usize = 4_096;
/// The times that a search may analyze a word in a field and find no term, as for a stop word.
const EMPTY_WORD_BUDGET: usize = 4 * TERM_BUDGET;
/// The cost of a phrase, prefix, boost or pattern, each of which needs a pass of its own.
const PASS_COST: usize = 32;
/// The range of boosts. A match needs a positive, finite score.
const BOOST_MIN: f64 = 1e-6;
const BOOST_MAX: f64 = 1e6;
const WARNINGS_MAX: usize = 16;
/// The factor on a short attribute beside a long one, which mostly repeats its words.
const SHORT_FIELD_WEIGHT: f64 = 0.5;

/// The saturation of a word that a long text repeats, as `k3` of BM25.
const REPETITION_SATURATION: f64 = 8.0;

/// The role of a clause in its query.
#[derive(Debug, Clone, Copy, Default)]
struct Context {
    is_optional: bool,
    is_negated: bool,
    is_root: bool,
}

struct Resolver<'a> {
    schema: &'a NamespaceSchema,
    search: &'a SearchBox,
    fields: &'a [SearchField],
    spellings: &'a StoredSpellings,
    budget: usize,
    n_empty_words: usize,
    words: Vec<Word>,
    typed_words: Vec<TypedWord>,
    /// The next word, written together with its neighbours.
    compounds: Vec<Compound>,
    neighbours: Neighbours,
    synonym_budget: usize,
    rule_phrase_budget: usize,
    /// The keys by which words were looked up in the thesaurus.
    synonym_keys: BTreeMap<(Analysis, String), String>,
    /// The words of the root; `None` if it has other operands that score.
    plain_words: Option<Vec<PlainWord>>,
    conditions: Option<Clause>,
    warnings: Vec<String>,
}

pub(super) fn resolve(
    search: &SearchBox,
    schema: &NamespaceSchema,
    spellings: &StoredSpellings,
) -> Result<Translation> {
    let requested_fields = &default_fields(search, schema)?;
    let mut fields = requested_fields.clone();
    for field in &mut fields {
        if spellings.short_attributes.contains(&field.attribute) {
            field.weight *= SHORT_FIELD_WEIGHT;
        }
    }
    let fields = &fields;
    let mut resolver = Resolver {
        schema,
        search,
        fields,
        spellings,
        budget: TERM_BUDGET,
        n_empty_words: 0,
        words: Vec::new(),
        typed_words: Vec::new(),
        compounds: Vec::new(),
        neighbours: Neighbours::default(),
        synonym_budget: SYNONYM_BUDGET,
        rule_phrase_budget: RULE_PHRASE_BUDGET,
        synonym_keys: BTreeMap::new(),
        plain_words: Some(Vec::new()),
        conditions: None,
        warnings: Vec::new(),
    };
    let is_attribute = |name: &str| resolver.attribute(name).is_some();
    let (operands, warnings) = syntax::parse(&search.text, search.last_as_prefix, &is_attribute);
    resolver.warnings = warnings;
    let context = Context {
        is_root: true,
        ..Context::default()
    };
    let root = match operands {
        None => Clause::match_all(),
        Some(operands) => resolver
            .operands(&operands, context)
            .unwrap_or_else(|| resolver.warn_no_match("the text has no searchable word")),
    };
    let mut warnings: Vec<String> = Vec::new();
    for warning in resolver.warnings {
        if warnings.len() < WARNINGS_MAX && !warnings.contains(&warning) {
            warnings.push(warning);
        }
    }
    let replacements = |correction: &Correction| {
        correction
            .suggestions
            .iter()
            .map(|suggestion| suggestion.text.clone())
            .collect()
    };
    let interpretation = Interpretation {
        query: root.to_query_string(),
        fields: fields.iter().map(|field| field.attribute.clone()).collect(),
        corrections: spellings
            .corrections
            .iter()
            .map(|correction| (correction.word.text.clone(), replacements(correction)))
            .collect(),
        warnings,
    };
    let plain_words = resolver.plain_words.unwrap_or_default();
    Ok(Translation {
        root,
        conditions: resolver.conditions,
        is_by_meaning: false,
        words: resolver.words,
        typed_words: resolver.typed_words,
        tiers: tiers(&plain_words, requested_fields, spellings),
        plain_words,
        interpretation,
    })
}

fn default_fields(search: &SearchBox, schema: &NamespaceSchema) -> Result<Vec<SearchField>> {
    // One more for `id`.
    let max_fields = limits::ATTRIBUTES_MAX + 1;
    if search.fields.len() > max_fields {
        return Err(Error::invalid(format!(
            "`search.fields`: expected at most {max_fields}, found {}: name each attribute once",
            search.fields.len()
        )));
    }
    let is_known = |name: &str| {
        name == "id" || schema.get(name).is_some() || Place::find(name, schema).is_some()
    };
    if let Some(unknown) = (search.fields.iter()).find(|field| !is_known(&field.attribute)) {
        return Err(not_found(&unknown.attribute).within("`search.fields`"));
    }
    if !search.fields.is_empty() {
        return Ok(search.fields.clone());
    }
    let names = schema.searched_attributes().into_iter();
    Ok(names
        .map(|name| SearchField {
            attribute: name.to_owned(),
            weight: 1.0,
        })
        .collect())
}

/// The factor on each word that a text repeats, which the parser keeps only once.
fn repetition_weights(text: &str) -> BTreeMap<String, f64> {
    let mut weights = BTreeMap::new();
    for word in text.split_whitespace().take(limits::TEXT_QUERY_CHARS_MAX) {
        *weights.entry(word).or_insert(0.0) += 1.0;
    }
    let saturate = |count: f64| {
        (100.0 * count * (REPETITION_SATURATION + 1.0) / (count + REPETITION_SATURATION)).round()
            / 100.0
    };
    let repeated_words = weights.into_iter().filter(|(_, count)| *count > 1.0);
    repeated_words
        .map(|(word, count)| (word.to_owned(), saturate(count)))
        .collect()
}

/// The operand at `position` written together with the one before and the one after it, as far as they are plain words.
fn compounds(operands: &[(Option<Occur>, UserInputAst)], position: usize) -> Vec<Compound> {
    let neighbours = &operands[position.saturating_sub(1)..operands.len().min(position + 2)];
    let compound = |pair: &[(Option<Occur>, UserInputAst)]| {
        let [first, second] = [&pair[0], &pair[1]].map(|(sign, ast)| plain_word(*sign, ast));
        let (first, second) = (first.filter(|word| !word.is_prefix)?, second?);
        Some(Compound {
            text: format!("{}{}", first.text, second.text),
            is_prefix: second.is_prefix,
        })
    };
    neighbours.windows(2).filter_map(compound).collect()
}

/// The plain words beside the operand at `position`, if it is one itself.
fn neighbours(operands: &[(Option<Occur>, UserInputAst)], position: usize) -> Neighbours {
    let word = |position: usize| {
        let (sign, ast) = &operands[position];
        plain_word(*sign, ast).map(|word| word.text)
    };
    match word(position) {
        Some(_) => Neighbours::new(
            (0..position).rev().map(word),
            (position + 1..operands.len()).map(word),
        ),
        None => Neighbours::default(),
    }
}

impl Resolver<'_> {
    /// Resolves a node; `None` if it has nothing to search for, like a stop word.
    fn node(&mut self, ast: &UserInputAst, context: Context) -> Option<Clause> {
        match ast {
            UserInputAst::Clause(operands) => self.operands(operands, context),
            UserInputAst::Boost(inner, boost) => {
                self.spend_budget(PASS_COST)?;
                Some(
                    self.node(inner, context)?
                        .boosted(boost.0.clamp(BOOST_MIN, BOOST_MAX)),
                )
            }
            UserInputAst::Leaf(leaf) => self.leaf(leaf, context),
        }
    }

    fn operands(
        &mut self,
        operands: &[(Option<Occur>, UserInputAst)],
        context: Context,
    ) -> Option<Clause> {
        let mut group = Group::default();
        // Values of one attribute are alternatives: `colour:red colour:blue`.
        let mut values: BTreeMap<String, Vec<Clause>> = BTreeMap::new();
        let mut n_stop_words = 0;
        // A question or a paragraph repeats what it is about. In a few words, as in `new york new york`, their order counts instead.
        let repetitions = match context.is_root && operands.len() > WORDS_MAX {
            true => repetition_weights(&self.search.text),
            false => BTreeMap::new(),
        };
        for (position, (sign, ast)) in operands.iter().enumerate() {
            let word = plain_word(*sign, ast);
            let is_dispensable = operands.len() > 1
                && sign.is_none()
                && word.is_some_and(|word| self.may_become_stop_word(word));
            let occur = sign.unwrap_or(if self.search.requires_all && !is_dispensable {
                Occur::Must
            } else {
                Occur::Should
            });
            let operand_context = Context {
                is_optional: occur == Occur::Should,
                is_negated: context.is_negated ^ (occur == Occur::MustNot),
                is_root: false,
            };
            self.compounds = compounds(operands, position);
            if self.spellings.thesaurus.is_some() {
                self.neighbours = neighbours(operands, position);
            }
            let Some(clause) = self.node(ast, operand_context) else {
                n_stop_words +=
                    usize::from(word.is_some_and(|word| word.text.contains(char::is_alphanumeric)));
                continue;
            };
            let weight = word
                .and_then(|word| repetitions.get(word.text))
                .filter(|_| clause.is_ranked());
            let clause = clause.boosted(weight.copied().unwrap_or(1.0));
            if context.is_root && occur != Occur::MustNot && clause.is_ranked() && !is_dispensable {
                let is_common = self.spellings.is_catalogue
                    && word.is_some_and(|word| !word.is_prefix && self.is_common(word.text));
                match (word, &mut self.plain_words) {
                    (Some(word), Some(words)) => words.push(PlainWord {
                        text: word.text.to_owned(),
                        clause: clause.clone(),
                        n_stop_words: std::mem::take(&mut n_stop_words),
                        is_common,
                    }),
                    _ => self.plain_words = None,
                }
            }
            // A condition beside words narrows them: `laptop price:<500`.
            if sign.is_none()
                && !clause.is_ranked()
                && clause != Clause::match_all()
                && !is_unqualified(ast)
            {
                match equality_attribute(ast).filter(|_| occur == Occur::Should) {
                    Some(attribute) => values
                        .entry(attribute.to_lowercase())
                        .or_default()
                        .push(clause),
                    None => group.filter.push(clause),
                }
                continue;
            }
            match occur {
                Occur::Must => group.must.push(clause),
                Occur::Should => group.should.push(clause),
                Occur::MustNot => group.must_not.push(clause),
            }
        }
        group
            .filter
            .extend(values.into_values().filter_map(Clause::any));
        if context.is_root {
            let conditions = Group {
                must: group.must.clone(),
                filter: group.filter.clone(),
                should: Vec::new(),
                must_not: group.must_not.clone(),
            };
            self.conditions = conditions.into_clause();
        }
        if group.must.is_empty() && !group.filter.is_empty() {
            group
                .must
                .extend(Clause::any(std::mem::take(&mut group.should)));
        }
        group.into_clause()
    }

    fn leaf(&mut self, leaf: &UserInputLeaf, context: Context) -> Option<Clause> {
        let typed_name = leaf_field(leaf);
        let name = typed_name.and_then(|name| self.attribute(name));
        match (leaf, name) {
            (UserInputLeaf::All, _) => Some(Clause::match_all()),
            (UserInputLeaf::Literal(literal), None) if typed_name.is_none() => {
                self.literal(self.fields, Literal::from_input(literal), context)
            }
            (UserInputLeaf::Literal(literal), Some(name)) => {
                self.resolve_qualified(name, Literal::from_input(literal), context)
            }
            (UserInputLeaf::Exists { .. }, Some(name)) => Some(self.exists(&name)),
            (UserInputLeaf::Range { lower, upper, .. }, Some(name)) => {
                self.range(&name, (bound(lower), bound(upper)))
            }
            (UserInputLeaf::Set { elements, .. }, Some(name)) => {
                let members = elements.iter().filter_map(|text| {
                    self.resolve_qualified(name.clone(), Literal::phrase(text), context)
                });
                Some(Clause::any(members.collect()).unwrap_or_else(Clause::match_none))
            }
            // Most often a path, such as `file:/usr/bin/`.
            (UserInputLeaf::Regex { pattern, .. }, Some(name)) => {
                self.warnings
                    .push("regular expressions are searched as text".to_owned());
                self.resolve_qualified(name, Literal::phrase(&format!("/{pattern}/")), context)
            }
            (_, None) => self.as_words(leaf, context),
        }
    }

    /// Searches a leaf that names no known attribute for its words: `error: disk full`, `[draft]`, `<div>`.
    fn as_words(&mut self, leaf: &UserInputLeaf, context: Context) -> Option<Clause> {
        let name = leaf_field(leaf);
        self.warnings.extend(
            name.map(|name| format!("`{name}` is not an attribute, so it was searched as a word")),
        );
        let mut literals = Vec::from_iter(name.map(Literal::word));
        match leaf {
            UserInputLeaf::Literal(literal) => literals.push(Literal::from_input(literal)),
            UserInputLeaf::Range { lower, upper, .. } => {
                literals.extend([lower, upper].map(|bound| Literal::word(bound.term_str())))
            }
            UserInputLeaf::Set { elements, .. } => {
                literals.extend(elements.iter().map(|text| Literal::word(text)))
            }
            UserInputLeaf::Regex { pattern, .. } => {
                literals.extend(pattern.split(' ').map(Literal::word))
            }
            UserInputLeaf::All | UserInputLeaf::Exists { .. } => {}
        }
        let clauses = literals
            .into_iter()
            .filter_map(|literal| self.literal(self.fields, literal, context))
            .collect();
        if context.is_optional {
            Clause::any(clauses)
        } else {
            Group {
                must: clauses,
                ..Group::default()
            }
            .into_clause()
        }
    }

    /// The name of the attribute or object that `typed` means, ignoring case if no name is spelled exactly so.
    fn attribute(&self, typed: &str) -> Option<String> {
        let names = || {
            let names = self
                .schema
                .attributes
                .keys()
                .chain(self.schema.nesting.0.keys());
            names
                .map(String::as_str)
                .filter(|name| *name != system::DELETED_AT)
                .chain(["id"])
        };
        let lowercase_name = typed.to_lowercase();
        names()
            .find(|name| *name == typed)
            .or_else(|| Place::find(typed, self.schema).map(|_| typed))
            .or_else(|| names().find(|name| name.to_lowercase() == lowercase_name))
            .map(str::to_owned)
    }

    fn analysis(&self, name: &str) -> Option<Analysis> {
        Some(self.schema.get(name)?.full_text?.analysis)
    }

    /// Resolves `name:literal`. The weight of a default field applies here too, as in tantivy.
    fn resolve_qualified(
        &mut self,
        attribute: String,
        literal: Literal<'_>,
        context: Context,
    ) -> Option<Clause> {
        if self.analysis(&attribute).is_none() {
            // A value that is yet to be typed.
            if literal.text.is_empty() && literal.slop.is_none() {
                return None;
            }
            self.spend_budget(PASS_COST)?;
            let filter = match Place::find(&attribute, self.schema) {
                Some(place) => Some(place.equals(literal)),
                None => Column::find(&attribute, self.schema)
                    .and_then(|column| column.equals(literal.text, literal.is_prefix)),
            };
            return Some(self.condition(&attribute, literal.label(&attribute), filter));
        }
        let weight = self
            .fields
            .iter()
            .find(|field| field.attribute == attribute)
            .map_or(1.0, |field| field.weight);
        self.literal(&[SearchField { attribute, weight }], literal, context)
    }

    fn exists(&mut self, name: &str) -> Clause {
        let is_json = Place::find(name, self.schema).is_some();
        let nested_names = self.schema.attributes.keys().filter(|other| {
            !is_json
                && self.schema.nesting.covers(name, other)
                && self.schema.nesting.get(other).is_none()
        });
        let names: Vec<&str> = nested_names
            .map(String::as_str)
            .chain((name == "id" || is_json).then_some(name))
            .collect();
        let presence_filters = names.into_iter().map(|name| Filter::Present {
            attribute: name.to_owned(),
        });
        self.condition(
            name,
            format!("{name}:*"),
            Some(Filter::Or(presence_filters.collect())),
        )
    }

    fn range(&mut self, name: &str, range: TermRange) -> Option<Clause> {
        self.spend_budget(PASS_COST)?;
        let label = format!("{name}:{}", format_range(&range));
        let filter = match self.analysis(name) {
            Some(analysis) => {
                let plain_analysis = Analysis {
                    stemming: false,
                    remove_stopwords: false,
                    ..analysis
                };
                let term = |text: String| {
                    analyze_query(&plain_analysis, &[&text], false)
                        .tokens
                        .first()
                        .map_or(text, |(_, term)| term.to_string())
                };
                Some(Filter::TermRange {
                    attribute: name.to_owned(),
                    range: (range.0.map(term), range.1.map(term)),
                })
            }
            None => match Place::find(name, self.schema) {
                Some(place) => Some(place.range(&range)),
                None => {
                    Column::find(name, self.schema).and_then(|column| column.range_filter(&range))
                }
            },
        };
        Some(self.condition(name, label, filter))
    }

    /// Wraps a filter on attribute `name`; one that is missing or does not bind matches nothing.
    fn condition(&mut self, name: &str, label: String, filter: Option<Filter>) -> Clause {
        let problem = match (filter, Column::find(name, self.schema)) {
            (Some(filter), _) => match filter::bind(&filter, self.schema) {
                Ok(_) => return Clause::Condition { label, filter },
                Err(error) => error.message().to_owned(),
            },
            (None, Some(column)) => format!("`{name}` holds values of type {}", column.kind.name()),
            (None, None) => format!("`{name}` has no values to compare"),
        };
        self.warn_no_match(&format!("`{label}` matches nothing: {problem}"))
    }

    fn warn_once(&mut self, warning: &str) {
        if !self.warnings.iter().any(|known| known == warning) {
            self.warnings.push(warning.to_owned());
        }
    }

    fn warn_no_match(&mut self, warning: &str) -> Clause {
        self.warnings.push(warning.to_owned());
        Clause::match_none()
    }

    /// Takes from the budget; `None` once it is exhausted.
    fn spend_budget(&mut self, cost: usize) -> Option<()> {
        let budget_left = self.budget.checked_sub(cost);
        if budget_left.is_none() && self.budget > 0 || budget_left == Some(0) && cost > 0 {
            self.warnings.insert(
                0,
                "the end of the text was ignored: it has too many words and phrases".to_owned(),
            );
        }
        self.budget = budget_left.unwrap_or(0);
        budget_left.map(drop)
    }
}
