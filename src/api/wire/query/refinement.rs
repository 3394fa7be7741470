//! The options of the ranking stage, of a query or of a fusion.

use serde_json::Value;

use super::limit::RowCount;
use super::score::parse_rescore;
use crate::error::Result;
use crate::query::request::{Diversity, Refinement, ScoreExpr};
use crate::wire::json::fields::{FromJson, Lazy, Object, Optional, object, required};
use crate::wire::json::reader::invalid;

object! {
    pub(crate) struct RefinementOptions<'a> {
        /// Leaves out the rows whose distance is larger (extension).
        max_distance: Optional<'a, f64>,
        /// Orders the best rows by another score, in which `["Relevance"]` is their first score or their similarity (extension).
        rescore_by: Optional<'a, Rescore>,
        /// The number of best rows that `rescore_by` and `diversity` choose from. Defaults to four pages, and at least 40; later pages
        /// then choose from the next as many (extension).
        candidates: Optional<'a, RowCount>,
        /// Leaves out the rows whose final score is lower (extension).
        min_score: Optional<'a, f64>,
        /// Prefers rows whose vectors differ from those before them: a weight of 0 to 1, alone or with an attribute (extension).
        diversity: Optional<'a, DiversityExpr<'a>>,
    }
}

#[cfg_attr(
    feature = "schema",
    derive(schemars::JsonSchema),
    schemars(inline, with = "Vec<Value>")
)]
struct Rescore(ScoreExpr);

impl FromJson<'_> for Rescore {
    fn from_json(path: &str, value: &Value) -> Result<Self> {
        parse_rescore(path, value).map(Self)
    }
}

object! {
    #[schemars(inline, extend("required" = ["weight"]))]
    struct DiversityFields<'a> {
        /// The weight of a row's difference against its relevance, 0 to 1.
        weight: Lazy<'a, f64>,
        /// The vector to compare, or its text. Defaults to that of the ranking, or else the first.
        attribute: Optional<'a, String>,
    }
}

#[cfg_attr(
    feature = "schema",
    derive(schemars::JsonSchema),
    schemars(untagged, inline)
)]
enum DiversityExpr<'a> {
    Weight(f64),
    Object(DiversityFields<'a>),
}

impl<'a> FromJson<'a> for DiversityExpr<'a> {
    fn from_json(path: &str, value: &'a Value) -> Result<Self> {
        match value {
            Value::Object(entries) => DiversityFields::read(path, entries).map(Self::Object),
            weight => f64::from_json(path, weight).map(Self::Weight),
        }
    }
}

/// The measures that the rows of a ranking have.
#[derive(Debug, Clone, Copy, Default)]
pub(super) struct Measures {
    pub(super) has_distances: bool,
    pub(super) has_scores: bool,
}

impl RefinementOptions<'_> {
    /// The name of an option that is set.
    pub(super) fn any_given(&self) -> Option<&'static str> {
        let options = [
            ("max_distance", self.max_distance.is_given()),
            ("rescore_by", self.rescore_by.is_given()),
            ("candidates", self.candidates.is_given()),
            ("min_score", self.min_score.is_given()),
            ("diversity", self.diversity.is_given()),
        ];
        (options.into_iter()).find_map(|(name, is_given)| is_given.then_some(name))
    }

    /// Builds the options; `None` if there are none. `ranking_score` is the score of `rank_by`, if that has a vector clause.
    ///
    /// Errors: `Malformed` for wrong shapes; `InvalidRequest` for an option that would have no effect.
    pub(super) fn get(
        &self,
        ranking_score: Option<ScoreExpr>,
        measures: Measures,
    ) -> Result<Option<Box<Refinement>>> {
        if self.any_given().is_none() && ranking_score.is_none() {
            return Ok(None);
        }
        if self.rescore_by.is_given() && ranking_score.is_some() {
            return Err(invalid(
                "rescore_by",
                "`rank_by` already scores the nearest rows: put all clauses into one of them",
            ));
        }
        let diversity = match self.diversity.get()? {
            None => None,
            Some(DiversityExpr::Weight(weight)) => Some((weight, None)),
            Some(DiversityExpr::Object(fields)) => {
                let weight = required(fields.weight.parse()?, "diversity", "weight")?;
                Some((weight, fields.attribute.get()?))
            }
        };
        let refinement = Refinement {
            max_distance: self.max_distance.get()?,
            candidates: self.candidates.get()?.map(|count| count.0),
            rescore_by: ranking_score.or(self.rescore_by.get()?.map(|score| score.0)),
            min_score: self.min_score.get()?,
            diversity: diversity.map(|(weight, attribute)| Diversity { weight, attribute }),
            ..Refinement::default()
        };
        let is_rescored = refinement.rescore_by.is_some();
        if refinement.max_distance.is_some() && !measures.has_distances {
            return Err(invalid(
                "max_distance",
                "needs a query that ranks by a vector: limit a score with `min_score`",
            ));
        }
        if refinement.min_score.is_some() && !measures.has_scores && !is_rescored {
            return Err(invalid(
                "min_score",
                "needs a ranking by a score: limit a distance with `max_distance`",
            ));
        }
        if refinement.candidates.is_some() && !is_rescored && refinement.diversity.is_none() {
            return Err(invalid(
                "candidates",
                "needs `rescore_by`, `diversity`, or a score around a vector in `rank_by`",
            ));
        }
        Ok(Some(Box::new(refinement)))
    }
}
