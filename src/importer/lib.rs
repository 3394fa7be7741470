//! Imports files, folders and collections into a namespace of Elacsym: the command `import`.
//!
//! Owns: the files, their order, retries and resuming. Must not know: what is in a table, or how events are shown. Read `tables.rs`
//! first, `walk.rs` for folders and patterns, and `texts.rs` for the documents that are cut into chunks.

mod arguments;
mod attempt;
mod attributes;
mod backfill;
mod collection;
mod context;
mod destination;
mod events;
mod exported_schema;
mod flags;
mod git;
mod input;
mod listing;
mod load_options;
mod location;
mod mounts;
mod notes;
mod path_text;
mod read_ahead;
mod rules;
mod sheets;
mod sources;
mod summary;
mod tables;
mod text_files;
mod texts;
mod transfer;
mod vectors;
mod versions;
mod walk;
mod watch;
mod writer;

use std::fmt;
use std::path::{Path, PathBuf};

use elacsym_client::Client;
use elacsym_documents::Sheet;
use elacsym_engine::{config, error, models, runtime, store, types};
use serde_json::Value;

pub use self::arguments::ImportArgs;
use self::backfill::Backfill;
use self::collection::Source;
use self::context::Context;
pub use self::context::Process;
use self::destination::{Destination, stored_schema};
pub use self::events::{CopyReport, Event, FileReport, Observer, Progress, Work};
use self::input::Input;
use self::listing::is_description;
pub use self::summary::Summary;
use self::text_files::TextFiles;
use self::texts::Importer;
use crate::error::Result;
use crate::types::NamespaceName;

/// An import whose namespace and sources are known.
pub struct Import<'a> {
    args: &'a ImportArgs,
    name: NamespaceName,
    files: &'a [PathBuf],
    collection: Option<Source>,
    root: Option<&'a Path>,
}

impl<'a> Import<'a> {
    /// Errors: `InvalidRequest`.
    pub fn new(args: &'a ImportArgs) -> Result<Self> {
        let (name, files) = args.namespace_and_files()?;
        flags::check_format(args)?;
        Ok(Self {
            args,
            name,
            files,
            collection: Source::find(files, args)?,
            root: None,
        })
    }

    /// Names the sources of new documents from this folder, in place of the current one.
    #[must_use]
    pub fn with_root(self, root: &'a Path) -> Self {
        Self {
            root: Some(root),
            ..self
        }
    }

    /// Whether it may wait for a backfill, which a bucket without a server has to run.
    pub fn has_model(&self) -> bool {
        self.args.embed.is_some() && !self.args.dry_run
    }

    /// Imports the files in order, and with `--watch` goes on for ever. Needs a runtime with several threads.
    ///
    /// Errors: stops at the first file that fails; earlier files stay imported.
    pub async fn run(
        &self,
        client: &Client,
        process: &Process,
        observer: &dyn Observer,
    ) -> Result<()> {
        let context = Context {
            args: self.args,
            client,
            process,
            observer,
            root: self.root,
        };
        if let Some(source) = &self.collection {
            collection::copy(context, source, &self.name).await
        } else if self.args.documents.watch || self.args.documents.git {
            watch::follow(context, &self.name, self.files).await
        } else {
            self.import_once(context).await
        }
    }

    async fn import_once(&self, context: Context<'_>) -> Result<()> {
        let Self { args, name, .. } = self;
        let (text_files, tables) =
            tokio::task::block_in_place(|| TextFiles::find(self.files, args))?;
        let mut importer = Importer::new(context)?;
        for note in &text_files.notes {
            importer.notes.tell(note);
        }
        let inputs = find_inputs(context, &tables).await?;
        let has_texts = text_files.is_requested();
        flags::check_effects(args, &inputs, has_texts)?;
        if !has_texts {
            flags::check_embedded_column(args)?;
        }
        let schema = match stored_schema(context.client, name).await {
            // A load has retries of its own. Documents need the schema to replace their chunks.
            Err(_) if !has_texts => Some(Value::Null),
            schema => schema?,
        };
        let destination = Destination {
            name,
            stored_schema: schema.as_ref().unwrap_or(&Value::Null),
            relatives: &[],
        };
        flags::check_column_types(args, destination.stored_schema)?;
        if has_texts {
            if let Ok(Some(target)) = context.client.alias_target(name).await {
                context.note(&format!("`{name}` is an alias of `{target}`; if that is the namespace of a git branch, add --git"));
            }
            let summary = importer.run(&text_files, &destination, &|| true).await?;
            context.observer.tell(Event::PassEnded(name, &summary));
            Backfill::wait(context, name).await?;
            summary.failure.map_or(Ok(()), Err)?;
        }
        let is_new_namespace = schema.is_none() && !has_texts;
        tables::import_all(context, &destination, &inputs, is_new_namespace, has_texts).await
    }
}

async fn find_inputs(context: Context<'_>, arguments: &[&Path]) -> Result<Vec<Input>> {
    let mut inputs = Vec::new();
    for argument in arguments {
        inputs.extend(input::find(context, argument).await?);
    }
    // A shell expands `data/*` to the descriptions too.
    let describes =
        |input: &Input| is_description(input.label.rsplit(['/', '\\']).next().unwrap_or_default());
    if !inputs.iter().all(describes) {
        inputs.retain(|input| !describes(input));
    }
    for input in &mut inputs {
        if Sheet::is_format(&input.format) {
            sheets::convert(context, input)?;
        }
    }
    Ok(inputs)
}

/// The addresses of files and collections may hold secrets.
impl fmt::Debug for Import<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Import")
            .field("name", &self.name)
            .finish_non_exhaustive()
    }
}
