//! The names of the settings, which follow from the fields of [`Settings`].

use super::units::{self, Unit};
use super::{ModelSettings, Settings, models};

/// A field of a section, or of a model.
#[derive(Debug, PartialEq, Eq)]
pub(super) struct Key {
    pub(super) section: String,
    pub(super) field: String,
    /// The name in the manual. For a duration or size it is that of the field without the unit, and its value must have one.
    pub(super) name: String,
    pub(super) unit: Option<Unit>,
}

impl Key {
    pub(super) fn is_of_model(&self) -> bool {
        self.section == models::SECTION
    }

    pub(super) fn names(&self) -> [&str; 2] {
        [&self.name, &self.field]
    }
}

/// Lists the keys of all sections and of a model.
pub(super) fn all() -> Vec<Key> {
    let mut sections = serde_json::json!(Settings::default());
    sections[models::SECTION] = serde_json::json!(ModelSettings::default());
    let mut keys = Vec::new();
    for (section, fields) in sections.as_object().into_iter().flatten() {
        for (field, _) in fields.as_object().into_iter().flatten() {
            let (name, unit) = units::split_field_name(field);
            keys.push(Key {
                section: section.clone(),
                field: field.clone(),
                name,
                unit,
            });
        }
    }
    keys
}

/// The way out for a setting that people expect from other engines, and whose nearest name would mislead.
pub(super) fn advice_instead_of(name: &str) -> Option<&'static str> {
    Some(match name {
        "compaction.interval" | "compaction.interval_secs" | "compaction.interval_ms" => {
            "a merge starts when it is due, not on a timer; for a schedule, call `POST /v1/namespaces/NAME/compact` from cron"
        }
        "compaction.min_segment_size" => {
            "use `compaction.target_size`; a segment below half of that size counts as small"
        }
        "compaction.policy" => "there is one policy, which follows sizes, deletions and reads",
        _ => return None,
    })
}

/// Returns the known name closest to `unknown_name`, ignoring case.
pub(super) fn nearest_name(unknown_name: &str, names: impl Iterator<Item = String>) -> String {
    // The cost of the edit distance is quadratic.
    let prefix: String = unknown_name.to_lowercase().chars().take(100).collect();
    names
        .min_by_key(|name| strsim::damerau_levenshtein(&name.to_lowercase(), &prefix))
        .unwrap_or_default()
}
