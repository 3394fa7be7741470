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
#[doc(hidden)]
pub use elacsym_api::EmbeddedService;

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
    /// Offer a server, a bucket or a folder of documents to an assistant, by MCP on standard input and output
    Mcp(mcp_args::McpArgs),
    /// Import files into a namespace: NDJSON, JSON, CSV, TSV, spreadsheets, Parquet, Arrow, .npy, .fvecs, and documents such as PDF, Word, HTML, Markdown and source code
    Import(Box<import::ImportCommand>),
    /// Keep namespaces equal to tables of PostgreSQL: copy them, and then apply each transaction
    #[cfg(feature = "postgres")]
    Follow(Box<follow::FollowCommand>),
    /// Keep namespaces equal to tables of PostgreSQL; needs the Cargo feature `postgres`
    #[cfg(not(feature = "postgres"))]
    Follow {
        #[arg(trailing_var_arg = true, allow_hyphen_values = true, hide = true)]
        _arguments: Vec<OsString>,
    },
    /// Export a namespace to a file: NDJSON, CSV or Parquet
    Export(export::ExportCommand),
    /// Search a namespace, and print its rows as JSON or excerpts of its files
    #[command(alias = "search")]
    Query(query::QueryArgs),
    /// Measure how well searches answer judged questions: nDCG, recall and MRR
    Evaluate(evaluate::EvaluateCommand),
    /// List, describe, branch, delete and undelete namespaces
    Ns(namespaces::NsArgs),
    /// Set, list and delete aliases: names that stand for a namespace
    Alias(aliases::AliasArgs),
    /// Create, list, delete and restore snapshots
    Snapshot(history::SnapshotArgs),
    /// Create, list, verify and delete backups
    Backup(history::BackupArgs),
    /// Restore a backup
    Restore(history::RestoreArgs),
    /// Manage API keys, quotas and statuses, and print usage and the audit log
    Admin(Box<admin::AdminArgs>),
    /// Show a server's requests, latency, cache, store and busiest namespaces, live
    Top(top::TopArgs),
    /// Print a stored object as JSON, or list keys (read-only)
    Inspect(InspectArgs),
    /// Verify every stored object and report damaged, missing and orphaned ones (read-only without --repair)
    Fsck(FsckArgs),
    /// Do the flushes, merges, index builds, erasures, backups and garbage collection that are due in a bucket, and exit
    Maintain(maintain::MaintainArgs),
    /// Delete unreferenced objects and the data of deleted namespaces
    Gc(GcArgs),
    /// Validate the settings, run the store's conformance checks and remove files left by crashes
    Doctor(DoctorArgs),
    /// Check whether the configured server is ready; exits with 0 if so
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
    /// Any other setting, such as --set log.level=debug; may be repeated
    #[arg(long = "set", value_name = "SECTION.KEY=VALUE")]
    set: Vec<String>,
}

#[derive(Debug, Args)]
struct InspectArgs {
    #[command(flatten)]
    settings: SettingsArgs,
    /// Object key, such as ns/ID/wal/000000000000/000, or a prefix ending in / to list
    key: String,
}

#[derive(Debug, Args)]
struct FsckArgs {
    #[command(flatten)]
    settings: SettingsArgs,
    /// Rebuild damaged index files, rewrite damaged copies, remove stale quarantine markers and have missing vectors made; report objects that must be
    /// restored from a backup
    #[arg(long)]
    repair: bool,
    /// With --repair: discard unreadable log entries and their documents to bring their namespaces back online
    #[arg(long, requires = "repair")]
    accept_loss: bool,
    /// Also print each namespace's document count and a checksum that is stable across flushes and merges
    #[arg(long)]
    sum: bool,
    /// Also have the models embed every text again, and report vectors that differ; with --repair, replace them. Providers charge
    /// for this
    #[arg(long)]
    compare_vectors: bool,
    /// Namespace to check [default: all]
    namespace: Option<String>,
}

#[derive(Debug, Args)]
struct GcArgs {
    #[command(flatten)]
    settings: SettingsArgs,
    /// Print the keys that would be deleted; delete nothing
    #[arg(long)]
    dry_run: bool,
    /// Namespace to garbage-collect [default: all, including deleted ones]
    namespace: Option<String>,
}

#[derive(Debug, Args)]
struct DoctorArgs {
    #[command(flatten)]
    settings: SettingsArgs,
    /// Also race writers, take a namespace through its life and measure latencies and requests, all under a scratch prefix that is
    /// removed. Prints a report without keys, bucket or endpoint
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
