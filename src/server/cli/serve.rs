//! `elacsym serve`: starts the components and shuts them down in reverse order.

use std::io::Write;
use std::path::Path;
use std::sync::Arc;

use tokio::net::TcpListener;

use super::{demo, engine, preflight, wire};
use crate::background::{Background, BackgroundOptions};
use crate::config::{CacheSettings, Settings};
use crate::error::{Error, Result};
use crate::http::{self, router};
use crate::namespace::{Engine, World};
use crate::runtime::clock::within_ms;
use crate::runtime::shutdown::listen_for_signals;
use crate::runtime::tasks::Tasks;
use crate::runtime::{EventLoops, Shutdown, failpoint};
use crate::store;
use crate::store::cache::{CacheFolder, Disk};
use crate::telemetry::{log, otlp};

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
    let mut parts = wire::parts(&settings).await?;
    preflight::check(&mut parts, &settings.storage).await?;
    store::open::provide_tls();
    let _traces = otlp::Export::start(&settings.environment, &parts.metrics.trace);
    let disk = cache_disk(&settings.cache).await;
    let world = World {
        disk: disk.clone().map(|folder| folder as Arc<dyn Disk>),
        ..engine::world(&settings, &parts)?
    };
    let engine = Engine::new(world.clone(), engine::options(&settings));
    if with_demo {
        demo::load(&engine).await?;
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
    let app = router(engine::app(&engine, &settings, &parts, &world));
    tracing::info!(store = parts.location, "serving");
    announce(&format!("listening on http://{address}"));
    if with_demo {
        announce(&demo::queries(&address.to_string()));
    }

    let background = Background::start(engine.clone(), world, background_options(&settings));
    let sweeping = Tasks::default();
    sweeping.spawn(sweep(settings.storage.url.clone()));
    let stop = shutdown.clone();
    let server = http::serve(listener, app, &loops, async move {
        stop.triggered().await;
    });
    let mut server = std::pin::pin!(server);
    let served = tokio::select! {
        () = &mut server => true,
        () = signals => false,
    };
    engine.drain();
    let grace_ms = settings.server.shutdown_grace_ms;
    // One deadline covers in-flight requests, the work they started, dirty hints and disk cache writes.
    let finish = async {
        if !served {
            server.await;
        }
        engine.finish().await;
        background.finish().await;
        if let Some(disk) = disk {
            disk.written().await;
        }
    };
    if within_ms(grace_ms, finish).await.is_none() {
        tracing::warn!(grace_ms, "stopped with requests still open");
    }
    Ok(())
}

/// Opens the disk cache, if configured. On failure the server runs without it.
async fn cache_disk(settings: &CacheSettings) -> Option<Arc<CacheFolder>> {
    let path = Path::new(settings.disk_path.as_deref()?);
    match CacheFolder::open(path, settings.disk_bytes).await {
        Ok(folder) => Some(Arc::new(folder)),
        Err(error) => {
            tracing::warn!(error = error.chain(), "serving without a cache on disk");
            None
        }
    }
}

/// Removes files that crashed writers left in a local directory. Runs in the background.
async fn sweep(url: String) {
    match store::open::sweep(&url).await {
        Ok(Some(swept)) if swept.removed > 0 || swept.failed > 0 => {
            let (removed, bytes, failed) = (swept.removed, swept.bytes, swept.failed);
            tracing::info!(
                removed,
                bytes,
                failed,
                "unfinished files of crashed writers were removed"
            );
        }
        Ok(_) => {}
        Err(error) => tracing::warn!(error = error.chain(), "cannot scan for unfinished files"),
    }
}

fn background_options(settings: &Settings) -> BackgroundOptions {
    let background = &settings.background;
    BackgroundOptions {
        find: background.find,
        interval_ms: background.interval_ms,
        sweep_ms: background.sweep_ms,
        reap_ms: settings.gc.interval_ms,
        idle_ms: background.idle_ms,
        flush_age_ms: settings.flush.age_ms,
    }
}

/// Prints and flushes a line for the parent process, ignoring a closed stdout.
fn announce(line: &str) {
    let mut out = std::io::stdout().lock();
    let _ = writeln!(out, "{line}").and_then(|()| out.flush());
}
