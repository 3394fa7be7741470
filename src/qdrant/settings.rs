//! The schema and the settings of a collection. Those that only tune Qdrant's internals are kept and shown, and have no effect.

use serde_json::{Map, Value, json};

use super::collection::{Collection, PAYLOAD, SETTINGS};
use super::field::{Field, unsupported};
use super::filter::{Context, PayloadIndex};
use super::name::collection_name;
use super::text::parse_word_rules;
use super::updates::completed;
use super::vector::{DISTANCES, Shape, Space, attribute_of};
use crate::error::{Code, Error, ErrorKind, Result};
use crate::types::document::{AttributeSpec, SchemaSpec};
use crate::types::filter::JsonTest;
use crate::types::json::JsonPath;
use crate::types::multi_vector::MultiVector;
use crate::types::write::{CreateMode, WriteBatch};
use crate::types::{AttributeType, IdKind, VectorElement, limits};
use elacsym_api::Tenant;

/// The start of the annotation of a payload index, before its path.
const INDEX_PREFIX: &str = "qdrant.index.";
/// The key of the settings which says that the vector without a name was declared in a map, as a description then shows it.
const IN_MAP: &str = "is_unnamed_in_map";
const INDEX_TYPES: [&str; 8] = [
    "keyword", "integer", "float", "geo", "text", "bool", "datetime", "uuid",
];
/// The settings that a request has at its top or under `params`, and a description under `params`.
const PARAMS: [&str; 6] = [
    "shard_number",
    "replication_factor",
    "write_consistency_factor",
    "read_fan_out_factor",
    "on_disk_payload",
    "payload",
];
/// The other settings, each with its name in a description.
const SECTIONS: [(&str, &str); 5] = [
    ("hnsw_config", "hnsw_config"),
    ("optimizers_config", "optimizer_config"),
    ("wal_config", "wal_config"),
    ("quantization_config", "quantization_config"),
    ("metadata", "metadata"),
];

/// Sets the fields of `change`, and removes those that it turns off.
fn merge(settings: &mut Value, change: &Value) {
    for (name, value) in change
        .as_object()
        .into_iter()
        .flatten()
        .filter(|(_, value)| !value.is_null())
    {
        if !settings.is_object() {
            *settings = json!({});
        }
        match (name.as_str(), value) {
            ("quantization_config" | "max_optimization_threads", Value::String(_)) => drop(
                settings
                    .as_object_mut()
                    .and_then(|fields| fields.remove(name)),
            ),
            ("metadata", Value::Object(entries)) => {
                let mut metadata = settings[name].as_object().cloned().unwrap_or_default();
                metadata.extend(entries.clone());
                metadata.retain(|_, value| !value.is_null());
                settings[name] = metadata.into();
            }
            (_, Value::Object(_)) if name != "quantization_config" => {
                let mut section = settings[name]
                    .as_object()
                    .cloned()
                    .unwrap_or_default()
                    .into();
                merge(&mut section, value);
                settings[name] = section;
            }
            _ => settings[name] = value.clone(),
        }
    }
}

/// Every path is indexed, so the rules against filters without an index always hold. The other rules are not enforced.
fn check_strict_mode(config: &Field<'_>) -> Result<()> {
    let rules = config.object()?.iter();
    let rules = rules.filter(|(name, value)| *name != "enabled" && !value.is_null());
    let rules = Vec::from_iter(rules.map(|(name, _)| name));
    let is_met = !rules.is_empty()
        && rules
            .iter()
            .all(|name| name.starts_with("unindexed_filtering_"));
    if config.value["enabled"] == true && !is_met {
        return Err(unsupported(
            "the limits of strict mode: set the quotas of the namespace instead",
        ));
    }
    Ok(())
}

/// The settings of a request, in the form of a description.
fn settings_of(request: &Field<'_>) -> Result<Value> {
    if request
        .get("sharding_method")
        .is_some_and(|method| method.value != "auto")
    {
        return Err(unsupported(
            "`sharding_method` custom: filter by a key of the payload instead",
        ));
    }
    request.optional("strict_mode_config", check_strict_mode)?;
    if let Some(hnsw) = request.get("hnsw_config") {
        hnsw.optional("ef_construct", Field::positive_count)?;
    }
    let mut settings = json!({"params": {}});
    for name in PARAMS {
        let field = request
            .get(name)
            .or_else(|| request.get("params")?.get(name));
        settings["params"][name] = match field {
            Some(field) if name == "payload" => field.object()?.clone().into(),
            Some(field) if name == "on_disk_payload" => field.flag()?.into(),
            Some(field) if name == "read_fan_out_factor" => field.count()?.into(),
            Some(field) => field.positive_count()?.into(),
            None => Value::Null,
        };
    }
    for (name, shown_name) in SECTIONS {
        if let Some(section) = request.get(name) {
            if section.value != "Disabled" {
                section.object()?;
            }
            settings[shown_name] = section.value.clone();
        }
    }
    Ok(settings)
}

fn dense_spec(params: &Field<'_>) -> Result<AttributeSpec> {
    let (size, distance) = (params.required("size")?, params.required("distance")?);
    let dims = size.count()?;
    if !(1..=limits::VECTOR_DIMS_MAX).contains(&dims) {
        return Err(size.out_of_range(format_args!(
            "value {dims} invalid, must be from 1 to {}",
            limits::VECTOR_DIMS_MAX
        )));
    }
    let metric = DISTANCES
        .into_iter()
        .find(|(name, _)| distance.value == name);
    let (_, metric) =
        metric.ok_or_else(|| distance.expected("`Cosine`, `Euclid`, `Dot` or `Manhattan`"))?;
    let element = if params.value["datatype"] == "float16" {
        VectorElement::F16
    } else {
        VectorElement::F32
    };
    let dims = dims as u32;
    let spec = match params.get("multivector_config") {
        Some(_) => AttributeSpec {
            multi_vector: Some(MultiVector {
                dims,
                is_indexed: false,
            }),
            ..AttributeSpec::plain(AttributeType::Bytes)
        },
        None => AttributeSpec {
            optional: true,
            ..AttributeSpec::plain(AttributeType::Vector { dims, element })
        },
    };
    Ok(AttributeSpec {
        metric: Some(metric),
        ..spec
    })
}

fn sparse_spec(params: &Field<'_>) -> Result<AttributeSpec> {
    params.object()?;
    if params.value["index"]["datatype"] == "turbo4" {
        return Err(params.invalid("sparse vectors do not support the datatype `turbo4`"));
    }
    let idf = params.optional("modifier", |modifier| match modifier.text()? {
        name @ ("none" | "idf") => Ok(name == "idf"),
        _ => Err(modifier.expected("`none` or `idf`")),
    })?;
    Ok(AttributeSpec {
        sparse_knn: true,
        idf,
        ..AttributeSpec::plain(AttributeType::SparseF32)
    })
}

fn named<'a>(request: &Field<'a>, field: &str) -> Result<Vec<(&'a str, Field<'a>)>> {
    let entries = request.optional(field, |field| Ok(field.entries()?.collect()))?;
    Ok(entries.unwrap_or_default())
}

fn declare(spec: &mut SchemaSpec, name: &str, attribute: AttributeSpec) -> Result<()> {
    if name.is_empty() && attribute.kind.is_sparse() {
        return Err(Error::invalid("Sparse vector name cannot be empty"));
    }
    match spec.attributes.insert(attribute_of(name), attribute) {
        None => Ok(()),
        Some(_) => Err(Error::invalid(format!(
            "Dense and sparse vector names must be unique - duplicate found with '{name:.200}'"
        ))),
    }
}

/// Creates a collection. Errors: `Conflict` if it exists.
pub(super) async fn create(tenant: &Tenant, request: &Field<'_>) -> Result<Value> {
    let mut change = settings_of(request)?;
    if let Some(alias) = tenant.alias() {
        return Err(Error::invalid(format!(
            "an alias `{alias}` already exists: delete it, or choose another name"
        )));
    }
    let mut spec = SchemaSpec {
        id_kind: Some(IdKind::String),
        ..SchemaSpec::default()
    };
    spec.attributes
        .insert(PAYLOAD.to_owned(), AttributeSpec::json());
    let dense = match request.get("vectors") {
        Some(params)
            if params.value["size"].is_number() || params.value["distance"].is_string() =>
        {
            vec![("", params)]
        }
        _ => named(request, "vectors")?,
    };
    if request.value["vectors"].get("").is_some() {
        change[IN_MAP] = true.into();
    }
    for (name, params) in dense {
        declare(&mut spec, name, dense_spec(&params)?)?;
        change["params"]["vectors"][name] = params.value.clone();
    }
    for (name, params) in named(request, "sparse_vectors")? {
        declare(&mut spec, name, sparse_spec(&params)?)?;
        change["params"]["sparse_vectors"][name] = params.value.clone();
    }
    let mut settings = json!({});
    merge(&mut settings, &change);
    spec.annotations
        .insert(SETTINGS.to_owned(), Some(settings.to_string()));
    let batch = WriteBatch {
        create_mode: CreateMode::Exclusive,
        ..WriteBatch::default()
    };
    match tenant.write(batch.with_schema(spec), None).await {
        Err(error) if error.code() == Code::NamespaceExists => Err(Error::new(
            ErrorKind::Conflict,
            error.code(),
            format!(
                "Collection `{}` already exists!",
                collection_name(tenant.name().as_str())
            ),
        )),
        outcome => outcome.map(|_| true.into()),
    }
}

impl Collection {
    pub(super) fn settings(&self) -> Value {
        let text = self.schema.annotations.get(SETTINGS);
        text.and_then(|text| serde_json::from_str(text).ok())
            .unwrap_or_default()
    }

    /// The type of the payload index at a path, which says what kind of values a facet or an order has.
    pub(super) fn index_type(&self, path: &str) -> Option<String> {
        let params: Value = serde_json::from_str(
            self.schema
                .annotations
                .get(&format!("{INDEX_PREFIX}{path}"))?,
        )
        .ok()?;
        params
            .as_str()
            .or(params["type"].as_str())
            .map(str::to_owned)
    }

    pub(super) fn filter_context(&self) -> Context {
        let index = |(name, params): (&String, &String)| {
            let path = JsonPath::parse(name.strip_prefix(INDEX_PREFIX)?).ok()?;
            let params: Value = serde_json::from_str(params).ok()?;
            let index = match params.as_str().or(params["type"].as_str())? {
                "text" => {
                    let rules = parse_word_rules(&Field::root(&params), None).ok()?;
                    PayloadIndex::Text(Box::new(rules))
                }
                "uuid" => PayloadIndex::Uuid,
                "integer" => PayloadIndex::Integer,
                _ => PayloadIndex::Other,
            };
            Some((path.to_string(), index))
        };
        Context {
            spaces: self.spaces.clone(),
            indexes: self.schema.annotations.iter().filter_map(index).collect(),
        }
    }

    pub(super) async fn describe(&self) -> Result<Value> {
        let mut config = json!({
            "params": {"shard_number": 1, "replication_factor": 1, "write_consistency_factor": 1, "on_disk_payload": true},
            "hnsw_config": {"m": 16, "ef_construct": 100, "full_scan_threshold": 10_000, "max_indexing_threads": 0, "on_disk": false},
            "optimizer_config": {
                "deleted_threshold": 0.2, "vacuum_min_vector_number": 1_000, "default_segment_number": 0, "indexing_threshold": 10_000,
                "flush_interval_sec": 5, "max_segment_size": null, "memmap_threshold": null, "max_optimization_threads": null,
            },
            "wal_config": {"wal_capacity_mb": 32, "wal_segments_ahead": 0},
            "quantization_config": null,
        });
        merge(&mut config, &self.settings());
        let is_in_map = config
            .as_object_mut()
            .and_then(|config| config.remove(IN_MAP))
            .is_some();
        let params = &mut config["params"];
        let (mut dense, mut sparse) = (Map::new(), Map::new());
        for space in &self.spaces {
            let (section, shown) = if space.shape == Shape::Sparse {
                ("sparse_vectors", &mut sparse)
            } else {
                ("vectors", &mut dense)
            };
            let mut own = params[section][&space.name]
                .as_object()
                .cloned()
                .unwrap_or_default()
                .into();
            merge(&mut own, &self.describe_space(space));
            shown.insert(space.name.clone(), own);
        }
        let unnamed = (dense.len() == 1 && !is_in_map)
            .then(|| dense.remove(""))
            .flatten();
        params["vectors"] = unnamed.unwrap_or(dense.into());
        params["sparse_vectors"] = sparse.into();
        if let Some(params) = params.as_object_mut() {
            params.retain(|name, value| name != "sparse_vectors" || *value != json!({}));
        }
        let n_vectors = self.n_points * self.spaces.len() as u64;
        Ok(json!({
            "status": "green", "optimizer_status": "ok", "segments_count": 1, "points_count": self.n_points,
            "indexed_vectors_count": n_vectors, "config": config, "payload_schema": self.describe_indexes().await?,
            "update_queue": {"length": 0},
        }))
    }

    /// The settings that the schema decides on.
    fn describe_space(&self, space: &Space) -> Value {
        let distance = DISTANCES
            .into_iter()
            .find(|(_, metric)| *metric == space.metric)
            .map(|(name, _)| name);
        match space.shape {
            Shape::Dense(size) => json!({"size": size, "distance": distance}),
            Shape::Multi(size) => {
                json!({"size": size, "distance": distance, "multivector_config": {"comparator": "max_sim"}})
            }
            Shape::Sparse => {
                json!({"modifier": self.schema.get(&space.attribute).filter(|attribute| attribute.idf).map(|_| "idf")})
            }
        }
    }

    async fn describe_indexes(&self) -> Result<Map<String, Value>> {
        let mut indexes = Map::new();
        for (name, text) in self
            .schema
            .annotations
            .iter()
            .filter(|_| self.schema.get(PAYLOAD).is_some())
        {
            let Some((path, kind)) = name
                .strip_prefix(INDEX_PREFIX)
                .and_then(|path| Some((path, self.index_type(path)?)))
            else {
                continue;
            };
            let has_value =
                super::filter::not(super::filter::at(&JsonPath::parse(path)?, JsonTest::Empty));
            let mut index =
                json!({"data_type": kind, "points": self.count(Some(has_value)).await?});
            if let Ok(params @ Value::Object(_)) = serde_json::from_str(text) {
                index["params"] = params;
            }
            indexes.insert(path.to_owned(), index);
        }
        Ok(indexes)
    }

    pub(super) async fn update(&mut self, request: &Field<'_>) -> Result<Value> {
        let (mut change, mut spec) = (settings_of(request)?, SchemaSpec::default());
        for section in ["vectors", "sparse_vectors"] {
            for (name, params) in named(request, section)? {
                if (self.space(name)?.shape == Shape::Sparse) != (section == "sparse_vectors") {
                    return Err(
                        params.invalid("the collection has another kind of vector of this name")
                    );
                }
                if section == "sparse_vectors" {
                    declare(&mut spec, name, sparse_spec(&params)?)?;
                }
                let mut fields = params.object()?.clone();
                fields.retain(|name, _| {
                    !["size", "distance", "datatype", "multivector_config"].contains(&name.as_str())
                });
                change["params"][section][name] = fields.into();
            }
        }
        self.change(spec, &change).await.map(|()| true.into())
    }

    async fn change(&mut self, mut spec: SchemaSpec, change: &Value) -> Result<()> {
        let mut settings = self.settings();
        merge(&mut settings, change);
        spec.annotations
            .insert(SETTINGS.to_owned(), Some(settings.to_string()));
        self.write(WriteBatch::default().with_schema(spec)).await
    }

    pub(super) async fn add_vector(&mut self, name: &str, request: &Field<'_>) -> Result<Value> {
        let mut spec = SchemaSpec::default();
        let (kind, params) = request.one_of(&["dense", "sparse"])?;
        let (section, attribute) = if kind == "dense" {
            ("vectors", dense_spec(&params)?)
        } else {
            ("sparse_vectors", sparse_spec(&params)?)
        };
        declare(&mut spec, name, attribute)?;
        let shown = if kind == "dense" {
            params.value.clone()
        } else {
            json!({"modifier": params.value["modifier"]})
        };
        self.change(spec, &json!({"params": {section: {name: shown}}}))
            .await?;
        Ok(completed(self.seq))
    }

    /// Removing a name that does not exist succeeds. Errors: `InvalidRequest` for dense vectors, which a schema keeps.
    pub(super) async fn remove_vector(&mut self, name: &str) -> Result<Value> {
        if self
            .space(name)
            .is_ok_and(|space| space.shape != Shape::Sparse)
        {
            return Err(unsupported(
                "removing the name of a dense vector: delete its values at `points/vectors/delete`",
            ));
        }
        let spec = SchemaSpec {
            drops: [attribute_of(name)].into(),
            ..SchemaSpec::default()
        };
        self.write(WriteBatch::default().with_schema(spec)).await?;
        Ok(completed(self.seq))
    }

    /// Every path is indexed anyway, so this only records the index.
    pub(super) async fn create_index(&mut self, request: &Field<'_>) -> Result<Value> {
        let (path, params) = (
            request.required("field_name")?,
            request.required("field_schema")?,
        );
        path.json_path()?;
        let kind = params.get("type").unwrap_or_else(|| params.clone());
        if !INDEX_TYPES.iter().any(|name| kind.value == name) {
            return Err(kind.expected(&format!("one of `{}`", INDEX_TYPES.join("`, `"))));
        }
        if params.get("nested").is_some() {
            return Err(unsupported(
                "`nested` in a payload index: use a `nested` condition in the filter instead",
            ));
        }
        if kind.value == "text" {
            parse_word_rules(&params, None)?;
        }
        if params.value["lookup"] == false && params.value["range"] == false {
            return Err(params.out_of_range(
                "Validation error: the 'lookup' and 'range' capabilities can't be both disabled",
            ));
        }
        let mut params = params.value.clone();
        if let Some(options) = params.as_object_mut() {
            options.retain(|_, value| !value.is_null());
        }
        self.set_index(path.text()?, Some(params.to_string())).await
    }

    /// Applications repeat this at every start, which commits nothing.
    pub(super) async fn set_index(&mut self, path: &str, params: Option<String>) -> Result<Value> {
        let name = format!("{INDEX_PREFIX}{path}");
        if self.schema.annotations.get(&name) != params.as_ref() {
            let spec = SchemaSpec {
                annotations: [(name, params)].into(),
                ..SchemaSpec::default()
            };
            self.write(WriteBatch::default().with_schema(spec)).await?;
        }
        Ok(completed(self.seq))
    }
}
