//! `elacsym serve`: starts the components and shuts them down in reverse order.

use std::io::Write;
use std::sync::Arc;

use elacsym_api::ServiceParts;
use tokio::net::TcpListener;

use super::{demo, startup};
use crate::config::{ConsoleMode, Settings};
use crate::db::{Node, Parts};
use crate::error::{Error, Result};
use crate::http::{self, Listener, Tls, router};
use crate::observability::{log, otlp};
use crate::runtime::clock::within_ms;
use crate::runtime::shutdown::listen_for_signals;
use crate::runtime::tasks::Tasks;
use crate::runtime::{EventLoops, Shutdown, failpoint};
use crate::store;

/// Serves until SIGTERM or SIGINT.
pub(super) fn serve(settings: Settings, with_demo: bool) -> Result<()> {
    failpoint::arm()?;
    log::init(&settings.log)?;
    let runtime = startup::runtime()?;
    let outcome = runtime.block_on(run(settings, with_demo));
    // Dropping the runtime would wait for blocked threads, so a hung disk could block shutdown.
    runtime.shutdown_background();
    outcome
}

async fn run(settings: Settings, with_demo: bool) -> Result<()> {
    let tls = Tls::load(&settings.tls).await?;
    let node_parts = Parts::open(&settings).await?;
    store::cloud::provide_tls();
    let _traces = otlp::Export::start(&settings.environment, &node_parts.metrics.trace);
    let mut node = Node::open(&settings, &node_parts).await?;
    let app = ServiceParts::open(&node, &settings).await?;
    let tenancy = Arc::clone(&app.tenancy);
    tenancy.join().await;
    if with_demo {
        demo::load(node.engine()).await?;
    }

    let event_loops = EventLoops::start(0)?;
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
    let url = format!(
        "{}://{address}",
        if tls.is_some() { "https" } else { "http" }
    );
    if tls.is_none() && !address.ip().is_loopback() {
        tracing::info!("keys travel unencrypted unless a proxy terminates TLS: see `tls.cert`");
    }
    tracing::info!(store = node_parts.location, "serving");
    announce(&format!("listening on {url}"));
    if with_demo {
        announce(&demo::queries(&url));
        if settings.server.console != ConsoleMode::Off {
            announce(&format!("# or open {url} in a browser"));
        }
    }

    node.start_background(&settings);
    let stop_signal = shutdown.clone();
    let server = http::serve(
        Listener::new(listener, &settings.server, tls),
        router(app),
        &event_loops,
        async move {
            stop_signal.triggered().await;
        },
    );
    let mut server = std::pin::pin!(server);
    // Requests that drain still need current keys, so this task outlasts them.
    let (background_tasks, background_tenancy) = (Tasks::default(), Arc::clone(&tenancy));
    background_tasks.spawn(async move { background_tenancy.run().await });
    let has_stopped = tokio::select! {
        () = &mut server => true,
        () = signals => false,
    };
    node.engine().drain();
    let grace_ms = settings.server.shutdown_grace_ms;
    // One deadline covers in-flight requests, the work they started, dirty hints, disk cache writes and usage.
    let finish_shutdown = async {
        if !has_stopped {
            server.await;
        }
        node.finish().await;
        tenancy.finish().await;
    };
    if within_ms(grace_ms, finish_shutdown).await.is_none() {
        tracing::warn!(grace_ms, "stopped with requests still open");
    }
    Ok(())
}

/// Prints and flushes a line for the parent process, ignoring a closed stdout.
fn announce(line: &str) {
    let mut stdout = std::io::stdout().lock();
    let _ = writeln!(stdout, "{line}").and_then(|()| stdout.flush());
}
