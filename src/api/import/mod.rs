//! The importer: streams a file of any size into a namespace, piece by piece. A library starts at [`Import`].
//!
//! Reading runs at most one piece ahead of writing, which applies backpressure to the sender. Committed pieces survive a later
//! failure. Must not know: callers, transports. Read `loader.rs` first, then `source.rs` for the path from bytes to documents.

mod batch_size;
mod decompress;
mod disk;
mod distributed;
mod failures;
mod format;
mod input;
mod json_reader;
mod library;
mod loader;
mod messages;
mod named_columns;
mod numbers;
mod options;
mod preview;
mod reader;
mod reshape;
mod row_groups;
mod source;
mod spool;
mod survey;
mod target;
#[cfg(test)]
mod tests;
mod upload;

pub(crate) use disk::{SpoolFile, SpoolSpace};
pub(crate) use distributed::{begin_load, write_segments};
pub use format::{Format, format_of_path};
pub use library::Import;
pub(crate) use loader::load;
pub use options::ImportOptions;
pub use survey::{Findings, Survey};
pub(crate) use target::Target;
pub use upload::Upload;

#[doc(inline)]
pub use crate::files::table::QuoteStyle;
#[doc(inline)]
pub use crate::wire::byte_stream::ByteStream;
#[doc(inline)]
pub use crate::wire::write::load::{LoadPreview, LoadReply, LoadReport, RowError};
