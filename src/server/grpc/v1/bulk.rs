//! Bulk loads: hands a stream of messages to the importer, as the bytes of a file.

use std::io;
use std::sync::Arc;

use bytes::Bytes;
use elacsym_api::import::{ImportOptions, Upload};
use elacsym_api::wire::parameters::Parameters;
use futures::stream::{self, StreamExt, TryStreamExt};
use prost::Message;

use super::lines::json_lines;
use super::write::{metric_name, schema_json};
use crate::error::{Error, Result};
use crate::grpc::call::{Call, Reply, encode};
use crate::grpc::json::to_message;
use crate::grpc::proto::v1 as proto;
use crate::http::idempotency_text;
use crate::runtime::Meter;
use crate::types::NamespaceName;
use crate::types::lock::Mutex;

/// Memory for each byte of the options, whose texts may be parsed as JSON.
const OPTIONS_EXPANSION: u64 = 64;

/// A message of the stream.
struct Piece {
    namespace: String,
    options: Option<proto::BulkLoadOptions>,
    /// The data, or the documents as NDJSON.
    bytes: Bytes,
    has_documents: bool,
}

impl Piece {
    fn new(request: proto::BulkLoadRequest, meter: &Meter) -> Result<Self> {
        let has_documents = !request.documents.is_empty();
        if has_documents && !request.data.is_empty() {
            return Err(Error::invalid("expected `documents` or `data`, found both"));
        }
        let option_bytes = request.options.as_ref().map_or(0, Message::encoded_len);
        meter.charge(OPTIONS_EXPANSION * option_bytes as u64)?;
        let bytes = if has_documents {
            json_lines(request.documents, meter)?
        } else {
            request.data
        };
        Ok(Self {
            namespace: request.namespace,
            options: request.options,
            bytes: bytes.into(),
            has_documents,
        })
    }

    /// Checks the piece against the first message, whose options were taken.
    fn into_bytes(self, name: &NamespaceName, is_file: bool) -> Result<Bytes> {
        if self.options.is_some() || !["", name.as_str()].contains(&self.namespace.as_str()) {
            return Err(Error::invalid(
                "`namespace` and `options` belong in the first message of a load",
            ));
        }
        if !self.bytes.is_empty() && self.has_documents == is_file {
            return Err(Error::invalid(
                "expected `data` with `options.format` in the first message, and `documents` without it",
            ));
        }
        Ok(self.bytes)
    }
}

fn import_options(options: proto::BulkLoadOptions) -> Result<ImportOptions> {
    let schema = Some(schema_json(options.schema)?).filter(|schema| !schema.is_null());
    let typed_parameters = [
        // Typed documents keep their objects, as in a write.
        (
            "nested",
            options.format.is_none().then(|| "true".to_owned()),
        ),
        (
            "format",
            Some(options.format.unwrap_or_else(|| "ndjson".to_owned())),
        ),
        ("schema", schema.map(|schema| schema.to_string())),
        (
            "distance_metric",
            metric_name(options.distance_metric)?.map(str::to_owned),
        ),
    ];
    let typed_parameters = typed_parameters
        .into_iter()
        .filter_map(|(name, value)| Some((name.to_owned(), value?)));
    let parameters = options
        .parameters
        .into_iter()
        .map(|parameter| (parameter.name, parameter.value));
    ImportOptions::parse(&parameters.chain(typed_parameters).collect::<Parameters>())
}

pub(in crate::grpc) async fn load(mut call: Call) -> Result<Reply> {
    let first_piece = call.convert_next(Piece::new).await?;
    let mut first_piece = first_piece.ok_or_else(|| {
        Error::invalid("the stream is empty: expected a message with a `namespace`")
    })?;
    let tenant = call.admit(&first_piece.namespace).await?;
    let mut options = first_piece.options.take().unwrap_or_default();
    let (name, is_file) = (tenant.name().clone(), options.format.is_some());
    let idempotency_key = idempotency_text(&call.headers)?;
    let later_pieces = stream::try_unfold(call, |mut call| async move {
        Ok(call
            .convert_next(Piece::new)
            .await?
            .map(|piece| (piece, call)))
    });
    // The importer takes any failure of its input for a broken connection.
    let stream_error: Arc<Mutex<Option<Error>>> = Arc::default();
    let error_slot = Arc::clone(&stream_error);
    let bytes = stream::iter([Ok(first_piece)])
        .chain(later_pieces)
        .map(move |piece: Result<Piece>| piece?.into_bytes(&name, is_file))
        .map_err(move |error| {
            *error_slot.lock() = Some(error);
            io::ErrorKind::InvalidData.into()
        });
    let upload = Upload {
        content_encoding: options.compression.take(),
        idempotency_key,
        ..Upload::new(bytes)
    };
    let report = tenant
        .import(import_options(options)?, upload)
        .await
        .map_err(|error| match stream_error.lock().take() {
            // The facts say how much was committed.
            Some(cause) => error.facts().iter().cloned().fold(cause, Error::with_fact),
            None => error,
        })?;
    encode(
        tenant.caller(),
        [to_message::<proto::BulkLoadResponse>(report)?],
    )
    .map(Reply::Whole)
}
