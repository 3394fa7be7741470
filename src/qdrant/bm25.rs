//! The model `qdrant/bm25`: a text as a sparse vector, with Qdrant's token ids and weights. Pure.

use std::collections::BTreeMap;

use serde_json::Value;

use super::field::{Field, unsupported};
use super::text::{parse_language, parse_word_rules};
use crate::error::Result;
use crate::error::cancellation::checkpoint;
use crate::types::Language;
use crate::types::filter::WordRules;
use elacsym_engine::text::{TextUse, json_words};

const MODEL_NAMES: [&str; 2] = ["qdrant/bm25", "bm25"];

/// The parameters of the weights of a stored text.
struct Parameters {
    /// The saturation of a token's frequency.
    k: f64,
    /// The influence of the text's length.
    b: f64,
    average_tokens: f64,
}

impl Parameters {
    fn parse(options: &Field<'_>) -> Result<Self> {
        let read = |name: &str, default: f64, is_valid: fn(f64) -> bool, form: &str| {
            let number = options.optional(name, |field| {
                Some(field.number()?)
                    .filter(|number| is_valid(*number))
                    .ok_or_else(|| field.expected(form))
            });
            number.map(|number| number.unwrap_or(default))
        };
        Ok(Self {
            k: read(
                "k",
                1.2,
                |k| (0.0..=1e30).contains(&k),
                "a number from 0 to 1e30",
            )?,
            b: read(
                "b",
                0.75,
                |b| (0.0..=1.0).contains(&b),
                "a number from 0 to 1",
            )?,
            average_tokens: read("avg_len", 256.0, |length| length > 0.0, "a number above 0")?,
        })
    }

    fn weight(&self, n_occurrences: usize, n_tokens: usize) -> f32 {
        let frequency = n_occurrences as f64;
        let length_factor = 1.0 - self.b + self.b * n_tokens as f64 / self.average_tokens;
        (frequency * (self.k + 1.0) / self.k.mul_add(length_factor, frequency)) as f32
    }
}

fn token_id(token: &str) -> u32 {
    // Reading from a slice cannot fail.
    let hash = murmur3::murmur3_32(&mut token.as_bytes(), 0).unwrap_or_default();
    hash.cast_signed().unsigned_abs()
}

fn word_rules(options: &Field<'_>) -> Result<WordRules> {
    let language = match options.get("language") {
        None => Some(Language::English),
        Some(name) if name.value == "none" => None,
        Some(name) => Some(parse_language(&name)?),
    };
    let rules = parse_word_rules(options, language)?;
    if rules.cuts_unspaced_scripts || rules.matches_prefixes {
        return Err(unsupported(
            "the tokenizers `multilingual` and `prefix` of `qdrant/bm25`: use `word` or `whitespace`, or make the vector in the client",
        ));
    }
    Ok(rules)
}

/// Returns the weights of `{"text": …, "model": …, "options": …}`, ascending by token id. Each token of a query weighs 1.
///
/// Errors: `InvalidRequest`, also for any other model.
pub(super) fn embed(document: &Field<'_>, text_use: TextUse) -> Result<Vec<(u32, f32)>> {
    let model = document.required("model")?.text()?;
    let is_bm25 = |name: &&str| name.eq_ignore_ascii_case(model);
    if !MODEL_NAMES.iter().any(is_bm25) {
        return Err(unsupported(format_args!(
            "the model `{model:.100}` in place of a vector: embed in the client, or use `qdrant/bm25`"
        )));
    }
    let text = document.required("text")?.text()?;
    let options = document.get("options").unwrap_or(Field::root(&Value::Null));
    let parameters = Parameters::parse(&options)?;
    let tokens = json_words(text, &word_rules(&options)?, text_use);
    let mut occurrences: BTreeMap<u32, usize> = BTreeMap::new();
    for token in &tokens {
        checkpoint();
        *occurrences.entry(token_id(token)).or_default() += 1;
    }
    let weight = |n_occurrences: usize| match text_use {
        TextUse::Stored => parameters.weight(n_occurrences, tokens.len()),
        TextUse::Query | TextUse::Phrase => 1.0,
    };
    let weights = occurrences
        .into_iter()
        .map(|(id, count)| (id, weight(count)));
    Ok(weights.collect())
}
