use super::{
    BLOCK_ROWS, Bound, ByteTable, FACTOR_BYTES, LEVEL_MAX, LOOKUP_MAX, Levels, Line, half_position,
    plane_position,
};
use crate::kernel::{Kernels, available, tests::Numbers};

/// Plane counts at and around the kernels' step sizes, and past 16-bit overflow.
const PLANES_TESTED: [usize; 10] = [8, 16, 24, 32, 96, 504, 512, 520, 776, 1536];

const COUNTING: Bound = Bound {
    scale: 1.0,
    offset: 0.0,
    margin: 0.0,
    limit: 0.5,
};

fn bytes(rng: &mut Numbers, n: usize) -> Vec<u8> {
    let values = rng.take(n).into_iter();
    values.map(|x| ((x + 1.0) * 128.0) as u8).collect()
}

/// Builds tables with random entries, or maximal ones if `is_saturated`.
fn tables(rng: &mut Numbers, planes: usize, is_saturated: bool) -> Vec<ByteTable> {
    let mut entries = |max: u8| {
        let random_entry = rng.take(1)[0].abs() * f32::from(max);
        if is_saturated {
            max
        } else {
            random_entry.round() as u8
        }
    };
    let high_max = LOOKUP_MAX / 3;
    let tables = (0..planes).map(|_| ByteTable {
        low: [(); 16].map(|()| entries(high_max)),
        middle: [(); 4].map(|()| entries(LOOKUP_MAX - high_max)),
        high: [(); 4].map(|()| entries(high_max)),
    });
    tables.collect()
}

/// Reference implementation of the row sums.
fn sums(planes: &[u8], tables: &[ByteTable]) -> Vec<u32> {
    let sum = |row: usize| {
        let codes = planes.iter().skip(plane_position(row)).step_by(BLOCK_ROWS);
        let entries = codes.zip(tables).map(|(byte, table)| {
            let entry_index = |shift: u8, bits: u8| usize::from(byte >> shift & ((1 << bits) - 1));
            let low = u32::from(table.low[entry_index(0, 4)]);
            low + u32::from(table.middle[entry_index(4, 2)])
                + u32::from(table.high[entry_index(6, 2)])
        });
        entries.sum()
    };
    (0..BLOCK_ROWS).map(sum).collect()
}

fn factors(add: &[f32], multiply: &[u16], error: &[u16]) -> Vec<u8> {
    let mut halves = [[0; BLOCK_ROWS]; 2];
    for row in 0..BLOCK_ROWS {
        halves[0][half_position(row)] = multiply[row];
        halves[1][half_position(row)] = error[row];
    }
    let add = add.iter().flat_map(|x| x.to_le_bytes());
    let halves = halves.as_flattened().iter().flat_map(|x| x.to_le_bytes());
    add.chain(halves).collect()
}

/// With `add` set to the negated expected sum, a row's estimate is 0 only if the kernel's sum is correct.
#[test]
fn every_scan_kernel_computes_the_exact_lookup_table_sums() {
    const ONE: u16 = 0x3f80;
    for n_planes in PLANES_TESTED {
        for is_saturated in [false, true] {
            let mut rng = Numbers(n_planes as u64);
            let tables = tables(&mut rng, n_planes, is_saturated);
            let mut block = bytes(&mut rng, n_planes * BLOCK_ROWS);
            let sums = sums(&block, &tables);
            let add: Vec<f32> = sums.iter().map(|sum| -(*sum as f32)).collect();
            block.extend(factors(&add, &[ONE; BLOCK_ROWS], &[0; BLOCK_ROWS]));
            for kernels in available() {
                let lookup_tables = kernels.lookup_tables(&tables);
                let survivors_below =
                    |limit| kernels.survivors(&block, &lookup_tables, &Bound { limit, ..COUNTING });
                let survivor_masks = (survivors_below(0.5), survivors_below(-0.5));
                assert_eq!(
                    survivor_masks,
                    (u64::MAX, 0),
                    "{} {n_planes} {is_saturated}",
                    kernels.name()
                );
            }
        }
    }
}

/// Different processors must select exactly the same survivors.
#[test]
fn every_scan_kernel_estimates_and_selects_the_same_rows_as_scalar() {
    let scalar = available().last().expect("the scalar set runs everywhere");
    let mut rng = Numbers(1);
    let mut survivors = 0;
    for _ in 0..200 {
        let tables = tables(&mut rng, 8, false);
        let mut block = bytes(&mut rng, 8 * BLOCK_ROWS);
        let mut halves = |size: f32| -> Vec<u16> {
            let values = rng.take(BLOCK_ROWS).into_iter();
            values
                .map(|x| ((x * size).to_bits() >> 16) as u16)
                .collect()
        };
        let (multiply, error) = (halves(0.02), halves(0.3));
        let sums = sums(&block, &tables);
        // Close enough to the limit that a single rounding changes the outcome.
        let add = (0..BLOCK_ROWS).map(|row| {
            let from_bf16 = |half: u16| f32::from_bits(u32::from(half) << 16);
            let t = (sums[row] as f32).mul_add(0.7, -33.3);
            3.3 - from_bf16(multiply[row]).mul_add(t, from_bf16(error[row]) * -1.9)
        });
        block.extend(factors(&add.collect::<Vec<_>>(), &multiply, &error));
        let bound = Bound {
            scale: 0.7,
            offset: -33.3,
            margin: 1.9,
            limit: 3.3,
        };
        let scan_with = |kernels: &Kernels| {
            let (lookup_tables, mut estimates) =
                (kernels.lookup_tables(&tables), [f32::NAN; BLOCK_ROWS]);
            (
                kernels.scan(&block, &[], &lookup_tables, &bound, &mut estimates),
                estimates,
            )
        };
        survivors += scan_with(scalar).0.count_ones();
        for kernels in available() {
            assert_eq!(scan_with(kernels), scan_with(scalar), "{}", kernels.name());
        }
    }
    // The test is vacuous unless rows fall on both sides.
    assert!((1_000..11_000).contains(&survivors), "{survivors}");
}

#[test]
fn padding_and_nan_rows_never_survive_the_scan() {
    let block = [
        vec![0; 8 * BLOCK_ROWS],
        factors(&[f32::INFINITY, f32::NAN].repeat(32), &[0; 64], &[0; 64]),
    ]
    .concat();
    let tables = tables(&mut Numbers(1), 8, true);
    for kernels in available() {
        let bound = Bound {
            limit: f32::INFINITY,
            ..COUNTING
        };
        let survivors = kernels.survivors(&block, &kernels.lookup_tables(&tables), &bound);
        assert_eq!(survivors, 0, "{}", kernels.name());
    }
}

#[test]
fn every_kernel_computes_exact_row_code_dot_products() {
    for dims in PLANES_TESTED.map(|planes| planes * 8) {
        for is_saturated in [false, true] {
            let mut rng = Numbers(dims as u64);
            let mut levels = rng.take(dims);
            let mut codes = bytes(&mut rng, dims);
            if is_saturated {
                levels.fill(-1.0);
                codes.fill(255);
            }
            let to_level = |x: f32| (x * f32::from(LEVEL_MAX)) as i16;
            let lines: Levels = levels
                .as_chunks::<32>()
                .0
                .iter()
                .map(|levels| Line(levels.map(to_level)))
                .collect();
            let product = |code: &dyn Fn(usize) -> u8| -> i64 {
                let terms = levels.iter().enumerate();
                terms
                    .map(|(dim, level)| i64::from(to_level(*level)) * i64::from(code(dim)))
                    .sum()
            };
            let nibble = |dim: usize| {
                let byte = codes[dim / 64 * 32 + 2 * (dim % 16) + dim / 32 % 2];
                byte >> (dim / 16 % 2 * 4) & 15
            };
            let expected = (product(&nibble), product(&|dim| codes[dim]));
            for kernels in available() {
                let products = (
                    kernels.product_4(&lines, &codes[..dims / 2]),
                    kernels.product_8(&lines, &codes),
                );
                assert_eq!(
                    products,
                    expected,
                    "{} {dims} {is_saturated}",
                    kernels.name()
                );
            }
        }
    }
}

#[test]
#[should_panic(expected = "a scan block must have the dimensions of the query")]
fn scan_block_with_wrong_dimensions_panics() {
    let scalar = available().last().expect("the scalar set runs everywhere");
    let lookup_tables = scalar.lookup_tables(&tables(&mut Numbers(1), 16, true));
    scalar.survivors(
        &[0; 8 * BLOCK_ROWS + FACTOR_BYTES],
        &lookup_tables,
        &COUNTING,
    );
}

#[test]
#[should_panic(expected = "a code for each level")]
fn row_code_product_with_wrong_dimensions_panics() {
    let scalar = available().last().expect("the scalar set runs everywhere");
    scalar.product_8(&[Line([0; 32]); 2], &[0; 128]);
}
