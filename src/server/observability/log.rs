//! Log lines to standard error, as text or JSON.

use std::io::IsTerminal;
use std::sync::atomic::{AtomicU64, Ordering};

use tracing::subscriber::Interest;
use tracing::{Level, Metadata, Subscriber};
use tracing_subscriber::filter::dynamic_filter_fn;
use tracing_subscriber::fmt::MakeWriter;
use tracing_subscriber::layer::{Context, SubscriberExt};
use tracing_subscriber::{EnvFilter, Layer};

use crate::config::{LogFormat, LogSettings};
use crate::error::{Code, Error, ErrorKind, Result};

const LEVELS: [&str; 6] = ["error", "warn", "info", "debug", "trace", "off"];
/// The crates below the server that write to the log.
const LOGGING_CRATES: [&str; 3] = ["api", "engine", "store"];

/// Installs the global log subscriber. An invalid `RUST_LOG` logs a warning and falls back to `log.level`.
///
/// Errors: `InvalidRequest` if `log.level` is invalid, `Internal` if a subscriber is already installed.
pub fn init(settings: &LogSettings) -> Result<()> {
    let colours = std::io::stderr().is_terminal();
    let subscriber = subscriber(settings, std::io::stderr, colours)?;
    tracing::subscriber::set_global_default(subscriber)
        .map_err(|error| Error::internal("logging is already initialised").with_source(error))?;
    if let Some(filter) = &settings.rust_log
        && let Err(reason) = parse_rust_log(filter)
    {
        let level = &settings.level;
        tracing::warn!(%reason, %level, "`RUST_LOG` is ignored: not a valid filter");
    }
    Ok(())
}

fn subscriber<W>(
    settings: &LogSettings,
    writer: W,
    colours: bool,
) -> Result<Box<dyn Subscriber + Send + Sync>>
where
    W: for<'writer> MakeWriter<'writer> + Send + Sync + 'static,
{
    let rust_log = settings.rust_log.as_deref();
    let filter = match rust_log.and_then(|filter| parse_rust_log(filter).ok()) {
        Some(filter) => filter,
        None => parse_filter(&settings.level)?,
    };
    let lines = tracing_subscriber::fmt()
        .with_env_filter(filter)
        .with_writer(writer)
        // The report of a failed write would panic on a closed pipe.
        .log_internal_errors(false)
        .with_ansi(colours);
    Ok(match settings.format {
        LogFormat::Text => Box::new(lines.finish().with(foyer_rate_limit())),
        LogFormat::Json => Box::new(
            lines
                .json()
                .flatten_event(true)
                .finish()
                .with(foyer_rate_limit()),
        ),
    })
}

/// Rate-limits foyer's warnings and errors to the 1st, 2nd, 4th, 8th and so on. foyer logs a multi-line message for
/// every failed read or write, which floods the log on a full disk.
fn foyer_rate_limit<S: Subscriber>() -> impl Layer<S> {
    let is_foyer_warning =
        |line: &Metadata<'_>| line.target().starts_with("foyer") && *line.level() <= Level::WARN;
    let n_warnings = AtomicU64::new(0);
    let is_logged = move |line: &Metadata<'_>, _: &Context<'_, S>| {
        !is_foyer_warning(line)
            || (n_warnings.fetch_add(1, Ordering::Relaxed) + 1).is_power_of_two()
    };
    dynamic_filter_fn(is_logged).with_callsite_filter(move |line| {
        if is_foyer_warning(line) {
            Interest::sometimes()
        } else {
            Interest::always()
        }
    })
}

/// Parses `RUST_LOG` conventionally: a bare word may be a target, such as `elacsym`. Errors: the reason. A misspelled
/// level is an error, since `debg` would turn logging off.
fn parse_rust_log(filter: &str) -> std::result::Result<EnvFilter, String> {
    let misspelled_level = |word: &str| {
        let is_one_edit_away = |level: &&str| strsim::damerau_levenshtein(word, level) == 1;
        LEVELS.into_iter().find(is_one_edit_away)
    };
    let mut words = filter
        .split(',')
        .map(|word| word.trim().to_ascii_lowercase());
    let misspelling = words.find_map(|word| Some((misspelled_level(&word)?, word)));
    if let Some((level, word)) = misspelling.filter(|(_, word)| !LEVELS.contains(&word.as_str())) {
        return Err(format!("`{word}`: expected `{level}`?"));
    }
    let parsed_filter = EnvFilter::builder().parse(silence_libraries(&in_all_crates(filter)));
    parsed_filter.map_err(|error| format!("`{filter}`: {error}"))
}

/// Parses `log.level`. A bare word must be a level; otherwise `inf` would be accepted as a target.
fn parse_filter(level: &str) -> Result<EnvFilter> {
    let invalid_filter = || {
        let message = format!(
            "`log.level` is not a valid filter: expected error, warn, info, debug, trace, off or a list of \
             target=level, found `{level}`"
        );
        Error::new(ErrorKind::InvalidRequest, Code::InvalidConfig, message)
    };
    let mut directives = level.split(',').map(str::trim);
    let is_level = |word: &str| LEVELS.iter().any(|level| level.eq_ignore_ascii_case(word));
    if !directives.all(|directive| directive.contains('=') || is_level(directive)) {
        return Err(invalid_filter());
    }
    EnvFilter::builder()
        .parse(silence_libraries(&in_all_crates(level)))
        .map_err(|error| invalid_filter().with_source(error))
}

/// Lets `elacsym::wal` name that module in whichever crate has it. The added directives come first, so that explicit ones override them.
fn in_all_crates(filter: &str) -> String {
    let mut directives = String::new();
    for directive in filter.split(',') {
        if let Some(path) = directive.trim().strip_prefix("elacsym::") {
            directives.extend(LOGGING_CRATES.map(|name| format!("elacsym_{name}::{path},")));
        }
    }
    directives + filter
}

/// Silences foyer's open and close messages and rmcp's copies of requests, unless the filter names them explicitly.
fn silence_libraries(filter: &str) -> String {
    let is_verbose = |word: &str| {
        ["info", "debug", "trace"]
            .iter()
            .any(|level| level.eq_ignore_ascii_case(word))
    };
    if filter.split(',').map(str::trim).any(is_verbose) {
        format!("foyer=warn,rmcp=error,{filter}")
    } else {
        filter.to_owned()
    }
}

#[cfg(test)]
mod tests {
    use std::io::Write;
    use std::sync::Arc;

    use super::*;
    use crate::types::lock::Mutex;

    #[derive(Clone, Default)]
    struct Lines(Arc<Mutex<Vec<u8>>>);

    impl Write for Lines {
        fn write(&mut self, bytes: &[u8]) -> std::io::Result<usize> {
            self.0.lock().write(bytes)
        }

        fn flush(&mut self) -> std::io::Result<()> {
            Ok(())
        }
    }

    fn logged(level: &str, format: LogFormat) -> String {
        logged_of(level, format, || {
            tracing::info!(wal_seq = 7, "slot written");
            tracing::debug!("not at info");
            tracing::info!(target: "foyer_storage::engine", "opens");
        })
    }

    fn logged_of(level: &str, format: LogFormat, log: impl FnOnce()) -> String {
        let settings = LogSettings {
            level: level.to_owned(),
            format,
            rust_log: None,
        };
        logged_by(&settings, log)
    }

    fn logged_by(settings: &LogSettings, log: impl FnOnce()) -> String {
        let lines = Lines::default();
        let writer = lines.clone();
        let subscriber = subscriber(settings, move || writer.clone(), false).expect("valid");
        tracing::subscriber::with_default(subscriber, log);
        let bytes = lines.0.lock().clone();
        String::from_utf8(bytes).expect("UTF-8")
    }

    #[test]
    fn json_log_line_contains_message_and_fields() {
        let text = logged("info", LogFormat::Json);
        let line: serde_json::Value = serde_json::from_str(text.trim()).expect("one JSON line");
        assert_eq!(line["message"], "slot written");
        assert_eq!(line["wal_seq"], 7);
        assert_eq!(line["level"], "INFO");
    }

    #[test]
    fn text_log_line_contains_message_and_fields() {
        let text = logged("info", LogFormat::Text);
        assert!(text.contains("slot written wal_seq=7"), "{text}");
        assert_eq!(text.lines().count(), 1, "{text}");
    }

    #[test]
    fn repeated_disk_cache_errors_are_logged_with_exponential_backoff() {
        let lines = logged_of("info", LogFormat::Text, || {
            for _ in 0..100 {
                tracing::error!(target: "foyer_storage::engine", "no space left");
                tracing::warn!("ours");
            }
        });
        let count_lines_with =
            |message| lines.lines().filter(|line| line.contains(message)).count();
        assert_eq!(
            (count_lines_with("no space left"), count_lines_with("ours")),
            (7, 100),
            "{lines}"
        );
    }

    #[test]
    fn copies_of_mcp_requests_are_logged_at_no_general_level() {
        for level in LEVELS {
            let log = || tracing::info!(target: "rmcp::service", "received request");
            assert_eq!(logged_of(level, LogFormat::Text, log), "", "{level}");
        }
    }

    #[test]
    fn log_level_setting_drops_lines_below_the_level() {
        assert_eq!(logged("error", LogFormat::Text), "");
        assert_eq!(
            logged("error,elacsym=debug", LogFormat::Text)
                .lines()
                .count(),
            2
        );
        assert_eq!(
            logged("info,foyer=info", LogFormat::Text).lines().count(),
            2
        );
    }

    #[test]
    fn rust_log_variable_filters_log_lines_by_level_and_target() {
        let lines_with = |rust_log: &str| {
            let settings = LogSettings {
                rust_log: Some(rust_log.to_owned()),
                ..LogSettings::default()
            };
            let log = || {
                tracing::info!(target: "elacsym::wal", "ours");
                tracing::debug!(target: "elacsym::wal", "ours");
                tracing::info!(target: "hyper", "of a library");
            };
            logged_by(&settings, log).lines().count()
        };
        for (rust_log, expected_lines) in [
            ("debug", 3),
            ("INFO", 2),
            ("elacsym", 2),
            ("elacsym=debug", 2),
            ("elacsym::wal=info,off", 1),
            ("warn,hyper=info", 1),
            ("error", 0),
            // Invalid filters fall back to the default, `info`.
            ("info,elacsym=loud", 2),
            ("debg", 2),
            ("=", 2),
        ] {
            assert_eq!(lines_with(rust_log), expected_lines, "{rust_log}");
        }
        let reason = parse_rust_log("warm").expect_err("a typing error");
        assert_eq!(reason, "`warm`: expected `warn`?");
    }

    #[test]
    fn log_filter_target_selects_its_module_in_every_crate() {
        let log = || {
            tracing::debug!(target: "elacsym_store::store::cache::disk", "cache");
            tracing::debug!(target: "elacsym_engine::wal::append", "wal");
            tracing::debug!(target: "elacsym_api::access::jwks", "jwks");
            tracing::debug!(target: "elacsym::http::observe", "http");
        };
        for (filter, expected_lines) in [
            ("info,elacsym::wal=debug", "wal"),
            ("elacsym::store=debug,elacsym::http=debug", "cache http"),
            ("elacsym::access::jwks=debug", "jwks"),
            ("elacsym=debug,elacsym::wal=off", "cache jwks http"),
            ("elacsym_engine=debug", "wal"),
            ("elacsym_store::store=off,elacsym::store=debug", ""),
        ] {
            let rust_log = LogSettings {
                rust_log: Some(filter.to_owned()),
                ..LogSettings::default()
            };
            for text in [
                logged_of(filter, LogFormat::Text, log),
                logged_by(&rust_log, log),
            ] {
                let messages: Vec<_> = text
                    .lines()
                    .filter_map(|line| line.rsplit(' ').next())
                    .collect();
                assert_eq!(messages.join(" "), expected_lines, "{filter}");
            }
        }
    }

    #[test]
    fn invalid_log_level_is_refused() {
        for level in ["inf", "", "info,elacsym=loud", "elacsym"] {
            let error = parse_filter(level).expect_err(level);
            assert_eq!(error.code(), Code::InvalidConfig);
        }
    }
}
