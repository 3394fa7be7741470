//! Hands assignments to serde. A variable or a flag is text, which the type of its field interprets.

use std::collections::BTreeMap;
use std::fmt::Display;

use serde::de::{self, Deserialize, Deserializer, Expected, IntoDeserializer, Unexpected, Visitor};
use toml::de::DeValue;

use super::keys::Key;
use super::source::Assignment;
use super::{ModelSettings, Settings};

/// An assignment whose key is known.
#[derive(Clone, Copy)]
pub(super) struct Input<'a> {
    pub(super) assignment: &'a Assignment<'a>,
    pub(super) key: &'a Key,
    /// The number of the entry, for a key of a model.
    pub(super) model: Option<usize>,
    /// Whether the assignment uses the name of the field, which states the unit of a bare number.
    pub(super) names_field: bool,
}

/// Applies the inputs to the defaults. The last input for a key wins.
pub(super) fn read(inputs: &[Input<'_>]) -> Result<Settings, Mismatch> {
    let mut sections = BTreeMap::<_, BTreeMap<_, _>>::new();
    let mut models = Vec::new();
    for input in inputs {
        let fields = match input.model {
            None => sections.entry(&*input.key.section).or_default(),
            Some(number) => {
                models.resize_with(models.len().max(number + 1), BTreeMap::new);
                &mut models[number]
            }
        };
        fields.insert(&*input.key.field, *input);
    }
    Ok(Settings {
        models: Vec::<ModelSettings>::deserialize(models.into_deserializer())?,
        ..Settings::deserialize(sections.into_deserializer())?
    })
}

/// The form that a value should have had. Unlike serde's own errors, it never holds the value.
#[derive(Debug, thiserror::Error)]
#[error("{message}")]
pub(super) struct Mismatch {
    message: String,
    pub(super) is_secret: bool,
}

impl de::Error for Mismatch {
    fn custom<T: Display>(message: T) -> Self {
        Self {
            message: message.to_string(),
            is_secret: false,
        }
    }

    fn invalid_type(found: Unexpected<'_>, form: &dyn Expected) -> Self {
        Self::invalid_value(found, form)
    }

    fn invalid_value(found: Unexpected<'_>, form: &dyn Expected) -> Self {
        Self {
            is_secret: found == super::values::SECRET,
            ..expected(form)
        }
    }
}

fn expected(form: impl Display) -> Mismatch {
    de::Error::custom(format_args!("expected {form}"))
}

impl Input<'_> {
    /// The value as a variable would spell it, unless it is a list, table or date.
    fn scalar(self) -> Option<String> {
        match &self.assignment.value {
            DeValue::String(text) => Some(text.to_string()),
            DeValue::Integer(number) => {
                let number = i128::from_str_radix(number.as_str(), number.radix()).ok()?;
                Some(number.to_string())
            }
            DeValue::Float(number) => Some(number.to_string()),
            DeValue::Boolean(value) => Some(value.to_string()),
            DeValue::Datetime(_) | DeValue::Array(_) | DeValue::Table(_) => None,
        }
    }

    /// Parses a number or a boolean, which a file must not put in quotes.
    fn parse<T: std::str::FromStr>(self) -> Option<T> {
        if self.assignment.is_from_file() && self.assignment.value.is_str() {
            return None;
        }
        self.scalar()?.parse().ok()
    }

    fn whole_number<'de, V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, Mismatch> {
        let unit = self.key.unit;
        let bare_number: Option<u64> = if self.names_field { self.parse() } else { None };
        let number = bare_number.or_else(|| unit?.parse(self.assignment.value.as_str()?));
        let value = number.and_then(|number| visitor.visit_u64::<Mismatch>(number).ok());
        value.ok_or_else(|| match unit {
            Some(unit) => expected(unit.describe(self.names_field)),
            None => expected("a whole number"),
        })
    }
}

impl<'de> Deserializer<'de> for Input<'_> {
    type Error = Mismatch;

    fn deserialize_any<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, Mismatch> {
        visitor.visit_string(self.scalar().ok_or_else(|| expected("a single value"))?)
    }

    fn deserialize_bool<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, Mismatch> {
        visitor.visit_bool(self.parse().ok_or_else(|| expected("true or false"))?)
    }

    fn deserialize_u16<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, Mismatch> {
        self.whole_number(visitor)
    }

    fn deserialize_u32<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, Mismatch> {
        self.whole_number(visitor)
    }

    fn deserialize_u64<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, Mismatch> {
        self.whole_number(visitor)
    }

    fn deserialize_string<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, Mismatch> {
        match self.assignment.value.as_str() {
            None | Some("") => Err(expected("text")),
            Some(text) => visitor.visit_str(text),
        }
    }

    /// Empty text means unset: Compose passes unset variables as empty strings.
    fn deserialize_option<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, Mismatch> {
        match self.assignment.value.as_str() {
            Some("") => visitor.visit_none(),
            _ => visitor.visit_some(self),
        }
    }

    fn deserialize_seq<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, Mismatch> {
        let items: Option<Vec<&str>> = match &self.assignment.value {
            DeValue::Array(items) => items.iter().map(|item| item.get_ref().as_str()).collect(),
            DeValue::String(text) if !self.assignment.is_from_file() => {
                let items = text.split(',').map(str::trim);
                Some(items.filter(|item| !item.is_empty()).collect())
            }
            _ => None,
        };
        let items = items.ok_or_else(|| expected("a list of texts"))?;
        items.into_deserializer().deserialize_seq(visitor)
    }

    fn deserialize_enum<V: Visitor<'de>>(
        self,
        _: &str,
        variants: &[&str],
        visitor: V,
    ) -> Result<V::Value, Mismatch> {
        match self.assignment.value.as_str() {
            Some(text) if variants.contains(&text) => visitor.visit_enum(text.into_deserializer()),
            _ => {
                let (others, last) = variants.split_at(variants.len().saturating_sub(1));
                let choices = format!("`{}` or `{}`", others.join("`, `"), last.concat());
                Err(expected(choices))
            }
        }
    }

    serde::forward_to_deserialize_any! {
        i8 i16 i32 i64 u8 f32 f64 char str bytes byte_buf unit unit_struct newtype_struct
        tuple tuple_struct map struct identifier ignored_any
    }
}

impl IntoDeserializer<'_, Mismatch> for Input<'_> {
    type Deserializer = Self;

    fn into_deserializer(self) -> Self {
        self
    }
}
