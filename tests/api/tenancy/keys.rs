//! Stored keys: their life on several servers, listings, the audit log, and damage to the access log.

use std::sync::Arc;
use std::sync::atomic::Ordering;

use elacsym_engine::config::Settings;
use elacsym_engine::error::Code;
use elacsym_engine::format::access::{CHECKPOINTS, ENTRIES, key};
use elacsym_engine::format::frame::{self, ObjectKind};
use elacsym_engine::runtime::clock::within_ms;
use elacsym_engine::store::Bucket;
use elacsym_engine::types::Timestamp;
use futures::StreamExt;
use serde_json::{Value, json};

use super::{KEYS, OPERATOR, Server, all_rows, upsert};
use crate::refusing::RefusingBucket;
use crate::rig::{Rig, START, WRITE, assert_includes};
use crate::streams::{connect, converse, serving};

#[tokio::test]
async fn key_works_at_once_on_all_servers_until_it_is_rotated_or_revoked() {
    let mut one = Server::new().await;
    let other = one.another().await;
    one.write(upsert([1])).await.ok();
    let first = one.scoped("app", "read", &["t"]).await;
    other.query(&first, all_rows()).await.ok();
    let second = other
        .admin(
            "POST",
            &format!("{KEYS}/app/rotate"),
            json!({"grace_seconds": 5}),
        )
        .await;
    let second = second["key"].as_str().expect("a secret");
    for key in [second, &first] {
        one.query(key, all_rows()).await.ok();
    }
    one.rig.clock.advance_ms(5_000);
    one.query(&first, all_rows())
        .await
        .refused(401, "not valid");
    other
        .admin("DELETE", &format!("{KEYS}/app"), Value::Null)
        .await;
    other
        .query(second, all_rows())
        .await
        .refused(401, "not valid");
    // Even without the background loop, a server does not trust an old copy for long.
    one.rig.clock.advance_ms(11_001);
    one.query(second, all_rows())
        .await
        .refused(401, "not valid");
    let audit = one
        .admin("GET", "/v1/admin/audit?page_size=2", Value::Null)
        .await;
    let entry =
        |seq, action| json!({"seq": seq, "actor": "root", "action": action, "target": "app"});
    assert_includes(
        &audit,
        json!({"entries": [entry(3, "revoke_key"), entry(2, "rotate_key")], "next_cursor": "1"}),
    );
    assert_includes(
        &one.admin("GET", "/v1/admin/audit?cursor=1", Value::Null)
            .await,
        json!({"entries": [entry(1, "create_key")]}),
    );
    for object in one.rig.keys("").await {
        let bytes = one
            .rig
            .store
            .get(&object)
            .await
            .expect("an answer")
            .into_bytes()
            .expect("an object");
        assert!(
            !String::from_utf8_lossy(&bytes).contains("esk_"),
            "{object} holds a secret"
        );
    }
}

#[tokio::test]
async fn api_key_created_concurrently_on_several_servers_is_created_once() {
    let mut first = Server::new().await;
    let servers = [
        first.another().await,
        first.another().await,
        first.another().await,
    ];
    let create = async |server: &Server| {
        let mut created = Vec::new();
        for n in 0..80 {
            let reply = server
                .call(
                    OPERATOR,
                    "POST",
                    KEYS,
                    json!({"name": format!("k{n:02}"), "role": "read", "namespaces": "t"}),
                )
                .await;
            match reply.status {
                200 => created.push(reply.json["key"].as_str().expect("a secret").to_owned()),
                _ => drop(reply.refused(409, "already exists")),
            }
        }
        created
    };
    let secrets = futures::future::join_all(servers.iter().map(create))
        .await
        .concat();
    let restarted = first.another().await;
    assert_eq!(secrets.len(), 80);
    for secret in &secrets {
        restarted
            .call(secret, "GET", "/v1/limits", Value::Null)
            .await
            .ok();
    }
    let page = restarted
        .admin(
            "GET",
            &format!("{KEYS}?cursor=k76&page_size=2"),
            Value::Null,
        )
        .await;
    assert_includes(
        &page,
        json!({"keys": [{"name": "k77"}, {"name": "k78"}], "next_cursor": "k78"}),
    );
    assert!(page["keys"][0]["key"].is_null() && page["keys"][0]["digest"].is_null());
    assert_eq!(first.rig.keys(CHECKPOINTS).await.len(), 2);
}

#[tokio::test]
async fn invalid_key_admin_request_reports_the_cause_and_changes_nothing() {
    let server = Server::new().await;
    for (change, status, cause) in [
        (json!({"name": null}), 422, "name"),
        (json!({"name": "a b"}), 400, "invalid key name"),
        (json!({"name": "root"}), 409, "already exists"),
        (json!({"role": "owner"}), 400, "`admin` or `erase`"),
        (json!({"namespaces": null}), 422, "namespaces"),
        (json!({"namespaces": []}), 400, "`*` for all"),
        (json!({"namespaces": ["a*b"]}), 400, "`acme-*`"),
        (json!({"namespaces": [""]}), 400, "`acme-*`"),
        (json!({"filters": "a = 1"}), 400, "filter"),
        (json!({"filter": ""}), 422, "filter"),
        (json!({"filter": ["a", "Is", 1]}), 422, "Is"),
        (
            json!({"filter": "a = 1", "role": "write"}),
            400,
            "expected the role `read`",
        ),
        (
            json!({"hidden_attributes": ["a"], "role": "admin"}),
            400,
            "expected the role `read`",
        ),
        (
            json!({"hidden_attributes": ["id"]}),
            400,
            "hidden_attributes",
        ),
        (json!({"ttl_seconds": 0}), 400, "above 0"),
    ] {
        let mut spec = json!({"name": "k", "role": "READ", "namespaces": ["t"]});
        spec.as_object_mut()
            .expect("an object")
            .extend(change.as_object().cloned().expect("an object"));
        server
            .call(OPERATOR, "POST", KEYS, spec)
            .await
            .refused(status, cause);
    }
    for (name, cause) in [
        ("k", "was not found"),
        ("root", "auth.key_digests"),
        ("esk_00", "found a secret"),
    ] {
        server
            .call(OPERATOR, "DELETE", &format!("{KEYS}/{name}"), Value::Null)
            .await
            .refused(404, cause);
    }
    assert_eq!(server.rig.keys("").await, Vec::<String>::new());
}

#[tokio::test]
async fn namespace_listing_shows_only_those_in_the_api_keys_scope_at_every_page_size() {
    let server = Server::new().await;
    for name in ["a", "a-1", "a-2", "a-3", "ab", "b", "b1", "c1", "d"] {
        server
            .admin("POST", &format!("/v2/namespaces/{name}"), upsert([1]))
            .await;
    }
    let key = server
        .scoped("k", "read", &["d", "a-*", "b", "c", "a-2", "e*"])
        .await;
    for (prefix, expected) in [
        ("", "a-1 a-2 a-3 b d"),
        ("a", "a-1 a-2 a-3"),
        ("a-3", "a-3"),
        ("b1", ""),
        ("c", ""),
    ] {
        for size in 1..7 {
            let (mut names, mut cursor) = (Vec::new(), Some(String::new()));
            while let Some(after) = cursor {
                let page = server
                    .call(
                        &key,
                        "GET",
                        &format!("/v1/namespaces?prefix={prefix}&page_size={size}&cursor={after}"),
                        Value::Null,
                    )
                    .await
                    .ok();
                let ids = page["namespaces"].as_array().expect("a list");
                cursor = page["next_cursor"].as_str().map(str::to_owned);
                assert!(
                    ids.len() == size || (cursor.is_none() && ids.len() < size),
                    "{page}"
                );
                names.extend(
                    ids.iter()
                        .map(|one| one["id"].as_str().expect("a name").to_owned()),
                );
            }
            assert_eq!(names.join(" "), expected, "`{prefix}` by {size}");
        }
    }
}

#[tokio::test]
async fn open_server_enforces_stored_keys_and_auth_required_refuses_anonymous_requests() {
    let mut open = Server::on(Rig::new(), Settings::default()).await;
    let key = open.scoped("k", "read", &["t"]).await;
    open.call("anything", "POST", WRITE, upsert([1])).await.ok();
    open.call(&key, "POST", WRITE, upsert([1]))
        .await
        .refused(403, "the role `write`");
    open.query(&format!("{key}0"), all_rows())
        .await
        .refused(401, "not valid");
    open.settings.auth.required = true;
    let closed = open.another().await;
    closed
        .query("", all_rows())
        .await
        .refused(401, "no API key");
    closed.query(&key, all_rows()).await.ok();
}

#[tokio::test(start_paused = true)]
async fn feed_ends_when_its_key_is_revoked_or_its_namespace_suspended() {
    for (revokes, cause) in [(true, "unauthenticated"), (false, "namespace_suspended")] {
        let server = Server::new().await;
        server.write(upsert([1])).await.ok();
        let mut feed = server
            .follow(&server.scoped("k", "read", &["t"]).await)
            .await;
        assert!(feed.next().await.expect("a page").contains("added"));
        server.write(upsert([2])).await.ok();
        match revokes {
            true => {
                server
                    .admin("DELETE", &format!("{KEYS}/k"), Value::Null)
                    .await
            }
            false => server.set_status("t", "suspended").await,
        };
        let rest: String = feed.collect().await;
        assert!(rest.contains(cause) && !rest.contains("added"), "{rest}");
    }
}

#[tokio::test]
async fn websocket_closes_when_its_api_key_is_revoked() {
    let server = Server::new().await;
    server.write(upsert([1])).await.ok();
    let bearer = format!("Bearer {}", server.scoped("k", "read", &["t"]).await);
    serving(server.app.clone(), async |address| {
        let mut socket = connect(
            &address,
            "/v1/namespaces/t/query/stream",
            &[("authorization", &bearer)],
        )
        .await
        .expect("a socket");
        assert_eq!(converse(&mut socket, all_rows()).await.0.len(), 1);
        server
            .admin("DELETE", &format!("{KEYS}/k"), Value::Null)
            .await;
        assert_eq!(
            converse(&mut socket, all_rows()).await.1["type"],
            "unauthenticated"
        );
        assert!(
            socket
                .next()
                .await
                .expect("a frame")
                .expect("a valid one")
                .is_close()
        );
    })
    .await;
}

#[tokio::test]
async fn damage_to_the_access_log_never_revives_a_revoked_key() {
    let (revocation, newest) = (key(ENTRIES, 3), key(CHECKPOINTS, 4));
    let checkpoints = [key(CHECKPOINTS, 3), newest.clone()];
    for (damaged, deleted, is_readable) in [
        (vec![&revocation], vec![], true),
        (checkpoints.iter().collect(), vec![], true),
        (vec![&revocation], checkpoints.iter().collect(), false),
        (
            vec![],
            checkpoints.iter().chain([&revocation]).collect(),
            false,
        ),
    ] {
        let mut server = Server::new().await;
        server.write(upsert([1])).await.ok();
        let (kept, revoked) = (
            server.scoped("kept", "read", &["t"]).await,
            server.scoped("revoked", "read", &["t"]).await,
        );
        server
            .admin("DELETE", &format!("{KEYS}/revoked"), Value::Null)
            .await;
        server.scoped("last", "read", &["t"]).await;
        for object in &damaged {
            server
                .rig
                .store
                .put(object, "damaged".into())
                .await
                .expect("written");
        }
        for object in &deleted {
            server.rig.store.delete(object).await.expect("deleted");
        }
        let restarted = server.another().await;
        restarted.write(upsert([2])).await.ok();
        // The new name may be that of an alias.
        let creation = restarted
            .call(OPERATOR, "POST", "/v2/namespaces/new", upsert([1]))
            .await;
        assert_eq!(creation.status, if is_readable { 200 } else { 503 });
        let health = restarted
            .call(OPERATOR, "GET", "/health", Value::Null)
            .await
            .ok();
        assert_eq!(
            health["access_log_error"].is_null(),
            is_readable,
            "{health}"
        );
        let statuses = [
            restarted.query(&kept, all_rows()).await.status,
            restarted.query(&revoked, all_rows()).await.status,
        ];
        assert_eq!(
            statuses,
            if is_readable { [200, 401] } else { [503, 503] },
            "{damaged:?} {deleted:?}"
        );
        let findings = restarted.rig.findings().await.concat();
        assert!(
            findings.contains(damaged.first().unwrap_or(&&revocation).as_str()),
            "{findings}"
        );
    }
}

#[tokio::test]
async fn server_that_meets_an_unreadable_entry_refuses_stored_keys_at_once() {
    for is_newer in [true, false] {
        let mut first = Server::new().await;
        first.write(upsert([1])).await.ok();
        let secret = first.scoped("k", "read", &["t"]).await;
        let second = first.another().await;
        second.query(&secret, all_rows()).await.ok();
        let mut entry = frame::seal(ObjectKind::AccessEntry, b"{}");
        if is_newer {
            entry[10..12].copy_from_slice(&(frame::NEWEST_LEVEL + 1).to_le_bytes());
            let checksum = crc32c::crc32c(&entry[..60]);
            entry[60..64].copy_from_slice(&checksum.to_le_bytes());
        }
        let object = key(ENTRIES, 2);
        let store = &first.rig.store;
        store.put(&object, entry.into()).await.expect("written");
        let error = second.tenancy.log.refresh().await.expect_err("unreadable");
        assert_eq!(error.code() == Code::UnknownFormat, is_newer, "{error}");
        let restarted = first.another().await;
        for server in [&second, &restarted] {
            let reply = server.query(&secret, all_rows()).await;
            reply.refused(503, "cannot read its access log");
            server.query(OPERATOR, all_rows()).await.ok();
        }
    }
}

#[tokio::test]
async fn thawed_server_does_not_trust_its_old_keys_after_a_failed_read() {
    let bucket = Arc::new(RefusingBucket::new());
    let rig = Rig::on(Arc::clone(&bucket) as _, |_| {});
    let mut first = Server::with_rig(rig, |settings| settings.server.scale_to_zero = true).await;
    first.write(upsert([1])).await.ok();
    let secret = first.scoped("k", "read", &["t"]).await;
    let frozen = first.another().await;
    frozen.query(&secret, all_rows()).await.ok();
    first
        .admin("DELETE", &format!("{KEYS}/k"), Value::Null)
        .await;
    let an_hour_later = Timestamp((START as i64 + 3_600) * 1_000);
    first.rig.clock.set_now(an_hour_later);
    bucket.reads_left.store(0, Ordering::SeqCst);
    let reply = frozen.query(&secret, all_rows()).await;
    reply.refused(401, "not valid");
}

#[tokio::test]
async fn health_names_an_unreadable_namespace_only_to_its_own_keys() {
    let mut server = Server::new().await;
    server.write(upsert([1])).await.ok();
    let (own, other) = (
        server.scoped("own", "read", &["t"]).await,
        server.scoped("other", "admin", &["u"]).await,
    );
    server.rig.engine.finish().await;
    for object in server.rig.keys("/wal/").await {
        server
            .rig
            .store
            .put(&object, "damaged".into())
            .await
            .expect("written");
    }
    let server = server.another().await;
    assert_eq!(server.query(&own, all_rows()).await.status, 500);
    for (key, n_named) in [("", 0), ("wrong", 0), (&other, 0), (&own, 1), (OPERATOR, 1)] {
        let health = server.call(key, "GET", "/health", Value::Null).await.ok();
        assert_eq!(
            (
                health["status"].as_str(),
                health["unreadable_namespaces"].as_array().map(Vec::len)
            ),
            (Some("degraded"), Some(n_named))
        );
    }
}

#[tokio::test(start_paused = true)]
async fn flood_of_invalid_keys_causes_few_store_reads_and_a_new_key_still_works() {
    let mut first = Server::new().await;
    let second = first.another().await;
    let guess = async |n: u32| {
        let key = format!("esk_{n:064x}");
        second
            .call(&key, "GET", "/v1/limits", Value::Null)
            .await
            .refused(401, "not valid");
    };
    let reads_in_two_seconds = async |n_clients: u32| {
        let before = first.rig.store.snapshot();
        let flood = futures::future::join_all((0..n_clients).map(async |client| {
            for n in 0..200 {
                guess(1_000 * client + n).await;
            }
        }));
        let _ = within_ms(2_000, flood).await;
        (first.rig.store.snapshot() - before).requests()
    };
    for (n_clients, expected) in [(1, 17..=18), (50, 7..=8)] {
        let n_reads = reads_in_two_seconds(n_clients).await;
        assert!(
            expected.contains(&n_reads),
            "{n_clients} clients: {n_reads}"
        );
    }
    let key = first.scoped("k", "read", &["t"]).await;
    let (_, reply) = tokio::join!(
        futures::future::join_all((0..50).map(guess)),
        second.call(&key, "GET", "/v1/limits", Value::Null)
    );
    reply.ok();
}
