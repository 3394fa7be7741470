//! The URL of a database, with the parameters of libpq that matter here. Pure. No message repeats the URL, which may hold a password.

use std::fmt;
use std::path::PathBuf;

use percent_encoding::percent_decode_str;

use crate::error::{Error, Result};

/// The values of `sslmode`, from the weakest.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum TlsMode {
    Disable,
    #[default]
    Prefer,
    Require,
    VerifyAuthority,
    VerifyFull,
}

/// A database, and how to log in to it.
#[derive(Default)]
pub(in crate::cli::follow) struct Address {
    /// A name, an IP address, or the folder of a Unix socket.
    pub(super) host: String,
    pub(super) port: u16,
    pub(super) user: String,
    pub(super) password: Option<String>,
    pub(in crate::cli::follow) database: String,
    pub(super) options: Option<String>,
    pub(super) tls_mode: TlsMode,
    /// `None` for the system's authorities.
    pub(super) authorities: Option<PathBuf>,
    pub(super) certificate: Option<PathBuf>,
    pub(super) key: Option<PathBuf>,
    pub(super) needs_channel_binding: bool,
}

fn invalid(problem: impl fmt::Display) -> Error {
    Error::invalid(format!("the URL of the database: {problem}"))
}

fn decode(text: &str) -> String {
    percent_decode_str(text).decode_utf8_lossy().into_owned()
}

impl Address {
    /// Reads a URL. `variable` gives those of the environment, which the URL overrides. Errors: `InvalidRequest`.
    pub(in crate::cli::follow) fn parse(
        text: &str,
        variable: impl Fn(&str) -> Option<String>,
    ) -> Result<Self> {
        // A `/`, `?` or `#` in a password ends the host's part early, and the password would be taken for the host.
        let url = url::Url::parse(text.trim()).ok().filter(|url| {
            matches!(url.scheme(), "postgres" | "postgresql")
                && url.fragment().is_none()
                && (!url.username().is_empty() || !text.contains('@'))
        });
        let url = url.ok_or_else(|| invalid("expected postgres://USER:PASSWORD@HOST:PORT/NAME: percent-encode other characters than letters and digits in the password"))?;
        let host = url.host_str().unwrap_or("localhost");
        let mut address = Self {
            host: decode(host.trim_matches(['[', ']'])),
            port: url.port().unwrap_or(5432),
            user: decode(url.username()),
            password: url
                .password()
                .map(decode)
                .or_else(|| variable("PGPASSWORD")),
            database: decode(url.path().trim_start_matches('/')),
            ..Self::default()
        };
        let inherited = [("sslmode", "PGSSLMODE"), ("sslrootcert", "PGSSLROOTCERT")].into_iter();
        let inherited = inherited.filter_map(|(name, key)| Some((name, variable(key)?)));
        let pairs = url
            .query()
            .unwrap_or_default()
            .split('&')
            .filter(|pair| !pair.is_empty());
        let pairs = pairs.map(|pair| pair.split_once('=').unwrap_or((pair, "")));
        let mut wants_system_authorities = false;
        for (name, value) in inherited.chain(pairs.map(|(name, value)| (name, decode(value)))) {
            if name == "sslrootcert" {
                wants_system_authorities = value == "system";
            }
            address.set(name, value)?;
        }
        if wants_system_authorities {
            address.tls_mode = TlsMode::VerifyFull;
        } else if address.tls_mode == TlsMode::Require && address.authorities.is_some() {
            address.tls_mode = TlsMode::VerifyAuthority;
        }
        if address.user.is_empty() {
            address.user = variable("PGUSER").ok_or_else(|| {
                invalid("expected a user, as in postgres://USER@HOST/NAME, found none")
            })?;
        }
        if address.database.is_empty() {
            address.database.clone_from(&address.user);
        }
        Ok(address)
    }

    fn set(&mut self, name: &str, value: String) -> Result<()> {
        match name {
            "host" => self.host = value,
            "port" => {
                self.port = value
                    .parse()
                    .map_err(|_| invalid("expected a number in `port`"))?
            }
            "user" => self.user = value,
            "password" => self.password = Some(value),
            "dbname" => self.database = value,
            "options" => self.options = Some(value),
            "sslrootcert" => self.authorities = (value != "system").then(|| value.into()),
            "sslcert" => self.certificate = Some(value.into()),
            "sslkey" => self.key = Some(value.into()),
            "channel_binding" => self.needs_channel_binding = value == "require",
            "sslmode" => {
                self.tls_mode = match value.as_str() {
                    "disable" => TlsMode::Disable,
                    "allow" | "prefer" => TlsMode::Prefer,
                    "require" => TlsMode::Require,
                    "verify-ca" => TlsMode::VerifyAuthority,
                    "verify-full" => TlsMode::VerifyFull,
                    _ => {
                        return Err(invalid(
                            "expected `disable`, `prefer`, `require`, `verify-ca` or `verify-full` in `sslmode`",
                        ));
                    }
                }
            }
            "application_name" | "connect_timeout" | "target_session_attrs" => {}
            _ if name.starts_with("keepalives") => {}
            _ => {
                return Err(invalid(format_args!(
                    "the parameter `{name:.30}` is not supported: leave it out"
                )));
            }
        }
        Ok(())
    }
}

impl fmt::Display for Address {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "PostgreSQL at {}:{}", self.host, self.port)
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
    fn url_gives_the_login_and_never_a_weaker_tls_mode() {
        let address = parse("postgresql://a%40b:p%2F+w@[::1]:6/shop").expect("a URL");
        let login = (
            &*address.host,
            address.port,
            &*address.user,
            &*address.database,
        );
        assert_eq!(login, ("::1", 6, "a@b", "shop"));
        assert_eq!(address.password.as_deref(), Some("p/+w"));
        for (query, mode) in [
            ("", TlsMode::Prefer),
            ("sslmode=require", TlsMode::Require),
            (
                "sslmode=require&sslrootcert=ca.pem",
                TlsMode::VerifyAuthority,
            ),
            ("sslrootcert=system", TlsMode::VerifyFull),
        ] {
            let address = parse(&format!("postgres://app@db?{query}")).expect(query);
            assert_eq!(
                (address.tls_mode, address.password.as_deref()),
                (mode, Some("inherited"))
            );
        }
    }

    #[test]
    fn refusal_of_a_url_never_shows_its_password() {
        for url in [
            "postgres://app:4711/x@db/shop",
            "postgres://app:4711?x@db/shop",
            "postgres://app:4711#x@db/shop",
            "postgres://app:4711@db/shop?sslmode=verify_full",
            "postgres://app:4711@db/shop?sslmod=require",
            "mysql://app:4711@db/shop",
            "host=db password=4711",
        ] {
            let error = parse(url).err().expect(url);
            assert!(!error.chain().contains("4711"), "{error}");
        }
    }
}
