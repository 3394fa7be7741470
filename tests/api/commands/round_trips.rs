//! Lists of vectors keep their values and options through `export` and `import`.

use serde_json::{Value, json};

use super::done;
use super::files::{folder, rows_of};

#[test]
fn lists_of_vectors_keep_their_index_and_metric_in_every_format() {
    let rows =
        json!([{"id": 1, "tokens": [[1.0, 0.0], [0.5, 2.0]]}, {"id": 2, "tokens": []}, {"id": 3}]);
    let dir = folder(&[("a.json", rows.to_string().as_bytes())]);
    let dir = dir.path();
    let index_of = |name: &str| {
        done(dir, &["export", name, "-o", "again.ndjson"]);
        let schema = std::fs::read(dir.join("again.ndjson.schema.json")).expect("written");
        serde_json::from_slice::<Value>(&schema).expect("JSON")["tokens"]["ann"].take()
    };
    for (is_indexed, metric) in [
        (true, Some("dot_product")),
        (false, Some("euclidean_squared")),
        (true, None),
    ] {
        let name = metric.unwrap_or("default");
        let schema =
            json!({"tokens": {"type": "[][2]f32", "ann": {"late_interaction": is_indexed}}})
                .to_string();
        let mut arguments = vec!["import", "a.json", "-n", name, "--schema", &schema];
        arguments.extend(
            metric
                .into_iter()
                .flat_map(|metric| ["--distance-metric", metric]),
        );
        done(dir, &arguments);
        let index =
            |metric: &str| json!({"distance_metric": metric, "late_interaction": is_indexed});
        for format in ["ndjson", "csv", "parquet"] {
            let file = format!("{name}.{format}");
            done(dir, &["export", name, "-o", &file]);
            done(dir, &["import", &file, "-n", &file]);
            assert_eq!(rows_of(dir, &[&file]), rows, "{file}");
            assert_eq!(
                index_of(&file),
                index(metric.unwrap_or("cosine_distance")),
                "{file}"
            );
        }
        let (file, copy) = (format!("{name}.csv"), format!("{name}-copy"));
        done(
            dir,
            &[
                "import",
                &file,
                "-n",
                &copy,
                "--distance-metric",
                "cosine_distance",
            ],
        );
        assert_eq!(index_of(&copy), index("cosine_distance"));
    }
}
