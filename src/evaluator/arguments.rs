//! The flags of `elacsym evaluate`.

use std::path::PathBuf;

use clap::Args;

/// The judged questions, and the settings and namespaces to compare.
#[derive(Debug, Args)]
pub struct EvaluateArgs {
    pub(crate) namespace: String,
    /// File of questions: a BEIR queries.jsonl or its folder, TREC topics, or lines that each hold an id, a tab and the question
    pub(crate) questions: PathBuf,
    /// File of relevance judgments (qrels) in BEIR or TREC format [default: qrels/test.tsv in the folder of the questions]
    pub(crate) judgments: Option<PathBuf>,
    /// Evaluate a text search with this weight of semantic search, from 0 (keywords only) to 1 (embeddings only); repeat to compare
    /// weights
    #[arg(long, value_name = "WEIGHT", value_delimiter = ',')]
    pub(crate) semantic: Vec<f64>,
    /// Evaluate a query with these JSON fields, in which "$question" stands for the text of the question. NAME labels the result; repeat
    /// to compare queries
    #[arg(long, value_name = "[NAME=]JSON")]
    pub(crate) setting: Vec<String>,
    /// Also evaluate this namespace, such as a branch, and compare the results; may be repeated
    #[arg(long, value_name = "NAMESPACE")]
    pub(crate) compare: Vec<String>,
    /// Attribute that holds the document ids used in the judgments, for rows that are chunks of the judged documents [default: id]
    #[arg(long, value_name = "ATTRIBUTE")]
    pub(crate) document: Option<String>,
    /// Number of top results over which nDCG and MRR are computed
    #[arg(long, default_value_t = 10, value_parser = clap::value_parser!(u16).range(1..))]
    pub(crate) cutoff: u16,
    /// Number of top results over which recall is computed
    #[arg(long, default_value_t = 100)]
    pub(crate) depth: u16,
}
