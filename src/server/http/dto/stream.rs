//! Query responses as streams: a message for each row or group, then one that completes the response.

use std::ops::Range;

use serde::Serialize;

use super::query::AnswerForm;
use super::reply::{Performance, QueryReply};
use super::views::{GroupView, RowView};
use crate::error::{Error, Result};
use crate::query::reply::{QueryResponse, SubqueryResult};

/// The text around each message.
#[derive(Debug, Clone, Copy)]
pub(in crate::http) struct Delimiters(&'static str, &'static str);

impl Delimiters {
    /// Server-sent events. JSON has no raw line breaks, so each message is one line.
    pub(in crate::http) const EVENTS: Self = Self("data: ", "\n\n");
    /// Bare JSON, for a protocol with frames of its own.
    pub(in crate::http) const NONE: Self = Self("", "");
}

/// Encoded messages in one buffer.
#[derive(Debug)]
pub(in crate::http) struct Messages {
    delimiters: Delimiters,
    pub(in crate::http) bytes: Vec<u8>,
    /// The range of each message.
    pub(in crate::http) ranges: Vec<Range<usize>>,
}

impl Messages {
    pub(in crate::http) fn new(delimiters: Delimiters) -> Self {
        Self {
            delimiters,
            bytes: Vec::new(),
            ranges: Vec::new(),
        }
    }

    /// Appends a message. Errors: `Internal` if serialization fails, which the types rule out.
    pub(in crate::http) fn push(&mut self, message: &impl Serialize) -> Result<()> {
        let (start, Delimiters(before, after)) = (self.bytes.len(), self.delimiters);
        self.bytes.extend_from_slice(before.as_bytes());
        serde_json::to_writer(&mut self.bytes, message)
            .map_err(|error| Error::internal("cannot encode a message").with_source(error))?;
        self.bytes.extend_from_slice(after.as_bytes());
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
pub(super) struct Completion<S, R> {
    pub(super) complete: bool,
    pub(super) stats: S,
    #[serde(flatten)]
    pub(super) rest: R,
}

#[derive(Serialize)]
struct Stats {
    /// Number of messages before this one.
    total_results: usize,
    #[serde(flatten)]
    performance: Performance,
}

/// Encodes a query response as messages. Errors: as [`Messages::push`].
pub(in crate::http) fn encode_stream(
    answers: &QueryResponse,
    form: AnswerForm,
    elapsed_ms: u64,
    delimiters: Delimiters,
) -> Result<Messages> {
    let (mut messages, format) = (Messages::new(delimiters), form.row_format(answers));
    for (at, found) in answers.found.iter().enumerate() {
        let query = form.is_multi.then_some(at);
        match found {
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
        performance: Performance::new(&answers.coverage, elapsed_ms),
    };
    messages.push(&Completion {
        complete: true,
        stats,
        rest: QueryReply::new(answers, form, elapsed_ms, false),
    })?;
    Ok(messages)
}
