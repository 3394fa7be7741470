//! Order-preserving encodings of numbers as `u64`.

/// Encodes a signed integer by flipping its sign bit.
pub fn of_int(value: i64) -> u64 {
    value.cast_unsigned() ^ (1 << 63)
}

/// Decodes a signed integer.
pub fn to_int(bits: u64) -> i64 {
    (bits ^ (1 << 63)).cast_signed()
}

/// Encodes a non-NaN float: flips the sign bit if positive, all bits if negative. `-0.0` encodes as `0.0`.
pub fn of_float(value: f64) -> u64 {
    let bits = (value + 0.0).to_bits();
    let is_negative = bits >> 63 == 1;
    if is_negative { !bits } else { bits ^ (1 << 63) }
}

/// Decodes a float; NaN for bits outside the encoded range.
pub fn to_float(bits: u64) -> f64 {
    let is_negative = bits >> 63 == 0;
    f64::from_bits(if is_negative { !bits } else { bits ^ (1 << 63) })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn order_bits_preserve_numeric_order_and_round_trip() {
        let ints = [i64::MIN, -2, -1, 0, 1, i64::MAX];
        let floats = [
            f64::NEG_INFINITY,
            f64::MIN,
            -1.5,
            -f64::MIN_POSITIVE,
            -5e-324,
            0.0,
            5e-324,
            1.0,
            f64::MAX,
            f64::INFINITY,
        ];
        assert!(ints.map(of_int).is_sorted_by(|a, b| a < b));
        assert!(floats.map(of_float).is_sorted_by(|a, b| a < b));
        assert_eq!(ints.map(|value| to_int(of_int(value))), ints);
        assert_eq!(floats.map(|value| to_float(of_float(value))), floats);
        assert_eq!(of_float(-0.0), of_float(0.0));
    }
}
