//! `elacsym top`: live server metrics in a terminal.
//!
//! Owns: polling and the terminal. Must not know: the engine; it reads `/metrics` like any scraper. Read `screen.rs` first.

mod scrape;
mod screen;

use std::io::{self, Write};
use std::time::Duration;

use clap::Args;
use console::Term;

use self::scrape::Scrape;
use super::startup;
use super::target::ServerArgs;
use crate::error::{Error, Result};
use crate::runtime::SystemClock;
use crate::runtime::clock::sleep_ms;
use crate::types::Clock;

const TIMEOUT: Duration = Duration::from_secs(5);
/// Size limit for a scrape; a typical one is about 100 KB.
const PAGE_BYTES_MAX: usize = 16 << 20;

#[derive(Debug, Args)]
pub(super) struct TopArgs {
    #[command(flatten)]
    server: ServerArgs,
    /// Seconds between updates
    #[arg(long, short = 'd', value_name = "SECONDS", default_value_t = 2, value_parser = clap::value_parser!(u64).range(1..=3_600))]
    interval: u64,
    /// Stop after N updates [default: run until Ctrl-C]
    #[arg(long, short = 'n', value_name = "N")]
    count: Option<u64>,
}

/// Displays metrics until interrupted. Errors: `Unavailable` if the first scrape fails; later failures are shown on screen.
pub(super) fn top(args: &TopArgs) -> Result<()> {
    let client = args
        .server
        .http_client(|builder| builder.timeout(TIMEOUT))?;
    let url = args.server.url().trim_end_matches("/metrics").to_owned();
    let clock = SystemClock::new();
    startup::runtime()?.block_on(async {
        let (mut last_scrape, mut last_scrape_us) =
            (fetch(&client, &url).await?, clock.monotonic_us());
        for _ in 0..args.count.unwrap_or(u64::MAX) {
            sleep_ms(args.interval * 1_000).await;
            let mut lines = vec![
                format!("elacsym top  {url}  every {} s", args.interval),
                String::new(),
            ];
            match fetch(&client, &url).await {
                Ok(now) => {
                    lines.extend(screen::render(
                        &now,
                        &now.rates_since(&last_scrape, clock.seconds_since(last_scrape_us)),
                    ));
                    (last_scrape, last_scrape_us) = (now, clock.monotonic_us());
                }
                Err(error) => lines.push(error.chain()),
            }
            // The pipe was closed.
            if draw(&lines).is_err() {
                break;
            }
        }
        Ok(())
    })
}

async fn fetch(client: &reqwest::Client, url: &str) -> Result<Scrape> {
    let fetch_error = |error| {
        Error::unavailable(format!("no metrics from {url} (`--url`, ELACSYM_URL)"))
            .with_source(error)
    };
    let response = client.get(format!("{url}/metrics")).send().await;
    let (mut response, mut page) = (
        response
            .and_then(reqwest::Response::error_for_status)
            .map_err(fetch_error)?,
        Vec::new(),
    );
    while page.len() < PAGE_BYTES_MAX
        && let Some(chunk) = response.chunk().await.map_err(fetch_error)?
    {
        page.extend_from_slice(&chunk);
    }
    let scrape = Scrape::parse(&String::from_utf8_lossy(&page));
    if !scrape.has("elacsym_queries_total") {
        return Err(Error::unavailable(format!(
            "{url}/metrics has no `elacsym_queries_total`: expected an Elacsym server of this version or a later one (`--url`)"
        )));
    }
    Ok(scrape)
}

/// Repaints the terminal, clipped to its size, or appends to a pipe.
fn draw(lines: &[String]) -> io::Result<()> {
    let mut terminal = Term::buffered_stdout();
    let (mut rows, mut columns) = (usize::MAX, usize::MAX);
    if terminal.is_term() {
        let size = terminal.size();
        (rows, columns) = (usize::from(size.0).saturating_sub(1), usize::from(size.1));
        terminal.clear_screen()?;
    }
    for line in lines.iter().take(rows) {
        let printable_line: String = line
            .chars()
            .filter(|c| !c.is_control())
            .take(columns)
            .collect();
        writeln!(terminal, "{printable_line}")?;
    }
    terminal.flush()
}
