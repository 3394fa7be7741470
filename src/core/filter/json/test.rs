//! The meaning of a test, on a parsed value.

use std::collections::BTreeSet;
use std::ops::RangeBounds;
use std::sync::Arc;

use serde_json::Value as Json;

use crate::error::cancellation::checkpoint;
use crate::error::{Error, Result};
use crate::filter::pattern::Pattern;
use crate::rows::json::{microseconds, term_of};
use crate::text::{TextUse, json_words};
use crate::types::document::RawValue;
use crate::types::filter::{Filter, JsonTest, TokenOp, WordRules};
use crate::types::geo::GeoPoint;
use crate::types::json::JsonPath;
use crate::types::order_bits;

/// A test at a path, ready for many values.
#[derive(Debug, Clone, PartialEq)]
pub struct PathTest {
    pub(super) path: JsonPath,
    pub(super) test: JsonTest,
    /// The operands of `OneOf` and `NoneOf`.
    operands: BTreeSet<String>,
    words: Vec<String>,
    pub(super) inner: Option<Box<Condition>>,
    /// A further demand on the text that has the prefix.
    pub(super) pattern: Option<Arc<Pattern>>,
}

/// The filter of [`JsonTest::Element`].
#[derive(Debug, Clone, PartialEq)]
pub(super) enum Condition {
    And(Vec<Condition>),
    Or(Vec<Condition>),
    Not(Box<Condition>),
    Leaf(Box<PathTest>),
}

impl Condition {
    fn new(filter: &Filter) -> Result<Self> {
        let all = |children: &[Filter]| children.iter().map(Self::new).collect::<Result<_>>();
        Ok(match filter {
            Filter::And(children) => Self::And(all(children)?),
            Filter::Or(children) => Self::Or(all(children)?),
            Filter::Not(child) => Self::Not(Box::new(Self::new(child)?)),
            Filter::Json { path, test, .. } => {
                Self::Leaf(Box::new(PathTest::new(path.clone(), test.clone())?))
            }
            _ => {
                return Err(Error::invalid(
                    "the filter of an element can only test paths into that element",
                ));
            }
        })
    }

    fn holds(&self, root: &Json) -> bool {
        match self {
            Self::And(children) => children.iter().all(|child| child.holds(root)),
            Self::Or(children) => children.iter().any(|child| child.holds(root)),
            Self::Not(child) => !child.holds(root),
            Self::Leaf(test) => test.holds(Some(root)),
        }
    }
}

/// Like the term, but with the whole of a long text.
fn key_of(value: &Json) -> String {
    value
        .as_str()
        .map_or_else(|| term_of(value), |text| format!("\"{text}"))
}

fn words(text: &str, op: TokenOp, rules: &WordRules, text_use: TextUse) -> Vec<String> {
    let is_phrase = op == TokenOp::Sequence && !rules.matches_prefixes;
    json_words(
        text,
        rules,
        if is_phrase { TextUse::Phrase } else { text_use },
    )
}

impl PathTest {
    /// Errors: `InvalidRequest` for the filter of an element.
    pub(super) fn new(path: JsonPath, test: JsonTest) -> Result<Self> {
        let (mut operands, mut query_words, mut inner) = (BTreeSet::new(), Vec::new(), None);
        match &test {
            JsonTest::OneOf(values) | JsonTest::NoneOf(values) => operands.extend(
                values
                    .iter()
                    .map(RawValue::to_json)
                    .map(|value| key_of(&value)),
            ),
            JsonTest::Words(op, text, rules) => {
                query_words = words(text, *op, rules, TextUse::Query)
            }
            JsonTest::Element(filter) => inner = Some(Box::new(Condition::new(filter)?)),
            _ => {}
        }
        Ok(Self {
            path,
            test,
            operands,
            words: query_words,
            inner,
            pattern: None,
        })
    }

    /// Tests for a text that matches a pattern.
    pub(super) fn of_pattern(path: JsonPath, pattern: Pattern) -> Result<Self> {
        let test = Self::new(path, JsonTest::Prefix(pattern.prefix().to_owned()))?;
        Ok(Self {
            pattern: Some(Arc::new(pattern)),
            ..test
        })
    }

    /// The number of its operands.
    pub(in crate::filter) fn parts(&self) -> usize {
        self.operands.len() + self.words.len()
    }

    /// Tests the value of a row, if it has one.
    pub(in crate::filter) fn holds(&self, root: Option<&Json>) -> bool {
        let values = || root.map(|root| self.path.values(root)).unwrap_or_default();
        let count = |value: &Json| {
            value
                .as_array()
                .map_or(u64::from(!value.is_null()), |items| items.len() as u64)
        };
        match (&self.test, &self.inner) {
            (JsonTest::Empty, _) => values().into_iter().all(|value| count(value) == 0),
            (JsonTest::Count(range), _) => match &values()[..] {
                [] => range.contains(&0),
                values => values.iter().any(|value| range.contains(&count(value))),
            },
            (_, Some(inner)) => {
                let mut elements = values().into_iter().filter_map(Json::as_array).flatten();
                elements.any(|element| element.is_object() && inner.holds(element))
            }
            (JsonTest::Words(TokenOp::All, _, rules), _) if rules.spans_elements => {
                let elements = root.into_iter().flat_map(|root| self.path.elements(root));
                let texts = elements.filter_map(Json::as_str);
                let own_words = texts.flat_map(|text| json_words(text, rules, TextUse::Stored));
                self.finds_words(own_words.collect(), TokenOp::All, rules)
            }
            _ => root
                .is_some_and(|root| self.path.elements(root).any(|element| self.passes(element))),
        }
    }

    fn finds_words(&self, own_words: Vec<String>, op: TokenOp, rules: &WordRules) -> bool {
        if self.words.is_empty() {
            return false;
        }
        if op == TokenOp::Sequence {
            return own_words
                .windows(self.words.len())
                .inspect(|_| checkpoint())
                .any(|window| window == self.words);
        }
        let own_words = BTreeSet::from_iter(own_words);
        let mut found = self.words.iter().map(|word| {
            let next = own_words.range::<String, _>(word..).next();
            next.is_some_and(|next| {
                next == word || rules.matches_prefixes && next.starts_with(word)
            })
        });
        if op == TokenOp::All {
            found.all(|is_found| is_found)
        } else {
            found.any(|is_found| is_found)
        }
    }

    fn passes(&self, element: &Json) -> bool {
        checkpoint();
        match (&self.test, element) {
            (JsonTest::Null, _) => element.is_null(),
            (_, Json::Null) => false,
            (JsonTest::OneOf(_), _) => self.operands.contains(&key_of(element)),
            (JsonTest::NoneOf(_), _) => !self.operands.contains(&key_of(element)),
            (JsonTest::Numbers(range), _) => element
                .as_f64()
                .is_some_and(|number| range.contains(&order_bits::of_float(number))),
            (JsonTest::Times(range), Json::String(text)) => {
                microseconds(text).is_some_and(|time| range.contains(&order_bits::of_int(time)))
            }
            (JsonTest::Texts(range), Json::String(text)) => range.contains(text),
            (JsonTest::Prefix(prefix), Json::String(text)) => {
                text.starts_with(prefix) && self.pattern.iter().all(|pattern| pattern.matches(text))
            }
            (JsonTest::Words(.., rules), Json::Object(entries)) if rules.looks_inside => {
                entries.values().any(|inner| self.passes(inner))
            }
            (JsonTest::Words(.., rules), Json::Array(items)) if rules.looks_inside => {
                items.iter().any(|inner| self.passes(inner))
            }
            (JsonTest::Words(.., rules), Json::Number(number)) if rules.looks_inside => {
                self.passes(&number.to_string().into())
            }
            (JsonTest::Words(op, _, rules), Json::String(text)) => {
                self.finds_words(words(text, *op, rules, TextUse::Stored), *op, rules)
            }
            (JsonTest::Within(region), _) => {
                GeoPoint::of(element).is_some_and(|point| region.contains(point))
            }
            _ => false,
        }
    }
}
