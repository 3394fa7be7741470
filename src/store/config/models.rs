//! `[[models]]`: the embedding and reranking models that schemas and queries may name.
//!
//! The entries are numbered from 0, so that every source can set their keys: `models.0.url`, `ELACSYM_MODELS__0__URL`.

use std::ffi::OsString;
use std::path::{Path, PathBuf};

use serde::{Deserialize, Serialize};
use smart_default::SmartDefault;
use url::{Host, Url};
use xxhash_rust::xxh3::xxh3_64;

use super::values::{Secret, none_if_zero};
use crate::types::embedding::ModelIdentity;
use crate::types::limits;

/// The name of the list.
pub(super) const SECTION: &str = "models";
/// Maximum entries. Each has its own series of metrics.
pub(super) const MODELS_MAX: usize = 64;
/// Maximum length of a name, bytes: it is stored in schemas.
const NAME_BYTES_MAX: usize = 128;

/// The hub that local models are downloaded from, unless `url` names a mirror.
const HUB_URL: &str = "https://huggingface.co";

/// The way in which a model is called.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum ModelApi {
    /// OpenAI's `/embeddings`, which Ollama, vLLM and others serve too.
    Openai,
    /// Cohere's `/embed` and `/rerank`, version 2.
    Cohere,
    /// An ONNX file that this process runs.
    Local,
}

impl ModelApi {
    fn name(self) -> &'static str {
        match self {
            Self::Openai => "openai",
            Self::Cohere => "cohere",
            Self::Local => "local",
        }
    }
}

/// The way in which a local model's token vectors become one.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum PoolingMode {
    /// As the model's files say, or else the mean.
    Auto,
    /// The mean of all.
    Mean,
    /// The first.
    Cls,
    /// The last.
    Last,
}

/// An entry of `[[models]]`.
#[derive(Debug, Clone, PartialEq, Eq, SmartDefault, Serialize, Deserialize)]
#[serde(default)]
pub struct ModelSettings {
    /// The name in schemas and queries.
    pub name: String,
    /// The provider's API. Default `openai`.
    #[default(ModelApi::Openai)]
    pub api: ModelApi,
    /// The base URL of that API. For a local model, that of the hub; default Hugging Face.
    pub url: String,
    /// The provider's name for the model. Default: `name`, without a leading `openai/`, `cohere/` or `local/` that repeats `api`.
    pub model: Option<String>,
    /// The environment variable that holds the provider's key.
    pub api_key_env: Option<String>,
    /// The provider's key. Default: the value of `api_key_env`, or none.
    pub api_key: Option<Secret>,
    /// Whether `url` may be unencrypted though it is not a loopback address. Default no.
    pub allow_http: bool,
    /// The dimensions of an embedding model. Default 0: the model reranks.
    pub dims: u32,
    /// The fewest dimensions to which the provider can shorten vectors. Default 0: it cannot.
    pub min_dims: u32,
    /// Text that precedes each query.
    pub query_prefix: Option<String>,
    /// Text that precedes each document.
    pub document_prefix: Option<String>,
    /// A label to change when the provider serves other weights under the same name. For a local model, the branch or commit.
    pub revision: Option<String>,
    /// Length at which a text is cut, its prefix included, bytes. Default 8 KiB: no token is shorter than a byte, so this fits a
    /// context of 8,192 tokens.
    #[default(8 << 10)]
    pub max_text_bytes: u64,
    /// Maximum texts of one call. Default 96, Cohere's limit.
    #[default(96)]
    pub max_batch_texts: usize,
    /// Maximum size of the texts of one call, bytes. Default 256 KiB, below OpenAI's limit of tokens.
    #[default(256 << 10)]
    pub max_batch_bytes: u64,
    /// Maximum calls in flight. Default 8.
    #[default(8)]
    pub max_concurrent: usize,
    /// Time limit of one call, and of the wait for its turn, milliseconds. Default 15 s.
    #[default(15_000)]
    pub request_timeout_ms: u64,
    /// Maximum attempts at one call. Default 4.
    #[default(4)]
    pub retry_max_tries: u32,
    /// Time after which no further attempt starts, milliseconds. Default 20 s: clients give up after a minute.
    #[default(20_000)]
    pub retry_budget_ms: u64,
    /// The folder of a local model. Default: it is downloaded.
    pub path: Option<String>,
    /// The ONNX file of a local model, within its folder. Default `onnx/model.onnx`, or else `model.onnx`.
    pub file: Option<String>,
    /// The pooling of a local model.
    #[default(PoolingMode::Auto)]
    pub pooling: PoolingMode,
    /// Tokens at which a local model cuts a text. Default none: as its files say.
    #[serde(deserialize_with = "none_if_zero")]
    pub max_tokens: Option<u32>,
    /// The folder that keeps downloads. Default: `elacsym/models` in the user's cache folder.
    pub download_dir: Option<String>,
}

/// Splits `models.0.url` into the entry's number and the key. A variable leaves `__` in place of the second dot.
pub(super) fn split_name(name: &str) -> Option<(usize, &str)> {
    let rest = name.strip_prefix(SECTION)?.strip_prefix('.')?;
    let (number, key) = rest.split_once('.').or_else(|| rest.split_once("__"))?;
    Some((number.parse().ok()?, key))
}

/// Elacsym's part of the user's cache folder.
pub fn cache_folder(environment: &[(OsString, OsString)]) -> Option<PathBuf> {
    let folder = |wanted: &str| {
        let variable = environment.iter().find(|(name, _)| name == wanted);
        variable
            .map(|(_, value)| Path::new(value))
            .filter(|path| path.is_absolute())
    };
    let cache = (folder("XDG_CACHE_HOME")
        .or(folder("LOCALAPPDATA"))
        .map(Path::to_owned))
    .or(folder("HOME").map(|home| home.join(".cache")));
    Some(cache?.join("elacsym"))
}

/// Fills in the settings that default to variables.
pub(super) fn complete(models: &mut [ModelSettings], environment: &[(OsString, OsString)]) {
    read_keys(models, environment);
    let download_dir =
        cache_folder(environment).and_then(|cache| Some(cache.join("models").to_str()?.to_owned()));
    for model in models
        .iter_mut()
        .filter(|model| model.api == ModelApi::Local)
    {
        model.download_dir = model.download_dir.take().or(download_dir.clone());
    }
}

/// Takes the keys from the variables that the entries name, unless they have their own.
fn read_keys(models: &mut [ModelSettings], environment: &[(OsString, OsString)]) {
    for model in models.iter_mut().filter(|model| model.api_key.is_none()) {
        let variable = environment.iter().find(|(name, _)| {
            model
                .api_key_env
                .as_deref()
                .is_some_and(|wanted| name == wanted)
        });
        let key = variable
            .and_then(|(_, value)| value.to_str())
            .map(str::trim);
        model.api_key = key.filter(|key| !key.is_empty()).map(Secret::new);
    }
}

/// Adds one message per violated rule.
pub(super) fn check(models: &[ModelSettings], problems: &mut Vec<String>) {
    for (number, model) in models.iter().enumerate() {
        let mut violations = model.violations();
        if !model.name.is_empty()
            && models[..number]
                .iter()
                .any(|other| other.name == model.name)
        {
            violations.push((
                "name",
                format!("repeats `{}`: expected one entry for a name", model.name),
            ));
        }
        let describe = |(key, problem)| format!("`{SECTION}.{number}.{key}` {problem}");
        problems.extend(violations.into_iter().map(describe));
    }
}

impl ModelSettings {
    /// The name of [`Self::default_local`].
    pub const DEFAULT_NAME: &str = "local/all-MiniLM-L6-v2";

    /// The embedding model that the command line offers: small enough for any CPU, and pinned, so that all servers get one file.
    pub fn default_local() -> Self {
        Self {
            name: Self::DEFAULT_NAME.to_owned(),
            api: ModelApi::Local,
            model: Some("Xenova/all-MiniLM-L6-v2".to_owned()),
            revision: Some("751bff37182d3f1213fa05d7196b954e230abad9".to_owned()),
            dims: 384,
            pooling: PoolingMode::Mean,
            max_tokens: Some(256),
            ..Self::default()
        }
    }

    /// The address of the provider or the hub.
    pub fn base_url(&self) -> &str {
        match (self.api, self.url.as_str()) {
            (ModelApi::Local, "") => HUB_URL,
            (_, url) => url,
        }
    }

    /// The provider's name for the model.
    pub fn provider_name(&self) -> &str {
        let short_name = match self.name.split_once('/') {
            Some((provider, name)) if provider == self.api.name() => name,
            _ => &self.name,
        };
        self.model.as_deref().unwrap_or(short_name)
    }

    /// The properties that schemas depend on; `None` if the model reranks.
    ///
    /// The fingerprint is stored, so its formula must stay. It leaves out what may change while the vectors stay comparable: the
    /// address, the API, the key and the limits. A local model replaces it by a digest of its files.
    pub fn identity(&self) -> Option<ModelIdentity> {
        let options = [&self.revision, &self.query_prefix, &self.document_prefix];
        let options = options.map(|text| text.as_deref().unwrap_or_default());
        let parts = [self.provider_name()].into_iter().chain(options);
        let material: String = parts.map(|part| format!("{}:{part}", part.len())).collect();
        (self.dims > 0).then(|| ModelIdentity {
            fingerprint: format!("{:016x}", xxh3_64(material.as_bytes())),
            dims: self.dims,
            min_dims: if self.min_dims == 0 {
                self.dims
            } else {
                self.min_dims
            },
        })
    }

    /// Whether the provider runs on this machine.
    pub fn is_loopback(&self) -> bool {
        Url::parse(self.base_url()).is_ok_and(|url| match url.host() {
            Some(Host::Ipv4(address)) => address.is_loopback(),
            Some(Host::Ipv6(address)) => address.is_loopback(),
            Some(Host::Domain(name)) => name == "localhost",
            None => false,
        })
    }

    /// The keys that break a rule, each with its problem. No message quotes a value that may be a misplaced key.
    fn violations(&self) -> Vec<(&'static str, String)> {
        let mut violations = Vec::new();
        let mut require = |holds: bool, key, problem: &str| {
            violations.extend((!holds).then(|| (key, problem.to_owned())));
        };
        let is_printable = |text: &str| text.bytes().all(|byte| byte.is_ascii_graphic());
        require(
            (1..=NAME_BYTES_MAX).contains(&self.name.len()) && is_printable(&self.name),
            "name",
            &format!(
                "is missing or invalid: expected 1 to {NAME_BYTES_MAX} ASCII characters without spaces"
            ),
        );
        match Url::parse(self.base_url())
            .ok()
            .filter(|url| matches!(url.scheme(), "http" | "https"))
        {
            None => require(
                false,
                "url",
                "is missing or invalid: expected an https:// or http:// URL",
            ),
            Some(url) => {
                require(
                    url.username().is_empty() && url.password().is_none(),
                    "url",
                    "holds credentials: name a variable in `api_key_env` instead",
                );
                require(
                    url.scheme() == "https" || self.allow_http || self.is_loopback(),
                    "url",
                    "is not encrypted: use https://, or set `allow_http` of this model",
                );
            }
        }
        if let Some(variable) = &self.api_key_env {
            let problem = if is_variable_name(variable) {
                format!(
                    "names a variable that is unset or empty: set `{variable}` to the provider's key"
                )
            } else {
                "names a variable that is unset or empty, and looks like a key: expected a name such as `OPENAI_API_KEY`".to_owned()
            };
            require(self.api_key.is_some(), "api_key_env", &problem);
        }
        require(
            self.api_key.iter().all(|key| is_printable(key.expose())),
            "api_key",
            "is invalid: expected ASCII characters without spaces",
        );
        let (dims, max_dims) = (self.dims, limits::VECTOR_DIMS_MAX);
        require(
            dims as usize <= max_dims && (dims > 0 || self.api != ModelApi::Openai),
            "dims",
            &format!(
                "is out of range: expected 1 to {max_dims}, or none for a reranking model with `api` `cohere` or `local`, found {dims}"
            ),
        );
        require(
            self.min_dims <= dims,
            "min_dims",
            &format!(
                "is above `dims`: expected at most {dims}, found {}",
                self.min_dims
            ),
        );
        let is_local = self.api == ModelApi::Local;
        for (key, is_set) in [
            ("path", self.path.is_some()),
            ("file", self.file.is_some()),
            ("pooling", self.pooling != PoolingMode::Auto),
            ("max_tokens", self.max_tokens.is_some()),
        ] {
            require(is_local || !is_set, key, "needs `api` `local`");
        }
        require(
            !is_local || self.path.is_some() || is_relative_path(self.provider_name()),
            "model",
            "is invalid: expected a name such as `intfloat/e5-small-v2`, or a folder in `path`",
        );
        require(
            self.file.iter().all(|file| is_relative_path(file)),
            "file",
            "is invalid: expected a path within the model's folder, such as `onnx/model.onnx`",
        );
        let prefixes = self.query_prefix.iter().chain(&self.document_prefix);
        // Room for one character.
        let min_bytes = prefixes.map(String::len).max().unwrap_or(0) + size_of::<char>();
        require(
            self.max_text_bytes >= min_bytes as u64,
            "max_text_size",
            &format!(
                "leaves no room beside the prefixes: expected at least {min_bytes} bytes, found {}",
                self.max_text_bytes
            ),
        );
        for (key, value) in [
            ("max_batch_texts", self.max_batch_texts as u64),
            ("max_batch_size", self.max_batch_bytes),
            ("max_concurrent", self.max_concurrent as u64),
            ("request_timeout", self.request_timeout_ms),
            ("retry_max_tries", self.retry_max_tries.into()),
        ] {
            require(
                value > 0,
                key,
                "is out of range: expected more than 0, found 0",
            );
        }
        violations
    }
}

/// Whether a text reads as the name of a variable, and so may be quoted: short words in one letter case. Keys have long runs.
fn is_variable_name(text: &str) -> bool {
    const WORD_BYTES_MAX: usize = 15;
    let is_upper = |byte: u8| byte.is_ascii_uppercase() || byte.is_ascii_digit();
    text.split('_').all(|word| {
        word.len() <= WORD_BYTES_MAX
            && (word.bytes().all(is_upper) || word.bytes().all(|byte| byte.is_ascii_lowercase()))
    })
}

/// Whether a name can be part of both a URL and a path, and stays within its folder.
fn is_relative_path(name: &str) -> bool {
    let is_plain = |byte: u8| byte.is_ascii_alphanumeric() || b"-_.".contains(&byte);
    name.split('/')
        .all(|part| !part.is_empty() && !part.starts_with('.') && part.bytes().all(is_plain))
}
