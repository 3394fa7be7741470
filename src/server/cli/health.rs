//! `elacsym health`: a readiness probe for containers that have no HTTP client.

use std::io::{Read, Write};
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr, TcpStream};
use std::time::Duration;

use crate::config::Settings;
use crate::error::{Error, Result};

const TIMEOUT: Duration = Duration::from_secs(2);

/// Errors: `Unavailable` if the server is unreachable or not ready.
pub(super) fn health(settings: &Settings) -> Result<()> {
    let server = &settings.server;
    let address = probe_address(
        server
            .grpc_address()
            .filter(|_| !server.http)
            .unwrap_or(server.listen),
    );
    let unreachable_error = |error| {
        Error::unavailable(format!("cannot reach a server on {address}")).with_source(error)
    };
    if settings.tls.cert.is_some() || !server.http {
        // The probe has no client certificate, and speaks no gRPC. A server listens exactly while it is ready.
        return TcpStream::connect_timeout(&address, TIMEOUT)
            .map(drop)
            .map_err(unreachable_error);
    }
    let status = request_status_line(address).map_err(unreachable_error)?;
    match status.split(' ').nth(1) {
        Some("200") => Ok(()),
        _ => Err(Error::unavailable(format!(
            "the server on {address} is not ready: `{}`",
            status.trim_end()
        ))),
    }
}

/// Maps a wildcard listen address to loopback.
fn probe_address(mut listen: SocketAddr) -> SocketAddr {
    if listen.ip().is_unspecified() {
        listen.set_ip(match listen.ip() {
            IpAddr::V4(_) => Ipv4Addr::LOCALHOST.into(),
            IpAddr::V6(_) => Ipv6Addr::LOCALHOST.into(),
        });
    }
    listen
}

/// Requests `/ready` and returns the status line.
fn request_status_line(address: SocketAddr) -> std::io::Result<String> {
    let mut stream = TcpStream::connect_timeout(&address, TIMEOUT)?;
    stream.set_read_timeout(Some(TIMEOUT))?;
    let request = format!("GET /ready HTTP/1.1\r\nHost: {address}\r\nConnection: close\r\n\r\n");
    stream.write_all(request.as_bytes())?;
    let mut response = String::new();
    // Enough for the status line.
    stream.take(256).read_to_string(&mut response)?;
    Ok(response.lines().next().unwrap_or_default().to_owned())
}

#[cfg(test)]
mod tests {
    use std::net::TcpListener;

    use super::*;

    fn settings(listen: SocketAddr) -> Settings {
        let mut settings = Settings::default();
        settings.server.listen = listen;
        settings
    }

    #[test]
    fn health_succeeds_only_if_the_server_reports_ready() {
        for (answer, is_ready) in [
            ("HTTP/1.1 200 OK\r\n\r\nok", true),
            ("HTTP/1.1 503 Service Unavailable\r\n\r\n", false),
            ("", false),
        ] {
            let listener = TcpListener::bind("127.0.0.1:0").expect("a port");
            let mut listen = listener.local_addr().expect("an address");
            listen.set_ip(Ipv4Addr::UNSPECIFIED.into());
            let server = std::thread::spawn(move || {
                let (mut stream, _) = listener.accept().expect("a client");
                let mut request = [0; 256];
                let n_read = stream.read(&mut request).expect("a request");
                assert!(request[..n_read].starts_with(b"GET /ready "));
                stream.write_all(answer.as_bytes()).expect("it is sent");
            });
            assert_eq!(health(&settings(listen)).is_ok(), is_ready, "{answer}");
            server.join().expect("it ends");
            let error = health(&settings(listen)).expect_err("nobody listens");
            assert!(error.message().contains("cannot reach a server"), "{error}");
        }
    }
}
