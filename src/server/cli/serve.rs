//! `elacsym serve`: starts the components and shuts them down in reverse order.

use std::io::Write;

use tokio::net::TcpListener;

use super::{demo, wire};
use crate::config::{ConsoleMode, Settings};
use crate::db::{Node, Parts};
use crate::error::{Error, Result};
use crate::http::{self, router};
use crate::observability::{log, otlp};
use crate::runtime::clock::within_ms;
use crate::runtime::shutdown::listen_for_signals;
use crate::runtime::{EventLoops, Shutdown, failpoint};
use crate::store;

/// Serves until SIGTERM or SIGINT.
pub(super) fn serve(settings: Settings, with_demo: bool) -> Result<()> {
    failpoint::arm()?;
    log::init(&settings.log)?;
    let runtime = wire::runtime()?;
    let ended = runtime.block_on(run(settings, with_demo));
    // Dropping the runtime would wait for blocked threads, so a hung disk could block shutdown.
    runtime.shutdown_background();
    ended
}

async fn run(settings: Settings, with_demo: bool) -> Result<()> {
    let parts = Parts::open(&settings).await?;
    store::cloud::provide_tls();
    let _traces = otlp::Export::start(&settings.environment, &parts.metrics.trace);
    let mut node = Node::open(&settings, &parts).await?;
    if with_demo {
        demo::load(node.engine()).await?;
    }

    let loops = EventLoops::start(0)?;
    let listener = TcpListener::bind(settings.server.listen)
        .await
        .map_err(|error| {
            Error::unavailable(format!("cannot listen on {}", settings.server.listen))
                .with_source(error)
        })?;
    let address = listener
        .local_addr()
        .map_err(|error| Error::internal("the listener has no address").with_source(error))?;
    let shutdown = Shutdown::new();
    let signals = listen_for_signals(shutdown.clone())?;
    let app = router(wire::app(&node, &settings));
    tracing::info!(store = parts.location, "serving");
    announce(&format!("listening on http://{address}"));
    if with_demo {
        announce(&demo::queries(&address.to_string()));
        if settings.server.console != ConsoleMode::Off {
            announce(&format!("# or open http://{address} in a browser"));
        }
    }

    node.start_background(&settings);
    let stop = shutdown.clone();
    let server = http::serve(listener, app, &loops, async move {
        stop.triggered().await;
    });
    let mut server = std::pin::pin!(server);
    let served = tokio::select! {
        () = &mut server => true,
        () = signals => false,
    };
    node.engine().drain();
    let grace_ms = settings.server.shutdown_grace_ms;
    // One deadline covers in-flight requests, the work they started, dirty hints and disk cache writes.
    let finish = async {
        if !served {
            server.await;
        }
        node.finish().await;
    };
    if within_ms(grace_ms, finish).await.is_none() {
        tracing::warn!(grace_ms, "stopped with requests still open");
    }
    Ok(())
}

/// Prints and flushes a line for the parent process, ignoring a closed stdout.
fn announce(line: &str) {
    let mut out = std::io::stdout().lock();
    let _ = writeln!(out, "{line}").and_then(|()| out.flush());
}
