//! Reads files as documents: text, Markdown and source code in this process, all other formats in a child process with limits.
//!
//! Owns: the formats of documents, and the processes that read them. Must not know: namespaces, folders. No server calls it. Read
//! `reader.rs` first. `formats/` is what the child runs.

mod child;
mod compression;
mod converter;
#[cfg(feature = "formats")]
mod formats;
mod kind;
mod process;
mod reader;
mod refusal;
mod sheet;

pub use self::child::run_child;
pub use self::converter::Converter;
pub use self::kind::{DocumentKind, ReadFormat};
pub use self::reader::{Content, DocumentReader};
pub use self::sheet::Sheet;
