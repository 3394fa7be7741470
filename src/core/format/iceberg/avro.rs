//! The part of Avro that writing manifests takes: its binary encoding, and a container without compression.

use serde_json::{Value, json};

const MAGIC: &[u8] = b"Obj\x01";
/// Any sixteen bytes may end a block. Constant ones keep the output deterministic.
const SYNC_MARKER: &[u8; 16] = b"elacsym-iceberg\0";

/// An encoder of records, field by field in the order of their schema.
#[derive(Debug, Default)]
pub(super) struct Encoder(Vec<u8>);

impl Encoder {
    /// Appends an `int` or a `long`, as a zigzag varint.
    pub(super) fn long(&mut self, value: i64) -> &mut Self {
        let mut rest = ((value << 1) ^ (value >> 63)).cast_unsigned();
        while rest >= 0x80 {
            self.0.push(rest as u8 | 0x80);
            rest >>= 7;
        }
        self.0.push(rest as u8);
        self
    }

    /// Appends a count, size or position, all of which are far below 2^63.
    pub(super) fn count(&mut self, value: u64) -> &mut Self {
        self.long(value.cast_signed())
    }

    /// Appends `bytes` or a `string`.
    pub(super) fn bytes(&mut self, bytes: impl AsRef<[u8]>) -> &mut Self {
        self.count(bytes.as_ref().len() as u64);
        self.0.extend_from_slice(bytes.as_ref());
        self
    }

    /// Appends the null of an [`optional`] field.
    pub(super) fn none(&mut self) -> &mut Self {
        self.long(0)
    }

    /// Announces the value of an [`optional`] field.
    pub(super) fn some(&mut self) -> &mut Self {
        self.long(1)
    }

    /// Appends an array or a map.
    pub(super) fn items<T>(&mut self, items: &[T], encode: impl Fn(&mut Self, &T)) -> &mut Self {
        if !items.is_empty() {
            self.count(items.len() as u64);
            items.iter().for_each(|item| encode(self, item));
        }
        self.long(0)
    }

    /// Wraps the `n_records` encoded records in a container file.
    pub(super) fn into_file(
        self,
        n_records: usize,
        schema: &Value,
        metadata: &[(&str, String)],
    ) -> Vec<u8> {
        let own_metadata = [
            ("avro.schema", schema.to_string()),
            ("avro.codec", "null".to_owned()),
        ];
        let mut file = Self(MAGIC.to_vec());
        file.items(
            &[&own_metadata, metadata].concat(),
            |file, (name, value)| {
                file.bytes(name).bytes(value);
            },
        );
        file.0.extend_from_slice(SYNC_MARKER);
        if n_records > 0 {
            file.count(n_records as u64).bytes(self.0);
            file.0.extend_from_slice(SYNC_MARKER);
        }
        file.0
    }
}

/// The schema of a record.
pub(super) fn record(name: &str, fields: &[Value]) -> Value {
    json!({"type": "record", "name": name, "fields": fields})
}

/// The schema of a field with its Iceberg id.
pub(super) fn required(id: u32, name: &str, kind: impl Into<Value>) -> Value {
    json!({"name": name, "type": kind.into(), "field-id": id})
}

/// Like [`required`], for a field that may be null.
pub(super) fn optional(id: u32, name: &str, kind: impl Into<Value>) -> Value {
    json!({"name": name, "type": ["null", kind.into()], "default": null, "field-id": id})
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn integers_are_encoded_as_in_the_avro_specification() {
        let mut encoder = Encoder::default();
        encoder
            .long(0)
            .long(-1)
            .long(1)
            .long(-64)
            .long(64)
            .bytes("foo");
        assert_eq!(encoder.0, b"\x00\x01\x02\x7f\x80\x01\x06foo");
        let mut encoder = Encoder::default();
        encoder.long(i64::MIN);
        assert_eq!(encoder.0, b"\xff\xff\xff\xff\xff\xff\xff\xff\xff\x01");
    }
}
