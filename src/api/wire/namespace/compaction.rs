//! Compaction settings and results.

use serde::Serialize;
use serde_json::Value;

use crate::engine::Compaction;
use crate::engine::CompactionReport;
use crate::error::Result;
use crate::runtime::Meter;
use crate::types::limits::{MERGE_DEAD_PERCENTS, MERGE_SEGMENT_COUNTS};
use crate::types::numbers::in_range;
use crate::types::settings::{MergeSettingsChange, SettingsChange};
use crate::wire::json::fields::{Explicit, FromJson, Object, object};
use crate::wire::json::reader::{invalid, parse_object, wrong_type};

object! {
    /// A change to compaction settings. Omitted fields stay as they are; null restores the server's default.
    pub struct CompactionUpdate {
        /// Whether compaction runs automatically.
        enabled: Explicit<Option<bool>>,
        /// Number of small segments above which some are merged, 2 to 1,000.
        max_segments: Explicit<Option<SegmentCount>>,
        /// Minimum fraction of deleted rows for a segment to be rewritten, 0.01 to 1.
        min_deleted_ratio: Explicit<Option<Percent>>,
        /// Minimum number of deleted rows for a segment to be rewritten.
        min_deleted_records: Explicit<Option<WholeNumber>>,
        /// Whether maintenance purges soft-deleted documents once they reach either minimum. Defaults to false.
        purge_soft_deleted: Explicit<Option<bool>>,
    }
}

/// Parses an update.
///
/// Errors: `Malformed` for wrong shapes; `InvalidRequest` for unknown fields and values out of range.
pub fn parse_compaction(body: &[u8], meter: &Meter) -> Result<SettingsChange> {
    let update = CompactionUpdate::read("", &parse_object(body, meter)?)?;
    let merge_change = MergeSettingsChange {
        enabled: update.enabled.0,
        purge_soft_deleted: update.purge_soft_deleted.0,
        max_segments: update
            .max_segments
            .0
            .map(|new_setting| new_setting.map(|count| count.0)),
        dead_rows: update
            .min_deleted_records
            .0
            .map(|new_setting| new_setting.map(|rows| rows.0)),
        dead_percent: update
            .min_deleted_ratio
            .0
            .map(|new_setting| new_setting.map(|percent| percent.0)),
    };
    Ok(SettingsChange {
        merging: merge_change,
        ..SettingsChange::default()
    })
}

#[cfg_attr(feature = "schema", derive(schemars::JsonSchema), schemars(inline))]
struct WholeNumber(u64);

impl FromJson<'_> for WholeNumber {
    fn from_json(path: &str, value: &Value) -> Result<Self> {
        value
            .as_u64()
            .map(Self)
            .ok_or_else(|| wrong_type(path, value, "a whole number"))
    }
}

#[cfg_attr(feature = "schema", derive(schemars::JsonSchema), schemars(inline))]
#[cfg_attr(feature = "schema", schemars(extend("minimum" = 2, "maximum" = 1_000)))]
struct SegmentCount(u32);

impl FromJson<'_> for SegmentCount {
    fn from_json(path: &str, value: &Value) -> Result<Self> {
        let count = WholeNumber::from_json(path, value)?.0;
        in_range(MERGE_SEGMENT_COUNTS, count).map_err(|problem| invalid(path, problem))?;
        Ok(Self(count as u32))
    }
}

/// A whole percentage, written as a fraction.
#[cfg_attr(
    feature = "schema",
    derive(schemars::JsonSchema),
    schemars(inline, with = "f64")
)]
#[cfg_attr(feature = "schema", schemars(extend("minimum" = 0.01, "maximum" = 1)))]
struct Percent(u32);

impl FromJson<'_> for Percent {
    fn from_json(path: &str, value: &Value) -> Result<Self> {
        percent(f64::from_json(path, value)?).map(Self)
    }
}

/// Converts a ratio to a whole percentage. Rejects finer values, which would not round-trip.
fn percent(ratio: f64) -> Result<u32> {
    let percent = (ratio * 100.0).round();
    let is_whole_percent = (ratio * 100.0 - percent).abs() < 1e-9;
    if MERGE_DEAD_PERCENTS.contains(&(percent as u32)) && is_whole_percent {
        Ok(percent as u32)
    } else {
        Err(invalid(
            "min_deleted_ratio",
            format!("expected 0.01 to 1 in hundredths, found {ratio}"),
        ))
    }
}

/// The result of a flush.
#[derive(Serialize)]
#[cfg_attr(
    feature = "schema",
    derive(schemars::JsonSchema),
    schemars(rename = "Flushed")
)]
pub struct FlushReply {
    /// Milliseconds since the request arrived.
    pub duration_ms: u64,
    /// The sequence number up to which writes are in segments.
    pub flushed_seq: u64,
    /// Always `OK`.
    pub status: &'static str,
    /// Whether there was anything to flush.
    pub triggered: bool,
}

/// The result of a compaction.
#[derive(Serialize)]
#[cfg_attr(
    feature = "schema",
    derive(schemars::JsonSchema),
    schemars(rename = "Compacted")
)]
pub struct CompactionReply {
    /// Duration in milliseconds.
    duration_ms: u64,
    /// Number of soft-deleted and expired documents that were purged.
    purged_count: u64,
    /// The reason for the first merge, or why none ran: `purged`, `already_merged` or `not_needed`.
    reason: &'static str,
    /// Number of deleted rows reclaimed.
    removed_count: u64,
    /// Number of segments afterwards.
    segments_after: u64,
    /// Number of segments beforehand.
    segments_before: u64,
    /// Always `OK`.
    status: &'static str,
    /// Whether this request merged segments or purged documents.
    triggered: bool,
}

impl From<&CompactionReport> for CompactionReply {
    fn from(report: &CompactionReport) -> Self {
        // A background merge that just finished counts towards this request.
        let earlier_merge = report.earlier.as_ref();
        Self {
            duration_ms: report.duration_ms,
            reason: report
                .reason
                .or(earlier_merge.map(|_| "already_merged"))
                .unwrap_or("not_needed"),
            purged_count: report.purged_rows,
            // A purged document that never left the tail needs no merge.
            removed_count: report.purged_rows.max(
                report.removed_rows
                    + earlier_merge.map_or(0, |earlier_merge| earlier_merge.removed_rows),
            ),
            segments_after: report.segments_after,
            segments_before: report.segments_before,
            status: "OK",
            triggered: report.reason.is_some(),
        }
    }
}

/// A namespace's effective compaction settings.
#[derive(Serialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
pub struct CompactionConfig {
    /// Whether compaction runs automatically.
    enabled: bool,
    /// Number of small segments above which some are merged, 2 to 1,000.
    max_segments: usize,
    /// Minimum fraction of deleted rows for a segment to be rewritten, 0.01 to 1.
    min_deleted_ratio: f64,
    /// Minimum number of deleted rows for a segment to be rewritten.
    min_deleted_records: u64,
    /// Whether maintenance purges soft-deleted documents once they reach either minimum.
    purge_soft_deleted: bool,
}

impl CompactionConfig {
    pub fn new(compaction: &Compaction, purge_soft_deleted: bool) -> Self {
        let policy = compaction.policy;
        Self {
            purge_soft_deleted,
            enabled: compaction.enabled,
            max_segments: policy.max_segments,
            min_deleted_ratio: policy.dead_percent as f64 / 100.0,
            min_deleted_records: policy.dead_rows,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::types::settings::MergeSettings;

    fn parse(body: &str) -> Result<MergeSettingsChange> {
        parse_compaction(body.as_bytes(), &crate::wire::tests::meter()).map(|change| change.merging)
    }

    #[test]
    fn compaction_update_distinguishes_set_null_and_omitted_fields() {
        let parsed_change =
            parse(r#"{"enabled": false, "max_segments": 4, "min_deleted_ratio": 0.07}"#);
        let expected_change = MergeSettingsChange {
            enabled: Some(Some(false)),
            max_segments: Some(Some(4)),
            dead_rows: None,
            dead_percent: Some(Some(7)),
            purge_soft_deleted: None,
        };
        assert_eq!(parsed_change.expect("it is legal"), expected_change);
        let parsed_change = parse(r#"{"enabled": null, "min_deleted_records": null}"#);
        let expected_change = MergeSettingsChange {
            enabled: Some(None),
            dead_rows: Some(None),
            ..MergeSettingsChange::default()
        };
        assert_eq!(parsed_change.expect("it is legal"), expected_change);
    }

    #[test]
    fn invalid_compaction_update_is_refused_and_names_the_field() {
        for (body, field_name) in [
            (r#"{"max_segments": 1}"#, "max_segments"),
            (r#"{"max_segments": 1001}"#, "max_segments"),
            (r#"{"max_segments": 1.5}"#, "max_segments"),
            (r#"{"enabled": "yes"}"#, "enabled"),
            (r#"{"min_deleted_ratio": 0}"#, "min_deleted_ratio"),
            (r#"{"min_deleted_ratio": 0.005}"#, "min_deleted_ratio"),
            (r#"{"min_deleted_ratio": 1.01}"#, "min_deleted_ratio"),
            (r#"{"min_deleted_records": -1}"#, "min_deleted_records"),
            (r#"{"fan_in": 8}"#, "fan_in"),
        ] {
            let error = parse(body).expect_err(body);
            assert!(error.message().contains(field_name), "{body}: {error}");
        }
    }

    #[test]
    fn compaction_config_shows_effective_settings_and_round_trips_the_deleted_ratio() {
        for percent_set in 1..=100 {
            let merge_settings = MergeSettings {
                max_segments: Some(7),
                dead_percent: Some(percent_set),
                ..MergeSettings::default()
            };
            let view = CompactionConfig::new(&Compaction::default().of(&merge_settings), false);
            let view = serde_json::json!(view);
            assert_eq!(view["max_segments"], 7);
            assert_eq!(view["enabled"], true);
            let ratio = view["min_deleted_ratio"].as_f64().expect("a number");
            assert_eq!(percent(ratio).expect("in range"), percent_set);
        }
    }
}
