//! The canonical bytes of filters. Operators go by their names in the API.

use std::ops::Bound;

use sha2::Sha256;

use super::Encode;
use crate::types::filter::Filter;
use crate::types::tokens::QueryTokens;

impl Encode for Filter {
    fn encode(&self, out: &mut Sha256) {
        match self {
            Self::And(children) => ("and", children).encode(out),
            Self::Or(children) => ("or", children).encode(out),
            Self::Not(child) => ("not", child).encode(out),
            Self::Compare {
                attribute,
                op,
                value,
            } => ("compare", attribute, op.name(), value).encode(out),
            Self::Present { attribute } => ("present", attribute).encode(out),
            Self::Id(id) => ("id", id).encode(out),
            Self::In {
                attribute,
                values,
                negated,
            } => ("in", attribute, values, negated).encode(out),
            Self::List {
                attribute,
                op,
                value,
            } => ("list", attribute, op.name(), value).encode(out),
            Self::Tokens {
                attribute,
                op,
                value,
                last_as_prefix,
            } => ("tokens", attribute, op.name(), value, last_as_prefix).encode(out),
            Self::Terms {
                attribute,
                op,
                terms,
                slop,
            } => ("terms", attribute, op.name(), terms, slop).encode(out),
            Self::TermRange { attribute, range } => ("term_range", attribute, range).encode(out),
            Self::Fuzzy {
                attribute,
                value,
                edits,
                case_sensitive,
            } => ("fuzzy", attribute, value, edits, case_sensitive).encode(out),
            Self::Pattern {
                attribute,
                op,
                value,
            } => ("pattern", attribute, op.name(), value).encode(out),
        }
    }
}

impl Encode for QueryTokens {
    fn encode(&self, out: &mut Sha256) {
        let Self { tokens, prefix } = self;
        (tokens, prefix).encode(out);
    }
}

impl Encode for Bound<String> {
    fn encode(&self, out: &mut Sha256) {
        match self {
            Self::Included(term) => ("included", term).encode(out),
            Self::Excluded(term) => ("excluded", term).encode(out),
            Self::Unbounded => "unbounded".encode(out),
        }
    }
}
