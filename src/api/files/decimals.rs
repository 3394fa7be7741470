//! Decimal numbers of Arrow and Parquet, as the value that keeps most of their digits.

use crate::types::ScalarType;
use crate::types::document::RawValue;

/// The number `digits` x 10^-`scale`, where `digits` is an integer of any length.
#[derive(Debug, Clone, Copy)]
pub(super) struct Decimal<'a> {
    pub(super) digits: &'a str,
    pub(super) scale: i8,
}

impl Decimal<'_> {
    /// The type of a column of this scale, unless another is declared.
    pub(super) fn default_type(scale: i8) -> ScalarType {
        if scale > 0 {
            ScalarType::Float
        } else {
            ScalarType::Int
        }
    }

    /// The value for an attribute of type `kind`, and whether it is exact. `None` if an integer does not fit that type.
    pub(super) fn to_value(self, kind: ScalarType) -> Option<(RawValue, bool)> {
        let text = self.to_text();
        match kind {
            ScalarType::String => Some((RawValue::String(text.into()), true)),
            ScalarType::Int | ScalarType::Uint if self.scale <= 0 => {
                let signed = text.parse().ok().map(RawValue::Int);
                let unsigned = text.parse().ok().filter(|_| kind == ScalarType::Uint);
                Some((signed.or(unsigned.map(RawValue::Uint))?, true))
            }
            _ => {
                let float: f64 = text.parse().ok()?;
                // A float keeps a decimal if that is how it prints.
                let printed = float.to_string();
                let is_exact = significant_digits(&printed).eq(significant_digits(&text));
                Some((RawValue::Float(float), is_exact))
            }
        }
    }

    pub(super) fn to_text(self) -> String {
        let (sign, digits) = self
            .digits
            .split_at(usize::from(self.digits.starts_with('-')));
        let n_places = usize::from(self.scale.unsigned_abs());
        if self.scale <= 0 {
            let n_zeros = if digits == "0" { 0 } else { n_places };
            return format!("{sign}{digits}{}", "0".repeat(n_zeros));
        }
        let padded = format!("{digits:0>width$}", width = n_places + 1);
        let (whole, fraction) = padded.split_at(padded.len() - n_places);
        format!("{sign}{whole}.{fraction}")
    }
}

fn significant_digits(text: &str) -> impl Iterator<Item = u8> {
    let trimmed = text.trim_matches(['-', '0', '.']);
    trimmed.bytes().filter(u8::is_ascii_digit)
}

#[cfg(test)]
mod tests {
    use RawValue::{Float, Int, Uint};

    use super::*;

    fn read(digits: &str, scale: i8, kind: Option<ScalarType>) -> Option<(RawValue, bool)> {
        Decimal { digits, scale }.to_value(kind.unwrap_or(Decimal::default_type(scale)))
    }

    #[test]
    fn every_price_of_any_scale_is_the_float_that_prints_as_it() {
        for cents in (-70_000_i128..70_000).step_by(37) {
            for scale in [2, 9, 18, 30] {
                let digits = (cents * 10_i128.pow(scale - 2)).to_string();
                let expected = (Float(cents as f64 / 100.0), true);
                assert_eq!(read(&digits, scale as i8, None), Some(expected));
            }
        }
    }

    #[test]
    fn decimal_keeps_its_digits_or_says_that_it_cannot() {
        let (large, unsigned) = ("1234567890123456789", "11898508762506083287");
        let text = |text: &str| Some((RawValue::String(text.into()), true));
        for (found, expected) in [
            (read(large, 0, None), Some((Int(1234567890123456789), true))),
            (read("-12", -3, None), Some((Int(-12_000), true))),
            (read("0", -3, None), Some((Int(0), true))),
            (read(unsigned, 0, None), None),
            (
                read(unsigned, 0, Some(ScalarType::Uint)),
                Some((Uint(11898508762506083287), true)),
            ),
            (
                read(large, 2, None),
                Some((Float(1.2345678901234568e16), false)),
            ),
            (
                read(large, 2, Some(ScalarType::String)),
                text("12345678901234567.89"),
            ),
            (read("-50", 4, Some(ScalarType::String)), text("-0.0050")),
        ] {
            assert_eq!(found, expected);
        }
    }
}
