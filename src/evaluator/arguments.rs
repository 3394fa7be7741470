//! The flags of `elacsym evaluate`.

use std::path::PathBuf;

use clap::Args;

/// The judged questions, and the settings and namespaces to compare.
#[derive(Debug, Args)]
pub struct EvaluateArgs {
    pub(crate) namespace: String,
    /// The questions: BEIR's queries.jsonl or its folder, TREC's topics, or lines of an id, a tab and a text
    pub(crate) questions: PathBuf,
    /// The judgments: BEIR's or TREC's qrels [default: qrels/test.tsv in the folder of the questions]
    pub(crate) judgments: Option<PathBuf>,
    /// Compare the search box with this weight of meaning, 0 to 1; may be repeated
    #[arg(long, value_name = "WEIGHT", value_delimiter = ',')]
    pub(crate) semantic: Vec<f64>,
    /// Compare these fields of a query, in which "$question" is the question; may be repeated
    #[arg(long, value_name = "[NAME=]JSON")]
    pub(crate) setting: Vec<String>,
    /// Compare this namespace too, such as a branch; may be repeated
    #[arg(long, value_name = "NAMESPACE")]
    pub(crate) compare: Vec<String>,
    /// The attribute that the judgments name, if rows are chunks of the judged documents [default: id]
    #[arg(long, value_name = "ATTRIBUTE")]
    pub(crate) document: Option<String>,
    /// The number of results that nDCG and MRR count
    #[arg(long, default_value_t = 10, value_parser = clap::value_parser!(u16).range(1..))]
    pub(crate) cutoff: u16,
    /// The number of results that recall counts
    #[arg(long, default_value_t = 100)]
    pub(crate) depth: u16,
}
