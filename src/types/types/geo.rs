//! Points and regions on the earth.

use std::hash::{Hash, Hasher};

use serde::{Deserialize, Serialize};
use serde_json::Value as Json;

/// The mean radius of the earth, metres.
const EARTH_RADIUS: f64 = 6_371_008.8;
/// Degrees by which computed bounds are widened against rounding.
const MARGIN: f64 = 1e-6;

/// A position in degrees.
#[derive(Debug, Clone, Copy, PartialEq, Serialize, Deserialize)]
pub struct GeoPoint {
    /// The latitude, -90 to 90.
    pub lat: f64,
    /// The longitude, -180 to 180.
    pub lon: f64,
}

impl GeoPoint {
    /// The form of a point, for messages.
    pub const FORM: &'static str = "a point, with `lat` from -90 to 90 and `lon` from -180 to 180";

    /// Reads an object with the numbers `lat` and `lon`; `None` for anything else, or out of range.
    pub fn of(json: &Json) -> Option<Self> {
        let lat = json.get("lat")?.as_f64()?;
        let lon = json.get("lon")?.as_f64()?;
        (lat.abs() <= 90.0 && lon.abs() <= 180.0).then_some(Self { lat, lon })
    }

    /// The distance on a sphere, metres.
    pub fn distance(self, other: Self) -> f64 {
        let haversine = |degrees: f64| (degrees.to_radians() / 2.0).sin().powi(2);
        let cosines = self.lat.to_radians().cos() * other.lat.to_radians().cos();
        let sum = haversine(other.lat - self.lat) + cosines * haversine(other.lon - self.lon);
        2.0 * EARTH_RADIUS * sum.sqrt().min(1.0).asin()
    }
}

impl Hash for GeoPoint {
    fn hash<H: Hasher>(&self, state: &mut H) {
        [self.lat, self.lon].map(f64::to_bits).hash(state);
    }
}

/// An area, without its border.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub enum Region {
    /// The points nearer to a center than a distance in metres.
    Circle(GeoPoint, f64),
    /// The points between a north-western and a south-eastern corner, which may lie across the 180th meridian.
    Box(GeoPoint, GeoPoint),
    /// The points in the first ring and in none of the others. Edges are straight in degrees.
    Polygon(Vec<Vec<GeoPoint>>),
}

impl Hash for Region {
    fn hash<H: Hasher>(&self, state: &mut H) {
        match self {
            Self::Circle(center, radius) => (center, radius.to_bits()).hash(state),
            Self::Box(top_left, bottom_right) => (top_left, bottom_right).hash(state),
            Self::Polygon(rings) => rings.hash(state),
        }
    }
}

impl Region {
    /// Whether a point is inside.
    pub fn contains(&self, point: GeoPoint) -> bool {
        match self {
            Self::Circle(center, radius) => center.distance(point) < *radius,
            Self::Box(top_left, bottom_right) => {
                let sides = [top_left.lon < point.lon, point.lon < bottom_right.lon];
                let n_needed = if top_left.lon > bottom_right.lon {
                    1
                } else {
                    2
                };
                sides.into_iter().filter(|is_inside| *is_inside).count() >= n_needed
                    && bottom_right.lat < point.lat
                    && point.lat < top_left.lat
            }
            Self::Polygon(rings) => rings.split_first().is_some_and(|(outer, holes)| {
                is_in_ring(outer, point) == Some(true)
                    && holes
                        .iter()
                        .all(|hole| is_in_ring(hole, point) == Some(false))
            }),
        }
    }

    /// The south-western and north-eastern corners of boxes that cover it. None crosses the 180th meridian.
    pub fn bounds(&self) -> Vec<[GeoPoint; 2]> {
        let [south, north, west, east] = match self {
            Self::Circle(center, radius) => {
                let angle = radius / EARTH_RADIUS;
                let height = angle.to_degrees() + MARGIN;
                let sine = angle.sin() / center.lat.to_radians().cos();
                let [west, east] = if center.lat.abs() + height >= 90.0 || sine > 0.999 {
                    [-180.0, 180.0]
                } else {
                    let width = sine.asin().to_degrees() + MARGIN;
                    [center.lon - width, center.lon + width]
                        .map(|lon| (lon + 540.0) % 360.0 - 180.0)
                };
                [center.lat - height, center.lat + height, west, east]
            }
            Self::Box(top_left, bottom_right) => [
                bottom_right.lat,
                top_left.lat,
                top_left.lon,
                bottom_right.lon,
            ],
            Self::Polygon(rings) => rings.iter().take(1).flatten().fold(
                [90.0, -90.0, 180.0, -180.0],
                |[south, north, west, east], point| {
                    [
                        point.lat.min(south),
                        point.lat.max(north),
                        point.lon.min(west),
                        point.lon.max(east),
                    ]
                },
            ),
        };
        let corners = |west, east| {
            [
                GeoPoint {
                    lat: south,
                    lon: west,
                },
                GeoPoint {
                    lat: north,
                    lon: east,
                },
            ]
        };
        if west <= east {
            vec![corners(west, east)]
        } else {
            vec![corners(west, 180.0), corners(-180.0, east)]
        }
    }
}

/// Counts the edges that a ray to the east crosses; `None` on the border.
fn is_in_ring(ring: &[GeoPoint], point: GeoPoint) -> Option<bool> {
    let mut is_inside = false;
    for (from, to) in ring.iter().zip(ring.iter().cycle().skip(1)) {
        let side = (to.lon - from.lon) * (point.lat - from.lat)
            - (to.lat - from.lat) * (point.lon - from.lon);
        let is_between = |a: f64, b: f64, value: f64| (a.min(b)..=a.max(b)).contains(&value);
        if side == 0.0
            && is_between(from.lon, to.lon, point.lon)
            && is_between(from.lat, to.lat, point.lat)
        {
            return None;
        }
        if (from.lat > point.lat) != (to.lat > point.lat) && (side > 0.0) == (to.lat > from.lat) {
            is_inside = !is_inside;
        }
    }
    Some(is_inside)
}
