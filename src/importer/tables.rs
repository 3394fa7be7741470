//! Loads files of rows, one after the other.

use std::cell::Cell;

use elacsym_api::files::schema_file::ENCRYPTION_KEY;
use elacsym_api::import::{Findings, ImportOptions, Survey};
use elacsym_api::wire::parameters::Parameters;
use elacsym_client::Namespace;
use elacsym_client::retry::Retries;
use serde_json::Value;

use super::attempt::Attempt;
use super::context::Context;
use super::destination::Destination;
use super::events::{Event, FileReport};
use super::input::Input;
use super::listing::partition_values;
use super::load_options::LoadOptions;
use super::transfer::{Failure, Transfer};
use crate::error::{Code, Result};
use crate::types::lock::Mutex;

/// The counts of a response that add up to the rows of its file.
const ROW_COUNTS: [&str; 4] = [
    "rows_upserted",
    "rows_repeated",
    "rows_replaced",
    "rows_failed",
];

/// Errors: stops at the first file that fails; earlier files stay imported.
pub(super) async fn import_all(
    context: Context<'_>,
    destination: &Destination<'_>,
    inputs: &[Input],
    is_new_namespace: bool,
    has_texts: bool,
) -> Result<()> {
    let args = context.args;
    let options = destination.load_options(args);
    let namespace = context.client.namespace(destination.name);
    let all_findings = tokio::task::block_in_place(|| survey(inputs, options))?;
    let partitions = partition_values(&Vec::from_iter(
        inputs.iter().map(|input| input.found_path.as_str()),
    ));
    if let Some(input) = inputs.first()
        && let Some(schema) = options.declarations(Some(input))?
        && let Some(key) = schema
            .get(ENCRYPTION_KEY)
            .and_then(|encryption| encryption["key_name"].as_str())
    {
        context.note(&format!(
            "the schema requires the encryption key `{key}`; for another key or none, give `{ENCRYPTION_KEY}` in --schema"
        ));
    }
    let is_creating = is_new_namespace && !args.dry_run;
    if is_creating
        && let Some(input) = inputs.first()
        && let Some(body) = options.creation(input)?
    {
        namespace.write(&body).await?;
    }
    let mut n_rows = 0;
    let mut n_written = 0;
    let files = inputs.iter().zip(all_findings).zip(partitions);
    for (position, ((input, (findings, own_encoding)), partition)) in files.enumerate() {
        // Where a column is named twice, the user's parameter comes later and wins.
        let mut parameters = findings.parameters;
        parameters.extend(options.parameters(Some(input))?);
        parameters.extend(own_encoding.map(|encoding| ("encoding", encoding.to_owned())));
        let required_columns = options.required_columns(position, inputs.len(), has_texts);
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
            args.tables.number_rows || matches!(input.format.as_str(), "npy" | "fvecs");
        if n_rows > 0 && has_numbered_rows {
            parameters.push(("row_offset", n_rows.to_string()));
        }
        if n_rows > 0 && is_new_namespace && args.tables.long_text.is_none() {
            parameters.push(("long_text", "unfilter".to_owned()));
        }
        let (mut response, is_resumed) = import_file(
            context,
            &namespace,
            input,
            &parameters.into_iter().collect(),
        )
        .await?;
        if let Some(notes) = response["notes"].as_array_mut() {
            notes.extend(findings.notes.into_iter().map(Value::from));
            notes.extend(
                own_encoding.map(|encoding| format!("the text was read as {encoding}").into()),
            );
        }
        context.observer.tell(Event::FileLoaded(&FileReport {
            label: &input.label,
            name: destination.name,
            reply: &response,
            is_resumed,
        }));
        n_rows += ROW_COUNTS
            .iter()
            .filter_map(|count| response[count].as_u64())
            .sum::<u64>();
        n_written += response["rows_upserted"].as_u64().unwrap_or_default();
    }
    // The server sees repeated ids only within a batch. The rows are stored by now, so a failed count must not fail the command.
    if is_creating && let Ok(stats) = namespace.stats().await {
        let counts =
            ["rows", "expired_rows", "soft_deleted_rows"].map(|count| stats[count].as_u64());
        let n_documents: u64 = counts.into_iter().flatten().sum();
        if n_written > n_documents {
            context.observer.tell(Event::RowsReplaced {
                name: destination.name,
                n_documents,
                n_replaced: n_written - n_documents,
            });
        }
    }
    Ok(())
}

/// Reads the tables whole, before anything is written. A file among several may have an encoding of its own. Blocks.
fn survey(
    inputs: &[Input],
    options: LoadOptions<'_>,
) -> Result<Vec<(Findings, Option<&'static str>)>> {
    let mut survey = Survey::default();
    let mut own_encodings = Vec::new();
    for input in inputs {
        if !input.location.can_be_read_twice() {
            survey.skip();
            own_encodings.push(None);
            continue;
        }
        // An error of opening names the file already.
        let cannot_open = Cell::new(false);
        let open = || {
            input
                .location
                .open_blocking()
                .inspect_err(|_| cannot_open.set(true))
        };
        let options = ImportOptions::parse(&options.parameters(Some(input))?.into_iter().collect());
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
        outcome.map_err(|error| {
            if cannot_open.get() {
                error
            } else {
                error.within(&format!("`{}`", input.label))
            }
        })?;
    }
    Ok(survey.finish().into_iter().zip(own_encodings).collect())
}

/// Sends one file. Returns the response, and whether it resumed an earlier run.
async fn import_file(
    context: Context<'_>,
    namespace: &Namespace,
    input: &Input,
    parameters: &Parameters,
) -> Result<(Value, bool)> {
    let label = &input.label;
    let content = input.location.open().await?;
    let version = if context.args.dry_run {
        None
    } else {
        content.version.as_ref()
    };
    let mut attempt = version.map(|version| {
        Attempt::begin(&format!(
            "{} {} {version}",
            namespace.name(),
            namespace.load_path(parameters.pairs())
        ))
    });
    let transfer = Transfer {
        context,
        namespace,
        parameters,
        input,
        is_repeatable: content.version.is_some(),
        content: Mutex::new(Some(content)),
    };
    let mut retries = Retries::for_outage();
    let mut outcome = transfer.send(attempt.as_ref(), &mut retries).await;
    if matches!(&outcome, Err(Failure::Request(error)) if error.code() == Code::IdempotencyKeyReused)
        && let Some(interrupted_attempt) = attempt.take_if(|attempt| attempt.is_resumed)
    {
        context.note(&format!(
            "the interrupted import of {label} may have been taken back; loading all rows"
        ));
        attempt = Some(interrupted_attempt.restart());
        outcome = transfer.send(attempt.as_ref(), &mut retries).await;
    }
    let response = outcome.map_err(|failure| match failure {
        Failure::Reopen(error) => error,
        Failure::Request(error) => error.within(&format!("`{label}`")),
    })?;
    let is_resumed = attempt.as_ref().is_some_and(|attempt| attempt.is_resumed);
    attempt.into_iter().for_each(Attempt::finish);
    Ok((response, is_resumed))
}
