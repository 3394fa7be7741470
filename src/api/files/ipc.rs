//! Decodes the messages of Arrow streams and files, after checking what their metadata declares.

use std::collections::{BTreeMap, HashMap};
use std::io::{BufReader, Read};
use std::sync::Arc;

use arrow_array::{ArrayRef, RecordBatch};
use arrow_buffer::Buffer;
use arrow_ipc::convert::try_fb_to_schema;
use arrow_ipc::reader::{read_dictionary, read_record_batch};
use arrow_ipc::{Block, CompressionType, Message, MessageHeader, MetadataVersion};
use arrow_schema::{DataType, SchemaRef, UnionMode};
use flatbuffers::VerifierOptions;

use super::size::{SchemaSize, children};
use super::{damaged, too_large};
use crate::error::{Error, Result};

/// Bytes of the metadata of a message, or of a file's footer.
const METADATA_BYTES_MAX: u64 = 16 << 20;
/// Values that a column may have beyond one for each bit of its batch. Only nulls take no bytes.
const FREE_VALUES_MAX: u64 = 1 << 20;
/// Text that a batch's views may repeat, bytes: the library validates each view by itself.
const REPEATED_BYTES_MAX: u64 = 4 << 30;
const VIEW_BYTES: usize = 16;
/// Bytes that the buffers of a batch may expand to, which bounds the work of measuring them.
const EXPANDED_BYTES_MAX: u64 = 4 << 30;

/// The advice for a batch that is too large.
pub(crate) const SMALLER_BATCHES_ADVICE: &str =
    "write smaller batches (`max_chunksize` in pyarrow)";

/// The error for invalid input.
pub(crate) fn not_arrow(cause: impl Into<Box<dyn std::error::Error + Send + Sync>>) -> Error {
    damaged("Arrow or Parquet", cause)
}

/// Checks the declared length of metadata. Errors: `InvalidRequest`.
pub(crate) fn metadata_length(bytes: [u8; 4]) -> Result<usize> {
    let length = u32::from_le_bytes(bytes);
    if u64::from(length) > METADATA_BYTES_MAX {
        return Err(not_arrow(format!("metadata of {length} bytes")));
    }
    Ok(length as usize)
}

/// Limits on metadata with its shared parts repeated, as they are once decoded.
fn verifier() -> VerifierOptions {
    VerifierOptions {
        max_tables: 1 << 18,
        max_apparent_size: 2 * METADATA_BYTES_MAX as usize,
        ..VerifierOptions::default()
    }
}

/// Verifies the metadata of a message. Errors: `InvalidRequest`.
pub(crate) fn message(metadata: &[u8]) -> Result<Message<'_>> {
    arrow_ipc::root_as_message_with_opts(&verifier(), metadata)
        .map_err(|error| not_arrow(error.to_string()))
}

/// The schema and dictionaries of a stream or file.
#[derive(Debug, Default)]
pub(crate) struct Decoder {
    schema: Option<SchemaRef>,
    schema_bytes: u64,
    dictionaries: HashMap<i64, ArrayRef>,
    dictionary_bytes: BTreeMap<i64, u64>,
}

impl Decoder {
    /// Creates the decoder for a file, and lists its messages in the order of decoding. Errors: `InvalidRequest`, `TooLarge`.
    pub(crate) fn from_footer(footer: &[u8]) -> Result<(Self, Vec<Block>)> {
        let footer = arrow_ipc::root_as_footer_with_opts(&verifier(), footer);
        let footer = footer.map_err(|error| not_arrow(error.to_string()))?;
        let mut decoder = Self::default();
        decoder.set_schema(footer.schema())?;
        let batches = footer
            .recordBatches()
            .ok_or_else(|| not_arrow("no list of batches"))?;
        let blocks = footer.dictionaries().into_iter().flatten().chain(batches);
        Ok((decoder, blocks.copied().collect()))
    }

    pub(crate) fn has_schema(&self) -> bool {
        self.schema.is_some()
    }

    /// An entry of the schema's metadata.
    pub(crate) fn schema_entry(&self, key: &str) -> Option<&str> {
        self.schema
            .as_ref()?
            .metadata()
            .get(key)
            .map(String::as_str)
    }

    /// Memory of the schema and the dictionaries, bytes.
    pub(crate) fn memory(&self) -> u64 {
        self.schema_bytes + self.dictionary_bytes.values().sum::<u64>()
    }

    /// The memory that decoding a message takes beside its body, bytes. Errors: `InvalidRequest`, `TooLarge`.
    pub(crate) fn measure(&self, message: &Message<'_>, body: &[u8]) -> Result<u64> {
        let dictionary = message.header_as_dictionary_batch();
        let batch = message
            .header_as_record_batch()
            .or_else(|| dictionary?.data());
        let (Some(batch), Some(schema)) = (batch, &self.schema) else {
            return Ok(0);
        };
        let (buffers, copied_bytes) = buffers(&batch, body)?;
        let codec = batch.compression().map(|compression| compression.codec());
        if codec.is_some() && copied_bytes > EXPANDED_BYTES_MAX {
            return Err(too_large(
                "a batch",
                EXPANDED_BYTES_MAX,
                copied_bytes,
                "bytes",
                SMALLER_BATCHES_ADVICE,
            ));
        }
        let bytes = (body.len() as u64).saturating_add(copied_bytes);
        let limit = bytes.saturating_mul(8).saturating_add(FREE_VALUES_MAX);
        let lengths = batch
            .nodes()
            .into_iter()
            .flatten()
            .map(|node| node.length() as u64);
        let max_length = lengths.clone().fold(batch.length() as u64, u64::max);
        if max_length > limit {
            return Err(too_large(
                "a column of a batch",
                limit,
                max_length,
                "values",
                SMALLER_BATCHES_ADVICE,
            ));
        }
        let mut layout = Layout {
            buffers: buffers.into_iter(),
            variadic_counts: batch.variadicBufferCounts().into_iter().flatten(),
            version: message.version(),
            codec,
            view_bytes: 0,
        };
        if let Some(dictionary) = dictionary {
            #[allow(
                deprecated,
                reason = "the library finds the type of a dictionary this way"
            )]
            let fields = schema.fields_with_dict_id(dictionary.id());
            if let Some(DataType::Dictionary(_, kind)) =
                fields.first().map(|field| field.data_type())
            {
                layout.walk(kind);
            }
        } else {
            schema
                .fields()
                .iter()
                .for_each(|field| layout.walk(field.data_type()));
        }
        let limit = REPEATED_BYTES_MAX.saturating_add(bytes);
        if layout.view_bytes > limit {
            return Err(too_large(
                "the text of a batch",
                limit,
                layout.view_bytes,
                "bytes",
                SMALLER_BATCHES_ADVICE,
            ));
        }
        Ok(match dictionary.filter(|dictionary| dictionary.isDelta()) {
            // Appending copies both parts, and may give every value a validity bit.
            Some(delta) => {
                let existing_bytes = self.dictionary_bytes.get(&delta.id()).copied().unwrap_or(0);
                let allocation_sizes = lengths
                    .map(|length| length / 8)
                    .chain([existing_bytes, bytes]);
                allocation_sizes.fold(copied_bytes, u64::saturating_add)
            }
            None => copied_bytes,
        })
    }

    /// Decodes a message, for which [`Self::measure`] returned `memory`. Errors: `InvalidRequest`, `TooLarge`.
    pub(crate) fn decode(
        &mut self,
        message: &Message<'_>,
        body: &Buffer,
        memory: u64,
    ) -> Result<Option<RecordBatch>> {
        let Some(schema) = &self.schema else {
            return self.set_schema(message.header_as_schema()).map(|()| None);
        };
        let version = message.version();
        if let Some(batch) = message.header_as_record_batch() {
            let schema = Arc::clone(schema);
            let batch = read_record_batch(body, batch, schema, &self.dictionaries, None, &version);
            return batch.map(Some).map_err(not_arrow);
        }
        if let Some(batch) = message.header_as_dictionary_batch() {
            read_dictionary(body, batch, schema, &mut self.dictionaries, &version)
                .map_err(not_arrow)?;
            let body_bytes = if batch.isDelta() {
                0
            } else {
                body.len() as u64
            };
            self.dictionary_bytes
                .insert(batch.id(), body_bytes + memory);
        } else if message.header_type() != MessageHeader::NONE {
            return Err(not_arrow("a message is neither a batch nor a dictionary"));
        }
        Ok(None)
    }

    fn set_schema(&mut self, schema: Option<arrow_ipc::Schema<'_>>) -> Result<()> {
        let schema = schema.ok_or_else(|| not_arrow("no schema"))?;
        if !schema.endianness().equals_to_target_endianness() {
            return Err(not_arrow("another byte order"));
        }
        let schema = try_fb_to_schema(schema).map_err(not_arrow)?;
        let mut size = SchemaSize::default();
        for field in schema.fields() {
            size.add_tree(field, 0, 0)?;
        }
        (self.schema, self.schema_bytes) = (Some(Arc::new(schema)), size.memory);
        Ok(())
    }
}

/// The buffers of a batch as stored, and the bytes that the library allocates to decompress and align them.
fn buffers<'a>(batch: &arrow_ipc::RecordBatch<'_>, body: &'a [u8]) -> Result<(Vec<&'a [u8]>, u64)> {
    let (mut buffers, mut total, mut copied_bytes) = (Vec::new(), 0, 0_u64);
    for buffer in batch.buffers().into_iter().flatten() {
        let (start, length) = (buffer.offset() as usize, buffer.length() as usize);
        let bytes = body.get(start..).and_then(|tail| tail.get(..length));
        let bytes = bytes.ok_or_else(|| not_arrow("a buffer lies outside its batch"))?;
        total += length;
        if total > body.len() {
            return Err(not_arrow("buffers overlap"));
        }
        if batch.compression().is_some() {
            let declared_length = bytes
                .first_chunk()
                .map_or(0, |length| i64::from_le_bytes(*length));
            // A negative length marks a buffer that is stored as it is, and may need aligning.
            copied_bytes = copied_bytes
                .saturating_add(u64::try_from(declared_length).unwrap_or(length as u64));
        } else if !start.is_multiple_of(8) {
            copied_bytes += length as u64;
        }
        buffers.push(bytes);
    }
    Ok((buffers, copied_bytes))
}

/// Sums the lengths in a stored buffer of views. Invalid compression is left to the library.
fn sum_view_lengths(buffer: &[u8], codec: Option<CompressionType>) -> u64 {
    let views: Box<dyn Read> = match codec.zip(buffer.split_first_chunk()) {
        None => Box::new(buffer),
        Some((codec, (length, stored))) => match u64::try_from(i64::from_le_bytes(*length)) {
            Err(_) => Box::new(stored),
            Ok(length) if codec == CompressionType::LZ4_FRAME => {
                Box::new(lz4_flex::frame::FrameDecoder::new(stored).take(length))
            }
            Ok(length) => match zstd::Decoder::with_buffer(stored) {
                Ok(decoder) => Box::new(decoder.take(length)),
                Err(_) => return 0,
            },
        },
    };
    let (mut views, mut view, mut sum) = (BufReader::new(views), [0; VIEW_BYTES], 0_u64);
    while views.read_exact(&mut view).is_ok() {
        let [a, b, c, d, ..] = view;
        sum = sum.saturating_add(u32::from_le_bytes([a, b, c, d]).into());
    }
    sum
}

/// A walk over the buffers of a batch, which sums the lengths of its text views.
struct Layout<B, C> {
    buffers: B,
    /// The number of data buffers of each column of views.
    variadic_counts: C,
    version: MetadataVersion,
    codec: Option<CompressionType>,
    view_bytes: u64,
}

impl<'a, B: Iterator<Item = &'a [u8]>, C: Iterator<Item = i64>> Layout<B, C> {
    fn walk(&mut self, kind: &DataType) {
        let n_buffers = match kind {
            DataType::Null | DataType::RunEndEncoded(..) => 0,
            DataType::Struct(_) | DataType::FixedSizeList(..) => 1,
            DataType::Utf8
            | DataType::LargeUtf8
            | DataType::Binary
            | DataType::LargeBinary
            | DataType::ListView(_)
            | DataType::LargeListView(_) => 3,
            DataType::Union(_, mode) => {
                1 + usize::from(*mode == UnionMode::Dense)
                    + usize::from(self.version < MetadataVersion::V5)
            }
            DataType::Utf8View | DataType::BinaryView => {
                let views = self.buffers.nth(1).filter(|_| *kind == DataType::Utf8View);
                let text_bytes = sum_view_lengths(views.unwrap_or_default(), self.codec);
                self.view_bytes = self.view_bytes.saturating_add(text_bytes);
                self.variadic_counts.next().unwrap_or(0) as usize
            }
            _ => 2,
        };
        self.buffers.by_ref().take(n_buffers).for_each(drop);
        // The entries of a dictionary are in a message of their own.
        if !matches!(kind, DataType::Dictionary(..)) {
            children(kind)
                .into_iter()
                .for_each(|child| self.walk(child.data_type()));
        }
    }
}
