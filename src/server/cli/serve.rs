//! `elacsym serve`: starts the components and shuts them down in reverse order.

use std::io::Write;
use std::net::SocketAddr;
use std::sync::Arc;

use elacsym_api::access::Identity;
use elacsym_api::{Service, ServiceParts};
use futures::future::{self, FutureExt, OptionFuture, join_all};
use tokio::net::TcpListener;

use super::demo::Demo;
use super::startup;
use crate::config::{ConsoleMode, GrpcListen, ServerSettings, Settings};
use crate::engine::RetentionPeriod;
use crate::error::{Error, Result};
use crate::http::{self, Listener, Tls, peers};
use crate::node::{Node, Parts};
use crate::observability::log;
use crate::runtime::clock::within_ms;
use crate::runtime::shutdown::listen_for_signals;
use crate::runtime::tasks::Tasks;
use crate::runtime::{EventLoops, IS_QUICK_BUILD, Shutdown, failpoint};
use crate::store;

/// Serves until SIGTERM or SIGINT.
pub(super) fn serve(settings: Settings, demo: Option<Demo>) -> Result<()> {
    failpoint::arm()?;
    log::init(&settings.log)?;
    let runtime = startup::runtime()?;
    let outcome = runtime.block_on(run(settings, demo));
    // Dropping the runtime would wait for blocked threads, so a hung disk could block shutdown.
    runtime.shutdown_background();
    outcome
}

async fn run(settings: Settings, demo: Option<Demo>) -> Result<()> {
    let tls = Tls::load(&settings.tls).await?;
    #[cfg(feature = "grpc")]
    let grpc_tls = Tls::load(&settings.tls).await?;
    let scales_to_zero = settings.server.scale_to_zero;
    let (node_parts, store_check) = match scales_to_zero {
        true => Parts::open_with_check(&settings).await?,
        false => (Parts::open(&settings).await?, future::ok(()).boxed()),
    };
    store::cloud::provide_tls();
    #[cfg(feature = "grpc")]
    let _traces =
        crate::observability::otlp::Export::start(&settings.environment, &node_parts.metrics.trace);
    #[cfg(not(feature = "grpc"))]
    if [
        "OTEL_EXPORTER_OTLP_ENDPOINT",
        "OTEL_EXPORTER_OTLP_TRACES_ENDPOINT",
    ]
    .iter()
    .any(|name| settings.environment.get(name).is_some())
    {
        let error = super::missing_feature_error("OTLP", "grpc");
        tracing::warn!(error = error.message(), "serving without traces");
    }
    let mut node = Node::open_server(&settings, &node_parts).await?;
    node.enforce_memory_limit(&settings)?;
    let app = ServiceParts::open(&node, &settings).await?;
    let tenancy = Arc::clone(&app.tenancy);
    let (background_tasks, resuming_tenancy) = (Tasks::default(), Arc::clone(&tenancy));
    // The first request waits for what is left of this.
    background_tasks.spawn(async move { resuming_tenancy.resume().await });
    // The record of the retention is read meanwhile, and written once the store is known to be fit.
    let admin = node.engine().admin();
    future::join(store_check, admin.retention_ms(RetentionPeriod::History))
        .await
        .0?;
    node.promise_retention().await;
    tenancy.join().await;
    if let Some(demo) = demo {
        demo.load(node.engine()).await?;
    }

    let event_loops = EventLoops::start(0)?;
    let (http_socket, grpc_socket) = bind_sockets(&settings.server).await?;
    let qdrant_ports = bind_qdrant(&settings).await?;
    let identity = join_fleet(&settings, &node, http_socket.as_ref()).await?;
    let shutdown = Shutdown::new();
    let signals = listen_for_signals(shutdown.clone())?;
    if tls.is_none()
        && http_socket
            .iter()
            .chain(&grpc_socket)
            .chain(qdrant_ports.iter().map(|port| &port.socket))
            .any(|(_, address)| !address.ip().is_loopback())
    {
        tracing::info!("keys travel unencrypted unless a proxy terminates TLS: see `tls.cert`");
    }
    if IS_QUICK_BUILD {
        tracing::info!(
            "this is the quick build, which takes up to twice the CPU: `cargo run --release` makes the optimized one"
        );
    }
    tracing::info!(store = node_parts.location, "serving");
    let scheme = if tls.is_some() { "https" } else { "http" };
    let url = http_socket
        .as_ref()
        .map(|(_, address)| format!("{scheme}://{address}"));
    if let Some(url) = &url {
        announce(&format!("listening on {url}"));
    }
    if let Some((_, address)) = &grpc_socket {
        announce(&format!("gRPC on {address}"));
    }
    for port in &qdrant_ports {
        announce(&format!("Qdrant's {} on {}", port.protocol, port.socket.1));
    }
    if let Some((url, demo)) = url.zip(demo) {
        announce(&demo.queries(&url));
        if settings.server.console != ConsoleMode::Off {
            announce(&format!("# or open {url} in a browser"));
        }
    }

    node.start_background(&settings);
    let service = Service::new(app);
    let peer_connections = Arc::<Tasks>::default();
    let http_router = peers::with_route(
        http::service_router(service.clone()),
        service.clone(),
        identity,
        Arc::clone(&peer_connections),
    );
    #[cfg(feature = "qdrant")]
    let http_router = match settings.qdrant.listen {
        Some(_) => http_router.nest(http::qdrant::PREFIX, http::qdrant::router(service.clone())),
        None => http_router,
    };
    let ports = [
        (http_socket, tls, http_router),
        #[cfg(feature = "grpc")]
        (grpc_socket, grpc_tls, crate::grpc::router(service.clone())),
    ];
    let qdrant_ports = qdrant_ports
        .into_iter()
        .map(|port| (Some(port.socket), port.tls, (port.router)(service.clone())));
    let server = join_all(ports.into_iter().chain(qdrant_ports).filter_map(
        |(socket, tls, router)| {
            let listener = Listener::new(socket?.0, &settings.server, tls);
            Some(http::serve(
                listener,
                router,
                &event_loops,
                shutdown.triggered(),
            ))
        },
    ));
    let mut server = std::pin::pin!(server);
    // Requests that drain still need current keys, so this task outlasts them.
    let background_tenancy = Arc::clone(&tenancy);
    background_tasks.spawn(async move { background_tenancy.run().await });
    let (fleet_tasks, engine) = (Tasks::default(), node.engine().clone());
    if !scales_to_zero {
        fleet_tasks.spawn(async move { engine.fleet().run().await });
    }
    let has_stopped = tokio::select! {
        _ = &mut server => true,
        () = signals => false,
    };
    node.engine().drain();
    let grace_ms = settings.server.shutdown_grace_ms;
    // One deadline covers in-flight requests, the work they started, dirty hints, disk cache writes and usage.
    let finish_shutdown = async {
        let open_requests = OptionFuture::from((!has_stopped).then_some(server));
        futures::join!(node.engine().fleet().hand_over(), open_requests);
        peer_connections.join_all().await;
        node.finish().await;
        drop(fleet_tasks);
        node.engine().fleet().leave().await;
        tenancy.finish().await;
    };
    if within_ms(grace_ms, finish_shutdown).await.is_none() {
        tracing::warn!(grace_ms, "stopped with requests still open");
    }
    Ok(())
}

/// Makes the server's identity, and announces it unless the settings forbid that.
async fn join_fleet(
    settings: &Settings,
    node: &Node,
    http_socket: Option<&Socket>,
) -> Result<Arc<Identity>> {
    let identity = Arc::new(Identity::new(
        &*node.world().entropy,
        Arc::clone(&node.world().clock),
    )?);
    if settings.fleet.enabled {
        let record = peers::own_record(
            &settings.fleet,
            &identity,
            http_socket.map(|(_, address)| *address),
        )?;
        let client = peers::PeerClient::new(
            Arc::clone(&identity),
            Tls::load(&settings.tls).await?,
            Arc::clone(&node.world().clock),
        );
        node.engine().fleet().join(record, Arc::new(client)).await;
    } else if settings.server.scale_to_zero {
        node.engine().fleet().join_queues();
    }
    Ok(identity)
}

/// A listening socket and its address.
type Socket = (TcpListener, SocketAddr);

/// Opens the sockets for HTTP and for gRPC, as far as the settings ask for them.
async fn bind_sockets(settings: &ServerSettings) -> Result<(Option<Socket>, Option<Socket>)> {
    let http_socket = bind(settings.http.then_some(settings.listen)).await?;
    #[cfg(not(feature = "grpc"))]
    if settings.grpc_address().is_some() {
        let is_wanted = settings.grpc != GrpcListen::Auto || !settings.http;
        return if is_wanted {
            Err(super::missing_feature_error("gRPC", "grpc"))
        } else {
            Ok((http_socket, None))
        };
    }
    let grpc_socket = match bind(settings.grpc_address()).await {
        // Many programs use this port, and nobody has asked for it.
        Err(error) if settings.grpc == GrpcListen::Auto && settings.http => {
            tracing::warn!(
                error = error.chain(),
                "serving without gRPC: choose another port with `--grpc-port`"
            );
            None
        }
        outcome => outcome.map_err(|error| error.within("gRPC"))?,
    };
    Ok((http_socket, grpc_socket))
}

/// A listener for Qdrant's API.
struct QdrantPort {
    protocol: &'static str,
    socket: Socket,
    tls: Option<Tls>,
    router: fn(Service) -> http::Router,
}

async fn bind_qdrant(settings: &Settings) -> Result<Vec<QdrantPort>> {
    let routers: &[fn(Service) -> http::Router] = &[
        #[cfg(feature = "qdrant")]
        http::qdrant::router,
        #[cfg(all(feature = "qdrant", feature = "grpc"))]
        crate::grpc::qdrant::router,
    ];
    let addresses = [
        ("REST", settings.qdrant.listen),
        ("gRPC", settings.qdrant.grpc_listen),
    ];
    let mut ports = Vec::new();
    for (position, (protocol, address)) in addresses.into_iter().enumerate() {
        let subject = format!("Qdrant's {protocol}");
        if let Some(socket) = bind(address)
            .await
            .map_err(|error| error.within(&subject))?
        {
            let feature = if routers.is_empty() { "qdrant" } else { "grpc" };
            let router = *routers
                .get(position)
                .ok_or_else(|| super::missing_feature_error(&subject, feature))?;
            ports.push(QdrantPort {
                protocol,
                socket,
                tls: Tls::load(&settings.tls).await?,
                router,
            });
        }
    }
    Ok(ports)
}

async fn bind(address: Option<SocketAddr>) -> Result<Option<Socket>> {
    let Some(address) = address else {
        return Ok(None);
    };
    let listen_error =
        |error| Error::unavailable(format!("cannot listen on {address}")).with_source(error);
    let listener = TcpListener::bind(address).await.map_err(listen_error)?;
    let address = listener.local_addr().map_err(listen_error)?;
    Ok(Some((listener, address)))
}

/// Prints and flushes a line for the parent process, ignoring a closed stdout.
fn announce(line: &str) {
    let mut stdout = std::io::stdout().lock();
    let _ = writeln!(stdout, "{line}").and_then(|()| stdout.flush());
}
