//! Settings as stored in the log and manifests: string key-value pairs. Unset settings have no entry, and unknown keys
//! are preserved.

use std::collections::BTreeMap;
use std::str::FromStr;

use crate::types::encryption::{self, EncryptionKey};
use crate::types::settings::{
    MergeSettings, MergeSettingsChange, Pinning, Settings, SettingsChange,
};

const READ_ONLY: &str = "read_only";
const PINNING: &str = "pinning";
const COMPACTION_ENABLED: &str = "compaction.enabled";
const MAX_SEGMENTS: &str = "compaction.max_segments";
const DEAD_ROWS: &str = "compaction.dead_rows";
const DEAD_PERCENT: &str = "compaction.dead_percent";
const PURGE_SOFT_DELETED: &str = "compaction.purge_soft_deleted";
/// The key of the number of shards.
pub const SHARDS: &str = "shards";
/// The key of the search box's synonyms.
pub const SYNONYMS: &str = "synonyms";
/// The prefix of the keys that merges of a branch keep. They are no settings.
const MERGE_KEY_PREFIX: &str = "merge.";
/// The prefix of the key, in a branch, of a merge base's [`Lineage`](crate::rows::lineage::Lineage). Its position follows.
pub const MERGE_LINEAGE: &str = "merge.lineage.";
/// The key, in a source, that a merge changes to stop those that it replaces.
pub const MERGE_FENCE: &str = "merge.fence";
/// The key, in a branch, of the last erasure in its source up to which none has left it out.
pub(super) const MERGE_ERASURE: &str = "merge.erasure";
/// The prefix of the key, in a source, of an attribute that a restore has taken away. Its number follows.
pub(super) const MERGE_LOST: &str = "merge.lost.";
/// The prefix of the key of a vector attribute that a model has filled. Its number and name follow.
pub(super) const EMBEDDED_FROM: &str = "embedded_from.";
/// The prefix of the key of the reason for which a backfill waits. The name of its attribute follows.
pub(super) const BACKFILL_ERROR: &str = "backfill_error.";
/// The prefix of the keys that erasure keeps. They are no settings.
const ERASURE_KEY_PREFIX: &str = "erasure.";
/// The key of the last [`Announcement`](super::erasure_notes::Announcement).
pub(super) const ERASURE_ANNOUNCED: &str = "erasure.announced";
/// The key of the last deletion that the vector indexes were trained to forget, outside a round.
pub(super) const ERASURE_RETRAINED: &str = "erasure.retrained";
/// The key of the name of the customer's encryption key.
const ENCRYPTION_KEY: &str = "encryption.key";
/// The prefix of the keys of its context. The name of a pair follows.
const ENCRYPTION_CONTEXT: &str = "encryption.context.";
/// The value of an enabled flag.
const FLAG_ON: &str = "true";

/// Parses the settings stored in a state.
pub fn of_config(config: &BTreeMap<String, String>) -> Settings {
    let is_on = |name: &str| config.get(name).is_some_and(|value| value == FLAG_ON);
    Settings {
        read_only: is_on(READ_ONLY),
        pinning: replicas(config).map(|replicas| Pinning { replicas }),
        merging: MergeSettings {
            enabled: parse_setting(config, COMPACTION_ENABLED),
            max_segments: parse_setting(config, MAX_SEGMENTS),
            dead_rows: parse_setting(config, DEAD_ROWS),
            dead_percent: parse_setting(config, DEAD_PERCENT),
            purge_soft_deleted: parse_setting(config, PURGE_SOFT_DELETED),
        },
    }
}

/// The number of shards, if one is set.
pub fn num_shards(config: &BTreeMap<String, String>) -> Option<u32> {
    parse_setting(config, SHARDS)
}

/// The number of replicas, if the namespace is pinned.
pub fn replicas(config: &BTreeMap<String, String>) -> Option<u32> {
    parse_setting(config, PINNING)
}

/// The customer's key, if the namespace has one.
pub fn encryption_key(config: &BTreeMap<String, String>) -> Option<EncryptionKey> {
    let pair = |(key, value): (&String, &String)| {
        Some((
            key.strip_prefix(ENCRYPTION_CONTEXT)?.to_owned(),
            value.clone(),
        ))
    };
    Some(EncryptionKey {
        name: config.get(ENCRYPTION_KEY)?.clone(),
        context: config.iter().filter_map(pair).collect(),
    })
}

/// Replaces the customer's key in the settings of a new namespace.
pub fn set_encryption_key(config: &mut BTreeMap<String, String>, key: Option<&EncryptionKey>) {
    config.retain(|name, _| name != ENCRYPTION_KEY && !name.starts_with(ENCRYPTION_CONTEXT));
    if let Some(key) = key {
        config.insert(ENCRYPTION_KEY.to_owned(), key.name.clone());
        for (name, value) in &key.context {
            config.insert(format!("{ENCRYPTION_CONTEXT}{name}"), value.clone());
        }
    }
}

/// The format level that settings require: a release that ignored a key would write without it.
pub fn required_level(config: &BTreeMap<String, String>) -> u16 {
    match config.contains_key(ENCRYPTION_KEY) {
        true => encryption::LEVEL,
        false => 1,
    }
}

/// The settings that a branch, copy or backup inherits: all but the pinning, which costs servers memory.
pub fn inherited(config: &BTreeMap<String, String>) -> BTreeMap<String, String> {
    let mut fork_config = config.clone();
    let note_prefixes = [MERGE_KEY_PREFIX, BACKFILL_ERROR, ERASURE_KEY_PREFIX];
    fork_config.retain(|key, _| {
        key != PINNING && !note_prefixes.iter().any(|prefix| key.starts_with(prefix))
    });
    fork_config
}

pub(super) fn parse_setting<T: FromStr>(
    config: &BTreeMap<String, String>,
    name: &str,
) -> Option<T> {
    config.get(name).and_then(|value| value.parse().ok())
}

/// Encodes a change as key-value pairs; `None` removes a key.
pub fn to_config(change: SettingsChange) -> BTreeMap<String, Option<String>> {
    let mut settings = BTreeMap::new();
    if let Some(read_only) = change.read_only {
        let value = read_only.then(|| FLAG_ON.to_owned());
        settings.insert(READ_ONLY.to_owned(), value);
    }
    if let Some(pinning) = change.pinning {
        let value = pinning.map(|pinning| pinning.replicas.to_string());
        settings.insert(PINNING.to_owned(), value);
    }
    let MergeSettingsChange {
        enabled,
        max_segments,
        dead_rows,
        dead_percent,
        purge_soft_deleted,
    } = change.merging;
    let texts = [
        (COMPACTION_ENABLED, enabled.map(text)),
        (MAX_SEGMENTS, max_segments.map(text)),
        (DEAD_ROWS, dead_rows.map(text)),
        (DEAD_PERCENT, dead_percent.map(text)),
        (PURGE_SOFT_DELETED, purge_soft_deleted.map(text)),
    ];
    for (name, value) in texts {
        settings.extend(value.map(|value| (name.to_owned(), value)));
    }
    settings
}

fn text<T: ToString>(value: Option<T>) -> Option<String> {
    value.map(|value| value.to_string())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn settings_changes_round_trip_and_leave_other_keys_alone() {
        let mut config = BTreeMap::from([("note".to_owned(), "x".to_owned())]);
        let mut expected = Settings::default();
        let pinned = |replicas| Some(Pinning { replicas });
        for (read_only, pinning) in [
            (None, None),
            (Some(true), None),
            (None, Some(pinned(1))),
            (Some(false), Some(pinned(3))),
            (Some(true), Some(None)),
        ] {
            let change = SettingsChange {
                read_only,
                pinning,
                ..SettingsChange::default()
            };
            for (name, value) in to_config(change) {
                match value {
                    Some(value) => config.insert(name, value),
                    None => config.remove(&name),
                };
            }
            expected.read_only = read_only.unwrap_or(expected.read_only);
            expected.pinning = pinning.unwrap_or(expected.pinning);
            assert_eq!(of_config(&config), expected, "{change:?}");
            assert_eq!(change.is_empty(), to_config(change).is_empty());
        }
        assert_eq!(config.get("note").map(String::as_str), Some("x"));
        assert_eq!(config.len(), 2, "what is not set has no entry: {config:?}");
    }

    #[test]
    fn compaction_settings_round_trip_and_can_be_unset() {
        let mut config = BTreeMap::new();
        let mut apply = |merging: MergeSettingsChange| {
            let change = SettingsChange {
                merging,
                ..SettingsChange::default()
            };
            for (name, value) in to_config(change) {
                match value {
                    Some(value) => config.insert(name, value),
                    None => config.remove(&name),
                };
            }
            of_config(&config).merging
        };
        let set = MergeSettingsChange {
            enabled: Some(Some(false)),
            max_segments: Some(Some(4)),
            dead_rows: Some(Some(u64::MAX)),
            purge_soft_deleted: Some(Some(true)),
            dead_percent: None,
        };
        let mut expected = MergeSettings {
            enabled: Some(false),
            max_segments: Some(4),
            dead_rows: Some(u64::MAX),
            purge_soft_deleted: Some(true),
            dead_percent: None,
        };
        assert_eq!(apply(set), expected);
        let again = MergeSettingsChange {
            enabled: Some(None),
            dead_percent: Some(Some(7)),
            ..MergeSettingsChange::default()
        };
        (expected.enabled, expected.dead_percent) = (None, Some(7));
        assert_eq!(apply(again), expected);
        assert_eq!(apply(MergeSettingsChange::default()), expected);
    }
}
