//! The bundled sample: 2,000 records of the Tate collection with vectors hashed from their titles, and on request a model's.

use std::collections::BTreeMap;
use std::io::{BufRead, BufReader};
use std::sync::Arc;

use flate2::read::GzDecoder;
use serde_json::Value as Json;
use xxhash_rust::xxh3::xxh3_64;

use crate::config::ModelSettings;
use crate::engine::Engine;
use crate::error::{Error, ErrorKind, Result};
use crate::filter;
use crate::types::document::{AttributeSpec, Document, RawValue, SchemaSpec};
use crate::types::embedding::{EmbedChange, EmbedSpec};
use crate::types::write::WriteBatch;
use crate::types::{AttributeType, DistanceMetric, FullTextChange, NamespaceName, ScalarType};

/// The namespace that holds the sample.
const NAMESPACE: &str = "tate";
/// Dimensions of its vectors.
const DIMS: usize = 64;
/// Gzipped NDJSON; origin and licence in `demo/README.md`.
const SAMPLE_GZIP: &[u8] = include_bytes!("demo/tate.ndjson.gz");

/// The first search that a newcomer sees.
const MISTYPED_WORDS: &str = "fishing baots turner";
/// A question that words alone do not answer.
const QUESTION: &str = "sadness and grief";

/// The options of the demo.
#[derive(Debug, Clone, Copy)]
pub(super) struct Demo {
    /// Whether the default model embeds the titles.
    pub(super) is_embedded: bool,
}

impl Demo {
    /// Loads the sample, unless the namespace exists. An embedding that it lacks is added, and filled in the background.
    pub(super) async fn load(self, engine: &Engine) -> Result<()> {
        let name = NamespaceName::parse(NAMESPACE)?;
        let model = self
            .is_embedded
            .then(|| EmbedSpec::new(ModelSettings::DEFAULT_NAME));
        match (engine.describe(&name).await, model) {
            (Ok(description), Some(model))
                if description.schema.embedding_of("title").is_none() =>
            {
                engine.embeddings().add(&name, "title", model).await
            }
            (Ok(_), _) => Ok(()),
            (Err(error), model) if error.kind() == ErrorKind::NotFound => {
                write_sample(engine, &name, model).await
            }
            (Err(error), _) => Err(error),
        }
    }

    /// Example queries as runnable shell commands.
    pub(super) fn queries(self, url: &str) -> String {
        let body = format!(
            r#"{{"search":{{"query":"{QUESTION}","semantic":true}},"limit":3,"include_attributes":["title","artist"]}}"#
        );
        let by_meaning = self
            .is_embedded
            .then(|| curl(url, "titles by words and meaning", &body));
        let body = format!(
            r#"{{"search":"{MISTYPED_WORDS}","limit":3,"include_attributes":["title","artist"]}}"#
        );
        let by_words = curl(url, "a search in words, with a typo", &body);
        by_words + &by_meaning.unwrap_or_default() + &plain_queries(url)
    }
}

async fn write_sample(
    engine: &Engine,
    name: &NamespaceName,
    model: Option<EmbedSpec>,
) -> Result<()> {
    if model.is_some() {
        tracing::info!("embedding the titles of the sample");
    }
    let upserts = documents()?;
    let batch = WriteBatch {
        bytes: SAMPLE_GZIP.len() * 8,
        schema: Some(schema(model)),
        distance_metric: Some(DistanceMetric::Cosine),
        ..WriteBatch::upsert(upserts)
    };
    engine.write(name, batch, None).await?;
    Ok(())
}

fn schema(model: Option<EmbedSpec>) -> SchemaSpec {
    let full_text_options = FullTextChange {
        stemming: Some(true),
        ..FullTextChange::default()
    };
    let title = AttributeSpec {
        full_text: Some(Some(full_text_options)),
        ..AttributeSpec::plain(AttributeType::Scalar(ScalarType::String))
    };
    let filterable = AttributeSpec {
        filterable: Some(true),
        ..title.clone()
    };
    let attributes = BTreeMap::from([
        ("artist".to_owned(), filterable),
        (
            "title".to_owned(),
            AttributeSpec {
                embed: model.map(EmbedChange::Declare),
                ..title
            },
        ),
        (
            "width_mm".to_owned(),
            AttributeSpec::plain(AttributeType::Scalar(ScalarType::Float)),
        ),
        (
            "subject_groups".to_owned(),
            AttributeSpec::plain(AttributeType::Array(ScalarType::String)),
        ),
    ]);
    SchemaSpec {
        attributes,
        ..SchemaSpec::default()
    }
}

fn documents() -> Result<Vec<Document>> {
    let damaged_sample_error = |error: &dyn std::fmt::Display| {
        Error::internal(format!("the bundled sample is damaged: {error}"))
    };
    BufReader::new(GzDecoder::new(SAMPLE_GZIP))
        .lines()
        .map(|line| {
            let line = line.map_err(|error| damaged_sample_error(&error))?;
            let record: BTreeMap<String, Json> =
                serde_json::from_str(&line).map_err(|error| damaged_sample_error(&error))?;
            let title = record.get("title").and_then(Json::as_str).unwrap_or("");
            let vector = RawValue::Numbers {
                values: hash_embedding(title)
                    .iter()
                    .map(|x| f64::from(*x))
                    .collect(),
                integers: false,
            };
            let mut document = Document {
                id: RawValue::Null,
                attributes: vec![(Arc::from("vector"), vector)],
            };
            for (key, value) in &record {
                let value = filter::raw(value);
                if key == "id" {
                    document.id = value;
                } else {
                    document.attributes.push((Arc::from(key.as_str()), value));
                }
            }
            Ok(document)
        })
        .collect()
}

/// Hashes a bag of words into a unit vector of `DIMS` signed buckets, so similar titles are close without a model.
fn hash_embedding(text: &str) -> [f32; DIMS] {
    let mut vector = [0.0_f32; DIMS];
    let words = text.split(|c: char| !c.is_alphanumeric());
    for word in words.filter(|word| !word.is_empty()) {
        let hash = xxh3_64(word.to_lowercase().as_bytes());
        let sign = if hash >> 63 == 0 { 1.0 } else { -1.0 };
        vector[(hash % DIMS as u64) as usize] += sign;
    }
    let norm = vector.iter().map(|x| x * x).sum::<f32>().sqrt();
    if norm > 0.0 {
        for x in &mut vector {
            *x /= norm;
        }
    }
    vector
}

fn curl(url: &str, comment: &str, body: &str) -> String {
    format!(
        "\n# {comment}\ncurl -s {url}/v2/namespaces/{NAMESPACE}/query -H 'Content-Type: application/json' -d '{body}'\n"
    )
}

/// The examples of filters, orders and vectors.
fn plain_queries(url: &str) -> String {
    let curl = |comment: &str, body: &str| curl(url, comment, body);
    let vector = hash_embedding("A Pink Sky above a Grey Sea")
        .map(|x| format!("{x}"))
        .join(",");
    let vector_query = format!(
        r#"{{"rank_by":["vector","ANN",[{vector}]],"limit":3,"include_attributes":["title","artist"]}}"#
    );
    let filtered_query = r#"{"search":"castle","filters":["And",[["classification","Eq","on paper, print"],["acquisition_year","Gte",1900]]],"limit":3,"include_attributes":["title","acquisition_year"]}"#;
    let ordered_query = r#"{"rank_by":["year_start","desc"],"limit":3,"include_attributes":["title","artist","year_start"]}"#;
    [
        curl("castles among prints acquired since 1900", filtered_query),
        curl("the newest works", ordered_query),
        curl(
            "titles nearest to the vector of \"A Pink Sky above a Grey Sea\"",
            &vector_query,
        ),
    ]
    .concat()
}
