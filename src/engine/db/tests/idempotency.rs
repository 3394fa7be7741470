//! Writes with an idempotency key.

use super::*;

fn keyed(write: impl Into<Write>) -> Write {
    write.into().idempotency_key("order-1")
}

#[tokio::test]
async fn retried_keyed_write_is_recognised_after_flush_compaction_and_reopening() -> Result<()> {
    let dir = tempfile::tempdir().expect("a directory");
    let url = dir.path().to_str().expect("UTF-8");
    let db = open(url).await?;
    let orders = db.namespace("orders");
    let order = Document::new(1).with("item", "tea").with("count", 2);
    orders.write(keyed([order])).await?;
    orders.flush().await?;
    orders.remove(1).await?;
    orders.compact().await?;
    db.close().await;

    let orders = open(url).await?.namespace("orders");
    let reordered = Document::new(1).with("count", 2).with("item", "tea");
    assert_eq!(
        orders.write(keyed([reordered])).await?.rows_upserted,
        Some(1)
    );
    assert_eq!(orders.count(None).await?, 0);
    Ok(())
}

#[tokio::test]
async fn different_write_under_the_same_key_is_refused() -> Result<()> {
    let orders = open("memory://").await?.namespace("orders");
    let order = |count: i64| [Document::new(1).with("count", count)];
    let original = || Write::from(order(2));
    orders.write(keyed(original())).await?;
    for write in [
        Write::from(order(3)),
        Write::new().patch(order(2)),
        original().delete([2]),
        original().ttl_seconds(60),
        original().only_if(Filter::eq("count", 2)),
        original().delete_by_filter(Filter::eq("count", 9)),
        original().declare("note", Attribute::text()),
    ] {
        assert_code(orders.write(keyed(write)).await, Code::IdempotencyKeyReused);
    }
    for key in [String::new(), "k".repeat(256)] {
        let write = original().idempotency_key(&key);
        assert_invalid(orders.write(write).await, "idempotency key");
    }
    Ok(())
}

#[test]
fn key_digest_is_truncated_sha256_as_in_the_server() -> Result<()> {
    let (_, key) = Write::new().idempotency_key("abc").into_keyed_batch()?;
    let digest = key.map(|key| key.key);
    assert_eq!(digest, Some(0xba78_16bf_8f01_cfea_4141_40de_5dae_2223));
    Ok(())
}

/// Stores hold these digests: if one changes, a retry across an upgrade is refused.
#[test]
fn write_digests_match_their_golden_values() -> Result<()> {
    let plain = || Write::from([Document::new("a").with("count", 2_i64)]);
    let is_newer = json!(["count", "Lt", {"$ref_new": "count"}]);
    for (write, expected) in [
        (plain(), 0x1a85_3a3a_7da4_705e_e36e_f73f_e4f6_c83a),
        (
            plain().metric(DistanceMetric::Cosine).ttl_seconds(60),
            0x1936_2b79_cf13_aabb_b195_3c98_af1c_65c4,
        ),
        (
            plain().only_if(Filter::eq("count", 2_i64)),
            0xfd7e_08b3_8c35_8162_75ab_08fc_f09b_9cef,
        ),
        (
            plain().only_if_json(is_newer),
            0xab9a_6fff_5cc1_1ba6_a3ec_f149_a48c_bfcc,
        ),
        (
            plain().declare("note", Attribute::text()),
            0xb91b_ce1a_8388_1f58_cca2_dea7_f6a5_d63a,
        ),
    ] {
        let (_, key) = keyed(write).into_keyed_batch()?;
        assert_eq!(key.map(|key| key.body), Some(expected));
    }
    Ok(())
}

#[test]
fn write_digest_covers_the_embedding() -> Result<()> {
    let text = Attribute::text;
    let mut digests = std::collections::BTreeSet::new();
    for attribute in [
        text(),
        text().embed("a"),
        text().embed("b"),
        text().stop_embedding(),
    ] {
        let (_, key) = keyed(Write::new().declare("note", attribute)).into_keyed_batch()?;
        digests.extend(key.map(|key| key.body));
    }
    assert_eq!(digests.len(), 4);
    Ok(())
}
