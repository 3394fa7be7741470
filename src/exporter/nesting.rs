//! Turns nested documents into columns, and remembers how, so that an import can undo it.

use std::collections::BTreeSet;

use serde_json::{Map, Value, json};

/// The objects and the lists of objects that the documents have had, by path.
#[derive(Debug, Default)]
pub(super) struct ObjectLayout {
    objects: BTreeSet<String>,
    lists: BTreeSet<String>,
}

impl ObjectLayout {
    /// A row with a column for each leaf of its objects. A list of objects becomes a list of JSON texts.
    pub(super) fn flatten(&mut self, row: &Value, schema: &Map<String, Value>) -> Value {
        let mut columns = Map::new();
        for (name, value) in row.as_object().into_iter().flatten() {
            self.add(name.clone(), value, schema, &mut columns);
        }
        Value::Object(columns)
    }

    fn add(
        &mut self,
        path: String,
        value: &Value,
        schema: &Map<String, Value>,
        columns: &mut Map<String, Value>,
    ) {
        match value {
            _ if !value.is_null() && schema.get(&path).is_some_and(super::is_json) => {
                drop(columns.insert(path, value.to_string().into()))
            }
            // An object that is an attribute itself is a sparse vector.
            Value::Object(entries) if !schema.contains_key(&path) => {
                for (key, value) in entries {
                    self.add(format!("{path}.{key}"), value, schema, columns);
                }
                self.objects.insert(path);
            }
            Value::Array(items) if items.iter().any(Value::is_object) => {
                columns.insert(path.clone(), items.iter().map(Value::to_string).collect());
                self.lists.insert(path);
            }
            leaf => drop(columns.insert(path, leaf.clone())),
        }
    }

    /// The values of the import's parameters `object` and `json`; `None` if all documents were flat.
    pub(super) fn into_json(self) -> Option<Value> {
        let is_flat = self.objects.is_empty() && self.lists.is_empty();
        (!is_flat).then(|| json!({"object": self.objects, "json": self.lists}))
    }
}
