//! The usual mistakes of a newcomer get a message with the right way.

use std::process::Command;

use serde_json::{Value, json};

use crate::rig::Rig;

/// All that the command prints, and whether it succeeds.
fn run(arguments: &str) -> (bool, String) {
    let dir = tempfile::tempdir().expect("a folder");
    std::fs::write(dir.path().join("a.md"), "A note.").expect("written");
    let mut command = Command::new(env!("CARGO_BIN_EXE_elacsym"));
    let output = command
        .args(arguments.split(' '))
        .current_dir(&dir)
        .output()
        .expect("it starts");
    let printed = [output.stdout, output.stderr].concat();
    (
        output.status.success(),
        String::from_utf8_lossy(&printed).into_owned(),
    )
}

#[test]
fn command_that_finds_no_server_says_how_to_start_one() {
    // A socket that is bound and does not listen refuses connections, and no other test can take its port.
    let socket = tokio::net::TcpSocket::new_v4().expect("a socket");
    socket.bind(([127, 0, 0, 1], 0).into()).expect("bound");
    let url = format!("http://{}", socket.local_addr().expect("an address"));
    for command in [
        "import t a.md",
        "query t note",
        "search t note",
        "export t",
        "ns list",
    ] {
        let (is_done, told) = run(&format!("{command} --url {url}"));
        assert!(
            !is_done && told.contains("`elacsym serve`") && told.contains("--storage-url"),
            "{command}: {told}"
        );
    }
}

#[test]
fn command_says_when_settings_make_it_ignore_the_server() {
    let socket = tokio::net::TcpSocket::new_v4().expect("a socket");
    socket.bind(([127, 0, 0, 1], 0).into()).expect("bound");
    let address = socket.local_addr().expect("an address");
    let (is_done, told) = run(&format!(
        "ns list --url {address} --set storage.url=memory://"
    ));
    assert!(
        is_done && told.contains("does not call the server"),
        "{told}"
    );
}

#[test]
fn help_names_text_search_and_a_setting_of_other_engines_gets_its_advice() {
    assert!(
        run("--help")
            .1
            .lines()
            .next()
            .is_some_and(|line| line.contains("full-text"))
    );
    for (setting, advice) in [
        ("compaction.interval_secs=5", "cron"),
        ("compaction.min_segment_size=5", "compaction.target_size"),
    ] {
        let (is_done, told) = run(&format!("doctor --set {setting}"));
        assert!(!is_done && told.contains(advice), "{told}");
    }
}

#[tokio::test]
async fn wrong_field_or_version_of_a_route_is_answered_with_the_right_one() {
    let rig = Rig::new();
    rig.write(json!({"upsert_rows": [{"id": 1}]})).await;
    for (method, path, body, advice) in [
        (
            "POST",
            "/v2/namespaces/t/query",
            json!({"q": "sea"}),
            r#"did you mean `"search": "sea"`?"#,
        ),
        (
            "GET",
            "/v2/namespaces",
            Value::Null,
            "did you mean `/v1/namespaces`?",
        ),
        (
            "GET",
            "/v2/namespaces/t/schema",
            Value::Null,
            "did you mean `/v1/namespaces/t/schema`?",
        ),
        (
            "GET",
            "/v2/nothing",
            Value::Null,
            "no such route: GET /v2/nothing",
        ),
    ] {
        let (status, reply) = rig.call(method, path, body).await;
        let message = reply["error"].as_str().unwrap_or_default();
        assert!(
            (400..500).contains(&status) && message.ends_with(advice),
            "{path}: {reply}"
        );
    }
}
