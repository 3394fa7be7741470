//! Follows the documents of an import: with `--watch` as they change, and with `--git` from one branch to another.
//!
//! Polls the files. Unlike notifications, polling loses no change, and works on every file system.

use std::path::PathBuf;

use serde_json::Value;
use tokio::task::block_in_place;

use super::arguments::ImportArgs;
use super::backfill::Backfill;
use super::context::Context;
use super::destination::{Destination, stored_schema};
use super::events::Event;
use super::flags;
use super::git::{self, Checkout, Worktrees};
use super::summary::Summary;
use super::text_files::TextFiles;
use super::texts::Importer;
use super::versions::Stamp;
use super::walk::Scope;
use crate::error::{Error, ErrorKind, Result};
use crate::runtime::SystemClock;
use crate::runtime::clock::sleep_ms;
use crate::types::{Clock, NamespaceName};

/// The least pause between two looks at the files, milliseconds.
const PAUSE_MS_MIN: u64 = 250;
/// The pause as a multiple of the time that a look takes, which bounds its share of a core.
const PAUSE_FACTOR: u64 = 20;
/// The pause after a failure that may pass, milliseconds.
const RETRY_MS: u64 = 5_000;
/// The times in a row that a pass, or its deletes, wait for files that keep changing.
const DEFERRALS_MAX: u32 = 8;

/// The files and the branch at one moment.
#[derive(Debug, PartialEq, Eq)]
struct Snapshot {
    stamps: Vec<(PathBuf, Option<Stamp>)>,
    branch: Option<String>,
}

struct Follower<'a> {
    context: Context<'a>,
    name: &'a NamespaceName,
    importer: Importer<'a>,
    /// The passes in a row that have left their deletes to the next.
    n_deferrals: u32,
    backfill: Option<Backfill<'a>>,
}

/// The places to look at.
struct Places<'a> {
    args: &'a ImportArgs,
    arguments: &'a [PathBuf],
    repository: Option<PathBuf>,
}

/// Blocks. Errors: `InvalidRequest` for a table, or for a folder that is gone; `Unavailable`.
fn look(places: &Places<'_>, is_first: bool) -> Result<(TextFiles, Snapshot)> {
    let mut arguments = places.arguments.to_vec();
    // Another branch may lack a folder. Without git, it may be on a disk that is not mounted.
    if places.repository.is_some() && !is_first {
        arguments.retain(|path| {
            path.exists() || Scope::of(path).is_some_and(|scope| scope.real_folder().is_some())
        });
    }
    let (files, tables) = TextFiles::find(&arguments, places.args)?;
    if let Some(table) = tables.first() {
        return Err(Error::invalid(format!(
            "--watch and --git apply only to documents, found `{}`: import tables without them",
            table.display()
        )));
    }
    let snapshot = Snapshot {
        stamps: files
            .paths
            .iter()
            .map(|path| (path.clone(), Stamp::of(path)))
            .collect(),
        branch: places
            .repository
            .as_deref()
            .map(git::current_branch)
            .transpose()?,
    };
    Ok((files, snapshot))
}

/// Imports the documents, and with `--watch` goes on for ever. Errors: those of the first pass.
pub(super) async fn follow(
    context: Context<'_>,
    name: &NamespaceName,
    arguments: &[PathBuf],
) -> Result<()> {
    let Context { args, observer, .. } = context;
    flags::check_effects(args, &[], true)?;
    let mut follower = Follower {
        context,
        name,
        importer: Importer::new(context)?,
        n_deferrals: 0,
        backfill: None,
    };
    let repository = match arguments.first() {
        Some(argument) if args.documents.git => Some(git::repository_of(argument)?),
        _ => None,
    };
    let places = &Places {
        args,
        arguments,
        repository,
    };
    let (files, mut seen) = block_in_place(|| look(places, true))?;
    let mut is_due = seen.has_recent_files();
    let (summary, namespace, _) = follower.pass(&files, &seen, places).await?;
    observer.tell(Event::PassEnded(&namespace, &summary));
    if !args.documents.watch {
        Backfill::wait(context, &namespace).await?;
        return summary.failure.map_or(Ok(()), Err);
    }
    summary
        .failure
        .iter()
        .for_each(|failure| observer.tell(Event::PassFailed(failure)));
    is_due |= summary.has_put_off_deletes;
    let (clock, mut pause_ms, mut n_changes, mut last_error) =
        (SystemClock::default(), PAUSE_MS_MIN, 0, None);
    follower.find_backfill(&namespace).await;
    loop {
        sleep_ms(pause_ms).await;
        follower.look_at_backfill().await;
        let began_ms = clock.monotonic_ms();
        let found = block_in_place(|| look(places, false));
        pause_ms = PAUSE_MS_MIN.max(PAUSE_FACTOR * (clock.monotonic_ms() - began_ms));
        let outcome = match found {
            Ok((_, snapshot)) if snapshot == seen && !is_due => continue,
            // A checkout or a copy may be under way.
            Ok((_, snapshot)) if snapshot != seen && n_changes < DEFERRALS_MAX => {
                (seen, is_due, n_changes, pause_ms) = (snapshot, true, n_changes + 1, PAUSE_MS_MIN);
                continue;
            }
            Ok((files, snapshot)) => {
                (is_due, n_changes, seen) = (snapshot.has_recent_files(), 0, snapshot);
                follower.pass(&files, &seen, places).await
            }
            Err(error) => Err(error),
        };
        match outcome {
            Ok((summary, namespace, has_switched)) => {
                is_due |= summary.has_put_off_deletes;
                if last_error.take().is_some() || summary.has_changes() || has_switched {
                    observer.tell(Event::PassEnded(&namespace, &summary));
                    follower.find_backfill(&namespace).await;
                }
            }
            Err(error) => {
                if last_error.replace(error.chain()) != Some(error.chain()) {
                    observer.tell(Event::PassFailed(&error));
                }
                // An invalid request would fail again until a file changes.
                if error.kind() != ErrorKind::InvalidRequest {
                    (is_due, pause_ms) = (true, RETRY_MS);
                }
            }
        }
    }
}

impl Snapshot {
    fn has_recent_files(&self) -> bool {
        self.stamps
            .iter()
            .any(|(_, stamp)| stamp.is_some_and(|stamp| stamp.is_recent()))
    }
}

impl Follower<'_> {
    async fn find_backfill(&mut self, name: &NamespaceName) {
        // The progress of the last one ends before that of the next begins.
        self.backfill = None;
        match Backfill::find(self.context, name).await {
            Ok(backfill) => self.backfill = backfill,
            Err(error) => self.context.observer.tell(Event::PassFailed(&error)),
        }
    }

    async fn look_at_backfill(&mut self) {
        let Some(mut backfill) = self.backfill.take() else {
            return;
        };
        match backfill.is_running().await {
            Ok(false) => {}
            Err(error) if error.kind() == ErrorKind::InvalidRequest => {
                self.context.observer.tell(Event::PassFailed(&error))
            }
            // A server that is down goes on when it is back.
            Ok(true) | Err(_) => self.backfill = Some(backfill),
        }
    }

    /// Returns the summary, the namespace of the pass, and whether the alias has moved.
    async fn pass(
        &mut self,
        files: &TextFiles,
        snapshot: &Snapshot,
        places: &Places<'_>,
    ) -> Result<(Summary, NamespaceName, bool)> {
        let Context { client, args, .. } = self.context;
        self.importer.notes.begin_pass();
        files
            .notes
            .iter()
            .for_each(|note| self.importer.notes.tell(note));
        let checkout = match places.repository.as_deref().zip(snapshot.branch.as_deref()) {
            Some((repository, branch)) => {
                self.importer.worktrees = block_in_place(|| Worktrees::of(repository))?;
                let branches = block_in_place(|| git::branches(repository))?;
                Some(Checkout::open(client, self.name, branch, &branches).await?)
            }
            None => None,
        };
        let name = checkout
            .as_ref()
            .map_or(self.name, |checkout| &checkout.name);
        let destination = Destination {
            name,
            stored_schema: &stored_schema(client, name).await?.unwrap_or(Value::Null),
            relatives: checkout
                .as_ref()
                .map_or(&[], |checkout| &checkout.relatives),
        };
        // A file that has moved meanwhile may have been seen in neither place.
        let must_delete = !args.documents.watch || self.n_deferrals == DEFERRALS_MAX;
        let may_delete =
            || must_delete || look(places, false).is_ok_and(|(_, now)| now == *snapshot);
        let summary = self.importer.run(files, &destination, &may_delete).await?;
        self.n_deferrals = if summary.has_put_off_deletes {
            self.n_deferrals + 1
        } else {
            0
        };
        let has_switched = match checkout.as_ref().filter(|_| !summary.has_put_off_deletes) {
            Some(checkout) => checkout.publish(client).await?,
            None => false,
        };
        Ok((summary, name.clone(), has_switched))
    }
}
