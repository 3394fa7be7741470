//! The canonical bytes of the parts of a query that determine its rows and their order.

use sha2::Sha256;

use super::Encode;
use crate::query::request::{AsOf, Curve, Fold, GroupBy, OrderKey, Point, RankBy, ScoreExpr};
use crate::query::search::{SearchBox, SearchField};

impl Encode for Point {
    fn encode(&self, out: &mut Sha256) {
        match self {
            Self::Seq(AsOf { seq, namespace }) => {
                ("seq", seq.0, namespace.map(|id| id.0.as_u128())).encode(out)
            }
            Self::Time(time) => ("time", time.0).encode(out),
            Self::Snapshot(name) => ("snapshot", name).encode(out),
        }
    }
}

impl Encode for RankBy {
    fn encode(&self, out: &mut Sha256) {
        match self {
            Self::Vector {
                attribute,
                vector,
                exact,
            } => ("vector", attribute, vector, exact).encode(out),
            Self::Order(keys) => ("order", keys).encode(out),
            Self::Score(score) => ("score", score).encode(out),
            Self::Id => "id".encode(out),
        }
    }
}

impl Encode for OrderKey {
    fn encode(&self, out: &mut Sha256) {
        let Self {
            attribute,
            descending,
        } = self;
        (attribute, descending).encode(out);
    }
}

impl Encode for ScoreExpr {
    fn encode(&self, out: &mut Sha256) {
        match self {
            Self::Filter(filter) => ("filter", filter).encode(out),
            Self::Sparse { attribute, vector } => ("sparse", attribute, vector).encode(out),
            Self::Text {
                attribute,
                query,
                last_as_prefix,
            } => ("text", attribute, query, last_as_prefix).encode(out),
            Self::Terms { attribute, terms } => ("terms", attribute, terms).encode(out),
            Self::When { filter, clause } => ("when", filter, clause).encode(out),
            Self::Attribute(attribute) => ("attribute", attribute).encode(out),
            Self::Dist { attribute, origin } => ("dist", attribute, origin).encode(out),
            Self::Sum(clauses) => ("sum", clauses).encode(out),
            Self::Max { clauses, floor } => ("max", clauses, floor).encode(out),
            Self::Product { weight, clause } => ("product", weight, clause).encode(out),
            Self::Saturate { clause, curve } => ("saturate", clause, curve).encode(out),
            Self::Decay { clause, curve } => ("decay", clause, curve).encode(out),
        }
    }
}

impl Encode for Curve {
    fn encode(&self, out: &mut Sha256) {
        let Self {
            midpoint,
            is_duration,
            exponent,
        } = self;
        (midpoint, is_duration, exponent).encode(out);
    }
}

impl Encode for Fold {
    fn encode(&self, out: &mut Sha256) {
        match self {
            Self::Count => "count".encode(out),
            Self::Sum(attribute) => ("sum", attribute).encode(out),
            Self::Mean(attribute) => ("avg", attribute).encode(out),
            Self::Least(attribute) => ("min", attribute).encode(out),
            Self::Greatest(attribute) => ("max", attribute).encode(out),
            Self::Percentile(attribute, fraction) => {
                ("percentile", attribute, fraction).encode(out)
            }
        }
    }
}

impl Encode for GroupBy {
    fn encode(&self, out: &mut Sha256) {
        let Self {
            label,
            attribute,
            each,
        } = self;
        (label, attribute, each).encode(out);
    }
}

impl Encode for SearchBox {
    fn encode(&self, out: &mut Sha256) {
        let Self {
            text,
            fields,
            requires_all,
            last_as_prefix,
            corrects_typos,
        } = self;
        (text, fields, requires_all, last_as_prefix, corrects_typos).encode(out);
    }
}

impl Encode for SearchField {
    fn encode(&self, out: &mut Sha256) {
        let Self { attribute, weight } = self;
        (attribute, weight).encode(out);
    }
}
