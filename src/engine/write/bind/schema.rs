//! A request's schema declarations: attributes, their options, the id kind and the metric.

use super::vectors::NewVectors;
use super::{embedding, json, nested, tenant};
use crate::error::{Error, Result};
use crate::filter::BoundFilter;
use crate::rows::cast::{Cast, widened};
use crate::types::document::{AttributeSpec, SchemaSpec};
use crate::types::embedding::EmbedChange;
use crate::types::{
    AttrId, AttributeSchema, AttributeType, DistanceMetric, FullText, NamespaceSchema, ScalarType,
    Tokenizer, limits, schema, system,
};

/// Binds schema declarations alone, as a schema update without documents does.
///
/// Errors: `InvalidRequest` for a change of type, dimensions, id kind or metric, for vectors without a metric and a metric without vectors.
pub fn bind_schema(
    current_schema: &NamespaceSchema,
    spec: &SchemaSpec,
    metric: Option<DistanceMetric>,
) -> Result<NamespaceSchema> {
    let mut new_schema = declare(current_schema, Some(spec), metric, false)?;
    NewVectors::new(current_schema).admit(current_schema, &mut new_schema)?;
    finalize(&mut new_schema, Some(spec), metric)?;
    Ok(new_schema)
}

/// Numeric list attributes that a request declares to be vectors.
pub fn lists_to_cast<'a>(
    current_schema: &'a NamespaceSchema,
    spec: &'a SchemaSpec,
) -> impl Iterator<Item = (&'a str, AttrId)> {
    let declared_vectors = spec
        .attributes
        .iter()
        .filter(|(_, attribute)| attribute.kind.is_vector());
    declared_vectors.filter_map(|(name, _)| match current_schema.get(name)? {
        AttributeSchema {
            id,
            kind: AttributeType::Array(ScalarType::Int | ScalarType::Uint | ScalarType::Float),
            ..
        } => Some((name.as_str(), *id)),
        _ => None,
    })
}

/// Integer attributes that a request declares to be floats, and does not drop.
pub(crate) fn integers_to_widen<'a>(
    current_schema: &'a NamespaceSchema,
    spec: &'a SchemaSpec,
) -> impl Iterator<Item = (&'a str, AttrId)> {
    spec.attributes.iter().filter_map(|(name, declaration)| {
        let stored_attribute = current_schema.get(name)?;
        let is_dropped = spec
            .drops
            .iter()
            .any(|path| current_schema.nesting.covers(path, name));
        (widened(stored_attribute.kind) == Some(declaration.kind) && !is_dropped)
            .then_some((name.as_str(), stored_attribute.id))
    })
}

/// The documents that casts rewrite: all need a vector, but only those with an integer need a float.
pub(super) fn documents_to_cast(new_schema: &NamespaceSchema, casts: &[Cast]) -> BoundFilter {
    let is_vector = |cast: &Cast| {
        new_schema
            .by_id(cast.to)
            .is_some_and(|to| to.kind.is_vector())
    };
    if casts.iter().any(is_vector) {
        return BoundFilter::And(Vec::new());
    }
    let has_value = |cast: &Cast| BoundFilter::Not(Box::new(BoundFilter::Missing(cast.from)));
    BoundFilter::Or(casts.iter().map(has_value).collect())
}

/// Applies all declarations except the namespace's metric, which is deferred until all vectors are known. `requested_metric` is
/// the request's `distance_metric`. `casts`: whether vectors may replace list attributes, and floats integers.
pub(super) fn declare(
    current_schema: &NamespaceSchema,
    spec: Option<&SchemaSpec>,
    requested_metric: Option<DistanceMetric>,
    casts: bool,
) -> Result<NamespaceSchema> {
    let mut new_schema = current_schema.clone();
    let Some(spec) = spec else {
        return Ok(new_schema);
    };
    if let Some(declared_kind) = spec.id_kind {
        let kind = *new_schema.id_kind.get_or_insert(declared_kind);
        if kind != declared_kind {
            return Err(Error::invalid(format!(
                "the kind of `id` cannot change: expected {}, found {}",
                kind.name(),
                declared_kind.name()
            )));
        }
    }
    for name in &spec.drops {
        drop_attribute(&mut new_schema, name)?;
    }
    for (name, _) in lists_to_cast(current_schema, spec).filter(|_| casts) {
        new_schema.attributes.remove(name);
    }
    for (name, _) in integers_to_widen(current_schema, spec).filter(|_| casts) {
        // Stored columns keep their type, so the floats get a new id.
        if let Some(old_attribute) = new_schema.attributes.remove(name) {
            new_schema.add(name, spec.attributes[name].kind, old_attribute.filterable)?;
        }
    }
    // Unless the request names the namespace's metric, the first one that is declared becomes it.
    let mut declared_metrics = spec
        .attributes
        .values()
        .filter_map(|attribute| attribute.metric);
    let shared_metric = new_schema
        .metric
        .or(requested_metric)
        .or_else(|| declared_metrics.find(|metric| metric.has_index()));
    // Copied and inferred schemas mention the expiry, whose type is fixed.
    for (name, attribute) in spec
        .attributes
        .iter()
        .filter(|(name, _)| !system::is_expiry_field(name))
    {
        let is_new = new_schema.get(name).is_none();
        declare_attribute(&mut new_schema, name, attribute)?;
        if is_new {
            new_schema.set_own_metric(
                name,
                attribute
                    .metric
                    .filter(|metric| Some(*metric) != shared_metric),
            );
        }
    }
    annotate(&mut new_schema, spec)?;
    tenant::check(current_schema, &new_schema)?;
    embedding::declare(current_schema, &mut new_schema, spec)?;
    Ok(new_schema)
}

fn annotate(new_schema: &mut NamespaceSchema, spec: &SchemaSpec) -> Result<()> {
    for (name, text) in &spec.annotations {
        match text {
            Some(text) => new_schema.annotations.insert(name.clone(), text.clone()),
            None => new_schema.annotations.remove(name),
        };
    }
    let n_bytes: usize = new_schema
        .annotations
        .iter()
        .map(|(name, text)| name.len() + text.len())
        .sum();
    if n_bytes > limits::ANNOTATION_BYTES_MAX {
        return Err(Error::invalid(format!(
            "the settings that are kept with a schema have at most {} bytes, found {n_bytes}",
            limits::ANNOTATION_BYTES_MAX
        )));
    }
    Ok(())
}

/// Drops an attribute. Its id is never reused, so stored values stay unreachable even if the name is added again. Dropping a
/// missing attribute succeeds, which keeps retries idempotent.
fn drop_attribute(new_schema: &mut NamespaceSchema, name: &str) -> Result<()> {
    if system::is_attribute(name) {
        return Err(Error::invalid(format!(
            "system attribute `{name}` cannot be dropped: patch it to null instead"
        )));
    }
    let is_attribute = new_schema.get(name).is_some() && !new_schema.nesting.is_terms(name);
    if !is_attribute && let Some((json, _)) = new_schema.nesting.json_path(name)? {
        return Err(Error::invalid(format!(
            "`{name}` is a path into JSON: drop `{json}` as a whole"
        )));
    }
    let nesting = new_schema.nesting.clone();
    let is_dropped = |other_name: &str| nesting.covers(name, other_name);
    if let Some((name, _)) = (new_schema.attributes.iter()).find(|(name, attribute)| {
        (attribute.kind.is_vector() || attribute.multi_vector.is_some()) && is_dropped(name)
    }) {
        return Err(Error::invalid(format!(
            "vector attribute `{name}` cannot be dropped: write the documents to a namespace without it"
        )));
    }
    if let Some((_, embedding)) = new_schema
        .embeddings()
        .find(|(_, embedding)| is_dropped(&embedding.source))
    {
        return Err(Error::invalid(format!(
            "attribute `{}` cannot be dropped while it is embedded: first set its `embed` to null",
            embedding.source
        )));
    }
    new_schema
        .attributes
        .retain(|other_name, _| !is_dropped(other_name));
    new_schema
        .nesting
        .0
        .retain(|other_name, _| !is_dropped(other_name));
    Ok(())
}

fn declare_attribute(
    new_schema: &mut NamespaceSchema,
    name: &str,
    spec: &AttributeSpec,
) -> Result<()> {
    schema::validate_attribute_name(name)?;
    if !spec.kind.may_filter() && spec.filterable == Some(true) {
        return Err(Error::invalid(format!(
            "attribute `{name}`: {} cannot be filterable",
            spec.kind
        )));
    }
    if !spec.kind.is_vector() && spec.multi_vector.is_none() && spec.metric.is_some() {
        return Err(Error::invalid(format!(
            "attribute `{name}`: a distance metric needs a vector, found type {}",
            spec.kind
        )));
    }
    check_text_options(name, spec)?;
    tenant::check_type(name, spec)?;
    if spec.is_json || new_schema.nesting.is_json(name) {
        return json::declare(new_schema, name, spec);
    }
    if new_schema.nesting.is_terms(name) {
        return Err(Error::invalid(format!(
            "`{name}` is a path into JSON, which has no declarations"
        )));
    }
    if spec.multi_vector.is_some_and(|shape| shape.is_indexed)
        && spec.metric.is_some_and(|metric| !metric.has_index())
    {
        return Err(Error::invalid(format!(
            "attribute `{name}`: this metric has no index: leave out `late_interaction`"
        )));
    }
    if spec.kind.is_sparse() && !spec.sparse_knn && new_schema.get(name).is_none() {
        return Err(Error::invalid(format!(
            "attribute `{name}`: type {} needs `sparse_knn`: {{\"distance_metric\": \"dot_product\"}}",
            spec.kind
        )));
    }
    if spec.multi_vector.is_some()
        || new_schema
            .get(name)
            .is_some_and(|existing| existing.multi_vector.is_some())
    {
        return declare_multi_vector(new_schema, name, spec);
    }
    let Some(existing) = new_schema.attributes.get_mut(name) else {
        let (regex, glob) = (spec.regex == Some(true), spec.glob == Some(true));
        let fuzzy = spec.fuzzy == Some(true);
        let full_text = full_text(name, spec, None)?;
        let is_embedded = matches!(spec.embed, Some(EmbedChange::Declare(_)));
        // Attributes for full-text, pattern or vector search are rarely filtered on too, and the extra index is costly.
        let is_searched = regex || glob || fuzzy || full_text.is_some() || is_embedded;
        let tenant = spec.tenant == Some(true);
        let filterable = spec.filterable.unwrap_or(tenant || !is_searched);
        new_schema.add(name, spec.kind, filterable)?;
        if let Some(added) = new_schema.attributes.get_mut(name) {
            (added.regex, added.glob, added.fuzzy) = (regex, glob, fuzzy);
            (added.full_text, added.tenant) = (full_text, tenant);
            added.optional = spec.optional && spec.kind.is_vector();
            added.idf = spec.idf == Some(true);
        }
        return Ok(());
    };
    // `[]unknown` fits every list type: another namespace reports it for a list that was always empty there.
    let is_compatible = match (existing.kind, spec.kind) {
        (AttributeType::ArrayUnknown, AttributeType::Array(_)) => {
            existing.kind = spec.kind;
            true
        }
        (AttributeType::Array(_), AttributeType::ArrayUnknown) => true,
        (stored, declared) => stored == declared,
    };
    if !is_compatible {
        return Err(Error::invalid(format!(
            "attribute `{name}`: its type cannot change: expected {}, found {}",
            existing.kind, spec.kind
        )));
    }
    if spec.optional && existing.is_required() {
        return Err(Error::invalid(format!(
            "attribute `{name}`: `optional` cannot be added later: declare a new attribute with it"
        )));
    }
    existing.idf = spec.idf.unwrap_or(existing.idf);
    if existing.kind.may_filter() {
        existing.tenant = spec.tenant.unwrap_or(existing.tenant);
        existing.filterable = spec
            .filterable
            .unwrap_or(existing.filterable || existing.tenant);
        existing.regex = spec.regex.unwrap_or(existing.regex);
        existing.glob = spec.glob.unwrap_or(existing.glob);
        existing.fuzzy = spec.fuzzy.unwrap_or(existing.fuzzy);
        existing.full_text = full_text(name, spec, existing.full_text)?;
    }
    Ok(())
}

/// Declares an attribute that is a list of vectors, or is meant to be. A later declaration may leave out the index.
fn declare_multi_vector(
    new_schema: &mut NamespaceSchema,
    name: &str,
    spec: &AttributeSpec,
) -> Result<()> {
    let Some(existing) = new_schema.get(name) else {
        return spec.multi_vector.map_or(Ok(()), |shape| {
            new_schema.add_multi_vector(name, shape).map(drop)
        });
    };
    match existing
        .multi_vector
        .zip(spec.multi_vector)
        .filter(|(stored, declared)| stored.dims == declared.dims)
    {
        Some((stored, declared)) if stored.is_indexed || !declared.is_indexed => Ok(()),
        Some(_) => Err(Error::invalid(format!(
            "attribute `{name}`: `late_interaction` cannot be added later: declare a new attribute with it"
        ))),
        None => Err(Error::invalid(format!(
            "attribute `{name}`: its type cannot change: expected {}, found {}",
            existing.type_name(),
            spec.multi_vector
                .map_or_else(|| spec.kind.to_string(), |shape| shape.to_string())
        ))),
    }
}

/// The resulting full-text settings. Errors: `InvalidRequest` for incompatible options or a type that the tokenizer does not
/// accept.
fn full_text(
    name: &str,
    spec: &AttributeSpec,
    current_options: Option<FullText>,
) -> Result<Option<FullText>> {
    let change = match &spec.full_text {
        None => return Ok(current_options),
        Some(None) => return Ok(None),
        Some(Some(change)) => change,
    };
    let text = change.of(current_options.or(Some(FullText::of_new_attribute())));
    text.check()
        .map_err(|problem| Error::invalid(format!("attribute `{name}`: {problem}")))?;
    let is_list = spec.kind == AttributeType::Array(ScalarType::String);
    match text.analysis.tokenizer {
        Tokenizer::PreTokenizedArray if !is_list => Err(Error::invalid(format!(
            "attribute `{name}`: `pre_tokenized_array` needs type []string, found {}",
            spec.kind
        ))),
        _ => Ok(Some(text)),
    }
}

fn check_text_options(name: &str, spec: &AttributeSpec) -> Result<()> {
    let is_text = matches!(
        spec.kind,
        AttributeType::Scalar(ScalarType::String) | AttributeType::Array(ScalarType::String)
    );
    let enables_full_text = spec.full_text.map(|change| change.is_some());
    let options = [
        ("regex", spec.regex),
        ("glob", spec.glob),
        ("fuzzy", spec.fuzzy),
        ("full_text_search", enables_full_text),
    ];
    match options
        .into_iter()
        .find(|(_, option)| *option == Some(true))
    {
        Some((option, _)) if !is_text => Err(Error::invalid(format!(
            "attribute `{name}`: `{option}` needs type string or []string, found {}",
            spec.kind
        ))),
        _ => Ok(()),
    }
}

/// Checks the paths and sets the metric once all of the request's attributes are in the schema.
pub(super) fn finalize(
    new_schema: &mut NamespaceSchema,
    spec: Option<&SchemaSpec>,
    metric: Option<DistanceMetric>,
) -> Result<()> {
    nested::check_paths(new_schema)?;
    let mut requested_metric = metric;
    let declared_attributes = spec.into_iter().flat_map(|spec| &spec.attributes);
    for (name, attribute) in declared_attributes {
        let Some(attribute_metric) = attribute.metric else {
            continue;
        };
        let own_metric = new_schema.get(name).and_then(|attribute| attribute.metric);
        let first_metric =
            own_metric.unwrap_or_else(|| *requested_metric.get_or_insert(attribute_metric));
        if first_metric != attribute_metric {
            return Err(Error::invalid(format!(
                "attribute `{name}`: the distance metric differs: expected {}, found {}",
                first_metric.name(),
                attribute_metric.name()
            )));
        }
    }
    if !new_schema.needs_metric() {
        let mut attributes = new_schema.attributes.iter();
        let own_metric = attributes.find_map(|(name, attribute)| Some((name, attribute.metric?)));
        return match (requested_metric, own_metric) {
            (None, _) => Ok(()),
            (Some(metric), Some((name, own_metric))) => Err(Error::invalid(format!(
                "attribute `{name}`: the distance metric differs: expected {}, found {}: leave out `distance_metric`, which no vector uses",
                metric.name(),
                own_metric.name()
            ))),
            (Some(metric), None) => Err(Error::invalid(format!(
                "`distance_metric` {} given, but the namespace has no vector attribute",
                metric.name()
            ))),
        };
    }
    match (new_schema.metric, requested_metric) {
        (Some(fixed), Some(other)) if fixed != other => Err(Error::invalid(format!(
            "`distance_metric` cannot change: expected {}, found {}",
            fixed.name(),
            other.name()
        ))),
        (Some(_), _) => Ok(()),
        (None, Some(metric)) => {
            new_schema.metric = Some(metric);
            Ok(())
        }
        // Embedding models are trained for this metric, and an update of the schema has no field for one.
        (None, None) if new_schema.has_embeddings() => {
            new_schema.metric = Some(DistanceMetric::Cosine);
            Ok(())
        }
        (None, None) => Err(Error::invalid(
            "`distance_metric` is required on the first write that brings a vector",
        )),
    }
}
