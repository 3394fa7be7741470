//! The command line: wires everything, owns no logic.
//!
//! Read `serve.rs` first.

// First, so that its macros are in scope in all commands.
#[macro_use]
mod output;

mod admin;
mod aliases;
mod arguments;
mod child;
mod demo;
mod doctor;
mod evaluate;
mod excerpts;
mod export;
#[cfg(feature = "postgres")]
mod follow;
mod format_level;
mod fsck;
mod gc;
mod health;
mod history;
mod import;
mod inspect;
mod maintain;
#[cfg(feature = "mcp")]
mod mcp;
mod mcp_args;
#[cfg(feature = "mcp")]
mod mcp_folder;
mod namespaces;
mod query;
#[cfg(test)]
mod reference;
mod retention;
mod serve;
mod serve_args;
mod startup;
mod target;
mod top;

use std::ffi::OsString;
use std::path::PathBuf;
use std::process::ExitCode;

use clap::{Args, CommandFactory, Parser, Subcommand};

use crate::config::{self, Settings};
use crate::error::{Code, Error, Result};

#[doc(hidden)]
pub use self::child::{READ_COMMAND, set_program};

/// A search engine whose only shared state is an object store.
#[derive(Debug, Parser)]
#[command(name = "elacsym", version, about, propagate_version = true)]
#[command(
    after_help = "Commands take their namespace as the first argument, or as --namespace NAME (-n)."
)]
struct Cli {
    #[command(subcommand)]
    command: Command,
}

#[derive(Debug, Subcommand)]
enum Command {
    /// Serve the HTTP and gRPC APIs over a bucket or a local directory
    Serve(serve_args::ServeArgs),
    /// Let an AI assistant search a server, a bucket or a folder, over MCP on standard input and output
    Mcp(mcp_args::McpArgs),
    /// Import data files (such as JSON, CSV or Parquet) or documents (such as PDF or Word) into a namespace
    Import(Box<import::ImportCommand>),
    /// Copy PostgreSQL tables into namespaces, and keep applying their changes
    #[cfg(feature = "postgres")]
    Follow(Box<follow::FollowCommand>),
    /// Copy PostgreSQL tables into namespaces; needs the Cargo feature `postgres`
    #[cfg(not(feature = "postgres"))]
    Follow {
        #[arg(trailing_var_arg = true, allow_hyphen_values = true, hide = true)]
        _arguments: Vec<OsString>,
    },
    /// Export a namespace to a file: NDJSON, CSV or Parquet
    Export(export::ExportCommand),
    /// Search a namespace, and print the results as JSON or as text excerpts
    #[command(alias = "search")]
    Query(query::QueryArgs),
    /// Measure search quality (nDCG, recall and MRR) against relevance judgments
    Evaluate(evaluate::EvaluateCommand),
    /// List, describe, branch, delete and undelete namespaces
    Ns(namespaces::NsArgs),
    /// Set, list and delete aliases, which are alternative names for namespaces
    Alias(aliases::AliasArgs),
    /// Create, list, delete and restore snapshots
    Snapshot(history::SnapshotArgs),
    /// Create, list, verify and delete backups
    Backup(history::BackupArgs),
    /// Restore a namespace from a backup
    Restore(history::RestoreArgs),
    /// Manage API keys, quotas and statuses, and print usage and the audit log
    Admin(Box<admin::AdminArgs>),
    /// Show a live view of a server's requests, latency, cache, object store and busiest namespaces
    Top(top::TopArgs),
    /// Print an object of the bucket as JSON, or list object keys (read-only)
    Inspect(InspectArgs),
    /// Check the bucket for damaged, missing and orphaned objects (read-only without --repair)
    Fsck(FsckArgs),
    /// Run the flushes, compactions, index builds, erasures, backups and garbage collection that are due, and exit
    Maintain(maintain::MaintainArgs),
    /// Collect garbage: delete unreferenced objects and the data of deleted namespaces
    Gc(GcArgs),
    /// Print or change how long the bucket keeps history and deleted namespaces
    Retention(retention::RetentionArgs),
    /// Print or raise the format level of the bucket, which decides the versions that can open it
    FormatLevel(format_level::FormatLevelArgs),
    /// Validate the settings, test that the object store is suitable, and remove files left by crashes
    Doctor(DoctorArgs),
    /// Exit with status 0 if the server that the settings describe is ready
    Health(SettingsArgs),
    #[command(name = READ_COMMAND, hide = true)]
    ReadDocument(child::ChildArgs),
}

/// Sources of settings, by precedence: defaults < file < environment `ELACSYM_SECTION__KEY` < flags.
#[derive(Debug, Clone, Args)]
struct SettingsArgs {
    /// Bucket URL or directory: file:///DIR, s3://BUCKET/PREFIX, gs://, az://, memory:// [default: ./elacsym-data]
    #[arg(long, value_name = "URL")]
    storage_url: Option<String>,
    /// Settings file [default: config/elacsym.toml, if it exists]
    #[arg(long, value_name = "PATH")]
    config: Option<PathBuf>,
    /// Override any setting, such as --set log.level=debug; may be repeated
    #[arg(long = "set", value_name = "SECTION.KEY=VALUE")]
    set: Vec<String>,
}

#[derive(Debug, Args)]
struct InspectArgs {
    #[command(flatten)]
    settings: SettingsArgs,
    /// Object key to print, such as ns/ID/wal/000000000000/000, or a prefix ending in / whose keys are listed
    key: String,
}

#[derive(Debug, Args)]
struct FsckArgs {
    #[command(flatten)]
    settings: SettingsArgs,
    /// Rebuild damaged index files, rewrite damaged copies, remove stale quarantine markers and have missing embeddings computed. Objects
    /// that must be restored from a backup are reported
    #[arg(long)]
    repair: bool,
    /// With --repair: discard unreadable entries of the write-ahead log, so that their namespaces work again. The writes in those entries
    /// are lost
    #[arg(long, requires = "repair")]
    accept_loss: bool,
    /// Also print each namespace's document count, and a checksum of its documents that flushes and compactions do not change
    #[arg(long)]
    sum: bool,
    /// Also embed every text again, and report stored vectors that differ from the result. With --repair, replace those vectors. Model
    /// providers charge for these calls
    #[arg(long)]
    compare_vectors: bool,
    /// Namespace to check [default: all]
    namespace: Option<String>,
}

#[derive(Debug, Args)]
struct GcArgs {
    #[command(flatten)]
    settings: SettingsArgs,
    /// Print the keys of the objects that would be deleted, and delete nothing
    #[arg(long)]
    dry_run: bool,
    /// Namespace to garbage-collect [default: all, including deleted ones]
    namespace: Option<String>,
}

#[derive(Debug, Args)]
struct DoctorArgs {
    #[command(flatten)]
    settings: SettingsArgs,
    /// Also test concurrent writers and the whole life cycle of a namespace, and measure latencies and request counts. The tests use a
    /// temporary prefix that is removed afterwards. The report contains no credentials, bucket name or endpoint
    #[arg(long)]
    thorough: bool,
}

impl SettingsArgs {
    /// Whether any of these flags was passed.
    fn is_any_set(&self) -> bool {
        self.storage_url.is_some() || self.config.is_some() || !self.set.is_empty()
    }

    fn load(&self, flags: &[(&str, &Option<String>)]) -> Result<Settings> {
        let mut overrides = Vec::new();
        for setting in &self.set {
            let (key, value) = setting.split_once('=').ok_or_else(|| {
                Error::invalid(format!("--set `{setting}`: expected SECTION.KEY=VALUE"))
            })?;
            overrides.push((key.to_owned(), value.to_owned()));
        }
        let common_flags = [("storage.url", &self.storage_url)];
        for (key, value) in common_flags.iter().chain(flags) {
            if let Some(value) = value {
                overrides.push(((*key).to_owned(), value.clone()));
            }
        }
        config::load(self.config.as_deref(), &overrides)
    }
}

/// The refusal of something that this build has left out.
fn missing_feature_error(subject: &str, feature: &str) -> Error {
    Error::invalid(format!(
        "{subject} is not in this build: build Elacsym with the Cargo feature `{feature}`"
    ))
}

/// Runs the CLI. Exit codes: 0 success, 1 failure, 2 invalid usage or settings.
pub fn run() -> ExitCode {
    ExitCode::from(run_with(std::env::args_os().collect()))
}

/// Like [`run`], for a command line that begins with the program's name. Help and invalid usage exit the process.
pub fn run_with(command_line: Vec<OsString>) -> u8 {
    crate::runtime::open_files::raise_limit();
    let cli = Cli::parse_from(arguments::with_positional_namespace(
        &Cli::command(),
        command_line,
    ));
    let outcome = match &cli.command {
        Command::Serve(args) => args
            .load()
            .and_then(|settings| serve::serve(settings, args.demo())),
        #[cfg(feature = "mcp")]
        Command::Mcp(args) => mcp::mcp(args),
        #[cfg(not(feature = "mcp"))]
        Command::Mcp(_) => Err(missing_feature_error("MCP", "mcp")),
        Command::Import(args) => import::import(args),
        #[cfg(feature = "postgres")]
        Command::Follow(args) => follow::follow(args),
        #[cfg(not(feature = "postgres"))]
        Command::Follow { .. } => Err(missing_feature_error("following PostgreSQL", "postgres")),
        Command::ReadDocument(args) => child::run(args),
        Command::Export(args) => export::export(args),
        Command::Query(args) => query::query(args),
        Command::Evaluate(args) => evaluate::evaluate(args),
        Command::Alias(args) => aliases::alias(args),
        Command::Ns(args) => namespaces::ns(args),
        Command::Snapshot(args) => history::snapshot(args),
        Command::Backup(args) => history::backup(args),
        Command::Restore(args) => history::restore(args),
        Command::Admin(args) => admin::admin(args),
        Command::Top(args) => top::top(args),
        Command::Inspect(args) => args
            .settings
            .load(&[])
            .and_then(|settings| inspect::inspect(&settings, &args.key)),
        Command::Fsck(args) => args.settings.load(&[]).and_then(|settings| {
            let options = fsck::FsckOptions {
                repair: args.repair,
                accept_loss: args.accept_loss,
                sum: args.sum,
                compare_vectors: args.compare_vectors,
            };
            fsck::fsck(&settings, args.namespace.as_deref(), options)
        }),
        Command::Gc(args) => args
            .settings
            .load(&[])
            .and_then(|settings| gc::gc(&settings, args.namespace.as_deref(), args.dry_run)),
        Command::Retention(args) => retention::retention(args),
        Command::FormatLevel(args) => format_level::format_level(args),
        Command::Maintain(args) => maintain::maintain(args),
        Command::Doctor(args) => args
            .settings
            .load(&[])
            .and_then(|settings| match args.thorough {
                true => doctor::examine(&settings),
                false => doctor::doctor(&settings),
            }),
        Command::Health(args) => args
            .load(&[])
            .and_then(|settings| health::health(&settings)),
    };
    match outcome.and_then(|()| output::check()) {
        Ok(()) => 0,
        Err(error) => {
            eprintln!("elacsym: {}", error.chain());
            exit_code(&error)
        }
    }
}

/// Returns 2 for invalid usage or settings, otherwise 1.
fn exit_code(error: &Error) -> u8 {
    match error.code() {
        Code::InvalidConfig
        | Code::InvalidRequest
        | Code::InvalidNamespaceName
        | Code::InvalidStoreUrl => 2,
        _ => 1,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn settings_of(url: &str) -> Settings {
        let mut settings = Settings::default();
        settings.storage.url = url.to_owned();
        settings
    }

    #[test]
    fn invalid_store_url_exits_with_code_2() {
        for url in ["ftp://bucket", "s3://", "file://relative/dir"] {
            let error = inspect::inspect(&settings_of(url), "STORE").expect_err(url);
            assert_eq!(exit_code(&error), 2, "{url}: {error}");
        }
    }

    #[test]
    fn inspect_reports_a_missing_directory_without_creating_it() {
        let dir = tempfile::tempdir().expect("a temporary directory");
        let missing_directory = dir.path().join("missing");
        let settings = settings_of(missing_directory.to_str().expect("text"));
        for key in ["STORE", "ns/"] {
            let error = inspect::inspect(&settings, key).expect_err("there is nothing");
            assert!(error.message().contains("missing"), "{error}");
            assert_eq!(exit_code(&error), 1, "{error}");
        }
        assert!(!missing_directory.exists(), "a look at a directory made it");
    }
}
