//! Streams of bytes from Python into the importer.

use std::io;
use std::path::PathBuf;
use std::sync::Arc;

use bytes::Bytes;
use elacsym_api::import::{self, ImportOptions};
use elacsym_api::wire::parameters::Parameters;
use elacsym_api::wire::query::reply::encode;
use elacsym_api::{Action, Caller};
use elacsym_engine::engine::LoadJob;
use elacsym_engine::error::{Error, Result};
use elacsym_engine::runtime::clock::within_ms;
use futures::stream::{self, StreamExt};
use pyo3::prelude::*;
use tokio::sync::mpsc;
use tokio::task::JoinSet;

use super::errors::exception;
use super::inherited::NotInherited;
use super::session::{Session, admit};

/// Frames that Python may run ahead of the importer.
const QUEUED_FRAMES: usize = 4;
/// Interval between empty frames while Python sends none, milliseconds. It may compute its rows for longer than an upload may stall.
const KEEP_ALIVE_MS: u64 = 5_000;

/// The use of an upload.
#[derive(Debug)]
pub(super) enum Purpose {
    Import {
        compression: Option<String>,
        key: Option<String>,
    },
    /// The sample that begins a distributed load.
    Sample,
    /// Rows of a distributed load.
    Segments(Box<LoadJob>),
}

/// An upload in progress. Dropping it before `finish` stops the import, which keeps what it has committed.
#[pyclass(module = "elacsym._native")]
#[derive(Debug)]
pub(super) struct Upload {
    task: NotInherited<JoinSet<Result<Vec<u8>>>>,
    /// Takes the frames, and then `None`. So a sender that is dropped ends no file.
    frames: NotInherited<mpsc::Sender<Option<Bytes>>>,
    session: Arc<Session>,
}

impl Upload {
    pub(super) fn begin(
        py: Python<'_>,
        session: Arc<Session>,
        namespace: String,
        parameters: Vec<(String, String)>,
        purpose: Purpose,
    ) -> PyResult<Self> {
        let options = ImportOptions::parse(&Parameters::from_iter(parameters))
            .map_err(|error| exception(py, &error))?;
        let (frames, receiver) = mpsc::channel(QUEUED_FRAMES);
        let (caller, mut task) = (session.caller().clone(), JoinSet::new());
        let upload = import::Upload::new(stream::unfold(receiver, next_frame).fuse());
        session.run(py, None, async {
            task.spawn(run(caller, namespace, options, upload, purpose));
            Ok(())
        })?;
        Ok(Self {
            task: NotInherited::new(task),
            frames: NotInherited::new(frames),
            session,
        })
    }

    fn push(&self, py: Python<'_>, frame: Option<Bytes>) -> PyResult<bool> {
        self.session.run(py, None, async {
            Ok(self.frames.send(frame).await.is_ok())
        })
    }
}

#[pymethods]
impl Upload {
    /// Sends the next bytes. Returns `false` if the import has ended, as after an error, which `finish` then raises.
    fn send(&self, py: Python<'_>, frame: &[u8]) -> PyResult<bool> {
        self.push(py, Some(Bytes::copy_from_slice(frame)))
    }

    /// Ends the file, and returns the result as JSON.
    fn finish(&mut self, py: Python<'_>) -> PyResult<Vec<u8>> {
        self.push(py, None)?;
        let task = &mut self.task;
        self.session.run(py, None, async {
            let outcome = task.join_next().await.and_then(Result::ok);
            outcome
                .unwrap_or_else(|| Err(Error::outcome_unknown("the load ended without a result")))
        })
    }

    /// Stops the import.
    fn cancel(&mut self) {
        if !self.session.is_forked() {
            self.task.abort_all();
        }
    }
}

type Frames = mpsc::Receiver<Option<Bytes>>;

async fn next_frame(mut frames: Frames) -> Option<(io::Result<Bytes>, Frames)> {
    let frame = match within_ms(KEEP_ALIVE_MS, frames.recv()).await {
        None => Ok(Bytes::new()),
        Some(None) => Err(io::ErrorKind::UnexpectedEof.into()),
        Some(Some(frame)) => Ok(frame?),
    };
    Some((frame, frames))
}

async fn run(
    caller: Caller,
    namespace: String,
    options: ImportOptions,
    mut upload: import::Upload,
    purpose: Purpose,
) -> Result<Vec<u8>> {
    let tenant = admit(&caller, &namespace, Action::Write).await?;
    match purpose {
        Purpose::Import { compression, key } => {
            (upload.content_encoding, upload.idempotency_key) =
                (compression, key.map(String::into_bytes));
            encode(&tenant.import(options, upload).await?)
        }
        Purpose::Sample => encode(&tenant.begin_load(options, upload).await?),
        Purpose::Segments(job) => encode(&tenant.write_segments(&job, options, upload).await?),
    }
}

/// The format and the compression that the name of a file implies.
#[pyfunction]
pub(super) fn format_of_path(path: PathBuf) -> Option<(&'static str, Option<&'static str>)> {
    import::format_of_path(&path)
}
