//! Lists of vectors and JSON keep their values and options through `export` and `import`.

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

#[test]
fn json_keeps_its_values_and_each_vector_its_metric_in_every_format() {
    let values = [
        json!({"a": [1, 2.5, null], "b.c": {}}),
        json!("1"),
        json!(-1),
        json!(["1", {"a": "=1"}]),
        json!(""),
        json!([1.5, 2.5]),
    ];
    let row = |(id, value)| json!({"id": id, "meta": value, "place": {"x": id}, "near": [1.0, 0.5], "far": [2.0, 0.5], "words": {"a": 70_000.5}});
    let rows = Value::from_iter((1..).zip(values).map(row));
    let dir = folder(&[("a.json", rows.to_string().as_bytes())]);
    let dir = dir.path();
    let vector = |metric| json!({"type": "[2]f32", "ann": {"distance_metric": metric}});
    let words =
        json!({"type": "{}f32", "sparse_knn": {"distance_metric": "dot_product", "idf": true}});
    let schema = json!({"meta": "json", "near": vector("dot_product"), "far": vector("manhattan"), "words": words});
    done(
        dir,
        &[
            "import",
            "a.json",
            "-n",
            "t",
            "--nested",
            "--schema",
            &schema.to_string(),
        ],
    );
    let export = |name: &str| {
        done(dir, &["export", name, "-o", "again.json"]);
        ["again.json", "again.json.schema.json"].map(|file| {
            serde_json::from_slice::<Value>(&std::fs::read(dir.join(file)).expect("written"))
                .expect("JSON")
        })
    };
    let original = export("t");
    assert_eq!(original[0], rows);
    for file in ["t.ndjson", "t.csv", "t.parquet"] {
        done(dir, &["export", "t", "-o", file]);
        done(dir, &["import", file, "-n", file]);
        assert_eq!(export(file), original, "{file}");
    }
}
