//! `elacsym snapshot`, `backup` and `restore`. Each prints the API's response as a line of JSON.

use clap::{Args, Subcommand};
use serde_json::{Value, json};

use super::client::{Client, NamespaceCall, TargetArgs, with_client};
use crate::error::{Code, Error, ErrorKind, Result};
use crate::runtime::SystemClock;
use crate::types::id::validate_name;
use crate::types::{Clock, NamespaceName};

#[derive(Debug, Args)]
pub(super) struct SnapshotArgs {
    #[command(subcommand)]
    command: SnapshotCommand,
}

#[derive(Debug, Subcommand)]
enum SnapshotCommand {
    /// Name the current state of a namespace
    Create {
        #[command(flatten)]
        subject: Subject,
        /// Name of the snapshot [default: the time]
        name: Option<String>,
    },
    /// List the snapshots of a namespace, oldest first
    List(Subject),
    /// Delete a snapshot
    Delete {
        #[command(flatten)]
        subject: Subject,
        name: String,
    },
    /// Restore a snapshot
    Restore {
        #[command(flatten)]
        subject: Subject,
        name: String,
        #[command(flatten)]
        destination: Destination,
    },
}

#[derive(Debug, Args)]
pub(super) struct BackupArgs {
    #[command(subcommand)]
    command: BackupCommand,
}

#[derive(Debug, Subcommand)]
enum BackupCommand {
    /// Back up a namespace, copying only the files that the previous backup lacks
    Create {
        #[command(flatten)]
        subject: Subject,
        /// Name of the backup [default: the time]
        name: Option<String>,
        /// Bucket URL or directory [default: backup.url, or else the namespace's own bucket]
        #[arg(long, value_name = "URL")]
        to: Option<String>,
        /// Copy all files
        #[arg(long)]
        full: bool,
    },
    /// List the backups of a namespace, oldest first
    List(Repository),
    /// Read every file of a backup and compare its hash
    Verify {
        #[command(flatten)]
        repository: Repository,
        /// Name of the backup [default: the newest]
        name: Option<String>,
    },
    /// Delete a backup and the files that no other shares
    Delete {
        #[command(flatten)]
        repository: Repository,
        name: String,
    },
}

#[derive(Debug, Args)]
pub(super) struct RestoreArgs {
    #[command(flatten)]
    repository: Repository,
    /// Name of the backup [default: the newest]
    name: Option<String>,
    #[command(flatten)]
    destination: Destination,
}

#[derive(Debug, Args)]
struct Subject {
    #[command(flatten)]
    target: TargetArgs,
    namespace: String,
}

#[derive(Debug, Args)]
struct Repository {
    #[command(flatten)]
    subject: Subject,
    /// Bucket URL or directory of the backups [default: backup.url, or else the namespace's own bucket]
    #[arg(long, value_name = "URL")]
    from: Option<String>,
}

#[derive(Debug, Args)]
struct Destination {
    /// Restore to this new namespace instead of the original name
    #[arg(long, value_name = "NAMESPACE")]
    target: Option<String>,
    /// Replace the documents of the original namespace if it exists
    #[arg(long, conflicts_with = "target")]
    overwrite: bool,
    /// Restore although documents were erased since, which this may bring back
    #[arg(long)]
    include_erased: bool,
}

/// Runs `snapshot`. Errors: the server's error.
pub(super) fn snapshot(args: &SnapshotArgs) -> Result<()> {
    use SnapshotCommand::{Create, Delete, List, Restore};
    let (Create { subject, .. } | List(subject) | Delete { subject, .. } | Restore { subject, .. }) =
        &args.command;
    // An invalid name must fail before the bucket is opened.
    NamespaceName::parse(&subject.namespace)?;
    with_client(&subject.target, async |client| match &args.command {
        Create { name, .. } => {
            let body = json!({"name": name.clone().unwrap_or_else(timestamp_name)});
            subject
                .print_response(client, NamespaceCall::CreateSnapshot(&body))
                .await
        }
        List(_) => {
            let listing = subject.call(client, NamespaceCall::ListSnapshots).await?;
            print_items(&listing["snapshots"]);
            Ok(())
        }
        Delete { name, .. } => {
            validate_name("snapshot", name)?;
            subject
                .print_response(client, NamespaceCall::DeleteSnapshot { name })
                .await
        }
        Restore {
            name, destination, ..
        } => {
            destination.check(client, subject).await?;
            validate_name("snapshot", name)?;
            let body = &destination.body();
            subject
                .print_response(client, NamespaceCall::RestoreSnapshot { name, body })
                .await
        }
    })
}

/// Runs `backup`. Errors: the server's error.
pub(super) fn backup(args: &BackupArgs) -> Result<()> {
    use BackupCommand::{Create, Delete, List, Verify};
    let subject = match &args.command {
        Create { subject, .. } => subject,
        List(repository) | Verify { repository, .. } | Delete { repository, .. } => {
            &repository.subject
        }
    };
    with_client(&subject.target, async |client| match &args.command {
        Create { name, to, full, .. } => {
            let name = name.clone().unwrap_or_else(timestamp_name);
            let body = json!({"name": name, "destination_url": to, "full": full});
            subject
                .print_response(client, NamespaceCall::CreateBackup(&body))
                .await
        }
        List(repository) => {
            let listing = repository.list(client).await?;
            print_items(&listing["backups"]);
            check_readable(&listing, "delete them, or repair their records")
        }
        Verify { repository, name } => {
            let name = repository.resolve_name(client, name.as_deref()).await?;
            let call = NamespaceCall::VerifyBackup {
                name: &name,
                url: repository.from.as_deref(),
            };
            subject.print_response(client, call).await
        }
        Delete { repository, name } => {
            validate_name("backup", name)?;
            let url = repository.from.as_deref();
            subject
                .print_response(client, NamespaceCall::DeleteBackup { name, url })
                .await
        }
    })
}

/// Runs `restore`. Errors: the server's error.
pub(super) fn restore(args: &RestoreArgs) -> Result<()> {
    let RestoreArgs {
        repository,
        name,
        destination,
    } = args;
    let subject = &repository.subject;
    with_client(&subject.target, async |client| {
        let name = repository.resolve_name(client, name.as_deref()).await?;
        destination.check(client, subject).await?;
        let mut body = destination.body();
        body["destination_url"] = json!(repository.from);
        let call = NamespaceCall::RestoreBackup {
            name: &name,
            body: &body,
        };
        subject.print_response(client, call).await
    })
}

impl Subject {
    async fn call(&self, client: &Client, call: NamespaceCall<'_>) -> Result<Value> {
        let name = NamespaceName::parse(&self.namespace)?;
        client.call_namespace(&name, call).await
    }

    async fn print_response(&self, client: &Client, call: NamespaceCall<'_>) -> Result<()> {
        let response = self.call(client, call).await?;
        println!("{response}");
        Ok(())
    }
}

impl Repository {
    async fn list(&self, client: &Client) -> Result<Value> {
        let url = self.from.as_deref();
        self.subject
            .call(client, NamespaceCall::ListBackups { url })
            .await
    }

    /// Validates the name of a backup; without one, finds that of the newest.
    async fn resolve_name(&self, client: &Client, name: Option<&str>) -> Result<String> {
        let name = match name {
            Some(name) => name.to_owned(),
            None => {
                let listing = self.list(client).await?;
                check_readable(&listing, "the newest may be among them, so name a backup")?;
                let newest_backup = listing["backups"]
                    .as_array()
                    .and_then(|backups| backups.last()?["name"].as_str());
                let message = format!(
                    "namespace `{}` has no backups there: check the name and `--from`",
                    self.subject.namespace
                );
                newest_backup
                    .ok_or_else(|| Error::new(ErrorKind::NotFound, Code::BackupNotFound, message))?
                    .to_owned()
            }
        };
        validate_name("backup", &name)?;
        Ok(name)
    }
}

/// Fails if a listing of backups names unreadable ones.
fn check_readable(listing: &Value, advice: &str) -> Result<()> {
    match listing.get("unreadable") {
        Some(names) => Err(Error::corrupted(format!(
            "the backups {names} cannot be read: {advice}"
        ))),
        None => Ok(()),
    }
}

impl Destination {
    fn body(&self) -> Value {
        let mut body = json!({"target": self.target});
        // An older server would refuse the field.
        if self.include_erased {
            body["include_erased"] = json!(true);
        }
        body
    }

    /// Refuses to replace a namespace without `--overwrite`.
    async fn check(&self, client: &Client, subject: &Subject) -> Result<()> {
        let has_other_destination = self
            .target
            .as_ref()
            .is_some_and(|target| *target != subject.namespace);
        if self.overwrite || has_other_destination {
            return Ok(());
        }
        match subject.call(client, NamespaceCall::Schema).await {
            Err(error) if error.kind() == ErrorKind::NotFound => Ok(()),
            Err(error) => Err(error),
            Ok(_) => Err(Error::invalid(format!(
                "namespace `{}` exists: pass --overwrite to replace its documents, or --target NAMESPACE",
                subject.namespace
            ))),
        }
    }
}

/// A name such as `20260301T120000.000Z`.
fn timestamp_name() -> String {
    SystemClock::new()
        .now()
        .to_rfc3339()
        .replace(['-', ':'], "")
}

fn print_items(list: &Value) {
    for item in list.as_array().into_iter().flatten() {
        println!("{item}");
    }
}
