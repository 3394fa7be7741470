//! The calls on a database.

use std::sync::Arc;

use bytes::Bytes;
use elacsym::http::local;
use elacsym::observability::log;
use elacsym_api::wire::idempotency::{check_key, idempotency_key};
use elacsym_api::wire::query::body::QueryBody;
use elacsym_api::wire::query::reply::encode;
use elacsym_api::wire::write::reply::encode_write;
use elacsym_api::{Action, Caller};
use elacsym_engine::config;
use elacsym_engine::engine::{LoadJob, Segment};
use elacsym_engine::error::{Error, Result};
use elacsym_engine::types::document::RawValue;
use elacsym_engine::types::lock::Mutex;
use futures::stream;
use pyo3::prelude::*;
use pyo3::types::PyDict;
use serde::de::DeserializeOwned;
use tokio::task::JoinSet;

use super::documents::WriteInput;
use super::errors::{exception, named};
use super::response::{Outcome, Response};
use super::server::Server;
use super::session::{Session, admit};
use super::upload::{Purpose, Upload};
use super::{input, queries};

/// Queries of a batch that run at once. More than the cores, since a cold one mostly waits.
const QUERIES_IN_FLIGHT: usize = 16;

/// A database in a bucket or a directory.
#[pyclass(frozen, module = "elacsym._native")]
#[derive(Debug)]
pub(super) struct Database(Mutex<Option<Arc<Session>>>);

impl Database {
    pub(super) fn session(&self, py: Python<'_>) -> PyResult<Arc<Session>> {
        let session = self.0.lock().clone();
        session.ok_or_else(|| named(py, "ClosedError", "the database is closed: open it again"))
    }
}

#[pymethods]
impl Database {
    #[new]
    fn new(py: Python<'_>, options: Vec<(String, String)>) -> PyResult<Self> {
        let pairs = options
            .iter()
            .map(|(name, value)| (name.as_str(), value.as_str()));
        let mut settings = config::from_options(pairs).map_err(|error| exception(py, &error))?;
        config::add_default_model(&mut settings);
        if options.iter().any(|(name, _)| name == "log.level") {
            // The log belongs to the process, so the first database that asks for one decides.
            let _ = log::init(&settings.log);
        }
        Ok(Self(Mutex::new(Some(Arc::new(Session::open(
            py, settings,
        )?)))))
    }

    fn close(&self, py: Python<'_>) -> PyResult<()> {
        let session = self.0.lock().take();
        match session {
            Some(session) if !session.is_forked() => session.run(py, None, session.close()),
            _ => Ok(()),
        }
    }

    /// Calls a route of the HTTP API. Returns the status and the body.
    fn request(
        &self,
        py: Python<'_>,
        method: &str,
        path: &str,
        body: Option<&Bound<'_, PyAny>>,
        timeout: Option<f64>,
    ) -> PyResult<(u16, Vec<u8>)> {
        let session = self.session(py)?;
        let body = body.map(input::to_json).transpose()?;
        let frames = body.map(|body| stream::iter([Ok(Bytes::from(body.to_string()))]));
        let headers = [
            ("content-type", "application/json"),
            ("prefer", "respond-async"),
        ];
        let call = local::call(session.router(), method, path, &headers, frames);
        let (status, body) = session.run(py, timeout, Box::pin(call))?;
        Ok((status, body.into()))
    }

    fn query(
        &self,
        py: Python<'_>,
        namespace: &str,
        fields: &Bound<'_, PyDict>,
        timeout: Option<f64>,
    ) -> PyResult<Response> {
        let (session, mut body) = (self.session(py)?, parse_query(fields)?);
        let work = run_query(session.caller(), namespace, &mut body);
        session.run(py, timeout, work).map(Response::from)
    }

    /// Runs a vector query once for each of `vectors`, in place of its own.
    fn query_many(
        &self,
        py: Python<'_>,
        namespace: &str,
        fields: &Bound<'_, PyDict>,
        vectors: &Bound<'_, PyAny>,
        timeout: Option<f64>,
    ) -> PyResult<Vec<Response>> {
        let (session, body) = (self.session(py)?, parse_query(fields)?);
        let vectors = vectors.try_iter()?.map(|vector| input::to_raw(&vector?));
        let vectors: Vec<RawValue> = vectors.collect::<PyResult<_>>()?;
        let work = async {
            let (mut running, mut responses) = (JoinSet::new(), Vec::with_capacity(vectors.len()));
            let mut vectors = vectors.into_iter().enumerate();
            loop {
                for (index, vector) in vectors.by_ref().take(QUERIES_IN_FLIGHT - running.len()) {
                    let (caller, namespace, mut body) = (
                        session.caller().clone(),
                        namespace.to_owned(),
                        queries::with_vector(&body, vector)?,
                    );
                    running.spawn(async move {
                        (index, run_query(&caller, &namespace, &mut body).await)
                    });
                }
                let Some(outcome) = running.join_next().await else {
                    responses.sort_unstable_by_key(|(index, _)| *index);
                    return Ok(responses
                        .into_iter()
                        .map(|(_, response)| Response::from(response))
                        .collect());
                };
                let (index, response) = outcome.map_err(|error| {
                    Error::internal("a query ended without a result").with_source(error)
                })?;
                responses.push((
                    index,
                    response.map_err(|error| error.within(&format!("query {index}")))?,
                ));
            }
        };
        session.run(py, timeout, work)
    }

    /// Commits a write, and returns the body of its response.
    fn write(
        &self,
        py: Python<'_>,
        namespace: &str,
        fields: &Bound<'_, PyDict>,
        key: Option<&str>,
        timeout: Option<f64>,
    ) -> PyResult<Vec<u8>> {
        let (session, input) = (self.session(py)?, WriteInput::new(fields)?);
        let service = session.service();
        let work = async {
            let began_ms = service.clock().monotonic_ms();
            let tenant = admit(session.caller(), namespace, Action::Write).await?;
            let key = match key.map(str::as_bytes) {
                Some(text) => check_key(text)
                    .and(Ok(Some(idempotency_key(text, &input.canonical_bytes()?))))?,
                None => None,
            };
            let batch = input.into_batch(&tenant).await?;
            let is_conditional = batch.reads_documents();
            let outcome = tenant.write(batch, key).await?;
            encode_write(
                &outcome,
                is_conditional,
                service.clock().monotonic_ms() - began_ms,
            )
        };
        session.run(py, timeout, work)
    }

    /// Begins a bulk load, whose result is its report.
    fn load(
        &self,
        py: Python<'_>,
        namespace: String,
        parameters: Vec<(String, String)>,
        compression: Option<String>,
        key: Option<String>,
    ) -> PyResult<Upload> {
        Upload::begin(
            py,
            self.session(py)?,
            namespace,
            parameters,
            Purpose::Import { compression, key },
        )
    }

    /// Begins to read the sample of a distributed load, whose result is the job.
    fn begin_load(
        &self,
        py: Python<'_>,
        namespace: String,
        parameters: Vec<(String, String)>,
    ) -> PyResult<Upload> {
        Upload::begin(
            py,
            self.session(py)?,
            namespace,
            parameters,
            Purpose::Sample,
        )
    }

    /// Begins to write segments of a distributed load, which are its result.
    fn write_segments(
        &self,
        py: Python<'_>,
        namespace: String,
        parameters: Vec<(String, String)>,
        job: &str,
    ) -> PyResult<Upload> {
        let purpose = Purpose::Segments(Box::new(decode(py, job)?));
        Upload::begin(py, self.session(py)?, namespace, parameters, purpose)
    }

    fn index_load(
        &self,
        py: Python<'_>,
        namespace: &str,
        job: &str,
        segments: &str,
    ) -> PyResult<Vec<u8>> {
        let (session, (job, segments)) = (self.session(py)?, decode_parts(py, job, segments)?);
        session.run(py, None, async {
            let tenant = admit(session.caller(), namespace, Action::Manage).await?;
            encode(&tenant.index_load(&job, segments).await?)
        })
    }

    fn advance_load_index(
        &self,
        py: Python<'_>,
        namespace: &str,
        job: &str,
        indexing: &str,
    ) -> PyResult<Vec<u8>> {
        let (session, job, indexing) = (self.session(py)?, decode(py, job)?, decode(py, indexing)?);
        session.run(py, None, async {
            let tenant = admit(session.caller(), namespace, Action::Manage).await?;
            encode(&tenant.advance_load_index(&job, indexing).await?)
        })
    }

    fn run_load_index_task(
        &self,
        py: Python<'_>,
        namespace: &str,
        job: &str,
        task: &str,
    ) -> PyResult<Vec<u8>> {
        let (session, job, task) = (self.session(py)?, decode(py, job)?, decode(py, task)?);
        session.run(py, None, async {
            let tenant = admit(session.caller(), namespace, Action::Manage).await?;
            encode(&tenant.run_load_index_task(&job, &task).await?)
        })
    }

    fn commit_load(
        &self,
        py: Python<'_>,
        namespace: &str,
        job: &str,
        segments: &str,
    ) -> PyResult<Vec<u8>> {
        let (session, (job, segments)) = (self.session(py)?, decode_parts(py, job, segments)?);
        let clock = session.service().clock();
        let began_ms = clock.monotonic_ms();
        session.run(py, None, async {
            let tenant = admit(session.caller(), namespace, Action::Manage).await?;
            let outcome = tenant.commit_load(&job, segments).await?;
            encode_write(&outcome, false, clock.monotonic_ms() - began_ms)
        })
    }

    fn abort_load(&self, py: Python<'_>, namespace: &str, job: &str) -> PyResult<()> {
        let (session, job): (_, LoadJob) = (self.session(py)?, decode(py, job)?);
        session.run(py, None, async {
            admit(session.caller(), namespace, Action::Manage)
                .await?
                .abort_load(&job)
                .await
        })
    }

    /// Serves the HTTP API and the console on a port of the loopback interface; 0 picks a free one.
    fn serve(&self, py: Python<'_>, port: u16) -> PyResult<Server> {
        Server::start(py, self.session(py)?, port)
    }
}

pub(super) fn parse_query(fields: &Bound<'_, PyDict>) -> PyResult<QueryBody> {
    queries::parse(input::to_fields(fields)?).map_err(|error| exception(fields.py(), &error))
}

pub(super) async fn run_query(
    caller: &Caller,
    namespace: &str,
    body: &mut QueryBody,
) -> Result<Outcome> {
    let clock = caller.service().clock();
    let began_us = clock.monotonic_us();
    let response = admit(caller, namespace, Action::Read)
        .await?
        .run_query(body)
        .await?;
    Ok(Outcome {
        response,
        format: body.format,
        elapsed_us: clock.monotonic_us() - began_us,
    })
}

fn decode_parts(py: Python<'_>, job: &str, segments: &str) -> PyResult<(LoadJob, Vec<Segment>)> {
    Ok((decode(py, job)?, decode(py, segments)?))
}

/// Decodes what an earlier step of a distributed load has returned.
fn decode<T: DeserializeOwned>(py: Python<'_>, json: &str) -> PyResult<T> {
    serde_json::from_str(json).map_err(|error| {
        let message = "cannot read the state of the load: expected the same version of elacsym on the driver and all workers";
        exception(py, &Error::invalid(message).with_source(error))
    })
}
