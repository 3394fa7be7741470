//! The HTTP API of a database, on threads of this process.

use std::net::{Ipv4Addr, SocketAddr};
use std::sync::Arc;

use elacsym::http::{self, Listener};
use elacsym_engine::error::Error;
use elacsym_engine::runtime::EventLoops;
use pyo3::prelude::*;
use tokio::net::TcpListener;
use tokio::task::JoinSet;

use super::inherited::NotInherited;
use super::session::Session;

/// A listening server.
#[pyclass(module = "elacsym._native")]
#[derive(Debug)]
pub(super) struct Server {
    #[pyo3(get)]
    port: u16,
    task: NotInherited<JoinSet<()>>,
    session: Option<Arc<Session>>,
}

impl Server {
    /// Listens on the loopback interface only, since the service asks for no key.
    pub(super) fn start(py: Python<'_>, session: Arc<Session>, port: u16) -> PyResult<Self> {
        let (address, mut task) = (
            SocketAddr::from((Ipv4Addr::LOCALHOST, port)),
            JoinSet::new(),
        );
        let port = session.run(py, None, async {
            let listen_error = |error| {
                Error::unavailable(format!("cannot listen on {address}")).with_source(error)
            };
            let socket = TcpListener::bind(address).await.map_err(listen_error)?;
            let port = socket.local_addr().map_err(listen_error)?.port();
            let (listener, router) = (
                Listener::new(socket, session.service().settings(), None),
                session.router().clone(),
            );
            task.spawn(async move {
                http::serve(
                    listener,
                    router,
                    &EventLoops::default(),
                    std::future::pending(),
                )
                .await
            });
            Ok(port)
        })?;
        Ok(Self {
            port,
            task: NotInherited::new(task),
            session: Some(session),
        })
    }
}

#[pymethods]
impl Server {
    /// Closes the port and all connections.
    fn close(&mut self, py: Python<'_>) -> PyResult<()> {
        let task = &mut self.task;
        match self.session.take() {
            Some(session) if !session.is_forked() => session.run(py, None, async {
                task.shutdown().await;
                Ok(())
            }),
            _ => Ok(()),
        }
    }
}
