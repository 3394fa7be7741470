//! Exact top-10 search over 100,000 x 128 `f32`, compared with just reading the same bytes.
//!
//! Both run in this process on the same rows, 51.2 MB, more than most last-level caches hold. Besides the criterion report,
//! prints read time over search time per metric, on one thread and on two: at 1.00 the arithmetic is free. The read relies on
//! hardware prefetching while the kernels prefetch explicitly, so the ratio may exceed 1.
//!
//! Also prints each instruction set's speedup over scalar Rust on cache-resident codes: an intrinsic that the compiler fails to
//! inline costs a factor of ten.

// Timing is what a bench is for.
#![allow(clippy::disallowed_methods)]

use std::hint::black_box;
use std::thread;
use std::time::{Duration, Instant};

use criterion::{BenchmarkId, Criterion, Throughput, criterion_group, criterion_main};
use elacsym_types::types::DistanceMetric;
use elacsym_vector::rabitq::{CodeQuery, RowCodeBits, Space, encode_cluster, scan_bytes};
use elacsym_vector::{PreparedQuery, TopK, kernel};

const ROWS: usize = 100_000;
const DIMS: usize = 128;
const K: usize = 10;
/// Rows per batch, so that the distances stay in the L1 cache.
const BATCH_ROWS: usize = 1_024;
/// Runs per side of the printed ratio; the median of each side counts.
const RATIO_RUNS: usize = 31;

/// Uniform numbers from -1 to 1, from a fixed seed (splitmix64).
fn numbers(seed: u64, n: usize) -> Vec<f32> {
    let mut state = seed;
    let mut next = || {
        state = state.wrapping_add(0x9e37_79b9_7f4a_7c15);
        let mixed = (state ^ (state >> 30)).wrapping_mul(0xbf58_476d_1ce4_e5b9);
        let mixed = (mixed ^ (mixed >> 27)).wrapping_mul(0x94d0_49bb_1331_11eb);
        mixed ^ (mixed >> 31)
    };
    (0..n)
        .map(|_| (next() >> 40) as f32 / (1_u64 << 23) as f32 - 1.0)
        .collect()
}

fn search(query: &PreparedQuery, rows: &[f32], row_idx_first: u64) -> TopK<u64> {
    let mut topk = TopK::new(K);
    let mut distances = [0.0; BATCH_ROWS];
    let mut row_idx = row_idx_first;
    for batch in rows.chunks(BATCH_ROWS * DIMS) {
        let distances = &mut distances[..batch.len() / DIMS];
        query.distances(batch, distances);
        for distance in distances {
            if *distance <= topk.threshold() {
                topk.push(*distance, row_idx);
            }
            row_idx += 1;
        }
    }
    topk
}

/// Sums every component, with enough independent accumulators to be memory-bound.
fn read(rows: &[f32]) -> u64 {
    let (blocks, tail) = rows.as_chunks::<64>();
    let mut sums = [0_u32; 64];
    for block in blocks {
        for (sum, component) in sums.iter_mut().zip(block) {
            *sum = sum.wrapping_add(component.to_bits());
        }
    }
    sums.iter()
        .chain(&[tail.len() as u32])
        .map(|sum| u64::from(*sum))
        .sum()
}

/// Splits rows evenly over threads and returns each thread's result.
fn split<T: Send>(rows: &[f32], threads: usize, work: impl Fn(&[f32], u64) -> T + Sync) -> Vec<T> {
    if threads == 1 {
        return vec![work(rows, 0)];
    }
    let rows_each = (rows.len() / DIMS).div_ceil(threads);
    thread::scope(|scope| {
        let work = &work;
        let parts = rows.chunks(rows_each * DIMS).zip(0_u64..);
        let running: Vec<_> = parts
            .map(|(part, part_idx)| scope.spawn(move || work(part, part_idx * rows_each as u64)))
            .collect();
        running
            .into_iter()
            .map(|part| part.join().expect("no part panics"))
            .collect()
    })
}

fn search_split(query: &PreparedQuery, rows: &[f32], threads: usize) -> Vec<(f32, u64)> {
    let mut merged = TopK::new(K);
    for part in split(rows, threads, |part, row_idx_first| {
        search(query, part, row_idx_first)
    }) {
        merged.merge(part);
    }
    merged.into_sorted()
}

fn read_split(rows: &[f32], threads: usize) -> u64 {
    split(rows, threads, |part, _| read(part)).into_iter().sum()
}

fn seconds<T>(work: impl FnOnce() -> T) -> f64 {
    let start = Instant::now();
    black_box(work());
    start.elapsed().as_secs_f64()
}

fn median(mut samples: Vec<f64>) -> f64 {
    samples.sort_by(f64::total_cmp);
    samples[samples.len() / 2]
}

/// Prints read time over search time; runs are interleaved so that both see the same noise.
fn print_ratio(query: &PreparedQuery, rows: &[f32], threads: usize) {
    let (mut reads, mut searches) = (Vec::new(), Vec::new());
    for _ in 0..RATIO_RUNS {
        reads.push(seconds(|| read_split(black_box(rows), threads)));
        searches.push(seconds(|| search_split(query, black_box(rows), threads)));
    }
    let gb_per_s = |seconds: f64| size_of_val(rows) as f64 / seconds / 1e9;
    let (read, search) = (median(reads), median(searches));
    println!(
        "ratio {:.2} metric={} kernels={} threads={threads} search_ms={:.3} search_gb_per_s={:.1} read_gb_per_s={:.1}",
        read / search,
        query.metric().name(),
        kernel::selected(),
        search * 1e3,
        gb_per_s(search),
        gb_per_s(read),
    );
}

fn exact_top_10(criterion: &mut Criterion) {
    let rows = numbers(1, ROWS * DIMS);
    let query = numbers(2, DIMS);
    let mut group = criterion.benchmark_group("exact_top_10_100k_x_128");
    group.throughput(Throughput::Bytes(size_of_val(rows.as_slice()) as u64));
    group
        .sample_size(10)
        .warm_up_time(Duration::from_millis(200));
    group.measurement_time(Duration::from_secs(1));
    for threads in [1, 2] {
        group.bench_function(BenchmarkId::new("read", threads), |bencher| {
            bencher.iter(|| read_split(black_box(&rows), threads));
        });
        for metric in DistanceMetric::ALL {
            let query = PreparedQuery::new(metric, &query);
            group.bench_function(BenchmarkId::new(metric.name(), threads), |bencher| {
                bencher.iter(|| search_split(&query, black_box(&rows), threads));
            });
            print_ratio(&query, &rows, threads);
        }
    }
    group.finish();
}

const CODE_ROWS: usize = 1_024;

/// Random rows as codes, and a query of each kernel set, the scalar one last.
struct Codes {
    dims: usize,
    scan: Vec<u8>,
    rows: Vec<u8>,
    queries: Vec<(&'static str, CodeQuery)>,
}

impl Codes {
    /// `dims` is a multiple of 64.
    fn new(dims: usize) -> Self {
        let zeros = vec![0.0; dims];
        let space = Space::new(DistanceMetric::EuclideanSquared, dims, 1, &zeros);
        let (mut scan, mut rows) = (Vec::new(), Vec::new());
        let placed = numbers(3, CODE_ROWS * dims);
        encode_cluster(
            &space,
            &zeros,
            &placed,
            RowCodeBits::Eight,
            &mut scan,
            &mut rows,
        );
        let vector = numbers(4, dims);
        let queries = kernel::available().map(|kernels| {
            let query = CodeQuery::with_kernels(kernels, &space, &vector);
            (kernels.name(), query)
        });
        Self {
            dims,
            scan,
            rows,
            queries: queries.collect(),
        }
    }

    /// Counts the rows that may be nearer than half of them.
    fn scan(&self, query: &CodeQuery) -> u32 {
        let distance = self.dims as f32 / 3.0;
        let blocks = self.scan.chunks_exact(scan_bytes(1, self.dims));
        blocks
            .map(|block| {
                let survivors = query.survivors(block, distance, 2.0 * distance);
                survivors.count_ones()
            })
            .sum()
    }

    /// Sums the distances of all rows.
    fn refine(&self, query: &CodeQuery) -> f32 {
        let rows = self
            .rows
            .chunks_exact(RowCodeBits::Eight.row_bytes(self.dims));
        rows.map(|row| query.distance(row, 1.0)).sum()
    }

    /// Prints each kernel set's speedup over the scalar one, from interleaved runs.
    fn print_ratios<T>(&self, what: &str, work: impl Fn(&CodeQuery) -> T) {
        let mut samples = vec![Vec::new(); self.queries.len()];
        for _ in 0..RATIO_RUNS {
            for ((_, query), samples) in self.queries.iter().zip(&mut samples) {
                samples.push(seconds(|| work(black_box(query))));
            }
        }
        let medians: Vec<f64> = samples.into_iter().map(median).collect();
        let scalar = medians[medians.len() - 1];
        for ((name, _), seconds) in self.queries.iter().zip(&medians) {
            println!(
                "{what} dims={} kernels={name} ratio {:.1} million_rows_per_s={:.0}",
                self.dims,
                scalar / seconds,
                CODE_ROWS as f64 / seconds / 1e6,
            );
        }
    }
}

fn codes(criterion: &mut Criterion) {
    let mut group = criterion.benchmark_group("codes");
    group.throughput(Throughput::Elements(CODE_ROWS as u64));
    group
        .sample_size(10)
        .warm_up_time(Duration::from_millis(200));
    group.measurement_time(Duration::from_millis(500));
    for dims in [128, 768] {
        let codes = Codes::new(dims);
        let (_, query) = &codes.queries[0];
        group.bench_function(BenchmarkId::new("scan", dims), |bencher| {
            bencher.iter(|| codes.scan(black_box(query)));
        });
        group.bench_function(BenchmarkId::new("refine", dims), |bencher| {
            bencher.iter(|| codes.refine(black_box(query)));
        });
        codes.print_ratios("scan", |query| codes.scan(query));
        codes.print_ratios("refine", |query| codes.refine(query));
    }
    group.finish();
}

criterion_group!(benches, exact_top_10, codes);
criterion_main!(benches);
