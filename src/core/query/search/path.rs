//! Tests at a path into JSON from typed text, which stands for a value of each type that it can be read as.

use std::ops::Bound;

use super::condition::period;
use super::leaf::Literal;
use crate::types::document::RawValue;
use crate::types::filter::{Filter, JsonTest, TermRange, TokenOp, WordRules};
use crate::types::json::{JsonPath, between};
use crate::types::{NamespaceSchema, order_bits};

/// A JSON attribute, or a path into one.
#[derive(Debug, Clone, Copy)]
pub(super) struct Place<'a>(&'a str);

/// The order bits of the first and the last value that a text stands for.
type Span = (u64, u64);

fn number(text: &str) -> Option<Span> {
    let number = text.parse::<f64>().ok().filter(|number| number.is_finite());
    number.map(order_bits::of_float).map(|bits| (bits, bits))
}

fn time(text: &str) -> Option<Span> {
    let (first, last) = period(text)?;
    let bits = |microseconds: i64| order_bits::of_int(microseconds);
    Some((
        bits(first.0.saturating_mul(1_000)),
        bits(last.0.saturating_mul(1_000).saturating_add(999)),
    ))
}

impl<'a> Place<'a> {
    pub(super) fn find(name: &'a str, schema: &NamespaceSchema) -> Option<Self> {
        matches!(schema.nesting.json_path(name), Ok(Some(_))).then_some(Self(name))
    }

    fn test(self, test: JsonTest) -> Filter {
        Filter::Json {
            attribute: self.0.to_owned(),
            path: JsonPath::default(),
            test,
        }
    }

    /// Tests for the words, in their order, in any text or number at or below the path.
    pub(super) fn words(self, literal: Literal<'_>) -> Filter {
        let is_loose = literal.is_prefix || literal.slop.is_some_and(|slop| slop > 0);
        let op = if is_loose {
            TokenOp::All
        } else {
            TokenOp::Sequence
        };
        let rules = WordRules {
            matches_prefixes: literal.is_prefix,
            looks_inside: true,
            ..WordRules::default()
        };
        self.test(JsonTest::Words(
            op,
            literal.text.to_owned(),
            Box::new(rules),
        ))
    }

    /// Tests for a bool, a number or a date, and else for words. A number is not looked for among words, where `5` would find 5.5.
    pub(super) fn equals(self, literal: Literal<'_>) -> Filter {
        let text = literal.text;
        if literal.is_prefix {
            return self.words(literal);
        }
        let mut tests =
            Vec::from_iter(time(text).map(|(first, last)| JsonTest::Times(first..=last)));
        let flag = match text.to_ascii_lowercase().as_str() {
            "true" | "yes" => Some(true),
            "false" | "no" => Some(false),
            _ => None,
        };
        tests.extend(flag.map(|flag| JsonTest::OneOf(vec![RawValue::Bool(flag)])));
        let mut filters = Vec::from_iter(tests.into_iter().map(|test| self.test(test)));
        // Large integers share their floats.
        let integer = text
            .parse()
            .map(RawValue::Int)
            .or_else(|_| text.parse().map(RawValue::Uint));
        filters.push(
            match integer
                .ok()
                .or_else(|| number(text).and(text.parse().ok()).map(RawValue::Float))
            {
                Some(value) => Filter::In {
                    attribute: self.0.to_owned(),
                    values: vec![value, RawValue::String(text.into())],
                    negated: false,
                },
                None => self.words(literal),
            },
        );
        Filter::Or(filters)
    }

    /// Tests for a range of numbers or times, or of texts if the bounds are neither.
    pub(super) fn range(self, range: &TermRange) -> Filter {
        let bits = |span: fn(&str) -> Option<Span>| {
            let low = match &range.0 {
                Bound::Included(text) => Bound::Included(span(text)?.0),
                Bound::Excluded(text) => Bound::Excluded(span(text)?.1),
                Bound::Unbounded => Bound::Unbounded,
            };
            let high = match &range.1 {
                Bound::Included(text) => Bound::Included(span(text)?.1),
                Bound::Excluded(text) => Bound::Excluded(span(text)?.0),
                Bound::Unbounded => Bound::Unbounded,
            };
            Some(between(&[low], &[high]))
        };
        let tests = [
            bits(number).map(JsonTest::Numbers),
            bits(time).map(JsonTest::Times),
        ];
        let filters = Vec::from_iter(tests.into_iter().flatten().map(|test| self.test(test)));
        if filters.is_empty() {
            return self.test(JsonTest::Texts(range.clone()));
        }
        Filter::Or(filters)
    }
}
