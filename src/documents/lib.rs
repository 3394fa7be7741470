//! Documents for Elacsym: reads PDF, Word, Markdown and other files, and cuts their text into chunks.
//!
//! `readers` turns a file into the model of a text, and `chunks` turns that model into rows.

pub mod chunks;
mod readers;

use elacsym_api::files;
use elacsym_engine::{error, models, rows, types};

pub use self::readers::{
    Content, Converter, DocumentKind, DocumentReader, ReadFormat, Sheet, run_child,
};
