//! Narrow filters on a remote store, which score the signs of their matches.

use super::*;
use crate::store::StoreKind;
use crate::store::dated::DatedBucket;

/// Just enough for a list of signs, although every tenth row has no vector.
const LISTED_ROWS: u64 = 74_000;

fn has_vector(id: u64) -> bool {
    id % 10 != 3
}

/// A server whose cache is too small for the codes to become resident.
fn remote_server(bucket: &Arc<dyn Bucket>) -> Engine {
    let bucket = DatedBucket::new(Arc::clone(bucket), StoreKind::Http, 1_700_000_000_000);
    let options = EngineOptions {
        cache_bytes: 4 << 20,
        ..manual()
    };
    server(&(Arc::new(bucket) as Arc<dyn Bucket>), 2, options)
}

async fn assert_filters_match_exact(engine: &Engine, case: &str) {
    for filter in [
        json!(["year", "In", [3, 7, 50]]),
        // The matches are far from most query vectors.
        json!(["clump", "Lt", 2]),
        // The matches lie in the last pieces of the list.
        json!(["id", "Gte", LISTED_ROWS - 7_000]),
    ] {
        let case = format!("{case}: {filter}");
        let filter = parse_filter(&filter);
        assert_matches_exact_in(engine, &name(), &filter, K as u64, &case).await;
    }
}

#[tokio::test(start_paused = true)]
async fn narrow_filter_on_a_remote_store_scores_signs_and_survives_their_damage() {
    let bucket = memory();
    let options = EngineOptions {
        vector_index: VectorIndexOptions {
            min_rows: u64::MAX,
            ..VectorIndexOptions::default()
        },
        ..manual()
    };
    let writer = server(&bucket, 1, options);
    let bare = (0..LISTED_ROWS).filter(|id| !has_vector(*id));
    let bare = bare.map(|id| json!({"id": id, "year": id % 100, "clump": clump(id)}));
    // Documents may lack a vector attribute that a later write adds.
    write(&writer, upsert_json(&bare.collect(), None)).await;
    add_segment(&writer, (0..LISTED_ROWS).filter(|id| has_vector(*id))).await;
    merge(&writer).await;
    write(&writer, delete(&Vec::from_iter((7..7_000).step_by(100)))).await;
    let reader = view(&writer).await.segments[0].clone();
    let footer = reader.footer().await.expect("a footer");
    let mut columns = footer.columns().iter();
    let list = columns.find_map(|column| footer.sign_list(column.attr));
    let list = list.expect("a list");
    writer.finish().await;

    let engine = remote_server(&bucket);
    let filter = parse_filter(&json!(["clump", "Lt", 2]));
    let request = QueryRequest {
        explain: true,
        ..QueryRequest::from(nearest(&vector(0, 1), false, &filter))
    };
    let plan = engine.query(&name(), &request).await.expect("a plan");
    let plan = format!("{:?}", plan.found);
    assert!(plan.contains("short code of each match"), "{plan}");
    assert_filters_match_exact(&engine, "intact").await;
    let n_repairs = |engine: &Engine| engine.shared.metrics.index_build.repairs_total.get();
    sleep_ms(SETTLED_MS).await;
    assert_eq!(n_repairs(&engine), 0);
    engine.finish().await;

    let key = &reader.segment().index.path;
    let object = bucket.get(key).await.expect("it answers");
    let mut bytes = object.into_bytes().expect("it exists").to_vec();
    bytes[(list.codes.start + list.codes.end) as usize / 2] ^= 0x10;
    bucket.put(key, bytes.into()).await.expect("a put");
    let engine = remote_server(&bucket);
    assert_filters_match_exact(&engine, "damaged").await;
    sleep_ms(SETTLED_MS).await;
    assert_eq!(n_repairs(&engine), 1);
}
