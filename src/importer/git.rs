//! A branch of the namespace for each branch of a git repository, behind an alias that follows the checkout.

use std::path::{Path, PathBuf};
use std::process::Command;

use elacsym_client::Client;
use elacsym_documents::chunks::row::TEXT_DIGEST;
use serde_json::Value;
use xxhash_rust::xxh3::xxh3_64;

use super::attributes::GIT_MARK;
use super::destination::stored_schema;
use super::walk::Scope;
use crate::error::{Error, Result};
use crate::types::NamespaceName;
use crate::types::limits::NAMESPACE_NAME_BYTES_MAX;

/// The name for a checkout without a branch, which no branch may have.
const DETACHED: &str = "HEAD";
/// Other branches in which a vector is looked for.
const RELATIVES_MAX: usize = 8;
/// Bytes of the dash and the digits that keep altered names apart.
const SUFFIX_BYTES: usize = 9;

/// The repository of an argument. Blocks. Errors: `InvalidRequest` without git or a repository.
pub(super) fn repository_of(argument: &Path) -> Result<PathBuf> {
    let folder = Scope::of(argument).map_or_else(
        || argument.parent().unwrap_or(argument).to_owned(),
        |scope| scope.folder,
    );
    let top = ask(
        &Path::new(".").join(folder),
        &["rev-parse", "--show-toplevel"],
    )?;
    Ok(top.unwrap_or_default().into())
}

/// The branch that is checked out. Blocks. Errors: as [`repository_of`].
pub(super) fn current_branch(repository: &Path) -> Result<String> {
    let head = ask(repository, &["symbolic-ref", "--quiet", "HEAD"])?;
    Ok(head.map_or(DETACHED.to_owned(), |head| {
        head.strip_prefix("refs/heads/").unwrap_or(&head).to_owned()
    }))
}

/// The local branches, from the latest commit to the earliest. Blocks. Errors: as [`repository_of`].
pub(super) fn branches(repository: &Path) -> Result<Vec<String>> {
    let arguments = [
        "for-each-ref",
        "--sort=-committerdate",
        "--format=%(refname:lstrip=2)",
        "refs/heads",
    ];
    let lines = ask(repository, &arguments)?.unwrap_or_default();
    Ok(lines.lines().map(str::to_owned).collect())
}

/// The folders in which a repository is checked out.
#[derive(Debug, Default)]
pub(super) struct Worktrees {
    own: PathBuf,
    all: Vec<PathBuf>,
}

impl Worktrees {
    /// Blocks. Errors: as [`repository_of`].
    pub(super) fn of(repository: &Path) -> Result<Self> {
        let lines = ask(repository, &["worktree", "list", "--porcelain"])?.unwrap_or_default();
        let folders = lines
            .lines()
            .filter_map(|line| line.strip_prefix("worktree "));
        let real_path = |folder: &Path| folder.canonicalize().unwrap_or_else(|_| folder.to_owned());
        Ok(Self {
            own: real_path(repository),
            all: folders.map(|folder| real_path(folder.as_ref())).collect(),
        })
    }

    /// Whether a path without links lies in another worktree than the imported one. One may lie within another.
    pub(super) fn is_in_another(&self, path: &Path) -> bool {
        let innermost = path
            .ancestors()
            .find(|folder| self.all.iter().any(|known| known == folder));
        innermost.is_some_and(|folder| folder != self.own)
    }
}

/// The text that git prints; `None` if it answers no.
fn ask(folder: &Path, arguments: &[&str]) -> Result<Option<String>> {
    let output = Command::new("git")
        .arg("-C")
        .arg(folder)
        .args(arguments)
        .output();
    let output =
        output.map_err(|error| Error::invalid("--git: cannot run `git`").with_source(error))?;
    match output.status.code() {
        Some(0) => Ok(Some(
            String::from_utf8_lossy(&output.stdout)
                .trim_end_matches(['\r', '\n'])
                .to_owned(),
        )),
        Some(1) => Ok(None),
        _ => Err(Error::invalid(format!(
            "--git: expected `{}` to be in a repository: {}",
            folder.display(),
            String::from_utf8_lossy(&output.stderr).trim()
        ))),
    }
}

/// `notes.main`; or `notes.fix-typo-5f3a91c2` for `fix/typo`, which no namespace may be called.
fn namespace_of(alias: &NamespaceName, branch: &str) -> Result<NamespaceName> {
    let name = format!("{alias}.{branch}");
    NamespaceName::parse(&name).or_else(|_| {
        let mut valid = name.replace(
            |letter: char| !letter.is_ascii_alphanumeric() && !"-_.".contains(letter),
            "-",
        );
        valid.truncate((NAMESPACE_NAME_BYTES_MAX - SUFFIX_BYTES).max(alias.as_str().len() + 1));
        NamespaceName::parse(&format!(
            "{valid}-{:08x}",
            xxh3_64(branch.as_bytes()) as u32
        ))
    })
}

/// The namespace of a git branch.
pub(super) struct Checkout<'a> {
    alias: &'a NamespaceName,
    alias_target: Option<NamespaceName>,
    pub(super) name: NamespaceName,
    /// The namespaces of other branches, first that of the last import, then those with the latest commits.
    pub(super) relatives: Vec<NamespaceName>,
}

impl<'a> Checkout<'a> {
    /// Finds the namespace, or branches it from that of the last import.
    ///
    /// Errors: `InvalidRequest` if either name is in use for something else; those of the server.
    pub(super) async fn open(
        client: &Client,
        alias: &'a NamespaceName,
        branch: &str,
        branches: &[String],
    ) -> Result<Self> {
        let (name, prefix) = (namespace_of(alias, branch)?, format!("{alias}."));
        let branches = branches
            .iter()
            .map(String::as_str)
            .chain([branch, DETACHED]);
        let branch_names =
            Vec::from_iter(branches.filter_map(|branch| namespace_of(alias, branch).ok()));
        let alias_target = client.alias_target(alias).await?;
        // The first release with `--git` set no mark.
        let is_own = |name: &NamespaceName, schema: &Value| {
            schema.get(GIT_MARK).is_some()
                || (alias_target.is_some()
                    && branch_names.contains(name)
                    && schema.get(TEXT_DIGEST).is_some())
        };
        let last_schema = stored_schema(client, alias_target.as_ref().unwrap_or(alias)).await?;
        let is_taken = match &alias_target {
            Some(target) => {
                !target.as_str().starts_with(&prefix)
                    || last_schema
                        .as_ref()
                        .is_some_and(|schema| !is_own(target, schema))
            }
            None => last_schema.is_some(),
        };
        if is_taken {
            return Err(Error::invalid(format!(
                "--git: `{alias}` would become an alias of `{name}`, but is in use: delete it, or name another namespace"
            )));
        }
        let own_schema = stored_schema(client, &name).await?;
        if own_schema
            .as_ref()
            .is_some_and(|schema| !is_own(&name, schema))
        {
            return Err(Error::invalid(format!(
                "--git: `{name}` would hold the branch `{branch}`, but was not made by --git: delete it, or name another namespace than `{alias}`"
            )));
        }
        let listed = client.namespaces(&prefix).all().await?;
        let listed = listed
            .iter()
            .filter_map(|name| NamespaceName::parse(name).ok());
        let mut relatives = Vec::from_iter(
            listed
                .chain(alias_target.clone())
                .filter(|other| *other != name),
        );
        relatives.sort_by_cached_key(|other| {
            let age = branch_names.iter().position(|known| known == other);
            (
                Some(other) != alias_target.as_ref(),
                age.unwrap_or(usize::MAX),
            )
        });
        relatives.dedup();
        relatives.truncate(RELATIVES_MAX);
        if let Some(parent) = &alias_target
            && own_schema.is_none()
            && last_schema.is_some()
        {
            let namespace = client.with_retries().namespace(&name);
            namespace.branch_from(parent.as_str()).await?;
        }
        Ok(Self {
            alias,
            alias_target,
            name,
            relatives,
        })
    }

    /// Points the alias at the namespace, if that exists. Returns whether it has moved. Errors: those of the server.
    pub(super) async fn publish(&self, client: &Client) -> Result<bool> {
        if self.alias_target.as_ref() == Some(&self.name)
            || stored_schema(client, &self.name).await?.is_none()
        {
            return Ok(false);
        }
        client
            .set_alias(self.alias, self.name.as_str(), None)
            .await?;
        Ok(true)
    }
}
