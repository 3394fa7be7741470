//! Query responses as streams: a message for each row or group, then one that completes the response.

use std::ops::Range;

use serde::Serialize;

use super::body::ResponseFormat;
use super::reply::{Performance, QueryReply};
use super::views::{GroupView, RowView};
use crate::error::{Error, Result};
use crate::query::reply::{QueryResponse, SubqueryResult};

/// The text around each message.
#[derive(Debug, Clone, Copy)]
pub struct Delimiters(&'static str, &'static str);

impl Delimiters {
    /// Server-sent events. JSON has no raw line breaks, so each message is one line.
    pub const EVENTS: Self = Self("data: ", "\n\n");
    /// Bare JSON, for a protocol with frames of its own.
    pub const NONE: Self = Self("", "");
}

/// Encoded messages in one buffer.
#[derive(Debug)]
pub struct Messages {
    delimiters: Delimiters,
    pub bytes: Vec<u8>,
    /// The range of each message.
    pub ranges: Vec<Range<usize>>,
}

impl Messages {
    pub fn new(delimiters: Delimiters) -> Self {
        Self {
            delimiters,
            bytes: Vec::new(),
            ranges: Vec::new(),
        }
    }

    /// Appends a message. Errors: `Internal` if serialization fails, which the types rule out.
    pub fn push(&mut self, message: &impl Serialize) -> Result<()> {
        let (start, Delimiters(prefix, suffix)) = (self.bytes.len(), self.delimiters);
        self.bytes.extend_from_slice(prefix.as_bytes());
        serde_json::to_writer(&mut self.bytes, message)
            .map_err(|error| Error::internal("cannot encode a message").with_source(error))?;
        self.bytes.extend_from_slice(suffix.as_bytes());
        self.ranges.push(start..self.bytes.len());
        Ok(())
    }
}

/// A row or group.
#[derive(Serialize)]
struct Item<T> {
    /// The index of its result, if the request has `queries`.
    #[serde(rename = "$query", skip_serializing_if = "Option::is_none")]
    query: Option<usize>,
    #[serde(flatten)]
    item: T,
}

/// The last message of a response.
#[derive(Serialize)]
pub(crate) struct Completion<S, R> {
    pub(crate) complete: bool,
    pub(crate) stats: S,
    #[serde(flatten)]
    pub(crate) rest: R,
}

#[derive(Serialize)]
struct Stats {
    /// Number of messages before this one.
    total_results: usize,
    #[serde(flatten)]
    performance: Performance,
}

/// Encodes a query response as messages. Errors: as [`Messages::push`].
pub fn encode_stream(
    response: &QueryResponse,
    response_format: ResponseFormat,
    elapsed_ms: u64,
    delimiters: Delimiters,
) -> Result<Messages> {
    let (mut messages, format) = (
        Messages::new(delimiters),
        response_format.row_format(response),
    );
    for (index, result) in response.found.iter().enumerate() {
        let query = response_format.is_multi.then_some(index);
        match result {
            SubqueryResult::Rows(rows) => rows.iter().try_for_each(|row| {
                messages.push(&Item {
                    query,
                    item: RowView { row, format },
                })
            })?,
            SubqueryResult::Groups {
                keys,
                labels,
                groups,
            } => {
                groups.iter().try_for_each(|group| {
                    messages.push(&Item {
                        query,
                        item: GroupView {
                            keys,
                            labels,
                            group,
                        },
                    })
                })?;
            }
            SubqueryResult::Totals(_) | SubqueryResult::Recall(_) | SubqueryResult::Plan(_) => {}
        }
    }
    let stats = Stats {
        total_results: messages.ranges.len(),
        performance: Performance::new(&response.coverage, elapsed_ms),
    };
    messages.push(&Completion {
        complete: true,
        stats,
        rest: QueryReply::new(response, response_format, elapsed_ms, false),
    })?;
    Ok(messages)
}
