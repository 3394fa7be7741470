//! A reader of centroids and one-bit codes, written after `docs/format/vectors.md` and `docs/format/vector-index.md`.
//!
//! A code is the sign of each component of a placed vector minus a centroid, so it tells which of some known vectors it stands for.

use std::collections::BTreeSet;

use bytes::Bytes;
use elacsym_engine::format::frame::{HEADER_BYTES, MAGIC};
use elacsym_engine::format::vector_index::identify;
use elacsym_engine::types::DistanceMetric;
use elacsym_engine::vector::rabitq::Space;

pub const DIMS: usize = 16;
const PADDED_DIMS: usize = 64;
/// The entries of a block, and the centroids of a group.
const SLOTS: usize = 64;
const SCAN_BYTES: usize = 8 * PADDED_DIMS + 512;
const BLOCK_BYTES: usize = SCAN_BYTES + 4 * SLOTS;
/// Signs that rounding may flip. Unrelated vectors differ in about half.
const FLIPS_MAX: u32 = 2;
/// The squared distance within which a centroid gives a vector away. Unrelated vectors are about 10 apart.
const SAME_DISTANCE: f32 = 0.1;

pub type Vector = [f32; DIMS];
type Point = [f32; PADDED_DIMS];

/// The parts of one file that come from vectors.
#[derive(Debug, Default)]
pub struct Traces {
    /// `None` in the files of leaves and pages, which borrow that of their root.
    space: Option<Space>,
    centroids: Vec<Point>,
    pub codes: Vec<u64>,
    /// Whether it is a root or has pages.
    is_of_tree: bool,
}

struct Reader<'a>(&'a [u8]);

impl<'a> Reader<'a> {
    fn take(&mut self, n_bytes: usize) -> Option<&'a [u8]> {
        self.0.split_off(..n_bytes)
    }

    fn number(&mut self) -> Option<usize> {
        Some(u32::from_le_bytes(self.take(4)?.try_into().ok()?) as usize)
    }

    fn floats<const N: usize>(&mut self) -> Option<[f32; N]> {
        let (numbers, _) = self.take(4 * N)?.as_chunks();
        Some(std::array::from_fn(|i| f32::from_le_bytes(numbers[i])))
    }

    fn seed(&mut self) -> Option<u64> {
        Some(u64::from_le_bytes(self.take(8)?.try_into().ok()?))
    }

    fn space(&mut self, seed: u64) -> Option<Space> {
        let mean: Vector = self.floats()?;
        Some(Space::new(
            DistanceMetric::EuclideanSquared,
            DIMS,
            seed,
            &mean,
        ))
    }

    /// Decodes a row code.
    fn point(&mut self, bits: usize, centre: &Point) -> Option<Point> {
        let code = self.take(PADDED_DIMS * bits / 8)?;
        let [_, multiply] = self.floats()?;
        let value = |i: usize| match bits {
            8 => f32::from(code[i]) - 127.5,
            _ => f32::from(code[2 * (i % 16) + i / 32] >> (i / 16 % 2 * 4) & 15) - 7.5,
        };
        Some(std::array::from_fn(|i| {
            centre[i] - multiply / 2.0 * value(i)
        }))
    }

    fn group_mean(&mut self) -> Option<Point> {
        self.point(8, &[0.0; PADDED_DIMS])
    }
}

impl Traces {
    /// Reads the section `clusters` of a segment's index file.
    pub fn of_clusters(section: &[u8]) -> Option<Self> {
        let mut reader = Reader(section);
        let seed = reader.seed()?;
        reader.take(12)?;
        let n_clusters = reader.number()?;
        reader.take(64 + 12 * n_clusters)?;
        Some(Self {
            space: Some(reader.space(seed)?),
            centroids: (0..n_clusters)
                .map(|_| reader.floats())
                .collect::<Option<_>>()?,
            ..Self::default()
        })
    }

    /// Reads a file of a vector index; `None` for the working file of a build.
    pub fn of_file(key: &str, file: &Bytes) -> Option<Self> {
        if !file.starts_with(&MAGIC) {
            return Self::of_pages(Reader(file)).or_else(|| Self::of_leaves(file));
        }
        let reader = Reader(&file[HEADER_BYTES..]);
        match identify(key, file).ok()? {
            "directory" => Self::of_directory(reader),
            "root" => Self::of_root(reader),
            _ => Some(Self::default()),
        }
    }

    fn of_directory(mut reader: Reader<'_>) -> Option<Self> {
        let n_leaves = reader.number()?;
        if n_leaves == 0 {
            return Some(Self::default());
        }
        reader.take(4 * n_leaves)?;
        let seed = reader.seed()?;
        reader.take(8)?;
        let (n_centroids, bits) = (reader.number()?, reader.number()?);
        reader.take(36)?;
        let space = Some(reader.space(seed)?);
        reader.take(4 * n_centroids + 4 * n_leaves)?;
        let means = (0..n_centroids.div_ceil(SLOTS)).map(|_| reader.group_mean());
        let means: Vec<Point> = means.collect::<Option<_>>()?;
        let centroids = (0..n_centroids).map(|i| reader.point(bits, &means[i / SLOTS]));
        Some(Self {
            space,
            centroids: centroids.collect::<Option<_>>()?,
            ..Self::default()
        })
    }

    fn of_root(mut reader: Reader<'_>) -> Option<Self> {
        let seed = reader.seed()?;
        reader.take(4)?;
        Some(Self {
            space: Some(reader.space(seed)?),
            is_of_tree: true,
            ..Self::default()
        })
    }

    fn of_pages(mut reader: Reader<'_>) -> Option<Self> {
        let (mut groups, mut centroids) = (Vec::new(), Vec::new());
        for _ in 0..reader.number()? {
            let bits = reader.number().filter(|bits| [4, 8].contains(bits))?;
            reader.take(16)?;
            groups.push((bits, reader.group_mean()?));
        }
        for (bits, mean) in &groups {
            reader.take(SCAN_BYTES)?;
            for _ in 0..SLOTS {
                let centroid = reader.point(*bits, mean)?;
                // Fillers repeat the others.
                if !centroids.contains(&centroid) {
                    centroids.push(centroid);
                }
            }
            reader.take(12 * SLOTS)?;
        }
        (reader.0.is_empty() && !groups.is_empty()).then(|| Self {
            centroids,
            is_of_tree: true,
            ..Self::default()
        })
    }

    fn of_leaves(file: &[u8]) -> Option<Self> {
        let (blocks, []) = file.as_chunks::<BLOCK_BYTES>() else {
            return None;
        };
        let mut codes = Vec::new();
        for block in blocks {
            let adds: [f32; SLOTS] = Reader(&block[8 * PADDED_DIMS..]).floats()?;
            for slot in (0..SLOTS).filter(|slot| adds[*slot].is_finite()) {
                let byte = |plane: usize| block[SLOTS * plane + 4 * (slot % 16) + slot / 16];
                codes.push(u64::from_le_bytes(std::array::from_fn(byte)));
            }
        }
        Some(Self {
            codes,
            ..Self::default()
        })
    }

    /// The spaces in which its centroids may lie.
    fn spaces<'a>(&'a self, files: &[&'a Self]) -> Vec<&'a Space> {
        let roots = files.iter().filter(|file| file.is_of_tree);
        match &self.space {
            Some(space) => vec![space],
            None => roots.filter_map(|root| root.space.as_ref()).collect(),
        }
    }

    /// Whether a centroid is this vector. `files` are all of the store.
    pub fn has_centroid(&self, vector: &Vector, files: &[&Self]) -> bool {
        self.spaces(files).into_iter().any(|space| {
            let placed = place(space, vector);
            self.centroids.iter().any(|centroid| {
                let squares = placed.iter().zip(centroid).map(|(a, b)| (a - b) * (a - b));
                squares.sum::<f32>() < SAME_DISTANCE
            })
        })
    }
}

fn place(space: &Space, vector: &Vector) -> Point {
    let mut placed = [0.0; PADDED_DIMS];
    space.place(vector, &mut placed);
    placed
}

/// The codes that a vector would have around each centroid of `files`, and as an outlier.
#[derive(Debug)]
pub struct Codes(BTreeSet<u64>);

impl Codes {
    pub fn of(vector: &Vector, files: &[&Traces]) -> Self {
        let mut codes = BTreeSet::new();
        for file in files
            .iter()
            .filter(|file| file.space.is_some() || file.is_of_tree)
        {
            for space in file.spaces(files) {
                let placed = place(space, vector);
                for centroid in file.centroids.iter().chain([&[0.0; PADDED_DIMS]]) {
                    let signs = (0..PADDED_DIMS).map(|i| u64::from(placed[i] > centroid[i]) << i);
                    codes.insert(signs.sum());
                }
            }
        }
        Self(codes)
    }

    pub fn contains(&self, code: u64) -> bool {
        self.0
            .iter()
            .any(|own| (own ^ code).count_ones() <= FLIPS_MAX)
    }
}
