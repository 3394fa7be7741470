//! Resolves a syntax tree against a schema. Whatever does not fit is searched as words or matches nothing, with a warning.

use std::collections::BTreeMap;

use tantivy_query_grammar::{Occur, UserInputAst, UserInputLeaf};

use super::clause::{Clause, Group};
use super::condition::Column;
use super::leaf::{Literal, bound, equality_attribute, format_range, is_unqualified, leaf_field};
use super::typos::{Correction, Word};
use super::{Interpretation, SearchBox, SearchField, Translation, syntax};
use crate::error::Result;
use crate::filter;
use crate::query::order::not_found;
use crate::text::{QueryTokens, analyze_query, is_unspaced};
use crate::types::filter::{Filter, TermRange};
use crate::types::{Analysis, NamespaceSchema, system};

/// The work that one search may cause, in terms looked up.
const TERM_BUDGET: usize = 4_096;
/// The cost of a phrase, prefix, boost or pattern, each of which needs a pass of its own.
const PASS_COST: usize = 32;
/// The range of boosts. A match needs a positive, finite score.
const BOOST_MIN: f64 = 1e-6;
const BOOST_MAX: f64 = 1e6;
const WARNINGS_MAX: usize = 16;

/// The role of a clause in its query.
#[derive(Debug, Clone, Copy, Default)]
struct Context {
    is_optional: bool,
    is_negated: bool,
}

struct Resolver<'a> {
    schema: &'a NamespaceSchema,
    search: &'a SearchBox,
    fields: &'a [SearchField],
    corrections: &'a [Correction],
    budget: usize,
    words: Vec<Word>,
    warnings: Vec<String>,
}

pub(super) fn resolve(
    search: &SearchBox,
    schema: &NamespaceSchema,
    corrections: &[Correction],
) -> Result<Translation> {
    let fields = &default_fields(search, schema)?;
    let mut warnings = Vec::new();
    let ast = syntax::parse(&search.text, search.last_as_prefix, &mut warnings);
    let mut resolver = Resolver {
        schema,
        search,
        fields,
        corrections,
        budget: TERM_BUDGET,
        words: Vec::new(),
        warnings,
    };
    let root = match ast {
        None => Clause::match_all(),
        Some(ast) => resolver
            .operands(&[(None, ast)], Context::default())
            .unwrap_or_else(|| resolver.warn_no_match("the text has no searchable word")),
    };
    let mut warnings: Vec<String> = Vec::new();
    for warning in resolver.warnings {
        if warnings.len() < WARNINGS_MAX && !warnings.contains(&warning) {
            warnings.push(warning);
        }
    }
    let spellings = |correction: &Correction| {
        correction
            .suggestions
            .iter()
            .map(|suggestion| suggestion.text.clone())
            .collect()
    };
    let interpretation = Interpretation {
        query: root.to_query_string(),
        fields: fields.iter().map(|field| field.attribute.clone()).collect(),
        corrections: corrections
            .iter()
            .map(|correction| (correction.word.text.clone(), spellings(correction)))
            .collect(),
        warnings,
    };
    Ok(Translation {
        root,
        words: resolver.words,
        interpretation,
    })
}

fn default_fields(search: &SearchBox, schema: &NamespaceSchema) -> Result<Vec<SearchField>> {
    if let Some(unknown) = search
        .fields
        .iter()
        .find(|field| field.attribute != "id" && schema.get(&field.attribute).is_none())
    {
        return Err(not_found(&unknown.attribute).within("`search.fields`"));
    }
    if !search.fields.is_empty() {
        return Ok(search.fields.clone());
    }
    let texts = schema
        .attributes
        .iter()
        .filter(|(_, attribute)| attribute.full_text.is_some());
    Ok(texts
        .map(|(name, _)| SearchField {
            attribute: name.clone(),
            weight: 1.0,
        })
        .collect())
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
        for (sign, ast) in operands {
            let occur = sign.unwrap_or(if self.search.requires_all {
                Occur::Must
            } else {
                Occur::Should
            });
            let context = Context {
                is_optional: occur == Occur::Should,
                is_negated: context.is_negated ^ (occur == Occur::MustNot),
            };
            let Some(clause) = self.node(ast, context) else {
                continue;
            };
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
            let filter = Column::find(&attribute, self.schema)
                .and_then(|column| column.equals(literal.text, literal.is_prefix));
            return Some(self.condition(&attribute, literal.label(&attribute), filter));
        }
        let weight = self
            .fields
            .iter()
            .find(|field| field.attribute == attribute)
            .map_or(1.0, |field| field.weight);
        self.literal(&[SearchField { attribute, weight }], literal, context)
    }

    /// Resolves a word or phrase that may occur in any of `fields`.
    fn literal(
        &mut self,
        fields: &[SearchField],
        literal: Literal<'_>,
        context: Context,
    ) -> Option<Clause> {
        if fields.is_empty() {
            self.warnings.push(
                "words cannot be searched: no attribute has `full_text_search` in the schema"
                    .to_owned(),
            );
            return Some(Clause::match_none());
        }
        let (mut clauses, mut analyses) = (Vec::new(), Vec::new());
        for SearchField { attribute, weight } in fields {
            let clause = match self.analysis(attribute) {
                Some(analysis) => {
                    analyses.push((attribute.clone(), analysis));
                    self.text(attribute, &analysis, literal, context)
                }
                None => self.spend_budget(PASS_COST).map(|()| {
                    let filter = Column::find(attribute, self.schema)
                        .and_then(|column| column.equals(literal.text, literal.is_prefix));
                    let filter = filter.filter(|filter| filter::bind(filter, self.schema).is_ok());
                    filter.map_or_else(Clause::match_none, |filter| Clause::Condition {
                        label: literal.label(attribute),
                        filter,
                    })
                }),
            };
            clauses.extend(clause.map(|clause| clause.boosted(*weight)));
        }
        if self.search.corrects_typos
            && literal.slop.is_none()
            && !context.is_negated
            && !clauses.is_empty()
            && let Some(word) = Word::new(literal.text, literal.is_prefix, &analyses)
        {
            clauses.extend(self.replacements(&word, fields));
            if !self.words.contains(&word) {
                self.words.push(word);
            }
        }
        Clause::any(clauses)
    }

    /// The terms that replace a misspelled word. Each suggestion weighs half as much as the one before.
    fn replacements(&self, word: &Word, fields: &[SearchField]) -> Vec<Clause> {
        let correction = self
            .corrections
            .iter()
            .find(|correction| correction.word == *word);
        let (mut clauses, mut weight) = (Vec::new(), 1.0);
        for suggestion in correction
            .iter()
            .flat_map(|correction| &correction.suggestions)
        {
            for (attribute, term) in &suggestion.terms {
                let field = fields.iter().find(|field| field.attribute == *attribute);
                let text = Clause::Text {
                    attribute: attribute.clone(),
                    terms: QueryTokens::of([term.clone()]),
                    slop: None,
                };
                clauses.push(text.boosted(weight * field.map_or(1.0, |field| field.weight)));
            }
            weight /= 2.0;
        }
        clauses
    }

    fn text(
        &mut self,
        attribute: &str,
        analysis: &Analysis,
        literal: Literal<'_>,
        context: Context,
    ) -> Option<Clause> {
        let complete_tokens = analyze_query(analysis, &[literal.text], false);
        let prefix_tokens = literal
            .is_prefix
            .then(|| analyze_query(analysis, &[literal.text], true))
            .filter(|prefix_tokens| prefix_tokens.prefix.is_some());
        let n_terms = prefix_tokens
            .as_ref()
            .map_or(complete_tokens.tokens.len(), |prefix_tokens| {
                prefix_tokens.tokens.len() + 1
            });
        // `wi-fi` is a phrase where it decides a match. A sentence without spaces is not.
        let is_compound = !context.is_optional && !literal.text.chars().any(is_unspaced);
        let slop = literal
            .slop
            .or(is_compound.then_some(0))
            .filter(|_| n_terms > 1);
        let is_costly = slop.is_some() || prefix_tokens.is_some() || !context.is_optional;
        self.spend_budget(n_terms + if is_costly { PASS_COST } else { 0 })?;
        let clause = |terms: QueryTokens| Clause::Text {
            attribute: attribute.to_owned(),
            terms,
            slop,
        };
        match prefix_tokens {
            None => (!complete_tokens.is_empty()).then(|| clause(complete_tokens)),
            // A finished word is longer than its stem, so the prefix alone would miss it.
            Some(prefix_tokens) if slop.is_none() => Some(clause(QueryTokens {
                prefix: prefix_tokens.prefix,
                ..complete_tokens
            })),
            Some(prefix_tokens) if analysis.stemming && complete_tokens.tokens.len() == n_terms => {
                Clause::any(vec![clause(prefix_tokens), clause(complete_tokens)])
            }
            Some(prefix_tokens) => Some(clause(prefix_tokens)),
        }
    }

    fn exists(&mut self, name: &str) -> Clause {
        let nested_names = self.schema.attributes.keys().filter(|other| {
            self.schema.nesting.covers(name, other) && self.schema.nesting.get(other).is_none()
        });
        let names: Vec<&str> = nested_names
            .map(String::as_str)
            .chain((name == "id").then_some(name))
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
            None => Column::find(name, self.schema).and_then(|column| column.range_filter(&range)),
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
