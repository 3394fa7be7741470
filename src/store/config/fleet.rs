//! The settings for working with the other servers of a bucket.

use serde::{Deserialize, Serialize};
use smart_default::SmartDefault;

use super::values::none_if_zero;
use crate::types::role::ServerRole;

/// `[fleet]`: the servers of one bucket.
#[derive(Debug, Clone, PartialEq, Eq, SmartDefault, Serialize, Deserialize)]
#[serde(default)]
pub struct FleetSettings {
    /// Whether the server announces itself and calls the others. Default yes: otherwise writers of one namespace may starve.
    #[default(true)]
    pub enabled: bool,
    /// The role. Default `all`.
    pub role: ServerRole,
    /// The name or IP address at which the others reach it. Default none: that of `server.listen`, or else of the default route.
    pub advertise_host: Option<String>,
    /// The port at which they reach it. Default none: that of `server.listen`.
    #[serde(deserialize_with = "none_if_zero")]
    pub advertise_port: Option<u16>,
}
