//! Creating a namespace with `PUT`.

use serde_json::{Value, json};

use crate::rig::{Rig, WRITE};

#[tokio::test]
async fn one_of_two_servers_creates_a_namespace_also_after_its_deletion() {
    let mut first = Rig::new();
    let second = first.another();
    let create = async |rig: &Rig, name: &str| {
        rig.call(
            "PUT",
            "/v1/namespaces/t",
            json!({"schema": {"id": "uint", name: "string"}}),
        )
        .await
    };
    for _ in 0..2 {
        let (a, b) = tokio::join!(create(&first, "a"), create(&second, "b"));
        assert_eq!((a.0.min(b.0), a.0.max(b.0)), (200, 409), "{a:?} {b:?}");
        let schema = first.get("schema").await;
        assert_eq!(
            (schema["a"].is_object(), schema["b"].is_object()),
            (a.0 == 200, b.0 == 200)
        );
        second.ok("DELETE", WRITE, Value::Null).await;
    }
}
