//! `elacsym snapshot`, `backup` and `restore`. Each prints the API's response as a line of JSON.

use clap::{Args, Subcommand};
use serde_json::{Value, json};

use super::client::{Client, TargetArgs, encoded, with_client};
use super::namespaces::print;
use crate::error::{Code, Error, ErrorKind, Result};
use crate::runtime::SystemClock;
use crate::runtime::clock::sleep_ms;
use crate::types::id::validate_name;
use crate::types::{Clock, NamespaceName};

/// Interval between polls of a running operation, milliseconds.
const POLL_MS: u64 = 500;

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
        of: Subject,
        /// Name of the snapshot [default: the time]
        name: Option<String>,
    },
    /// List the snapshots of a namespace, oldest first
    List(Subject),
    /// Delete a snapshot
    Delete {
        #[command(flatten)]
        of: Subject,
        name: String,
    },
    /// Restore a snapshot
    Restore {
        #[command(flatten)]
        of: Subject,
        name: String,
        #[command(flatten)]
        place: Place,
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
        of: Subject,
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
    place: Place,
}

#[derive(Debug, Args)]
struct Subject {
    #[command(flatten)]
    server: TargetArgs,
    namespace: String,
}

#[derive(Debug, Args)]
struct Repository {
    #[command(flatten)]
    of: Subject,
    /// Bucket URL or directory of the backups [default: backup.url, or else the namespace's own bucket]
    #[arg(long, value_name = "URL")]
    from: Option<String>,
}

#[derive(Debug, Args)]
struct Place {
    /// Restore to this new namespace instead of the original name
    #[arg(long, value_name = "NAMESPACE")]
    target: Option<String>,
    /// Replace the documents of the original namespace if it exists
    #[arg(long, conflicts_with = "target")]
    overwrite: bool,
}

/// Runs `snapshot`. Errors: the server's error.
pub(super) fn snapshot(args: &SnapshotArgs) -> Result<()> {
    use SnapshotCommand::{Create, Delete, List, Restore};
    let (Create { of, .. } | List(of) | Delete { of, .. } | Restore { of, .. }) = &args.command;
    let all = of.path("snapshots")?;
    let one = |name: &str| validate_name("snapshot", name).map(|()| format!("{all}/{name}"));
    with_client(&of.server, async |client| match &args.command {
        Create { name, .. } => {
            of.run(
                client,
                "POST",
                &all,
                Some(json!({"name": name.clone().unwrap_or_else(name_of_now)})),
            )
            .await
        }
        List(_) => print_each(&client.ask("GET", &all, None).await?["snapshots"]),
        Delete { name, .. } => of.run(client, "DELETE", &one(name)?, None).await,
        Restore { name, place, .. } => {
            place.check(client, of).await?;
            of.run(
                client,
                "POST",
                &format!("{}/restore", one(name)?),
                Some(json!({"target": place.target})),
            )
            .await
        }
    })
}

/// Runs `backup`. Errors: the server's error.
pub(super) fn backup(args: &BackupArgs) -> Result<()> {
    match &args.command {
        BackupCommand::Create { of, name, to, full } => {
            let body = json!({"name": name.clone().unwrap_or_else(name_of_now), "destination_url": to, "full": full});
            with_client(&of.server, async |client| {
                of.run(client, "POST", &of.path("backups")?, Some(body))
                    .await
            })
        }
        BackupCommand::List(repository) => with_client(&repository.of.server, async |client| {
            let listed = repository.list(client).await?;
            print_each(&listed["backups"])?;
            check_readable(&listed, "delete them, or repair their records")
        }),
        BackupCommand::Verify { repository, name } => {
            with_client(&repository.of.server, async |client| {
                let path = format!(
                    "{}/verify{}",
                    repository.path_of(client, name.as_deref()).await?,
                    repository.query()
                );
                repository.of.run(client, "GET", &path, None).await
            })
        }
        BackupCommand::Delete { repository, name } => {
            with_client(&repository.of.server, async |client| {
                let path = repository.path_of(client, Some(name)).await? + &repository.query();
                repository.of.run(client, "DELETE", &path, None).await
            })
        }
    }
}

/// Runs `restore`. Errors: the server's error.
pub(super) fn restore(
    RestoreArgs {
        repository,
        name,
        place,
    }: &RestoreArgs,
) -> Result<()> {
    with_client(&repository.of.server, async |client| {
        let path = repository.path_of(client, name.as_deref()).await? + "/restore";
        place.check(client, &repository.of).await?;
        repository
            .of
            .run(
                client,
                "POST",
                &path,
                Some(json!({"target": place.target, "destination_url": repository.from})),
            )
            .await
    })
}

impl Subject {
    fn path(&self, rest: &str) -> Result<String> {
        Ok(format!(
            "/v1/namespaces/{}/{rest}",
            NamespaceName::parse(&self.namespace)?
        ))
    }

    /// Sends a request, waits for the operation that it may start, and prints the result.
    async fn run(
        &self,
        client: &Client,
        method: &str,
        path: &str,
        body: Option<Value>,
    ) -> Result<()> {
        let mut answer = client.ask(method, path, body.as_ref()).await?;
        if let Some(token) = answer["token"].as_str() {
            let operation = self.path(&format!("operations/{}", encoded(token)))?;
            while answer["status"] == "running" {
                sleep_ms(POLL_MS).await;
                answer = client.ask("GET", &operation, None).await?;
            }
            if let Some(message) = answer["result"]["error"]["detail"]["error"].as_str() {
                return Err(Error::new(
                    ErrorKind::Unavailable,
                    Code::ServerRefused,
                    message,
                ));
            }
            answer = answer["result"]["success"].take();
        }
        print(&answer.to_string());
        Ok(())
    }
}

impl Repository {
    fn query(&self) -> String {
        self.from.as_ref().map_or_else(String::new, |url| {
            format!("?destination_url={}", encoded(url))
        })
    }

    async fn list(&self, client: &Client) -> Result<Value> {
        let path = self.of.path("backups")? + &self.query();
        client.ask("GET", &path, None).await
    }

    /// The path of a backup, or of the newest.
    async fn path_of(&self, client: &Client, name: Option<&str>) -> Result<String> {
        let name = match name {
            Some(name) => name.to_owned(),
            None => {
                let listed = self.list(client).await?;
                check_readable(&listed, "the newest may be among them, so name a backup")?;
                let newest = listed["backups"]
                    .as_array()
                    .and_then(|all| all.last()?["name"].as_str());
                let message = format!(
                    "namespace `{}` has no backups there: check the name and `--from`",
                    self.of.namespace
                );
                newest
                    .ok_or_else(|| Error::new(ErrorKind::NotFound, Code::BackupNotFound, message))?
                    .to_owned()
            }
        };
        validate_name("backup", &name)?;
        self.of.path(&format!("backups/{name}"))
    }
}

/// Fails if a listing of backups names unreadable ones.
fn check_readable(listed: &Value, advice: &str) -> Result<()> {
    match listed.get("unreadable") {
        Some(names) => Err(Error::corrupted(format!(
            "the backups {names} cannot be read: {advice}"
        ))),
        None => Ok(()),
    }
}

impl Place {
    /// Refuses to replace a namespace without `--overwrite`.
    async fn check(&self, client: &Client, of: &Subject) -> Result<()> {
        if self.overwrite
            || self
                .target
                .as_ref()
                .is_some_and(|target| *target != of.namespace)
        {
            return Ok(());
        }
        match client.ask("GET", &of.path("schema")?, None).await {
            Err(error) if error.kind() == ErrorKind::NotFound => Ok(()),
            Err(error) => Err(error),
            Ok(_) => Err(Error::invalid(format!(
                "namespace `{}` exists: pass --overwrite to replace its documents, or --target NAMESPACE",
                of.namespace
            ))),
        }
    }
}

/// A name such as `20260301T120000.000Z`.
fn name_of_now() -> String {
    SystemClock::new()
        .now()
        .to_rfc3339()
        .replace(['-', ':'], "")
}

fn print_each(list: &Value) -> Result<()> {
    list.as_array()
        .into_iter()
        .flatten()
        .for_each(|one| print(&one.to_string()));
    Ok(())
}
