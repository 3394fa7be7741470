//! Corrupt and missing files of the index: searches stay right, and servers or `fsck` build it again.

use super::*;
use crate::engine::fsck::{Finding, Repair, check_and_repair};

/// A bucket with one damaged file.
struct Damage {
    bucket: Arc<dyn Bucket>,
    index_key: String,
    file_key: String,
    is_deleted: bool,
    case: String,
}

/// Damages the root, the pages, the leaves and the row map of an index, each in both ways.
async fn damages() -> Vec<Damage> {
    let origin = memory();
    let writer = indexed(&origin, 600).await;
    merge(&writer).await;
    let state = state(&writer).await;
    writer.finish().await;
    let index = state.vector_indexes()[0];
    let mut damages = Vec::new();
    for (kind, file_key) in [
        ("root", index.directory.path.clone()),
        ("pages", index.pages()[0].path.clone()),
        ("leaves", index.leaves[0].path.clone()),
        ("row map", row_map_keys(&state).remove(0)),
    ] {
        for is_deleted in [false, true] {
            let bucket = copied(&origin).await;
            if is_deleted {
                bucket.delete(&file_key).await.expect("a delete");
            } else {
                let object = bucket.get(&file_key).await.expect("it answers");
                let mut bytes = object.into_bytes().expect("it exists").to_vec();
                // Throughout, so that every leaf is hit.
                bytes.iter_mut().step_by(61).for_each(|byte| *byte ^= 0x10);
                bucket.put(&file_key, bytes.into()).await.expect("a put");
            }
            damages.push(Damage {
                bucket,
                index_key: index.key().to_owned(),
                file_key: file_key.clone(),
                is_deleted,
                case: format!("{kind}, deleted: {is_deleted}"),
            });
        }
    }
    damages
}

#[tokio::test(start_paused = true)]
async fn damaged_vector_index_gives_right_answers_and_is_rebuilt_automatically() {
    for damage in damages().await {
        let (bucket, case) = (&damage.bucket, &damage.case);
        let engine = server(bucket, 2, automatic());
        assert_matches_exact(&engine, case).await;
        sleep_ms(SETTLED_MS).await;
        let new_key = sole_index_key(&*state(&engine).await);
        assert_ne!(new_key, damage.index_key, "{case}");
        assert_no_garbage(&engine, bucket, case).await;
        assert_matches_exact(&engine, case).await;
        let n_repairs = engine.shared.metrics.index_build.repairs_total.get();
        assert_eq!(n_repairs, 1, "{case}");
    }
}

#[tokio::test(start_paused = true)]
async fn fsck_reports_each_damaged_file_of_a_vector_index_and_repair_rebuilds_it() {
    for damage in damages().await {
        let (bucket, case) = (&damage.bucket, &damage.case);
        let engine = server(bucket, 2, manual());
        // As the command does, to keep background work away.
        engine.drain();
        let (mut faults, mut repairs) = (Vec::new(), Vec::new());
        let mut on_finding = |finding: &Finding| match finding {
            Finding::Damaged { object, .. } => faults.push((object.clone(), false)),
            Finding::Missing { object, .. } => faults.push((object.clone(), true)),
            _ => {}
        };
        let mut on_repair = |repair: &Repair| repairs.push(repair.clone());
        let only = name();
        let report = check_and_repair(&engine, Some(&only), false, &mut on_finding, &mut on_repair);
        let report = report.await.expect("the store answers");
        engine.finish().await;
        let object = damage.file_key.clone();
        assert_eq!(faults, [(object.clone(), damage.is_deleted)], "{case}");
        assert!(
            repairs.contains(&Repair::Rebuilt { object }),
            "{case}: {repairs:?}"
        );
        assert!(report.is_clean(), "{case}: {report:?}");
        let cold_engine = server(bucket, 3, manual());
        let new_key = sole_index_key(&*state(&cold_engine).await);
        assert_ne!(new_key, damage.index_key, "{case}");
        assert_matches_exact(&cold_engine, case).await;
    }
}
