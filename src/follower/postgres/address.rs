//! The servers of a database and the demands on a login, as libpq derives them from its parameters. Pure.

use std::collections::BTreeSet;
use std::fmt;
use std::net::IpAddr;
use std::ops::RangeInclusive;
use std::path::PathBuf;
use std::sync::atomic::{AtomicUsize, Ordering};

use super::parameters::{Parameters, invalid};
use crate::error::Result;

const DEFAULT_PORT: u16 = 5432;
const DEFAULT_TIMEOUT_MS: u64 = 20_000;
/// The places of the user's own files.
const HOME_VARIABLE: &str = if cfg!(windows) { "APPDATA" } else { "HOME" };
const USER_FOLDER: &str = if cfg!(windows) {
    "postgresql"
} else {
    ".postgresql"
};
const PASSWORD_FILE: &str = if cfg!(windows) {
    "postgresql/pgpass.conf"
} else {
    ".pgpass"
};
/// The values of `require_auth`.
const LOGIN_METHODS: [&str; 7] = [
    "none",
    "password",
    "md5",
    "scram-sha-256",
    "gss",
    "sspi",
    "oauth",
];
/// The names of the versions of TLS, at the index of their minor number.
const TLS_VERSIONS: [&str; 4] = ["TLSv1", "TLSv1.1", "TLSv1.2", "TLSv1.3"];

/// The values of `sslmode`, from the weakest.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum TlsMode {
    Disable,
    Allow,
    Prefer,
    Require,
    VerifyAuthority,
    VerifyFull,
}

/// The values of `channel_binding` and `sslcertmode`.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Demand {
    Disable,
    Prefer,
    Require,
}

/// The values of `target_session_attrs` that a follower can serve, from the weakest.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum SessionTarget {
    Any,
    Primary,
    ReadWrite,
}

/// The values of `sslrootcert`.
#[derive(Debug, PartialEq, Eq)]
pub(super) enum Authorities {
    /// The file `root.crt` in the user's folder, if there is one.
    Default,
    File(PathBuf),
    System,
}

pub(super) struct TlsOptions {
    pub(super) mode: TlsMode,
    pub(super) authorities: Authorities,
    pub(super) certificate: Option<PathBuf>,
    pub(super) key: Option<PathBuf>,
    pub(super) client_certificate: Demand,
    /// The folder in which libpq looks for the files that no parameter names.
    pub(super) user_folder: Option<PathBuf>,
    /// The minor numbers of the allowed versions, as in 2 for TLS 1.2.
    pub(super) versions: RangeInclusive<usize>,
    pub(super) sends_server_name: bool,
    /// Whether the handshake begins at once, without PostgreSQL's request for it.
    pub(super) is_direct: bool,
}

pub(super) struct Host {
    /// A name, an IP address, or the folder of a Unix socket.
    pub(super) name: String,
    /// The value of `hostaddr`, which leaves the name only for certificates and the password file.
    pub(super) ip: Option<IpAddr>,
    pub(super) port: u16,
}

/// A database, and how to log in to it.
pub(crate) struct Address {
    /// At least one.
    pub(super) hosts: Vec<Host>,
    /// The index of the host that has taken the last ordinary connection.
    pub(super) current_host: AtomicUsize,
    pub(super) target: SessionTarget,
    /// The time for a login at each host, milliseconds.
    pub(super) timeout_ms: u64,
    pub(super) user: String,
    pub(super) password: Option<String>,
    pub(super) password_file: Option<PathBuf>,
    pub(crate) database: String,
    pub(super) options: Option<String>,
    /// The methods that `require_auth` allows.
    pub(super) login_methods: Vec<&'static str>,
    pub(super) channel_binding: Demand,
    pub(super) tls: TlsOptions,
}

fn read_hosts(parameters: &Parameters, tls_mode: TlsMode) -> Result<Vec<Host>> {
    let names = parameters.list("host");
    let ips = parameters.list("hostaddr");
    let ports = parameters.list("port");
    let n_hosts = names.len().max(ips.len()).max(1);
    if !names.is_empty() && !ips.is_empty() && names.len() != ips.len() {
        return Err(parameters.expected("one address for each host", "hostaddr"));
    }
    if ports.len() > 1 && ports.len() != n_hosts {
        return Err(parameters.expected("one number, or one for each host,", "port"));
    }
    let host = |index: usize| {
        let name = names.get(index).copied().unwrap_or_default();
        let ip = match ips.get(index).copied().unwrap_or_default() {
            "" => None,
            text => Some(
                text.parse::<IpAddr>()
                    .map_err(|_| parameters.expected("an IP address", "hostaddr"))?,
            ),
        };
        let port = match ports.get(index).or(ports.first()).copied() {
            None | Some("") => DEFAULT_PORT,
            Some(text) => (text.trim().parse().ok())
                .filter(|port| *port > 0)
                .ok_or_else(|| parameters.expected("a number from 1 to 65535", "port"))?,
        };
        let name = match (name, ip) {
            ("", Some(_)) if tls_mode == TlsMode::VerifyFull => {
                return Err(invalid(
                    "`sslmode=verify-full` needs `host` beside `hostaddr`: give the name in the server's certificate",
                ));
            }
            ("", Some(ip)) => ip.to_string(),
            ("", None) => "localhost".to_owned(),
            _ => name.to_owned(),
        };
        Ok(Host { name, ip, port })
    };
    (0..n_hosts).map(host).collect()
}

fn read_login_methods(parameters: &Parameters) -> Result<Vec<&'static str>> {
    let entries = parameters.list("require_auth");
    let forbidden = BTreeSet::from_iter(entries.iter().filter_map(|name| name.strip_prefix('!')));
    let is_allow_list = forbidden.is_empty() && !entries.is_empty();
    let named = if is_allow_list {
        BTreeSet::from_iter(entries.iter().copied())
    } else {
        forbidden
    };
    if named.len() != entries.len() || named.iter().any(|name| !LOGIN_METHODS.contains(name)) {
        let expectation = format!(
            "different methods among `{}`, all or none of them after `!`,",
            LOGIN_METHODS.join("`, `")
        );
        return Err(parameters.expected(&expectation, "require_auth"));
    }
    let is_allowed = |method: &&str| named.contains(method) == is_allow_list;
    Ok(LOGIN_METHODS.into_iter().filter(is_allowed).collect())
}

fn read_demand(parameters: &Parameters, name: &str) -> Demand {
    match parameters.get(name) {
        Some("disable") => Demand::Disable,
        Some("require") => Demand::Require,
        _ => Demand::Prefer,
    }
}

fn read_tls_versions(parameters: &Parameters) -> Result<RangeInclusive<usize>> {
    let read = |name: &str, default: usize| {
        let Some(text) = parameters.get(name) else {
            return Ok(default);
        };
        let minor = TLS_VERSIONS
            .iter()
            .position(|version| version.eq_ignore_ascii_case(text));
        minor.ok_or_else(|| parameters.expected("`TLSv1.2` or `TLSv1.3`", name))
    };
    let oldest = read("ssl_min_protocol_version", 2)?.max(2);
    let newest = read("ssl_max_protocol_version", 3)?;
    if newest < oldest {
        let expectation = format!("`{}` or later", TLS_VERSIONS[oldest]);
        return Err(parameters.expected(&expectation, "ssl_max_protocol_version"));
    }
    Ok(oldest..=newest)
}

fn read_tls(parameters: &Parameters, user_folder: Option<PathBuf>) -> Result<TlsOptions> {
    let authorities = match parameters.get("sslrootcert") {
        None => Authorities::Default,
        Some("system") => Authorities::System,
        Some(path) => Authorities::File(path.into()),
    };
    let mode = match parameters.get("sslmode") {
        // Anyone can get a certificate from a public authority, so only the name tells the database.
        _ if authorities == Authorities::System => TlsMode::VerifyFull,
        Some("disable") => TlsMode::Disable,
        Some("allow") => TlsMode::Allow,
        Some("require") => TlsMode::Require,
        Some("verify-ca") => TlsMode::VerifyAuthority,
        Some("verify-full") => TlsMode::VerifyFull,
        _ => TlsMode::Prefer,
    };
    let is_direct = parameters.get("sslnegotiation") == Some("direct");
    if is_direct && mode < TlsMode::Require {
        return Err(parameters.expected(
            "`require` or a stricter mode, which `sslnegotiation=direct` needs,",
            "sslmode",
        ));
    }
    Ok(TlsOptions {
        mode,
        authorities,
        certificate: parameters.get("sslcert").map(PathBuf::from),
        key: parameters.get("sslkey").map(PathBuf::from),
        client_certificate: read_demand(parameters, "sslcertmode"),
        user_folder,
        versions: read_tls_versions(parameters)?,
        sends_server_name: (parameters.get("sslsni")).is_none_or(|text| text.starts_with('1')),
        is_direct,
    })
}

impl Address {
    /// Reads a connection string. `variable` gives the variables of the environment, which the string overrides.
    /// Errors: `InvalidRequest`.
    pub(crate) fn parse(text: &str, variable: impl Fn(&str) -> Option<String>) -> Result<Self> {
        let parameters = Parameters::read(text, &variable)?;
        let home = variable(HOME_VARIABLE).filter(|home| !home.is_empty());
        let in_home = |name: &str| Some(PathBuf::from(home.as_ref()?).join(name));
        let tls = read_tls(&parameters, in_home(USER_FOLDER))?;
        let hosts = read_hosts(&parameters, tls.mode)?;
        let user = parameters.get("user").ok_or_else(|| {
            invalid("expected a user, as in postgres://USER@HOST/NAME or in PGUSER, found none")
        })?;
        let target = match parameters.get("target_session_attrs") {
            Some("read-write") => SessionTarget::ReadWrite,
            Some("primary") => SessionTarget::Primary,
            _ if hosts.len() > 1 => SessionTarget::Primary,
            _ => SessionTarget::Any,
        };
        let timeout_seconds = parameters
            .get("connect_timeout")
            .and_then(|text| text.trim().parse::<u64>().ok())
            .filter(|seconds| *seconds > 0);
        Ok(Self {
            hosts,
            current_host: AtomicUsize::new(0),
            target,
            timeout_ms: timeout_seconds.map_or(DEFAULT_TIMEOUT_MS, |seconds| 1_000 * seconds),
            user: user.to_owned(),
            password: parameters.get("password").map(str::to_owned),
            password_file: (parameters.get("passfile").map(PathBuf::from))
                .or_else(|| in_home(PASSWORD_FILE)),
            database: parameters.get("dbname").unwrap_or(user).to_owned(),
            options: parameters.get("options").map(str::to_owned),
            login_methods: read_login_methods(&parameters)?,
            channel_binding: read_demand(&parameters, "channel_binding"),
            tls,
        })
    }
}

impl fmt::Display for Host {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "PostgreSQL at {}:{}", self.name, self.port)
    }
}

impl fmt::Display for Address {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.hosts[self.current_host.load(Ordering::Relaxed)].fmt(f)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn parse(url: &str) -> Result<Address> {
        Address::parse(url, |name| {
            (name == "PGPASSWORD").then(|| "inherited".to_owned())
        })
    }

    #[test]
    fn url_gives_the_login() {
        let address = parse("postgresql://a%40b:p%2F+w@[::1]:6/shop").expect("a URL");
        assert_eq!(address.to_string(), "PostgreSQL at ::1:6");
        assert_eq!((&*address.user, &*address.database), ("a@b", "shop"));
        assert_eq!(address.password.as_deref(), Some("p/+w"));
    }

    /// The comparison with `psql` in `tests/postgres` leaves these out, since they lead to servers that it has not started.
    #[test]
    fn host_and_port_have_defaults() {
        for (url, expected) in [
            ("postgres://app@", vec![("localhost", 5432)]),
            ("user=app port=6", vec![("localhost", 6)]),
            ("postgres://app@a,b:6", vec![("a", 5432), ("b", 6)]),
            ("user=app host=a, port=6", vec![("a", 6), ("localhost", 6)]),
        ] {
            let hosts = parse(url).expect(url).hosts;
            let found = Vec::from_iter(hosts.iter().map(|host| (&*host.name, host.port)));
            assert_eq!(found, expected, "{url}");
        }
    }

    #[test]
    fn refusal_of_a_url_never_shows_its_password() {
        for url in [
            "postgres://app:4711/x@db/shop",
            "postgres://app:1/?4711@db/shop",
            "postgres://app:1/?4711=x@db/shop",
            "postgres://app:4711%00@db/shop",
            "postgres://app:4711@db/shop?sslmode=verify_full",
            "postgres://app:4711@db/shop?sslmod=require",
            "postgres://app@db/shop?sslmode=require?password=4711",
            "mysql://app:4711@db/shop",
            "mysql://app:4711@db/shop?ssl=true",
            "app:4711@db/shop",
            "user=app password=x 4711",
            "user=app password='4711",
        ] {
            let error = parse(url).err().expect(url);
            assert!(!error.chain().contains("4711"), "{error}");
        }
    }
}
