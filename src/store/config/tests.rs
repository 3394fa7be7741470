use std::ffi::OsString;

use super::*;
use crate::error::{Code, Result};

mod models;
mod units;

const SAMPLE: &str = include_str!("../../../config/elacsym.toml");
const DIGEST: &str = "2bd806c97f0e00af1a1fc3328fa763a9269723c8db8fac4f93af71db186d6e90";

fn from_file(text: &str) -> Result<Settings> {
    resolve(Some(("node.toml", text)), [], &[])
}

fn from_environment(variables: &[(&str, &str)]) -> Result<Settings> {
    let os = |(name, value): &(&str, &str)| (OsString::from(name), OsString::from(value));
    resolve(None, variables.iter().map(os), &[])
}

fn from_flag(name: &str, value: &str) -> Result<Settings> {
    resolve(None, [], &[(name.to_owned(), value.to_owned())])
}

/// The keys of the sections, each with its name in the manual and that of its field.
fn key_names() -> Vec<(String, String)> {
    let keys = keys::all().into_iter().filter(|key| !key.is_of_model());
    keys.map(|key| {
        key.names()
            .map(|name| format!("{}.{name}", key.section))
            .into()
    })
    .collect()
}

/// Asserts that the settings are rejected with a message containing all `fragments`.
fn assert_refused(result: Result<Settings>, fragments: &[&str]) {
    let error = result.expect_err("the settings must be refused");
    assert_eq!(error.code(), Code::InvalidConfig);
    for fragment in fragments {
        assert!(
            error.message().contains(fragment),
            "no `{fragment}` in `{}`",
            error.message()
        );
    }
}

#[test]
fn sample_config_file_parses_to_the_default_settings() {
    assert_eq!(
        from_file(SAMPLE).expect("the sample is valid"),
        Settings::default()
    );
}

#[test]
fn sample_config_file_lists_every_setting_with_a_comment() {
    let mut section = "";
    let mut sample_keys = Vec::new();
    let mut previous_line = "";
    for line in SAMPLE.lines() {
        if let Some(name) = line.strip_prefix('[') {
            section = name.trim_end_matches(']');
        } else if let Some((key, _)) = line.split_once(" = ").filter(|_| !line.starts_with('#')) {
            assert!(
                previous_line.starts_with("# "),
                "no comment above `{section}.{key}`"
            );
            sample_keys.push(format!("{section}.{key}"));
        }
        previous_line = line;
    }
    let mut names: Vec<_> = key_names().into_iter().map(|(name, _)| name).collect();
    names.sort();
    sample_keys.sort();
    assert_eq!(sample_keys, names);
}

#[test]
fn no_listener_is_open_to_the_network_without_api_keys() {
    let names = key_names();
    let listeners = (names.iter().map(|(name, _)| name.as_str()))
        .filter(|name| name.ends_with("listen") || *name == "server.grpc");
    let listeners: Vec<_> = listeners.collect();
    assert!(listeners.len() >= 4, "{listeners:?}");
    for name in listeners {
        from_flag(name, "127.0.0.1:4000").expect(name);
        assert_refused(
            from_flag(name, "0.0.0.0:4000"),
            &[name, "open to the network"],
        );
    }
}

#[test]
fn incomplete_access_settings_and_invalid_prices_and_tiers_are_refused() {
    let network = "[server]\nlisten = \"0.0.0.0:3000\"\n";
    for (text, problem) in [
        (format!("{network}[auth]\nrequired = true"), None),
        (
            format!("{network}[jwt]\njwks = \"k\"\nissuer = \"i\"\naudience = \"a\""),
            None,
        ),
        (
            format!("{network}[tls]\ncert = \"c\"\nkey = \"k\""),
            Some("open to the network"),
        ),
        (
            "[jwt]\njwks = \"k\"\nissuer = \"i\"".into(),
            Some("expected all or none"),
        ),
        (
            "[tls]\ncert = \"c\"".into(),
            Some("expected both or neither"),
        ),
        ("[tls]\nclient_ca = \"c\"".into(), Some("needs `tls.cert`")),
        ("[usage]\nread_price = 0.4\nwrite_price = 5".into(), None),
        ("[usage]\nread_price = -0.4".into(), Some("a price")),
        (
            "[quota]\ndefault_tier = \"gold\"".into(),
            Some("`enterprise`"),
        ),
    ] {
        match (resolve(Some(("node.toml", &text)), [], &[]), problem) {
            (Ok(_), None) => {}
            (Err(error), Some(problem)) if error.message().contains(problem) => {}
            (found, _) => panic!("{text}: {found:?}"),
        }
    }
}

#[test]
fn flag_overrides_environment_variable_which_overrides_config_file() {
    let file = Some((
        "node.toml",
        "[log]\nlevel = \"warn\"\n[query]\nmax_queue_ms = 1\nmax_concurrent = 1",
    ));
    let environment = [
        ("ELACSYM_QUERY__MAX_QUEUE_MS", "2"),
        ("ELACSYM_QUERY__MAX_CONCURRENT", "2"),
    ]
    .map(|(name, value)| (OsString::from(name), OsString::from(value)));
    let flags = [("query.max_queue_ms".to_owned(), "3".to_owned())];
    let settings = resolve(file, environment, &flags).expect("valid");
    assert_eq!(settings.log.level, "warn");
    assert_eq!(settings.query.max_concurrent, 2);
    assert_eq!(settings.query.max_queue_ms, 3);
}

#[test]
fn unknown_key_in_file_is_refused_with_its_line_and_a_suggestion() {
    assert_refused(
        from_file("[server]\nlisten = \"127.0.0.1:1\"\n\nlisen = \"127.0.0.1:1\""),
        &["`server.lisen`", "`node.toml` line 4", "`server.listen`"],
    );
    assert_refused(
        from_file("[sever]\nlisten = \"x\""),
        &["`sever.listen`", "line 2", "`server.listen`"],
    );
    from_file("[server]").expect("a known section may be empty");
    assert_refused(from_file("[nothing]"), &["`nothing`", "line 1"]);
    assert_refused(from_file("\nlisten = 3"), &["`listen`", "line 2"]);
    assert_refused(
        from_file("[log.level]\nx = 1"),
        &["`log.level`", "line 1", "expected text", "a table"],
    );
}

#[test]
fn unknown_environment_variable_is_refused_with_a_suggestion() {
    assert_refused(
        from_environment(&[("ELACSYM_SERVER__LISEN", "x")]),
        &["`ELACSYM_SERVER__LISEN`", "`ELACSYM_SERVER__LISTEN`"],
    );
    for unknown in [
        "ELACSYM_LISTEN",
        "ELACSYM_server__listen",
        "ELACSYM_SERVER_LISTEN",
        "ELACSYM_",
    ] {
        assert_refused(
            from_environment(&[(unknown, "127.0.0.1:1")]),
            &[unknown, "is unknown"],
        );
    }
}

#[test]
fn unrelated_environment_variables_leave_the_settings_at_their_defaults() {
    let variables = [
        ("PATH", "/bin"),
        ("ELACSYM_TEST_SEED", "1"),
        ("ELACSYMX__Y", "1"),
    ];
    assert_eq!(
        from_environment(&variables).expect("valid"),
        Settings::default()
    );
}

#[test]
fn unknown_flag_is_refused_with_a_suggestion() {
    assert_refused(
        from_flag("storage.uri", "x"),
        &["`storage.uri`", "command line", "`storage.url`"],
    );
}

#[test]
fn setting_of_the_wrong_type_is_refused_with_its_key_and_the_expected_type() {
    let cases: &[(&str, &[&str])] = &[
        (
            "[query]\nmax_queue_ms = \"8\"",
            &["`query.max_queue_ms`", "whole number", "text `8`"],
        ),
        (
            "[query]\nmax_queue_ms = -8",
            &["whole number", "number `-8`"],
        ),
        (
            "[query]\nmax_queue_ms = 0.5",
            &["whole number", "a number with a fraction"],
        ),
        (
            "[server]\nlisten = \"localhost\"",
            &["`server.listen`", "127.0.0.1:3000", "`localhost`"],
        ),
        (
            "[storage]\nallow_http = 1",
            &["true or false", "number `1`"],
        ),
        ("[storage]\nurl = \"\"", &["`storage.url`", "expected text"]),
        ("[log]\nformat = \"yaml\"", &["`text` or `json`", "`yaml`"]),
        (
            "[wal]\nfreshness = \"never\"",
            &["`auto` or `always_check`", "`never`"],
        ),
        ("[auth]\nkey_digests = [1]", &["64 hex digits", "list"]),
    ];
    for (text, fragments) in cases {
        assert_refused(from_file(text), fragments);
    }
    assert_refused(
        from_environment(&[("ELACSYM_COMPUTE__THREADS", "many")]),
        &["whole number", "`many`"],
    );
    let flags = [("log.format".to_owned(), "json".to_owned())];
    let overridden = resolve(Some(("node.toml", "[log]\nformat = 3")), [], &flags);
    assert_refused(overridden, &["`log.format`", "line 2"]);
}

#[test]
fn numbers_in_the_file_accept_underscores_and_radix_prefixes() {
    let settings = from_file("[tail]\nslow_bytes = 1_000\nmax_bytes = 0x800").expect("valid");
    assert_eq!(
        (settings.tail.slow_bytes, settings.tail.max_bytes),
        (Some(1_000), Some(2_048))
    );
}

#[test]
fn zero_in_a_later_source_returns_a_setting_to_the_choice_of_the_program() {
    let file = Some(("node.toml", "[flush]\nslots = 5\nage = \"1s\""));
    let flags = [("flush.slots", "0"), ("flush.age", "0s")]
        .map(|(name, value)| (name.to_owned(), value.to_owned()));
    let flush = resolve(file, [], &flags).expect("valid").flush;
    assert_eq!((flush.slots, flush.age_ms), (None, None));
}

#[test]
fn several_invalid_settings_are_reported_in_one_error() {
    let result = from_file("[log]\nleve = \"x\"\nformat = 3\n[query]\nmax_queue_ms = true");
    let error = result.expect_err("three problems");
    assert_eq!(error.facts().len(), 3);
    assert_refused(
        Err(error),
        &[
            "3 problems",
            "`log.leve`",
            "`log.format`",
            "`query.max_queue_ms`",
        ],
    );
}

#[test]
fn toml_syntax_error_gives_the_line_number_without_quoting_the_line() {
    let error = from_file("[storage]\nsecret_access_key = hunter2\n").expect_err("not TOML");
    assert!(error.message().contains("line 2"), "{}", error.message());
    assert!(!error.message().contains("hunter2"), "{}", error.message());
}

#[test]
fn secret_settings_are_redacted_in_debug_json_and_error_messages() {
    let settings = from_environment(&[
        ("ELACSYM_STORAGE__ACCESS_KEY_ID", "id"),
        ("ELACSYM_STORAGE__SECRET_ACCESS_KEY", "hunter2"),
    ])
    .expect("valid");
    let secret = settings.storage.secret_access_key.as_ref().expect("set");
    assert_eq!(secret.expose(), "hunter2");
    let json = serde_json::to_string(&settings).expect("settings serialise");
    assert!(!format!("{settings:?}{json}").contains("hunter2"));

    for result in [
        from_flag("auth.key_digests", "hunter2"),
        from_file("[auth]\nkey_digests = \"hunter2\""),
        from_file("[storage]\nsecret_access_key = 271828"),
        from_file("[[models]]\napi_key = 271828"),
    ] {
        let message = result.expect_err("the wrong type").message().to_owned();
        assert!(message.contains(" characters"), "{message}");
        assert!(
            !message.contains("hunter2") && !message.contains("271828"),
            "{message}"
        );
    }
}

#[test]
fn api_key_digests_are_parsed_with_and_without_a_name() {
    let upper = DIGEST.to_uppercase().replace('2', "3");
    let settings = from_flag("auth.key_digests", &format!("ops:{DIGEST}, {upper}")).expect("valid");
    let [named, plain] = settings.auth.key_digests.as_slice() else {
        panic!(
            "expected two digests, found {:?}",
            settings.auth.key_digests
        );
    };
    assert_eq!(named.to_string(), format!("ops:{DIGEST}"));
    assert_eq!((named.sha256[0], named.sha256[31]), (0x2b, 0x90));
    assert_eq!(plain.to_string(), upper.to_lowercase());
}

#[test]
fn malformed_api_key_digest_is_refused() {
    let long_name = format!("{}:{DIGEST}", "n".repeat(65));
    let no_hex = DIGEST.replace('2', "g");
    let two_bytes = DIGEST.replacen("2b", "é", 1);
    for text in [
        &DIGEST[1..],
        &no_hex,
        &two_bytes,
        &format!(":{DIGEST}"),
        &long_name,
        "a b:",
    ] {
        assert_eq!(KeyDigest::parse(text), None, "{text}");
    }
}

#[test]
fn public_listen_address_without_an_api_key_is_refused_with_advice() {
    assert_refused(
        from_flag("server.listen", "0.0.0.0:3000"),
        &[
            "`server.listen` is `0.0.0.0:3000`",
            "printf %s KEY | sha256sum",
        ],
    );
    assert!(from_flag("server.listen", "[::1]:0").is_ok());
    let flags = [
        ("server.listen", "0.0.0.0:3000"),
        ("auth.key_digests", DIGEST),
    ]
    .map(|(name, value)| (name.to_owned(), value.to_owned()));
    assert!(resolve(None, [], &flags).is_ok());
}

#[test]
fn out_of_range_and_conflicting_settings_are_refused() {
    let cases: &[(&str, &str)] = &[
        (
            "[server]\nmax_body_bytes = 268435457",
            "above the hard limit",
        ),
        (
            "[server]\nmax_inflight_body_bytes = 1",
            "too small for one body",
        ),
        (
            "[server]\nrequest_timeout_ms = 0",
            "`server.request_timeout` is 0",
        ),
        (
            "[storage]\nurl = \"s3://id:key@bucket\"",
            "holds credentials",
        ),
        ("[storage]\naccess_key_id = \"id\"", "must be set together"),
        (
            "[storage]\nendpoint = \"http://127.0.0.1:9000\"",
            "not encrypted",
        ),
        ("[storage]\nendpoint = \"127.0.0.1:9000\"", "is not a URL"),
        ("[wal]\nformat_level = 18", "found 18"),
        (
            "[retention]\nerasure_deadline = \"24h\"",
            "2 times the 86400 s of `gc.undelete_grace`",
        ),
        (
            "[encryption]\nallowed_keys = [\"key\"]",
            "`NAMESPACES=KEYS`",
        ),
        ("[vector_index]\nmin_rows = 0", "vector_index.min_rows"),
        ("[backup]\nkeep = 0", "backup.keep"),
        ("[remote]\nregions = [\"eu\"]", "expected `region=URL`"),
        ("[remote]\nallowed_urls = [\"\"]", "empty entry"),
        ("[remote]\naccess_key_id = \"a\"", "both or neither"),
        (
            "[tail]\nslow_bytes = 3\nmax_bytes = 2",
            "above `tail.max_size`",
        ),
        (
            "[tail]\nnode_bytes = 1\nmax_bytes = 2",
            "too small for one full tail",
        ),
        ("[memory]\nlimit = \"1MiB\"", "`0B` or at least `256MiB`"),
        ("[cache]\nmemory_bytes = 1", "0 or at least 16777216"),
        ("[cache]\ndisk_bytes = 1", "at least 536870912"),
        ("[compute]\nthreads = 5000", "0 to 4096"),
        ("[compute]\nbackground_threads = 5000", "0 to 4096"),
    ];
    for (text, fragment) in cases {
        assert_refused(from_file(text), &[fragment]);
    }
    let twice = format!("[auth]\nkey_digests = [\"a:{DIGEST}\", \"b:{DIGEST}\"]");
    assert_refused(from_file(&twice), &["entry 2", "repeats"]);
    let two_rules = "[storage]\naccess_key_id = \"id\"\n[compute]\nthreads = 5000";
    assert_refused(
        from_file(two_rules),
        &["2 problems", "must be set together", "0 to 4096"],
    );
}

#[test]
fn explicit_config_file_that_is_missing_is_refused() {
    let folder = tempfile::tempdir().expect("a temporary folder");
    let path = folder.path().join("absent.toml");
    assert_refused(load(Some(&path), &[]), &["cannot open", "absent.toml"]);
}

#[test]
fn config_file_over_the_size_limit_is_refused() {
    let folder = tempfile::tempdir().expect("a temporary folder");
    let path = folder.path().join("large.toml");
    std::fs::write(&path, "#".repeat((1 << 20) + 1)).expect("written");
    assert_refused(load(Some(&path), &[]), &["too large", "large.toml"]);
}

#[test]
fn client_and_kubernetes_environment_variables_are_not_read_as_settings() {
    let variables = [
        ("ELACSYM_URL", "http://127.0.0.1:3000"),
        ("ELACSYM_API_KEY", "hunter2"),
        // Kubernetes service links for `elacsym` and `elacsym-gateway`.
        ("ELACSYM_SERVICE_HOST", "10.0.0.1"),
        ("ELACSYM_SERVICE_PORT", "3000"),
        ("ELACSYM_SERVICE_PORT_HTTP", "3000"),
        ("ELACSYM_PORT", "tcp://10.0.0.1:3000"),
        ("ELACSYM_PORT_3000_TCP", "tcp://10.0.0.1:3000"),
        ("ELACSYM_PORT_3000_TCP_ADDR", "10.0.0.1"),
        ("ELACSYM_PORT_3000_TCP_PORT", "3000"),
        ("ELACSYM_PORT_3000_TCP_PROTO", "tcp"),
        ("ELACSYM_GATEWAY_SERVICE_HOST", "10.0.0.1"),
        ("ELACSYM_GATEWAY_PORT", "tcp://10.0.0.1:3000"),
    ];
    assert_eq!(
        from_environment(&variables).expect("valid"),
        Settings::default()
    );
    for (unknown, value) in [("ELACSYM_PORT", "3000"), ("ELACSYM_URLS", "x")] {
        assert_refused(
            from_environment(&[(unknown, value)]),
            &[unknown, "is unknown"],
        );
    }
}

#[test]
fn rust_log_applies_unless_the_log_level_is_configured() {
    let rust_log = |variables: &[(&str, &str)]| {
        let settings = from_environment(variables).expect("valid");
        (settings.log.rust_log, settings.log.level)
    };
    let (debug, info) = ("debug".to_owned(), "info".to_owned());
    assert_eq!(
        rust_log(&[("RUST_LOG", "debug")]),
        (Some(debug), info.clone())
    );
    assert_eq!(rust_log(&[("RUST_LOG", " ")]), (None, info));
    let both = [("RUST_LOG", "debug"), ("ELACSYM_LOG__LEVEL", "warn")];
    assert_eq!(rust_log(&both), (None, "warn".to_owned()));
    let beside = |file: &str| {
        let variable = [(OsString::from("RUST_LOG"), OsString::from("debug"))];
        let settings = resolve(Some(("node.toml", file)), variable, &[]).expect("valid");
        settings.log.rust_log.is_some()
    };
    assert!(!beside("[log]\nlevel = \"warn\""));
    assert!(beside(SAMPLE), "the sample file only repeats defaults");
}
