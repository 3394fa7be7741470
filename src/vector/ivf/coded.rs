//! Rows of several indexes, reconstructed from their codes.

use std::cmp::Reverse;
use std::collections::HashMap;
use std::ops::Range;

use super::joint::Source;
use crate::kernel;
use crate::rabitq::{CodedRow, RowCodeBits, Space, decode, step};

/// The quantized rows of several indexes, grouped by centroid.
pub(super) struct QuantizedRows<'a, S> {
    pub(super) dims: usize,
    row_bytes: usize,
    indexes: &'a [S],
    /// Each index's translation into the common space, and its translated centroids, `[clusters, dims]`.
    moved: Vec<(Vec<f32>, Vec<f32>)>,
    /// The first global row number of each index.
    starts: &'a [u32],
    /// Each row's index, cluster and slot within the cluster.
    places: Vec<(u32, u32, u32)>,
    /// The first row of each centroid, followed by the total row count.
    around: Vec<u32>,
}

impl<'a, S: Source> QuantizedRows<'a, S> {
    pub(super) fn new(
        space: &Space,
        bits: RowCodeBits,
        indexes: &'a [S],
        starts: &'a [u32],
    ) -> Self {
        let moved = indexes.iter().map(|index| {
            let shift = space.shift_from(index.space());
            let centroids = index.clusters().centroids().chunks_exact(shift.len());
            let centroids = centroids.flat_map(|centroid| centroid.iter().zip(&shift));
            let centroids = centroids.map(|(x, shift)| x + shift).collect();
            (shift, centroids)
        });
        let moved: Vec<(Vec<f32>, Vec<f32>)> = moved.collect();
        let (mut places, mut around) = (Vec::new(), vec![0]);
        for members in by_centroid(&moved, space.padded_dims()) {
            for (index, cluster) in members {
                let slots = indexes[index].clusters().slots(cluster).len();
                let slots = 0..slots as u32;
                places.extend(slots.map(|slot| (index as u32, cluster as u32, slot)));
            }
            around.push(places.len() as u32);
        }
        Self {
            dims: space.padded_dims(),
            row_bytes: bits.row_bytes(space.padded_dims()),
            indexes,
            moved,
            starts,
            places,
            around,
        }
    }

    /// Number of rows.
    pub(super) fn len(&self) -> usize {
        self.places.len()
    }

    /// The centroid of a row.
    pub(super) fn centroid(&self, row: u32) -> &[f32] {
        self.code(row).1
    }

    /// The row range of each centroid.
    pub(super) fn around(&self) -> impl Iterator<Item = Range<u32>> {
        self.around.windows(2).map(|ends| ends[0]..ends[1])
    }

    /// Decodes approximate vectors into `out`, `[rows, dims]`.
    pub(super) fn read(&self, rows: &[u32], out: &mut Vec<f32>) {
        out.resize(rows.len() * self.dims, 0.0);
        for (row, out) in rows.iter().zip(out.chunks_exact_mut(self.dims)) {
            let (_, centroid, code) = self.code(*row);
            decode(code, out);
            out.iter_mut().zip(centroid).for_each(|(x, c)| *x += c);
        }
    }

    /// Decodes a row into `out` and returns the parameters for requantizing it around `point`.
    pub(super) fn coded_around(&self, row: u32, point: &[f32], out: &mut [f32]) -> CodedRow {
        let (shift, centroid, code) = self.code(row);
        coded_around(code, centroid, Some(shift), point, out)
    }

    /// The global number of a row.
    pub(super) fn number(&self, row: u32) -> u32 {
        let (index, cluster, slot) = self.places[row as usize];
        let rows = self.indexes[index as usize].bytes(cluster as usize).rows;
        self.starts[index as usize] + u32::from_le_bytes(rows.as_chunks().0[slot as usize])
    }

    /// The translation of a row's index, its centroid in the common space, and its code.
    fn code(&self, row: u32) -> (&[f32], &[f32], &[u8]) {
        let (index, cluster, slot) = self.places[row as usize];
        let (shift, centroids) = &self.moved[index as usize];
        let (index, cluster) = (&self.indexes[index as usize], cluster as usize);
        let code = slot as usize * self.row_bytes..(slot as usize + 1) * self.row_bytes;
        (
            shift,
            &centroids[cluster * self.dims..(cluster + 1) * self.dims],
            &index.bytes(cluster).codes[code],
        )
    }
}

/// Decodes a code relative to `centroid` into `out` and returns the parameters for requantizing it around `point`. `shift`
/// translates the row's original space into the common one, if they differ.
pub(super) fn coded_around(
    code: &[u8],
    centroid: &[f32],
    shift: Option<&[f32]>,
    point: &[f32],
    out: &mut [f32],
) -> CodedRow {
    let add = decode(code, out);
    let dot = |a: &[f32], b: &[f32]| {
        let mut product = [0.0];
        kernel::active().dot(a, b, &mut product);
        product[0]
    };
    // The code includes its dot product with the untranslated centroid.
    let product = dot(point, out) - shift.map_or(0.0, |shift| dot(shift, out));
    let mut apart = [0.0];
    kernel::active().l2_squared(point, centroid, &mut apart);
    out.iter_mut().zip(centroid).for_each(|(x, c)| *x += c);
    CodedRow {
        distance: apart[0] + add - 2.0 * product,
        step: step(code),
    }
}

/// Groups `(index, cluster)` pairs by centroid. Indexes built on reused centroids have most of them in common.
fn by_centroid(moved: &[(Vec<f32>, Vec<f32>)], dims: usize) -> Vec<Vec<(usize, usize)>> {
    // Nearby centroids are adjacent in each index; the index with the most clusters determines the order.
    let mut order: Vec<usize> = (0..moved.len()).collect();
    order.sort_by_key(|index| Reverse(moved[*index].1.len()));
    let mut known: HashMap<Vec<u32>, usize> = HashMap::new();
    let mut places = Vec::<Vec<(usize, usize)>>::new();
    for index in order {
        for (cluster, centroid) in moved[index].1.chunks_exact(dims).enumerate() {
            let bits = centroid.iter().map(|x| x.to_bits()).collect();
            let place = *known.entry(bits).or_insert(places.len());
            if place == places.len() {
                places.push(Vec::new());
            }
            places[place].push((index, cluster));
        }
    }
    places
}
