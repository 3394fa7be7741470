//! Checks that `docs/openapi.json` is current and complete.

use std::collections::BTreeSet;

use serde_json::Value;

use super::builder::Builder;

/// Builds the document in the order of the paths, which decides which of two types of one name gets a number.
fn document() -> Value {
    let mut builder = Builder::new();
    for route in crate::http::routes() {
        if let Some(description) = route.description {
            let method = route.method.as_str().to_lowercase();
            builder.route(&method, route.path, description);
        }
    }
    builder.finish()
}

#[test]
#[expect(
    clippy::disallowed_methods,
    reason = "a switch of this test, not a setting"
)]
fn checked_in_openapi_document_matches_the_generated_one() {
    let text = format!("{:#}\n", document());
    if std::env::var_os("ELACSYM_TEST_WRITE_GOLDEN").is_some() {
        return std::fs::write("docs/openapi.json", text).expect("the document is written");
    }
    assert!(
        text == super::DOCUMENT,
        "docs/openapi.json is stale: run `ELACSYM_TEST_WRITE_GOLDEN=1 cargo test -p elacsym --lib openapi`"
    );
}

#[test]
fn documented_routes_match_the_served_routes() {
    let document = document();
    let paths = document["paths"].as_object().expect("paths");
    let documented_paths: BTreeSet<&str> = paths.keys().map(String::as_str).collect();
    let served_paths = crate::http::routes().iter().map(|route| route.path);
    assert_eq!(
        documented_paths,
        served_paths
            .filter(|path| !crate::http::console::serves_path(path))
            .collect()
    );
}

#[test]
fn every_openapi_schema_reference_names_a_defined_component() {
    let document = document();
    let text = document.to_string();
    for reference_text in text.split("\"#/components/schemas/").skip(1) {
        let name = reference_text.split('"').next().unwrap_or_default();
        let component = &document["components"]["schemas"][name];
        assert!(component.is_object(), "{name}");
    }
}
