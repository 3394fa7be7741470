//! The address at which the other servers reach this one.

use std::net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr, UdpSocket};
use std::num::NonZeroU16;

use elacsym_api::access::Identity;

use crate::config::FleetSettings;
use crate::error::{Code, Error, ErrorKind, Result};
use crate::fleet::ServerRecord;

/// Describes this server, given its HTTP socket. Errors: `InvalidRequest` for the setting.
pub(crate) fn own_record(
    settings: &FleetSettings,
    identity: &Identity,
    socket: Option<SocketAddr>,
) -> Result<ServerRecord> {
    let socket = socket.unwrap_or((Ipv4Addr::LOCALHOST, 0).into());
    let host = match &settings.advertise_host {
        Some(host) => parse_host(host)?,
        None if socket.ip().is_unspecified() => routed_address(socket.ip()).to_string(),
        None => socket.ip().to_string(),
    };
    Ok(ServerRecord {
        id: identity.id,
        host,
        port: NonZeroU16::new(settings.advertise_port.unwrap_or(socket.port())),
        role: settings.role,
        public_key: identity.public_key(),
    })
}

fn parse_host(text: &str) -> Result<String> {
    if let Ok(address) = text.trim_matches(['[', ']']).parse::<IpAddr>() {
        return Ok(address.to_string());
    }
    url::Host::parse(text).map(|host| host.to_string()).map_err(|_| {
        let message = format!("`fleet.advertise_host`: expected a name or an IP address, without scheme or port, found `{text}`");
        Error::new(ErrorKind::InvalidRequest, Code::InvalidConfig, message)
    })
}

/// The source address of the default route. Connecting a UDP socket only consults the routing table, and sends nothing.
fn routed_address(unspecified: IpAddr) -> IpAddr {
    // The targets are reserved for documentation.
    let (target, loopback): (IpAddr, IpAddr) = match unspecified {
        IpAddr::V4(_) => (
            Ipv4Addr::new(198, 51, 100, 1).into(),
            Ipv4Addr::LOCALHOST.into(),
        ),
        IpAddr::V6(_) => (
            Ipv6Addr::new(0x2001, 0xdb8, 0, 0, 0, 0, 0, 1).into(),
            Ipv6Addr::LOCALHOST.into(),
        ),
    };
    let source = UdpSocket::bind((unspecified, 0)).and_then(|socket| {
        socket
            .connect((target, 9))
            .and_then(|()| socket.local_addr())
    });
    source.map_or(loopback, |address| address.ip())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn advertised_host_is_a_name_or_an_address_without_scheme_or_port() {
        for (text, host) in [
            ("Node-1.search", "node-1.search"),
            ("10.0.0.7", "10.0.0.7"),
            ("fd00::7", "fd00::7"),
            ("[fd00::7]", "fd00::7"),
        ] {
            assert_eq!(parse_host(text).expect("a host"), host);
        }
        for text in ["http://node", "node:3000", "10.0.0.7:3000", "a b"] {
            assert!(parse_host(text).is_err(), "{text}");
        }
    }
}
