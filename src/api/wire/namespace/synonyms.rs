//! The synonyms of a namespace.

use serde::Serialize;
use serde_json::Value;

use crate::error::Result;
use crate::query::search::synonyms::SynonymRule;
use crate::runtime::Meter;
use crate::wire::json::fields::{FromJson, Object, object};
use crate::wire::json::reader::{invalid, parse_object, wrong_type};

const RULE_FORMS: &str =
    r#"a list such as ["sofa", "couch"], or a map such as {"from": "laptop", "to": ["macbook"]}"#;

object! {
    /// The synonyms that replace those of a namespace.
    pub struct SynonymsUpdate {
        /// The rules; an empty list removes all.
        synonyms: Option<Rules>,
    }
}

object! {
    #[schemars(inline)]
    struct OneWayFields {
        /// The words or phrases that people type.
        from: Option<Phrases>,
        /// The words or phrases that those also find.
        to: Option<Phrases>,
    }
}

/// The synonyms of a namespace.
#[derive(Serialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
pub struct Synonyms {
    /// The rules, in the order in which they were set.
    #[cfg_attr(feature = "schema", schemars(with = "Rules"))]
    pub synonyms: Vec<SynonymRule>,
}

/// Parses an update. Errors: `Malformed` for wrong shapes; `InvalidRequest` for missing and unknown fields.
pub fn parse_synonyms(body: &[u8], meter: &Meter) -> Result<Vec<SynonymRule>> {
    let update = SynonymsUpdate::read("", &parse_object(body, meter)?)?;
    let rules = update.synonyms.map(|rules| rules.0);
    rules.ok_or_else(|| invalid("synonyms", "missing: send an empty list to remove all"))
}

/// A list of words or phrases that all find each other, or a map for one direction.
#[cfg(feature = "schema")]
#[derive(schemars::JsonSchema)]
#[schemars(inline, untagged)]
#[expect(dead_code, reason = "it only describes the JSON")]
enum RuleSchema {
    Mutual(Vec<String>),
    OneWay(OneWayFields),
}

#[cfg_attr(
    feature = "schema",
    derive(schemars::JsonSchema),
    schemars(inline, with = "Vec<RuleSchema>")
)]
struct Rules(Vec<SynonymRule>);

impl FromJson<'_> for Rules {
    fn from_json(path: &str, value: &Value) -> Result<Self> {
        let rules = <&Vec<Value>>::from_json(path, value)?.iter().enumerate();
        let rules = rules.map(|(position, rule)| parse_rule(&format!("{path}[{position}]"), rule));
        rules.collect::<Result<_>>().map(Self)
    }
}

fn parse_rule(path: &str, value: &Value) -> Result<SynonymRule> {
    match value {
        Value::Array(_) => Ok(SynonymRule::Mutual(Phrases::from_json(path, value)?.0)),
        Value::Object(fields) => {
            let OneWayFields { from, to } = OneWayFields::read(path, fields)?;
            let [from, to] = [from, to].map(|side| side.map_or(Vec::new(), |phrases| phrases.0));
            Ok(SynonymRule::OneWay { from, to })
        }
        other => Err(wrong_type(path, other, RULE_FORMS)),
    }
}

/// Words or phrases. A single one needs no list.
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema), schemars(inline))]
#[cfg_attr(feature = "schema", schemars(extend("type" = ["array", "string"])))]
struct Phrases(Vec<String>);

impl FromJson<'_> for Phrases {
    fn from_json(path: &str, value: &Value) -> Result<Self> {
        match value {
            Value::String(phrase) => Ok(Self(vec![phrase.clone()])),
            Value::Array(phrases) => {
                let parse =
                    |(position, phrase)| String::from_json(&format!("{path}[{position}]"), phrase);
                let phrases = phrases.iter().enumerate().map(parse);
                phrases.collect::<Result<_>>().map(Self)
            }
            other => Err(wrong_type(path, other, "a string or a list of strings")),
        }
    }
}
