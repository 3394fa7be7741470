//! `elacsym admin` against a server process with mutual TLS, and that server's log at its most verbose.

use std::path::Path;
use std::process::Command;

use serde_json::{Value, json};

use super::connections::{Authority, install};
use crate::process::ServerProcess;
use crate::rig::assert_includes;

fn command(dir: &Path, words: &str) -> Command {
    let mut command = Command::new(env!("CARGO_BIN_EXE_elacsym"));
    command
        .current_dir(dir)
        .args(words.split_whitespace())
        .env("NO_PROXY", "127.0.0.1");
    command
}

/// The standard output of a command that succeeds, or else its standard error.
fn run(dir: &Path, words: &str) -> Result<String, String> {
    let output = command(dir, words).output().expect("it starts");
    let text = |bytes: &[u8]| String::from_utf8_lossy(bytes).trim().to_owned();
    if output.status.success() {
        Ok(text(&output.stdout))
    } else {
        Err(text(&output.stderr))
    }
}

#[test]
fn admin_cli_sets_up_a_tenant_without_logging_secrets_or_documents() {
    let (dir, authority) = (tempfile::tempdir().expect("a folder"), Authority::new("a"));
    let dir = dir.path();
    install(dir, authority.issue(), Some(authority.pem()));
    std::fs::write(dir.join("client.pem"), authority.issue().concat()).expect("written");
    let rows: String = (0..5)
        .map(|id| format!("{}\n", json!({"id": id, "n": id, "text": "confidential"})))
        .collect();
    std::fs::write(dir.join("rows.ndjson"), rows).expect("written");
    std::fs::write(
        dir.join("wrong.ndjson"),
        r#"{"id": 1, "n": "confidential"}"#,
    )
    .expect("written");
    let root = run(
        dir,
        "admin keys create root --role admin --namespaces * --storage-url store",
    )
    .expect("a key");

    let settings = "--set auth.required=true --set tls.cert=cert.pem --set tls.key=key.pem --set tls.client_ca=ca.pem --set log.level=trace";
    let mut serve = command(
        dir,
        &format!("serve --listen 127.0.0.1:0 --storage-url store {settings}"),
    );
    let log = std::fs::File::create(dir.join("log")).expect("a file");
    let mut server = ServerProcess::spawn(serve.stderr(log));
    let address = server.announced("listening on https://");
    let call = |key: &str, words: &str| {
        run(
            dir,
            &format!(
                "{words} --url https://{address} --ca-cert ca.pem --client-cert client.pem --api-key {key}"
            ),
        )
    };
    let json = |words: &str| {
        serde_json::from_str::<Value>(&call(&root, words).expect(words)).expect("JSON")
    };

    run(
        dir,
        &format!("health --set server.listen={address} {settings}"),
    )
    .expect("ready");
    let created =
        json("admin namespaces create acme --tier free max_results_per_query=2 max-vectors=5");
    assert_includes(
        &created["quotas"],
        json!({"max_vectors": 5, "max_batch_size": 100}),
    );
    let writer = call(
        &root,
        "admin keys create writer --role write --namespaces acme,acme-*",
    )
    .expect("a key");
    let reader = call(
        &root,
        "admin keys create reader --role read --namespaces acme --filter n>1 --hide text",
    )
    .expect("a key");
    call(&writer, "import rows.ndjson -n acme").expect("imported");
    call(&writer, "import wrong.ndjson -n acme").expect_err("a wrong type");
    assert_eq!(
        call(&reader, "export acme")
            .expect("pages of two")
            .lines()
            .collect::<Vec<_>>(),
        [2, 3, 4].map(|n| json!({"id": n, "n": n}).to_string())
    );
    assert!(
        call(&writer, "admin keys list")
            .expect_err("no operator")
            .contains("the role `admin` in `*`")
    );
    json("admin namespaces quotas acme max_storage_bytes=4");
    assert!(
        call(&writer, "import rows.ndjson -n acme")
            .expect_err("too many")
            .contains("/ 4 bytes")
    );
    assert_includes(
        &json("admin stats acme"),
        json!({"vector_count": 5, "quota_utilization": 1.0, "total_upserts": 5}),
    );
    let rotated = call(&root, "admin keys rotate reader").expect("a key");
    assert!(
        call(&reader, "ns list")
            .expect_err("rotated")
            .contains("not valid")
    );
    assert_eq!(call(&rotated, "ns list").as_deref(), Ok("acme"));
    json("admin keys revoke writer");
    assert_eq!(
        json("admin namespaces status acme suspended")["status"],
        "suspended"
    );
    assert_eq!(
        call(&root, "admin keys list")
            .expect("keys")
            .lines()
            .count(),
        2
    );
    assert_eq!(
        call(&root, "admin audit").expect("entries").lines().count(),
        8
    );

    drop(server);
    let log = std::fs::read_to_string(dir.join("log")).expect("a log");
    for secret in [&root, &writer, &reader, &rotated, "confidential"] {
        assert_eq!(log.lines().find(|line| line.contains(secret)), None);
    }
    let audited = |part: &str| {
        log.lines()
            .any(|line| line.contains("elacsym::audit") && line.contains(part))
    };
    assert!(
        audited(r#"status=403 namespace="" key="writer""#)
            && audited(r#"status=200 namespace="acme" key="root""#)
    );
}

#[test]
fn cli_sets_a_keys_namespace_limit_and_doctor_lists_allowed_hosts_and_origins() {
    let dir = tempfile::tempdir().expect("a folder");
    let run = |words: &str| run(dir.path(), &format!("{words} --storage-url store")).expect(words);
    run("admin keys create k --role write --namespaces q* --max-namespaces 3");
    for (change, expected) in [
        ("", json!(3)),
        ("--tier free", json!(10)),
        ("max_namespaces=null", Value::Null),
    ] {
        let quotas: Value =
            serde_json::from_str(&run(&format!("admin keys quotas k {change}"))).expect("JSON");
        assert_eq!(quotas["max_namespaces"], expected);
    }
    let report = run("doctor --set server.allowed_hosts=search.internal");
    for line in [
        "(`server.allowed_hosts`): localhost, IP addresses, search.internal",
        "(`server.allowed_origins`): the server's own",
    ] {
        assert!(report.contains(line), "{report}");
    }
}
