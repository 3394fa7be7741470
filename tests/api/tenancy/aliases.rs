//! Aliases, and queries over several namespaces, under keys and quotas and on two servers.

use std::cell::Cell;

use elacsym_engine::runtime::clock::sleep_ms;
use futures::future::join_all;
use serde_json::{Value, json};

use super::{OPERATOR, Reply, Server, TENANTS, all_rows, request_as, slow_rig, upsert};
use crate::rig::{assert_includes, ids};

const LIVE: &str = "/v1/aliases/live";

impl Server {
    async fn fill(&self, name: &str, ids: impl IntoIterator<Item = u64>) {
        self.admin("POST", &format!("/v2/namespaces/{name}"), upsert(ids))
            .await;
    }

    async fn point(&self, key: &str, namespace: &str) -> Reply {
        self.call(key, "PUT", LIVE, json!({"namespace": namespace}))
            .await
    }

    async fn ask(&self, key: &str, name: &str, body: Value) -> Reply {
        self.call(key, "POST", &format!("/v2/namespaces/{name}/query"), body)
            .await
    }
}

fn also_in(names: &[&str]) -> Value {
    json!({"rank_by": ["id", "asc"], "limit": 100, "namespaces": names})
}

#[tokio::test(start_paused = true)]
async fn switch_that_keeps_quotas_lowers_those_of_the_new_namespace_and_raises_none() {
    let server = Server::new().await;
    for (name, quotas) in [
        (
            "v1",
            json!({"max_results_per_query": 2, "max_batch_size": 50}),
        ),
        ("v2", json!({"max_batch_size": 5, "max_vectors": 9})),
    ] {
        server.fill(name, 0..3).await;
        server.set_quotas(name, quotas).await;
    }
    let owner = server.scoped("owner", "admin", &["live", "v*"]).await;
    server.point(&owner, "v1").await.ok();
    for (earlier, status, max_results) in [("v3", 409, Value::Null), ("v1", 200, json!(2))] {
        let body = json!({"namespace": "v2", "if_namespace": earlier, "keep_quotas": true});
        assert_eq!(server.call(&owner, "PUT", LIVE, body).await.status, status);
        let tenant = server
            .admin("GET", &format!("{TENANTS}/v2"), Value::Null)
            .await;
        assert_eq!(tenant["quotas"]["max_results_per_query"], max_results);
        assert_includes(
            &tenant["quotas"],
            json!({"max_batch_size": 5, "max_vectors": 9}),
        );
    }
}

#[tokio::test(start_paused = true)]
async fn switch_under_load_fails_no_request_and_mixes_no_result_on_any_server() {
    const VERSIONS: u64 = 20;
    let mut first = Server::with_rig(slow_rig(), |_| {}).await;
    for version in 0..VERSIONS {
        first
            .fill(&format!("v{version}"), version * 10..version * 10 + 10)
            .await;
    }
    first.point(OPERATOR, "v0").await.ok();
    let servers = [first.another().await, first.another().await, first];
    let (acknowledged, n_queries) = (Cell::new(0), Cell::new(0));
    let switch = async {
        for version in 1..VERSIONS {
            let (server, old_name) = (&servers[version as usize % 3], format!("v{}", version - 1));
            let response = server.point(OPERATOR, &format!("v{version}")).await.ok();
            assert_eq!(response["previous_namespace"], old_name);
            acknowledged.set(version);
            sleep_ms(17).await;
        }
    };
    let read = async |server: &Server| {
        while acknowledged.get() < VERSIONS - 1 {
            let oldest_allowed = acknowledged.get();
            let body = json!({"queries": [all_rows(), all_rows()], "namespaces": ["live"]});
            let response = server.ask(OPERATOR, "live", body).await.ok();
            let lists = [0, 1].map(|list| ids(&response["results"][list]));
            let version = lists[0][0] / 10;
            assert!(
                version >= oldest_allowed,
                "version {version} after the switch to {oldest_allowed}"
            );
            assert_eq!(
                lists,
                [0, 1].map(|_| Vec::from_iter(version * 10..version * 10 + 10))
            );
            n_queries.set(n_queries.get() + 1);
        }
    };
    futures::join!(switch, join_all(servers.iter().cycle().take(9).map(read)));
    assert!(n_queries.get() > 200, "{}", n_queries.get());
}

#[tokio::test(start_paused = true)]
async fn alias_takes_writes_and_branches_survives_a_restart_and_is_audited() {
    let mut server = Server::new().await;
    server.fill("a", [1]).await;
    server.point(OPERATOR, "a").await.ok();
    server.fill("live", [2]).await;
    server
        .admin(
            "POST",
            "/v2/namespaces/b",
            json!({"branch_from_namespace": "live"}),
        )
        .await;
    server.fill("b", [3]).await;
    let server = server.another().await;
    assert_eq!(
        ids(&server.ask(OPERATOR, "a", all_rows()).await.ok()),
        [1, 2]
    );
    server
        .admin("POST", "/v1/namespaces/live/merge", json!({"from": "b"}))
        .await;
    assert_eq!(
        ids(&server.ask(OPERATOR, "live", all_rows()).await.ok()),
        [1, 2, 3]
    );
    assert_eq!(
        server.admin("GET", "/v1/aliases", Value::Null).await,
        json!({"aliases": [{"name": "live", "namespace": "a"}]})
    );
    server.admin("DELETE", LIVE, Value::Null).await;
    server
        .ask(OPERATOR, "live", all_rows())
        .await
        .refused(404, "live");
    server
        .call(OPERATOR, "DELETE", LIVE, Value::Null)
        .await
        .refused(404, "alias `live`");
    assert_includes(
        &server.admin("GET", "/v1/admin/audit", Value::Null).await["entries"],
        json!([{"action": "delete_alias", "target": "live"}, {"action": "put_alias", "actor": "root", "alias": {"namespace": "a"}}]),
    );
}

#[tokio::test(start_paused = true)]
async fn aliases_and_namespaces_never_share_a_name() {
    let mut server = Server::new().await;
    let unaware = server.another().await;
    server.fill("a", [1]).await;
    server.fill("b", [2]).await;
    server
        .point(OPERATOR, "missing")
        .await
        .refused(404, "missing");
    server
        .call(OPERATOR, "PUT", "/v1/aliases/b", json!({"namespace": "a"}))
        .await
        .refused(409, "a namespace has that name");
    // A server that has not read the new alias yet creates the namespace, so the alias is taken back.
    let create = async {
        sleep_ms(5).await;
        unaware.fill("live", [9]).await;
    };
    futures::join!(server.point(OPERATOR, "a"), create)
        .0
        .refused(409, "a namespace has that name");
    assert_eq!(
        ids(&server.ask(OPERATOR, "live", all_rows()).await.ok()),
        [9]
    );
    server
        .admin("DELETE", "/v2/namespaces/live", Value::Null)
        .await;
    server.point(OPERATOR, "a").await.ok();
    server.rig.clock.advance_ms(2_000);
    unaware
        .call(OPERATOR, "POST", "/v2/namespaces/live", upsert([9]))
        .await
        .refused(409, "an alias has that name");
    for (method, path, body, status, part) in [
        (
            "POST",
            TENANTS,
            json!({"id": "live"}),
            409,
            "an alias has that name",
        ),
        (
            "PUT",
            "/v1/aliases/next",
            json!({"namespace": "live"}),
            400,
            "found the alias `live`",
        ),
        (
            "PUT",
            LIVE,
            json!({"namespace": "b", "if_namespace": "b"}),
            409,
            "found `a`",
        ),
        ("PUT", LIVE, json!({"target": "b"}), 400, "target"),
        (
            "DELETE",
            "/v2/namespaces/live",
            Value::Null,
            400,
            "`live` is an alias",
        ),
        (
            "POST",
            "/v1/namespaces/live/undelete",
            Value::Null,
            400,
            "`live` is an alias",
        ),
    ] {
        server
            .call(OPERATOR, method, path, body)
            .await
            .refused(status, part);
    }
    assert_eq!(
        ids(&server.ask(OPERATOR, "live", all_rows()).await.ok()),
        [1]
    );
}

#[tokio::test(start_paused = true)]
async fn alias_never_widens_what_a_key_may_see_or_do() {
    let server = Server::new().await;
    server.fill("mine", [1, 2]).await;
    server.fill("classified", [3]).await;
    let key = server.scoped("k", "admin", &["mine", "live", "new"]).await;
    let stranger = server.scoped("stranger", "admin", &["other"]).await;
    let unaliased = server.ask(&stranger, "live", all_rows()).await.json["error"].take();
    server
        .point(&key, "classified")
        .await
        .refused(403, "does not have the role");
    server.point(OPERATOR, "classified").await.ok();
    for reply in [
        server.ask(&key, "live", all_rows()).await,
        server.ask(&key, "mine", also_in(&["live"])).await,
        server
            .call(
                &key,
                "POST",
                "/v1/namespaces/mine/query/estimate",
                also_in(&["live"]),
            )
            .await,
        server
            .call(&key, "POST", "/v2/namespaces/live", upsert([4]))
            .await,
        server
            .call(
                &key,
                "POST",
                "/v2/namespaces/new",
                json!({"branch_from_namespace": "live"}),
            )
            .await,
        server
            .call(
                &key,
                "POST",
                "/v2/namespaces/new",
                json!({"copy_from_namespace": "live"}),
            )
            .await,
        server.point(&key, "mine").await,
        server.call(&key, "DELETE", LIVE, Value::Null).await,
    ] {
        assert!(
            !reply
                .refused(403, "alias `live`")
                .text
                .contains("classified")
        );
    }
    assert_eq!(
        server.ask(&stranger, "live", all_rows()).await.json["error"],
        unaliased
    );
    server
        .call(&key, "GET", LIVE, Value::Null)
        .await
        .refused(404, "live");
    assert_eq!(
        server
            .call(&key, "GET", "/v1/aliases", Value::Null)
            .await
            .ok(),
        json!({"aliases": []})
    );

    server.point(OPERATOR, "mine").await.ok();
    let filtered = server
        .key(json!({"name": "filtered", "role": "read", "namespaces": "mine", "filter": "n = 2"}))
        .await;
    assert_eq!(
        ids(&server.ask(&filtered, "live", all_rows()).await.ok()),
        [2]
    );
    server.set_quotas("mine", json!({"max_vectors": 2})).await;
    server
        .call(&key, "POST", "/v2/namespaces/live", upsert([4]))
        .await
        .refused(429, "Vector quota");
    server.set_status("mine", "suspended").await;
    server
        .ask(&key, "live", all_rows())
        .await
        .refused(403, "suspended");
}

#[tokio::test]
async fn each_namespace_of_a_query_keeps_its_permissions_status_and_quotas() {
    let server = Server::new().await;
    for (name, ids) in [("mine", [1, 2]), ("shared", [2, 3]), ("theirs", [4, 5])] {
        server.fill(name, ids).await;
    }
    let spec = json!({"name": "k", "role": "read", "namespaces": ["mine", "shared"], "filter": "id >= 2", "hidden_attributes": ["n"]});
    let key = server.key(spec).await;
    let mut everything = also_in(&["shared"]);
    everything["include_attributes"] = true.into();
    assert_eq!(
        server.ask(&key, "mine", everything).await.ok()["rows"],
        json!([{"id": 2, "$namespace": "mine"}, {"id": 2, "$namespace": "shared"}, {"id": 3, "$namespace": "shared"}])
    );
    for name in ["theirs", "missing"] {
        server
            .ask(&key, "mine", also_in(&["shared", name]))
            .await
            .refused(403, "does not have the role");
    }
    server
        .set_quotas("shared", json!({"max_results_per_query": 5}))
        .await;
    server
        .ask(&key, "mine", also_in(&["shared"]))
        .await
        .refused(429, "Result limit");
    server
        .set_quotas(
            "shared",
            json!({"max_results_per_query": null, "max_requests_per_second": 1}),
        )
        .await;
    server
        .ask(&key, "mine", also_in(&["shared", "shared"]))
        .await
        .ok();
    server
        .ask(&key, "mine", also_in(&["shared"]))
        .await
        .refused(429, "Rate limit");
    server.set_status("shared", "suspended").await;
    server
        .ask(&key, "mine", also_in(&["shared"]))
        .await
        .refused(403, "suspended");
}

#[tokio::test(start_paused = true)]
async fn repetition_of_an_interrupted_creation_takes_back_an_alias_that_hides_a_namespace() {
    let mut server = Server::new().await;
    let unaware = server.another().await;
    server.fill("a", [1]).await;
    let interrupt = async {
        while server.call(OPERATOR, "GET", LIVE, Value::Null).await.status != 200 {
            sleep_ms(1).await;
        }
        unaware.fill("live", [9]).await;
    };
    tokio::select! {
        _ = server.point(OPERATOR, "a") => panic!("the creation has not waited"),
        () = interrupt => {}
    }
    server
        .point(OPERATOR, "a")
        .await
        .refused(409, "a namespace has that name");
    assert_eq!(
        ids(&server.ask(OPERATOR, "live", all_rows()).await.ok()),
        [9]
    );
}

#[tokio::test(start_paused = true)]
async fn name_becomes_an_alias_only_once_no_alias_stands_for_it() {
    let server = Server::new().await;
    server.fill("books", [1]).await;
    server.point(OPERATOR, "books").await.ok();
    let copy = json!({"copy_from_namespace": "books"});
    server.admin("POST", "/v2/namespaces/books-1", copy).await;
    server
        .admin("DELETE", "/v2/namespaces/books", Value::Null)
        .await;
    let create = async || {
        let body = json!({"namespace": "books-1"});
        server
            .call(OPERATOR, "PUT", "/v1/aliases/books", body)
            .await
    };
    create().await.refused(400, "first switch or delete `live`");
    assert_eq!(
        server.admin("GET", "/v1/aliases", Value::Null).await,
        json!({"aliases": [{"name": "live", "namespace": "books"}]})
    );
    server.point(OPERATOR, "books-1").await.ok();
    create().await.ok();
    for name in ["live", "books"] {
        assert_eq!(ids(&server.ask(OPERATOR, name, all_rows()).await.ok()), [1]);
    }
}

#[tokio::test(start_paused = true)]
async fn idempotency_keys_and_positions_stay_with_the_namespace_when_an_alias_is_switched() {
    let server = Server::new().await;
    server.fill("a", [1]).await;
    server.point(OPERATOR, "a").await.ok();
    let write_once = async || {
        let mut request = request_as(OPERATOR, "POST", "/v2/namespaces/live", upsert([2]));
        let key = "once".parse().expect("a header");
        request.headers_mut().insert("idempotency-key", key);
        server.send(request).await.ok()
    };
    write_once().await;
    let deletion = json!({"deletes": [2]});
    let seq = server.admin("POST", "/v2/namespaces/live", deletion).await["seq"].take();
    write_once().await;
    assert_eq!(
        ids(&server.ask(OPERATOR, "live", all_rows()).await.ok()),
        [1]
    );

    server.fill("b", [1]).await;
    server.point(OPERATOR, "b").await.ok();
    let mut session_read = all_rows();
    session_read["consistency"] = json!({"level": "session", "min_seq": seq});
    // Through an alias, a position may be that of the earlier namespace.
    assert_eq!(
        ids(&server
            .ask(OPERATOR, "live", session_read.clone())
            .await
            .ok()),
        [1]
    );
    server
        .ask(OPERATOR, "b", session_read)
        .await
        .refused(400, "min_seq");
    write_once().await;
    assert_eq!(
        ids(&server.ask(OPERATOR, "live", all_rows()).await.ok()),
        [1, 2]
    );
}

#[tokio::test(start_paused = true)]
async fn switch_is_refused_while_a_key_would_read_a_hidden_attribute_under_a_new_name() {
    let server = Server::new().await;
    for (name, row) in [
        ("v1", json!({"id": 1, "team": "a", "salary": 5})),
        ("v-renamed", json!({"id": 1, "team": "a", "pay": 5})),
        ("v-dropped", json!({"id": 1, "team": "a"})),
        ("v-added", json!({"id": 1, "salary": 5, "floor": 2})),
        ("foreign", json!({"id": 1, "pay": 5})),
    ] {
        let path = format!("/v2/namespaces/{name}");
        server
            .admin("POST", &path, json!({"upsert_rows": [row]}))
            .await;
    }
    let hiding = |name: &str, hidden: &[&str]| json!({"name": name, "role": "read", "namespaces": ["v*"], "hidden_attributes": hidden});
    let reader = server.key(hiding("staff", &["salary"])).await;
    let owner = server.scoped("owner", "admin", &["live", "v*"]).await;
    for target in ["v1", "v-dropped", "v1", "v-added", "v1", "foreign", "v1"] {
        server.point(OPERATOR, target).await.ok();
    }
    let reply = server.point(OPERATOR, "v-renamed").await;
    reply.refused(400, "API key `staff` hides `salary`");
    let reply = server.point(&owner, "v-renamed").await;
    assert!(!reply.refused(400, "revoke the key").text.contains("staff"));
    let rows = server.ask(&reader, "live", all_rows()).await.ok()["rows"].take();
    assert_eq!(rows, json!([{"id": 1, "team": "a"}]));

    server.key(hiding("both", &["salary", "pay"])).await;
    server
        .admin("DELETE", "/v1/admin/keys/staff", Value::Null)
        .await;
    server.point(&owner, "v-renamed").await.ok();
}

#[tokio::test(start_paused = true)]
async fn switch_is_refused_if_the_hidden_attribute_is_emptied_or_the_old_namespace_is_gone() {
    let server = Server::new().await;
    for (name, rows) in [
        ("v1", json!([{"id": 1, "salary": 5}])),
        ("v-emptied", json!([{"id": 1, "pay": 5}])),
        ("v-unfilled", json!([{"id": 1}])),
        ("v-added", json!([{"id": 1, "salary": 5, "floor": 2}])),
    ] {
        let write = json!({"upsert_rows": rows, "schema": {"salary": "int"}});
        let path = format!("/v2/namespaces/{name}");
        server.admin("POST", &path, write).await;
    }
    let renamed = json!({"upsert_rows": [{"id": 1, "pay": 5}]});
    server
        .admin("POST", "/v2/namespaces/v-renamed", renamed)
        .await;
    let spec = json!({"name": "staff", "role": "read", "namespaces": ["v*"], "hidden_attributes": ["salary"]});
    server.key(spec).await;
    // An attribute that never had values has lost none.
    for target in ["v-unfilled", "v-emptied", "v1"] {
        server.point(OPERATOR, target).await.ok();
    }
    let reply = server.point(OPERATOR, "v-emptied").await;
    reply.refused(400, "hides `salary`, which has no values there");

    server
        .admin("DELETE", "/v2/namespaces/v1", Value::Null)
        .await;
    let reply = server.point(OPERATOR, "v-renamed").await;
    reply.refused(400, "`v1` cannot be read to rule out a rename");
    server.point(OPERATOR, "v-added").await.ok();
}
