//! The settings of the listeners for Qdrant's API.

use std::net::SocketAddr;

use serde::Serialize;

/// `[qdrant]`: Qdrant's API, under the keys, limits and TLS of the server.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize)]
pub struct QdrantSettings {
    /// The address for REST. Default none.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub listen: Option<SocketAddr>,
    /// The address for gRPC. Default none.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub grpc_listen: Option<SocketAddr>,
}

impl QdrantSettings {
    /// The ports at which Qdrant's clients look for REST and for gRPC.
    pub const USUAL_PORTS: [u16; 2] = [6333, 6334];
}
