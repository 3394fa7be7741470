//! The Elacsym search engine as a library.
//!
// Cargo copies the readme into the package, and then names the copy.
#![doc = include_str!(env!("CARGO_PKG_README"))]

// The hidden modules are public for the server's crates.
#[doc(hidden)]
pub mod access_log;
#[doc(hidden)]
pub mod background;
mod catalog;
mod db;
#[doc(hidden)]
pub mod engine;
mod fleet_member;
mod history;
mod maintain;
#[doc(hidden)]
pub mod manifest;
mod namespace;
#[doc(hidden)]
pub mod node;
mod peers;
mod read;
mod repair;
#[doc(hidden)]
pub mod segment;
#[cfg(test)]
mod tests;
#[doc(hidden)]
pub mod wal;
mod write;

use elacsym_macros::{ThreadSafe, boxed};

#[doc(hidden)]
pub use elacsym_core::{
    error, filter, fleet, format, index, lsm, query, rows, text, types, vector,
};
#[doc(hidden)]
pub use elacsym_store::{config, models, runtime, store, telemetry};

#[doc(inline)]
pub use self::{
    db::{
        Aggregation, Attribute, Backups, Document, Elacsym, Feed, Filter, Group, Groups, Hit,
        Literal, Namespace, Operation, Options, Page, Query, Write, aggregate, asc, at_snapshot,
        at_time, bm25, desc, hybrid, nearest, nearest_text, order_by, scan, search, search_with,
    },
    engine::describe::{Description, LevelStats, SegmentStats, Stats},
    engine::{
        Backup, BackupList, BackupReport, Commits, Compaction, CompactionReport, CopyReport, Doubt,
        EmbeddingStatus, ErasedNamespace, ErasureReport, ErasureWork, Estimate, Fields, Holder,
        HolderKind, Location, MergeReport, OnConflict, RecentMerges, Snapshot, StoreCost, Undo,
        UndoReport, Version, Versions, WarmProgress,
    },
    error::{Code, Error, ErrorKind, Fact, Result},
    query::comparison::{ComparedQuery, EmbeddingComparison, QueryComparison},
    query::reply::{Change, Coverage, FacetCounts, FacetValues, QueryResponse, Total},
    query::request::{AsOf, Consistency, OrderKey, Point, QueryRequest, SearchBox, SearchField},
    query::search::{Interpretation, synonyms::SynonymRule},
    types::embedding::{Backfill, Embedding, EmbeddingUpdate, EmbeddingUsage},
    types::encryption::EncryptionKey,
    types::multi_vector::MultiVector,
    types::operation::OperationFailure,
    types::settings::{
        MergeSettings, MergeSettingsChange, Pinning, Settings as NamespaceSettings, SettingsChange,
    },
    types::write::WriteOutcome,
    types::{
        AttributeSchema, AttributeType, DistanceMetric, DocId, Factor, FullTextChange, IdKind,
        Language, NamespaceId, NamespaceSchema, ScalarType, Timestamp, Tokenizer, Value,
        VectorElement, WalSeq,
    },
};

/// The parts of a [`QueryRequest`], for what the builders do not cover.
///
/// These types gain fields and variants. Start from a builder or from `new`, and end a literal with `..`.
pub mod request {
    #[doc(inline)]
    pub use crate::{
        query::plan::Plan,
        query::request::{
            Aggregate, Compute, Curve, Embed, Facet, Fold, Fuse, FuseBy, GroupBy, Include,
            LimitPer, Paging, Query, RankBy, Recall, ScoreExpr, SearchQuery, Subquery, VectorInput,
        },
        query::rerank::Rerank,
        text::{FragmentBy, HighlightOptions, OffsetUnit},
        types::document::RawValue,
        types::filter::{CompareOp, Filter, ListOp, PatternOp, TokenOp},
        types::filter::{JsonTest, WordRules},
        types::geo::{GeoPoint, Region},
        types::json::{JsonPath, Step},
    };
}

/// The parts of a [`QueryResponse`].
pub mod response {
    #[doc(inline)]
    pub use crate::{
        query::cursor::Cursor,
        query::reply::{
            ComputedValue, Degradation, Dist, Explanation, GroundTruth, Group, Profile,
            RecallReport, Row, SearchReport, SubqueryResult,
        },
        text::{Fragment, FragmentOffsets},
    };
}
