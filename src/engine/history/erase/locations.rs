//! The buckets in which a name may have backups.

use std::collections::BTreeSet;
use std::sync::Arc;

use super::Erase;
use crate::error::{Code, Result};
use crate::format::erasure::ErasureMarker;
use crate::history::Access;
use crate::history::backup::Repository;
use crate::namespace::NodeState;
use crate::types::NamespaceName;

/// A bucket with backups.
#[derive(Clone)]
pub(super) struct BackupLocation {
    pub(super) url: String,
    /// Whether the request means this bucket, in which alone it deletes backups.
    pub(super) is_chosen: bool,
    /// The backups of some name there; `None` if the bucket cannot be opened.
    pub(super) repository: Option<Arc<Repository>>,
}

/// The buckets that are searched for every name: that of the request, the default one, and the server's own.
pub(super) struct Locations {
    common: Vec<BackupLocation>,
    /// The names that have backups there.
    pub(super) names: BTreeSet<NamespaceName>,
}

/// Opens the backups of a name in the bucket of a request; `None` if their directory does not exist yet. Errors: as `open_bucket`.
pub(super) async fn chosen_repository(
    shared: &Arc<NodeState>,
    name: &NamespaceName,
    url: Option<&str>,
) -> Result<Option<Repository>> {
    match Repository::at(shared, name, url, Access::Read).await {
        Err(error) if url.is_none() && error.code() == Code::ObjectNotFound => Ok(None),
        repository => repository.map(Some),
    }
}

impl Locations {
    /// Opens and lists the buckets. Errors: `Unavailable` for that of the request and the server's own; as `open_bucket`.
    pub(super) async fn open(
        shared: &Arc<NodeState>,
        name: &NamespaceName,
        request: &Erase,
    ) -> Result<Self> {
        let mut locations = Self {
            common: Vec::new(),
            names: BTreeSet::new(),
        };
        let chosen_url = request.backup_url.as_deref();
        if let Some(repository) = chosen_repository(shared, name, chosen_url).await? {
            locations.add(repository, true).await?;
        }
        let own_repository = Repository::new(shared, Arc::clone(&shared.bucket), name);
        locations.add(own_repository, false).await?;
        if let Some(default_url) = &shared.options.backup.url
            && chosen_url.is_some()
        {
            let addition = async {
                match chosen_repository(shared, name, None).await? {
                    Some(repository) => locations.add(repository, false).await,
                    None => Ok(()),
                }
            };
            if let Err(error) = addition.await {
                tracing::warn!(error = %error.chain(), "an erasure cannot search the default bucket of backups");
                let location = BackupLocation::unreachable(default_url);
                locations.common.push(location);
            }
        }
        Ok(locations)
    }

    async fn add(&mut self, repository: Repository, is_chosen: bool) -> Result<()> {
        if !is_among(&repository, &self.common) {
            self.names.extend(repository.all_names().await?);
            self.common.push(BackupLocation::of(repository, is_chosen));
        }
        Ok(())
    }

    /// Returns the common buckets, and those that the markers of a name record. Errors: `Unavailable` for the server's own.
    pub(super) async fn of_name(
        &self,
        shared: &Arc<NodeState>,
        name: &NamespaceName,
        markers: &[ErasureMarker],
    ) -> Result<Vec<BackupLocation>> {
        let mut locations = self.common.clone();
        for marker in markers {
            if !matches!(marker, ErasureMarker::Location(_)) {
                continue;
            }
            let Some(content) = shared.bucket.get(&marker.key(name)).await?.into_bytes() else {
                continue;
            };
            let url = String::from_utf8_lossy(&content);
            if locations.iter().any(|location| location.url == url) {
                continue;
            }
            match Repository::at(shared, name, Some(&url), Access::Read).await {
                Ok(repository) if is_among(&repository, &locations) => {}
                Ok(repository) => locations.push(BackupLocation::of(repository, false)),
                Err(error) => {
                    tracing::warn!(namespace = %name, marker = marker.key(name), error = %error.chain(), "an erasure cannot search a bucket of backups");
                    locations.push(BackupLocation::unreachable(&url));
                }
            }
        }
        Ok(locations)
    }
}

impl BackupLocation {
    fn of(repository: Repository, is_chosen: bool) -> Self {
        Self {
            url: repository.url().to_owned(),
            is_chosen,
            repository: Some(Arc::new(repository)),
        }
    }

    fn unreachable(url: &str) -> Self {
        Self {
            url: url.trim_end_matches('/').to_owned(),
            is_chosen: false,
            repository: None,
        }
    }
}

/// Compares the buckets, since a directory has several URLs.
fn is_among(repository: &Repository, locations: &[BackupLocation]) -> bool {
    let mut others = locations.iter().flat_map(|location| &location.repository);
    others.any(|other| other.bucket().url() == repository.bucket().url())
}
