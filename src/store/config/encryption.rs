//! The settings of customer-managed keys.

use serde::{Deserialize, Serialize};
use smart_default::SmartDefault;

/// `[encryption]`: the keys under which the store may encrypt a namespace.
#[derive(Debug, Clone, PartialEq, Eq, SmartDefault, Serialize, Deserialize)]
#[serde(default)]
pub struct EncryptionSettings {
    /// Rules such as `acme-*=arn:aws:kms:eu-central-1:111122223333:key/*`. Default none: the server's credentials may reach other
    /// tenants' keys.
    pub allowed_keys: Vec<String>,
    /// Time for which a key that has worked is trusted, milliseconds. Default 60 s: one call to the key service a minute.
    #[default(60_000)]
    pub recheck_ms: u64,
}

/// Adds a message for each rule that is not `NAMESPACES=KEYS`.
pub(super) fn check(settings: &EncryptionSettings, problems: &mut Vec<String>) {
    let is_pattern = |text: &str| {
        let stem = text.strip_suffix('*').unwrap_or(text);
        !text.is_empty() && !stem.contains(['*', ' '])
    };
    for rule in &settings.allowed_keys {
        let sides = rule.split_once('=');
        if !sides.is_some_and(|(names, keys)| is_pattern(names) && is_pattern(keys)) {
            problems.push(format!(
                "`encryption.allowed_keys`: expected `NAMESPACES=KEYS`, each a name or a prefix that ends in `*`, found `{rule}`"
            ));
        }
    }
}
