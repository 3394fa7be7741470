//! Vectors that models make of texts. They follow their texts, so merges and undos do not take them for anybody's edit.

use std::collections::BTreeMap;
use std::sync::Arc;

use super::fields::Fields;
use crate::types::{NamespaceSchema, Value};

/// The squared distance, as a share of the squared length, within which a vector counts as unchanged. A provider's numbers differ
/// in their last digits from call to call.
const ROUNDING: f64 = 1e-4;
/// The same within which two vectors may be one model's for one text: a cosine of 0.99. Quantized models vary that much with the
/// other texts of a batch.
const MODEL_NOISE: f64 = 2e-2;
/// The same within which a vector is another's copy. Rounding to f16 stays below a quarter of it.
const COPY_ROUNDING: f64 = 1e-6;

/// The vector attributes that are derived from texts.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct DerivedVectors(BTreeMap<Arc<str>, Origin>);

#[derive(Debug, Clone, PartialEq, Eq)]
struct Origin {
    /// The text attribute; empty, as no attribute is named, once it was dropped.
    source: String,
    /// Whether the embedding has ended, so that a text may lack the vector.
    has_ended: bool,
}

impl DerivedVectors {
    /// Finds the attributes that a model fills under a schema.
    pub fn of(schema: &NamespaceSchema) -> Self {
        let origins = schema.embeddings().map(|(target, embedding)| {
            let origin = Origin {
                source: embedding.source.clone(),
                has_ended: false,
            };
            (target.into(), origin)
        });
        Self(origins.collect())
    }

    /// Adds attributes that a model has filled earlier, each with the name of its text.
    #[must_use]
    pub fn with_ended<'a>(mut self, ended: impl IntoIterator<Item = (&'a str, &'a str)>) -> Self {
        for (target, source) in ended {
            self.0.entry(target.into()).or_insert_with(|| Origin {
                source: source.to_owned(),
                has_ended: true,
            });
        }
        self
    }

    /// Adds the attributes that a model fills under an earlier schema.
    #[must_use]
    pub fn with_earlier(self, schema: &NamespaceSchema) -> Self {
        let embeddings = schema.embeddings();
        self.with_ended(embeddings.map(|(target, embedding)| (target, &*embedding.source)))
    }

    /// Lets the vectors of ended embeddings follow no text if `is_dropped` holds for its attribute.
    #[must_use]
    pub fn without_texts(mut self, is_dropped: impl Fn(&str) -> bool) -> Self {
        for origin in self.0.values_mut() {
            if origin.has_ended && is_dropped(&origin.source) {
                origin.source.clear();
            }
        }
        self
    }

    /// Whether there are none.
    pub fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    /// The text attribute that an attribute is derived from, if any.
    pub fn source_of(&self, name: &str) -> Option<&str> {
        self.0.get(name).map(|origin| &*origin.source)
    }

    /// Returns a document without them.
    pub fn strip(&self, fields: &Fields) -> Fields {
        let mut authored = fields.clone();
        authored.retain(|name, _| !self.0.contains_key(name));
        authored
    }

    /// Whether two versions of a document differ in nothing else.
    pub fn are_sole_difference(&self, before: &Fields, after: &Fields) -> bool {
        let is_authored = |(name, _): &(&Arc<str>, &Value)| !self.0.contains_key(*name);
        let authored_before = before.iter().filter(is_authored);
        authored_before.eq(after.iter().filter(is_authored))
    }

    /// Whether `after` is `before` with vectors that it lacked.
    pub fn are_sole_addition(&self, before: &Fields, after: &Fields) -> bool {
        after.len() > before.len()
            && self.are_sole_difference(before, after)
            && (before.iter()).all(|(name, value)| after.get(name) == Some(value))
    }

    /// Whether a write has replaced or removed a vector of the text in `source`.
    pub fn is_replaced(&self, source: &str, before: &Fields, after: &Fields) -> bool {
        let mut targets = self.0.iter().filter(|(_, origin)| origin.source == source);
        targets.any(|(target, _)| {
            before.contains_key(target) && !is_near(before.get(target), after.get(target), ROUNDING)
        })
    }

    /// Gives `fields` the vectors of `donor` for the texts that both have. Those that it has already stay, unless `replaces`.
    pub fn adopt(&self, fields: &mut Fields, donor: &Fields, replaces: bool) {
        for (target, origin) in &self.0 {
            if let Some(vector) = donor.get(target)
                && fields.get(&*origin.source) == donor.get(&*origin.source)
                && (origin.has_ended || fields.contains_key(&*origin.source))
                && (replaces || !fields.contains_key(target))
            {
                fields.insert(Arc::clone(target), vector.clone());
            }
        }
    }

    /// Gives the result of a three-way merge the vectors of its texts, from the base, the source and the branch, in that order.
    ///
    /// Returns whether both sides gave one text vectors that cannot be of one model. The result then has the branch's.
    pub fn merge(&self, merged: &mut Fields, versions: [Option<&Fields>; 3]) -> bool {
        let mut has_conflict = false;
        for (target, origin) in &self.0 {
            let text = merged.get(&*origin.source);
            // A version has a say if it has that text, and not just for want of its backfill no vector.
            let [base, ours, theirs] = versions.map(|version| {
                let fields = version.filter(|fields| fields.get(&*origin.source) == text)?;
                let vector = fields.get(target);
                (vector.is_some() || origin.has_ended || text.is_none()).then_some(vector)
            });
            let base = base.flatten();
            let vector = match (ours, theirs) {
                (Some(ours), Some(theirs)) if is_near(theirs, base, ROUNDING) => ours,
                (Some(ours), Some(theirs)) if is_near(ours, base, ROUNDING) => theirs,
                (Some(ours), Some(theirs)) if is_near(ours, theirs, MODEL_NOISE) => ours,
                (Some(_), Some(theirs)) => {
                    has_conflict = true;
                    theirs
                }
                _ => ours.or(theirs).flatten(),
            };
            match vector {
                Some(vector) => merged.insert(Arc::clone(target), vector.clone()),
                None => merged.remove(target),
            };
        }
        has_conflict
    }
}

/// Whether one model may have made both vectors of one text.
pub fn may_share_text(first: &[f32], second: &[f32]) -> bool {
    is_within(first, second, MODEL_NOISE)
}

/// Whether two vectors are the same, but for their rounding to f16 or to decimal digits.
pub fn is_copy(first: &[f32], second: &[f32]) -> bool {
    is_within(first, second, COPY_ROUNDING)
}

fn is_near(first: Option<&Value>, second: Option<&Value>, tolerance: f64) -> bool {
    match (first, second) {
        (Some(Value::Vector(first)), Some(Value::Vector(second))) => {
            is_within(first, second, tolerance)
        }
        _ => first == second,
    }
}

fn is_within(first: &[f32], second: &[f32], tolerance: f64) -> bool {
    let pairs = first.iter().zip(second);
    let pairs = pairs.map(|(a, b)| (f64::from(*a), f64::from(*b)));
    let distance: f64 = pairs.clone().map(|(a, b)| (a - b) * (a - b)).sum();
    let length: f64 = pairs.map(|(a, b)| (a * a + b * b) / 2.0).sum();
    first.len() == second.len() && distance <= tolerance * length
}
