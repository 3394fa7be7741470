//! `elacsym snapshot`, `backup` and `restore`. Each prints the API's response as a line of JSON.

use clap::{Args, Subcommand};
use elacsym_client::{Backups, Namespace, if_found};
use serde_json::{Value, json};

use super::target::{TargetArgs, with_client};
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
    /// Save the current state of a namespace as a named snapshot
    Create {
        #[command(flatten)]
        subject: Subject,
        /// Name of the snapshot [default: the current time]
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
    /// Restore a namespace from a snapshot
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
        /// Name of the backup [default: the current time]
        name: Option<String>,
        /// Bucket URL or directory to write the backup to [default: the setting backup.url, or else the namespace's own bucket]
        #[arg(long, value_name = "URL")]
        to: Option<String>,
        /// Copy all files, even those that the previous backup already has
        #[arg(long)]
        full: bool,
    },
    /// List the backups of a namespace, oldest first
    List(Repository),
    /// Check a backup by reading every file and comparing it with its recorded hash
    Verify {
        #[command(flatten)]
        repository: Repository,
        /// Name of the backup [default: the newest]
        name: Option<String>,
    },
    /// Delete a backup, and those of its files that no other backup uses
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
    /// Bucket URL or directory that holds the backups [default: the setting backup.url, or else the namespace's own bucket]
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
    /// Restore even if documents have been erased since the snapshot or backup was made. This may bring the erased documents back
    #[arg(long)]
    include_erased: bool,
}

/// Runs `snapshot`. Errors: the server's error.
pub(super) fn snapshot(args: &SnapshotArgs) -> Result<()> {
    use SnapshotCommand::{Create, Delete, List, Restore};
    let (Create { subject, .. } | List(subject) | Delete { subject, .. } | Restore { subject, .. }) =
        &args.command;
    subject.print_replies(async |namespace| {
        let reply = match &args.command {
            Create { name, .. } => {
                let name = name.clone().unwrap_or_else(timestamp_name);
                namespace.create_snapshot(&name).await?
            }
            List(_) => return namespace.snapshots().await,
            Delete { name, .. } => {
                validate_name("snapshot", name)?;
                namespace.delete_snapshot(name).await?
            }
            Restore {
                name, destination, ..
            } => {
                destination.check(namespace).await?;
                validate_name("snapshot", name)?;
                namespace
                    .restore_snapshot(name, &destination.body())
                    .await?
            }
        };
        Ok(vec![reply])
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
    subject.print_replies(async |namespace| {
        let reply = match &args.command {
            Create { name, to, full, .. } => {
                let name = name.clone().unwrap_or_else(timestamp_name);
                namespace.create_backup(&name, to.as_deref(), *full).await?
            }
            List(repository) => {
                let listing = namespace.backups(repository.from.as_deref()).await?;
                // The readable backups are printed even if the command fails.
                listing
                    .backups
                    .iter()
                    .for_each(|backup| println!("{backup}"));
                check_readable(&listing, "delete them, or repair their records")?;
                return Ok(Vec::new());
            }
            Verify { repository, name } => {
                let name = repository
                    .resolve_name(namespace, name.as_deref(), |_| Ok(()))
                    .await?;
                namespace
                    .verify_backup(&name, repository.from.as_deref())
                    .await?
            }
            Delete { repository, name } => {
                validate_name("backup", name)?;
                namespace
                    .delete_backup(name, repository.from.as_deref())
                    .await?
            }
        };
        Ok(vec![reply])
    })
}

/// Runs `restore`. Errors: the server's error.
pub(super) fn restore(args: &RestoreArgs) -> Result<()> {
    let repository = &args.repository;
    repository.subject.print_replies(async |namespace| {
        let check_listing = |listing: &Backups| check_one_namespace(namespace.name(), listing);
        let name = repository
            .resolve_name(namespace, args.name.as_deref(), check_listing)
            .await?;
        args.destination.check(namespace).await?;
        let mut body = args.destination.body();
        body["destination_url"] = json!(repository.from);
        let mut reply = namespace.restore_backup(&name, &body).await?;
        reply["backup"] = json!(name);
        Ok(vec![reply])
    })
}

impl Subject {
    /// Makes calls on the namespace, and prints a line for each value that they return.
    fn print_replies(
        &self,
        calls: impl AsyncFnOnce(&Namespace) -> Result<Vec<Value>>,
    ) -> Result<()> {
        // An invalid name must fail before the bucket is opened.
        let name = NamespaceName::parse(&self.namespace)?;
        let replies = with_client(&self.target, async |client| {
            calls(&client.namespace(&name)).await
        })?;
        replies.iter().for_each(|reply| println!("{reply}"));
        Ok(())
    }
}

impl Repository {
    /// Validates the name of a backup; without one, finds that of the newest, if the listing passes `check_listing`.
    async fn resolve_name(
        &self,
        namespace: &Namespace,
        name: Option<&str>,
        check_listing: impl FnOnce(&Backups) -> Result<()>,
    ) -> Result<String> {
        let name = match name {
            Some(name) => name.to_owned(),
            None => {
                let listing = namespace.backups(self.from.as_deref()).await?;
                check_readable(&listing, "the newest may be among them, so name a backup")?;
                check_listing(&listing)?;
                let newest_backup = listing
                    .backups
                    .last()
                    .and_then(|backup| backup["name"].as_str());
                let message = format!(
                    "namespace `{}` has no backups there: check the name and `--from`",
                    namespace.name()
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

/// Fails if the backups are of several namespaces that have had one name, since the newest backup may then be of a stray.
fn check_one_namespace(name: &NamespaceName, listing: &Backups) -> Result<()> {
    let mut newest_backups: Vec<&Value> = Vec::new();
    for backup in &listing.backups {
        newest_backups.retain(|earlier| earlier["namespace_id"] != backup["namespace_id"]);
        newest_backups.push(backup);
    }
    if newest_backups.len() <= 1 {
        return Ok(());
    }
    let describe = |backup: &Value| {
        let text = |field: &str| backup[field].as_str().unwrap_or_default();
        format!(
            "`{}` ({} rows, {})",
            text("name"),
            backup["rows"],
            text("created_at")
        )
    };
    Err(Error::invalid(format!(
        "the backups are of {} different namespaces that were called `{name}`, so name a backup; the newest of each: {}",
        newest_backups.len(),
        Vec::from_iter(newest_backups.into_iter().map(describe)).join(", ")
    )))
}

/// Fails if a listing of backups names unreadable ones.
fn check_readable(listing: &Backups, advice: &str) -> Result<()> {
    if listing.unreadable.is_empty() {
        return Ok(());
    }
    let names = json!(listing.unreadable);
    Err(Error::corrupted(format!(
        "the backups {names} cannot be read: {advice}"
    )))
}

impl Destination {
    fn body(&self) -> Value {
        json!({"target": self.target, "include_erased": self.include_erased})
    }

    /// Refuses to replace a namespace without `--overwrite`.
    async fn check(&self, namespace: &Namespace) -> Result<()> {
        let name = namespace.name();
        let has_other_destination = self
            .target
            .as_ref()
            .is_some_and(|target| target != name.as_str());
        if self.overwrite || has_other_destination || if_found(namespace.schema().await)?.is_none()
        {
            return Ok(());
        }
        Err(Error::invalid(format!(
            "namespace `{name}` exists: pass --overwrite to replace its documents, or --target NAMESPACE"
        )))
    }
}

/// A name such as `20260301T120000.000Z`.
fn timestamp_name() -> String {
    SystemClock::new()
        .now()
        .to_rfc3339()
        .replace(['-', ':'], "")
}
