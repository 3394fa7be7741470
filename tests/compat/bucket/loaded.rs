//! The part of the story that needs format level 8: a distributed load, which only the engine offers.

use elacsym_engine::format::deletions;
use elacsym_engine::types::NamespaceName;
use elacsym_engine::types::document::{Document, RawValue};
use elacsym_engine::types::write::WriteBatch;
use serde_json::{Value, json};

use super::story::{self, Step, everything, query};
use super::world::Server;

pub(super) const NAME: &str = "loaded";

fn batch(ids: [u64; 2], n: i64) -> WriteBatch {
    let document = |id| Document {
        id: RawValue::Uint(id),
        attributes: vec![("n".into(), RawValue::Int(n))],
    };
    WriteBatch::upsert(ids.map(document).into())
}

/// Leaves a load of two segments that share an id and replace an older row, and a later write in the log.
pub(super) async fn write(server: &Server) {
    let send = async |body| {
        let (status, answer) = server.send(&story::write(NAME, body)).await;
        assert_eq!(status, 200, "{answer}");
    };
    send(json!({"upsert_rows": [{"id": 1, "n": 0}, {"id": 2, "n": 0}]})).await;
    let (engine, name) = (&server.engine, NamespaceName::parse(NAME).expect("a name"));
    let (job, mut segments) = (
        engine.loads().begin(&name).await.expect("a claim"),
        Vec::new(),
    );
    for batch in [batch([2, 3], 1), batch([3, 4], 2)] {
        let mut writer = engine
            .loads()
            .segment_writer(&name, &job)
            .await
            .expect("a writer");
        writer.write(batch).await.expect("valid rows");
        segments.extend(writer.finish().await.expect("a segment"));
    }
    let commit = engine.loads().commit(&name, &job, segments).await;
    commit.expect("a commit");
    send(json!({"patch_rows": [{"id": 4, "n": 3}]})).await;
}

/// Whether an object is the one that dates the claim of a load, which nothing reads.
pub(super) fn is_empty_bitmap(bytes: &[u8]) -> bool {
    bytes == deletions::seal(&deletions::encode(&std::iter::empty::<u32>().collect()))
}

/// The documents that `write` leaves.
pub(super) fn rows() -> Value {
    json!([{"id": 1, "n": 0}, {"id": 2, "n": 1}, {"id": 3, "n": 2}, {"id": 4, "n": 3}])
}

pub(super) fn questions() -> Vec<Step> {
    let filtered = json!({"filters": ["n", "Lte", 1], "limit": 9});
    vec![everything(NAME), query(NAME, filtered)]
}
