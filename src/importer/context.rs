//! The things that every part of an import works with.

use std::ffi::OsString;
use std::path::Path;

use elacsym_client::Client;

use crate::arguments::ImportArgs;
use crate::events::{Event, Observer};

/// The facts of the running process that an import needs.
pub struct Process {
    /// The program and the arguments that read one document, by `elacsym_documents::run_child`.
    pub reader_command: Vec<OsString>,
    /// The environment, which has the credentials for files in a bucket.
    pub environment: Vec<(OsString, OsString)>,
}

/// The environment holds secrets.
impl std::fmt::Debug for Process {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Process").finish_non_exhaustive()
    }
}

#[derive(Clone, Copy)]
pub(crate) struct Context<'a> {
    pub(crate) args: &'a ImportArgs,
    pub(crate) client: &'a Client,
    pub(crate) process: &'a Process,
    pub(crate) observer: &'a dyn Observer,
    /// The folder that new sources start from, unless that is the current one.
    pub(crate) root: Option<&'a Path>,
}

impl Context<'_> {
    pub(crate) fn note(&self, note: &str) {
        self.observer.tell(Event::Note(note));
    }
}
