//! Programs that were written against the released OpenAPI document keep working.
//!
//! A request may only become more lenient. A response keeps its fields and their types, but may gain fields, and values of an enum.

use std::collections::{BTreeMap, BTreeSet};

use serde_json::{Value, json};

/// The schemas at one place in a body, with references and alternatives resolved.
#[derive(Debug, Default)]
struct Place {
    types: BTreeSet<String>,
    enum_values: BTreeSet<String>,
    is_required: bool,
}

type Places = BTreeMap<String, Place>;

fn items(list: &Value) -> impl Iterator<Item = &Value> {
    list.as_array().into_iter().flatten()
}

fn entries(object: &Value) -> impl Iterator<Item = (&String, &Value)> {
    object.as_object().into_iter().flatten()
}

/// Adds the places of a schema. `references` are those that lead to it, which a recursive schema would follow for ever.
fn add_schema(
    places: &mut Places,
    document: &Value,
    path: &str,
    schema: &Value,
    references: &[&str],
) {
    let place = places.entry(path.to_owned()).or_default();
    let types = items(&schema["type"]).chain([&schema["type"]]);
    place
        .types
        .extend(types.filter_map(Value::as_str).map(str::to_owned));
    place
        .enum_values
        .extend(items(&schema["enum"]).map(Value::to_string));
    if let Some(reference) = schema["$ref"]
        .as_str()
        .filter(|name| !references.contains(name))
    {
        let target = document.pointer(&reference[1..]).expect("a component");
        add_schema(
            places,
            document,
            path,
            target,
            &[references, &[reference]].concat(),
        );
    }
    for part in ["anyOf", "oneOf", "allOf"]
        .into_iter()
        .flat_map(|key| items(&schema[key]))
    {
        add_schema(places, document, path, part, references);
    }
    for key in ["items", "additionalProperties"]
        .into_iter()
        .filter(|key| schema[key].is_object())
    {
        add_schema(
            places,
            document,
            &format!("{path} > *"),
            &schema[key],
            references,
        );
    }
    for (name, property) in entries(&schema["properties"]) {
        let path = format!("{path} > {name}");
        add_schema(places, document, &path, property, references);
        places.entry(path).or_default().is_required |=
            items(&schema["required"]).any(|required| required == name);
    }
}

fn places(document: &Value) -> Places {
    let mut places = Places::new();
    for (route, methods) in entries(&document["paths"]) {
        for (method, operation) in entries(methods) {
            let request = format!("request {method} {route}");
            places.entry(request.clone()).or_default();
            for parameter in items(&operation["parameters"]) {
                let path = format!("{request} > {} {}", parameter["in"], parameter["name"]);
                add_schema(&mut places, document, &path, &parameter["schema"], &[]);
                places.entry(path).or_default().is_required = parameter["required"] == true;
            }
            let responses = entries(&operation["responses"])
                .map(|(status, body)| (format!("response {status} {method} {route}"), body));
            for (path, body) in responses.chain([(request, &operation["requestBody"])]) {
                places.entry(path.clone()).or_default();
                for (media_type, content) in entries(&body["content"]) {
                    add_schema(
                        &mut places,
                        document,
                        &format!("{path} > {media_type}"),
                        &content["schema"],
                        &[],
                    );
                }
            }
        }
    }
    places
}

/// Whether `outer` allows all that `inner` does. An empty set allows everything.
fn includes(outer: &BTreeSet<String>, inner: &BTreeSet<String>) -> bool {
    outer.is_empty() || (!inner.is_empty() && inner.is_subset(outer))
}

fn breaking_changes(old: &Value, new: &Value) -> Vec<String> {
    let (old, new) = (places(old), places(new));
    let removed = old.keys().filter(|path| !new.contains_key(*path));
    let changed =
        new.iter().filter(
            |(path, now)| match (old.get(*path), path.starts_with("request")) {
                (Some(before), true) => {
                    !includes(&now.types, &before.types)
                        || !includes(&now.enum_values, &before.enum_values)
                        || (now.is_required && !before.is_required)
                }
                (Some(before), false) => {
                    !includes(&before.types, &now.types) || (before.is_required && !now.is_required)
                }
                // A field of an object that is a new alternative was in no valid request.
                (None, true) => {
                    let parent = path
                        .rsplit_once(" > ")
                        .and_then(|(parent, _)| old.get(parent));
                    now.is_required
                        && parent.is_some_and(|parent| {
                            parent.types.is_empty() || parent.types.contains("object")
                        })
                }
                (None, false) => false,
            },
        );
    removed
        .chain(changed.map(|(path, _)| path))
        .cloned()
        .collect()
}

fn read(path: &str) -> Value {
    serde_json::from_slice(&std::fs::read(path).expect(path)).expect("JSON")
}

#[test]
fn openapi_document_has_no_breaking_change_since_the_release() {
    let (released, current) = (
        read("released/openapi.json"),
        read("../../docs/openapi.json"),
    );
    assert_eq!(breaking_changes(&released, &current), [""; 0]);
}

#[test]
fn removed_routes_stricter_requests_and_looser_responses_are_breaking() {
    let old = read("released/openapi.json");
    for (pointer, value, is_breaking) in [
        ("/paths/~1livez", json!({}), true),
        (
            "/components/schemas/DistanceMetric/enum",
            json!(["dot_product"]),
            true,
        ),
        (
            "/components/schemas/MultiQuery/required",
            json!(["queries", "fusion"]),
            true,
        ),
        ("/components/schemas/MultiQuery/required", json!([]), false),
        (
            "/components/schemas/MultiQuery/properties/rerank_by",
            json!({"type": ["array", "null", "object"], "properties": {"new": {}}, "required": ["new"]}),
            false,
        ),
        (
            "/components/schemas/MultiQuery/properties/fusion",
            json!({"anyOf": [old["components"]["schemas"]["MultiQuery"]["properties"]["fusion"], {"properties": {"new": {}}, "required": ["new"]}]}),
            true,
        ),
        ("/components/schemas/CommitReply/required", json!([]), true),
        (
            "/components/schemas/CommitReply/properties",
            json!({}),
            true,
        ),
        (
            "/components/schemas/CommitReply/properties/seq/type",
            json!("string"),
            true,
        ),
    ] {
        let mut new = old.clone();
        *new.pointer_mut(pointer).expect(pointer) = value;
        assert_eq!(
            !breaking_changes(&old, &new).is_empty(),
            is_breaking,
            "{pointer}"
        );
    }
}
