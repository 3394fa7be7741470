//! The keys by which segments order the codes of tenants, and those that a filter names.

use xxhash_rust::xxh3::xxh3_64;

use crate::filter::{BoundFilter, Comparison, Members, Target};
use crate::types::{AttrId, NamespaceSchema, Value};

/// The tenants that a filter is confined to.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Tenants {
    /// The tenant attribute.
    pub attr: AttrId,
    /// Ascending. Several values may have the same key.
    pub keys: Vec<u32>,
}

impl Tenants {
    /// The tenants of every row that matches; `None` if the schema declares none, or the filter does not name them.
    pub fn of(filter: &BoundFilter, schema: &NamespaceSchema) -> Option<Self> {
        let attr = schema.tenant()?;
        let mut keys = keys_of(filter, attr)?;
        keys.sort_unstable();
        keys.dedup();
        Some(Self { attr, keys })
    }
}

fn keys_of(filter: &BoundFilter, attr: AttrId) -> Option<Vec<u32>> {
    match filter {
        BoundFilter::And(filters) => filters
            .iter()
            .filter_map(|one| keys_of(one, attr))
            .min_by_key(Vec::len),
        BoundFilter::Or(filters) => {
            let keys: Option<Vec<_>> = filters.iter().map(|one| keys_of(one, attr)).collect();
            Some(keys?.concat())
        }
        BoundFilter::Compare {
            target,
            comparison: Comparison::Eq,
            operand,
        } if *target == Target::Attribute(attr) => Some(vec![key_of(operand)?]),
        BoundFilter::In { target, members } if *target == Target::Attribute(attr) => {
            match members {
                Members::Ints(all) => Some(all.iter().map(|one| key(&one.to_le_bytes())).collect()),
                Members::Uints(all) => {
                    Some(all.iter().map(|one| key(&one.to_le_bytes())).collect())
                }
                Members::Uuids(all) => Some(all.iter().map(|one| key(one.as_bytes())).collect()),
                Members::Strings(all) => Some(all.iter().map(|one| key(one.as_bytes())).collect()),
                Members::Bools(_) | Members::Floats(_) => None,
            }
        }
        _ => None,
    }
}

/// The key of the tenant that a value names.
pub fn key_of(value: &Value) -> Option<u32> {
    match value {
        Value::Int(number) => Some(key(&number.to_le_bytes())),
        Value::Uint(number) => Some(key(&number.to_le_bytes())),
        Value::Uuid(id) => Some(key(id.as_bytes())),
        Value::String(text) => Some(key(text.as_bytes())),
        _ => None,
    }
}

fn key(bytes: &[u8]) -> u32 {
    xxh3_64(bytes) as u32
}
