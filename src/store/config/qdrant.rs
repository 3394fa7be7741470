//! The settings of the listeners for Qdrant's API.

use std::net::SocketAddr;

use serde::{Deserialize, Serialize};

use super::values::address;

/// `[qdrant]`: Qdrant's API, under the keys, limits and TLS of the server.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize)]
#[serde(default)]
pub struct QdrantSettings {
    /// The address for REST. Default none.
    #[serde(deserialize_with = "address")]
    pub listen: Option<SocketAddr>,
    /// The address for gRPC. Default none.
    #[serde(deserialize_with = "address")]
    pub grpc_listen: Option<SocketAddr>,
}

impl QdrantSettings {
    /// The ports at which Qdrant's clients look for REST and for gRPC.
    pub const USUAL_PORTS: [u16; 2] = [6333, 6334];
}
