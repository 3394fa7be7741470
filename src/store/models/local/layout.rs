//! The files of a model in the layout of sentence-transformers, and the settings that they hold.

use std::fs::{self, File};
use std::io::{self, Read};
use std::path::{Path, PathBuf};

use serde_json::Value;
use xxhash_rust::xxh3::Xxh3;

use crate::config::{ModelSettings, PoolingMode};

const TOKENIZER: &str = "tokenizer.json";
const TOKENIZER_CONFIG: &str = "tokenizer_config.json";
const SENTENCE_CONFIG: &str = "sentence_bert_config.json";
const POOLING_CONFIG: &str = "1_Pooling/config.json";
const MODULES: &str = "modules.json";
/// The file that names the prefixes. It decides no vector, so a model loads without it.
pub(super) const PROMPTS_CONFIG: &str = "config_sentence_transformers.json";
/// The context of BERT, for files that state none.
const DEFAULT_MAX_TOKENS: u64 = 512;
/// Tokenizers without a limit state an enormous one.
const STATED_TOKENS_MAX: u64 = 1 << 20;

/// A model's folder, as far as it decides the results.
#[derive(Debug)]
pub(super) struct Layout {
    pub(super) graph: PathBuf,
    pub(super) tokenizer: PathBuf,
    pub(super) max_tokens: usize,
    pub(super) pooling: PoolingMode,
    pub(super) is_lowercase: bool,
    pub(super) is_normalized: bool,
    /// A step after the pooling, which only a graph with pooled output can include.
    pub(super) extra_module: Option<String>,
    /// Whether neither the files nor the settings name the pooling.
    is_pooling_guessed: bool,
    /// Whether the files ask for a pooling that leaves out the prefix.
    excludes_prefix: bool,
    /// The prefixes that the files name, for queries and for documents.
    prompts: [Option<String>; 2],
}

/// The ONNX file that the settings select. Errors: a description of what is missing.
fn find_graph(settings: &ModelSettings, exists: impl Fn(&str) -> bool) -> Result<&str, String> {
    let candidates = match &settings.file {
        Some(file) => vec![file.as_str()],
        None => vec!["onnx/model.onnx", "model.onnx"],
    };
    if !exists(TOKENIZER) {
        return Err(format!("expected `{TOKENIZER}` among its files"));
    }
    let graph = candidates.iter().copied().find(|name| exists(name));
    graph.ok_or_else(|| {
        format!(
            "expected `{}` among its files: choose a model with an ONNX export, or name the export in `file`",
            candidates.join("` or `")
        )
    })
}

/// The files in which a large graph may keep its weights.
fn weight_files(graph: &str) -> [String; 2] {
    [format!("{graph}_data"), format!("{graph}.data")]
}

/// The names of the files that are read, among those that exist. Errors: a description of what is missing.
pub(super) fn needed_files(
    settings: &ModelSettings,
    exists: impl Fn(&str) -> bool,
) -> Result<Vec<String>, String> {
    let graph = find_graph(settings, &exists)?;
    let names = [
        graph,
        TOKENIZER,
        TOKENIZER_CONFIG,
        SENTENCE_CONFIG,
        POOLING_CONFIG,
        MODULES,
        PROMPTS_CONFIG,
    ];
    let names = names
        .map(str::to_owned)
        .into_iter()
        .chain(weight_files(graph));
    Ok(names.filter(|name| exists(name)).collect())
}

/// Calls `consume` with each part of a file.
pub(super) fn read_in_parts(path: &Path, mut consume: impl FnMut(&[u8])) -> io::Result<()> {
    let (mut file, mut part) = (File::open(path)?, vec![0; 1 << 20]);
    loop {
        match file.read(&mut part)? {
            0 => return Ok(()),
            n_bytes => consume(&part[..n_bytes]),
        }
    }
}

/// Reads a file of settings; null if there is none.
fn read_json(folder: &Path, name: &str) -> Result<Value, String> {
    match fs::read_to_string(folder.join(name)) {
        Ok(text) => serde_json::from_str(text.trim_start_matches('\u{feff}'))
            .map_err(|error| format!("`{name}` is not JSON: {error}")),
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(Value::Null),
        Err(error) => Err(format!("cannot read `{name}`: {error}")),
    }
}

/// The prefixes for queries and for documents, under the names by which sentence-transformers looks for them.
fn stated_prompts(config: &Value) -> [Option<String>; 2] {
    let default_name = config["default_prompt_name"].as_str();
    [&["query"][..], &["document", "passage", "corpus"]].map(|names| {
        let names = names.iter().copied().chain(default_name);
        let mut prompts = names.filter_map(|name| config["prompts"][name].as_str());
        prompts.find(|prompt| !prompt.is_empty()).map(str::to_owned)
    })
}

fn stated_pooling(config: &Value) -> Result<Option<PoolingMode>, String> {
    let flags = config.as_object().into_iter().flatten();
    let flags = flags.filter(|(_, is_set)| **is_set == true);
    let mut modes: Vec<&str> = flags
        .filter_map(|(name, _)| name.strip_prefix("pooling_mode_"))
        .collect();
    match &config["pooling_mode"] {
        Value::Array(names) => modes.extend(names.iter().filter_map(Value::as_str)),
        name => modes.extend(name.as_str()),
    }
    match modes[..] {
        [] => Ok(None),
        ["mean_tokens" | "mean"] => Ok(Some(PoolingMode::Mean)),
        ["cls_token" | "cls"] => Ok(Some(PoolingMode::Cls)),
        ["lasttoken"] => Ok(Some(PoolingMode::Last)),
        _ => Err(format!(
            "`{POOLING_CONFIG}`: expected pooling by the mean, the first or the last token, found {}",
            modes.join(" and ")
        )),
    }
}

impl Layout {
    /// Reads a folder. Blocks. Errors: a description of the problem.
    pub(super) fn read(folder: &Path, settings: &ModelSettings) -> Result<Self, String> {
        if !folder.is_dir() {
            return Err("its `path` is not a folder".to_owned());
        }
        let graph = find_graph(settings, |name| folder.join(name).is_file())?;
        let sentence_config = read_json(folder, SENTENCE_CONFIG)?;
        let limits = [
            settings.max_tokens.map(u64::from),
            sentence_config["max_seq_length"].as_u64(),
            read_json(folder, TOKENIZER_CONFIG)?["model_max_length"].as_u64(),
        ];
        let mut limits = limits.into_iter().flatten();
        let max_tokens = limits.find(|limit| (1..=STATED_TOKENS_MAX).contains(limit));
        let modules = read_json(folder, MODULES)?;
        let modules: Vec<&str> = (modules.as_array().into_iter().flatten())
            .filter_map(|module| module["type"].as_str()?.rsplit('.').next())
            .collect();
        let is_extra = |module: &&&str| !["Transformer", "Pooling", "Normalize"].contains(*module);
        let (pooling, excludes_prefix) = match settings.pooling {
            PoolingMode::Auto => {
                let config = read_json(folder, POOLING_CONFIG)?;
                (stated_pooling(&config)?, config["include_prompt"] == false)
            }
            mode => (Some(mode), false),
        };
        Ok(Self {
            graph: folder.join(graph),
            tokenizer: folder.join(TOKENIZER),
            max_tokens: max_tokens.unwrap_or(DEFAULT_MAX_TOKENS) as usize,
            pooling: pooling.unwrap_or(PoolingMode::Mean),
            is_pooling_guessed: pooling.is_none(),
            excludes_prefix,
            prompts: stated_prompts(&read_json(folder, PROMPTS_CONFIG).unwrap_or_default()),
            is_lowercase: sentence_config["do_lower_case"] == true,
            is_normalized: modules.is_empty() || modules.contains(&"Normalize"),
            extra_module: modules
                .iter()
                .find(is_extra)
                .map(|module| (*module).to_owned()),
        })
    }

    /// Returns a warning for each setting that is guessed or not followed. Following them unasked would change the vectors of
    /// namespaces that have some already. Errors: a description of a setting that cannot be followed.
    pub(super) fn check(
        &self,
        settings: &ModelSettings,
        needs_pooling: bool,
    ) -> Result<Vec<String>, String> {
        let prefixes = [
            ("query_prefix", &settings.query_prefix),
            ("document_prefix", &settings.document_prefix),
        ];
        let has_prefix = prefixes
            .iter()
            .any(|(_, prefix)| prefix.as_deref().is_some_and(|prefix| !prefix.is_empty()));
        if self.excludes_prefix && has_prefix && self.pooling == PoolingMode::Mean {
            return Err(format!(
                "`{POOLING_CONFIG}`: `include_prompt` is false, but the mean would include the prefix: remove the prefixes, or set \
                 `pooling` to `mean` to accept that"
            ));
        }
        let mut warnings = Vec::new();
        if self.is_pooling_guessed && needs_pooling {
            warnings.push(format!(
                "no `{POOLING_CONFIG}` names its pooling, so the mean is taken: set `pooling` to `mean`, or to `cls` or `last` if \
                 its description says so"
            ));
        }
        for ((key, prefix), prompt) in prefixes.into_iter().zip(&self.prompts) {
            if let (None, Some(prompt)) = (prefix, prompt) {
                warnings.push(format!(
                    "`{PROMPTS_CONFIG}` names a prompt that is not used: set `{key}` to {prompt:?}"
                ));
            }
        }
        Ok(warnings)
    }

    /// Digests the weights, the tokenizer and the settings that decide a text's vector, but not where the files came from. Blocks.
    ///
    /// The fingerprint is stored, so its formula must stay.
    pub(super) fn fingerprint(&self, settings: &ModelSettings) -> Result<String, String> {
        let mut hasher = Xxh3::new();
        let weights = weight_files(&self.graph.to_string_lossy()).map(PathBuf::from);
        let weights = weights.iter().filter(|path| path.is_file());
        for path in [&self.graph, &self.tokenizer].into_iter().chain(weights) {
            read_in_parts(path, |part| hasher.update(part))
                .map_err(|error| format!("cannot read its files: {error}"))?;
        }
        let options = serde_json::json!([
            self.pooling,
            self.max_tokens,
            self.is_lowercase,
            self.is_normalized,
            settings.query_prefix,
            settings.document_prefix,
        ]);
        hasher.update(options.to_string().as_bytes());
        Ok(format!("{:016x}", hasher.digest()))
    }
}
