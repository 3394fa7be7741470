//! JSON Web Tokens: signatures, claims, scopes and the key set.

use std::sync::{Arc, Mutex};

use axum::Router;
use axum::routing::get;
use base64::Engine as _;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use elacsym_api::tenancy::Tenancy;
use elacsym_engine::config::Settings;
use elacsym_engine::types::Timestamp;
use ring::rand::SystemRandom;
use ring::signature::{Ed25519KeyPair, KeyPair};
use serde_json::{Value, json};
use tempfile::NamedTempFile;

use super::{Server, all_rows, upsert};
use crate::rig::{Rig, START};
use crate::streams::serving;

/// A signer of tokens, with its key set in a file.
pub(super) struct Issuer {
    pair: Ed25519KeyPair,
    pub(super) file: NamedTempFile,
}

fn encoded(json: &Value) -> String {
    URL_SAFE_NO_PAD.encode(json.to_string())
}

fn trust(settings: &mut Settings, jwks: &str) {
    let jwt = &mut settings.jwt;
    (jwt.jwks, jwt.issuer, jwt.audience) = (
        Some(jwks.into()),
        Some("issuer".into()),
        Some("search".into()),
    );
}

impl Issuer {
    pub(super) fn new() -> Self {
        let document = Ed25519KeyPair::generate_pkcs8(&SystemRandom::new()).expect("a key");
        let issuer = Self {
            pair: Ed25519KeyPair::from_pkcs8(document.as_ref()).expect("a key"),
            file: NamedTempFile::new().expect("a file"),
        };
        std::fs::write(issuer.file.path(), issuer.key_set()).expect("written");
        issuer
    }

    fn id(&self) -> String {
        URL_SAFE_NO_PAD.encode(self.pair.public_key())
    }

    pub(super) fn key_set(&self) -> String {
        let others = [
            json!({"kty": "oct", "k": "c2hhcmVk", "kid": "shared"}),
            json!({"kty": "future"}),
        ];
        json!({"keys": [others[0], others[1], {"kty": "OKP", "crv": "Ed25519", "kid": self.id(), "x": self.id()}]}).to_string()
    }

    pub(super) fn configure(&self, settings: &mut Settings) {
        trust(settings, self.file.path().to_str().expect("text"));
    }

    /// Signs valid claims with some changes; null removes a claim.
    pub(super) fn sign(&self, changes: Value) -> String {
        self.sign_as("EdDSA", changes)
    }

    pub(super) fn sign_as(&self, algorithm: &str, changes: Value) -> String {
        let mut claims = json!({"iss": "issuer", "aud": "search", "sub": "ada", "exp": START + 600, "scope": "read:t"});
        let fields = claims.as_object_mut().expect("an object");
        fields.extend(changes.as_object().cloned().expect("an object"));
        fields.retain(|_, value| !value.is_null());
        let message = format!(
            "{}.{}",
            encoded(&json!({"alg": algorithm, "kid": self.id()})),
            encoded(&claims)
        );
        format!(
            "{message}.{}",
            URL_SAFE_NO_PAD.encode(self.pair.sign(message.as_bytes()))
        )
    }
}

/// `signed.json` was made with Node's `crypto`, whose private keys were discarded.
#[tokio::test]
async fn externally_signed_tokens_verify_in_every_algorithm_unless_tampered_with() {
    let path = "tests/api/tenancy/signed.json";
    let signed: Value =
        serde_json::from_slice(&std::fs::read(path).expect("a file")).expect("JSON");
    let server = Server::with(|settings| trust(settings, path)).await;
    server.write(upsert([1])).await.ok();
    let tokens = signed["tokens"].as_object().expect("tokens");
    assert_eq!(tokens.len(), 9);
    for parts in tokens.values() {
        let [message, signature] = [0, 1].map(|at| parts[at].as_str().expect("text"));
        server
            .query(&format!("{message}.{signature}"), all_rows())
            .await
            .ok();
        let wider = encoded(
            &json!({"iss": "issuer", "aud": "search", "exp": START + 60, "scope": "admin:*"}),
        );
        let header = message.split('.').next().expect("a header");
        server
            .query(&format!("{header}.{wider}.{signature}"), all_rows())
            .await
            .refused(401, "signature");
    }
}

#[tokio::test]
async fn jwt_claims_are_checked_with_clock_leeway_and_the_error_names_the_invalid_one() {
    let issuer = Issuer::new();
    let server = Server::with(|settings| issuer.configure(settings)).await;
    server.write(upsert([1])).await.ok();
    for claims in [
        json!({"exp": START - 59}),
        json!({"nbf": START + 60}),
        json!({"aud": ["mail", "search"]}),
        json!({"scope": ["openid", "write:*"]}),
    ] {
        server.query(&issuer.sign(claims), all_rows()).await.ok();
    }
    for (claims, status, cause) in [
        (json!({"exp": START - 60}), 401, "expired 60 seconds ago"),
        (json!({"exp": null}), 401, "`exp`"),
        (json!({"exp": "never"}), 401, "`exp`"),
        (json!({"nbf": START + 61}), 401, "valid only in 61 seconds"),
        (json!({"iss": "other"}), 401, "`iss`"),
        (json!({"iss": null}), 401, "`iss`"),
        (json!({"aud": ["mail"]}), 401, "`aud`"),
        (json!({"aud": null}), 401, "`aud`"),
        (json!({"Elacsym_filter": "n = 2"}), 401, "unknown claim"),
        (json!({"elacsym:filter": 7}), 401, "policy"),
        (
            json!({"elacsym:hidden_attributes": "n"}),
            401,
            "a list of names",
        ),
        (
            json!({"scope": "read:u read"}),
            403,
            "key `jwt:ada` does not have the role `read` in namespace `t`",
        ),
        (json!({"scope": null}), 403, "the role `read`"),
    ] {
        server
            .query(&issuer.sign(claims), all_rows())
            .await
            .refused(status, cause);
    }
    let claims = issuer
        .sign(json!({}))
        .split('.')
        .nth(1)
        .expect("claims")
        .to_owned();
    for (header, secret) in [
        (json!({"alg": "none"}), Vec::new()),
        (json!({"alg": "HS256", "kid": "shared"}), b"shared".to_vec()),
        (
            json!({"alg": "HS256", "kid": issuer.id()}),
            issuer.pair.public_key().as_ref().to_vec(),
        ),
    ] {
        let message = format!("{}.{claims}", encoded(&header));
        let signature = ring::hmac::sign(
            &ring::hmac::Key::new(ring::hmac::HMAC_SHA256, &secret),
            message.as_bytes(),
        );
        for signature in [URL_SAFE_NO_PAD.encode(signature), String::new()] {
            server
                .query(&format!("{message}.{signature}"), all_rows())
                .await
                .refused(401, "sign");
        }
    }
}

#[tokio::test]
async fn scope_map_turns_an_issuers_roles_into_scopes() {
    let issuer = Issuer::new();
    let server = Server::with(|settings| {
        issuer.configure(settings);
        settings.jwt.scope_claim = "realm.roles".into();
        settings.jwt.scope_map = vec!["member=write:{org.id}.*".into(), "*=read:public".into()];
    })
    .await;
    for (roles, org, namespace, status) in [
        (json!(["member"]), json!("acme"), "acme.docs", 200),
        (json!("guest member"), json!(7), "7.docs", 200),
        (json!(["member"]), json!("acme"), "acmecorp", 403),
        (json!(["member"]), json!("acme"), "other", 403),
        (json!(["member"]), json!("acme"), "public", 403),
        (json!(["guest", "write:*"]), json!("acme"), "acme", 403),
        (json!(["member"]), json!(""), "acme", 403),
        (json!(["member"]), json!("*"), "acme", 403),
        (json!(["member"]), Value::Null, "acme", 403),
    ] {
        let token = issuer.sign(json!({"realm": {"roles": roles}, "org": {"id": org}}));
        assert_eq!(
            server
                .call(
                    &token,
                    "POST",
                    &format!("/v2/namespaces/{namespace}"),
                    upsert([1])
                )
                .await
                .status,
            status,
            "{roles} {org} {namespace}"
        );
    }
    server
        .call(
            &issuer.sign(json!({})),
            "POST",
            "/v2/namespaces/public/query",
            all_rows(),
        )
        .await
        .refused(404, "public");
}

#[tokio::test]
async fn unknown_key_id_refetches_the_jwks_url_at_a_limited_rate() {
    let (old, new) = (Issuer::new(), Issuer::new());
    let served = Arc::new(Mutex::new((String::from("down"), 0)));
    let state = Arc::clone(&served);
    let issuer = Router::new().fallback(get(move || async move {
        let mut state = state.lock().expect("not poisoned");
        state.1 += 1;
        state.0.clone()
    }));
    serving(issuer, async |address| {
        let server =
            Server::with(|settings| trust(settings, &format!("http://{address}/jwks"))).await;
        server.write(upsert([1])).await.ok();
        for (set, expected) in [
            ("down".to_owned(), [503, 503]),
            (old.key_set(), [200, 401]),
            ("down".to_owned(), [200, 401]),
        ] {
            served.lock().expect("not poisoned").0 = set;
            server.rig.clock.advance_ms(5_000);
            for _ in 0..3 {
                for (issuer, status) in [&old, &new].into_iter().zip(expected) {
                    assert_eq!(
                        server
                            .query(&issuer.sign(json!({})), all_rows())
                            .await
                            .status,
                        status
                    );
                }
            }
        }
        served.lock().expect("not poisoned").0 = new.key_set();
        server.rig.clock.advance_ms(5_000);
        server.query(&new.sign(json!({})), all_rows()).await.ok();
        server
            .query(&old.sign(json!({})), all_rows())
            .await
            .refused(401, "signature");
        assert_eq!(
            served.lock().expect("not poisoned").1,
            5,
            "once at the start, and once in five seconds"
        );
    })
    .await;
}

#[tokio::test]
async fn signing_keys_are_trusted_for_a_day_after_their_last_read_even_by_a_frozen_server() {
    const HOUR: u64 = 3_600;
    for is_frozen in [false, true] {
        let issuer = Issuer::new();
        let server = Server::with(|settings| issuer.configure(settings)).await;
        server.write(upsert([1])).await.ok();
        let token = issuer.sign(json!({"exp": START + 100 * HOUR}));
        let mut now = START;
        for (hours, set, status) in [
            (23, "down".to_owned(), 200),
            (2, "down".to_owned(), 503),
            (1, issuer.key_set(), 200),
            (23, "down".to_owned(), 200),
            (1, json!({"keys": []}).to_string(), 401),
        ] {
            std::fs::write(issuer.file.path(), set).expect("written");
            now += hours * HOUR;
            if is_frozen {
                server.rig.clock.set_now(Timestamp(now as i64 * 1_000));
            } else {
                server.rig.clock.advance_ms(hours * HOUR * 1_000);
            }
            let reply = server.query(&token, all_rows()).await;
            assert_eq!(reply.status, status, "{is_frozen} {now}: {}", reply.text);
        }
    }
}

#[tokio::test]
async fn invalid_token_settings_are_named_at_startup_and_by_the_doctor() {
    for (jwks, rule, cause) in [
        ("missing.json", "a=read:*", "cannot read `missing.json`"),
        ("Cargo.toml", "a=read:*", "signing keys"),
        ("ftp://127.0.0.1/keys", "a=read:*", "https://"),
        ("Cargo.toml", "a=owner:*", "`jwt.scope_map`"),
        ("Cargo.toml", "a=read:{org", "`jwt.scope_map`"),
    ] {
        let mut settings = Settings::default();
        trust(&mut settings, jwks);
        settings.jwt.scope_map = vec![rule.into()];
        let started = async { Tenancy::new(&Rig::new().engine, &settings)?.load().await };
        let error = started.await.expect_err(cause);
        assert!(error.message().contains(cause), "{error}");
        let store = tempfile::tempdir().expect("a folder");
        let doctor = std::process::Command::new(env!("CARGO_BIN_EXE_elacsym"))
            .args(["doctor", "--storage-url"])
            .arg(store.path())
            .envs([
                ("ELACSYM_JWT__JWKS", jwks),
                ("ELACSYM_JWT__ISSUER", "issuer"),
                ("ELACSYM_JWT__AUDIENCE", "search"),
                ("ELACSYM_JWT__SCOPE_MAP", rule),
            ])
            .output()
            .expect("the program starts");
        let told = String::from_utf8_lossy(&doctor.stderr);
        assert!(!doctor.status.success() && told.contains(cause), "{told}");
    }
}
