//! The names of collections and aliases, as names of namespaces. Pure.
//!
//! Qdrant allows nearly any character. From the first character that a namespace's name cannot have, a name is stored in
//! base64 after a marker. The beginning stays readable, so that the prefixes of keys apply.

use base64::Engine as _;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;

use crate::error::{Code, Error, ErrorKind, Result};
use crate::types::{NamespaceName, limits};

const MARKER: &str = ".b64.";
const FORBIDDEN: [char; 11] = ['<', '>', ':', '"', '/', '\\', '|', '?', '*', '\0', '\u{1f}'];

/// The namespace behind the name of a collection or an alias. Errors: `InvalidRequest`.
pub fn namespace_of(name: &str) -> Result<NamespaceName> {
    let invalid = |problem: String| {
        let message = format!("invalid collection name `{name:.200}`: {problem}");
        Error::new(
            ErrorKind::InvalidRequest,
            Code::InvalidNamespaceName,
            message,
        )
    };
    if let Some(character) = name.chars().find(|character| FORBIDDEN.contains(character)) {
        return Err(invalid(format!(
            "collection name cannot contain \"{}\" char",
            character.escape_debug()
        )));
    }
    let Some(n_plain) = name.bytes().position(|byte| !NamespaceName::allows(byte)) else {
        return NamespaceName::parse(name);
    };
    let (plain, rest) = name.split_at(n_plain);
    let encoded = format!("{plain}{MARKER}{}", URL_SAFE_NO_PAD.encode(rest));
    NamespaceName::parse(&encoded).map_err(|_| {
        invalid(format!(
            "expected at most {} bytes in its stored form, found {}: shorten it, or use only A-Z a-z 0-9 - _ .",
            limits::NAMESPACE_NAME_BYTES_MAX,
            encoded.len()
        ))
    })
}

/// The inverse of [`namespace_of`].
pub(super) fn collection_name(namespace: &str) -> String {
    let decode = |(plain, encoded): (&str, &str)| {
        let rest = String::from_utf8(URL_SAFE_NO_PAD.decode(encoded).ok()?).ok()?;
        let name = format!("{plain}{rest}");
        (namespace_of(&name).ok()?.as_str() == namespace).then_some(name)
    };
    let name = namespace.rsplit_once(MARKER).and_then(decode);
    name.unwrap_or_else(|| namespace.to_owned())
}
