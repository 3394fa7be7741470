//! Hidden attributes that are named by a path: no spelling of the path shows the value, however it is stored.

use serde_json::{Value, json};

use super::tokens::Issuer;
use super::{OPERATOR, Server, all_rows};
use crate::rig::{QUERY, ids};

const SECRET: &str = "4711-0815";

/// The spellings of the path to a pet's chip, in the grammar of filters and beside it.
const PATHS: [&str; 10] = [
    "pets.chip",
    "pets[].chip",
    "pets[0].chip",
    "pets[]",
    "pets.\"chip\"",
    "\"pets\".chip",
    "pets[].\"chip\"",
    "pets[*].chip",
    "pets[\"chip\"]",
    "pets.\"chip",
];

/// Writes that store the chip in each form.
fn writes() -> Vec<Value> {
    let pet = json!({"kind": "cat", "chip": SECRET});
    let sparse = json!({"type": "{}f16", "sparse_knn": {"distance_metric": "dot_product"}});
    let forms = [
        (json!([pet]), Some(json!("json"))),
        (pet.clone(), Some(json!("json"))),
        (json!([pet]), None),
        (pet.clone(), None),
        (json!(pet.to_string()), None),
        (json!([pet.to_string()]), None),
        (json!({"chip": 1, SECRET: 1}), Some(sparse)),
    ];
    let write = |(pets, declaration): (Value, Option<Value>)| {
        let schema = declaration.map(|declaration| json!({"pets": declaration}));
        let row = json!({"id": 1, "vector": [1, 0], "name": "Ann", "pets": pets});
        json!({"upsert_rows": [row], "schema": schema, "distance_metric": "cosine_distance"})
    };
    forms.map(write).into()
}

/// The requests that return whole documents.
fn reads() -> Vec<(&'static str, &'static str, Value)> {
    let flat =
        json!({"rank_by": ["id", "asc"], "limit": 9, "include_attributes": true, "flatten": true});
    vec![
        ("POST", QUERY, all_rows()),
        ("POST", QUERY, flat),
        (
            "POST",
            QUERY,
            json!({"since": {"seq": 0}, "include_attributes": true}),
        ),
        ("GET", "/v1/namespaces/t/documents/1", Value::Null),
        ("GET", "/v1/vectors/t", Value::Null),
        (
            "POST",
            "/v1/query?namespace=t",
            json!({"vector": [1, 0], "limit": 1}),
        ),
    ]
}

async fn key_that_hides(server: &Server, name: &str, path: &str) -> String {
    let spec = json!({"name": name, "role": "read", "namespaces": "t", "hidden_attributes": [path], "allow_unknown_attributes": true});
    server.key(spec).await
}

#[tokio::test]
async fn no_spelling_of_a_hidden_path_shows_its_value_to_a_stored_key_or_a_token() {
    let issuer = Issuer::new();
    for write in writes() {
        let mut first = Server::with(|settings| issuer.configure(settings)).await;
        // The keys are older than the schema, and are read back from the access log.
        let mut credentials = Vec::new();
        for (number, path) in PATHS.into_iter().enumerate() {
            let key = key_that_hides(&first, &format!("k{number}"), path).await;
            let token = issuer.sign(json!({"elacsym:hidden_attributes": [path]}));
            credentials.extend([(path, key), (path, token)]);
        }
        first.write(write.clone()).await.ok();
        let server = first.another().await;
        for (method, route, body) in reads() {
            let whole = server.call(OPERATOR, method, route, body.clone()).await;
            assert!(whole.text.contains(SECRET), "{route}: {}", whole.text);
            for (path, credential) in &credentials {
                let reply = server.call(credential, method, route, body.clone()).await;
                assert!(
                    reply.text.contains("Ann") && !reply.text.contains(SECRET),
                    "{path} after {write}, {route}: {}",
                    reply.text
                );
            }
        }
        for (path, credential) in &credentials {
            for name in ["pets", "pets.chip", "pets[].chip"] {
                let query = json!({"filters": [name, "NotEq", null], "limit": 1});
                let reply = server.query(credential, query).await;
                assert_eq!(reply.status, 400, "{path} after {write}: {}", reply.text);
            }
            let search = json!({"search": SECRET, "limit": 1});
            let reply = server.query(credential, search).await;
            assert!(
                reply.status == 400 || ids(&reply.json).is_empty(),
                "{path} after {write}: {}",
                reply.text
            );
        }
    }
}

#[tokio::test]
async fn hidden_path_hides_only_the_attributes_that_may_hold_its_value() {
    let server = Server::new().await;
    let row = json!({
        "id": 1, "owner": {"city": "Oslo", "phone": "1", "a.b": 2}, "address.zip": "0150", "address.city": "Oslo",
        "price": 3, "price[eur]": 4, "title": "Sea", "title.de": "Meer", "ranks": [5],
    });
    server.write(json!({"upsert_rows": [row]})).await.ok();
    let visible_names = async |key: &str| {
        let reply = server
            .call(key, "GET", "/v1/namespaces/t/schema", Value::Null)
            .await;
        let schema = reply.ok();
        Vec::from_iter(schema.as_object().expect("a map").keys().cloned())
    };
    let all_names = visible_names(OPERATOR).await;
    let cases = [
        ("owner[].phone", Some("owner.phone")),
        ("owner.\"phone\"", Some("owner.phone")),
        ("owner.\"a.b\"", Some("owner.a.b")),
        ("address[0].zip", Some("address.zip")),
        ("price[eur]", Some("price[eur]")),
        ("title.de", Some("title.de")),
        ("ranks[0]", Some("ranks")),
        ("owner.email", None),
        ("price.usd", None),
    ];
    for (number, (path, hidden_name)) in cases.into_iter().enumerate() {
        let key = key_that_hides(&server, &format!("k{number}"), path).await;
        let names = visible_names(&key).await;
        let missing_names = all_names.iter().filter(|name| !names.contains(name));
        assert_eq!(
            Vec::from_iter(missing_names.map(String::as_str)),
            Vec::from_iter(hidden_name),
            "{path}"
        );
    }
}
