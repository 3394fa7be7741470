//! The canonical bytes of schema declarations. Types, metrics, tokenizers and languages go by their names in the API.

use sha2::Sha256;

use super::Encode;
use crate::types::document::{AttributeSpec, SchemaSpec};
use crate::types::{DistanceMetric, Factor, FullTextChange, IdKind, Language, Tokenizer};

impl Encode for SchemaSpec {
    fn encode(&self, out: &mut Sha256) {
        let Self {
            id_kind,
            attributes,
            drops,
        } = self;
        id_kind.map(IdKind::name).encode(out);
        Vec::from_iter(attributes).encode(out);
        Vec::from_iter(drops).encode(out);
    }
}

impl Encode for AttributeSpec {
    fn encode(&self, out: &mut Sha256) {
        let Self {
            kind,
            filterable,
            regex,
            glob,
            fuzzy,
            full_text,
            metric,
            sparse_knn,
        } = self;
        (kind.to_string(), filterable, regex, glob, fuzzy).encode(out);
        (full_text, metric.map(DistanceMetric::name), sparse_knn).encode(out);
    }
}

impl Encode for FullTextChange {
    fn encode(&self, out: &mut Sha256) {
        let Self {
            tokenizer,
            language,
            stemming,
            remove_stopwords,
            case_sensitive,
            ascii_folding,
            max_token_length,
            k1,
            b,
            k3,
        } = self;
        (tokenizer.map(Tokenizer::name), language.map(Language::name)).encode(out);
        (stemming, remove_stopwords, case_sensitive, ascii_folding).encode(out);
        (max_token_length, k1, b, k3).encode(out);
    }
}

impl Encode for Factor {
    fn encode(&self, out: &mut Sha256) {
        self.0.encode(out);
    }
}
