//! Phrases by the index, against the filter that reads the texts.

use std::sync::Arc;

use arrow_array::builder::{ListBuilder, StringBuilder};
use arrow_array::{ArrayRef, RecordBatch, UInt64Array};
use arrow_schema::DataType;
use proptest::prelude::*;

use crate::filter::{self, BoundFilter, TokenTest};
use crate::index::TextInMemory;
use crate::rows::layout;
use crate::text::{Analyzer, analyze_query};
use crate::types::filter::TokenOp;
use crate::types::tokens::Occurrence;
use crate::types::{Analysis, AttrId, AttributeType, NamespaceSchema, ScalarType, Tokenizer};

const ATTR: AttrId = AttrId(0);
/// Stop words, words with one beginning or stem, and letters that are indexed alone and in pairs.
const WORDS: [&str; 10] = [
    "the", "of", "red", "reds", "redwood", "fox+", "a", "東京", "京都", "-",
];

fn text(n_words: std::ops::Range<usize>) -> impl Strategy<Value = String> {
    prop::collection::vec(prop::sample::select(&WORDS[..]), n_words)
        .prop_map(|words| words.join(" "))
}

fn batch(rows: &[Option<Vec<String>>]) -> RecordBatch {
    let mut schema = NamespaceSchema::default();
    schema
        .add("t", AttributeType::Array(ScalarType::String), false)
        .expect("a schema");
    let mut lists =
        ListBuilder::new(StringBuilder::new()).with_field(layout::item_field(DataType::Utf8));
    for row in rows {
        lists.append_option(row.as_ref().map(|texts| texts.iter().map(Some)));
    }
    let ids = UInt64Array::from_iter_values(0..rows.len() as u64);
    let columns: Vec<ArrayRef> = vec![Arc::new(ids), Arc::new(lists.finish())];
    RecordBatch::try_new(layout::arrow_schema(&schema), columns).expect("rows")
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(24))]

    #[test]
    fn index_finds_the_rows_whose_texts_pass_a_token_test(
        rows in prop::collection::vec(prop::option::weighted(0.9, prop::collection::vec(text(0..12), 0..3)), 1..700),
        tokenizer in prop::sample::select(&[Tokenizer::MultilingualV1, Tokenizer::WordV2, Tokenizer::PreTokenizedArray][..]),
        has_stems in any::<bool>(),
        queries in prop::collection::vec((text(1..5), any::<bool>(), 0_u32..5), 12),
    ) {
        let analysis = Analysis { tokenizer, stemming: has_stems, remove_stopwords: has_stems, ..Analysis::default() };
        let (batch, mut analyzer) = (batch(&rows), Analyzer::new(&analysis));
        let tokenize = |texts: &[&str], visit: &mut dyn FnMut(&str, Occurrence)| analyzer.tokenize(texts, visit);
        let index = TextInMemory::of(std::slice::from_ref(&batch), ATTR, tokenize).expect("an index");
        for (text, is_prefix, slop) in queries {
            let asked = analyze_query(&analysis, &Vec::from_iter(text.split(' ')), is_prefix);
            for op in [TokenOp::Sequence, TokenOp::All, TokenOp::Any].into_iter().filter(|_| !asked.is_empty()) {
                let test = Arc::new(TokenTest { analysis, op, asked: asked.clone(), slop: slop.saturating_sub(1) });
                let found = index.matching(&test).expect("rows").expect("positions");
                let expected = filter::eval(&BoundFilter::Tokens { attr: ATTR, test: Arc::clone(&test) }, &batch);
                prop_assert_eq!(Vec::from_iter(found.iter()), Vec::from_iter(expected.iter()), "{:?}", test);
            }
        }
    }
}
