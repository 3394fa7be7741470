//! The search box and facets of a query, and their part of the response.

use std::collections::BTreeMap;

use serde::Serialize;
use serde_json::Value;

use super::limit::RowCount;
use super::views::ValueView;
use crate::error::Result;
use crate::query::reply::{FacetValues, SearchReport};
use crate::query::request::{Facet, SearchBox, SearchField};
use crate::query::search::{Interpretation, semantic};
use crate::types::limits::FACETS_MAX;
use crate::types::limits::SEARCH_FIELD_WEIGHTS;
use crate::wire::json::common::BoolOr;
use crate::wire::json::fields::{FromJson, Object, as_object, object, required};
use crate::wire::json::reader::{clip, invalid, unknown_variant, wrong_type};

/// Values of a facet that are returned by default.
const DEFAULT_FACET_VALUES: usize = 10;

object! {
    #[schemars(inline, extend("required" = ["query"]))]
    struct SearchOptions<'a> {
        /// The text as typed.
        query: Option<&'a str>,
        /// The attributes that words search, each with an optional weight: `["title^3", "body"]`. Defaults to all with
        /// full-text search.
        fields: Option<&'a Vec<Value>>,
        /// Whether a match needs any of the words (`or`, the default) or all (`and`).
        operator: Option<Operator>,
        /// Whether the last word may be unfinished. Defaults to false.
        last_as_prefix: Option<bool>,
        /// Whether words that no document contains are corrected. Defaults to true, unless `semantic` is above 0.
        typos: Option<bool>,
        /// Whether quotes, signs and operators have a meaning. Defaults to true; with false, all of the text is words.
        syntax: Option<bool>,
        /// The weight of the text's meaning beside its words, 0 to 1; true is 0.5. Needs an attribute with `embed`.
        semantic: Option<BoolOr<SemanticWeight>>,
    }
}

#[cfg_attr(feature = "schema", derive(schemars::JsonSchema), schemars(inline))]
struct SemanticWeight(f64);

impl FromJson<'_> for BoolOr<SemanticWeight> {
    fn from_json(path: &str, value: &Value) -> Result<Self> {
        match (value, value.as_f64()) {
            (Value::Bool(flag), _) => Ok(Self::Bool(*flag)),
            (_, Some(weight)) => Ok(Self::Value(SemanticWeight(weight))),
            _ => Err(wrong_type(path, value, "true or a number")),
        }
    }
}

#[derive(PartialEq, Eq)]
#[cfg_attr(
    feature = "schema",
    derive(schemars::JsonSchema),
    schemars(inline, rename_all = "lowercase")
)]
enum Operator {
    Or,
    And,
}

impl FromJson<'_> for Operator {
    fn from_json(path: &str, value: &Value) -> Result<Self> {
        match <&str>::from_json(path, value)? {
            "or" | "OR" => Ok(Self::Or),
            "and" | "AND" => Ok(Self::And),
            other => Err(unknown_variant(path, other, &["or", "and"])),
        }
    }
}

/// A value in its short form, a string, or as an object with options.
#[cfg(feature = "schema")]
#[derive(schemars::JsonSchema)]
#[schemars(untagged, inline)]
#[expect(dead_code, reason = "describes a schema")]
enum TextOr<T> {
    Text(String),
    Options(T),
}

/// Text as people type it into a search box, alone or with options.
#[cfg_attr(
    feature = "schema",
    derive(schemars::JsonSchema),
    schemars(rename = "Search", with = "TextOr<SearchOptions<'static>>")
)]
pub(crate) struct SearchExpr(pub(crate) SearchBox);

impl FromJson<'_> for SearchExpr {
    fn from_json(path: &str, value: &Value) -> Result<Self> {
        if let Some(text) = value.as_str() {
            return Ok(Self(SearchBox::new(text)));
        }
        let options = SearchOptions::read(path, as_object(path, value, "a string or a map")?)?;
        let fields = options
            .fields
            .into_iter()
            .flatten()
            .map(|field| parse_field(&format!("{path}.fields"), field));
        let text = required(options.query, path, "query")?;
        let mut search_box = if options.syntax.unwrap_or(true) {
            SearchBox::new(text)
        } else {
            SearchBox::plain(text)
        };
        let weight = match options.semantic {
            None | Some(BoolOr::Bool(false)) => None,
            Some(BoolOr::Bool(true)) => Some(semantic::DEFAULT_WEIGHT),
            Some(BoolOr::Value(SemanticWeight(weight))) => Some(weight),
        };
        search_box.fields = fields.collect::<Result<_>>()?;
        search_box.requires_all = options.operator == Some(Operator::And);
        search_box.last_as_prefix = options.last_as_prefix.unwrap_or(false);
        // A word that no document has is what a search by meaning is for.
        search_box.corrects_typos = options
            .typos
            .unwrap_or(weight.is_none_or(|weight| weight == 0.0));
        search_box.semantic = weight;
        Ok(Self(search_box))
    }
}

fn parse_field(path: &str, value: &Value) -> Result<SearchField> {
    let text = <&str>::from_json(path, value)?;
    let (attribute, weight) = text.rsplit_once('^').unwrap_or((text, "1"));
    match weight
        .parse()
        .ok()
        .filter(|weight| SEARCH_FIELD_WEIGHTS.contains(weight))
    {
        Some(weight) => Ok(SearchField {
            attribute: attribute.to_owned(),
            weight,
        }),
        None => Err(invalid(
            path,
            format!(
                "expected a weight of 0.000001 to 1000000, as in `title^3`, found `{}`",
                clip(text)
            ),
        )),
    }
}

object! {
    #[schemars(inline, extend("required" = ["attribute"]))]
    struct FacetOptions<'a> {
        /// A filterable attribute.
        attribute: Option<&'a str>,
        /// Maximum number of values. Defaults to 10.
        limit: Option<RowCount>,
    }
}

#[cfg_attr(
    feature = "schema",
    derive(schemars::JsonSchema),
    schemars(inline, with = "Vec<TextOr<FacetOptions<'static>>>")
)]
pub(crate) struct Facets(pub(crate) Vec<Facet>);

impl FromJson<'_> for Facets {
    fn from_json(path: &str, value: &Value) -> Result<Self> {
        let mut facets: Vec<Facet> = Vec::new();
        for value in <&Vec<Value>>::from_json(path, value)?
            .iter()
            .take(FACETS_MAX + 1)
        {
            let options = match value.as_str() {
                Some(name) => FacetOptions {
                    attribute: Some(name),
                    limit: None,
                },
                None => {
                    FacetOptions::read(path, as_object(path, value, "an attribute name or a map")?)?
                }
            };
            let attribute = required(options.attribute, path, "attribute")?.to_owned();
            if facets
                .iter()
                .any(|earlier_facet| earlier_facet.attribute == attribute)
            {
                return Err(invalid(
                    path,
                    format!(
                        "expected each attribute once, found `{}` twice",
                        clip(&attribute)
                    ),
                ));
            }
            facets.push(Facet {
                attribute,
                limit: options.limit.map_or(DEFAULT_FACET_VALUES, |limit| limit.0),
            });
        }
        Ok(Self(facets))
    }
}

/// The additions of `search` and `facets` to a result.
#[derive(Serialize, Default)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
pub(crate) struct SearchReply<'a> {
    /// The interpretation of `search`.
    #[serde(skip_serializing_if = "Option::is_none")]
    search: Option<InterpretationView<'a>>,
    /// The number of matches, for a query with `facets`.
    #[serde(skip_serializing_if = "Option::is_none")]
    total: Option<u64>,
    /// The facets by attribute.
    #[serde(skip_serializing_if = "Option::is_none")]
    facets: Option<BTreeMap<&'a str, FacetView<'a>>>,
}

#[derive(Serialize)]
#[cfg_attr(
    feature = "schema",
    derive(schemars::JsonSchema),
    schemars(rename = "Interpretation")
)]
struct InterpretationView<'a> {
    /// The query that ran, in the syntax of the search box, with analyzed terms.
    understood: &'a str,
    /// The attributes that unqualified words searched.
    fields: &'a [String],
    /// The replacements of each misspelled word, the most likely first.
    corrections: BTreeMap<&'a str, &'a [String]>,
    /// Parts of the text that were repaired or ignored.
    warnings: &'a [String],
}

#[derive(Serialize)]
#[cfg_attr(
    feature = "schema",
    derive(schemars::JsonSchema),
    schemars(rename = "Facet")
)]
struct FacetView<'a> {
    /// The most frequent values.
    values: Vec<FacetCount<'a>>,
    /// Matches without the attribute.
    missing: u64,
    /// The number of distinct values; null above 100,000, when only the smallest are counted.
    distinct: Option<u64>,
}

#[derive(Serialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema), schemars(inline))]
struct FacetCount<'a> {
    #[cfg_attr(feature = "schema", schemars(with = "Value"))]
    value: ValueView<'a>,
    count: u64,
}

impl<'a> From<&'a SearchReport> for SearchReply<'a> {
    fn from(
        SearchReport {
            interpretation,
            facets,
        }: &'a SearchReport,
    ) -> Self {
        Self {
            search: interpretation.as_ref().map(InterpretationView::from),
            total: facets.as_ref().map(|counts| counts.total),
            facets: facets.as_ref().map(|counts| {
                counts
                    .facets
                    .iter()
                    .map(|facet| (&*facet.attribute, facet.into()))
                    .collect()
            }),
        }
    }
}

impl<'a> From<&'a Interpretation> for InterpretationView<'a> {
    fn from(search: &'a Interpretation) -> Self {
        let corrections = search
            .corrections
            .iter()
            .map(|(word, replacements)| (&**word, &replacements[..]));
        Self {
            understood: &search.query,
            fields: &search.fields,
            corrections: corrections.collect(),
            warnings: &search.warnings,
        }
    }
}

impl<'a> From<&'a FacetValues> for FacetView<'a> {
    fn from(facet: &'a FacetValues) -> Self {
        let values = facet.values.iter().map(|(value, count)| FacetCount {
            value: ValueView::new(value),
            count: *count,
        });
        Self {
            values: values.collect(),
            missing: facet.missing,
            distinct: facet.distinct,
        }
    }
}
