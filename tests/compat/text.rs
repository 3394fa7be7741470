//! The golden text index: read back and compared with the rows it was made from.

use arrow_array::RecordBatch;
use bytes::Bytes;
use elacsym_engine::format::segment::{Footer, FooterRef, SealedSegment, seal};
use elacsym_engine::index::{build_text, verify_text};
use elacsym_engine::rows::RowsBuilder;
use elacsym_engine::types::tokens::Occurrence;
use elacsym_engine::types::{
    AttrId, AttributeType, DocId, FullText, IdKind, NamespaceSchema, ScalarType, Value,
};

use super::goldens;
use super::segment::is_whole;

const TITLE: AttrId = AttrId(0);
const N_ROWS: u64 = 700;

fn schema() -> NamespaceSchema {
    let mut schema = NamespaceSchema {
        id_kind: Some(IdKind::Uint),
        ..NamespaceSchema::default()
    };
    let string = AttributeType::Scalar(ScalarType::String);
    schema.add("title", string, false).expect("it is legal");
    let title = schema.attributes.get_mut("title").expect("just added");
    title.full_text = Some(FullText::default());
    schema
}

/// Space-separated words, so that tokenization is trivial: word `n` occurs in every `n`th row, as many times as `n` divides the
/// row number.
fn text(row: u64) -> Option<String> {
    let factors = |n: u64| {
        let mut rest = row;
        std::iter::from_fn(move || {
            let divides = rest > 0 && rest.is_multiple_of(n);
            rest /= n;
            divides.then(|| format!("w{n}"))
        })
    };
    let words: Vec<String> = std::iter::once("all".to_owned())
        .chain((2..=N_ROWS).flat_map(factors))
        .collect();
    (row % 10 != 9).then(|| words.join(" "))
}

fn batch() -> RecordBatch {
    let mut builder = RowsBuilder::new(&schema(), N_ROWS as usize);
    for row in 0..N_ROWS {
        let text = text(row).map(|text| (TITLE, Value::String(text.into())));
        let values: Vec<_> = text.into_iter().collect();
        let pushed = builder.push_row(DocId::Uint(row), &values);
        pushed.expect("the row is legal");
    }
    builder.finish().expect("the rows are legal").1
}

fn sealed() -> SealedSegment {
    seal(&[batch()], &schema()).expect("the rows can be sealed")
}

/// The expected totals of an index of these rows.
fn sums(batch: &RecordBatch) -> Vec<u64> {
    let cut = |texts: &[&str], each: &mut dyn FnMut(&str, Occurrence)| {
        let tokens = texts.iter().flat_map(|text| text.split(' '));
        tokens.zip(0..).for_each(|(token, position)| {
            each(
                token,
                Occurrence {
                    position,
                    ..Occurrence::default()
                },
            )
        });
    };
    let made = build_text(std::slice::from_ref(batch), TITLE, 0, cut);
    made.expect("an index").sums
}

fn prove(index: &Bytes, place: &FooterRef, sums: &[u64]) -> elacsym_engine::error::Result<()> {
    let footer = Footer::open("idx", place, &index[place.offset as usize..])?;
    let made = footer.text(TITLE).expect("there is a text index");
    verify_text(made, sums, index)
}

fn golden() -> (Bytes, FooterRef) {
    let place = goldens::read("tests/golden/text/v1.footer.json", || {
        serde_json::to_vec(&sealed().footer).expect("a reference is JSON")
    });
    let place: FooterRef = serde_json::from_slice(&place).expect("the golden reference is JSON");
    let index = goldens::read("tests/golden/text/v1.idx", || sealed().index.to_vec());
    (index.into(), place)
}

#[test]
fn golden_text_index_matches_the_tokens_of_its_rows() {
    let (index, place) = golden();
    let rows = batch();
    prove(&index, &place, &sums(&rows)).expect("the golden holds the rows");
    // Control: the comparison detects different rows.
    let others = rows.slice(1, rows.num_rows() - 1);
    prove(&index, &place, &sums(&others)).expect_err("other rows are told");
}

/// Checksums detect every flipped bit; an unverified read returns an error or other terms, but never panics.
#[test]
fn flipped_bits_in_the_golden_text_index_are_detected() {
    let (index, place) = golden();
    let sections = place.offset as usize;
    let footer = Footer::open("idx", &place, &index[sections..]).expect("the golden footer opens");
    let lengths = footer.text(TITLE).expect("a text index").lengths();
    let sums = sums(&batch());
    for at in 0..sections {
        let mut bad = index.to_vec();
        bad[at] ^= 1 << (at % 8);
        assert!(
            !is_whole(footer.index_sums(), &bad[..sections]),
            "byte {at}"
        );
        let found = prove(&bad.into(), &place, &sums);
        assert!(
            found.is_err() || !lengths.contains(&(at as u64)),
            "byte {at}"
        );
    }
}
