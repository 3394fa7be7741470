//! Documents as NDJSON. The text may be six times as long as the message, so it is charged as it grows.

use std::collections::BTreeMap;
use std::io::Write;

use elacsym_api::wire::vecstore::VECTOR;
use serde::ser::{Error as _, Serialize, Serializer};

use crate::error::{Error, Result};
use crate::grpc::json::{finite, required};
use crate::grpc::proto::v1::value::Kind;
use crate::grpc::proto::v1::{Document, Value, id};
use crate::runtime::Meter;
use crate::runtime::meter::MeteredBuffer;

/// Writes a line for each document. Errors: `InvalidRequest`; those of the meter.
pub(super) fn json_lines(documents: Vec<Document>, meter: &Meter) -> Result<Vec<u8>> {
    MeteredBuffer::fill(meter, 0, |text| {
        for document in documents {
            serde_json::to_writer(&mut *text, &ObjectText(&fields(document)?))
                .and_then(|()| text.write_all(b"\n").map_err(serde_json::Error::io))
                .map_err(|error| Error::invalid(error.to_string()))?;
        }
        Ok(())
    })
}

/// The attributes of a document, with its id and its vector.
fn fields(document: Document) -> Result<BTreeMap<String, Value>> {
    let mut fields = document.attributes;
    let id = document.id.map(|id| required(id.kind, "id")).transpose()?;
    let id = id.map(|id| match id {
        id::Kind::Number(number) => ("id", Kind::UintValue(number)),
        id::Kind::Text(text) => ("id", Kind::StringValue(text)),
    });
    let vector = (!document.vector.is_empty()).then(|| {
        let bytes = document.vector.into_iter().flat_map(f32::to_le_bytes);
        (VECTOR, Kind::BytesValue(bytes.collect()))
    });
    for (name, kind) in id.into_iter().chain(vector) {
        if fields.insert(name.to_owned(), kind.into()).is_some() {
            return Err(Error::invalid(format!(
                "`{name}` is both a field of a document and one of its `attributes`"
            )));
        }
    }
    Ok(fields)
}

struct ObjectText<'a>(&'a BTreeMap<String, Value>);
struct ValueText<'a>(&'a Value);
struct NumberText(f64);

impl Serialize for ObjectText<'_> {
    fn serialize<S: Serializer>(&self, writer: S) -> std::result::Result<S::Ok, S::Error> {
        writer.collect_map(self.0.iter().map(|(name, value)| (name, ValueText(value))))
    }
}

impl Serialize for ValueText<'_> {
    fn serialize<S: Serializer>(&self, writer: S) -> std::result::Result<S::Ok, S::Error> {
        match &self.0.kind {
            None => writer.serialize_unit(),
            Some(Kind::BoolValue(flag)) => flag.serialize(writer),
            Some(Kind::IntValue(number)) => number.serialize(writer),
            Some(Kind::UintValue(number)) => number.serialize(writer),
            Some(Kind::FloatValue(number)) => NumberText(*number).serialize(writer),
            Some(Kind::StringValue(text)) => text.serialize(writer),
            Some(Kind::BytesValue(bytes)) => {
                (base64_simd::STANDARD.encode_to_string(bytes)).serialize(writer)
            }
            Some(Kind::VectorValue(vector)) => {
                let numbers = vector.values.iter();
                writer.collect_seq(numbers.map(|number| NumberText((*number).into())))
            }
            Some(Kind::ListValue(list)) => writer.collect_seq(list.values.iter().map(ValueText)),
            Some(Kind::ObjectValue(object)) => ObjectText(&object.fields).serialize(writer),
        }
    }
}

impl Serialize for NumberText {
    fn serialize<S: Serializer>(&self, writer: S) -> std::result::Result<S::Ok, S::Error> {
        let number = finite(self.0).map_err(|error| S::Error::custom(error.message()))?;
        number.serialize(writer)
    }
}
