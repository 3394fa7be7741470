//! Reads the batches of an Arrow stream or file, message by message.

use std::collections::VecDeque;
use std::io::Read;

use arrow_array::RecordBatch;
use arrow_buffer::Buffer;
use arrow_ipc::Block;

use super::disk::{SpoolFile, spool_error};
use super::reader::{ReadOutcome, reserve};
use crate::error::Result;
use crate::files::ipc::{self, Decoder, SMALLER_BATCHES_ADVICE, not_arrow};
use crate::files::pandas::{self, RangeIndex};
use crate::runtime::Lease;

pub(super) const MAGIC: &[u8] = b"ARROW1";
/// The start of a message, except in the oldest streams.
pub(super) const CONTINUATION_MARKER: [u8; 4] = [0xff; 4];
/// Bytes after a file's footer: its length, and the magic.
const TRAILER_BYTES: u64 = 10;
/// The buffer of a part grows by this factor, from at most this size.
const GROWTH_FACTOR: usize = 4;
const INITIAL_BUFFER_BYTES: usize = 4 << 20;

/// Reader of messages.
pub(super) struct MessageReader {
    decoder: Decoder,
    /// The unread messages of a file; `None` for a stream.
    blocks: Option<VecDeque<Block>>,
    section: MessageSection,
    /// The bytes of `section` so far, and the metadata before a body.
    buffer: Vec<u8>,
    metadata: Vec<u8>,
    /// Covers the decoder, the message, and its batch until the next call.
    lease: Lease,
}

/// The part of a message that is being read.
#[derive(Clone, Copy, PartialEq, Eq)]
enum MessageSection {
    Start,
    Length,
    Metadata(usize),
    Body(usize),
    /// The stream has ended.
    End,
}

impl MessageReader {
    pub(super) fn for_stream(lease: Lease) -> Self {
        Self {
            decoder: Decoder::default(),
            blocks: None,
            section: MessageSection::Start,
            buffer: Vec::new(),
            metadata: Vec::new(),
            lease,
        }
    }

    /// Errors: `InvalidRequest`, `TooLarge`.
    pub(super) fn for_file(file: &mut SpoolFile, lease: Lease) -> Result<Self> {
        let end = file.bytes().saturating_sub(TRAILER_BYTES);
        let trailer = file.read(end, TRAILER_BYTES)?;
        let length = trailer.strip_suffix(MAGIC).and_then(<[u8]>::first_chunk);
        let length = ipc::metadata_length(*length.ok_or_else(|| not_arrow("no footer"))?)? as u64;
        let (decoder, blocks) =
            Decoder::from_footer(&file.read(end.saturating_sub(length), length)?)?;
        Ok(Self {
            decoder,
            blocks: Some(blocks.into()),
            ..Self::for_stream(lease)
        })
    }

    /// The index of pandas, if only the metadata of a file holds it. Errors: `InvalidRequest`.
    pub(super) fn range_index(&self, file: &mut SpoolFile) -> Result<Option<RangeIndex>> {
        let metadata = self.decoder.schema_entry(pandas::METADATA_KEY);
        let Some(index) = metadata.and_then(RangeIndex::parse) else {
            return Ok(None);
        };
        let (mut n_rows, mut unread_bytes) = (0_i64, file.bytes());
        for block in self.blocks.iter().flatten() {
            let length = ipc::metadata_length(block.metaDataLength().to_le_bytes())? as u64;
            // Blocks that overlap could have the file read any number of times.
            unread_bytes = (unread_bytes.checked_sub(length))
                .ok_or_else(|| not_arrow("its batches overlap"))?;
            let bytes = file.read(block.offset() as u64, length)?;
            let after_marker = bytes.strip_prefix(&CONTINUATION_MARKER).unwrap_or(&bytes);
            let message = ipc::message(after_marker.get(size_of::<u32>()..).unwrap_or_default())?;
            let batch = message.header_as_record_batch();
            n_rows = n_rows.saturating_add(batch.map_or(0, |batch| batch.length()));
        }
        Ok(index.fits(n_rows).then_some(index))
    }

    /// Like [`Self::next`], for a complete stream or file.
    pub(super) fn next_from_file(
        &mut self,
        file: &mut SpoolFile,
    ) -> Result<ReadOutcome<RecordBatch>> {
        let Some(blocks) = &self.blocks else {
            return self.next(&mut file.handle()?, true);
        };
        let Some(block) = blocks.front() else {
            return Ok(ReadOutcome::NeedInput);
        };
        if self.section == MessageSection::Start {
            file.seek(block.offset() as u64)?;
        }
        let next_batch = self.next(&mut file.handle()?, true)?;
        if matches!(next_batch, ReadOutcome::NeedInput) {
            return Err(not_arrow("a batch is missing"));
        }
        self.blocks.as_mut().and_then(VecDeque::pop_front);
        Ok(next_batch)
    }

    /// Decodes the next message; `is_eof` marks the end of input.
    ///
    /// Errors: `InvalidRequest`, `TooLarge`; `Unavailable` if memory is short, in which case the call can be repeated.
    pub(super) fn next(
        &mut self,
        input: &mut dyn Read,
        is_eof: bool,
    ) -> Result<ReadOutcome<RecordBatch>> {
        loop {
            let length = match self.section {
                MessageSection::Start | MessageSection::Length => CONTINUATION_MARKER.len(),
                MessageSection::Metadata(length) | MessageSection::Body(length) => length,
                MessageSection::End => 1,
            };
            if !self.fill_buffer(input, length)? {
                let is_between_messages =
                    matches!(self.section, MessageSection::Start | MessageSection::End)
                        && self.buffer.is_empty();
                if is_eof && !(is_between_messages && self.decoder.has_schema()) {
                    return Err(not_arrow("it ends within a message"));
                }
                return Ok(ReadOutcome::NeedInput);
            }
            self.section = match self.section {
                MessageSection::Start if self.buffer == CONTINUATION_MARKER => {
                    MessageSection::Length
                }
                MessageSection::Start | MessageSection::Length => {
                    match ipc::metadata_length(
                        self.buffer.first_chunk().copied().unwrap_or_default(),
                    )? {
                        0 => MessageSection::End,
                        length => MessageSection::Metadata(length),
                    }
                }
                MessageSection::Metadata(_) => {
                    self.metadata = std::mem::take(&mut self.buffer);
                    let length = u64::try_from(ipc::message(&self.metadata)?.bodyLength())
                        .map_err(not_arrow)?;
                    // A body that can never fit is refused before any of it is read.
                    if length > self.lease.capacity() {
                        self.reserve(length)?;
                    }
                    MessageSection::Body(length as usize)
                }
                MessageSection::Body(_) => return self.decode(),
                MessageSection::End => return Err(not_arrow("bytes follow the end of the stream")),
            };
            self.buffer.clear();
        }
    }

    /// Reads until the buffer has `length` bytes, and returns whether it has. Memory grows with the bytes that arrive.
    fn fill_buffer(&mut self, input: &mut dyn Read, length: usize) -> Result<bool> {
        while self.buffer.len() < length {
            let mut capacity = length;
            while capacity > INITIAL_BUFFER_BYTES && capacity / GROWTH_FACTOR > self.buffer.len() {
                capacity /= GROWTH_FACTOR;
            }
            self.reserve(capacity as u64)?;
            let missing_bytes = capacity - self.buffer.len();
            self.buffer.reserve_exact(missing_bytes);
            let n_read = input
                .take(missing_bytes as u64)
                .read_to_end(&mut self.buffer);
            if n_read.map_err(spool_error)? < missing_bytes {
                return Ok(false);
            }
        }
        Ok(true)
    }

    fn decode(&mut self) -> Result<ReadOutcome<RecordBatch>> {
        let decoding_bytes = self
            .decoder
            .measure(&ipc::message(&self.metadata)?, &self.buffer)?;
        let bytes = decoding_bytes.saturating_add(self.buffer.len() as u64);
        self.reserve(bytes)?;
        let (metadata, body) = (
            std::mem::take(&mut self.metadata),
            std::mem::take(&mut self.buffer),
        );
        self.section = MessageSection::Start;
        // An empty vector is not aligned for the types of columns.
        let body = if body.is_empty() {
            Buffer::default()
        } else {
            Buffer::from_vec(body)
        };
        let batch = self
            .decoder
            .decode(&ipc::message(&metadata)?, &body, decoding_bytes)?;
        Ok(batch.map_or(
            ReadOutcome::Busy(bytes + metadata.len() as u64),
            ReadOutcome::Ready,
        ))
    }

    fn reserve(&mut self, bytes: u64) -> Result<()> {
        let bytes = bytes.saturating_add(self.decoder.memory() + self.metadata.len() as u64);
        reserve(&mut self.lease, bytes, "a batch", SMALLER_BATCHES_ADVICE)
    }
}
