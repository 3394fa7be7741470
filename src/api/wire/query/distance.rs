//! A row's `$dist`: its distance or its score.

use serde::{Serialize, Serializer};

use crate::query::reply::Dist;

/// The number that a response shows.
#[derive(Debug)]
pub struct DistView(pub Dist);

impl Serialize for DistView {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        match self.0 {
            // Print with `f32` precision if the value is in range.
            Dist::Distance(distance) if (distance as f32).is_finite() => {
                serializer.serialize_f32(distance as f32)
            }
            Dist::Distance(distance) => serializer.serialize_f64(distance),
            Dist::Score(score) => serializer.serialize_f64(score),
        }
    }
}
