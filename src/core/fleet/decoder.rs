//! Decodes the MessagePack that `rmp_serde::to_vec_named` writes.
//!
//! The decoder of `rmp_serde` compiles a match over all markers for every type and every set of field names, which would be a third of
//! this crate's machine code. This one expects the marker that the type was written with.

use rmp::Marker;
use serde::de::value::{BorrowedStrDeserializer, Error};
use serde::de::{
    DeserializeSeed, Deserializer, EnumAccess, Error as _, MapAccess, SeqAccess, VariantAccess,
    Visitor,
};
use serde::{Deserialize, forward_to_deserialize_any};

/// The deepest nesting of arrays, maps and variants, far above that of a filter.
const DEPTH_MAX: usize = 1_024;

type Result<T> = std::result::Result<T, Error>;

/// Decodes a value that fills `bytes`.
pub(super) fn decode<'de, T: Deserialize<'de>>(bytes: &'de [u8]) -> Result<T> {
    let mut decoder = Decoder { bytes, depth: 0 };
    let value = T::deserialize(&mut decoder)?;
    match decoder.bytes {
        [] => Ok(value),
        _ => Err(unexpected("the end of the message")),
    }
}

/// A scalar, or the length of a container.
enum Token<'de> {
    Nil,
    Bool(bool),
    Unsigned(u64),
    Signed(i64),
    F32(f32),
    F64(f64),
    Text(&'de str),
    Bytes(&'de [u8]),
    Array(usize),
    Map(usize),
}

struct Decoder<'de> {
    bytes: &'de [u8],
    depth: usize,
}

/// Does not say what was found, which may be part of a document.
#[cold]
fn unexpected(expected: &str) -> Error {
    Error::custom(format_args!("expected {expected}"))
}

impl<'de> Decoder<'de> {
    fn take(&mut self, n_bytes: usize) -> Result<&'de [u8]> {
        let bytes = self.bytes.split_off(..n_bytes);
        bytes.ok_or_else(|| unexpected("more bytes"))
    }

    fn chunk<const N: usize>(&mut self) -> Result<[u8; N]> {
        let mut chunk = [0; N];
        chunk.copy_from_slice(self.take(N)?);
        Ok(chunk)
    }

    /// Reads a length of `n_bytes`, which are at most four.
    fn length(&mut self, n_bytes: usize) -> Result<usize> {
        let bytes = self.take(n_bytes)?.iter();
        Ok(bytes.fold(0, |length, byte| length << 8 | usize::from(*byte)))
    }

    fn sized(&mut self, length_bytes: usize) -> Result<&'de [u8]> {
        let length = self.length(length_bytes)?;
        self.take(length)
    }

    #[inline(never)]
    fn token(&mut self) -> Result<Token<'de>> {
        let text = |bytes| str::from_utf8(bytes).map_err(|_| unexpected("UTF-8"));
        let [marker] = self.chunk()?;
        Ok(match Marker::from_u8(marker) {
            Marker::Null => Token::Nil,
            Marker::False => Token::Bool(false),
            Marker::True => Token::Bool(true),
            Marker::FixPos(number) => Token::Unsigned(number.into()),
            Marker::U8 => Token::Unsigned(u8::from_be_bytes(self.chunk()?).into()),
            Marker::U16 => Token::Unsigned(u16::from_be_bytes(self.chunk()?).into()),
            Marker::U32 => Token::Unsigned(u32::from_be_bytes(self.chunk()?).into()),
            Marker::U64 => Token::Unsigned(u64::from_be_bytes(self.chunk()?)),
            Marker::FixNeg(number) => Token::Signed(number.into()),
            Marker::I8 => Token::Signed(i8::from_be_bytes(self.chunk()?).into()),
            Marker::I16 => Token::Signed(i16::from_be_bytes(self.chunk()?).into()),
            Marker::I32 => Token::Signed(i32::from_be_bytes(self.chunk()?).into()),
            Marker::I64 => Token::Signed(i64::from_be_bytes(self.chunk()?)),
            Marker::F32 => Token::F32(f32::from_be_bytes(self.chunk()?)),
            Marker::F64 => Token::F64(f64::from_be_bytes(self.chunk()?)),
            Marker::FixStr(length) => Token::Text(text(self.take(length.into())?)?),
            Marker::Str8 => Token::Text(text(self.sized(1)?)?),
            Marker::Str16 => Token::Text(text(self.sized(2)?)?),
            Marker::Str32 => Token::Text(text(self.sized(4)?)?),
            Marker::Bin8 => Token::Bytes(self.sized(1)?),
            Marker::Bin16 => Token::Bytes(self.sized(2)?),
            Marker::Bin32 => Token::Bytes(self.sized(4)?),
            Marker::FixArray(length) => Token::Array(length.into()),
            Marker::Array16 => Token::Array(self.length(2)?),
            Marker::Array32 => Token::Array(self.length(4)?),
            Marker::FixMap(length) => Token::Map(length.into()),
            Marker::Map16 => Token::Map(self.length(2)?),
            Marker::Map32 => Token::Map(self.length(4)?),
            _ => return Err(unexpected("a value that is no extension")),
        })
    }

    #[inline(never)]
    fn name(&mut self) -> Result<&'de str> {
        match self.token()? {
            Token::Text(name) => Ok(name),
            _ => Err(unexpected("a name")),
        }
    }

    fn wide_integer(&mut self) -> Result<[u8; 16]> {
        match self.token()? {
            Token::Bytes(bytes) => bytes.try_into().map_err(|_| unexpected("16 bytes")),
            _ => Err(unexpected("a 128-bit integer")),
        }
    }

    fn enter(&mut self, n_left: usize) -> Result<Container<'_, 'de>> {
        self.depth += 1;
        if self.depth > DEPTH_MAX {
            return Err(unexpected("less nesting"));
        }
        Ok(Container {
            decoder: self,
            n_left,
        })
    }

    #[inline(never)]
    fn array(&mut self) -> Result<Container<'_, 'de>> {
        match self.token()? {
            Token::Array(length) => self.enter(length),
            _ => Err(unexpected("an array")),
        }
    }

    #[inline(never)]
    fn map(&mut self) -> Result<Container<'_, 'de>> {
        match self.token()? {
            Token::Map(length) => self.enter(length),
            _ => Err(unexpected("a map")),
        }
    }

    /// Reads a variant's name, and enters its content: one value, or none.
    #[inline(never)]
    fn variant(&mut self) -> Result<(&'de str, Container<'_, 'de>)> {
        match self.token()? {
            Token::Text(name) => Ok((name, self.enter(0)?)),
            Token::Map(1) => Ok((self.name()?, self.enter(1)?)),
            _ => Err(unexpected("a variant")),
        }
    }
}

/// The unread elements of an array, entries of a map, or content of a variant.
struct Container<'a, 'de> {
    decoder: &'a mut Decoder<'de>,
    n_left: usize,
}

impl<'de> Container<'_, 'de> {
    fn next(&mut self) -> Option<&mut Decoder<'de>> {
        self.n_left = self.n_left.checked_sub(1)?;
        Some(self.decoder)
    }

    fn content(&mut self) -> Result<&mut Decoder<'de>> {
        self.next()
            .ok_or_else(|| unexpected("a variant with content"))
    }

    /// Lets a visitor read it, which must leave nothing.
    fn read<T>(mut self, visit: impl FnOnce(&mut Self) -> Result<T>) -> Result<T> {
        let value = visit(&mut self)?;
        self.decoder.depth -= 1;
        match self.n_left {
            0 => Ok(value),
            _ => Err(unexpected("fewer elements")),
        }
    }
}

impl<'de> Deserializer<'de> for &mut Decoder<'de> {
    type Error = Error;

    forward_to_deserialize_any! {
        bool i8 i16 i32 i64 u8 u16 u32 u64 f64 char str string bytes byte_buf unit ignored_any
    }

    fn is_human_readable(&self) -> bool {
        false
    }

    fn deserialize_any<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value> {
        match self.token()? {
            Token::Nil => visitor.visit_unit(),
            Token::Bool(value) => visitor.visit_bool(value),
            Token::Unsigned(value) => visitor.visit_u64(value),
            Token::Signed(value) => visitor.visit_i64(value),
            Token::F32(value) => visitor.visit_f32(value),
            Token::F64(value) => visitor.visit_f64(value),
            Token::Text(value) => visitor.visit_borrowed_str(value),
            Token::Bytes(value) => visitor.visit_borrowed_bytes(value),
            Token::Array(length) => self.enter(length)?.read(|array| visitor.visit_seq(array)),
            Token::Map(length) => self.enter(length)?.read(|map| visitor.visit_map(map)),
        }
    }

    /// Vectors are most of the bytes of a call.
    #[inline]
    fn deserialize_f32<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value> {
        match self.bytes.split_first_chunk::<5>() {
            Some(([marker, bytes @ ..], rest)) if *marker == Marker::F32.to_u8() => {
                self.bytes = rest;
                visitor.visit_f32(f32::from_be_bytes(*bytes))
            }
            _ => self.deserialize_any(visitor),
        }
    }

    fn deserialize_i128<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value> {
        visitor.visit_i128(i128::from_be_bytes(self.wide_integer()?))
    }

    fn deserialize_u128<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value> {
        visitor.visit_u128(u128::from_be_bytes(self.wide_integer()?))
    }

    fn deserialize_identifier<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value> {
        visitor.visit_borrowed_str(self.name()?)
    }

    fn deserialize_option<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value> {
        match self.bytes.strip_prefix(&[Marker::Null.to_u8()]) {
            Some(rest) => {
                self.bytes = rest;
                visitor.visit_none()
            }
            None => visitor.visit_some(self),
        }
    }

    fn deserialize_unit_struct<V: Visitor<'de>>(self, _: &str, visitor: V) -> Result<V::Value> {
        self.array()?.read(|_| visitor.visit_unit())
    }

    fn deserialize_newtype_struct<V: Visitor<'de>>(self, _: &str, visitor: V) -> Result<V::Value> {
        visitor.visit_newtype_struct(self)
    }

    fn deserialize_seq<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value> {
        self.array()?.read(|array| visitor.visit_seq(array))
    }

    fn deserialize_tuple<V: Visitor<'de>>(self, _: usize, visitor: V) -> Result<V::Value> {
        self.deserialize_seq(visitor)
    }

    fn deserialize_tuple_struct<V: Visitor<'de>>(
        self,
        _: &str,
        _: usize,
        visitor: V,
    ) -> Result<V::Value> {
        self.deserialize_seq(visitor)
    }

    fn deserialize_map<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value> {
        self.map()?.read(|map| visitor.visit_map(map))
    }

    fn deserialize_struct<V: Visitor<'de>>(
        self,
        _: &str,
        _: &[&str],
        visitor: V,
    ) -> Result<V::Value> {
        self.deserialize_map(visitor)
    }

    fn deserialize_enum<V: Visitor<'de>>(
        self,
        _: &str,
        _: &[&str],
        visitor: V,
    ) -> Result<V::Value> {
        let (name, content) = self.variant()?;
        content.read(|content| visitor.visit_enum(Variant { name, content }))
    }
}

impl<'de> SeqAccess<'de> for Container<'_, 'de> {
    type Error = Error;

    fn next_element_seed<S: DeserializeSeed<'de>>(&mut self, seed: S) -> Result<Option<S::Value>> {
        match self.next() {
            Some(decoder) => Ok(Some(seed.deserialize(decoder)?)),
            None => Ok(None),
        }
    }

    fn size_hint(&self) -> Option<usize> {
        Some(self.n_left.min(self.decoder.bytes.len()))
    }
}

impl<'de> MapAccess<'de> for Container<'_, 'de> {
    type Error = Error;

    fn next_key_seed<S: DeserializeSeed<'de>>(&mut self, seed: S) -> Result<Option<S::Value>> {
        self.next_element_seed(seed)
    }

    fn next_value_seed<S: DeserializeSeed<'de>>(&mut self, seed: S) -> Result<S::Value> {
        seed.deserialize(&mut *self.decoder)
    }
}

struct Variant<'b, 'a, 'de> {
    name: &'de str,
    content: &'b mut Container<'a, 'de>,
}

impl<'de> EnumAccess<'de> for Variant<'_, '_, 'de> {
    type Error = Error;
    type Variant = Self;

    fn variant_seed<S: DeserializeSeed<'de>>(self, seed: S) -> Result<(S::Value, Self)> {
        let name = BorrowedStrDeserializer::new(self.name);
        Ok((seed.deserialize(name)?, self))
    }
}

impl<'de> VariantAccess<'de> for Variant<'_, '_, 'de> {
    type Error = Error;

    fn unit_variant(self) -> Result<()> {
        Ok(())
    }

    fn newtype_variant_seed<S: DeserializeSeed<'de>>(self, seed: S) -> Result<S::Value> {
        seed.deserialize(self.content.content()?)
    }

    fn tuple_variant<V: Visitor<'de>>(self, _: usize, visitor: V) -> Result<V::Value> {
        self.content.content()?.deserialize_seq(visitor)
    }

    fn struct_variant<V: Visitor<'de>>(self, _: &[&str], visitor: V) -> Result<V::Value> {
        self.content.content()?.deserialize_map(visitor)
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeMap;

    use proptest::prelude::*;
    use serde::Serialize;
    use serde::de::IgnoredAny;
    use serde_json::{Value, json};
    use uuid::Uuid;

    use super::*;

    #[derive(Debug, PartialEq, Serialize, Deserialize)]
    struct Unit;

    #[derive(Debug, PartialEq, Serialize, Deserialize)]
    struct Newtype(Option<u16>);

    #[derive(Debug, PartialEq, Serialize, Deserialize)]
    struct Pair(char, ());

    /// Every form of Serde's data model.
    #[derive(Debug, PartialEq, Serialize, Deserialize)]
    enum Form {
        Empty,
        Integers(u64, i64, u128, i128),
        Floats(f32, f64),
        Structs(Unit, Newtype, Pair),
        Fields { is_set: bool, id: Uuid, json: Value },
        Text(String),
        List(Vec<Form>),
        Map(BTreeMap<u32, [u8; 2]>),
    }

    fn encode(value: &impl Serialize) -> Vec<u8> {
        rmp_serde::to_vec_named(value).expect("an encoding")
    }

    fn forms(length: usize, number: i64) -> Form {
        let (unsigned, wide) = (number as u64, i128::from(number) << 40);
        Form::List(vec![
            Form::Empty,
            Form::Integers(unsigned, number, wide as u128, wide),
            Form::Floats(number as f32 / 3.0, f64::NEG_INFINITY),
            Form::Structs(Unit, Newtype(number.try_into().ok()), Pair('é', ())),
            Form::Fields {
                is_set: number < 0,
                id: Uuid::from_u128(wide as u128),
                json: json!({"a": [number, unsigned, 0.1, null, true, "b"]}),
            },
            Form::Text("a".repeat(length)),
            Form::List((0..length).map(|_| Form::Empty).collect()),
            Form::Map((0..length as u32).map(|key| (key, [1, 200])).collect()),
        ])
    }

    #[test]
    fn every_form_is_decoded_at_every_width_of_lengths_and_numbers() {
        let lengths = [0, 15, 16, 31, 32, 255, 256, 65_535, 65_536].map(|length| forms(length, 0));
        let powers = (0..63).map(|bits| 1_i64 << bits);
        let numbers = powers.flat_map(|power| [power - 1, power, -power, -power - 1]);
        for form in numbers.map(|number| forms(1, number)).chain(lengths) {
            assert_eq!(decode::<Form>(&encode(&form)).expect("a value"), form);
        }
    }

    #[test]
    fn truncated_or_extended_message_is_refused() {
        let bytes = encode(&forms(20, -70_000));
        for length in 0..bytes.len() {
            assert!(decode::<Form>(&bytes[..length]).is_err(), "{length}");
        }
        assert!(decode::<Form>(&[&bytes[..], &[0]].concat()).is_err());
    }

    #[test]
    fn message_of_another_shape_is_refused() {
        for value in [
            json!("Unknown"),
            json!("Text"),
            json!({"Empty": 1}),
            json!({"Floats": [1.0]}),
            json!({"Floats": [1.0, 2.0, 3.0]}),
            json!({"Text": "a", "Empty": null}),
            json!({"Map": {"a": [1, 2]}}),
        ] {
            assert!(decode::<Form>(&encode(&value)).is_err(), "{value}");
        }
    }

    #[test]
    fn endless_nesting_is_refused() {
        let error = decode::<IgnoredAny>(&[Marker::FixArray(1).to_u8(); 100_000]);
        assert_eq!(error.expect_err("an error"), unexpected("less nesting"));
    }

    proptest! {
        #[test]
        fn changed_message_is_refused_or_read_as_by_the_library(position: prop::sample::Index, byte: u8) {
            let mut bytes = encode(&forms(3, 300));
            *position.get_mut(&mut bytes) = byte;
            if let Ok(form) = decode::<Form>(&bytes) {
                let expected: Form = rmp_serde::from_slice(&bytes).expect("a value");
                prop_assert_eq!(encode(&form), encode(&expected));
            }
        }
    }
}
