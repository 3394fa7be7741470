//! Index rebuilds for newly filterable attributes.

use super::*;
use crate::error::ErrorKind;
use crate::lsm::{Deletions, Segment, SegmentId};
use crate::types::WalSeq;

/// Whether an attribute is filterable, by attribute number.
type IsOn = fn(u32) -> bool;

/// A copy of the schema in which the attributes selected by `is_on` are filterable.
fn filtering(schema: &NamespaceSchema, is_on: impl Fn(u32) -> bool) -> NamespaceSchema {
    let mut schema = schema.clone();
    for attribute in schema.attributes.values_mut() {
        attribute.filterable = attribute.kind.may_filter() && is_on(attribute.id.0);
    }
    schema
}

/// The segment as a state references it once `sealed` is uploaded.
fn named(sealed: &SealedSegment) -> Segment {
    Segment {
        id: SegmentId {
            claim: WalSeq(1),
            n: 0,
        },
        parquet: object_ref("p".to_owned(), &sealed.parquet),
        index: object_ref("i".to_owned(), &sealed.index),
        footer: sealed.footer,
        rows: sealed.rows,
        logical_bytes: sealed.logical_bytes,
        stats: sealed.stats.clone(),
        unindexed: sealed.unindexed.clone(),
        texts: None,
        tenant: None,
        vector_indexes: Vec::new(),
        deletions: Deletions::default(),
    }
}

fn again(sealed: &SealedSegment, schema: &NamespaceSchema) -> crate::error::Result<RebuiltIndex> {
    reindex(
        &named(sealed),
        &sealed.parquet,
        schema,
        &SharedClusters::default(),
        &InlineExecutor,
    )
}

#[test]
fn rebuilt_index_equals_a_fresh_one_under_the_new_schema() {
    for (kind, n_rows) in [
        (IdKind::Uint, 1),
        (IdKind::Uuid, 65),
        (IdKind::String, 5_003),
    ] {
        let all = schema(kind, &all_types());
        let batches = batches(&all, n_rows, 700, n_rows);
        let sealed = |is_on: IsOn| {
            let schema = filtering(&all, is_on);
            (seal(&batches, &schema).unwrap(), schema)
        };
        let cases: [[IsOn; 2]; 4] = [
            [|_| false, |_| true],
            [|attr| attr % 2 == 0, |_| true],
            [|attr| attr % 2 == 0, |attr| attr % 3 == 0],
            [|_| true, |_| true],
        ];
        for [before, after] in cases {
            let (old, _) = sealed(before);
            let (wanted, now) = sealed(after);
            assert_eq!(old.parquet, wanted.parquet, "filters change no document");
            let made = again(&old, &now).unwrap();
            assert!(made.index == wanted.index, "{kind:?} {n_rows}");
            assert_eq!(made.footer, wanted.footer);
            assert_eq!(made.stats, wanted.stats);
            assert_eq!(made.unindexed, wanted.unindexed);
        }
    }
}

#[test]
fn rebuilt_index_keeps_the_types_of_the_parquet_file() {
    for kind in kinds() {
        let sample = sample(kind, &all_types(), 65, 1);
        let rebuilt = again(&sample.sealed, &sample.schema).unwrap();
        assert!(rebuilt.index == sample.sealed.index, "{kind:?}");
        // Like `$seq`, dropped attributes are not in the schema.
        let rebuilt = again(&sample.sealed, &schema(kind, &[])).unwrap();
        let footer = Footer::find("i", &rebuilt.index).unwrap().unwrap();
        assert_eq!(footer.columns(), sample.footer.columns());
    }
}

#[test]
fn segment_lists_indexable_but_unfilterable_columns_as_unindexed() {
    let types = [
        AttributeType::Scalar(ScalarType::Int),
        AttributeType::Array(ScalarType::String),
        AttributeType::ArrayUnknown,
        AttributeType::Bytes,
    ];
    let mut all = schema(IdKind::Uint, &types);
    let batches = batches(&all, 90, 700, 3);
    // An attribute added later, with no values.
    all.add("later", types[0], true).unwrap();
    let off = filtering(&all, |_| false);
    let old = seal(&batches, &off).unwrap();
    let ids: Vec<AttrId> = attrs(&off);
    let (int, texts) = (ids[0], ids[1]);
    assert_eq!(old.unindexed, [int, texts]);
    // A dropped attribute stays unindexed, although its column remains.
    let mut now = filtering(&all, |_| true);
    now.attributes.retain(|_, attribute| attribute.id != texts);
    let made = again(&old, &now).unwrap();
    assert_eq!(made.unindexed, [texts]);
    assert_eq!(
        seal(&batches, &filtering(&all, |_| true))
            .unwrap()
            .unindexed,
        []
    );
}

#[test]
fn reindex_refuses_parquet_with_wrong_hash_or_length() {
    let all = schema(IdKind::Uint, &[AttributeType::Scalar(ScalarType::Int)]);
    let old = seal(&batches(&all, 40, 700, 1), &filtering(&all, |_| false)).unwrap();
    let mut flipped = old.parquet.to_vec();
    flipped[9] ^= 1;
    let short = old.parquet.slice(1..);
    for (bytes, part) in [(Bytes::from(flipped), "hash"), (short, "length")] {
        let error = reindex(
            &named(&old),
            &bytes,
            &all,
            &SharedClusters::default(),
            &InlineExecutor,
        )
        .unwrap_err();
        assert_eq!(error.kind(), ErrorKind::Corrupted);
        assert!(error.message().contains(part), "{error}");
    }
}

#[test]
fn reindex_refuses_segment_with_wrong_row_count_or_size() {
    let all = schema(IdKind::Uint, &[AttributeType::Scalar(ScalarType::Int)]);
    let old = seal(&batches(&all, 40, 700, 1), &all).unwrap();
    let right = named(&old);
    let rows = Segment {
        rows: 39,
        ..right.clone()
    };
    let bytes = Segment {
        logical_bytes: 1,
        ..right
    };
    for segment in [rows, bytes] {
        let error = reindex(
            &segment,
            &old.parquet,
            &all,
            &SharedClusters::default(),
            &InlineExecutor,
        )
        .unwrap_err();
        assert_eq!(error.kind(), ErrorKind::Corrupted, "{error}");
    }
}
