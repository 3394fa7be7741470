//! Top-level fields common to single-query and multi-query requests.

use super::fields::{Field, Shape, field};

/// The field that trades speed for accuracy.
pub(super) const TARGET_RECALL: &str = "target_recall";

/// The plans that a request can ask for: the names of [`Plan::ALL`](crate::query::plan::Plan::ALL).
pub(super) const PLANS: [&str; 3] = ["filter_first", "scan_first", "together"];

pub(super) const CONSISTENCY: Field =
    field("consistency", Shape::Named("Consistency"), "Freshness.");
pub(super) const AS_OF: Field = field("as_of", Shape::Named("AsOf"), "A state of the past.");
pub(super) const ENCODING: Field = field(
    "vector_encoding",
    Shape::Words(&["float", "base64"]),
    "How vectors come back.",
);
pub(super) const DEGRADED: Field = field(
    "allow_degraded",
    Shape::Flag,
    "Whether segments that cannot be read may be left out.",
);
pub(super) const EXPLAIN: Field = field(
    "explain",
    Shape::Flag,
    "Whether each row tells how it came into the answer, as `$explain`.",
);
pub(super) const PLAN: Field = field(
    "plan",
    Shape::Words(&PLANS),
    "How segments are searched, for comparison; absent: whatever costs least.",
);
pub(super) const RECALL: Field = field(
    TARGET_RECALL,
    Shape::Number,
    "The share of the nearest rows that ANN is to find on average, 0.5 to 0.999; absent: 0.98.",
);
