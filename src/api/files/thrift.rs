//! Walks Thrift's compact encoding, in which Parquet has its metadata, without allocating for it.
//!
//! The Parquet library reads the fields that it knows by their number and ignores their type. So a walk checks these types:
//! otherwise the two could read the same bytes differently.

/// Levels of structs and lists. Parquet's own have less than ten.
const DEPTH_MAX: usize = 16;

/// The type that a value must have.
#[derive(Debug, Clone, Copy)]
pub(super) enum Shape {
    Any,
    Bool,
    Byte,
    Int,
    Double,
    Binary,
    List(&'static Shape),
    /// The fields by number, from 1. Later ones may have any type.
    Struct(&'static [Shape]),
}

/// A value that a walk has passed.
#[derive(Debug, Clone, Copy)]
pub(super) enum Event {
    Int(i64),
    /// Bytes of this length.
    Binary(usize),
    StructEnd,
}

/// The unread rest of some bytes. Its methods return `None` for invalid or truncated input.
#[derive(Debug)]
pub(super) struct Cursor<'a>(pub(super) &'a [u8]);

impl<'a> Cursor<'a> {
    pub(super) fn take(&mut self, n_bytes: u64) -> Option<&'a [u8]> {
        self.0.split_off(..usize::try_from(n_bytes).ok()?)
    }

    pub(super) fn byte(&mut self) -> Option<u8> {
        self.0.split_off_first().copied()
    }

    pub(super) fn varint(&mut self) -> Option<u64> {
        let mut value = 0;
        for shift in (0..u64::BITS).step_by(7) {
            let byte = self.byte()?;
            value |= u64::from(byte & 0x7f) << shift;
            if byte < 0x80 {
                return Some(value);
            }
        }
        None
    }

    pub(super) fn zigzag(&mut self) -> Option<i64> {
        let value = self.varint()?;
        Some((value >> 1) as i64 ^ -((value & 1) as i64))
    }
}

/// Walks the struct at the start of `bytes`, and returns its length. `visit` gets each value with the field numbers that lead
/// to it.
pub(super) fn walk(bytes: &[u8], shape: Shape, visit: impl FnMut(&[i16], Event)) -> Option<usize> {
    let mut walk = Walk {
        unread_bytes: Cursor(bytes),
        path: Vec::new(),
        visit,
    };
    walk.value(STRUCT, shape, 0)?;
    Some(bytes.len() - walk.unread_bytes.0.len())
}

const TRUE: u8 = 1;
const FALSE: u8 = 2;
const BYTE: u8 = 3;
const I16: u8 = 4;
const I64: u8 = 6;
const DOUBLE: u8 = 7;
const BINARY: u8 = 8;
const LIST: u8 = 9;
const STRUCT: u8 = 12;

struct Walk<'a, V> {
    unread_bytes: Cursor<'a>,
    path: Vec<i16>,
    visit: V,
}

impl<V: FnMut(&[i16], Event)> Walk<'_, V> {
    fn value(&mut self, kind: u8, shape: Shape, depth: usize) -> Option<()> {
        let event = match (kind, shape) {
            _ if depth > DEPTH_MAX => return None,
            (TRUE | FALSE, Shape::Any | Shape::Bool) => return Some(()),
            (BYTE, Shape::Any | Shape::Byte) => return self.unread_bytes.take(1).map(drop),
            (DOUBLE, Shape::Any | Shape::Double) => return self.unread_bytes.take(8).map(drop),
            (LIST, Shape::Any) => return self.list(Shape::Any, depth),
            (LIST, Shape::List(item)) => return self.list(*item, depth),
            (I16..=I64, Shape::Any | Shape::Int) => Event::Int(self.unread_bytes.zigzag()?),
            (BINARY, Shape::Any | Shape::Binary) => {
                let length = self.unread_bytes.varint()?;
                Event::Binary(self.unread_bytes.take(length)?.len())
            }
            (STRUCT, Shape::Any) => self.fields(&[], depth)?,
            (STRUCT, Shape::Struct(fields)) => self.fields(fields, depth)?,
            _ => return None,
        };
        (self.visit)(&self.path, event);
        Some(())
    }

    fn list(&mut self, item: Shape, depth: usize) -> Option<()> {
        let header = self.unread_bytes.byte()?;
        let length = match header >> 4 {
            15 => self.unread_bytes.varint()?,
            length => u64::from(length),
        };
        match header & 15 {
            // Parquet has no lists of booleans here, and the library skips them wrongly.
            TRUE | FALSE if length > 0 => None,
            kind => (0..length).try_for_each(|_| self.value(kind, item, depth + 1)),
        }
    }

    fn fields(&mut self, shapes: &[Shape], depth: usize) -> Option<Event> {
        let mut field_id = 0_i16;
        loop {
            let header = self.unread_bytes.byte()?;
            if header & 15 == 0 {
                return Some(Event::StructEnd);
            }
            field_id = match header >> 4 {
                0 => i16::try_from(self.unread_bytes.zigzag()?).ok()?,
                step => field_id.checked_add(i16::from(step))?,
            };
            let shape = shapes.get((field_id as usize).wrapping_sub(1));
            self.path.push(field_id);
            self.value(header & 15, shape.copied().unwrap_or(Shape::Any), depth + 1)?;
            self.path.pop();
        }
    }
}
