//! The declarations and the parameters of a load that the arguments stand for.

use std::ffi::OsString;
use std::path::{Path, PathBuf};

use elacsym_api::files::Names;
use elacsym_api::files::schema_file::{
    ENCRYPTION_KEY, NESTING_KEY, OPTIONAL_VECTORS_KEY, SCHEMA_SUFFIX,
};
use serde_json::{Map, Value, json};

use super::arguments::ImportArgs;
use super::exported_schema::{with_exported_metric, with_imported_names};
use super::input::Input;
use super::location::unreadable_error;
use crate::config::ModelSettings;
use crate::error::{Error, Result};

/// The arguments, as they apply to a namespace with this schema.
#[derive(Clone, Copy)]
pub(super) struct LoadOptions<'a> {
    pub(super) args: &'a ImportArgs,
    pub(super) stored_schema: &'a Value,
}

impl LoadOptions<'_> {
    /// The declarations of the schema file beside an input, of `--schema` and of `--embed`. Errors: as [`Self::parameters`].
    pub(super) fn declarations(&self, input: Option<&Input>) -> Result<Option<Map<String, Value>>> {
        let mut schema = self.schema_file(input)?;
        if let (None, Some(text)) = (&schema, &self.args.schema) {
            let declarations = parse_inline_schema(text)?;
            // A file of rows is otherwise sent with the text as it was typed.
            if input.is_none() || self.args.embed.is_some() {
                schema = Some(declarations);
            }
        }
        if let Some(name) = &self.args.embed {
            let defaults = self.embedding(name);
            match schema
                .get_or_insert_default()
                .entry(name)
                .or_insert_with(|| defaults.clone())
            {
                Value::Object(options) => {
                    let embed = options
                        .entry("embed")
                        .or_insert_with(|| defaults["embed"].clone());
                    let declared_model = embed.as_str().or(embed["model"].as_str());
                    if declared_model.is_none_or(|declared| {
                        self.args
                            .model
                            .as_ref()
                            .is_some_and(|model| model != declared)
                    }) {
                        return Err(Error::invalid(format!(
                            "the schema gives `{name}` the option `embed`: {embed}, which contradicts --embed or --model: change one of them"
                        )));
                    }
                }
                kind => *kind = json!({"type": kind, "embed": defaults["embed"]}),
            }
        }
        Ok(schema)
    }

    /// The body that creates the namespace without vectors, if the file's schema says that they are optional: only those that are
    /// added later may be missing. Errors: as [`Self::parameters`].
    pub(super) fn creation(&self, input: &Input) -> Result<Option<Value>> {
        let schema = self.schema_file(Some(input))?.unwrap_or_default();
        let body = || json!({"create_namespace": true, "schema": {"id": schema.get("id")}, "encryption": schema.get(ENCRYPTION_KEY)});
        Ok((schema.get(OPTIONAL_VECTORS_KEY) == Some(&Value::Bool(true))).then(body))
    }

    /// The columns that a file must have. Among several, each may have its own, so only the first is asked for the texts and vectors.
    pub(super) fn required_columns(
        &self,
        position: usize,
        n_files: usize,
        has_texts: bool,
    ) -> Vec<String> {
        let mut columns = Vec::new();
        if position == 0 {
            if !has_texts {
                columns.extend(self.args.embed.clone());
            }
            columns.extend(self.args.tables.vector.clone());
        }
        if n_files == 1 {
            let renamed = self
                .args
                .tables
                .map
                .iter()
                .filter_map(|text| text.split_once('='));
            let typed = self
                .args
                .tables
                .column
                .iter()
                .filter_map(|text| text.rsplit_once('='));
            columns.extend(renamed.chain(typed).map(|(column, _)| column.to_owned()));
            columns.extend(self.args.tables.json_column.iter().cloned());
        }
        columns
    }

    /// The parameters for one file, or for none. Errors: `InvalidRequest` or `Unavailable` for its schema file.
    pub(super) fn parameters(&self, input: Option<&Input>) -> Result<Vec<(&'static str, String)>> {
        let (schema, nesting, encryption) = match self.declarations(input)? {
            Some(mut schema) => {
                schema.remove(OPTIONAL_VECTORS_KEY);
                let nesting = schema.remove(NESTING_KEY).unwrap_or_default();
                let encryption = schema.remove(ENCRYPTION_KEY).unwrap_or_default();
                // Minified, since it goes into the URL.
                (Some(Value::Object(schema).to_string()), nesting, encryption)
            }
            None => (self.args.schema.clone(), Value::Null, Value::Null),
        };
        let flag = |is_flag_given: bool| is_flag_given.then(|| "true".to_owned());
        let is_sheet = input.is_some_and(Input::is_sheet);
        // The text of a sheet is of our own making.
        let unless_sheet =
            |given: &Option<String>, own: &str| is_sheet.then(|| own.to_owned()).or(given.clone());
        let single_values = [
            ("format", input.map(|input| input.format.clone())),
            ("on_error", Some(self.args.on_error.clone())),
            ("id", self.args.tables.id.clone()),
            ("vector", self.args.tables.vector.clone()),
            ("number_rows", flag(self.args.tables.number_rows)),
            ("nested", flag(self.args.tables.nested)),
            (
                "ttl_seconds",
                self.args.ttl_seconds.map(|seconds| seconds.to_string()),
            ),
            ("schema", schema),
            (
                "encryption",
                (!encryption.is_null()).then(|| encryption.to_string()),
            ),
            ("distance_metric", self.args.distance_metric.clone()),
            ("encoding", unless_sheet(&self.args.encoding, "utf-8")),
            ("decimal", self.args.tables.decimal.clone()),
            ("dates", self.args.tables.dates.clone()),
            (
                "header",
                self.args.tables.no_header.then(|| "false".to_owned()),
            ),
            ("quoting", unless_sheet(&self.args.tables.quoting, "double")),
            ("path", self.args.tables.path.clone()),
            ("long_text", self.args.tables.long_text.clone()),
            ("dry_run", flag(self.args.dry_run)),
        ];
        let mut parameters: Vec<_> = single_values
            .into_iter()
            .filter_map(|(name, value)| Some((name, value?)))
            .collect();
        for (name, values) in [
            ("map", &self.args.tables.map),
            ("exclude", &self.args.exclude),
            ("column", &self.args.tables.column),
            ("json", &self.args.tables.json_column),
        ] {
            parameters.extend(values.iter().map(|value| (name, value.clone())));
        }
        for name in ["object", "json"] {
            let paths = nesting[name]
                .as_array()
                .into_iter()
                .flatten()
                .filter_map(Value::as_str);
            parameters.extend(paths.map(|path| (name, path.to_owned())));
        }
        Ok(parameters)
    }

    /// The declaration of the attribute that `--embed` names. One that the namespace has keeps its options, and by default its model.
    fn embedding(&self, name: &str) -> Value {
        let stored_model = self.stored_schema[name]["embed"]["model"].as_str();
        let model = self.args.model.as_deref().or(stored_model);
        json!({"type": "string", "embed": model.unwrap_or(ModelSettings::DEFAULT_NAME)})
    }

    /// Reads the schema file beside the input, and replaces the attributes that `--schema` declares. Without that file, reads the file
    /// that `--schema` names; `None` if there is neither.
    fn schema_file(&self, input: Option<&Input>) -> Result<Option<Map<String, Value>>> {
        let exported_path = input
            .and_then(|input| input.location.regular_file())
            .map(|path| {
                PathBuf::from(OsString::from_iter([
                    path.as_os_str(),
                    SCHEMA_SUFFIX.as_ref(),
                ]))
            })
            .filter(|path| path.is_file());
        let exported = exported_path
            .map(|path| self.read_schema(&path))
            .transpose()?
            .map(|schema| with_imported_names(schema, &self.column_names()));
        let Some(argument) = &self.args.schema else {
            return Ok(exported);
        };
        let given = if !argument.trim_start().starts_with('{') {
            self.read_schema(Path::new(argument))?
        } else if exported.is_some() {
            parse_inline_schema(argument)?
        } else {
            return Ok(None);
        };
        let mut schema = exported.unwrap_or_default();
        for (name, declaration) in given {
            let declaration = with_exported_metric(declaration, schema.get(&name));
            schema.insert(name, declaration);
        }
        Ok(Some(schema))
    }

    fn column_names(&self) -> Names {
        let tables = &self.args.tables;
        let renames = tables.map.iter().filter_map(|text| text.split_once('='));
        let vector_rename = tables.vector.as_deref().map(|column| (column, "vector"));
        Names {
            id: None,
            renamed: (vector_rename.into_iter().chain(renames))
                .map(|(column, attribute)| (column.to_owned(), attribute.into()))
                .collect(),
            excluded: self.args.exclude.iter().cloned().collect(),
        }
    }

    fn read_schema(&self, path: &Path) -> Result<Map<String, Value>> {
        let text = std::fs::read_to_string(path).map_err(|error| unreadable_error(path, error))?;
        let mut schema: Map<String, Value> =
            serde_json::from_str(text.trim_start_matches('\u{feff}')).map_err(|error| {
                Error::invalid(format!("`{}` is not JSON of a schema", path.display()))
                    .with_source(error)
            })?;
        // The flag overrides the metric of an export.
        if self.args.distance_metric.is_some() {
            let indexes = schema
                .values_mut()
                .filter_map(|options| options.get_mut("ann")?.as_object_mut());
            indexes.for_each(|ann| drop(ann.remove("distance_metric")));
        }
        Ok(schema)
    }
}

fn parse_inline_schema(text: &str) -> Result<Map<String, Value>> {
    serde_json::from_str(text)
        .map_err(|error| Error::invalid("--schema is not JSON of a schema").with_source(error))
}
