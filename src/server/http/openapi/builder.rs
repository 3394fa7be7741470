//! Assembles an OpenAPI document from operations and the schemas of their types.

use schemars::generate::SchemaSettings;
use schemars::transform::RecursiveTransform;
use schemars::{JsonSchema, Schema, SchemaGenerator};
use serde_json::{Value, json};

use elacsym_api::wire::status::ErrorReply;

/// The entry of a route in the document.
#[derive(Debug, Clone, Copy)]
pub(in crate::http) struct Description {
    pub(in crate::http) id: &'static str,
    pub(in crate::http) summary: &'static str,
    /// Adds the parameters, the body and the responses.
    pub(in crate::http) add_schemas: fn(&mut Operation<'_>),
}

/// A document under construction.
pub(super) struct Builder {
    paths: Value,
    requests: SchemaGenerator,
    responses: SchemaGenerator,
}

impl Builder {
    pub(super) fn new() -> Self {
        let settings = SchemaSettings::draft2020_12()
            .with(|settings| settings.definitions_path = "/components/schemas".into())
            .with_transform(RecursiveTransform(normalize));
        Self {
            paths: json!({}),
            requests: settings.clone().into_generator(),
            responses: settings
                .for_serialize()
                .with_transform(RecursiveTransform(omit_nulls))
                .into_generator(),
        }
    }

    /// Adds an operation with its path parameters, its error response and its own schemas.
    pub(super) fn route(&mut self, method: &str, path: &str, description: Description) {
        let error = match path.starts_with(crate::http::paths::ICEBERG) {
            true => content(
                self.responses
                    .subschema_for::<serde_json::Map<String, Value>>(),
            ),
            false => content(self.responses.subschema_for::<ErrorReply<'_>>()),
        };
        let json = &mut self.paths[path][method];
        *json = json!({"operationId": description.id, "summary": description.summary});
        json["responses"]["default"] =
            json!({"description": "See docs/errors.md.", "content": error});
        let mut operation = Operation {
            json,
            requests: &mut self.requests,
            responses: &mut self.responses,
        };
        if path.contains("{ns}") {
            let name = json!({"type": "string", "pattern": "^[A-Za-z0-9._-]{1,128}$"});
            operation.parameter("path", "ns", &name);
        }
        for name in ["token", "id", "name"] {
            if path.contains(&format!("{{{name}}}")) {
                operation.parameter("path", name, &json!({"type": "string"}));
            }
        }
        (description.add_schemas)(&mut operation);
    }

    pub(super) fn finish(mut self) -> Value {
        let mut schemas = self.requests.take_definitions(true);
        for (name, schema) in self.responses.take_definitions(true) {
            let known_schema = schemas.entry(&name).or_insert_with(|| schema.clone());
            assert_eq!(*known_schema, schema, "two components are named `{name}`");
        }
        json!({
            "openapi": "3.1.0",
            "info": {
                "title": "Elacsym",
                "version": env!("CARGO_PKG_VERSION"),
                "description": "Search on object storage. The data plane is compatible with turbopuffer's API and extends it.",
            },
            "security": [{"key": []}],
            "paths": self.paths,
            "components": {"schemas": schemas, "securitySchemes": {"key": {"type": "http", "scheme": "bearer"}}},
        })
    }
}

/// A method on a path.
pub(in crate::http) struct Operation<'a> {
    json: &'a mut Value,
    requests: &'a mut SchemaGenerator,
    responses: &'a mut SchemaGenerator,
}

impl Operation<'_> {
    pub(in crate::http) fn body<T: JsonSchema>(&mut self) -> &mut Self {
        let content = content(self.requests.subschema_for::<T>());
        self.json["requestBody"] = json!({"required": true, "content": content});
        self
    }

    pub(in crate::http) fn optional_body<T: JsonSchema>(&mut self) -> &mut Self {
        self.body::<T>();
        self.json["requestBody"]["required"] = json!(false);
        self
    }

    /// Adds an alternative to the body.
    pub(in crate::http) fn or<T: JsonSchema>(&mut self) -> &mut Self {
        let schema = &mut self.json["requestBody"]["content"]["application/json"]["schema"];
        *schema = json!({"anyOf": [schema.take(), self.requests.subschema_for::<T>()]});
        self
    }

    /// Accepts a file of this media type as the body.
    pub(in crate::http) fn file(&mut self, media_type: &str) -> &mut Self {
        let body = &mut self.json["requestBody"];
        body["required"] = json!(true);
        body["content"][media_type]["schema"] = json!({"type": "string", "format": "binary"});
        self
    }

    /// Adds a response without a schema.
    pub(in crate::http) fn status(&mut self, status: u16) -> &mut Self {
        let reason = axum::http::StatusCode::from_u16(status)
            .expect("a status code")
            .canonical_reason();
        self.json["responses"][status.to_string()]["description"] = json!(reason);
        self
    }

    pub(in crate::http) fn reply<T: JsonSchema>(&mut self, status: u16) -> &mut Self {
        self.json["responses"][status.to_string()]["content"] =
            content(self.responses.subschema_for::<T>());
        self.status(status)
    }

    pub(in crate::http) fn query(&mut self, name: &str, schema: &Value) -> &mut Self {
        self.parameter("query", name, schema)
    }

    pub(in crate::http) fn idempotent(&mut self) -> &mut Self {
        let key = json!({"type": "string", "minLength": 1, "maxLength": 255});
        self.parameter("header", "Idempotency-Key", &key)
    }

    fn parameter(&mut self, place: &str, name: &str, schema: &Value) -> &mut Self {
        let parameter =
            json!({"name": name, "in": place, "required": place == "path", "schema": schema});
        match &mut self.json["parameters"] {
            Value::Array(parameters) => parameters.push(parameter),
            absent => *absent = json!([parameter]),
        }
        self
    }
}

fn content(schema: Schema) -> Value {
    json!({"application/json": {"schema": schema}})
}

/// Drops Rust's number formats and defaults, and closes structs to unknown fields.
fn normalize(schema: &mut Schema) {
    schema.remove("format");
    schema.remove("default");
    if schema.get("properties").is_some() && schema.get("additionalProperties").is_none() {
        schema.insert("additionalProperties".into(), false.into());
    }
}

/// Removes null from the optional fields of a response, which are omitted instead, unless they are marked `nullable`.
fn omit_nulls(schema: &mut Schema) {
    let required_fields = schema.get("required").and_then(Value::as_array);
    let required_fields = required_fields.cloned().unwrap_or_default();
    let fields = schema.get_mut("properties").and_then(Value::as_object_mut);
    for (name, field) in fields.into_iter().flatten() {
        let Value::Object(field) = field else {
            continue;
        };
        if field.remove("nullable").is_some() || required_fields.contains(&json!(name)) {
            continue;
        }
        if let Some(Value::Array(types)) = field.get("type")
            && let [only, null] = types.as_slice()
            && null == "null"
        {
            field.insert("type".into(), only.clone());
        }
        if let Some(Value::Array(mut choices)) = field.remove("anyOf") {
            choices.retain(|choice| choice["type"] != "null");
            match choices.as_mut_slice() {
                [Value::Object(only)] => field.append(only),
                _ => drop(field.insert("anyOf".into(), choices.into())),
            }
        }
    }
}
