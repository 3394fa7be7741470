//! The schemas of a query over several namespaces, which answers as one namespace with all their rows would.

mod embeddings;

use std::collections::BTreeSet;
use std::sync::Arc;

pub use self::embeddings::check_embeddings;
use super::request::{
    Compute, Consistency, Fold, Include, Point, Query, QueryRequest, RankBy, Refinement, SearchBox,
    Subquery,
};
use crate::error::{Error, Result};
use crate::types::nesting::{Container, is_below};
use crate::types::{AttrId, AttributeSchema, NamespaceName, NamespaceSchema, limits, system};

/// A namespace of a query, and the schema that its reader sees.
pub type NamedSchema<'a> = (&'a NamespaceName, Arc<NamespaceSchema>);

/// Refuses the options that belong to the log of one namespace. Errors: `InvalidRequest`.
pub fn check_options(request: &QueryRequest) -> Result<()> {
    let (n_others, max) = (request.other_namespaces.len(), limits::OTHER_NAMESPACES_MAX);
    if n_others > max {
        return Err(Error::invalid(format!(
            "`namespaces`: expected at most {max}, found {n_others}"
        )));
    }
    let mut subqueries = request.subqueries.iter();
    let option = if request.since.is_some() {
        "`since`"
    } else if subqueries.any(|subquery| subquery.paging().is_on()) {
        "`cursor`: page with `offset`"
    } else if matches!(request.as_of, Some(Point::Seq(_))) {
        "a `seq` in `as_of`, which each counts for itself: give a `timestamp` or a `snapshot`"
    } else if matches!(request.consistency, Consistency::Session { .. }) {
        "the level `session`: use `strong`"
    } else if matches!(request.consistency, Consistency::PostgresLsn(_)) {
        "`postgres_lsn`: query each on its own"
    } else if request.allow_degraded {
        "`allow_degraded`"
    } else {
        return Ok(());
    };
    Err(Error::invalid(format!(
        "`namespaces` cannot be combined with {option}"
    )))
}

/// Returns a schema with the attributes that only the others have. Their numbers are new, so no row has a value for them.
///
/// Its metric is that of the vectors which the request compares, whatever other vectors the namespace has.
pub fn complete(
    own: &NamespaceSchema,
    request: &QueryRequest,
    all: &[NamedSchema<'_>],
) -> NamespaceSchema {
    let mut schema = own.clone();
    let metric = with_compared_vectors(request, all).find_map(|(_, schema)| schema.metric);
    schema.metric = metric.or(schema.metric);
    for (_, other) in all {
        schema.metric = schema.metric.or(other.metric);
        for (name, attribute) in &other.attributes {
            if name != system::DELETED_AT && schema.get(name).is_none() {
                let absent_attribute = AttributeSchema {
                    id: AttrId(schema.next_attr_id),
                    optional: attribute.kind.is_vector(),
                    tenant: false,
                    ..attribute.clone()
                };
                schema.attributes.insert(name.clone(), absent_attribute);
                schema.next_attr_id += 1;
            }
        }
        for (path, container) in &other.nesting.0 {
            // Below a list or JSON, the namespace's own attributes would be read as paths into an empty value.
            let hides_own_attributes = *container != Container::Object && has_below(own, path);
            if own.get(path).is_none() && !hides_own_attributes {
                schema.nesting.0.entry(path.clone()).or_insert(*container);
            }
        }
    }
    schema
}

/// Whether a schema has an attribute below a path.
fn has_below(schema: &NamespaceSchema, path: &str) -> bool {
    let mut later_attributes = schema.attributes.range(format!("{path}.")..);
    later_attributes
        .next()
        .is_some_and(|(name, _)| is_below(name, path))
}

/// The container at a path, and whether an attribute has that name; `None` if the schema has nothing there.
fn shape_at(schema: &NamespaceSchema, path: &str) -> Option<(Option<Container>, bool)> {
    match (schema.nesting.get(path), schema.get(path).is_some()) {
        // Flat names with dots, as a bulk load makes of objects.
        (None, false) => has_below(schema, path).then_some((Some(Container::Object), false)),
        shape => Some(shape),
    }
}

/// Checks that a compared name is JSON, or a path into JSON, in all namespaces that have it or in none. The two sort and sum differently.
fn check_json(name: &str, all: &[NamedSchema<'_>]) -> Result<()> {
    let kinds = all.iter().filter_map(|(namespace, schema)| {
        let is_json = matches!(schema.nesting.json_path(name), Ok(Some(_)));
        (is_json || shape_at(schema, name).is_some()).then_some((*namespace, is_json))
    });
    match first_difference(kinds) {
        None => Ok(()),
        Some((first, other)) => Err(incomparable(
            &format!("attribute `{name:.200}` has different types, only one of which is json,"),
            first,
            other,
        )),
    }
}

/// Checks that the attributes by which a request compares rows mean the same in all namespaces. Errors: `InvalidRequest`.
pub fn check_attributes(request: &QueryRequest, all: &[NamedSchema<'_>]) -> Result<()> {
    check_embeddings(request, all)?;
    check_vectors(request, all)?;
    check_shapes(request, all)?;
    for name in compared_attributes(request, all) {
        check_json(name, all)?;
        let mut definitions = all
            .iter()
            .filter_map(|(namespace, schema)| Some((namespace, schema.get(name)?)));
        let Some((first_namespace, first)) = definitions.next() else {
            continue;
        };
        for (namespace, other) in definitions {
            let models = first.embedding.as_ref().zip(other.embedding.as_ref());
            let difference = if first.type_name() != other.type_name() {
                format!("types, {} and {}", first.type_name(), other.type_name())
            } else if first.metric != other.metric {
                "distance metrics".to_owned()
            } else if first.full_text != other.full_text {
                "options of `full_text_search`".to_owned()
            } else if models.is_some_and(|(first, other)| !first.is_equivalent(other)) {
                "models".to_owned()
            } else {
                continue;
            };
            let difference = format!("attribute `{name}` has different {difference}");
            return Err(incomparable(&difference, first_namespace, namespace));
        }
    }
    Ok(())
}

/// The namespaces that have a vector which the request compares.
fn with_compared_vectors<'a, 'b>(
    request: &QueryRequest,
    all: &'a [NamedSchema<'b>],
) -> impl Iterator<Item = &'a NamedSchema<'b>> {
    let names: Vec<String> = compared_attributes(request, all)
        .into_iter()
        .map(str::to_owned)
        .collect();
    all.iter().filter(move |(_, schema)| {
        let mut attributes = names.iter().filter_map(|name| schema.get(name));
        attributes.any(|attribute| attribute.kind.is_vector() || attribute.multi_vector.is_some())
    })
}

fn check_vectors(request: &QueryRequest, all: &[NamedSchema<'_>]) -> Result<()> {
    let metrics = with_compared_vectors(request, all)
        .filter_map(|(name, schema)| Some((*name, schema.metric?)));
    if let Some((first, other)) = first_difference(metrics) {
        return Err(incomparable(
            "the vectors have different distance metrics",
            first,
            other,
        ));
    }
    let is_by_default = |refinement: &Option<Box<Refinement>>| {
        let diversity = refinement
            .as_ref()
            .and_then(|refinement| refinement.diversity.as_ref());
        diversity.is_some_and(|diversity| diversity.attribute.is_none())
    };
    let mut queries =
        row_queries(request).filter(|query| !matches!(query.rank_by, RankBy::Vector { .. }));
    let names = all
        .iter()
        .filter_map(|(name, schema)| Some((*name, schema.default_vector()?)));
    match first_difference(names) {
        Some((first, other))
            if is_by_default(&request.fused.refinement)
                || queries.any(|query| is_by_default(&query.refinement)) =>
        {
            Err(Error::invalid(format!(
                "`diversity`: the vectors of `{first}` and `{other}` have different names: give its `attribute`"
            )))
        }
        _ => Ok(()),
    }
}

/// Rows are rendered by one schema, so a returned name must be an object, a list of objects or a value in all.
fn check_shapes(request: &QueryRequest, all: &[NamedSchema<'_>]) -> Result<()> {
    let paths: BTreeSet<&String> = all
        .iter()
        .flat_map(|(_, schema)| schema.nesting.0.keys())
        .collect();
    for path in paths {
        let is_related =
            |name: &String| name == path || is_below(name, path) || is_below(path, name);
        let is_returned = |query: &Query| match &query.include {
            Include::Nothing => false,
            Include::Everything => true,
            Include::Only(names) => names.iter().any(is_related),
            Include::Except(names) => !names
                .iter()
                .any(|name| name == path || is_below(path, name)),
        };
        let shapes = all
            .iter()
            .filter_map(|(name, schema)| Some((*name, shape_at(schema, path)?)));
        if let Some((first, other)) =
            first_difference(shapes).filter(|_| row_queries(request).any(is_returned))
        {
            return Err(incomparable(
                &format!("the returned attribute `{path}` is nested differently"),
                first,
                other,
            ));
        }
    }
    Ok(())
}

fn row_queries(request: &QueryRequest) -> impl Iterator<Item = &Query> {
    request
        .subqueries
        .iter()
        .filter_map(|subquery| match subquery.base() {
            Subquery::Rows(query) => Some(query),
            _ => None,
        })
}

/// The first namespace, and the first whose value differs from its.
fn first_difference<'a, T: PartialEq>(
    mut values: impl Iterator<Item = (&'a NamespaceName, T)>,
) -> Option<(&'a NamespaceName, &'a NamespaceName)> {
    let (first_name, first_value) = values.next()?;
    Some((
        first_name,
        values.find(|(_, value)| *value != first_value)?.0,
    ))
}

fn incomparable(difference: &str, first: &NamespaceName, other: &NamespaceName) -> Error {
    Error::invalid(format!(
        "`namespaces`: {difference} in `{first}` and `{other}`: give both the same schema, or query them apart"
    ))
}

/// The JSON attributes into which a search box may look: by a path in its text, by its fields, or for lack of indexed texts.
fn searched_json<'a>(search: &SearchBox, all: &'a [NamedSchema<'_>]) -> Vec<&'a str> {
    let has_indexed_text = all
        .iter()
        .any(|(_, schema)| schema.texts().next().is_some() || schema.has_embeddings());
    let is_searched = |name: &&str| {
        let is_in_condition = search.text.contains(':')
            && ['.', '[']
                .iter()
                .any(|step| search.text.contains(&format!("{name}{step}")));
        let mut fields = search.fields.iter();
        is_in_condition
            || fields.any(|field| field.attribute == *name || is_below(&field.attribute, name))
            || (search.fields.is_empty() && !has_indexed_text)
    };
    let containers = all.iter().flat_map(|(_, schema)| &schema.nesting.0);
    containers
        .filter(|(_, container)| **container == Container::Json)
        .map(|(name, _)| name.as_str())
        .filter(is_searched)
        .collect()
}

fn compared_attributes<'a>(
    request: &'a QueryRequest,
    all: &'a [NamedSchema<'_>],
) -> BTreeSet<&'a str> {
    let (mut names, mut has_diversity) = (BTreeSet::<&str>::new(), false);
    let attributes = || all.iter().flat_map(|(_, schema)| &schema.attributes);
    if let Some(refinement) = &request.fused.refinement {
        names.extend(
            refinement
                .rescore_by
                .iter()
                .flat_map(|score| score.text_attributes()),
        );
        has_diversity |= refinement.diversity.is_some();
    }
    let fused_groups = request.fused.per.iter().flat_map(|per| &per.attributes);
    names.extend(fused_groups.map(String::as_str));
    for subquery in &request.subqueries {
        if let Subquery::Search(query) = subquery {
            if let Some(search) = &query.search {
                names.extend(searched_json(search, all));
            }
            names.extend(query.facets.iter().flatten().map(|facet| &*facet.attribute));
            // A condition in its text is typed by one schema.
            let text = query
                .search
                .as_ref()
                .map_or("", |search| &search.text)
                .to_lowercase();
            let is_named = |name: &&str| text.contains(&format!("{}:", name.to_lowercase()));
            names.extend(
                attributes()
                    .map(|(name, _)| &**name)
                    .filter(|_| text.contains(':'))
                    .filter(is_named),
            );
            // Its words may be in any of them.
            let texts = attributes().filter(|(_, schema)| schema.full_text.is_some());
            names.extend(
                texts
                    .filter(|_| query.search.is_some())
                    .map(|(name, _)| &**name),
            );
        }
        names.extend(
            subquery
                .scores()
                .into_iter()
                .flat_map(|score| score.text_attributes()),
        );
        match subquery.base() {
            Subquery::Rows(query) => {
                match &query.rank_by {
                    RankBy::Vector { attribute, .. } => names.extend([&**attribute]),
                    RankBy::Order(keys) => names.extend(keys.iter().map(|key| &*key.attribute)),
                    RankBy::Score(_) | RankBy::Id => {}
                }
                names.extend(
                    query
                        .per
                        .iter()
                        .flat_map(|per| &per.attributes)
                        .map(|name| &**name),
                );
                names.extend(
                    query
                        .compute
                        .iter()
                        .filter_map(|(_, compute)| match compute {
                            Compute::VectorDist { attribute, .. } => Some(&**attribute),
                            _ => None,
                        }),
                );
                has_diversity |= query
                    .refinement
                    .iter()
                    .any(|options| options.diversity.is_some());
            }
            Subquery::Totals(aggregate) => {
                names.extend(aggregate.groups.iter().map(|group| &*group.attribute));
                names.extend(aggregate.folds.iter().filter_map(|(_, fold)| match fold {
                    Fold::Count => None,
                    Fold::Sum(name)
                    | Fold::Mean(name)
                    | Fold::Least(name)
                    | Fold::Greatest(name)
                    | Fold::Percentile(name, _) => Some(&**name),
                }));
            }
            Subquery::Recall(_) | Subquery::Search(_) => {}
        }
    }
    let vectors = attributes().filter(|(_, schema)| has_diversity && schema.kind.is_vector());
    names.extend(vectors.map(|(name, _)| &**name));
    names
}
