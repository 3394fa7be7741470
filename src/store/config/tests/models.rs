//! `[[models]]` from each source, its rules and its fingerprint.

use std::ffi::OsString;

use super::{SAMPLE, assert_refused, from_environment, from_file};
use crate::config::{ModelApi, ModelSettings, Secret, keys, resolve};

const ENTRY: &str =
    "[[models]]\nname = \"openai/small\"\nurl = \"https://models.test/v1\"\ndims = 8\n";

fn fingerprint(extra_keys: &str) -> String {
    let settings = from_file(&format!("{ENTRY}{extra_keys}")).expect("valid");
    settings.models[0].identity().expect("embeds").fingerprint
}

#[test]
fn variables_and_flags_override_the_entries_of_a_file_by_number() {
    let text = format!(
        "{ENTRY}api_key_env = \"PROVIDER_KEY\"\nmax_text_size = \"1KiB\"\n\
         [[models]]\nname = \"ranker\"\napi = \"cohere\"\nurl = \"https://models.test/v2\""
    );
    let variables = [
        ("PROVIDER_KEY", "hunter2\n"),
        ("ELACSYM_MODELS__1__REQUEST_TIMEOUT", "2s"),
    ];
    let variables = variables.map(|(name, value)| (OsString::from(name), OsString::from(value)));
    let flags = [("models.0.min_dims".to_owned(), "2".to_owned())];
    let settings = resolve(Some(("node.toml", &text)), variables, &flags).expect("valid");
    let [small, ranker] = &settings.models[..] else {
        panic!("expected two models: {settings:?}");
    };
    assert_eq!(
        (small.provider_name(), small.max_text_bytes, small.min_dims),
        ("small", 1_024, 2)
    );
    assert_eq!(small.api_key.as_ref().map(Secret::expose), Some("hunter2"));
    assert_eq!(
        (ranker.api, ranker.request_timeout_ms),
        (ModelApi::Cohere, 2_000)
    );
    assert_eq!((ranker.identity(), &ranker.api_key), (None, &None));
    let json = serde_json::to_string(&settings).expect("settings serialise");
    assert!(!format!("{settings:?}{json}").contains("hunter2"));
}

#[test]
fn invalid_models_are_refused_without_quoting_secrets() {
    for (text, problem) in [
        (
            format!("{ENTRY}{ENTRY}"),
            "`models.1.name` repeats `openai/small`",
        ),
        (
            format!("{ENTRY}dimms = 3"),
            "line 5 is unknown: the nearest known key of a model is `dims`",
        ),
        (
            format!("{ENTRY}api = \"other\""),
            "expected `openai`, `cohere` or `local`",
        ),
        (
            format!("{ENTRY}path = \"folder\""),
            "`models.0.path` needs `api` `local`",
        ),
        (
            format!("{ENTRY}api = \"local\"\nmodel = \"../other\""),
            "`models.0.model` is invalid",
        ),
        (
            format!("{ENTRY}api = \"local\"\nfile = \"/etc/model.onnx\""),
            "`models.0.file` is invalid",
        ),
        (
            format!("{ENTRY}api_key_env = \"hunter2\""),
            "names a variable that is unset",
        ),
        (
            format!("{ENTRY}api_key_env = \"E5_API_KEY\""),
            "unset or empty: set `E5_API_KEY`",
        ),
        (
            format!("{ENTRY}api_key = \"hunter2 x\""),
            "`models.0.api_key` is invalid",
        ),
        (
            format!("{ENTRY}min_dims = 9"),
            "expected at most 8, found 9",
        ),
        (
            format!("{ENTRY}max_concurrent = 0"),
            "`models.0.max_concurrent` is out of range",
        ),
        (
            format!("{ENTRY}request_timeout = 5"),
            "a duration with a unit",
        ),
        (
            format!("{ENTRY}max_text_size = \"8B\"\nquery_prefix = \"query: \""),
            "at least 11 bytes",
        ),
        (
            ENTRY.replace("dims = 8", ""),
            "`models.0.dims` is out of range",
        ),
        (ENTRY.replace("https://", "http://"), "is not encrypted"),
        (
            ENTRY.replace("https://", "https://me:hunter2@"),
            "holds credentials",
        ),
        (
            ENTRY.replace("[[models]]", "[models]"),
            "expected `[[models]]`",
        ),
    ] {
        let result = from_file(&text);
        assert!(!format!("{result:?}").contains("hunter2"), "{result:?}");
        assert_refused(result, &[problem]);
    }
    assert_refused(
        from_environment(&[("ELACSYM_MODELS__1__NAME", "m")]),
        &["`models.0.name` is missing"],
    );
    assert_refused(
        from_environment(&[("ELACSYM_MODELS__64__NAME", "m")]),
        &["at most 64 models"],
    );
}

#[test]
fn fingerprint_changes_only_with_the_settings_that_decide_the_vectors() {
    let plain = fingerprint("");
    assert_eq!(plain, "a0d7d46cd11525fc");
    for same in [
        "model = \"small\"",
        "api_key = \"k\"",
        "max_batch_texts = 1",
        "min_dims = 2",
    ] {
        assert_eq!(fingerprint(same), plain, "{same}");
    }
    let keys = ["model", "revision", "query_prefix", "document_prefix"];
    let mut all = keys
        .map(|key| fingerprint(&format!("{key} = \"x\"")))
        .to_vec();
    all.push(plain);
    all.sort();
    all.dedup();
    assert_eq!(all.len(), keys.len() + 1);
}

#[test]
fn sample_config_file_shows_every_key_of_a_model_with_its_default() {
    let (_, entry) = SAMPLE.split_once("#[[models]]\n").expect("an example");
    let lines = entry.lines().filter(|line| !line.starts_with("# "));
    let lines: Vec<&str> = lines.filter_map(|line| line.strip_prefix('#')).collect();
    let mut sample_keys: Vec<_> = lines
        .iter()
        .filter_map(|line| line.split(' ').next())
        .collect();
    let keys = keys::all().into_iter().filter(keys::Key::is_of_model);
    let mut names: Vec<_> = keys.map(|key| key.name).collect();
    names.sort();
    sample_keys.sort_unstable();
    assert_eq!(sample_keys, names);
    let settings = from_file(&format!("[[models]]\n{}", lines.join("\n"))).expect("valid");
    let model = &settings.models[0];
    let expected = ModelSettings {
        name: model.name.clone(),
        url: model.url.clone(),
        dims: model.dims,
        ..ModelSettings::default()
    };
    assert_eq!(*model, expected);
}
