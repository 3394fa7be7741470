//! Schema syntax in requests: a type name, or an object with a type and options.

use serde_json::Value;

use super::embed::parse_embed;
use super::full_text::FullTextOptions;
use crate::error::{Error, Result};
use crate::runtime::Meter;
use crate::types::document::{AttributeSpec, SchemaSpec};
use crate::types::embedding::EmbedChange;
use crate::types::multi_vector::MultiVector;
use crate::types::{AttributeType, DistanceMetric, IdKind, schema, system};
use crate::wire::json::common::{BoolOr, Keyword};
use crate::wire::json::fields::{
    FromJson, Lazy, Object, Optional, as_object, child_path, object, required,
};
use crate::wire::json::reader::{
    clip, invalid, malformed, parse_object, unknown_field, unknown_variant, unsupported,
};

object! {
    /// A type and its options.
    #[schemars(inline)]
    struct AttributeOptions<'a> {
        /// The type, such as `string`, `[]int`, `[128]f32`, `[][128]f32`, `{}f16` or `json`. Required unless `drop` is true.
        r#type: Lazy<'a, &'a str>,
        /// Whether queries can filter and sort by the attribute.
        filterable: Optional<'a, bool>,
        /// Configures the index of a vector attribute.
        ann: Optional<'a, BoolOr<AnnOptions>>,
        /// Enables full-text search on a text attribute.
        full_text_search: Optional<'a, BoolOr<FullTextOptions<'a>>>,
        /// Whether `Regex` filters can use the attribute.
        regex: Optional<'a, bool>,
        /// Whether glob filters can use the attribute.
        glob: Optional<'a, bool>,
        /// Whether `Fuzzy` filters can use the attribute.
        fuzzy: Optional<'a, bool>,
        /// Whether its values are tenants. A vector search for one then reads only that tenant's codes.
        tenant: Optional<'a, bool>,
        /// Whether documents may lack a vector, also if the first write declares it.
        optional: Optional<'a, bool>,
        /// Configures the index of a sparse vector attribute.
        sparse_knn: Optional<'a, SparseOptions<'a>>,
        /// Has a model embed a string: the model's name, or `{"model": name, "attribute": vector, "dims": count}` with optional
        /// `attribute` and `dims`. Null or false stops it.
        embed: Lazy<'a, &'a Value>,
        /// Removes the attribute. Cannot be combined with other options.
        drop: Optional<'a, bool>,
    }
}

impl AttributeOptions<'_> {
    fn embed_change(&self, path: &str) -> Result<Option<EmbedChange>> {
        let option = self.embed.raw();
        option.map(|value| parse_embed(path, value)).transpose()
    }
}

object! {
    #[schemars(inline)]
    struct AnnOptions {
        /// The distance metric of the attribute. The first also becomes that of the namespace.
        distance_metric: Option<AttributeMetric>,
        /// Whether a list of vectors gets an index. Defaults to false.
        late_interaction: Option<bool>,
    }
}

object! {
    #[schemars(inline, extend("required" = ["distance_metric"]))]
    struct SparseOptions<'a> {
        /// The metric, which must be `dot_product`.
        distance_metric: Lazy<'a, &'a str>,
        /// Whether queries weigh each dimension by its inverse document frequency.
        idf: Option<bool>,
    }
}

/// The metric of a namespace, or `manhattan`.
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema), schemars(inline, with = "String", extend("enum" = ["cosine_distance", "euclidean_squared", "dot_product", "manhattan"])))]
struct AttributeMetric(DistanceMetric);

impl FromJson<'_> for AttributeMetric {
    fn from_json(path: &str, value: &Value) -> Result<Self> {
        if value == DistanceMetric::Manhattan.name() {
            return Ok(Self(DistanceMetric::Manhattan));
        }
        Keyword::from_json(path, value).map(|metric| Self(metric.0))
    }
}

/// The schema of an attribute: a type name, or a type with options.
#[cfg_attr(
    feature = "schema",
    derive(schemars::JsonSchema),
    schemars(untagged, rename = "AttributeSchema")
)]
enum Declaration<'a> {
    Type(&'a str),
    Options(Box<AttributeOptions<'a>>),
}

impl<'a> FromJson<'a> for Declaration<'a> {
    fn from_json(path: &str, value: &'a Value) -> Result<Self> {
        if let Value::String(name) = value {
            return Ok(Self::Type(name));
        }
        let entries = as_object(path, value, "a type name or a map")?;
        // `check_options` rejects unknown options once the type is known.
        let (options, _) = AttributeOptions::read_known(path, entries)?;
        Ok(Self::Options(Box::new(options)))
    }
}

/// Attribute schemas by name. `id` declares the type of ids: `uint`, `uuid` or `string`.
#[cfg_attr(
    feature = "schema",
    derive(schemars::JsonSchema),
    schemars(
        rename = "Schema",
        with = "std::collections::BTreeMap<String, Declaration<'static>>"
    )
)]
pub struct SchemaUpdate(pub(crate) SchemaSpec);

impl FromJson<'_> for SchemaUpdate {
    fn from_json(path: &str, value: &Value) -> Result<Self> {
        let mut spec = SchemaSpec::default();
        for (name, json) in as_object(path, value, "a map")? {
            let (path, is_id) = (child_path(path, name), name == "id");
            if !is_id && !system::is_expiry_field(name) {
                schema::validate_attribute_name(name)?;
            }
            let declaration = Declaration::from_json(&path, json)?;
            match (is_id, is_drop(&path, &declaration, json)?) {
                (true, true) => return Err(invalid(&path, "`id` cannot be dropped")),
                (true, false) => spec.id_kind = Some(parse_id_kind(&path, &declaration, json)?),
                (false, true) => {
                    spec.drops.insert(name.clone());
                }
                (false, false) => {
                    let attribute = parse_attribute(&path, &declaration, json)?;
                    spec.attributes.insert(name.clone(), attribute);
                }
            }
        }
        Ok(Self(spec))
    }
}

/// Parses the body of a schema update: the bare map of attributes.
///
/// Errors: `Malformed` for wrong shapes and unknown types, `InvalidRequest` for unsupported features.
pub fn parse_schema_body(body: &[u8], meter: &Meter) -> Result<SchemaSpec> {
    Ok(SchemaUpdate::from_json("", &Value::Object(parse_object(body, meter)?))?.0)
}

fn parse_id_kind(path: &str, declaration: &Declaration<'_>, json: &Value) -> Result<IdKind> {
    let kinds = [IdKind::Uint, IdKind::Uuid, IdKind::String];
    let name = match declaration {
        Declaration::Type(name) => *name,
        Declaration::Options(options) => {
            let name = required(options.r#type.parse()?, path, "type")?;
            check_options(path, json, false)?;
            for (option, field) in [("regex", &options.regex), ("glob", &options.glob)] {
                if field.get()? == Some(true) {
                    return Err(invalid(path, format!("`{option}` does not apply to `id`")));
                }
            }
            if let Some(EmbedChange::Declare(_)) = options.embed_change(path)? {
                return Err(invalid(path, "`embed` does not apply to `id`"));
            }
            name
        }
    };
    let id_kind = kinds.into_iter().find(|kind| kind.name() == name);
    id_kind.ok_or_else(|| {
        let message = format!(
            "invalid type of id: expected `uint`, `uuid` or `string`, found `{}`",
            clip(name)
        );
        invalid(path, message)
    })
}

fn parse_attribute(
    path: &str,
    declaration: &Declaration<'_>,
    json: &Value,
) -> Result<AttributeSpec> {
    match declaration {
        Declaration::Type(name) => Ok(AttributeSpec {
            // A bare type name resets the text search options.
            regex: Some(false),
            glob: Some(false),
            fuzzy: Some(false),
            full_text: Some(None),
            ..parse_type(path, name)?
        }),
        Declaration::Options(options) => parse_options(path, options, json),
    }
}

fn parse_options(
    path: &str,
    options: &AttributeOptions<'_>,
    json: &Value,
) -> Result<AttributeSpec> {
    let mut plain_spec = parse_type(path, required(options.r#type.parse()?, path, "type")?)?;
    let kind = plain_spec.kind;
    check_options(path, json, kind.is_vector())?;
    let filterable = options.filterable.get()?;
    if filterable == Some(true) && !kind.may_filter() {
        return Err(invalid(
            path,
            format!("`filterable` does not apply to {kind}"),
        ));
    }
    let optional = options.optional.get()? == Some(true);
    if optional && !kind.is_vector() {
        return Err(invalid(
            path,
            "`optional` applies only to dense vectors: documents may lack any other attribute",
        ));
    }
    Ok(AttributeSpec {
        optional,
        filterable,
        regex: options.regex.get()?,
        glob: options.glob.get()?,
        metric: parse_ann(path, &mut plain_spec, options)?,
        fuzzy: options.fuzzy.get()?,
        tenant: options.tenant.get()?,
        full_text: match options.full_text_search.get()? {
            None => None,
            Some(BoolOr::Bool(enabled)) => Some(enabled.then(Default::default)),
            Some(BoolOr::Value(options)) => Some(Some(options.to_change()?)),
        },
        sparse_knn: parse_sparse(path, kind, options)?,
        idf: options.sparse_knn.get()?.and_then(|sparse| sparse.idf),
        embed: options.embed_change(path)?,
        ..plain_spec
    })
}

/// Whether this is `{"drop": true}`. Errors: `Malformed` for a non-boolean, `InvalidRequest` if combined with other options.
fn is_drop(path: &str, declaration: &Declaration<'_>, json: &Value) -> Result<bool> {
    let (Declaration::Options(options), Value::Object(entries)) = (declaration, json) else {
        return Ok(false);
    };
    let is_dropped = options.drop.get()? == Some(true);
    match entries.keys().find(|option| *option != "drop") {
        Some(other) if is_dropped => Err(invalid(
            path,
            format!(
                "`drop` cannot be combined with other options, found `{}`",
                clip(other)
            ),
        )),
        _ => Ok(is_dropped),
    }
}

/// Rejects unknown and unsupported options.
fn check_options(path: &str, json: &Value, is_vector: bool) -> Result<()> {
    let option_names = AttributeOptions::names();
    for (name, value) in json.as_object().into_iter().flatten() {
        let is_unsupported = match name.as_str() {
            "ann" => is_vector && matches!(value, Value::Bool(false)),
            name if option_names.contains(&name) => false,
            _ => return Err(unknown_field(name, &option_names)),
        };
        if is_unsupported {
            return Err(unsupported(format!(
                "`{path}`: `{name}: {}`",
                abbreviate(value)
            )));
        }
    }
    Ok(())
}

fn abbreviate(value: &Value) -> &'static str {
    match value {
        Value::Bool(true) => "true",
        Value::Bool(false) => "false",
        Value::Object(_) => "{..}",
        Value::Null | Value::Number(_) | Value::String(_) | Value::Array(_) => "..",
    }
}

/// Returns the metric, and marks a list of vectors as indexed.
fn parse_ann(
    path: &str,
    spec: &mut AttributeSpec,
    options: &AttributeOptions<'_>,
) -> Result<Option<DistanceMetric>> {
    let (path, kind) = (&child_path(path, "ann"), spec.kind);
    if let Some(Value::Bool(true) | Value::Object(_)) = options.ann.raw()
        && !kind.is_vector()
        && spec.multi_vector.is_none()
    {
        return Err(invalid(
            path,
            format!("expected a vector type such as [128]f32, found `{kind}`"),
        ));
    }
    let Some(BoolOr::Value(ann)) = options.ann.get()? else {
        return Ok(None);
    };
    match (&mut spec.multi_vector, ann.late_interaction == Some(true)) {
        (Some(shape), is_indexed) => shape.is_indexed = is_indexed,
        (None, false) => {}
        (None, true) => {
            return Err(invalid(
                path,
                format!("`late_interaction` needs a type such as [][128]f32, found `{kind}`"),
            ));
        }
    }
    Ok(ann.distance_metric.map(|metric| metric.0))
}

/// Whether `sparse_knn` is set. Errors: `InvalidRequest` for a non-sparse type, `Malformed` for a wrong shape or a metric other
/// than dot product.
fn parse_sparse(path: &str, kind: AttributeType, options: &AttributeOptions<'_>) -> Result<bool> {
    if options.sparse_knn.raw().is_some_and(Value::is_object) && !kind.is_sparse() {
        let message = format!("expected type {{}}f16 or {{}}f32, found `{kind}`");
        return Err(invalid(&child_path(path, "sparse_knn"), message));
    }
    let Some(sparse) = options.sparse_knn.get()? else {
        return Ok(false);
    };
    let metric_path = format!("{path}.sparse_knn.distance_metric");
    let expected_metric = DistanceMetric::DotProduct.name();
    match required(
        sparse.distance_metric.parse()?,
        &metric_path,
        "distance_metric",
    )? {
        metric if metric == expected_metric => Ok(true),
        metric => Err(unknown_variant(&metric_path, metric, &[expected_metric])),
    }
}

/// Parses a type, as a declaration without options.
fn parse_type(path: &str, name: &str) -> Result<AttributeSpec> {
    if let Some(kind) = AttributeType::parse(name) {
        return Ok(AttributeSpec::plain(kind));
    }
    if name == crate::types::json::TYPE_NAME {
        return Ok(AttributeSpec::json());
    }
    if let multi_vector @ Some(_) = MultiVector::parse(name) {
        return Ok(AttributeSpec {
            multi_vector,
            ..AttributeSpec::plain(AttributeType::Bytes)
        });
    }
    if is_unsupported_type(name) {
        return Err(unsupported(format!("`{path}`: type `{}`", clip(name))));
    }
    Err(unknown_type(path, name))
}

fn is_unsupported_type(name: &str) -> bool {
    let item_type = name.strip_prefix("[]").unwrap_or(name);
    let element = item_type
        .strip_prefix('[')
        .and_then(|after_bracket| after_bracket.split_once(']'))
        .filter(|(dims, _)| dims.parse::<u32>().is_ok())
        .map(|(_, element)| element);
    let is_nested = item_type.len() != name.len();
    is_nested && element.is_some()
}

fn unknown_type(path: &str, name: &str) -> Error {
    let message = format!(
        "unknown type `{}`: expected string, int, uint, float, uuid, datetime, bool, one of them after `[]`, bytes, json, {{}}f16, {{}}f32, \
         or a vector such as [128]f32, [128]f16 or [128]i8 of 1 to {} dimensions",
        clip(name),
        crate::types::limits::VECTOR_DIMS_MAX
    );
    malformed(path, message)
}
