//! The attributes of chunks: their declarations, and the values that front matter gives them. Pure.

use std::collections::BTreeMap;

use elacsym_documents::chunks::row::{
    self, BOOKKEEPING, CHUNK, CHUNK_COUNT, DEFINED_WORDS, DIGEST, HEADINGS, LINE, PAGE, ROOT,
    SEARCHED_PROPERTIES, SOURCE, TEXT_DIGEST, TITLE,
};
use elacsym_documents::chunks::{FrontMatter, Property, PropertyType};
use serde_json::{Map, Value, json};

use super::arguments::ImportArgs;
use super::destination::Destination;
use crate::error::{Error, Result};
use crate::types::Language;
use crate::types::limits::ATTRIBUTE_NAME_BYTES_MAX;
use elacsym_api::files::language::TextSample;

/// The attributes of a chunk that are only filtered by.
const PLAIN_ATTRIBUTES: [(&str, &str); 8] = [
    ("id", "string"),
    (ROOT, "string"),
    (LINE, "uint"),
    (PAGE, "uint"),
    (CHUNK, "uint"),
    (CHUNK_COUNT, "uint"),
    (DIGEST, "string"),
    (TEXT_DIGEST, "string"),
];
/// The attribute, without values, that tells the namespace of a git branch from any other of that name.
pub(super) const GIT_MARK: &str = "follows_git_branch";
/// The attributes of a namespace from which front matter adds no more.
const ATTRIBUTES_MAX: usize = 128;

/// The attribute that holds the text of chunks.
pub(super) fn text_attribute(args: &ImportArgs) -> &str {
    args.embed.as_deref().unwrap_or(row::DEFAULT_TEXT)
}

/// The schema of the chunks of one pass.
pub(super) struct Attributes<'a> {
    text_attribute: &'a str,
    /// Whether `--schema` decides on the full-text search of that attribute.
    is_text_declared: bool,
    declared: Map<String, Value>,
    stored: &'a Value,
    /// The properties that neither schema has.
    new_properties: BTreeMap<String, PropertyType>,
}

impl<'a> Attributes<'a> {
    /// Errors: `InvalidRequest` for the arguments, or for a namespace with other ids.
    pub(super) fn new(destination: &Destination<'a>, args: &'a ImportArgs) -> Result<Self> {
        let (text_attribute, stored) = (text_attribute(args), destination.stored_schema);
        if ["id", SOURCE, LINE, CHUNK].contains(&text_attribute)
            || BOOKKEEPING.contains(&text_attribute)
        {
            return Err(Error::invalid(format!(
                "--embed: chunks use `{text_attribute}` for their position: name another, such as `text`"
            )));
        }
        if let Some(kind) = stored["id"]["type"]
            .as_str()
            .filter(|kind| *kind != "string")
        {
            return Err(Error::invalid(format!(
                "`{}` has ids of type {kind}, and chunks need strings: name another namespace",
                destination.name
            )));
        }
        let mut declared = destination
            .load_options(args)
            .declarations(None)?
            .unwrap_or_default();
        let declaration = declared.get(text_attribute);
        let is_text_declared = declaration.is_some_and(|declaration| {
            args.embed.is_none() || declaration.get("full_text_search").is_some()
        });
        let plain_attributes = PLAIN_ATTRIBUTES.map(|(name, kind)| (name, Value::from(kind)));
        let defaults = [(text_attribute, json!({"type": "string"}))]
            .into_iter()
            .chain(plain_attributes);
        for (name, declaration) in defaults.filter(|(name, _)| stored[name].is_null()) {
            declared.entry(name).or_insert(declaration);
        }
        if args.documents.git {
            declared.insert(GIT_MARK.to_owned(), "bool".into());
        }
        Ok(Self {
            text_attribute,
            is_text_declared,
            declared,
            stored,
            new_properties: BTreeMap::new(),
        })
    }

    pub(super) fn text_attribute(&self) -> &'a str {
        self.text_attribute
    }

    /// An option of the text, as it will be.
    fn text_option(&self, option: &str) -> &Value {
        let declared = self
            .declared
            .get(self.text_attribute)
            .and_then(|options| options.get(option));
        declared.unwrap_or(&self.stored[self.text_attribute][option])
    }

    /// The model that embeds the text.
    pub(super) fn model(&self) -> Option<String> {
        let embed = self.text_option("embed");
        embed
            .as_str()
            .or(embed["model"].as_str())
            .map(str::to_owned)
    }

    /// Whether the text is new, and the user has not said how it is searched.
    pub(super) fn needs_analysis(&self) -> bool {
        self.stored[self.text_attribute].is_null() && !self.is_text_declared
    }

    /// Has the text indexed for full-text search in the language of a sample. Returns the note on that.
    pub(super) fn choose_analysis(&mut self, sample: &TextSample) -> String {
        // The default model knows English.
        let choice = sample.choose(Some(Language::English));
        self.declared[self.text_attribute]["full_text_search"] = choice.to_json();
        choice.note(self.text_attribute)
    }

    /// Widens the types of new attributes to those of a file's properties.
    pub(super) fn survey(&mut self, front_matter: &FrontMatter) {
        let n_others = self
            .stored
            .as_object()
            .map_or(self.declared.len(), Map::len);
        for (name, property) in &front_matter.0 {
            let name = row::property_attribute(name, self.text_attribute);
            let has_room = n_others + self.new_properties.len() < ATTRIBUTES_MAX
                && name.len() <= ATTRIBUTE_NAME_BYTES_MAX;
            if let Some(kind) = self.new_properties.get_mut(&name) {
                *kind = kind.widened(property.kind);
            } else if has_room && self.type_of(&name).is_none() {
                self.new_properties.insert(name, property.kind);
            }
        }
    }

    fn type_of(&self, name: &str) -> Option<&str> {
        let declaration = self.stored.get(name).or(self.declared.get(name));
        let declared = declaration
            .and_then(|declaration| declaration.as_str().or(declaration["type"].as_str()));
        declared.or(self.new_properties.get(name).map(|kind| kind.name()))
    }

    /// The `schema` of every write. A file's path, title and headings are searched like its text.
    pub(super) fn declarations(&self) -> Map<String, Value> {
        let mut schema = self.declared.clone();
        let mut context = json!({"type": "string", "filterable": true});
        if !matches!(
            self.text_option("full_text_search"),
            Value::Null | Value::Bool(false)
        ) {
            context["full_text_search"] = self.text_option("full_text_search").clone();
        }
        for name in row::CONTEXT
            .into_iter()
            .filter(|name| self.stored[name].is_null())
        {
            let mut declaration = context.clone();
            if name == DEFINED_WORDS {
                (declaration["type"], declaration["filterable"]) =
                    ("[]string".into(), false.into());
                // A long name, or one among several, defines no less.
                if let Some(options) = declaration.get_mut("full_text_search") {
                    if !options.is_object() {
                        *options = json!({});
                    }
                    options["b"] = 0.into();
                }
            }
            schema.entry(name).or_insert(declaration);
        }
        for (name, kind) in &self.new_properties {
            let is_searched = SEARCHED_PROPERTIES.contains(&name.as_str())
                && matches!(kind, PropertyType::String | PropertyType::List);
            let mut declaration = if is_searched {
                context.clone()
            } else {
                json!({})
            };
            declaration["type"] = kind.name().into();
            schema.insert(name.clone(), declaration);
        }
        schema
    }

    /// Adds the front matter and the records of the import to the rows of a file. Returns them with notes on what is left out.
    pub(super) fn complete(
        &self,
        mut rows: Vec<Map<String, Value>>,
        front_matter: &FrontMatter,
        root: Option<&String>,
        digest: &str,
    ) -> (Vec<Map<String, Value>>, Vec<String>) {
        let (mut shared, mut notes) = (Map::new(), Vec::new());
        for (name, property) in &front_matter.0 {
            let attribute = row::property_attribute(name, self.text_attribute);
            match self.type_of(&attribute).map(|kind| (kind, property.to_json(kind))) {
                Some((_, Some(value))) => drop(shared.insert(attribute, value)),
                Some((kind, None)) => notes.push(format!("left out `{name:.100}`, since its attribute takes only values of type {kind}, of up to 4 KiB")),
                None => notes.push(format!("left out `{name:.100}`, for which the namespace has no room")),
            }
        }
        let records = [
            (ROOT, json!(root)),
            (DIGEST, digest.into()),
            (CHUNK_COUNT, rows.len().into()),
        ];
        shared.extend(records.map(|(name, value)| (name.to_owned(), value)));
        for row in &mut rows {
            // A table in the same namespace may have given these other types.
            for name in [TITLE, HEADINGS, PAGE]
                .into_iter()
                .filter(|name| *name != self.text_attribute)
            {
                let Some((kind, value)) = self.type_of(name).zip(row.get_mut(name)) else {
                    continue;
                };
                let text = value
                    .as_str()
                    .map_or_else(|| value.to_string(), str::to_owned);
                *value = Property::text(text).to_json(kind).unwrap_or_default();
            }
            let text_digest =
                row::text_digest(row[self.text_attribute].as_str().unwrap_or_default());
            row.insert(TEXT_DIGEST.to_owned(), text_digest.into());
            row.extend(shared.clone());
        }
        (rows, notes)
    }
}
