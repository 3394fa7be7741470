//! The keys under which the store encrypts the objects of a namespace. Elacsym only names them.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

use super::NamespaceName;
use crate::error::{Error, Result};

/// The format level that introduced keys.
pub const LEVEL: u16 = 15;
/// The longest name of a key that AWS accepts.
const NAME_BYTES_MAX: usize = 2_048;
/// Maximum size of a context. It travels in a header of each write.
const CONTEXT_BYTES_MAX: usize = 2_048;

/// The encryption of a namespace, which is fixed when it is created.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub enum Encryption {
    /// The bucket's own.
    #[default]
    Default,
    /// The store's encryption under a key of the customer's.
    CustomerManaged(EncryptionKey),
}

impl Encryption {
    /// The customer's key, if there is one.
    pub fn key(&self) -> Option<&EncryptionKey> {
        match self {
            Self::Default => None,
            Self::CustomerManaged(key) => Some(key),
        }
    }
}

/// A key in the key service of the store.
#[derive(Debug, Clone, PartialEq, Eq, Hash, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct EncryptionKey {
    /// The name or ARN.
    pub name: String,
    /// Pairs that the key service logs, and that its policies may demand.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub context: BTreeMap<String, String>,
}

impl EncryptionKey {
    /// Checks a name and a context. Errors: `InvalidRequest`.
    pub fn new(name: String, context: BTreeMap<String, String>) -> Result<Self> {
        let is_printable = name.bytes().all(|byte| byte.is_ascii_graphic());
        if !is_printable || !(1..=NAME_BYTES_MAX).contains(&name.len()) {
            return Err(Error::invalid(format!(
                "`key_name`: expected 1 to {NAME_BYTES_MAX} ASCII characters without spaces, found `{name:.200}`"
            )));
        }
        if let Some(reserved) = context.keys().find(|name| name.starts_with("aws:")) {
            return Err(Error::invalid(format!(
                "`encryption_context`: names that begin with `aws:` are reserved, found `{reserved:.200}`"
            )));
        }
        let sizes = context.iter().map(|(name, value)| name.len() + value.len());
        match sizes.map(|bytes| bytes + r#""":"","#.len()).sum() {
            ..=CONTEXT_BYTES_MAX => Ok(Self { name, context }),
            bytes => Err(Error::invalid(format!(
                "`encryption_context`: expected at most {CONTEXT_BYTES_MAX} bytes, found {bytes}"
            ))),
        }
    }

    /// Whether one of the operator's rules, each `NAMESPACES=KEYS`, lets a namespace name this key.
    pub fn is_allowed(&self, namespace: &NamespaceName, rules: &[String]) -> bool {
        let fits = |pattern: &str, text: &str| match pattern.strip_suffix('*') {
            Some(prefix) => text.starts_with(prefix),
            None => text == pattern,
        };
        let mut rules = rules.iter().filter_map(|rule| rule.split_once('='));
        rules.any(|(names, keys)| fits(names, namespace.as_str()) && fits(keys, &self.name))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn key_is_allowed_only_by_a_rule_that_fits_both_namespace_and_key() {
        let rules = ["acme-*=arn:1:key/*".to_owned(), "shop=till".to_owned()];
        for (namespace, name, expected) in [
            ("acme-docs", "arn:1:key/a", true),
            ("acme-docs", "arn:2:key/a", false),
            ("acme-docs", "till", false),
            ("shop", "till", true),
            ("shop", "till2", false),
            ("shops", "till", false),
        ] {
            let key = EncryptionKey::new(name.to_owned(), BTreeMap::new()).expect("a name");
            let namespace = NamespaceName::parse(namespace).expect("a name");
            assert_eq!(key.is_allowed(&namespace, &rules), expected, "{name}");
        }
    }

    #[test]
    fn name_that_could_break_a_header_is_refused() {
        for name in ["", "a b", "a\r\nx-amz-acl: public-read", "clé"] {
            assert!(EncryptionKey::new(name.to_owned(), BTreeMap::new()).is_err());
        }
    }
}
