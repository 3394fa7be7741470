//! Binds a rank expression to a schema.

use std::sync::Arc;

use super::json::{Measure, PathScore};
use super::{BoundScore, Node, Origin, TextClause};
use crate::error::{Error, Result};
use crate::filter;
use crate::query::attribute::not_found;
use crate::query::request::{Curve, OrderKey, ScoreExpr};
use crate::rows::{ComputedColumn, raw};
use crate::types::document::RawValue;
use crate::types::geo::GeoPoint;
use crate::types::json::terms_name;
use crate::types::{AttrId, AttributeType, NamespaceSchema, ScalarType, Value};

/// The properties of an expression's values that validation needs.
#[derive(Debug, Clone, Copy)]
struct ValueProperties {
    /// Whether values can be negative.
    is_signed: bool,
    /// Whether values are milliseconds.
    is_time: bool,
}

impl BoundScore {
    /// Binds a rank expression and adds its text clauses to `texts`, which all expressions of a query share.
    ///
    /// Errors: `InvalidRequest` for an unknown or non-numeric attribute, a possibly negative score, an origin of the wrong
    /// type, a duration on a non-datetime, or an invalid filter.
    pub fn bind(
        expr: &ScoreExpr,
        schema: &NamespaceSchema,
        texts: &mut Vec<Arc<TextClause>>,
    ) -> Result<Self> {
        let (root, properties) = bind(expr, schema, texts)?;
        check_not_negative(properties, "rank_by")?;
        let is_signed = |attr| {
            schema
                .by_id(attr)
                .is_some_and(|attribute| attribute.kind == AttributeType::SparseF32)
        };
        let has_signed_products = matches!(root, Node::Sparse(attr, _) if is_signed(attr));
        Ok(Self {
            root,
            has_signed_products,
        })
    }

    /// Binds an order by a path into JSON; `None` for any other. Errors: `InvalidRequest` if it has further keys.
    pub(in crate::query) fn json_order(
        keys: &[OrderKey],
        schema: &NamespaceSchema,
    ) -> Result<Option<Self>> {
        for key in keys {
            let Some(root) = bind_path(
                &key.attribute,
                Measure::Order {
                    descending: key.descending,
                },
                schema,
            )?
            else {
                continue;
            };
            if keys.len() > 1 {
                return Err(Error::invalid(format!(
                    "an order by `{:.200}`, a path into JSON, has no other key",
                    key.attribute
                )));
            }
            return Ok(Some(Self {
                root,
                has_signed_products: false,
            }));
        }
        Ok(None)
    }
}

/// Recursion is as deep as the expression, which parsing bounds.
fn bind(
    expr: &ScoreExpr,
    schema: &NamespaceSchema,
    texts: &mut Vec<Arc<TextClause>>,
) -> Result<(Node, ValueProperties)> {
    const NON_NEGATIVE: ValueProperties = ValueProperties {
        is_signed: false,
        is_time: false,
    };
    match expr {
        ScoreExpr::Attribute(name) => {
            if let Some(node) = bind_path(name, Measure::Number, schema)? {
                return Ok((
                    node,
                    ValueProperties {
                        is_signed: true,
                        is_time: false,
                    },
                ));
            }
        }
        ScoreExpr::Dist { attribute, origin } if schema.nesting.json_path(attribute)?.is_some() => {
            let node = GeoPoint::of(&origin.to_json())
                .map(|origin| bind_path(attribute, Measure::Distance(origin), schema));
            let refusal = || {
                Error::invalid(format!(
                    "`Dist` from `{attribute:.200}`: expected {}, found {}",
                    GeoPoint::FORM,
                    raw::show(origin)
                ))
            };
            return Ok((
                node.transpose()?.flatten().ok_or_else(refusal)?,
                NON_NEGATIVE,
            ));
        }
        _ => {}
    }
    Ok(match expr {
        ScoreExpr::Filter(filter) => (Node::Filter(filter::bind(filter, schema)?), NON_NEGATIVE),
        ScoreExpr::Sparse { attribute, vector } => {
            (bind_sparse(attribute, vector, schema)?, NON_NEGATIVE)
        }
        ScoreExpr::Text { attribute, .. } | ScoreExpr::Terms { attribute, .. } => (
            Node::Text(TextClause::bind(attribute, expr, schema, texts)?),
            NON_NEGATIVE,
        ),
        ScoreExpr::When { filter, clause } => {
            let (clause, properties) = bind(clause, schema, texts)?;
            (
                Node::When(filter::bind(filter, schema)?, Box::new(clause)),
                properties,
            )
        }
        ScoreExpr::Relevance => (
            Node::Attribute(ComputedColumn::Relevance.id()),
            NON_NEGATIVE,
        ),
        ScoreExpr::Attribute(name) => {
            let (attr, kind) = resolve_numeric(name, schema)?;
            let properties = ValueProperties {
                is_signed: kind != ScalarType::Uint,
                is_time: kind == ScalarType::Datetime,
            };
            (Node::Attribute(attr), properties)
        }
        ScoreExpr::Dist { attribute, origin } => {
            let (attr, kind) = resolve_numeric(attribute, schema)?;
            let properties = ValueProperties {
                is_signed: false,
                is_time: kind == ScalarType::Datetime,
            };
            (
                Node::Dist(attr, bind_origin(attribute, kind, origin)?),
                properties,
            )
        }
        ScoreExpr::Sum(clauses) => {
            let (clauses, properties) = bind_all(clauses, schema, texts)?;
            check_not_negative(properties, "Sum")?;
            (Node::Sum(clauses), properties)
        }
        ScoreExpr::Max { clauses, floor } => {
            let (clauses, mut properties) = bind_all(clauses, schema, texts)?;
            properties.is_signed &= floor.is_none();
            (Node::Max(clauses, *floor), properties)
        }
        ScoreExpr::Product { weight, clause } => {
            let (clause, properties) = bind(clause, schema, texts)?;
            check_not_negative(properties, "Product")?;
            (Node::Product(*weight, Box::new(clause)), NON_NEGATIVE)
        }
        ScoreExpr::Saturate { clause, curve } => {
            let (clause, properties) = bind(clause, schema, texts)?;
            check_midpoint(*curve, properties, "Saturate")?;
            (Node::Saturate(Box::new(clause), *curve), NON_NEGATIVE)
        }
        ScoreExpr::Decay { clause, curve } => {
            let (clause, properties) = bind(clause, schema, texts)?;
            check_not_negative(properties, "Decay")?;
            check_midpoint(*curve, properties, "Decay")?;
            (Node::Decay(Box::new(clause), *curve), NON_NEGATIVE)
        }
    })
}

fn bind_path(name: &str, measure: Measure, schema: &NamespaceSchema) -> Result<Option<Node>> {
    let place = schema.nesting.json_path(name)?;
    Ok(place.and_then(|(attribute, path)| {
        Some(Node::Json(PathScore {
            attr: schema.get(attribute)?.id,
            terms_attr: schema.get(&terms_name(attribute)).map(|terms| terms.id),
            path,
            measure,
        }))
    }))
}

fn bind_sparse(name: &str, vector: &RawValue, schema: &NamespaceSchema) -> Result<Node> {
    let attribute = schema.get(name).ok_or_else(|| not_found(name))?;
    if !attribute.kind.is_sparse() {
        return Err(Error::invalid(format!(
            "cannot rank by attribute `{name}`: expected a sparse vector, found {}",
            attribute.kind
        )));
    }
    let query = raw::sparse_query(vector).map_err(|mismatch| {
        Error::invalid(format!(
            "query vector for attribute `{name}`: {}",
            mismatch.describe()
        ))
    })?;
    Ok(Node::Sparse(attribute.id, query.into()))
}

fn bind_all(
    clauses: &[ScoreExpr],
    schema: &NamespaceSchema,
    texts: &mut Vec<Arc<TextClause>>,
) -> Result<(Vec<Node>, ValueProperties)> {
    let mut combined_properties = ValueProperties {
        is_signed: false,
        is_time: !clauses.is_empty(),
    };
    let mut nodes = Vec::with_capacity(clauses.len());
    for clause in clauses {
        let (node, properties) = bind(clause, schema, texts)?;
        combined_properties.is_signed |= properties.is_signed;
        combined_properties.is_time &= properties.is_time;
        nodes.push(node);
    }
    Ok((nodes, combined_properties))
}

fn check_not_negative(properties: ValueProperties, what: &str) -> Result<()> {
    if !properties.is_signed {
        return Ok(());
    }
    Err(Error::invalid(format!(
        "`{what}`: scores must not be negative: put attributes of type int, float or datetime into `Saturate` \
         or into `Max` with 0, as in [\"Max\", [0, [\"Attribute\", ...]]]"
    )))
}

fn check_midpoint(curve: Curve, properties: ValueProperties, what: &str) -> Result<()> {
    if curve.is_duration && !properties.is_time {
        Err(Error::invalid(format!(
            "`{what}`: a midpoint that is a duration needs a datetime attribute"
        )))
    } else {
        Ok(())
    }
}

fn resolve_numeric(name: &str, schema: &NamespaceSchema) -> Result<(AttrId, ScalarType)> {
    let type_error = |kind: &str| {
        Error::invalid(format!(
            "cannot rank by attribute `{name}` of type {kind}: expected int, uint, float or datetime"
        ))
    };
    if name == "id" {
        return Err(type_error("id"));
    }
    let attribute = schema.get(name).ok_or_else(|| not_found(name))?;
    match attribute.kind {
        AttributeType::Scalar(
            kind @ (ScalarType::Int | ScalarType::Uint | ScalarType::Float | ScalarType::Datetime),
        ) => Ok((attribute.id, kind)),
        other => Err(type_error(&other.to_string())),
    }
}

fn bind_origin(name: &str, kind: ScalarType, origin: &RawValue) -> Result<Origin> {
    let value = raw::scalar(kind, origin).map_err(|mismatch| {
        Error::invalid(format!(
            "`Dist` from attribute `{name}`: {}",
            mismatch.describe()
        ))
    })?;
    Ok(match value {
        Value::Int(value) => Origin::Integer(i128::from(value)),
        Value::Uint(value) => Origin::Integer(i128::from(value)),
        Value::Datetime(time) => Origin::Integer(i128::from(time.0)),
        Value::Float(value) => Origin::Float(value),
        other => {
            return Err(Error::internal(format!(
                "the origin of `{name}` is not a number: {other:?}"
            )));
        }
    })
}
