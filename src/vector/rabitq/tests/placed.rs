use super::{Numbers, Space, dot, place_all, scaled, squared_distance};
use crate::types::DistanceMetric::{Cosine, EuclideanSquared};

const DIMS: [usize; 14] = [
    1, 2, 3, 63, 64, 65, 100, 128, 768, 1_000, 1_536, 4_096, 10_000, 10_752,
];

fn centred_space(dims: usize, seed: u64) -> Space {
    Space::new(EuclideanSquared, dims, seed, &vec![0.0; dims])
}

#[test]
fn placed_vectors_of_any_dimensions_keep_lengths_and_angles() {
    for dims in DIMS {
        let mut rng = Numbers(dims as u64);
        let (x, y) = (rng.take(dims), rng.take(dims));
        let space = centred_space(dims, 1);
        let (px, py) = (place_all(&space, &x), place_all(&space, &y));
        let lengths = (dot(&x, &x) * dot(&y, &y)).sqrt();
        assert!((dot(&px, &px) / dot(&x, &x) - 1.0).abs() < 1e-5, "{dims}");
        assert!(
            (dot(&px, &py) - dot(&x, &y)).abs() < 1e-5 * lengths,
            "{dims}"
        );
    }
}

/// Sign quantization is least accurate when a few components dominate the norm.
#[test]
fn rotation_spreads_one_hot_and_constant_vectors_evenly() {
    for dims in DIMS {
        let space = centred_space(dims, dims as u64);
        let (mut first_axis, mut last_axis) = (vec![0.0; dims], vec![0.0; dims]);
        (first_axis[0], last_axis[dims - 1]) = (1.0, 1.0);
        for vector in [
            first_axis,
            last_axis,
            vec![1.0 / (dims as f32).sqrt(); dims],
        ] {
            let placed = place_all(&space, &vector);
            let max_magnitude = placed
                .iter()
                .fold(0.0, |max_magnitude: f32, x| max_magnitude.max(x.abs()));
            let even_magnitude = 1.0 / (placed.len() as f32).sqrt();
            assert!(
                max_magnitude < 6.0 * even_magnitude,
                "{dims}: {}",
                max_magnitude / even_magnitude
            );
        }
    }
}

/// Codes are persisted, so a seed must always produce the same rotation. The expected values come from an independent
/// implementation of the specification.
#[test]
fn placed_vector_of_a_known_seed_has_known_components() {
    let vector: Vec<f32> = (0..130_u8).map(f32::from).collect();
    let placed = place_all(&centred_space(130, 7), &vector);
    let first_components = [4.629_793, 57.870_835, -39.425_632, 29.333_896];
    let last_components = [-13.062_679, 44.327_45, -92.894_79, 32.975_373];
    for (component, expected) in placed[..4]
        .iter()
        .chain(&placed[188..])
        .zip(first_components.iter().chain(&last_components))
    {
        assert!(
            (component - expected).abs() < 1e-4,
            "{component} {expected}"
        );
    }
}

#[test]
fn placing_the_mean_vector_gives_the_zero_vector() {
    let mean = Numbers(1).take(100);
    let space = Space::new(EuclideanSquared, 100, 1, &mean);
    assert_eq!(place_all(&space, &mean), [0.0; 128]);
}

#[test]
fn placed_vectors_under_cosine_do_not_depend_on_length() {
    let mut rng = Numbers(3);
    let space = Space::new(Cosine, 100, 1, &scaled(rng.take(100), 0.1));
    let vector = rng.take(100);
    let expected = place_all(&space, &vector);
    for scale in [1e-37, 1e-20, 0.5, 1e10, 1e38] {
        let placed_scaled_vector = place_all(&space, &scaled(vector.clone(), scale));
        assert!(
            squared_distance(&placed_scaled_vector, &expected) < 1e-11,
            "{scale}"
        );
    }
}

#[test]
fn placing_an_overlong_vector_keeps_its_direction() {
    let vector = Numbers(1).take(12_288);
    let space = centred_space(12_288, 1);
    let expected = place_all(&space, &vector);
    let placed_scaled_vector = place_all(&space, &scaled(vector, f32::MAX));
    let lengths =
        dot(&placed_scaled_vector, &placed_scaled_vector).sqrt() * dot(&expected, &expected).sqrt();
    assert!(dot(&placed_scaled_vector, &expected) / lengths > 1.0 - 1e-6);
    assert!(
        (dot(&placed_scaled_vector, &placed_scaled_vector).sqrt() / 2_f64.powi(50) - 1.0).abs()
            < 1e-5
    );
}

#[test]
#[should_panic(expected = "a vector of the space")]
fn placing_a_vector_of_mismatched_dimensions_panics() {
    centred_space(3, 1).place(&[0.0; 4], &mut [0.0; 64]);
}
