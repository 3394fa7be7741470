//! Vector attributes that are added after the first write.

use super::{bind, bind_schema, json, spec, with_metric, write};
use crate::error::ErrorKind;
use crate::types::{DistanceMetric, NamespaceSchema};

fn schema_with_vector() -> NamespaceSchema {
    let first = with_metric(write(json(r#"[{"id":1,"vector":[1]}]"#), &[]));
    let bound = bind(&NamespaceSchema::default(), &first);
    bound.expect("binds").schema
}

fn schema_without_vector() -> NamespaceSchema {
    let first = write(json(r#"[{"id":1}]"#), &[]);
    let bound = bind(&NamespaceSchema::default(), &first);
    bound.expect("binds").schema
}

#[test]
fn vector_attribute_is_optional_if_added_later_and_required_if_in_the_first_write() {
    let first = schema_with_vector();
    let schema = bind_schema(&first, &spec(&[("w", "[2]f32")]), None).expect("binds");
    assert_eq!((first.level(), schema.level()), (1, 6));
    let rows = r#"[{"id":1,"vector":[1]},{"id":2,"vector":[1],"w":null}]"#;
    let bound = bind(&schema, &write(json(rows), &[])).expect("binds");
    assert!(!bound.schema_changed);
    let error = bind(&schema, &write(json(r#"[{"id":1,"w":[1,2]}]"#), &[])).expect_err("no vector");
    assert!(error.message().contains("attribute `vector`"), "{error}");
}

#[test]
fn first_vector_attribute_added_to_a_namespace_needs_a_metric_and_sets_it() {
    let (first, added) = (schema_without_vector(), spec(&[("w", "[2]f32")]));
    let error = bind_schema(&first, &added, None).expect_err("no metric");
    assert!(error.message().contains("is required"), "{error}");
    let metric = Some(DistanceMetric::DotProduct);
    let schema = bind_schema(&first, &added, metric).expect("binds");
    assert_eq!((schema.metric, schema.level()), (metric, 6));
}

#[test]
fn missing_vectors_count_towards_the_size_of_a_write() {
    let rows = (0..13_000).map(|id| serde_json::json!({"id": id}));
    let request = with_metric(write(rows.collect(), &[("w", "[10752]f32")]));
    let error = bind(&schema_without_vector(), &request).expect_err("over 512 MiB as columns");
    assert_eq!(error.kind(), ErrorKind::TooLarge, "{error}");
}
