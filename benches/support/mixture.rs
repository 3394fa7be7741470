//! Deterministic vectors that imitate learned embeddings.

/// Normally distributed numbers (splitmix64, Box and Muller 1958).
pub(crate) struct Normal(pub(crate) u64);

impl Normal {
    fn word(&mut self) -> u64 {
        self.0 = self.0.wrapping_add(0x9e37_79b9_7f4a_7c15);
        let word = (self.0 ^ (self.0 >> 30)).wrapping_mul(0xbf58_476d_1ce4_e5b9);
        let word = (word ^ (word >> 27)).wrapping_mul(0x94d0_49bb_1331_11eb);
        word ^ (word >> 31)
    }

    /// A number in the open interval (0, 1).
    fn share(&mut self) -> f64 {
        ((self.word() >> 11) as f64 + 0.5) / (1_u64 << 53) as f64
    }

    fn draw(&mut self) -> f64 {
        let length = (-2.0 * self.share().ln()).sqrt();
        length * (std::f64::consts::TAU * self.share()).cos()
    }

    /// A number for each of these deviations.
    pub(crate) fn vector(&mut self, scale: &[f64]) -> Vec<f64> {
        scale.iter().map(|scale| scale * self.draw()).collect()
    }
}

fn normalized(vector: Vec<f64>) -> impl Iterator<Item = f64> {
    let squares = vector.iter().map(|x| x * x);
    let length = squares.sum::<f64>().sqrt();
    vector.into_iter().map(move |x| x / length)
}

/// Unit vectors, `[rows, dims]`: overlapping clusters of varying size and radius, each spread along a few directions, with a
/// power law over dimensions. A row's neighbours span several index clusters.
pub(crate) fn clustered(rows: usize, dims: usize, seed: u64) -> Vec<f32> {
    const CLUSTERS: usize = 100;
    const DIRECTIONS: usize = 14;
    let mut chance = Normal(seed);
    let powers = (1..=dims).map(|dim| (dim as f64).powf(-0.45));
    let scale: Vec<f64> = normalized(powers.collect()).collect();
    let decay = (1..=DIRECTIONS).map(|direction| (direction as f64).powf(-0.5));
    let decay: Vec<f64> = normalized(decay.collect()).collect();
    let clusters: Vec<(Vec<f64>, Vec<Vec<f64>>)> = (0..CLUSTERS)
        .map(|_| {
            let radius = (0.35 * chance.draw()).exp();
            let direction = |chance: &mut Normal, decay: &f64| {
                let direction = normalized(chance.vector(&scale));
                direction.map(|x| x * decay * radius).collect()
            };
            let centre = chance.vector(&scale);
            let directions = decay.iter().map(|decay| direction(&mut chance, decay));
            (centre, directions.collect())
        })
        .collect();
    let mut out = Vec::with_capacity(rows * dims);
    for _ in 0..rows {
        // Lower-numbered clusters get more rows.
        let cluster = (CLUSTERS as f64 * chance.share().powf(2.5)) as usize;
        let (centre, directions) = &clusters[cluster];
        let mut vector = centre.clone();
        for direction in directions {
            let along = chance.draw();
            for (x, direction) in vector.iter_mut().zip(direction) {
                *x += along * direction;
            }
        }
        for (x, scale) in vector.iter_mut().zip(&scale) {
            *x += 0.25 * scale * chance.draw() + 0.12 / (dims as f64).sqrt() * chance.draw();
        }
        out.extend(normalized(vector).map(|x| x as f32));
    }
    out
}

/// Dense, well-separated clumps, `[rows, dims]`: distances within a clump are far smaller than those between clumps.
pub(crate) fn clumps(rows: usize, dims: usize, seed: u64) -> Vec<f32> {
    const CLUMPS: usize = 100;
    let mut chance = Normal(seed);
    let centres: Vec<Vec<f64>> = (0..CLUMPS)
        .map(|_| chance.vector(&vec![1.0; dims]))
        .collect();
    let row = |_| {
        let centre = &centres[chance.word() as usize % CLUMPS];
        let near = centre.iter().map(|x| (x + 0.1 * chance.draw()) as f32);
        near.collect::<Vec<f32>>()
    };
    (0..rows).flat_map(row).collect()
}
