//! The file of attribute declarations that an export writes beside its rows, and that an import reads.

/// Suffix of the schema file that `export` writes next to its output.
pub const SCHEMA_SUFFIX: &str = ".schema.json";
/// The entry of a schema file that lists the values of the parameters `object` and `json`, if the documents are nested.
pub const NESTING_KEY: &str = "$nesting";
/// The entry of a schema file that is `true` if some documents lack a vector.
pub const OPTIONAL_VECTORS_KEY: &str = "$optional_vectors";
/// The entry of a schema file with the `encryption` of a namespace that has a customer-managed key.
pub const ENCRYPTION_KEY: &str = "$encryption";
