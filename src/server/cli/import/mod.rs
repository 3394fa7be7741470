//! `elacsym import`: loads files into a namespace, as one load.
//!
//! Owns: the files, their order, retries and resuming. Must not know: what is in a table. Read `import_all` first, `walk.rs` for
//! folders and patterns, and `texts.rs` for the documents that are cut into chunks.

mod arguments;
mod attempt;
mod attributes;
#[cfg(feature = "qdrant")]
mod collection;
mod destination;
mod flags;
mod git;
mod input;
mod listing;
mod location;
mod path_text;
mod report;
mod rules;
mod sources;
mod summary;
mod text_files;
mod texts;
mod transfer;
mod vectors;
mod versions;
mod walk;
mod watch;
mod writer;

use backon::BackoffBuilder;
use elacsym_api::import::{Findings, ImportOptions, Survey};
use elacsym_api::wire::parameters::Parameters;
use elacsym_client::retry::BACKOFF;
use elacsym_client::{Client, Namespace};
use serde_json::Value;

pub(super) use self::arguments::ImportArgs;
use self::attempt::Attempt;
use self::destination::{Destination, stored_schema};
use self::input::Input;
use self::listing::{is_description, partition_values};
use self::text_files::TextFiles;
use self::texts::Importer;
use self::transfer::{Failure, Transfer};
pub(super) use self::watch::follow;
use super::target::with_client;
use crate::error::{Code, Result};
use crate::types::NamespaceName;
use crate::types::lock::Mutex;

/// The counts of a response that add up to the rows of its file.
const ROW_COUNTS: [&str; 4] = [
    "rows_upserted",
    "rows_repeated",
    "rows_replaced",
    "rows_failed",
];

/// Imports files in order. Errors: stops at the first file that fails; earlier files stay imported.
pub(super) fn import(args: &ImportArgs) -> Result<()> {
    let (name, files) = args.namespace_and_files()?;
    flags::check_format(args)?;
    #[cfg(feature = "qdrant")]
    if let Some(source) = collection::Source::find(files, args)? {
        return with_client(&args.target, async |client| {
            collection::copy(&source, client, &name, args).await
        });
    }
    with_client(&args.target, async |client| {
        if args.watch || args.git {
            return follow(client, args, &|outcome| match outcome {
                Ok(line) => println!("{line}"),
                Err(error) => eprintln!("elacsym: {}", flags::in_message(&error.chain())),
            })
            .await;
        }
        let (text_files, tables) = tokio::task::block_in_place(|| TextFiles::find(files, args))?;
        let mut importer = Importer::new(client, args)?;
        text_files
            .notes
            .iter()
            .for_each(|note| importer.notes.tell(note));
        let mut inputs = Vec::new();
        for table in tables {
            inputs.extend(input::find(table, args.format.as_deref(), args.follow_links).await?);
        }
        // A shell expands `data/*` to the descriptions too.
        let describes = |input: &Input| {
            is_description(input.label.rsplit(['/', '\\']).next().unwrap_or_default())
        };
        if !inputs.iter().all(describes) {
            inputs.retain(|input| !describes(input));
        }
        let has_texts = text_files.is_requested();
        flags::check_effects(args, &inputs, has_texts)?;
        let schema = match stored_schema(client, &name).await {
            // A load has retries of its own. Documents need the schema to replace their chunks.
            Err(_) if !has_texts => Some(Value::Null),
            schema => schema?,
        };
        let mut args = args.clone();
        let stored_schema = schema.as_ref().unwrap_or(&Value::Null);
        args.declare_embedding(stored_schema);
        flags::check_column_types(&args, stored_schema)?;
        if has_texts {
            if let Ok(Some(target)) = client.alias_target(&name).await {
                importer.notes.tell(&format!("`{name}` is an alias of `{target}`; if that is the namespace of a git branch, add --git"));
            }
            let destination = Destination {
                name: &name,
                stored_schema,
                relatives: &[],
            };
            let summary = importer
                .run(&text_files, &destination, &|| true)
                .await?;
            println!("{}", summary.line(&name, &args));
            summary.failure.map_or(Ok(()), Err)?;
        }
        let is_new_namespace = schema.is_none() && !has_texts;
        import_all(client, &name, &inputs, &args, is_new_namespace, has_texts).await
    })
    .map_err(flags::in_error)
}

async fn import_all(
    client: &Client,
    name: &NamespaceName,
    inputs: &[Input],
    args: &ImportArgs,
    is_new_namespace: bool,
    has_texts: bool,
) -> Result<()> {
    let namespace = client.namespace(name);
    let all_findings = tokio::task::block_in_place(|| survey(inputs, args))?;
    let partitions = partition_values(&Vec::from_iter(
        inputs.iter().map(|input| input.found_path.as_str()),
    ));
    let is_creating = is_new_namespace && !args.dry_run;
    if let Some(input) = inputs.first().filter(|_| is_creating)
        && let Some(body) = args.creation(input)?
    {
        namespace.write(&body).await?;
    }
    let (mut n_rows, mut n_written) = (0, 0);
    let files = inputs.iter().zip(all_findings).zip(partitions);
    for (position, ((input, (findings, own_encoding)), partition)) in files.enumerate() {
        // Where a column is named twice, the user's parameter comes later and wins.
        let mut parameters = findings.parameters;
        parameters.extend(args.parameters(Some(input))?);
        parameters.extend(own_encoding.map(|encoding| ("encoding", encoding.to_owned())));
        let required_columns = args.required_columns(position, inputs.len(), has_texts);
        parameters.extend(
            required_columns
                .into_iter()
                .map(|column| ("require", column)),
        );
        parameters.extend(
            partition
                .into_iter()
                .map(|(name, value)| ("set", format!("{name}={value}"))),
        );
        let has_numbered_rows =
            args.number_rows || matches!(input.format.as_str(), "npy" | "fvecs");
        if n_rows > 0 && has_numbered_rows {
            parameters.push(("row_offset", n_rows.to_string()));
        }
        if n_rows > 0 && is_new_namespace && args.long_text.is_none() {
            parameters.push(("long_text", "unfilter".to_owned()));
        }
        let (mut response, is_resumed) =
            import_file(&namespace, input, &parameters.into_iter().collect(), args).await?;
        if let Some(notes) = response["notes"].as_array_mut() {
            notes.extend(findings.notes.into_iter().map(Value::from));
            notes.extend(
                own_encoding.map(|encoding| format!("the text was read as {encoding}").into()),
            );
        }
        report::print(&input.label, name, &response, (args, is_resumed));
        n_rows += ROW_COUNTS
            .iter()
            .filter_map(|count| response[count].as_u64())
            .sum::<u64>();
        n_written += response["rows_upserted"].as_u64().unwrap_or_default();
    }
    // The server sees repeated ids only within a batch. The rows are stored by now, so a failed count must not fail the command.
    if is_creating
        && !args.json
        && let Ok(stats) = namespace.stats().await
    {
        report::print_replaced(name, n_written, &stats);
    }
    Ok(())
}

/// Reads the tables whole, before anything is written. A file among several may have an encoding of its own. Blocks.
fn survey(inputs: &[Input], args: &ImportArgs) -> Result<Vec<(Findings, Option<&'static str>)>> {
    let (mut survey, mut own_encodings) = (Survey::default(), Vec::new());
    for input in inputs {
        if !input.location.can_be_read_twice() {
            survey.skip();
            own_encodings.push(None);
            continue;
        }
        let open = || input.location.open_blocking();
        let options = ImportOptions::parse(&args.parameters(Some(input))?.into_iter().collect());
        let outcome = options.and_then(|mut options| {
            let mut own_encoding = None;
            if inputs.len() > 1 {
                own_encoding = Survey::own_encoding(&options, input.compression, open)?;
            }
            if let Some(encoding) = own_encoding {
                options = options.encoding(encoding);
            }
            own_encodings.push(own_encoding);
            survey.add(&options, input.compression, open)
        });
        let label = format!("`{}`", input.label);
        outcome.map_err(|error| {
            if error.message().starts_with(&label) {
                error
            } else {
                error.within(&label)
            }
        })?;
    }
    Ok(survey.finish().into_iter().zip(own_encodings).collect())
}

/// Sends one file. Returns the response, and whether it resumed an earlier run.
async fn import_file(
    namespace: &Namespace,
    input: &Input,
    parameters: &Parameters,
    args: &ImportArgs,
) -> Result<(Value, bool)> {
    let (label, content) = (&input.label, input.location.open().await?);
    let version = content.version.as_ref().filter(|_| !args.dry_run);
    let mut attempt = version.map(|version| {
        Attempt::begin(&format!(
            "{} {} {version}",
            namespace.name(),
            namespace.load_path(parameters.pairs())
        ))
    });
    let transfer = Transfer {
        namespace,
        parameters,
        input,
        is_repeatable: content.version.is_some(),
        content: Mutex::new(Some(content)),
    };
    let mut backoff = BACKOFF.build();
    let mut outcome = transfer.send(attempt.as_ref(), &mut backoff).await;
    if matches!(&outcome, Err(Failure::Request(error)) if error.code() == Code::IdempotencyKeyReused)
        && let Some(interrupted_attempt) = attempt.take_if(|attempt| attempt.is_resumed)
    {
        eprintln!(
            "elacsym: the interrupted import of {label} may have been taken back; loading all rows"
        );
        attempt = Some(interrupted_attempt.restart());
        outcome = transfer.send(attempt.as_ref(), &mut backoff).await;
    }
    let response = outcome.map_err(|failure| match failure {
        Failure::Reopen(error) => error,
        Failure::Request(error) => error.within(&format!("`{label}`")),
    })?;
    let is_resumed = attempt.as_ref().is_some_and(|attempt| attempt.is_resumed);
    attempt.into_iter().for_each(Attempt::finish);
    Ok((response, is_resumed))
}
