//! A branch of the namespace for each branch of a git repository, behind an alias that follows the checkout.

use std::path::{Path, PathBuf};
use std::process::Command;

use serde_json::json;
use xxhash_rust::xxh3::xxh3_64;

use super::stored_schema;
use super::walk::Scope;
use super::writer::call;
use crate::cli::client::{Call, Client, NamespaceCall};
use crate::error::{Error, ErrorKind, Result};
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

/// The line that git prints; `None` if it answers no.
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

/// The namespace that a name stands for, if it is an alias. Errors: those of the server.
pub(super) async fn alias_target(
    client: &Client,
    name: &NamespaceName,
) -> Result<Option<NamespaceName>> {
    match client.call(Call::Alias { name }).await {
        Err(error) if error.kind() == ErrorKind::NotFound => Ok(None),
        response => {
            NamespaceName::parse(response?["namespace"].as_str().unwrap_or_default()).map(Some)
        }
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
    /// The namespaces of other branches, first that of the last import.
    pub(super) relatives: Vec<NamespaceName>,
}

impl<'a> Checkout<'a> {
    /// Finds the namespace, or branches it from that of the last import.
    ///
    /// Errors: `InvalidRequest` if the alias's name is taken; those of the server.
    pub(super) async fn open(
        client: &Client,
        alias: &'a NamespaceName,
        branch: &str,
    ) -> Result<Self> {
        let (name, prefix) = (namespace_of(alias, branch)?, format!("{alias}."));
        let alias_target = alias_target(client, alias).await?;
        let is_taken = match &alias_target {
            Some(target) => !target.as_str().starts_with(&prefix),
            None => stored_schema(client, alias).await?.is_some(),
        };
        if is_taken {
            return Err(Error::invalid(format!(
                "--git: `{alias}` would become an alias of `{name}`, but is in use: delete it, or name another namespace"
            )));
        }
        let page = client
            .call(Call::ListNamespaces {
                prefix: &prefix,
                cursor: None,
            })
            .await?;
        let listed = page["namespaces"].as_array().into_iter().flatten();
        let listed = listed.filter_map(|entry| NamespaceName::parse(entry["id"].as_str()?).ok());
        let others = alias_target
            .iter()
            .cloned()
            .chain(listed.filter(|other| Some(other) != alias_target.as_ref()));
        let relatives = Vec::from_iter(others.filter(|other| *other != name).take(RELATIVES_MAX));
        if let Some(parent) = &alias_target
            && stored_schema(client, &name).await?.is_none()
            && stored_schema(client, parent).await?.is_some()
        {
            call(
                client,
                &name,
                NamespaceCall::Branch(&json!({"branch_from_namespace": parent.as_str()})),
            )
            .await?;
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
        let body = json!({"namespace": self.name.as_str()});
        client
            .call(Call::PutAlias {
                name: self.alias,
                body: &body,
            })
            .await
            .map(|_| true)
    }
}
