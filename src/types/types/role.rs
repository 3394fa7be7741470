//! The role of a server among those on its bucket.

use serde::{Deserialize, Serialize};

/// The work that a server takes on.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum ServerRole {
    /// Serves requests, and flushes, merges and indexes what it writes.
    #[default]
    All,
    /// Serves requests, and leaves background work to the indexers while one is running.
    Query,
    /// Does the background work of query servers, and gets none of their requests.
    Indexer,
}

impl ServerRole {
    /// All variants.
    pub const ALL: [Self; 3] = [Self::All, Self::Query, Self::Indexer];

    /// The name in settings and responses.
    pub fn name(self) -> &'static str {
        match self {
            Self::All => "all",
            Self::Query => "query",
            Self::Indexer => "indexer",
        }
    }
}
