//! The identity of a request for the result cache: its parsed form, without the consistency level.

use std::hash::{Hash, Hasher};
use std::mem::discriminant;

use xxhash_rust::xxh3::Xxh3Default;

use super::{Compute, Consistency, QueryRequest, RankBy, Refinement, ScoreExpr, Subquery};

/// A summary of a request. Requests that differ in rare options, such as the shape of a curve, may share one.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Fingerprint {
    /// The hash.
    pub hash: u64,
    /// The approximate memory of the request, bytes.
    pub bytes: u64,
}

/// A hasher that also sizes its input.
#[derive(Default)]
struct Digest {
    hash: Xxh3Default,
    bytes: usize,
}

/// The memory of a syntax node beyond its hashed content.
const NODE_BYTES: usize = 32;

impl Hasher for Digest {
    fn write(&mut self, bytes: &[u8]) {
        self.hash.update(bytes);
        self.bytes += bytes.len() + NODE_BYTES;
    }

    fn finish(&self) -> u64 {
        self.hash.digest()
    }
}

/// A hasher that only sizes its input.
#[derive(Default)]
struct Size(usize);

impl Hasher for Size {
    fn write(&mut self, bytes: &[u8]) {
        self.0 += bytes.len() + NODE_BYTES;
    }

    fn finish(&self) -> u64 {
        self.0 as u64
    }
}

impl Subquery {
    /// The approximate memory, bytes.
    #[doc(hidden)]
    pub fn memory_bytes(&self) -> u64 {
        let mut size = Size::default();
        hash_subquery(self, &mut size);
        size.finish()
    }
}

impl QueryRequest {
    /// Summarizes the request; `None` if its result must not be reused.
    pub fn fingerprint(&self) -> Option<Fingerprint> {
        if self.explain
            || self
                .subqueries
                .iter()
                .any(|subquery| matches!(subquery, Subquery::Recall(_)))
        {
            return None;
        }
        let mut digest = Digest::default();
        (&self.as_of, self.explain_rows, &self.policy).hash(&mut digest);
        self.target_recall.map(f64::to_bits).hash(&mut digest);
        if let Some(fuse) = &self.fuse {
            (fuse.limit, fuse.offset, &self.fused.per).hash(&mut digest);
            hash_refinement(self.fused.refinement.as_deref(), &mut digest);
            fuse.weights
                .iter()
                .for_each(|weight| weight.to_bits().hash(&mut digest));
        }
        self.subqueries
            .iter()
            .for_each(|subquery| hash_subquery(subquery, &mut digest));
        Some(Fingerprint {
            hash: digest.finish(),
            bytes: digest.bytes as u64,
        })
    }

    /// Returns the request at the default consistency, which selects the state but does not affect its result.
    pub fn normalized(&self) -> Self {
        fn reset(subquery: &mut Subquery) {
            match subquery {
                Subquery::Rows(query) => query.consistency = Consistency::Strong,
                Subquery::Search(search) => reset(&mut search.base),
                Subquery::Totals(_) | Subquery::Recall(_) => {}
            }
        }
        let mut request = Self {
            consistency: Consistency::Strong,
            ..self.clone()
        };
        request.subqueries.iter_mut().for_each(reset);
        request
    }
}

fn hash_subquery(subquery: &Subquery, digest: &mut impl Hasher) {
    match subquery {
        Subquery::Rows(query) => {
            (
                query.limit,
                query.offset,
                &query.per,
                &query.paging,
                &query.filter,
                &query.include,
            )
                .hash(digest);
            hash_refinement(query.refinement.as_deref(), digest);
            match &query.rank_by {
                RankBy::Vector {
                    attribute,
                    vector,
                    exact,
                } => (attribute, vector, exact).hash(digest),
                RankBy::Order(keys) => keys.hash(digest),
                RankBy::Score(score) => hash_score(score, digest),
                RankBy::Id => {}
            }
            for (name, compute) in &query.compute {
                name.hash(digest);
                match compute {
                    Compute::VectorDist { vector, .. } => vector.hash(digest),
                    Compute::Score(score) => hash_score(score, digest),
                    Compute::Highlight { rank_by, .. } => {
                        rank_by.iter().for_each(|score| hash_score(score, digest))
                    }
                }
            }
        }
        Subquery::Totals(aggregate) => {
            (
                &aggregate.groups,
                aggregate.limit,
                aggregate.offset,
                &aggregate.paging,
                &aggregate.filter,
            )
                .hash(digest);
            aggregate
                .folds
                .iter()
                .for_each(|(label, fold)| (label, discriminant(fold)).hash(digest));
        }
        Subquery::Search(query) => {
            query.facets.hash(digest);
            if let Some(search) = &query.search {
                (
                    &search.text,
                    search.requires_all,
                    search.last_as_prefix,
                    search.corrects_typos,
                    search.semantic.map(f64::to_bits),
                )
                    .hash(digest);
                search
                    .fields
                    .iter()
                    .for_each(|field| (&field.attribute, field.weight.to_bits()).hash(digest));
            }
            hash_subquery(&query.base, digest);
        }
        Subquery::Recall(recall) => (&recall.rank_by, &recall.filter).hash(digest),
    }
}

fn hash_refinement(refinement: Option<&Refinement>, digest: &mut impl Hasher) {
    if let Some(refinement) = refinement {
        refinement.hash_options(digest);
        (refinement.rescore_by.iter()).for_each(|score| hash_score(score, digest));
    }
}

fn hash_score(score: &ScoreExpr, digest: &mut impl Hasher) {
    discriminant(score).hash(digest);
    match score {
        ScoreExpr::Filter(filter) | ScoreExpr::When { filter, .. } => filter.hash(digest),
        ScoreExpr::Sparse {
            attribute,
            vector: value,
        }
        | ScoreExpr::Text {
            attribute,
            query: value,
            ..
        }
        | ScoreExpr::Dist {
            attribute,
            origin: value,
        } => (attribute, value).hash(digest),
        ScoreExpr::Terms { attribute, terms } => (attribute, terms).hash(digest),
        ScoreExpr::Attribute(attribute) => attribute.hash(digest),
        ScoreExpr::Product { weight, .. } => weight.to_bits().hash(digest),
        ScoreExpr::Relevance
        | ScoreExpr::Sum(_)
        | ScoreExpr::Max { .. }
        | ScoreExpr::Saturate { .. }
        | ScoreExpr::Decay { .. } => {}
    }
    score
        .children()
        .iter()
        .for_each(|child| hash_score(child, digest));
}
