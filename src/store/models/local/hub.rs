//! Downloads a model from Hugging Face, and verifies each file against the hub's listing.
//!
//! The listing is kept beside the files. Later loads need no network, and see the same commit even if the branch has moved.

use std::fs;
use std::io::{self, Write};
use std::path::{Path, PathBuf};
use std::time::Duration;

use percent_encoding::{NON_ALPHANUMERIC, utf8_percent_encode};
use ring::digest::{Context, SHA1_FOR_LEGACY_USE_ONLY, SHA256};
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};
use tempfile::NamedTempFile;

use super::internal_failure;
use super::layout::{PROMPTS_CONFIG, needed_files, read_in_parts};
use crate::config::ModelSettings;
use crate::error::Error;
use crate::models::failure::Failure;
use crate::runtime::ComputePool;

const LISTING: &str = "listing.json";
/// Maximum size of the hub's descriptions, bytes.
const DESCRIPTION_BYTES_MAX: usize = 16 << 20;
/// Maximum pages of a listing.
const PAGES_MAX: usize = 100;

/// The files of one commit.
#[derive(Serialize, Deserialize)]
struct CommitFiles {
    commit: String,
    files: Vec<ListedFile>,
}

#[derive(Clone, Serialize, Deserialize)]
struct ListedFile {
    path: String,
    #[serde(default)]
    size: u64,
    /// The id of its Git blob.
    oid: String,
    lfs: Option<LargeFile>,
}

#[derive(Clone, Serialize, Deserialize)]
struct LargeFile {
    /// The SHA-256 of its content.
    oid: String,
}

#[derive(Deserialize)]
struct Revision {
    sha: String,
}

impl ListedFile {
    /// Whether a local file has this content. Blocks.
    fn matches(&self, path: &Path) -> bool {
        let (mut hasher, expected) = match &self.lfs {
            Some(file) => (Context::new(&SHA256), &file.oid),
            None => (Context::new(&SHA1_FOR_LEGACY_USE_ONLY), &self.oid),
        };
        if self.lfs.is_none() {
            hasher.update(format!("blob {}\0", self.size).as_bytes());
        }
        let is_read = read_in_parts(path, |part| hasher.update(part)).is_ok();
        let digest = hasher.finish();
        let digits: String = digest
            .as_ref()
            .iter()
            .map(|byte| format!("{byte:02x}"))
            .collect();
        is_read && digits == *expected
    }
}

struct Download<'a> {
    settings: &'a ModelSettings,
    threads: &'a ComputePool,
    folder: PathBuf,
}

/// Returns the folder of a model, with every needed file intact. Cancel safe: a file appears whole or not at all.
pub(super) async fn download(
    settings: &ModelSettings,
    threads: &ComputePool,
) -> Result<PathBuf, Failure> {
    let root = settings.download_dir.as_deref();
    let root = root.ok_or_else(|| {
        Failure::Unusable("there is no home folder: set its `download_dir`".to_owned())
    })?;
    let revision = settings.revision.as_deref().unwrap_or("main");
    let revision = utf8_percent_encode(revision, NON_ALPHANUMERIC).to_string();
    let folder = Path::new(root)
        .join(settings.provider_name())
        .join(&revision);
    let download = Download {
        settings,
        threads,
        folder,
    };
    let listing = download.listing(&revision).await?;
    let names = needed_files(settings, |name| {
        listing.files.iter().any(|file| file.path == name)
    });
    let names = names.map_err(Failure::Unusable)?;
    for file in listing
        .files
        .iter()
        .filter(|file| names.contains(&file.path))
    {
        let (listed_file, path) = (file.clone(), download.folder.join(&file.path));
        if !download
            .on_disk(move || Ok(listed_file.matches(&path)))
            .await?
        {
            let outcome = download.fetch(&listing.commit, file).await;
            // Earlier downloads lack this file, and must go on loading without a network.
            if file.path != PROMPTS_CONFIG {
                outcome?;
            }
        }
    }
    Ok(download.folder)
}

/// The target of the link to the next page, in a `Link` header (RFC 8288).
fn next_link(header: &str) -> Option<&str> {
    header.split('<').find_map(|link| {
        let (target, parameters) = link.split_once('>')?;
        let mut parameters = parameters.split([';', ',']).map(str::trim);
        let is_next = parameters.any(|parameter| matches!(parameter, "rel=\"next\"" | "rel=next"));
        is_next.then_some(target)
    })
}

/// Reads a description. Errors: `InvalidResponse`.
async fn parse<T: DeserializeOwned>(mut response: reqwest::Response) -> Result<T, Failure> {
    let mut bytes = Vec::new();
    while bytes.len() <= DESCRIPTION_BYTES_MAX
        && let Some(chunk) = response.chunk().await.map_err(connection_failure)?
    {
        bytes.extend_from_slice(&chunk);
    }
    serde_json::from_slice(&bytes).map_err(|_| {
        Failure::InvalidResponse("expected the hub's description of the model".to_owned())
    })
}

/// Creates the file that will be renamed to `path`. Blocks.
fn temporary_file_for(path: &Path) -> io::Result<NamedTempFile> {
    let folder = path.parent().unwrap_or(path);
    fs::create_dir_all(folder)?;
    NamedTempFile::new_in(folder)
}

impl Download<'_> {
    async fn listing(&self, revision: &str) -> Result<CommitFiles, Failure> {
        let path = self.folder.join(LISTING);
        let kept_path = path.clone();
        let kept_bytes = self
            .on_disk(move || Ok(fs::read(kept_path).unwrap_or_default()))
            .await?;
        if let Ok(listing) = serde_json::from_slice(&kept_bytes) {
            return Ok(listing);
        }
        let api = format!("api/models/{}", self.settings.provider_name());
        let Revision { sha } =
            parse(self.get(&format!("{api}/revision/{revision}")).await?).await?;
        let commit = utf8_percent_encode(&sha, NON_ALPHANUMERIC).to_string();
        let files = self.list(&format!("{api}/tree/{commit}")).await?;
        let listing = CommitFiles { commit, files };
        // A listing that lacks the model is not kept, since a later commit may add it.
        needed_files(self.settings, |name| {
            listing.files.iter().any(|file| file.path == name)
        })
        .map_err(Failure::Unusable)?;
        let text = serde_json::to_string(&listing).unwrap_or_default();
        let keep = move || {
            let mut file = temporary_file_for(&path)?;
            file.write_all(text.as_bytes())?;
            Ok(file.persist(&path).map(drop)?)
        };
        self.on_disk(keep).await?;
        Ok(listing)
    }

    async fn fetch(&self, commit: &str, listed_file: &ListedFile) -> Result<(), Failure> {
        let (model, name) = (self.settings.provider_name(), &listed_file.path);
        tracing::info!(
            model,
            file = name,
            bytes = listed_file.size,
            "downloading a model"
        );
        let mut response = self
            .get(&format!("{model}/resolve/{commit}/{name}"))
            .await?;
        let path = self.folder.join(name);
        let target = path.clone();
        let (mut file, mut n_bytes) = (self.on_disk(move || temporary_file_for(&target)).await?, 0);
        while n_bytes <= listed_file.size
            && let Some(chunk) = response.chunk().await.map_err(connection_failure)?
        {
            n_bytes += chunk.len() as u64;
            file = self
                .on_disk(move || file.write_all(&chunk).map(|()| file))
                .await?;
        }
        let expected = listed_file.clone();
        let keep_if_intact = move || match expected.matches(file.path()) {
            true => Ok(file.persist(&path).map(|_| true)?),
            false => Ok(false),
        };
        match self.on_disk(keep_if_intact).await? {
            true => Ok(()),
            false => Err(Failure::InvalidResponse(format!(
                "the download of `{name}` does not match its checksum"
            ))),
        }
    }

    /// Reads all pages of a listing.
    async fn list(&self, route: &str) -> Result<Vec<ListedFile>, Failure> {
        let (mut files, mut query) = (Vec::new(), "recursive=true".to_owned());
        for _ in 0..PAGES_MAX {
            let response = self.get(&format!("{route}?{query}")).await?;
            let mut headers = response.headers().get_all(http::header::LINK).iter();
            let link = headers.find_map(|header| next_link(header.to_str().ok()?));
            // Only its query is followed: a mirror may repeat the hub's address, and the key must go to no other.
            let next_query = link.map(|link| link.split_once('?').unwrap_or_default().1.to_owned());
            files.extend(parse::<Vec<ListedFile>>(response).await?);
            match next_query {
                Some(next_query) => query = next_query,
                None => return Ok(files),
            }
        }
        Err(Failure::InvalidResponse(format!(
            "expected a listing of at most {PAGES_MAX} pages"
        )))
    }

    async fn get(&self, route: &str) -> Result<reqwest::Response, Failure> {
        let timeout = Duration::from_millis(self.settings.request_timeout_ms);
        let client = crate::store::cloud::http_client_for(self.settings.is_loopback(), |builder| {
            builder.connect_timeout(timeout).read_timeout(timeout)
        });
        let url = format!("{}/{route}", self.settings.base_url().trim_end_matches('/'));
        let mut request = client.map_err(|cause| outage(&cause))?.get(url);
        if let Some(key) = &self.settings.api_key {
            request = request.bearer_auth(key.expose());
        }
        let response = request.send().await.map_err(connection_failure)?;
        match response.status().as_u16() {
            200 => Ok(response),
            status @ (408 | 429 | 500..) => Err(Failure::Outage(
                format!("the hub answered with status {status}"),
                None,
            )),
            status => Err(Failure::Unusable(format!(
                "the hub answered with status {status}: check its `model`, `revision` and key in the server's settings"
            ))),
        }
    }

    async fn on_disk<T: Send + 'static>(
        &self,
        work: impl FnOnce() -> io::Result<T> + Send + 'static,
    ) -> Result<T, Failure> {
        let outcome = self.threads.run(work).await.map_err(internal_failure)?;
        outcome.map_err(|error| {
            Failure::Outage(
                format!("cannot write to its `download_dir`: {}", error.kind()),
                None,
            )
        })
    }
}

/// Tenants see the error, so only the log has the cause.
fn connection_failure(error: reqwest::Error) -> Failure {
    outage(&Error::unavailable("no response").with_source(error.without_url()))
}

fn outage(cause: &Error) -> Failure {
    tracing::warn!(error = cause.chain(), "cannot reach the hub of a model");
    Failure::Outage(
        "it cannot be downloaded: without a network, put its files in a folder and set its `path`"
            .to_owned(),
        None,
    )
}
