//! Vectors as requests have them, their attributes, and Qdrant's scores. Pure.

use std::sync::Arc;

use serde_json::{Value, json};

use super::bm25;
use super::field::Field;
use crate::error::cancellation::checkpoint;
use crate::error::{Error, Result};
use crate::rows::raw;
use crate::types::document::RawValue;
use crate::types::{
    AttributeSchema, AttributeType, DistanceMetric, NamespaceSchema, Value as Stored,
};
use elacsym_engine::text::TextUse;

/// The attribute of the vector without a name, and the start of those of the others.
const UNNAMED_ATTRIBUTE: &str = "vector";
const NAMED_PREFIX: &str = "vector_";

/// Qdrant's names of the metrics.
pub(super) const DISTANCES: [(&str, DistanceMetric); 4] = [
    ("Cosine", DistanceMetric::Cosine),
    ("Euclid", DistanceMetric::EuclideanSquared),
    ("Dot", DistanceMetric::DotProduct),
    ("Manhattan", DistanceMetric::Manhattan),
];

pub(super) fn attribute_of(name: &str) -> String {
    if name.is_empty() {
        UNNAMED_ATTRIBUTE.to_owned()
    } else {
        format!("{NAMED_PREFIX}{name}")
    }
}

/// The form of a collection's vectors of one name.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Shape {
    Dense(usize),
    /// A list of vectors, compared by `max_sim`.
    Multi(usize),
    Sparse,
}

/// A collection's vectors of one name.
#[derive(Debug, Clone)]
pub(super) struct Space {
    pub(super) name: String,
    pub(super) attribute: String,
    pub(super) shape: Shape,
    pub(super) metric: DistanceMetric,
}

/// The value of a point or a query in one space.
#[derive(Debug, Clone, PartialEq)]
pub(super) enum Vector {
    Dense(Vec<f32>),
    Multi(Vec<Vec<f32>>),
    /// Ascending by index.
    Sparse(Vec<(u32, f32)>),
}

/// The shortest decimal number for a float, as clients have sent it.
pub(super) fn float_json(number: f32) -> Value {
    let mut text = [0; 32];
    let mut rest = &mut text[..];
    let n_free = serde_json::to_writer(&mut rest, &number.clamp(f32::MIN, f32::MAX))
        .map_or(0, |()| rest.len());
    serde_json::from_slice(&text[..text.len() - n_free]).unwrap_or_default()
}

fn floats(field: &Field<'_>) -> Result<Vec<f32>> {
    let number = |item: &Value| {
        item.as_f64()
            .map(|number| number as f32)
            .filter(|number| number.is_finite())
    };
    let numbers = field
        .value
        .as_array()
        .and_then(|items| items.iter().map(number).collect());
    numbers.ok_or_else(|| field.expected("a list of numbers that fit 32-bit floats"))
}

fn dense(field: &Field<'_>) -> Result<Vec<f32>> {
    Some(floats(field)?)
        .filter(|numbers| !numbers.is_empty())
        .ok_or_else(|| field.out_of_range("dense vector must not be empty"))
}

impl Vector {
    /// `text_use` decides the weights of a text in place of a vector.
    pub(super) fn parse(field: &Field<'_>, text_use: TextUse) -> Result<Self> {
        match field.value {
            Value::Array(items) if items.first().is_some_and(Value::is_array) => {
                let vectors = field.list(dense)?;
                if vectors
                    .iter()
                    .any(|vector| vector.len() != vectors[0].len())
                {
                    return Err(field.out_of_range("all vectors must have the same dimension"));
                }
                Ok(Self::Multi(vectors))
            }
            Value::Object(_) if field.get("model").is_some() => {
                bm25::embed(field, text_use).map(Self::Sparse)
            }
            Value::Object(_) => {
                let (indices, values) = (field.required("indices")?, field.required("values")?);
                let index = |item: &Value| u32::try_from(item.as_u64()?).ok();
                let numbers = indices
                    .value
                    .as_array()
                    .and_then(|items| items.iter().map(index).collect::<Option<Vec<_>>>());
                let numbers = numbers
                    .ok_or_else(|| indices.expected("a list of unsigned 32-bit integers"))?;
                let weights = floats(&values)?;
                if weights.len() != numbers.len() {
                    return Err(values.out_of_range("must be the same length as indices"));
                }
                let mut entries = Vec::from_iter(numbers.into_iter().zip(weights));
                entries.sort_unstable_by_key(|(index, _)| *index);
                if !entries.is_sorted_by(|first, second| first.0 < second.0) {
                    return Err(indices.out_of_range("must be unique"));
                }
                Ok(Self::Sparse(entries))
            }
            _ => dense(field).map(Self::Dense),
        }
    }

    /// Converts an attribute of a row; `None` if it is no vector.
    pub(super) fn stored(value: &Stored) -> Option<Self> {
        checkpoint();
        let numbers = |value: &Stored| match value {
            Stored::Vector(numbers) => Some(numbers.to_vec()),
            _ => None,
        };
        match value {
            Stored::Array(vectors) => vectors
                .iter()
                .map(numbers)
                .collect::<Option<_>>()
                .map(Self::Multi),
            Stored::Sparse(entries) => {
                let mut entries = Vec::from_iter(
                    entries
                        .iter()
                        .filter_map(|(dim, weight)| Some((dim.parse().ok()?, *weight))),
                );
                entries.sort_unstable_by_key(|(index, _)| *index);
                Some(Self::Sparse(entries))
            }
            other => numbers(other).map(Self::Dense),
        }
    }

    pub(super) fn to_json(&self) -> Value {
        let list = |numbers: &Vec<f32>| Value::from_iter(numbers.iter().copied().map(float_json));
        match self {
            Self::Dense(numbers) => list(numbers),
            Self::Multi(vectors) => vectors.iter().map(list).collect(),
            Self::Sparse(entries) => {
                let (indices, values): (Vec<u32>, Vec<f32>) = entries.iter().copied().unzip();
                json!({"indices": indices, "values": list(&values)})
            }
        }
    }

    pub(super) fn to_raw(&self) -> RawValue {
        match self {
            Self::Dense(numbers) => raw::of_vector(numbers),
            Self::Multi(vectors) => raw::of_vector(&vectors.concat()),
            Self::Sparse(entries) => {
                let entry = |(index, weight): &(u32, f32)| {
                    (
                        Arc::from(index.to_string()),
                        RawValue::Float(f64::from(*weight)),
                    )
                };
                RawValue::Object(entries.iter().map(entry).collect())
            }
        }
    }

    /// The dense vectors in it.
    pub(super) fn parts(&self) -> &[Vec<f32>] {
        match self {
            Self::Dense(numbers) => std::slice::from_ref(numbers),
            Self::Multi(vectors) => vectors,
            Self::Sparse(_) => &[],
        }
    }

    pub(super) fn parts_mut(&mut self) -> &mut [Vec<f32>] {
        match self {
            Self::Dense(numbers) => std::slice::from_mut(numbers),
            Self::Multi(vectors) => vectors,
            Self::Sparse(_) => &mut [],
        }
    }
}

impl Space {
    /// The spaces of a schema, by name.
    pub(super) fn all(schema: &NamespaceSchema) -> Vec<Self> {
        let space = |(attribute, options): (&String, &AttributeSchema)| {
            let name = attribute
                .strip_prefix(NAMED_PREFIX)
                .or((attribute == UNNAMED_ATTRIBUTE).then_some(""))?;
            let (shape, metric) = match (options.kind, options.multi_vector) {
                (_, Some(list)) => (
                    Shape::Multi(list.dims as usize),
                    options.metric.or(schema.metric)?,
                ),
                (AttributeType::Vector { dims, .. }, _) => (
                    Shape::Dense(dims as usize),
                    options.metric.or(schema.metric)?,
                ),
                (kind, _) if kind.is_sparse() => (Shape::Sparse, DistanceMetric::DotProduct),
                _ => return None,
            };
            Some(Self {
                name: name.to_owned(),
                attribute: attribute.clone(),
                shape,
                metric,
            })
        };
        schema.attributes.iter().filter_map(space).collect()
    }

    /// Checks a vector, and gives it the form of this space. Errors: `InvalidRequest`.
    pub(super) fn admit(&self, vector: Vector) -> Result<Vector> {
        let (dims, vector) = match (self.shape, vector) {
            (Shape::Sparse, vector @ Vector::Sparse(_)) => return Ok(vector),
            (Shape::Multi(dims), Vector::Dense(numbers)) => (dims, Vector::Multi(vec![numbers])),
            (Shape::Dense(dims), vector @ Vector::Dense(_))
            | (Shape::Multi(dims), vector @ Vector::Multi(_)) => (dims, vector),
            (shape, _) => {
                let form = match shape {
                    Shape::Dense(_) => "a list of numbers",
                    Shape::Multi(_) => "a list of vectors",
                    Shape::Sparse => "a sparse vector, with `indices` and `values`",
                };
                return Err(Error::invalid(format!(
                    "vector `{}`: expected {form}, found another kind of vector",
                    self.name
                )));
            }
        };
        match vector.parts().iter().find(|numbers| numbers.len() != dims) {
            None => Ok(vector),
            Some(numbers) => Err(Error::invalid(format!(
                "Vector dimension error: expected dim: {dims}, got {}",
                numbers.len()
            ))),
        }
    }

    /// Under the cosine, scales a vector to length 1, as Qdrant stores it.
    pub(super) fn normalize(&self, vector: &mut Vector) {
        for numbers in vector
            .parts_mut()
            .iter_mut()
            .filter(|_| self.metric == DistanceMetric::Cosine)
        {
            let squares: f64 = numbers
                .iter()
                .map(|number| f64::from(*number).powi(2))
                .sum();
            // A vector that is read and written again stays the same.
            if squares > 0.0 && (squares - 1.0).abs() > 1e-6 {
                let length = squares.sqrt();
                numbers
                    .iter_mut()
                    .for_each(|number| *number = (f64::from(*number) / length) as f32);
            }
        }
    }

    /// Whether the best score is the smallest.
    pub(super) fn is_ascending(&self) -> bool {
        matches!(
            self.metric,
            DistanceMetric::EuclideanSquared | DistanceMetric::Manhattan
        )
    }

    /// Qdrant's score for the engine's distance from a dense query, or from a list of vectors.
    pub(super) fn score(&self, distance: f64, query: &Vector) -> f64 {
        match self.metric {
            DistanceMetric::Cosine => query.parts().len() as f64 - distance,
            DistanceMetric::DotProduct => 0.0 - distance,
            DistanceMetric::EuclideanSquared => distance.max(0.0).sqrt(),
            DistanceMetric::Manhattan => distance,
        }
    }

    /// The nearness of two normalized vectors, which is the negative of a distance.
    pub(super) fn similarity(&self, query: &Vector, other: &Vector) -> f64 {
        if let (Vector::Sparse(first), Vector::Sparse(second)) = (query, other) {
            checkpoint();
            let product = |(index, weight): &(u32, f32)| {
                let position = second
                    .binary_search_by_key(index, |(index, _)| *index)
                    .ok()?;
                Some(f64::from(*weight) * f64::from(second[position].1))
            };
            return first
                .iter()
                .filter_map(product)
                .fold(0.0, |sum, product| sum + product);
        }
        let of_pair = |first: &[f32], second: &[f32]| -> f64 {
            let pairs = first
                .iter()
                .zip(second)
                .map(|(a, b)| (f64::from(*a), f64::from(*b)));
            match self.metric {
                DistanceMetric::Cosine | DistanceMetric::DotProduct => {
                    pairs.map(|(a, b)| a * b).sum()
                }
                DistanceMetric::EuclideanSquared => pairs.map(|(a, b)| -(a - b).powi(2)).sum(),
                DistanceMetric::Manhattan => pairs.map(|(a, b)| -(a - b).abs()).sum(),
            }
        };
        let nearest = |first: &Vec<f32>| {
            checkpoint();
            other
                .parts()
                .iter()
                .map(|second| of_pair(first, second))
                .fold(f64::MIN, f64::max)
        };
        query.parts().iter().map(nearest).sum()
    }
}
