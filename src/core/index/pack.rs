//! Bit-packing of 1,024 integers, interleaved in lanes so that the compiler can vectorize it.
//!
//! Widths up to 32 bits use 32 lanes of u32, where value i x 32 + lane is the i-th of its lane; wider ones use 16 lanes of u64.
//! Word k of all lanes is contiguous and little-endian; each lane fills its words from the lowest bit.
#![allow(
    clippy::indexing_slicing,
    reason = "arrays of fixed sizes; bytes are cut into them first"
)]

/// Values per block.
pub(super) const BLOCK_VALUES: usize = 1_024;
/// Bytes of one word of all lanes.
const LINE_BYTES: usize = 128;
/// Maximum bit width for u32 lanes.
const U32_LANE_BITS_MAX: u32 = 32;

type Line = [u8; LINE_BYTES];

/// The bit width of `number`.
pub(super) fn bit_width(number: u64) -> u32 {
    64 - number.leading_zeros()
}

/// The size of a packed block.
pub(super) fn packed_bytes(width: u32) -> usize {
    width as usize * LINE_BYTES
}

/// Appends a block. Every value must fit in `width` bits, at most 64.
pub(super) fn pack(numbers: &[u64; BLOCK_VALUES], width: u32, out: &mut Vec<u8>) {
    let start = out.len();
    out.resize(start + packed_bytes(width), 0);
    let bytes = &mut out[start..];
    let (lanes, word_bits) = lane_layout(width);
    let word_bytes = word_bits as usize / 8;
    for (position, number) in numbers.iter().enumerate() {
        let (lane_position, lane) = (position / lanes, position % lanes);
        let bit = lane_position as u32 * width;
        // A value spans one or two words.
        let shifted_value = u128::from(*number) << (bit % word_bits);
        let words = shifted_value.to_le_bytes();
        let first_line = (bit / word_bits) as usize;
        for (line_offset, word) in words.chunks(word_bytes).take(2).enumerate() {
            let offset = ((first_line + line_offset) * lanes + lane) * word_bytes;
            for (target, source) in bytes.iter_mut().skip(offset).zip(word) {
                *target |= source;
            }
        }
    }
}

fn lane_layout(width: u32) -> (usize, u32) {
    if width <= U32_LANE_BITS_MAX {
        (32, 32)
    } else {
        (16, 64)
    }
}

/// Unpacks a block at most 32 bits wide; `None` if it is malformed.
pub(super) fn unpack_narrow(bytes: &[u8], width: u32, out: &mut [u32; BLOCK_VALUES]) -> Option<()> {
    if width == 0 || width > U32_LANE_BITS_MAX {
        out.fill(0);
        return (width == 0).then_some(());
    }
    let lines = lines(bytes, width)?;
    let mask = u32::MAX >> (32 - width);
    let word = |line: &Line, lane: usize| {
        let offset = lane * 4;
        u32::from_le_bytes([
            line[offset],
            line[offset + 1],
            line[offset + 2],
            line[offset + 3],
        ])
    };
    for (lane_position, numbers) in out.as_chunks_mut::<32>().0.iter_mut().enumerate() {
        let bit = lane_position as u32 * width;
        let (offset, shift) = ((bit / 32) as usize, bit % 32);
        let low = &lines[offset];
        if shift + width > 32 {
            let high = &lines[offset + 1];
            for (lane, number) in numbers.iter_mut().enumerate() {
                let joined_bits = (word(low, lane) >> shift) | (word(high, lane) << (32 - shift));
                *number = joined_bits & mask;
            }
        } else {
            for (lane, number) in numbers.iter_mut().enumerate() {
                *number = (word(low, lane) >> shift) & mask;
            }
        }
    }
    Some(())
}

/// Unpacks a block of any width; `None` if it is malformed.
pub(super) fn unpack(bytes: &[u8], width: u32, out: &mut [u64; BLOCK_VALUES]) -> Option<()> {
    if width <= U32_LANE_BITS_MAX {
        let mut narrow_values = [0; BLOCK_VALUES];
        unpack_narrow(bytes, width, &mut narrow_values)?;
        for (number, value) in out.iter_mut().zip(&narrow_values) {
            *number = u64::from(*value);
        }
        return Some(());
    }
    let lines = lines(bytes, width)?;
    let mask = u64::MAX >> (64 - width);
    for (lane_position, numbers) in out.as_chunks_mut::<16>().0.iter_mut().enumerate() {
        let bit = lane_position as u32 * width;
        let (line_index, shift) = ((bit / 64) as usize, bit % 64);
        let low = &lines[line_index];
        if shift + width > 64 {
            let high = &lines[line_index + 1];
            for (lane, number) in numbers.iter_mut().enumerate() {
                let joined_bits =
                    (wide_word(low, lane) >> shift) | (wide_word(high, lane) << (64 - shift));
                *number = joined_bits & mask;
            }
        } else {
            for (lane, number) in numbers.iter_mut().enumerate() {
                *number = (wide_word(low, lane) >> shift) & mask;
            }
        }
    }
    Some(())
}

/// Unpacks one value; `None` if the block is malformed or `position` is out of range.
pub(super) fn unpack_one(bytes: &[u8], width: u32, position: usize) -> Option<u64> {
    if width == 0 || position >= BLOCK_VALUES {
        return (position < BLOCK_VALUES).then_some(0);
    }
    let lines = lines(bytes, width)?;
    let (lanes, word_bits) = lane_layout(width);
    let (lane_position, lane) = (position / lanes, position % lanes);
    let bit = lane_position as u32 * width;
    let (line, shift) = ((bit / word_bits) as usize, bit % word_bits);
    let word = |line: &Line| match word_bits {
        32 => {
            let position = lane * 4;
            u64::from(u32::from_le_bytes([
                line[position],
                line[position + 1],
                line[position + 2],
                line[position + 3],
            ]))
        }
        _ => wide_word(line, lane),
    };
    let mut joined_bits = u128::from(word(&lines[line]));
    if shift + width > word_bits {
        joined_bits |= u128::from(word(&lines[line + 1])) << word_bits;
    }
    let mask = u64::MAX >> (64 - width);
    Some((joined_bits >> shift) as u64 & mask)
}

fn wide_word(line: &Line, lane: usize) -> u64 {
    let (words, _) = line.as_chunks::<8>();
    u64::from_le_bytes(words[lane])
}

fn lines(bytes: &[u8], width: u32) -> Option<&[Line]> {
    let (lines, rest) = bytes.as_chunks::<LINE_BYTES>();
    let is_complete = width <= 64 && rest.is_empty() && lines.len() == width as usize;
    is_complete.then_some(lines)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn bit_packing_round_trips_at_every_width() {
        for width in 0..=64_u32 {
            let most = u64::MAX.checked_shr(64 - width).unwrap_or(0);
            let mut numbers = [0; BLOCK_VALUES];
            for (position, number) in numbers.iter_mut().enumerate() {
                *number = (position as u64).wrapping_mul(0x9e37_79b9_7f4a_7c15) & most;
            }
            numbers[7] = most;
            let mut bytes = Vec::new();
            pack(&numbers, width, &mut bytes);
            assert_eq!(bytes.len(), packed_bytes(width));
            let mut found = [1; BLOCK_VALUES];
            unpack(&bytes, width, &mut found).expect("a block");
            assert_eq!(found, numbers, "{width}");
            for position in [0, 1, 31, 32, 500, BLOCK_VALUES - 1] {
                assert_eq!(
                    unpack_one(&bytes, width, position),
                    Some(numbers[position]),
                    "{width}"
                );
            }
            if width <= U32_LANE_BITS_MAX {
                let mut found = [1; BLOCK_VALUES];
                unpack_narrow(&bytes, width, &mut found).expect("a block");
                assert!(found.iter().zip(&numbers).all(|(a, b)| u64::from(*a) == *b));
            }
        }
    }

    #[test]
    fn unpack_refuses_wrong_length_width_or_position() {
        let mut out = [0; BLOCK_VALUES];
        assert!(unpack(&[0; 127], 1, &mut out).is_none());
        assert!(unpack(&[0; 256], 1, &mut out).is_none());
        assert!(unpack(&[0; 128 * 65], 65, &mut out).is_none());
        assert!(unpack_one(&[0; 128], 2, 0).is_none());
        assert!(unpack_one(&[0; 128], 1, BLOCK_VALUES).is_none());
    }
}
