//! Flattens JSON objects into attributes named by their paths, as `types::nesting` describes.

use std::collections::BTreeMap;
use std::sync::Arc;

use super::infer::VECTOR_ATTRIBUTE_NAME;
use super::json;
use crate::error::{Error, Result};
use crate::rows::raw;
use crate::types::document::{RawAttributes, RawValue};
use crate::types::json::terms_name;
use crate::types::nesting::{Container, is_below};
use crate::types::{AttributeType, NamespaceSchema, RowSet, ScalarType, limits, schema};

/// Memory for the terms of the JSON in one write, and for each beside its text. They may be many times the request.
const TERM_BYTES_MAX: usize = 256 << 20;
const TERM_OVERHEAD_BYTES: usize = 64;
/// The type that holds the elements of a list of objects.
const OBJECT_LIST_TYPE: AttributeType = AttributeType::Array(ScalarType::String);

/// Whether a value is stored as it is.
pub(super) fn is_flat(schema: &NamespaceSchema, name: &str, value: &RawValue) -> bool {
    let nesting = &schema.nesting;
    let is_plain_name =
        nesting.is_empty() || (nesting.get(name).is_none() && nesting.source_list(name).is_none());
    is_plain_name && detect_container(schema, name, value).is_none()
}

/// The container that a value introduces. An attribute that has another type, such as a sparse vector, keeps it.
fn detect_container(schema: &NamespaceSchema, name: &str, value: &RawValue) -> Option<Container> {
    match value {
        RawValue::Object(_) if name != VECTOR_ATTRIBUTE_NAME => {
            schema.get(name).is_none().then_some(Container::Object)
        }
        RawValue::Array(items)
            if name != VECTOR_ATTRIBUTE_NAME
                && matches!(items.first(), Some(RawValue::Object(_))) =>
        {
            // A copied schema declares the stored type.
            let may_be_container = schema.get(name).is_none_or(|existing| {
                existing.kind == AttributeType::ArrayUnknown
                    || (existing.kind == OBJECT_LIST_TYPE
                        && !existing.filterable
                        && existing.full_text.is_none())
            });
            may_be_container.then_some(Container::List)
        }
        _ => None,
    }
}

/// Checks that no attribute contradicts the containers.
pub(crate) fn check_paths(schema: &NamespaceSchema) -> Result<()> {
    if schema.nesting.is_empty() {
        return Ok(());
    }
    for (name, attribute) in &schema.attributes {
        let kind = attribute.kind;
        if schema.nesting.get(name) == Some(Container::Object) {
            return Err(Error::invalid(format!(
                "attribute `{name}`: expected an object in every document, found {kind}"
            )));
        }
        if let Some(json) = schema
            .nesting
            .ancestors(name, Container::Json)
            .find(|json| *name != terms_name(json))
        {
            return Err(Error::invalid(format!(
                "attribute `{name}` is a path into `{json}`, which is of type json and has no attributes"
            )));
        }
        if let Some(list) = schema.nesting.source_list(name)
            && !matches!(kind, AttributeType::Array(_) | AttributeType::ArrayUnknown)
        {
            return Err(Error::invalid(format!(
                "attribute `{name}`: expected a list type, as `{list}` is a list of objects, found {kind}"
            )));
        }
    }
    Ok(())
}

/// A builder of one document's flat attributes.
pub(super) struct Flattener<'a> {
    pub(super) schema: &'a mut NamespaceSchema,
    /// Interned paths, shared among documents.
    pub(super) paths: &'a mut RowSet<Arc<str>>,
    pub(super) flat_attributes: &'a mut RawAttributes,
    /// The memory of the terms of the write so far.
    pub(super) term_bytes: &'a mut usize,
    /// Whether values that the document replaces must be removed explicitly.
    pub(super) is_patch: bool,
}

impl Flattener<'_> {
    /// Adds a value. The limit on the length of names bounds the recursion.
    pub(super) fn add(&mut self, name: Arc<str>, value: RawValue) -> Result<()> {
        if let Some(list) = self.schema.nesting.source_list(&name) {
            return match value {
                RawValue::Null if !self.is_patch => Ok(()),
                _ if self.schema.nesting.is_json(list) => Err(Error::invalid(format!(
                    "attribute `{name}` is a path into JSON: write `{list}` as a whole"
                ))),
                _ => Err(Error::invalid(format!(
                    "attribute `{name}` is part of a list of objects: write `{list}` as a whole"
                ))),
            };
        }
        let container = self
            .schema
            .nesting
            .get(&name)
            .or_else(|| detect_container(self.schema, &name, &value));
        match (container, value) {
            (None, value) => self.flat_attributes.push((name, value)),
            (Some(Container::Json), value) => self.add_json(name, &value)?,
            (Some(_), RawValue::Null) => {
                let removed_names = self.attributes_to_reset(&name)?.into_iter().chain([name]);
                self.flat_attributes
                    .extend(removed_names.map(|name| (name, RawValue::Null)));
            }
            (Some(Container::Object), RawValue::Object(entries)) => {
                for (key, value) in entries {
                    self.declare(&name, Container::Object)?;
                    let path = self.intern(&format!("{name}.{key}"))?;
                    self.add(path, value)?;
                }
            }
            (Some(Container::List), RawValue::Array(items))
                if items.iter().all(|item| matches!(item, RawValue::Object(_))) =>
            {
                self.add_list(name, items)?;
            }
            (Some(container), other) => {
                let expected_shape = match container {
                    Container::Object | Container::Json => "an object",
                    Container::List => "a list of objects only",
                };
                return Err(Error::invalid(format!(
                    "attribute `{name}`: expected {expected_shape}, found {}",
                    raw::show(&other)
                )));
            }
        }
        Ok(())
    }

    fn add_json(&mut self, name: Arc<str>, value: &RawValue) -> Result<()> {
        let derived_name =
            Some(terms_name(&name)).filter(|derived| self.schema.get(derived).is_some());
        let stored = json::stored_form(value, derived_name.is_some());
        let (text, terms) = stored.map_err(|error| error.within(&format!("attribute `{name}`")))?;
        *self.term_bytes += terms
            .iter()
            .map(|term| term.len() + TERM_OVERHEAD_BYTES)
            .sum::<usize>();
        if *self.term_bytes > TERM_BYTES_MAX {
            return Err(Error::invalid(format!(
                "the index of the JSON in one write has at most {TERM_BYTES_MAX} bytes, found more: send fewer documents at once"
            )));
        }
        if let Some(derived_name) = derived_name {
            let terms = match text {
                RawValue::Null => RawValue::Null,
                _ => RawValue::Array(terms.into_iter().map(RawValue::String).collect()),
            };
            let derived_name = self.intern(&derived_name)?;
            self.flat_attributes.push((derived_name, terms));
        }
        self.flat_attributes.push((name, text));
        Ok(())
    }

    fn add_list(&mut self, name: Arc<str>, items: Vec<RawValue>) -> Result<()> {
        self.declare(&name, Container::List)?;
        match self.schema.attributes.get_mut(&*name) {
            Some(existing) => (existing.kind, existing.filterable) = (OBJECT_LIST_TYPE, false),
            None => drop(self.schema.add(&name, OBJECT_LIST_TYPE, false)?),
        }
        let mut leaves = self
            .attributes_to_reset(&name)?
            .into_iter()
            .map(|path| (path, Vec::new()))
            .collect();
        for item in &items {
            self.collect_leaves(&name, item, &mut leaves)?;
        }
        let texts = items
            .iter()
            .map(|item| RawValue::String(item.to_string().into()));
        self.flat_attributes
            .push((name, RawValue::Array(texts.collect())));
        self.flat_attributes
            .extend(leaves.into_iter().map(|(path, values)| {
                if values.is_empty() {
                    (path, RawValue::Null)
                } else {
                    (path, RawValue::Array(values))
                }
            }));
        Ok(())
    }

    /// Collects the scalars inside a list element by path.
    fn collect_leaves(
        &mut self,
        path: &Arc<str>,
        value: &RawValue,
        leaves: &mut BTreeMap<Arc<str>, Vec<RawValue>>,
    ) -> Result<()> {
        match value {
            RawValue::Null => {}
            RawValue::Object(entries) => {
                for (key, value) in entries {
                    let path = self.intern(&format!("{path}.{key}"))?;
                    self.collect_leaves(&path, value, leaves)?;
                }
            }
            RawValue::Array(items) => items
                .iter()
                .try_for_each(|item| self.collect_leaves(path, item, leaves))?,
            RawValue::Numbers { values, integers } => {
                let numbers = values.iter().map(|number| {
                    if *integers {
                        RawValue::Int(*number as i64)
                    } else {
                        RawValue::Float(*number)
                    }
                });
                leaves.entry(Arc::clone(path)).or_default().extend(numbers);
            }
            scalar => leaves
                .entry(Arc::clone(path))
                .or_default()
                .push(scalar.clone()),
        }
        Ok(())
    }

    /// The attributes that a patch of a whole container must reset.
    fn attributes_to_reset(&mut self, path: &str) -> Result<Vec<Arc<str>>> {
        if !self.is_patch {
            return Ok(Vec::new());
        }
        let nested_names: Vec<String> = self
            .schema
            .attributes
            .keys()
            .filter(|name| is_below(name, path))
            .cloned()
            .collect();
        nested_names.iter().map(|name| self.intern(name)).collect()
    }

    fn declare(&mut self, path: &str, container: Container) -> Result<()> {
        let containers = &mut self.schema.nesting.0;
        if !containers.contains_key(path) {
            if containers.len() >= limits::ATTRIBUTES_MAX {
                return Err(too_many_attributes_error(path));
            }
            containers.insert(path.to_owned(), container);
        }
        Ok(())
    }

    fn intern(&mut self, path: &str) -> Result<Arc<str>> {
        if let Some(existing) = self.paths.get(path) {
            return Ok(Arc::clone(existing));
        }
        schema::validate_attribute_name(path)?;
        // Room for all attributes and all containers. This also rejects an object that the parser truncated.
        if self.paths.len() >= 2 * limits::ATTRIBUTES_MAX {
            self.paths.clear();
            return Err(too_many_attributes_error(path));
        }
        let path: Arc<str> = path.into();
        self.paths.insert(Arc::clone(&path));
        Ok(path)
    }
}

fn too_many_attributes_error(path: &str) -> Error {
    Error::invalid(format!(
        "too many attributes at `{path}`: expected at most {}, and each key of an object is one; send objects with arbitrary \
         keys as text, or declare them as sparse vectors",
        limits::ATTRIBUTES_MAX
    ))
}
