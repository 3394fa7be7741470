//! Tokens in the dialects of identity providers: restrictions that never fail open, separators, audiences and revoked key sets.

use elacsym_api::tenancy::Tenancy;
use elacsym_engine::config::{JwtSettings, Settings};
use serde_json::{Value, json};

use super::tokens::Issuer;
use super::{Server, all_rows, upsert};
use crate::rig::{Rig, WRITE, ids};

async fn stage(change: impl FnOnce(&mut JwtSettings)) -> (Issuer, Server) {
    let issuer = Issuer::new();
    let server = Server::with(|settings| {
        issuer.configure(settings);
        change(&mut settings.jwt);
    })
    .await;
    let rows = json!([{"id": 1, "team": "sales", "n": 1}, {"id": 2, "team": "board", "n": 2}, {"id": 3, "n": 3}]);
    server.write(json!({"upsert_rows": rows})).await.ok();
    (issuer, server)
}

#[tokio::test]
async fn restriction_claims_apply_under_any_prefix_or_depth_and_combine() {
    let (issuer, server) = stage(|_| {}).await;
    let rows = async |claims: Value| {
        server.query(&issuer.sign(claims), all_rows()).await.ok()["rows"].take()
    };
    for prefix in ["", "https://example.org/", "custom:", "extn."] {
        let claims = json!({format!("{prefix}elacsym:filter"): "team = 'sales'", format!("{prefix}elacsym:hidden_attributes"): ["n"]});
        for claims in [
            claims.clone(),
            json!({"app_metadata": claims}),
            json!({"details": [{"inner": claims}]}),
        ] {
            assert_eq!(
                rows(claims).await,
                json!([{"id": 1, "team": "sales"}]),
                "{prefix}"
            );
        }
    }
    let both = json!({"elacsym:filter": "n > 1", "custom:elacsym:filter": ["n", "Lt", 3], "elacsym:hidden_attributes": ["n"], "x": {"elacsym:hidden_attributes": ["team"]}});
    assert_eq!(rows(both).await, json!([{"id": 2}]));
    let unrelated = json!({"resource_access": {"elacsym": {"roles": ["a"]}}, "https://elacsym.example.org/email": "a", "filter": "n = 1"});
    assert_eq!(rows(unrelated).await.as_array().map(Vec::len), Some(3));
}

#[tokio::test]
async fn jwt_with_a_misspelt_or_malformed_restriction_claim_is_refused() {
    let (issuer, server) = stage(|_| {}).await;
    for claims in [
        json!({"custom:elacsym_filter": "n = 1"}),
        json!({"extn.ElacsymFilter": "n = 1"}),
        json!({"https://example.org/elacsym:fliter": "n = 1"}),
        json!({"https://example.org/elacsym/filter": "n = 1"}),
        json!({"https://example.org/elacsym": {"rows": "n = 1"}}),
        json!({"ext": {"elacsym": {"filter": "n = 1"}}}),
        json!({"ext": {"elacsym:filters": "n = 1"}}),
        json!({"ext": {"elacsym:filter": null}}),
        json!({"custom:elacsym:filter": ""}),
        json!({"custom:elacsym:hidden_attributes": "n"}),
        json!({"elacsym:max_namespaces": "2"}),
    ] {
        server
            .query(&issuer.sign(claims), all_rows())
            .await
            .refused(401, "the token");
    }
}

#[tokio::test]
async fn jwt_without_a_filter_claim_is_refused_if_require_filter_is_set() {
    let (issuer, server) = stage(|jwt| jwt.require_filter = true).await;
    for claims in [
        json!({}),
        json!({"scope": "admin:*"}),
        json!({"elacsym:hidden_attributes": ["n"]}),
    ] {
        server
            .query(&issuer.sign(claims), all_rows())
            .await
            .refused(401, "`jwt.require_filter`");
    }
    assert_eq!(
        ids(&server
            .query(&issuer.sign(json!({"elacsym:filter": "n = 2"})), all_rows())
            .await
            .ok()),
        [2]
    );
}

#[tokio::test]
async fn jwt_filter_template_substitutes_claims_only_as_values() {
    let template = r#"["Or", [["team", "In", "{org.teams}"], ["n", "Eq", "{level}"]]]"#;
    let (issuer, server) = stage(|jwt| jwt.filter = Some(template.into())).await;
    let sign = |teams: Value, level: Value| {
        issuer.sign(json!({"org": {"teams": teams}, "level": level, "scope": "write:t"}))
    };
    for (teams, level, expected) in [
        (json!(["sales", "board"]), 0, vec![1, 2]),
        (json!("sales"), 3, vec![1, 3]),
        (json!([]), 0, vec![]),
        (json!("x\"], [\"n\", \"Gt\", 0]"), 0, vec![]),
        (json!("{level}"), 0, vec![]),
    ] {
        assert_eq!(
            ids(&server
                .query(&sign(teams, json!(level)), all_rows())
                .await
                .ok()),
            expected
        );
    }
    for teams in [
        Value::Null,
        json!([null]),
        json!({"a": 1}),
        json!([["n", "Gt", 0]]),
    ] {
        server
            .query(&sign(teams, json!(1)), all_rows())
            .await
            .refused(401, "`org.teams`");
    }
    let narrower =
        issuer.sign(json!({"org": {"teams": "sales"}, "level": 3, "elacsym:filter": "n > 1"}));
    assert_eq!(ids(&server.query(&narrower, all_rows()).await.ok()), [3]);
    server
        .call(&sign(json!("sales"), json!(1)), "POST", WRITE, upsert([9]))
        .await
        .refused(403, "the role `write`");
}

#[tokio::test]
async fn invalid_jwt_filter_template_fails_at_startup() {
    for template in [
        "team = '{team}'",
        r#"["{name}", "Eq", 1]"#,
        r#"["Not", "{filter}"]"#,
        r#"["path", "NotGlob", "{org}/*"]"#,
        r#"["a", "Is", "{a}"]"#,
    ] {
        let mut settings = Settings::default();
        Issuer::new().configure(&mut settings);
        settings.jwt.filter = Some(template.into());
        let error = Tenancy::new(&Rig::new().engine, &settings).expect_err(template);
        assert!(error.message().contains("`jwt.filter`"), "{error}");
    }
}

#[tokio::test]
async fn jwt_claim_containing_the_scope_map_separator_grants_no_access() {
    let rules = [
        "*=write:{org}.*",
        "*=write:{org}",
        "*=write:u_{user}-{project}",
        "*=write:public",
    ];
    let (issuer, server) = stage(|jwt| jwt.scope_map = rules.map(String::from).into()).await;
    for (claims, namespace, is_granted) in [
        (json!({"org": "acme"}), "acme.eu.docs", true),
        (json!({"org": "acme-eu"}), "acme-eu.docs", true),
        (json!({"org": "acme.eu"}), "acme.eu.docs", false),
        (json!({"org": "acme.docs"}), "acme.docs", false),
        (json!({"org": "acme.eu"}), "public", true),
        (json!({"user": "a", "project": "b-c"}), "u_a-b-c", true),
        (json!({"user": "a-b", "project": "c"}), "u_a-b-c", false),
    ] {
        let reply = server
            .call(
                &issuer.sign(claims),
                "POST",
                &format!("/v2/namespaces/{namespace}"),
                upsert([1]),
            )
            .await;
        if is_granted {
            reply.ok();
        } else {
            reply.refused(403, "follows that claim in `jwt.scope_map`");
        }
    }
}

#[tokio::test]
async fn jwks_without_usable_keys_revokes_tokens_but_a_malformed_one_does_not() {
    for (set, status) in [
        (r#"{"keys": []}"#, 401),
        (r#"{"keys": [{"kty": "future"}]}"#, 401),
        ("{}", 200),
        (r#"{"keys": ["#, 200),
        ("", 200),
    ] {
        let (issuer, mut server) = stage(|_| {}).await;
        let token = issuer.sign(json!({}));
        std::fs::write(issuer.file.path(), set).expect("written");
        // An unknown key id causes a read.
        server
            .query(&Issuer::new().sign(json!({})), all_rows())
            .await
            .refused(401, "signature");
        assert_eq!(
            server.query(&token, all_rows()).await.status,
            status,
            "{set}"
        );
        if status == 401 {
            server
                .another()
                .await
                .query(&token, all_rows())
                .await
                .refused(401, "signature");
        }
        std::fs::write(issuer.file.path(), issuer.key_set()).expect("written");
        server.rig.clock.advance_ms(5_000);
        server.query(&token, all_rows()).await.ok();
    }
}

#[tokio::test]
async fn audience_may_be_in_another_claim_and_issuers_and_audiences_may_be_several() {
    let (issuer, server) = stage(|jwt| {
        jwt.audience_claim = "client_id".into();
        (jwt.other_issuers, jwt.other_audiences) =
            (vec!["https://issuer".into()], vec!["mobile".into()]);
    })
    .await;
    for claims in [
        json!({"aud": null, "client_id": "search"}),
        json!({"iss": "https://issuer", "client_id": "mobile"}),
    ] {
        server.query(&issuer.sign(claims), all_rows()).await.ok();
    }
    for (claims, cause) in [
        (json!({}), "`client_id`"),
        (json!({"client_id": "mail"}), "`client_id`"),
        (json!({"client_id": "search", "iss": "mobile"}), "`iss`"),
    ] {
        server
            .query(&issuer.sign(claims), all_rows())
            .await
            .refused(401, cause);
    }
}

#[tokio::test]
async fn eddsa_and_ed25519_are_synonyms_in_tokens_and_keys() {
    for (of_key, status) in [
        ("EdDSA", 200),
        ("Ed25519", 200),
        ("ES256", 401),
        ("Ed448", 401),
    ] {
        let (issuer, mut server) = stage(|_| {}).await;
        let set = issuer.key_set().replace(
            r#""kty":"OKP""#,
            &format!(r#""kty":"OKP","alg":"{of_key}""#),
        );
        std::fs::write(issuer.file.path(), set).expect("written");
        let server = server.another().await;
        for of_token in ["EdDSA", "Ed25519"] {
            assert_eq!(
                server
                    .query(&issuer.sign_as(of_token, json!({})), all_rows())
                    .await
                    .status,
                status,
                "{of_key} {of_token}"
            );
        }
        server
            .query(&issuer.sign_as("Ed448", json!({})), all_rows())
            .await
            .refused(401, "`alg`");
    }
}
