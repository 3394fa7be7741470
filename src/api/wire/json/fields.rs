//! Typed request objects: [`object!`] declares a struct that is both the parser and the OpenAPI schema of a JSON object.
//!
//! Serde's derive cannot express the API's errors, which carry a status, a path and hints, and have a fixed precedence.

use std::borrow::Cow;
use std::marker::PhantomData;

use serde_json::{Map, Value};

use super::reader::{malformed, unknown_field, wrong_type};
use crate::error::Result;

/// A type parsed from a JSON value.
pub(crate) trait FromJson<'a>: Sized {
    /// Parses `value`; errors name `path`.
    fn from_json(path: &str, value: &'a Value) -> Result<Self>;
}

impl<'a, T: FromJson<'a>> FromJson<'a> for Option<T> {
    fn from_json(path: &str, value: &'a Value) -> Result<Self> {
        match value {
            Value::Null => Ok(None),
            value => T::from_json(path, value).map(Some),
        }
    }
}

impl FromJson<'_> for String {
    fn from_json(path: &str, value: &Value) -> Result<Self> {
        <&str>::from_json(path, value).map(str::to_owned)
    }
}

/// A field of an [`Object`]; its default stands for absent.
pub(crate) trait Field<'a>: Default {
    fn fill(&mut self, path: Cow<'static, str>, value: &'a Value) -> Result<()>;
}

/// Null is the same as absent.
impl<'a, T: FromJson<'a>> Field<'a> for Option<T> {
    fn fill(&mut self, path: Cow<'static, str>, value: &'a Value) -> Result<()> {
        *self = Self::from_json(&path, value)?;
        Ok(())
    }
}

/// A field for which null differs from absent: `T` decides what null means.
pub(crate) struct Explicit<T>(pub(crate) Option<T>);

impl<T> Default for Explicit<T> {
    fn default() -> Self {
        Self(None)
    }
}

impl<'a, T: FromJson<'a>> Field<'a> for Explicit<T> {
    fn fill(&mut self, path: Cow<'static, str>, value: &'a Value) -> Result<()> {
        self.0 = Some(T::from_json(&path, value)?);
        Ok(())
    }
}

/// A field parsed on access, so that unknown and conflicting fields are reported before its own errors.
pub(crate) struct Lazy<'a, T> {
    entry: Option<(Cow<'static, str>, &'a Value)>,
    target: PhantomData<T>,
}

/// A lazy field for which null is the same as absent.
pub(crate) type Optional<'a, T> = Lazy<'a, Option<T>>;

impl<T> Default for Lazy<'_, T> {
    fn default() -> Self {
        Self {
            entry: None,
            target: PhantomData,
        }
    }
}

impl<'a, T> Field<'a> for Lazy<'a, T> {
    fn fill(&mut self, path: Cow<'static, str>, value: &'a Value) -> Result<()> {
        self.entry = Some((path, value));
        Ok(())
    }
}

impl<'a, T: FromJson<'a>> Lazy<'a, T> {
    /// Returns the unparsed value, even if it is null.
    pub(crate) fn raw(&self) -> Option<&'a Value> {
        self.entry.as_ref().map(|(_, value)| *value)
    }

    /// Whether the field is neither absent nor null.
    pub(crate) fn is_given(&self) -> bool {
        self.raw().is_some_and(|value| !value.is_null())
    }

    /// Parses the field; `None` if absent.
    pub(crate) fn parse(&self) -> Result<Option<T>> {
        let entry = self.entry.as_ref();
        entry
            .map(|(path, value)| T::from_json(path, value))
            .transpose()
    }
}

impl<'a, T: FromJson<'a>> Optional<'a, T> {
    /// Parses the field; `None` if absent or null.
    pub(crate) fn get(&self) -> Result<Option<T>> {
        self.parse().map(Option::flatten)
    }
}

/// Gives field wrappers the schema of their content.
#[cfg(feature = "schema")]
macro_rules! transparent_schema {
    ($($wrapper:ty),*) => {$(
        impl<T: schemars::JsonSchema> schemars::JsonSchema for $wrapper {
            fn inline_schema() -> bool {
                true
            }

            fn schema_name() -> Cow<'static, str> {
                std::any::type_name::<Self>().into()
            }

            fn json_schema(generator: &mut schemars::SchemaGenerator) -> schemars::Schema {
                generator.subschema_for::<T>()
            }
        }
    )*};
}
#[cfg(feature = "schema")]
transparent_schema!(Explicit<T>, Lazy<'_, T>);

/// The entries of an object that match none of its fields.
pub(crate) type UnknownFields<'a> = Vec<(&'a str, &'a Value)>;

/// A JSON object with named fields; implemented by [`object!`].
pub(crate) trait Object<'a>: Default {
    /// Lists the field names in declaration order.
    fn names() -> Vec<&'static str>;

    /// Fills the field `name` of the object at `path`; false if there is no such field.
    fn set(&mut self, path: &str, name: &str, value: &'a Value) -> Result<bool>;

    /// Reads an object, rejecting unknown fields.
    fn read(path: &str, entries: &'a Map<String, Value>) -> Result<Self> {
        let mut object = Self::default();
        for (name, value) in entries {
            if !object.set(path, name, value)? {
                return Err(unknown_field(name, &Self::names()));
            }
        }
        Ok(object)
    }

    /// Reads an object, leaving unknown fields to the caller.
    fn read_known(
        path: &str,
        entries: &'a Map<String, Value>,
    ) -> Result<(Self, UnknownFields<'a>)> {
        let (mut object, mut unknown) = (Self::default(), Vec::new());
        for (name, value) in entries {
            if !object.set(path, name, value)? {
                unknown.push((name.as_str(), value));
            }
        }
        Ok((object, unknown))
    }
}

/// Declares a struct of [`Field`]s and implements [`Object`] and [`FromJson`] for it. Doc comments become OpenAPI descriptions.
///
/// `..name: Type` flattens another object into this one. Fields in `@streamed { }` are filled by a streaming reader instead.
macro_rules! object {
    (
        $(#[doc = $doc:tt])* $(#[schemars $schema:tt])?
        $vis:vis struct $name:ident $(<$life:lifetime>)? {
            $($(#[doc = $field_doc:tt])+ $field_vis:vis $field:ident: $type:ty,)*
            $(..$base_vis:vis $base:ident: $base_type:ty,)*
            $(@streamed {
                $($(#[doc = $stream_doc:tt])+ #[schemars $stream_schema:tt] $stream:ident: $stream_type:ty,)*
            })?
        }
    ) => {
        $(#[doc = $doc])*
        #[derive(Default)]
        #[cfg_attr(feature = "schema", derive(schemars::JsonSchema), schemars(default) $(, schemars $schema)?)]
        $vis struct $name $(<$life>)? {
            $($(#[doc = $field_doc])+ $field_vis $field: $type,)*
            $(#[cfg_attr(feature = "schema", schemars(flatten))] $base_vis $base: $base_type,)*
            $($($(#[doc = $stream_doc])+ #[cfg_attr(feature = "schema", schemars $stream_schema)] $stream: $stream_type,)*)?
        }

        const _: () = {
            use serde_json::Value;
            use $crate::error::Result;
            use $crate::wire::json::fields::{Field, FromJson, Object, as_object, child_path, strip_raw_prefix};

            impl<'a> Object<'a> for $name $(<$life>)? {
                fn names() -> Vec<&'static str> {
                    let declared_names = [$(strip_raw_prefix(stringify!($field)),)* $($(stringify!($stream),)*)?];
                    declared_names.into_iter()$(.chain(<$base_type>::names()))*.collect()
                }

                fn set(&mut self, path: &str, name: &str, value: &'a Value) -> Result<bool> {
                    $(
                        let key = const { strip_raw_prefix(stringify!($field)) };
                        if name == key {
                            return self.$field.fill(child_path(path, key), value).map(|()| true);
                        }
                    )*
                    $(if self.$base.set(path, name, value)? {
                        return Ok(true);
                    })*
                    Ok(false)
                }
            }

            impl<'a> FromJson<'a> for $name $(<$life>)? {
                fn from_json(path: &str, value: &'a Value) -> Result<Self> {
                    Self::read(path, as_object(path, value, "a map")?)
                }
            }
        };
    };
}
pub(crate) use object;

/// Strips the prefix of a raw identifier.
pub(crate) const fn strip_raw_prefix(identifier: &str) -> &str {
    match identifier.as_bytes() {
        [b'r', b'#', ..] => identifier.split_at(2).1,
        _ => identifier,
    }
}

/// Appends a field name to a path. Top-level fields need no allocation.
pub(crate) fn child_path<'a>(path: &str, name: &'a str) -> Cow<'a, str> {
    match path {
        "" => name.into(),
        path => [path, ".", name].concat().into(),
    }
}

/// Returns the entries of an object. Errors: `Malformed`, quoting `expected_type`.
pub(crate) fn as_object<'a>(
    path: &str,
    value: &'a Value,
    expected_type: &str,
) -> Result<&'a Map<String, Value>> {
    value
        .as_object()
        .ok_or_else(|| wrong_type(path, value, expected_type))
}

/// Unwraps the required field `name` of the object at `path`. Errors: `Malformed`.
pub(crate) fn required<T>(field: Option<T>, path: &str, name: &str) -> Result<T> {
    field.ok_or_else(|| malformed(path, format!("missing field `{name}`")))
}

/// Returns an entry unless it is absent or null.
pub(crate) fn non_null<'a>(entries: &'a Map<String, Value>, name: &str) -> Option<&'a Value> {
    entries.get(name).filter(|value| !value.is_null())
}
