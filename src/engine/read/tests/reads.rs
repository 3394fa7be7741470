//! Store requests of cold and warm queries.

use super::*;

#[tokio::test]
async fn repeated_query_sends_no_store_requests() {
    let world = World::new(&mut Seed(7)).await;
    let spread = world.spread();
    let mut query = world.nearest(10);
    query.include = vec![("int".into(), world.attr("int"))];
    ask(&spread, &query).await.expect("an answer");
    // The oldest segment has no vectors, so only its footer is read. The others: footer, vectors, and any winner's id and
    // attributes.
    let cold_gets = world.gets();
    assert!((5..=7).contains(&cold_gets), "{cold_gets}");
    ask(&spread, &query).await.expect("an answer");
    assert_eq!(world.gets(), cold_gets);
}

#[tokio::test]
async fn query_that_prunes_every_segment_sends_no_store_requests() {
    let world = World::new(&mut Seed(8)).await;
    let mut query = world.nearest(10);
    query.filter = Some(world.bind_filter(&Filter::Compare {
        attribute: "id".to_owned(),
        op: CompareOp::Gt,
        value: RawValue::Int(N_IDS as i64),
    }));
    let output = ask(&world.spread(), &query).await.expect("an answer");
    assert_eq!(output.stats.segments_pruned, N_SEGMENTS as u64);
    assert_eq!(world.gets(), 0);
}

#[tokio::test]
async fn top_k_by_attribute_reads_only_footers_and_indexes() {
    let world = World::new(&mut Seed(13)).await;
    let spread = world.spread();
    let mut query = world.nearest(3);
    query.rank = by_keys(vec![BoundKey {
        target: Target::Attribute(world.attr("int")),
        descending: true,
    }]);
    query.filter = Some(world.bind_filter(&ints_from(2)));
    ask(&spread, &query).await.expect("an answer");
    // Per segment: the footer, and the index with the keys and the ids.
    assert_eq!(world.gets(), 2 * N_SEGMENTS as u64);
    ask(&spread, &query).await.expect("an answer");
    assert_eq!(world.gets(), 2 * N_SEGMENTS as u64);
}

#[tokio::test]
async fn page_after_an_id_reads_a_footer_an_id_block_and_a_row_page_per_segment() {
    let world = World::new(&mut Seed(9)).await;
    let spread = world.spread();
    let mut query = world.nearest(3);
    query.rank = by_keys(Vec::new());
    let after_id = N_IDS / 2;
    query.filter = Some(world.bind_filter(&Filter::Compare {
        attribute: "id".to_owned(),
        op: CompareOp::Gt,
        value: RawValue::Int(after_id as i64),
    }));
    let output = ask(&spread, &query).await.expect("an answer");
    let expected = world.documents.keys().filter(|id| **id > after_id).take(3);
    let expected: Vec<DocId> = expected.map(|id| DocId::Uint(*id)).collect();
    let ids: Vec<DocId> = output.rows.iter().map(|row| row.id.clone()).collect();
    assert_eq!(ids, expected);
    // Per segment: the footer, an id block and a page of rows.
    assert_eq!(world.gets(), 3 * output.stats.segments_searched);
}

#[tokio::test]
async fn top_k_by_id_reads_a_footer_and_one_page_of_ids_per_segment() {
    let world = World::new(&mut Seed(9)).await;
    let mut query = world.nearest(3);
    query.rank = by_keys(Vec::new());
    let output = ask(&world.spread(), &query).await.expect("an answer");
    let expected: Vec<DocId> = world
        .documents
        .keys()
        .take(3)
        .map(|id| DocId::Uint(*id))
        .collect();
    let ids: Vec<DocId> = output.rows.iter().map(|row| row.id.clone()).collect();
    assert_eq!(ids, expected);
    assert_eq!(
        world.gets(),
        2 * N_SEGMENTS as u64,
        "a footer and a page of ids each"
    );
}
