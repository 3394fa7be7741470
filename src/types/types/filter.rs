//! The filter syntax tree, before binding to a schema.

use std::collections::BTreeSet;
use std::ops::{Bound, RangeInclusive};

use serde::{Deserialize, Serialize};

use super::Language;
use super::document::RawValue;
use super::geo::Region;
use super::json::JsonPath;
use super::tokens::QueryTokens;

/// A comparison that takes one value, `null` included.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub enum CompareOp {
    /// Equal; with `null`: missing.
    Eq,
    /// The exact complement of `Eq`.
    NotEq,
    /// Less; a missing value sorts below everything.
    Lt,
    /// Less or equal.
    Lte,
    /// Greater.
    Gt,
    /// Greater or equal.
    Gte,
}

impl CompareOp {
    /// All variants.
    pub const ALL: [Self; 6] = [
        Self::Eq,
        Self::NotEq,
        Self::Lt,
        Self::Lte,
        Self::Gt,
        Self::Gte,
    ];

    /// The name the API uses.
    pub fn name(self) -> &'static str {
        match self {
            Self::Eq => "Eq",
            Self::NotEq => "NotEq",
            Self::Lt => "Lt",
            Self::Lte => "Lte",
            Self::Gt => "Gt",
            Self::Gte => "Gte",
        }
    }
}

/// A predicate on list elements; a missing list counts as empty.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub enum ListOp {
    /// Any element equals the operand.
    Contains,
    /// The exact complement of `Contains`.
    NotContains,
    /// Any element is among the operands.
    ContainsAny,
    /// The exact complement of `ContainsAny`.
    NotContainsAny,
    /// Any element is less.
    AnyLt,
    /// Any element is less or equal.
    AnyLte,
    /// Any element is greater.
    AnyGt,
    /// Any element is greater or equal.
    AnyGte,
}

impl ListOp {
    /// All variants.
    pub const ALL: [Self; 8] = [
        Self::Contains,
        Self::NotContains,
        Self::ContainsAny,
        Self::NotContainsAny,
        Self::AnyLt,
        Self::AnyLte,
        Self::AnyGt,
        Self::AnyGte,
    ];

    /// The name the API uses.
    pub fn name(self) -> &'static str {
        match self {
            Self::Contains => "Contains",
            Self::NotContains => "NotContains",
            Self::ContainsAny => "ContainsAny",
            Self::NotContainsAny => "NotContainsAny",
            Self::AnyLt => "AnyLt",
            Self::AnyLte => "AnyLte",
            Self::AnyGt => "AnyGt",
            Self::AnyGte => "AnyGte",
        }
    }
}

/// A pattern match on a string or the elements of a string list.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub enum PatternOp {
    /// The whole text matches a glob.
    Glob,
    /// The exact complement of `Glob`.
    NotGlob,
    /// Case-insensitive `Glob`.
    IGlob,
    /// The exact complement of `IGlob`.
    NotIGlob,
    /// A substring matches a regular expression.
    Regex,
}

impl PatternOp {
    /// All variants.
    pub const ALL: [Self; 5] = [
        Self::Glob,
        Self::NotGlob,
        Self::IGlob,
        Self::NotIGlob,
        Self::Regex,
    ];

    /// The name the API uses.
    pub fn name(self) -> &'static str {
        match self {
            Self::Glob => "Glob",
            Self::NotGlob => "NotGlob",
            Self::IGlob => "IGlob",
            Self::NotIGlob => "NotIGlob",
            Self::Regex => "Regex",
        }
    }
}

/// A predicate on the tokens of a text.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub enum TokenOp {
    /// Contains all query tokens.
    All,
    /// Contains at least one query token.
    Any,
    /// Contains the query tokens as a phrase.
    Sequence,
}

impl TokenOp {
    /// All variants.
    pub const ALL: [Self; 3] = [Self::All, Self::Any, Self::Sequence];

    /// The name the API uses.
    pub fn name(self) -> &'static str {
        match self {
            Self::All => "ContainsAllTokens",
            Self::Any => "ContainsAnyToken",
            Self::Sequence => "ContainsTokenSequence",
        }
    }
}

/// A test of the values at a path. Unless it says otherwise, it holds if any value or element of a list passes, and a value of
/// another type does not.
#[derive(Debug, Clone, PartialEq, Hash, Serialize, Deserialize)]
pub enum JsonTest {
    /// Equal to one of these scalars, and of its type: 1 is not 1.0.
    OneOf(Vec<RawValue>),
    /// Neither null nor one of these scalars.
    NoneOf(Vec<RawValue>),
    /// A number, as the order bits of its `f64`.
    Numbers(RangeInclusive<u64>),
    /// A text that is a date or a time, as the order bits of its microseconds.
    Times(RangeInclusive<u64>),
    /// A text, by its bytes.
    Texts(TermRange),
    /// A text that begins with this one.
    Prefix(String),
    /// A text with the words of this one.
    Words(TokenOp, String, Box<WordRules>),
    /// A point in the region.
    Within(Region),
    /// A stored null.
    Null,
    /// No value but nulls and empty lists.
    Empty,
    /// A list of so many elements. Null and a missing value count as 0, and any other value as 1.
    Count(RangeInclusive<u64>),
    /// An object in a list for which a filter holds, whose leaves are tests with paths into that object.
    Element(Box<Filter>),
}

/// The way in which [`JsonTest::Words`] cuts texts. By default, words are the runs of letters and digits, in any case.
#[derive(Debug, Clone, Default, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct WordRules {
    /// Whether only white space ends a word.
    pub keeps_punctuation: bool,
    /// Whether upper and lower case differ.
    pub keeps_case: bool,
    /// Whether a word of the query finds all that begin with it.
    pub matches_prefixes: bool,
    /// Shorter words are left out.
    pub min_chars: usize,
    /// Longer words are left out, or cut if they are prefixes.
    pub max_chars: Option<usize>,
    /// Words that are left out, except as prefixes.
    pub stop_words: BTreeSet<String>,
    /// Whether numbers count as texts, and so does every value within an object or a list.
    pub looks_inside: bool,
    /// Whether letters with accents count as their ASCII spellings.
    #[serde(default)]
    pub folds_to_ascii: bool,
    /// The language whose stems stand for the words.
    #[serde(default)]
    pub stemmer: Option<Language>,
    /// Whether the scripts without spaces are cut into pairs of letters. The other scripts then lose their accents.
    #[serde(default)]
    pub cuts_unspaced_scripts: bool,
    /// Whether the words may stand in different elements of a list.
    #[serde(default)]
    pub spans_elements: bool,
}

impl Filter {
    /// The conjunction of the filters that are set; `None` if none is.
    pub fn both(first: Option<Self>, second: Option<Self>) -> Option<Self> {
        first
            .into_iter()
            .chain(second)
            .reduce(|first, second| Self::And(vec![first, second]))
    }

    /// The attribute that a leaf names.
    pub fn attribute(&self) -> Option<&str> {
        match self {
            Self::And(_) | Self::Or(_) | Self::Not(_) | Self::Id(_) => None,
            Self::Compare { attribute, .. }
            | Self::Present { attribute }
            | Self::In { attribute, .. }
            | Self::List { attribute, .. }
            | Self::Tokens { attribute, .. }
            | Self::Terms { attribute, .. }
            | Self::TermRange { attribute, .. }
            | Self::Fuzzy { attribute, .. }
            | Self::Pattern { attribute, .. }
            | Self::Json { attribute, .. } => Some(attribute),
        }
    }

    /// Counts the bytes of the texts that are to be split into tokens.
    pub fn token_bytes(&self) -> usize {
        let text_bytes = |value: &RawValue| match value {
            RawValue::String(text) => text.len(),
            _ => 0,
        };
        match self {
            Self::And(children) | Self::Or(children) => {
                children.iter().map(Self::token_bytes).sum()
            }
            Self::Not(child) => child.token_bytes(),
            Self::Tokens {
                value: RawValue::Array(texts),
                ..
            } => texts.iter().map(text_bytes).sum(),
            Self::Tokens { value, .. } => text_bytes(value),
            Self::Json {
                test: JsonTest::Words(_, text, _),
                ..
            } => text.len(),
            Self::Json {
                test: JsonTest::Element(filter),
                ..
            } => filter.token_bytes(),
            _ => 0,
        }
    }

    /// Counts the glob, regex and fuzzy patterns.
    pub fn patterns(&self) -> usize {
        match self {
            Self::And(children) | Self::Or(children) => children.iter().map(Self::patterns).sum(),
            Self::Not(child) => child.patterns(),
            Self::Pattern { .. } | Self::Fuzzy { .. } | Self::TermRange { .. } => 1,
            Self::Compare { .. }
            | Self::Present { .. }
            | Self::Id(_)
            | Self::In { .. }
            | Self::List { .. }
            | Self::Terms { .. }
            | Self::Json { .. }
            | Self::Tokens { .. } => 0,
        }
    }
}

/// The lower and upper bound of a term range.
pub type TermRange = (Bound<String>, Bound<String>);

/// A filter tree.
#[derive(Debug, Clone, PartialEq, Hash, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub enum Filter {
    /// Conjunction; an empty list is true.
    And(Vec<Filter>),
    /// Disjunction; an empty list is false.
    Or(Vec<Filter>),
    /// The complement.
    Not(Box<Filter>),
    /// `[attribute, op, value]`.
    Compare {
        /// Attribute name, or `id`.
        attribute: String,
        /// The operator.
        op: CompareOp,
        /// The operand.
        value: RawValue,
    },
    /// The attribute is not null. Accompanies another predicate on it, and accepts any attribute that predicate does.
    Present {
        /// Attribute name, or `id`.
        attribute: String,
    },
    /// The document with this id. An id of another kind matches nothing.
    Id(RawValue),
    /// `[attribute, "In", list]`, or `NotIn` where `negated`.
    In {
        /// Attribute name, or `id`.
        attribute: String,
        /// The operands; never null.
        values: Vec<RawValue>,
        /// Whether it is `NotIn`.
        negated: bool,
    },
    /// `[attribute, op, value]` on the elements of a list.
    List {
        /// Attribute name, or `id`.
        attribute: String,
        /// The operator.
        op: ListOp,
        /// The operand: a list for `ContainsAny` and its complement.
        value: RawValue,
    },
    /// `[attribute, op, text]` on a full-text attribute.
    Tokens {
        /// Attribute name.
        attribute: String,
        /// The operator.
        op: TokenOp,
        /// The operand: text, or a list of tokens.
        value: RawValue,
        /// Whether the last token is matched as a prefix.
        last_as_prefix: bool,
    },
    /// Like `Tokens`, for text that is analyzed already.
    Terms {
        /// Attribute name.
        attribute: String,
        /// The operator.
        op: TokenOp,
        /// The operand.
        terms: QueryTokens,
        /// The positions by which the terms of a phrase may be displaced, in total.
        slop: u32,
    },
    /// A full-text attribute has a term in this lexicographic range.
    TermRange {
        /// Attribute name.
        attribute: String,
        /// The range.
        range: TermRange,
    },
    /// `[attribute, "Fuzzy", text, options]`: a fuzzy substring match.
    Fuzzy {
        /// Attribute name.
        attribute: String,
        /// The operand, which should be text.
        value: RawValue,
        /// Pairs of minimum query length in characters and allowed edit distance.
        edits: Vec<(usize, u8)>,
        /// Whether matching is case-sensitive.
        case_sensitive: bool,
    },
    /// `[attribute, op, pattern]` on text.
    Pattern {
        /// Attribute name, or `id`.
        attribute: String,
        /// The operator.
        op: PatternOp,
        /// The operand, which should be text.
        value: RawValue,
    },
    /// A test inside an attribute of type `json`.
    Json {
        /// Attribute name, which may go on with the start of the path.
        attribute: String,
        /// The path, or its rest.
        path: JsonPath,
        /// The test.
        test: JsonTest,
    },
}
