//! Request field definitions, shared by the parsers and the OpenAPI document.

/// A field of a body.
#[derive(Debug, Clone, Copy)]
pub(in crate::http) struct Field {
    pub(in crate::http) name: &'static str,
    pub(in crate::http) shape: Shape,
    /// A one-line description.
    pub(in crate::http) about: &'static str,
    pub(in crate::http) required: bool,
}

/// The JSON type of a value.
#[derive(Debug, Clone, Copy)]
pub(in crate::http) enum Shape {
    /// Anything.
    Any,
    Text,
    Flag,
    /// An unsigned integer.
    Count,
    /// Any number.
    Number,
    /// A string enumeration.
    Words(&'static [&'static str]),
    List(&'static Shape),
    /// An object with arbitrary keys.
    Map(&'static Shape),
    /// A union of shapes.
    Either(&'static [Shape]),
    /// A reference to an OpenAPI component.
    Named(&'static str),
}

/// A filter in array or string syntax.
pub(super) const FILTER: Shape = Shape::Either(&[Shape::Named("Filter"), Shape::Text]);

/// An optional field.
pub(in crate::http) const fn field(name: &'static str, shape: Shape, about: &'static str) -> Field {
    Field {
        name,
        shape,
        about,
        required: false,
    }
}

/// A required field.
pub(in crate::http) const fn required(
    name: &'static str,
    shape: Shape,
    about: &'static str,
) -> Field {
    Field {
        required: true,
        ..field(name, shape, about)
    }
}

/// Whether `fields` includes `name`.
pub(super) fn is_known(fields: &[Field], name: &str) -> bool {
    fields.iter().any(|field| field.name == name)
}

/// The names of fields, in order.
pub(super) fn names(fields: &[Field]) -> Vec<&'static str> {
    fields.iter().map(|field| field.name).collect()
}
