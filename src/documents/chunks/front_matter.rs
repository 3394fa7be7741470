//! The properties at the top of a Markdown file, in YAML or TOML, and their types as attributes.

use std::collections::{BTreeMap, BTreeSet};

use serde::{Deserialize, Serialize};
use serde_json::Value;
use yaml_rust2::parser::{Event, Parser};
use yaml_rust2::scanner::TScalarStyle;

use crate::rows::raw::datetime;
use crate::types::limits::FILTERABLE_VALUE_BYTES_MAX;
use crate::types::nesting::is_below;

/// Bytes of the longest front matter. Anything longer is text.
const BYTES_MAX: usize = 64 << 10;
/// Properties that are lists even where a file gives one text, with commas.
const LISTS: [&str; 4] = ["aliases", "categories", "keywords", "tags"];

/// The properties by name. Nested ones have names such as `author.name`.
#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize)]
pub struct FrontMatter(pub BTreeMap<String, Property>);

/// A property as it is written.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub struct Property {
    /// The type that it looks like.
    pub kind: PropertyType,
    values: Vec<String>,
}

/// The type of a property.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub enum PropertyType {
    /// `true` or `false`.
    Bool,
    /// A whole number.
    Int,
    /// Another number.
    Float,
    /// A date, perhaps with a time.
    Datetime,
    /// A text.
    String,
    /// A list of texts.
    List,
}

impl PropertyType {
    /// The narrowest type for the values of both.
    #[must_use]
    pub fn widened(self, other: Self) -> Self {
        match (self, other) {
            _ if self == other => self,
            (Self::List, _) | (_, Self::List) => Self::List,
            (Self::Int, Self::Float) | (Self::Float, Self::Int) => Self::Float,
            _ => Self::String,
        }
    }

    /// The name in a schema.
    pub fn name(self) -> &'static str {
        match self {
            Self::Bool => "bool",
            Self::Int => "int",
            Self::Float => "float",
            Self::Datetime => "datetime",
            Self::String => "string",
            Self::List => "[]string",
        }
    }

    /// A number must read back as it is written: `007` and `1.10` are names.
    fn of_unquoted(text: &str) -> Self {
        match text {
            "true" | "false" => Self::Bool,
            _ if text
                .parse::<i64>()
                .is_ok_and(|number| number.to_string() == text) =>
            {
                Self::Int
            }
            _ if (text.parse::<f64>())
                .is_ok_and(|number| number.is_finite() && format!("{number:?}") == text) =>
            {
                Self::Float
            }
            _ => Self::of_quoted(text),
        }
    }

    fn of_quoted(text: &str) -> Self {
        datetime(text).map_or(Self::String, |_| Self::Datetime)
    }
}

impl Property {
    /// A single text.
    pub fn text(text: String) -> Self {
        Self {
            kind: PropertyType::String,
            values: vec![text],
        }
    }

    /// The value for an attribute of a type; `None` if it has no such value, or is too long to filter by.
    pub fn to_json(&self, attribute_type: &str) -> Option<Value> {
        let text = self.values.join(", ");
        match attribute_type {
            _ if text.len() > FILTERABLE_VALUE_BYTES_MAX => None,
            "string" => Some(text.into()),
            "[]string" => Some(self.values.clone().into()),
            "bool" => text.parse::<bool>().ok().map(Value::from),
            "int" => text.parse::<i64>().ok().map(Value::from),
            "uint" => text.parse::<u64>().ok().map(Value::from),
            "float" => text
                .parse::<f64>()
                .ok()
                .filter(|number| number.is_finite())
                .map(Value::from),
            "datetime" => datetime(&text).map(|_| text.into()),
            _ => None,
        }
    }
}

/// A YAML collection that has begun.
enum Collection {
    /// With the key whose value comes next, and the keys so far.
    Map(Option<String>, BTreeSet<String>),
    List,
}

impl FrontMatter {
    /// Reads the start of a text. Returns the properties and their bytes; `None` if it has none, or they are invalid.
    pub fn parse(text: &str) -> Option<(Self, usize)> {
        let mut lines = text[..text.floor_char_boundary(BYTES_MAX)].split_inclusive('\n');
        let opening = lines
            .next()
            .filter(|line| matches!(line.trim_end(), "---" | "+++"))?;
        let mut end = opening.len();
        let closing = lines.find(|line| {
            end += line.len();
            // YAML has a second way to end a document.
            line.trim_end() == opening.trim_end()
                || (line.trim_end() == "..." && opening.starts_with('-'))
        })?;
        let (body, mut front_matter) = (&text[opening.len()..end - closing.len()], Self::default());
        if opening.starts_with('+') {
            front_matter.add_toml("", &body.parse::<toml::Table>().ok()?.into(), false);
        } else {
            front_matter.add_yaml(body)?;
        }
        Some((front_matter, end))
    }

    /// The language of the front matter that a text seems to begin with, whether or not that is valid. `---` alone may be a rule.
    pub(super) fn intended_language(text: &str) -> Option<&'static str> {
        let mut lines = text.lines().map(str::trim_end);
        let (language, separator) = match lines.next()? {
            "---" => ("YAML", ':'),
            "+++" => ("TOML", '='),
            _ => return None,
        };
        let first_line = lines.find(|line| !line.is_empty() && !line.starts_with('#'))?;
        let name = first_line.split_once(separator)?.0.trim();
        (!name.is_empty() && !name.contains(' ')).then_some(language)
    }

    /// The values of some properties, each on a line.
    pub(super) fn lines_of(&self, names: &[&str]) -> String {
        let properties = names.iter().filter_map(|name| self.0.get(*name));
        Vec::from_iter(properties.map(|property| property.values.join(", "))).join("\n")
    }

    pub(super) fn take_title(&mut self) -> Option<String> {
        Some(self.0.remove("title")?.values.join(", "))
    }

    fn add(&mut self, name: &str, value: String, kind: PropertyType) {
        let is_listed_in_text = LISTS.contains(&name) && kind != PropertyType::List;
        let property = self.0.entry(name.to_owned()).or_insert(Property {
            kind: if is_listed_in_text {
                PropertyType::List
            } else {
                kind
            },
            values: Vec::new(),
        });
        if !property.values.is_empty() {
            property.kind = PropertyType::List;
        }
        match is_listed_in_text {
            true => property
                .values
                .extend(value.split(',').map(|item| item.trim().to_owned())),
            false => property.values.push(value),
        }
    }

    /// Reads events and leaves out aliases, by which a few lines could expand without bound.
    fn add_yaml(&mut self, text: &str) -> Option<()> {
        let (mut parser, mut open) = (Parser::new_from_str(text), Vec::<Collection>::new());
        loop {
            match parser.next_token().ok()?.0 {
                Event::StreamEnd => return Some(()),
                Event::Scalar(..) | Event::SequenceStart(..) if open.is_empty() => return None,
                Event::MappingStart(..) => open.push(Collection::Map(None, BTreeSet::new())),
                Event::SequenceStart(..) => open.push(Collection::List),
                Event::Scalar(text, style, ..) => match open.last_mut()? {
                    Collection::Map(key @ None, earlier_keys) => {
                        let is_repeated = !earlier_keys.insert(text.clone());
                        *key = Some(text);
                        // The last value counts, as in most readers of YAML. The objects of a list share their properties.
                        if is_repeated && !is_in_list(&open) {
                            let name = name_of(&open);
                            self.0
                                .retain(|other, _| *other != name && !is_below(other, &name));
                        }
                    }
                    _ => {
                        self.add_yaml_scalar(&open, text, style == TScalarStyle::Plain);
                        end_value(&mut open);
                    }
                },
                Event::MappingEnd | Event::SequenceEnd => {
                    open.pop();
                    end_value(&mut open);
                }
                Event::Alias(_) => end_value(&mut open),
                _ => {}
            }
        }
    }

    fn add_yaml_scalar(&mut self, open: &[Collection], text: String, is_unquoted: bool) {
        if text.is_empty() || (is_unquoted && matches!(text.as_str(), "~" | "null")) {
            return;
        }
        let kind = if is_in_list(open) {
            PropertyType::List
        } else if is_unquoted {
            PropertyType::of_unquoted(&text)
        } else {
            PropertyType::of_quoted(&text)
        };
        self.add(&name_of(open), text, kind);
    }

    fn add_toml(&mut self, name: &str, value: &toml::Value, is_in_list: bool) {
        let (text, kind) = match value {
            toml::Value::Table(table) => {
                let separator = if name.is_empty() { "" } else { "." };
                return (table.iter()).for_each(|(key, value)| {
                    self.add_toml(&format!("{name}{separator}{key}"), value, is_in_list)
                });
            }
            toml::Value::Array(items) => {
                return items
                    .iter()
                    .for_each(|item| self.add_toml(name, item, true));
            }
            toml::Value::String(text) => (text.clone(), PropertyType::of_quoted(text)),
            toml::Value::Datetime(time) => {
                (time.to_string(), PropertyType::of_quoted(&time.to_string()))
            }
            other => (
                other.to_string(),
                PropertyType::of_unquoted(&other.to_string()),
            ),
        };
        self.add(
            name,
            text,
            if is_in_list { PropertyType::List } else { kind },
        );
    }
}

/// The name of the property whose value comes next.
fn name_of(open: &[Collection]) -> String {
    let keys = open.iter().filter_map(|collection| match collection {
        Collection::Map(key, _) => key.as_deref(),
        Collection::List => None,
    });
    Vec::from_iter(keys).join(".")
}

fn is_in_list(open: &[Collection]) -> bool {
    open.iter()
        .any(|collection| matches!(collection, Collection::List))
}

fn end_value(open: &mut [Collection]) {
    if let Some(Collection::Map(key, _)) = open.last_mut() {
        *key = None;
    }
}
