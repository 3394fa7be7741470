//! A folder of documents behind `elacsym mcp`: its import, and what an assistant is told of that.

use std::ffi::OsString;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use clap::Parser;
use elacsym_client::{Client, if_found};
use elacsym_importer::{Event, Import, Observer, Progress, Work};
use rmcp::model::{
    CallToolRequestParams, CallToolResponse, ContentBlock, ListToolsResult, PaginatedRequestParams,
    ServerConfig,
};
use rmcp::service::RequestContext;
use rmcp::{ErrorData, RoleServer, ServerHandler};
use xxhash_rust::xxh3::xxh3_64;

use super::import::{ImportCommand, Printer, own_process};
use super::mcp_args::McpArgs;
use super::target::TargetArgs;
use crate::config;
use crate::error::{Error, ErrorKind, Result};
use crate::runtime::clock::sleep_ms;
use crate::types::NamespaceName;
use crate::types::lock::Mutex;

/// The pause before a first import is tried again, milliseconds.
const RETRY_MS: u64 = 10_000;

#[derive(Parser)]
#[command(name = "elacsym mcp FOLDER --")]
struct ImportLine {
    #[command(flatten)]
    command: ImportCommand,
}

/// A folder and its namespace.
pub(super) struct Folder {
    command: ImportCommand,
    printer: Printer,
    /// The folder above, from which the sources start, wherever the client has started the command.
    root: PathBuf,
    name: NamespaceName,
    forbids_model: bool,
    instructions: String,
    status: Arc<Mutex<Status>>,
}

/// The work that results must warn of.
#[derive(Debug, Default)]
struct Status {
    /// Whether the first pass has ended.
    is_imported: bool,
    failure: Option<String>,
    files: Option<Count>,
    vectors: Option<Count>,
}

#[derive(Debug, Clone, Copy)]
struct Count {
    n_done: u64,
    n_total: u64,
}

type CountField = fn(&mut Status) -> &mut Option<Count>;

/// Keeps one count of a status.
struct Counter {
    status: Arc<Mutex<Status>>,
    count: CountField,
}

impl Status {
    fn warning(&self) -> Option<String> {
        if let Some(cause) = &self.failure {
            return Some(format!(
                "The import of the folder has failed. Tell the user: {cause}"
            ));
        }
        let files = self.files.filter(|files| files.n_total > 0);
        if !self.is_imported || files.is_some() {
            let counts =
                files.map(|Count { n_done, n_total }| format!(" ({n_done} of {n_total} files)"));
            return Some(format!(
                "The folder is still being imported{}, so documents may be missing. Repeat the call later for all of them.",
                counts.unwrap_or_default()
            ));
        }
        let Count { n_done, n_total } = self.vectors?;
        Some(format!(
            "All documents are found by their words, but only {n_done} of {n_total} chunks by their meaning so far. Repeat the call later for all of them."
        ))
    }
}

impl Progress for Counter {
    fn update(&self, n_units: u64, _: u64) {
        if let Some(count) = (self.count)(&mut self.status.lock()) {
            count.n_done = n_units;
        }
    }

    fn end(&self) {
        *(self.count)(&mut self.status.lock()) = None;
    }
}

/// The tools, with what there is to say of a folder.
pub(super) struct FolderTools<H> {
    tools: H,
    instructions: String,
    status: Arc<Mutex<Status>>,
}

impl Folder {
    /// Chooses the namespace, and the store unless `target` has one. Errors: `InvalidRequest`.
    pub(super) fn new(folder: &Path, args: &McpArgs, target: &mut TargetArgs) -> Result<Self> {
        // An assistant's settings pass through no shell.
        let home = folder
            .strip_prefix("~")
            .ok()
            .and_then(|rest| Some(std::env::home_dir()?.join(rest)));
        let path = home
            .as_deref()
            .unwrap_or(folder)
            .canonicalize()
            .ok()
            .filter(|path| path.is_dir());
        let path = path.ok_or_else(|| {
            Error::invalid(format!(
                "expected a folder, found none at `{}`",
                folder.display()
            ))
        })?;
        let own_name = path.file_name().unwrap_or_default().to_string_lossy();
        let own_name = own_name.replace(
            |letter: char| !letter.is_ascii_alphanumeric() && letter != '_',
            "-",
        );
        let own_name = Some(own_name.trim_matches('-'))
            .filter(|name| !name.is_empty())
            .unwrap_or("documents");
        let name = NamespaceName::parse(
            &args
                .namespace
                .clone()
                .unwrap_or_else(|| format!("{own_name:.64}")),
        )?;
        target.default_to(|| {
            let cache = config::cache_folder(&Vec::from_iter(config::load::environment()))
                .ok_or_else(|| {
                    Error::invalid("the user has no cache folder: pass --storage-url")
                })?;
            let digest = xxh3_64(path.as_os_str().as_encoded_bytes());
            Ok(cache
                .join(format!("folders/{own_name:.64}-{digest:016x}"))
                .to_string_lossy()
                .into_owned())
        })?;
        let embedding = ["--embed", "text"].into_iter().filter(|_| !args.no_embed);
        let options = ["", "--watch", "--namespace", name.as_str()]
            .into_iter()
            .chain(embedding);
        let options = options
            .chain(args.import_options.iter().map(String::as_str))
            .map(OsString::from);
        let line = ImportLine::try_parse_from(options.chain([path.clone().into()]));
        let line = line.map_err(|error| Error::invalid(error.to_string().trim().to_owned()))?;
        Ok(Self {
            printer: Printer::new(&line.command),
            command: line.command,
            instructions: format!(
                " The namespace `{name}` has the documents of the folder {}, in chunks that name their file and their page or line.",
                path.display()
            ),
            root: path.parent().unwrap_or(&path).to_owned(),
            status: Arc::default(),
            name,
            forbids_model: args.no_embed,
        })
    }

    /// Refuses `--no-embed` for an index that has a model, which would get the texts all the same. Errors: also those of the server.
    pub(super) async fn check_model(&self, client: &Client) -> Result<()> {
        if !self.forbids_model {
            return Ok(());
        }
        let schema = if_found(client.namespace(&self.name).schema().await)?.unwrap_or_default();
        let mut attributes = schema.as_object().into_iter().flatten();
        if attributes.all(|(_, attribute)| attribute["embed"].is_null()) {
            return Ok(());
        }
        Err(Error::invalid(format!(
            "--no-embed: the index `{}` already embeds its texts with a model: choose a new index with --namespace, or leave the flag out",
            self.name
        )))
    }

    pub(super) fn tools<H>(&self, tools: H) -> FolderTools<H> {
        FolderTools {
            tools,
            instructions: self.instructions.clone(),
            status: Arc::clone(&self.status),
        }
    }

    /// Keeps the namespace up to date, and never ends.
    pub(super) async fn follow(&self, client: &Client) {
        let process = own_process();
        let import = async || {
            Import::new(&self.command.args)?
                .with_root(&self.root)
                .run(client, &process, self)
                .await
        };
        while let Err(error) = import().await {
            self.tell(Event::PassFailed(&error));
            if error.kind() == ErrorKind::InvalidRequest {
                break;
            }
            sleep_ms(RETRY_MS).await;
        }
        std::future::pending().await
    }
}

impl Observer for Folder {
    fn tell(&self, event: Event<'_>) {
        match event {
            Event::PassEnded(name, summary) => {
                // Standard output belongs to the protocol.
                eprintln!("elacsym: {}", self.printer.summary_line(name, summary));
                let mut status = self.status.lock();
                status.is_imported = true;
                status.failure = None;
            }
            Event::PassFailed(error) => {
                self.printer.tell(event);
                self.status.lock().failure = Some(error.chain());
            }
            _ => self.printer.tell(event),
        }
    }

    fn begin(&self, work: Work<'_>) -> Option<Arc<dyn Progress>> {
        let (n_total, count): (u64, CountField) = match work {
            Work::Documents(n_files) => (n_files, |status| &mut status.files),
            Work::Vectors(n_chunks) => (n_chunks, |status| &mut status.vectors),
            Work::File(..) | Work::Points(_) => return None,
        };
        *count(&mut self.status.lock()) = Some(Count { n_done: 0, n_total });
        Some(Arc::new(Counter {
            status: Arc::clone(&self.status),
            count,
        }))
    }
}

impl<H: ServerHandler> ServerHandler for FolderTools<H> {
    fn get_info(&self) -> ServerConfig {
        let mut info = self.tools.get_info();
        info.instructions
            .get_or_insert_default()
            .push_str(&self.instructions);
        info
    }

    async fn list_tools(
        &self,
        request: Option<PaginatedRequestParams>,
        context: RequestContext<RoleServer>,
    ) -> Result<ListToolsResult, ErrorData> {
        self.tools.list_tools(request, context).await
    }

    async fn call_tool(
        &self,
        request: CallToolRequestParams,
        context: RequestContext<RoleServer>,
    ) -> Result<CallToolResponse, ErrorData> {
        let warning = self.status.lock().warning();
        let mut response = self.tools.call_tool(request, context).await?;
        if let (CallToolResponse::Complete(result), Some(warning)) = (&mut response, warning) {
            if let Some(fields) = result
                .structured_content
                .as_mut()
                .and_then(|content| content.as_object_mut())
            {
                fields.insert("warning".to_owned(), warning.as_str().into());
            }
            result.content.push(ContentBlock::text(warning));
        }
        Ok(response)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn warning_counts_the_files_then_the_vectors_and_ends_with_both() {
        let count = |n_done, n_total| Some(Count { n_done, n_total });
        let mut status = Status::default();
        assert!(status.warning().unwrap().contains("being imported, so"));
        status.files = count(3, 20);
        assert!(status.warning().unwrap().contains("(3 of 20 files)"));
        status.is_imported = true;
        status.files = count(0, 0);
        status.vectors = count(64, 420);
        assert!(status.warning().unwrap().contains("64 of 420 chunks"));
        status.vectors = None;
        assert_eq!(status.warning(), None);
    }
}
