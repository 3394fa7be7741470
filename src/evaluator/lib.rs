//! Asks Elacsym judged questions with several settings, and compares the answers: the command `evaluate`.

mod arguments;
mod formats;
mod measures;
mod records;
mod report;
mod settings;

use std::collections::BTreeSet;
use std::fs::File;
use std::io::{BufRead, BufReader, Read};
use std::path::Path;

use elacsym_api::files::text;
use elacsym_client::{Client, Namespace, QueryReply, search_options};
use elacsym_types::{error, types};
use flate2::bufread::MultiGzDecoder;
use futures::stream::{self, StreamExt, TryStreamExt};
use serde_json::{Value, json};

pub use self::arguments::EvaluateArgs;
use self::formats::{parse_judgments, parse_questions};
use self::measures::{Grades, Measures};
use self::records::{comparable_id, id_text};
pub use self::report::Report;
use self::report::Run;
use self::settings::{Variant, include_attribute};
use crate::error::{Error, Result};
use crate::types::NamespaceName;

/// The size of a file of questions or judgments, decompressed.
const FILE_BYTES_MAX: u64 = 256 << 20;
const GZIP_MAGIC: [u8; 2] = [0x1f, 0x8b];
const QUERY_CONCURRENCY: usize = 4;

/// A question that has a relevant document.
#[derive(Debug)]
struct Question {
    id: String,
    text: String,
    grades: Grades,
}

/// The receiver of warnings.
pub type Observer<'a> = &'a (dyn Fn(&str) + Sync);

/// An evaluation whose arguments are checked, and whose files are read.
#[derive(Debug)]
pub struct Evaluation<'a> {
    args: &'a EvaluateArgs,
    names: Vec<NamespaceName>,
    settings: Vec<Variant>,
    questions: Vec<Question>,
}

impl<'a> Evaluation<'a> {
    /// Blocks. Errors: `InvalidRequest` for the files and the settings.
    pub fn new(args: &'a EvaluateArgs, tell: Observer<'_>) -> Result<Self> {
        if args.depth < args.cutoff {
            return Err(Error::invalid(format!(
                "--depth: expected at least --cutoff, {}, found {}",
                args.cutoff, args.depth
            )));
        }
        let names = [&args.namespace].into_iter().chain(&args.compare);
        Ok(Self {
            args,
            names: names
                .map(|name| NamespaceName::parse(name))
                .collect::<Result<_>>()?,
            settings: parse_settings(args)?,
            questions: read_questions(args, tell)?,
        })
    }

    /// Asks every question in each namespace with each setting. Errors: those of the server.
    pub async fn run(self, client: &Client, tell: Observer<'_>) -> Result<Report> {
        let mut runs = Vec::new();
        for name in &self.names {
            let namespace = client.namespace(name);
            for setting in &self.settings {
                let label = match (self.names.len(), self.settings.len()) {
                    (1, _) => setting.label.clone(),
                    (_, 1) => name.to_string(),
                    _ => format!("{name}: {}", setting.label),
                };
                let measures = measure(&namespace, setting, &self.questions, self.args, tell).await;
                runs.push(Run {
                    measures: measures.map_err(|error| error.within(&format!("`{label}`")))?,
                    label,
                });
            }
        }
        Ok(Report {
            questions: self.questions,
            runs,
            cutoff: self.args.cutoff.into(),
            depth: self.args.depth.into(),
        })
    }
}

/// The settings of the flags, or else the default.
fn parse_settings(args: &EvaluateArgs) -> Result<Vec<Variant>> {
    let mut settings: Vec<Variant> = args
        .semantic
        .iter()
        .copied()
        .map(Variant::semantic)
        .collect();
    for text in &args.setting {
        settings.push(Variant::parse(text)?);
    }
    if settings.is_empty() {
        settings.push(Variant::plain());
    }
    Ok(settings)
}

fn read_questions(args: &EvaluateArgs, tell: Observer<'_>) -> Result<Vec<Question>> {
    let questions_path = match args.questions.is_dir() {
        true => args.questions.join("queries.jsonl"),
        false => args.questions.clone(),
    };
    let judgments_path = (args.judgments.clone())
        .unwrap_or_else(|| questions_path.with_file_name("qrels").join("test.tsv"));
    let mut texts = parse_file(&questions_path, parse_questions)?;
    let mut judgments = parse_file(&judgments_path, parse_judgments)?;
    judgments.retain(|_, grades| grades.values().any(|grade| *grade > 0.0));
    let (mut questions, mut unknown_ids) = (Vec::new(), Vec::new());
    for (id, grades) in judgments {
        match texts.remove(&id) {
            Some(text) => questions.push(Question { id, text, grades }),
            None => unknown_ids.push(id),
        }
    }
    let paths = (judgments_path.display(), questions_path.display());
    match unknown_ids.first() {
        None if questions.is_empty() => Err(Error::invalid(format!(
            "`{}` has no grade above 0",
            paths.0
        ))),
        Some(id) if questions.is_empty() => Err(Error::invalid(format!(
            "`{}` judges no question of `{}`: expected the same ids in both, found `{id:.64}` and `{:.64}`",
            paths.0,
            paths.1,
            texts.keys().next().map_or("", String::as_str)
        ))),
        Some(id) => {
            tell(&format!(
                "{} judged questions are left out, since `{}` lacks them, such as `{id:.64}`",
                unknown_ids.len(),
                paths.1
            ));
            Ok(questions)
        }
        None => Ok(questions),
    }
}

/// Parses a file in any encoding, which may be compressed with gzip.
fn parse_file<T>(path: &Path, parse: fn(&str) -> Result<T>) -> Result<T> {
    let read = || {
        let (mut file, mut bytes) = (BufReader::new(File::open(path)?), Vec::new());
        match file.fill_buf()?.starts_with(&GZIP_MAGIC) {
            true => MultiGzDecoder::new(file)
                .take(FILE_BYTES_MAX + 1)
                .read_to_end(&mut bytes)?,
            false => file.take(FILE_BYTES_MAX + 1).read_to_end(&mut bytes)?,
        };
        std::io::Result::Ok(bytes)
    };
    let decode = || {
        let bytes =
            read().map_err(|error| Error::invalid("cannot read the file").with_source(error))?;
        if bytes.len() as u64 > FILE_BYTES_MAX {
            return Err(Error::invalid(format!(
                "expected at most {} MiB: evaluate a sample",
                FILE_BYTES_MAX >> 20
            )));
        }
        parse(&text::decode(&bytes, None)?)
    };
    decode().map_err(|error| error.within(&format!("`{}`", path.display())))
}

async fn measure(
    namespace: &Namespace,
    setting: &Variant,
    questions: &[Question],
    args: &EvaluateArgs,
    tell: Observer<'_>,
) -> Result<Vec<Measures>> {
    let name = namespace.name();
    let attribute = args.document.as_deref().unwrap_or("id");
    let mut base_query = json!({"limit": args.depth});
    // Without fusion, the server cannot limit the rows of a document across queries. `ranking` drops the repeated documents.
    if attribute != "id" && !setting.reranks_several_queries() {
        base_query["limit"] =
            json!({"total": args.depth, "per": {"attributes": [attribute], "limit": 1}});
    }
    if setting.uses_search_box() {
        let schema = namespace.schema().await?;
        base_query["search"] = search_options(name, &schema)?;
    }
    let base_query = &base_query;
    let answers = stream::iter(questions).map(|question| async move {
        let mut query = setting.apply(base_query.clone(), &question.text);
        include_attribute(&mut query, attribute);
        let response = namespace.query(&query).await;
        let response =
            response.map_err(|error| error.within(&format!("question `{:.64}`", question.id)))?;
        Ok::<_, Error>((ranking(&response, attribute)?, response.lacks_vectors()))
    });
    let (rankings, lacks_vectors): (Vec<Vec<String>>, Vec<bool>) =
        answers.buffered(QUERY_CONCURRENCY).try_collect().await?;
    if lacks_vectors.contains(&true) {
        tell(&format!(
            "some documents of `{name}` are not embedded yet, and were found only by their words"
        ));
    }
    let pairs = || rankings.iter().zip(questions);
    let has_judged_result = pairs()
        .any(|(ranking, question)| ranking.iter().any(|id| question.grades.contains_key(id)));
    if let Some(id) = rankings
        .iter()
        .flatten()
        .next()
        .filter(|_| !has_judged_result)
    {
        tell(&format!(
            "no result of `{name}` is judged: a result has the {attribute} `{id:.64}`, and a judgment names `{:.64}`; \
             --document chooses the attribute",
            questions[0].grades.keys().next().map_or("", String::as_str)
        ));
    }
    Ok(pairs()
        .map(|(ranking, question)| Measures::new(ranking, &question.grades, args.cutoff.into()))
        .collect())
}

/// The documents of a response, each once.
fn ranking(response: &QueryReply, attribute: &str) -> Result<Vec<String>> {
    let result = match response.results.as_slice() {
        [result] => result,
        _ => response,
    };
    let rows = result.rows.as_ref().ok_or_else(|| {
        Error::invalid("expected one list of rows: fuse several `queries` with `rerank_by`")
    })?;
    let value = |row: &Value| {
        id_text(&row[attribute])
            .or_else(|| id_text(attribute.split('.').fold(row, |object, name| &object[name])))
    };
    let mut seen = BTreeSet::new();
    // A row without the attribute still takes a rank.
    let ids = rows
        .iter()
        .map(|row| comparable_id(value(row).unwrap_or_default()));
    Ok(ids.filter(|id| seen.insert(id.clone())).collect())
}
