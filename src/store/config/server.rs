//! The settings of the server's protocols.

use std::net::{Ipv4Addr, SocketAddr};

use serde::{Deserialize, Deserializer, Serialize};
use smart_default::SmartDefault;

use super::values::{ConsoleMode, address, none_if_zero, parse_scalar};
use crate::types::limits;

const DEFAULT_GRPC_PORT: u16 = 50_051;

/// `[server]`: the protocols, and the limits of their requests.
#[derive(Debug, Clone, PartialEq, Eq, SmartDefault, Serialize, Deserialize)]
#[serde(default)]
pub struct ServerSettings {
    /// Address and port. Default 127.0.0.1:3000: not exposed to the network.
    #[default(SocketAddr::from((Ipv4Addr::LOCALHOST, 3_000)))]
    #[serde(deserialize_with = "address")]
    pub listen: SocketAddr,
    /// Whether the process may be frozen or killed between requests, and leaves background work to `elacsym maintain`. Default no.
    pub scale_to_zero: bool,
    /// Maximum request body size, bytes, both as sent and decoded. Default: the hard limit, which it may not exceed.
    #[default(limits::REQUEST_BODY_BYTES_MAX as u64)]
    pub max_body_bytes: u64,
    /// Memory budget for in-flight request bodies, their parsed form and large responses, bytes. Default none: a share of the
    /// memory limit.
    #[serde(deserialize_with = "none_if_zero")]
    pub max_inflight_body_bytes: Option<u64>,
    /// Temporary files of all Parquet and Arrow uploads together, bytes. Default 32 GiB: several of the largest shards that
    /// data sets come in.
    #[default(32 << 30)]
    pub max_spool_bytes: u64,
    /// Request timeout, milliseconds. Default 60 s: a cold query over a large namespace takes seconds.
    #[default(60_000)]
    pub request_timeout_ms: u64,
    /// Time to drain in-flight requests at shutdown, milliseconds. Default 20 s: orchestrators kill after 30 s.
    #[default(20_000)]
    pub shutdown_grace_ms: u64,
    /// Threshold for logging slow requests, milliseconds. Default 500: rare on a warm node.
    #[default(500)]
    pub slow_request_ms: u64,
    /// Open connections, above which new ones are refused. Default 10,000: each holds a file descriptor and buffers.
    #[default(10_000)]
    pub max_connections: usize,
    /// Time after which a connection without a running request or response traffic is closed, milliseconds. Default 75 s: above
    /// the 60 s of common load balancers.
    #[default(75_000)]
    pub idle_timeout_ms: u64,
    /// The web console. Default `on`: it can do nothing that the API does not allow.
    #[default(ConsoleMode::On)]
    pub console: ConsoleMode,
    /// Origins whose pages may call the API from a browser, or `*`. Default none: only the server's own pages.
    pub allowed_origins: Vec<String>,
    /// Host names at which a server without keys answers, or `*`. Default none: only `localhost` and IP addresses, which no
    /// foreign page can make its own through DNS, and no request from a proxy.
    pub allowed_hosts: Vec<String>,
    /// Whether HTTP is served. Default yes.
    #[default(true)]
    pub http: bool,
    /// The place of gRPC. Default `auto`: further servers on a machine need no second port.
    #[default(GrpcListen::Auto)]
    pub grpc: GrpcListen,
    /// The tools of assistants. Default `read_only`: a document may talk a model into a write.
    #[default(McpMode::ReadOnly)]
    pub mcp: McpMode,
    /// The effect of a written text that is too long for a filter. Default `refuse`: one document must not end the filters on its
    /// attribute.
    #[default(LongText::Refuse)]
    pub long_text: LongText,
    /// Whether `/metrics` is served. Default yes.
    #[default(true)]
    pub metrics: bool,
    /// Whether `/v1/admin/replication` is served. Default yes.
    #[default(true)]
    pub replication_status: bool,
    /// Whether `GET /admin/namespaces` returns an object, as in VecStore's guide. Default no: a bare list, as from its server.
    pub vecstore_wrap_list: bool,
    /// The dimensions of VecStore's records. Default none: those of each namespace's first vector.
    #[serde(deserialize_with = "none_if_zero")]
    pub vecstore_dimension: Option<usize>,
}

impl ServerSettings {
    /// The address for gRPC, if it is served.
    pub fn grpc_address(&self) -> Option<SocketAddr> {
        let port = match self.grpc {
            GrpcListen::Auto if !self.http || self.listen == Self::default().listen => {
                DEFAULT_GRPC_PORT
            }
            GrpcListen::Auto | GrpcListen::Off => return None,
            GrpcListen::Port(port) => port,
            GrpcListen::Address(address) => return Some(address),
        };
        Some(SocketAddr::new(self.listen.ip(), port))
    }
}

/// The place where gRPC is served.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize)]
#[serde(rename_all = "snake_case")]
pub enum GrpcListen {
    /// Port 50051 if HTTP is on its default address or off; otherwise nowhere.
    Auto,
    /// Nowhere.
    Off,
    /// A port on the IP address of HTTP.
    #[serde(untagged)]
    Port(u16),
    /// An address of its own.
    #[serde(untagged)]
    Address(SocketAddr),
}

impl<'de> Deserialize<'de> for GrpcListen {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        let form = "`auto`, `off`, a port, or an IP address and port";
        parse_scalar(deserializer, form, |text| match text {
            "auto" => Some(Self::Auto),
            "off" => Some(Self::Off),
            _ => (text.parse().map(Self::Port))
                .or(text.parse().map(Self::Address))
                .ok(),
        })
    }
}

/// The tools that assistants get through the Model Context Protocol.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum McpMode {
    /// No tool that changes data, whatever the key allows.
    ReadOnly,
    /// All tools that the key allows.
    ReadWrite,
    /// Not served.
    Off,
}

/// The effect of a text that is too long for its filterable attribute.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum LongText {
    /// The document is refused.
    Refuse,
    /// The attribute becomes unfilterable.
    Unfilter,
}

#[cfg(test)]
mod tests {
    use crate::config::resolve;

    #[test]
    fn grpc_starts_by_itself_only_beside_the_default_http_address_or_without_http() {
        for (flags, expected) in [
            ("", "127.0.0.1:50051"),
            ("listen=127.0.0.1:3001", "none"),
            ("listen=127.0.0.2:3001 http=false", "127.0.0.2:50051"),
            ("listen=127.0.0.2:3001 grpc=7", "127.0.0.2:7"),
            ("grpc=127.0.0.3:7", "127.0.0.3:7"),
            ("grpc=off", "none"),
            ("grpc=off http=false", "nothing to serve"),
            ("grpc=0.0.0.0:7", "open to the network"),
            ("grpc=on", "expected `auto`, `off`"),
        ] {
            let pairs = flags.split(' ').filter_map(|flag| flag.split_once('='));
            let pairs: Vec<_> = pairs
                .map(|(key, value)| (format!("server.{key}"), value.to_owned()))
                .collect();
            let found = match resolve(None, [], &pairs) {
                Ok(settings) => settings
                    .server
                    .grpc_address()
                    .map_or("none".to_owned(), |address| address.to_string()),
                Err(error) => error.message().to_owned(),
            };
            assert!(found.contains(expected), "{flags}: {found}");
        }
    }
}
