//! The parameters of libpq, from a connection string and from variables. Pure. No message repeats a value, which may hold a password.

use std::collections::BTreeMap;
use std::fmt;

use percent_encoding::percent_decode_str;

use self::Rule::{Integer, OneOf, Text, Unsupported};
use crate::error::{Error, Result};

/// The values that a parameter may have.
#[derive(Clone, Copy)]
enum Rule {
    Text,
    Integer,
    OneOf(&'static [&'static str]),
    /// No value but the empty one. The text is the way out.
    Unsupported(&'static str),
}

const NO_REVOCATION: Rule = Unsupported("revocation lists are not checked, so leave it out");
const NO_SCRAM_KEYS: Rule = Unsupported("give the password");

/// Every parameter of libpq 18, with its variable. A parameter that `address.rs` does not read changes neither the server that is
/// reached nor the safety of the connection.
#[rustfmt::skip]
const PARAMETERS: &[(&str, Option<&str>, Rule)] = &[
    ("host", Some("PGHOST"), Text),
    ("hostaddr", Some("PGHOSTADDR"), Text),
    ("port", Some("PGPORT"), Text),
    ("dbname", Some("PGDATABASE"), Text),
    ("user", Some("PGUSER"), Text),
    ("password", Some("PGPASSWORD"), Text),
    ("passfile", Some("PGPASSFILE"), Text),
    ("options", Some("PGOPTIONS"), Text),
    ("connect_timeout", Some("PGCONNECT_TIMEOUT"), Integer),
    ("target_session_attrs", Some("PGTARGETSESSIONATTRS"), OneOf(&["any", "primary", "read-write"])),
    ("require_auth", Some("PGREQUIREAUTH"), Text),
    ("channel_binding", Some("PGCHANNELBINDING"), OneOf(&["disable", "prefer", "require"])),
    ("sslmode", Some("PGSSLMODE"), OneOf(&["disable", "allow", "prefer", "require", "verify-ca", "verify-full"])),
    ("sslnegotiation", Some("PGSSLNEGOTIATION"), OneOf(&["postgres", "direct"])),
    ("sslrootcert", Some("PGSSLROOTCERT"), Text),
    ("sslcert", Some("PGSSLCERT"), Text),
    ("sslkey", Some("PGSSLKEY"), Text),
    ("sslcertmode", Some("PGSSLCERTMODE"), OneOf(&["disable", "allow", "require"])),
    ("sslsni", Some("PGSSLSNI"), Text),
    ("ssl_min_protocol_version", Some("PGSSLMINPROTOCOLVERSION"), Text),
    ("ssl_max_protocol_version", Some("PGSSLMAXPROTOCOLVERSION"), Text),
    // Checked, and then ignored.
    ("gssencmode", Some("PGGSSENCMODE"), OneOf(&["disable", "prefer"])),
    ("min_protocol_version", Some("PGMINPROTOCOLVERSION"), OneOf(&["3.0"])),
    ("max_protocol_version", Some("PGMAXPROTOCOLVERSION"), OneOf(&["3.0", "3.2", "latest"])),
    ("load_balance_hosts", Some("PGLOADBALANCEHOSTS"), OneOf(&["disable", "random"])),
    ("keepalives", None, Integer),
    ("keepalives_idle", None, Integer),
    ("keepalives_interval", None, Integer),
    ("keepalives_count", None, Integer),
    ("tcp_user_timeout", None, Integer),
    ("application_name", Some("PGAPPNAME"), Text),
    ("fallback_application_name", None, Text),
    ("client_encoding", Some("PGCLIENTENCODING"), Text),
    ("sslcompression", Some("PGSSLCOMPRESSION"), Text),
    ("sslkeylogfile", None, Text),
    // These serve encrypted keys and kinds of login that are refused when they are met.
    ("sslpassword", None, Text),
    ("krbsrvname", Some("PGKRBSRVNAME"), Text),
    ("gsslib", Some("PGGSSLIB"), Text),
    ("gssdelegation", Some("PGGSSDELEGATION"), Text),
    ("oauth_issuer", None, Text),
    ("oauth_client_id", None, Text),
    ("oauth_client_secret", None, Text),
    ("oauth_scope", None, Text),
    // Refused.
    ("service", Some("PGSERVICE"), Unsupported("give the parameters of the service themselves")),
    ("sslcrl", Some("PGSSLCRL"), NO_REVOCATION),
    ("sslcrldir", Some("PGSSLCRLDIR"), NO_REVOCATION),
    ("requirepeer", Some("PGREQUIREPEER"), Unsupported("protect the folder of the socket, and leave it out")),
    ("replication", None, Unsupported("the follower opens both kinds of connection, so leave it out")),
    ("scram_client_key", None, NO_SCRAM_KEYS),
    ("scram_server_key", None, NO_SCRAM_KEYS),
];

const URL_ADVICE: &str = "expected postgres://USER:PASSWORD@HOST:PORT/NAME: percent-encode other characters than letters and digits in the password";

type Pairs = Vec<(String, String)>;

struct Value {
    text: String,
    /// The variable that gave the value, if the connection string did not.
    variable: Option<&'static str>,
}

/// The parameters that are set, each with a value that its rule allows.
pub(super) struct Parameters(BTreeMap<&'static str, Value>);

pub(super) fn invalid(problem: impl fmt::Display) -> Error {
    Error::invalid(format!("the connection to PostgreSQL: {problem}"))
}

fn decode(text: &str) -> Result<String> {
    match percent_decode_str(text).decode_utf8() {
        Ok(decoded) if !decoded.contains('\0') => Ok(decoded.into_owned()),
        _ => Err(invalid(
            "expected percent-encoded UTF-8 without `%00` in the URL",
        )),
    }
}

/// Splits what follows `postgres://` into `USER:PASSWORD` and the rest. The password may have a bare `?` or `@`.
fn split_login(url: &str) -> Option<(&str, &str)> {
    let authority = url.split('/').next()?;
    let first_at = authority.find('@')?;
    let before_query = authority[first_at..].split('?').next()?;
    let last_at = first_at + before_query.rfind('@')?;
    Some((&url[..last_at], &url[last_at + 1..]))
}

/// Splits `HOST:PORT` or `[IPV6]:PORT`.
fn split_port(server: &str) -> Result<(&str, &str)> {
    let Some(bracketed) = server.strip_prefix('[') else {
        return Ok(server.split_once(':').unwrap_or((server, "")));
    };
    let parts = bracketed
        .split_once("]:")
        .or_else(|| Some((bracketed.strip_suffix(']')?, "")));
    match parts {
        Some((host, port)) if !host.is_empty() => Ok((host, port)),
        _ => Err(invalid("expected an IPv6 host in brackets, as in [::1]")),
    }
}

/// Reads what follows `postgres://`. This is not the grammar of the web's URLs: it has several hosts or none, and no fragment.
fn read_url(url: &str) -> Result<Pairs> {
    let (login, rest) = split_login(url).unwrap_or(("", url));
    let (user, password) = login.split_once(':').unwrap_or((login, ""));
    let (rest, query) = rest.split_once('?').unwrap_or((rest, ""));
    let (servers, database) = rest.split_once('/').unwrap_or((rest, ""));
    let servers: Result<Vec<_>> = servers.split(',').map(split_port).collect();
    let (hosts, ports): (Vec<_>, Vec<_>) = servers?.into_iter().unzip();
    let mut pairs = Vec::new();
    for (name, value) in [
        ("user", user),
        ("password", password),
        ("host", hosts.join(",").as_str()),
        ("port", ports.join(",").as_str()),
        ("dbname", database),
    ] {
        if !value.is_empty() {
            pairs.push((name.to_owned(), decode(value)?));
        }
    }
    let mut has_stray_at = database.contains('@');
    for pair in query.split('&').filter(|pair| !pair.is_empty()) {
        let (name, value) = pair.split_once('=').unwrap_or((pair, ""));
        has_stray_at |= pair.contains('@') && PARAMETERS.iter().all(|(known, ..)| *known != name);
        if pair == "ssl=true" {
            pairs.push(("sslmode".to_owned(), "require".to_owned()));
        } else if pair.contains('=') || has_stray_at {
            pairs.push((decode(name)?, decode(value)?));
        } else {
            return Err(invalid("expected NAME=VALUE after `?` and `&` in the URL"));
        }
    }
    // After a `/` in a password, the parts of the password would be shown as the port, the database or a parameter.
    if login.is_empty() && has_stray_at {
        return Err(invalid(URL_ADVICE));
    }
    Ok(pairs)
}

/// Reads a value that ends at white space or is in single quotes. Returns it and the rest.
fn read_value(text: &str) -> Result<(String, &str)> {
    let is_quoted = text.starts_with('\'');
    let mut letters = text[usize::from(is_quoted)..].chars();
    let mut value = String::new();
    loop {
        match letters.next() {
            Some('\\') => value.extend(letters.next()),
            Some('\'') if is_quoted => break,
            Some(letter) if is_quoted || !letter.is_ascii_whitespace() => value.push(letter),
            None if is_quoted => return Err(invalid("expected a closing `'` after a value")),
            _ => break,
        }
    }
    Ok((value, letters.as_str()))
}

/// Reads the form `host=db user='the app'`.
fn read_keywords(mut text: &str) -> Result<Pairs> {
    let mut pairs = Vec::new();
    while !text.trim_ascii().is_empty() {
        let (name, rest) = text.split_once('=').unwrap_or_default();
        let name = name.trim_ascii();
        let is_allowed = |letter: char| letter.is_ascii_alphanumeric() || letter == '_';
        if name.is_empty() || !name.chars().all(is_allowed) {
            return Err(invalid(
                "expected postgres://USER@HOST/NAME, or NAME=VALUE pairs with single quotes around a value that has spaces",
            ));
        }
        let (value, rest) = read_value(rest.trim_ascii_start())?;
        pairs.push((name.to_owned(), value));
        text = rest;
    }
    Ok(pairs)
}

fn read_pairs(text: &str) -> Result<Pairs> {
    let text = text.trim();
    let url = text
        .strip_prefix("postgres://")
        .or_else(|| text.strip_prefix("postgresql://"));
    if let Some(url) = url {
        read_url(url)
    } else if text.is_empty() || text.contains(['=', ':', '@']) {
        read_keywords(text)
    } else {
        Ok(vec![("dbname".to_owned(), text.to_owned())])
    }
}

impl Parameters {
    /// Reads a URL, `NAME=VALUE` pairs or the name of a database. The variables give what the text leaves out. Errors: `InvalidRequest`.
    pub(super) fn read(text: &str, variable: impl Fn(&str) -> Option<String>) -> Result<Self> {
        let mut given = BTreeMap::new();
        for (name, text) in read_pairs(text)? {
            match name.as_str() {
                "requiressl" if text.starts_with('1') => {
                    given.insert("sslmode".to_owned(), "require".to_owned())
                }
                "requiressl" => given.insert("sslmode".to_owned(), "prefer".to_owned()),
                _ => given.insert(name, text),
            };
        }
        let mut parameters = Self(BTreeMap::new());
        for &(name, variable_name, rule) in PARAMETERS {
            let value = match given.remove(name) {
                Some(text) => Some(Value {
                    text,
                    variable: None,
                }),
                None => variable_name.and_then(&variable).map(|text| Value {
                    text,
                    variable: variable_name,
                }),
            };
            parameters.0.extend(value.map(|value| (name, value)));
            parameters.check(name, rule)?;
        }
        if let Some(name) = given.keys().next() {
            return Err(invalid(format_args!(
                "`{name:.30}` is no parameter of libpq: correct it or leave it out"
            )));
        }
        if variable("PGREQUIRESSL").is_some_and(|text| text.starts_with('1')) {
            parameters.0.entry("sslmode").or_insert_with(|| Value {
                text: "require".to_owned(),
                variable: Some("PGREQUIRESSL"),
            });
        }
        Ok(parameters)
    }

    fn check(&self, name: &str, rule: Rule) -> Result<()> {
        let Some(Value { text, .. }) = self.0.get(name) else {
            return Ok(());
        };
        match rule {
            Integer if text.trim().parse::<i32>().is_err() => {
                Err(self.expected("an integer", name))
            }
            OneOf(choices) if !choices.contains(&text.as_str()) => {
                Err(self.expected(&format!("`{}`", choices.join("` or `")), name))
            }
            Unsupported(advice) if !text.is_empty() => Err(invalid(format_args!(
                "{} is not supported: {advice}",
                self.label(name)
            ))),
            _ => Ok(()),
        }
    }

    fn label(&self, name: &str) -> String {
        match self.0.get(name).and_then(|value| value.variable) {
            Some(variable) => format!("`{name}` (from {variable})"),
            None => format!("`{name}`"),
        }
    }

    /// The error for a wrong value, which names the variable if one gave the value.
    pub(super) fn expected(&self, expectation: &str, name: &str) -> Error {
        invalid(format_args!(
            "expected {expectation} in {}",
            self.label(name)
        ))
    }

    /// The value of a parameter, unless it is unset or empty.
    pub(super) fn get(&self, name: &str) -> Option<&str> {
        let value = self.0.get(name).map(|value| value.text.as_str());
        value.filter(|text| !text.is_empty())
    }

    /// The values of a parameter that has commas between them.
    pub(super) fn list(&self, name: &str) -> Vec<&str> {
        self.get(name)
            .map_or_else(Vec::new, |text| text.split(',').collect())
    }
}
