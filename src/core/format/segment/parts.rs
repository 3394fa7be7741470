//! Lookup and decoding of the binary parts that follow the head of a footer.

use std::collections::BTreeMap;
use std::ops::Range;
use std::sync::Arc;

use super::head::{Head, names, section_name, text_section_name};
use super::signs::SignList;
use super::tenants::TenantCodes;
use super::vectors::VectorPages;
use crate::error::Result;
use crate::format::frame::corrupt;
use crate::index::{AttributeIndex, Section, SparseIndex, TextIndex};
use crate::rows::sparse::Width;
use crate::types::{AttrId, AttributeType};

/// The parts of the footer of the index file `key`.
pub(super) struct Parts<'a> {
    pub(super) key: &'a str,
    pub(super) spans: &'a BTreeMap<String, (u64, u64)>,
    pub(super) bytes: &'a [u8],
}

impl<'a> Parts<'a> {
    /// Like `get`, for a part that may be absent.
    pub(super) fn find(&self, name: &str) -> Result<Option<&'a [u8]>> {
        let is_present = self.spans.contains_key(name);
        is_present.then(|| self.get(name)).transpose()
    }

    pub(super) fn get(&self, name: &str) -> Result<&'a [u8]> {
        let span = self.spans.get(name);
        let part_bytes = span.and_then(|(start, end)| {
            let (start, end) = (usize::try_from(*start).ok()?, usize::try_from(*end).ok()?);
            self.bytes.get(start..end)
        });
        part_bytes.ok_or_else(|| {
            let expectation = format!("a range of {} bytes", self.bytes.len());
            corrupt(
                self.key,
                &format!("part `{name}`"),
                expectation,
                format_args!("{span:?}"),
            )
        })
    }
}

pub(super) fn vectors(
    key: &str,
    rows: u32,
    head: &Head,
    parts: &Parts<'_>,
) -> Result<Vec<VectorPages>> {
    let vectors = head
        .columns
        .iter()
        .filter_map(|(attr, column)| match column.kind {
            AttributeType::Vector { dims, element } => Some((*attr, (dims, element))),
            _ => None,
        });
    vectors
        .map(|(attr, shape)| {
            let pages = parts.get(&format!("{}{}", names::PAGES, attr.0))?;
            let validity_part = parts.find(&format!("{}{}", names::PRESENT, attr.0))?;
            let checks = section(key, &head.sections, &format!("{}{}", names::CHECKS, attr.0))?;
            let shape = (attr, shape, rows);
            VectorPages::decode(key, shape, pages, validity_part, checks, head.parquet_bytes)
        })
        .collect()
}

pub(super) fn tenant_codes(
    key: &str,
    head: &Head,
    parts: &Parts<'_>,
) -> Result<BTreeMap<AttrId, Arc<TenantCodes>>> {
    let mut all_codes = BTreeMap::new();
    for (attr, column) in &head.columns {
        if let AttributeType::Vector { dims, .. } = column.kind
            && let Some(directory) = parts.find(&format!("{}{}", names::TENANTS, attr.0))?
        {
            let section = section(
                key,
                &head.sections,
                &format!("{}{}", names::TENANT_CODES, attr.0),
            )?;
            all_codes.insert(
                *attr,
                Arc::new(TenantCodes::decode(key, dims, section, directory)?),
            );
        }
    }
    Ok(all_codes)
}

pub(super) fn sign_lists(
    key: &str,
    vectors: &[VectorPages],
    head: &Head,
    parts: &Parts<'_>,
) -> Result<BTreeMap<AttrId, Arc<SignList>>> {
    let mut lists = BTreeMap::new();
    for pages in vectors {
        let name = |prefix: &str| format!("{prefix}{}", pages.attr().0);
        if let Some(directory) = parts.find(&name(names::SIGNS))? {
            let section = section(key, &head.sections, &name(names::SIGN_CODES))?;
            let list = SignList::decode(key, (pages.dims(), pages.values()), section, directory)?;
            lists.insert(pages.attr(), Arc::new(list));
        }
    }
    Ok(lists)
}

pub(super) fn attributes(
    key: &str,
    rows: u32,
    head: &Head,
    parts: &Parts<'_>,
) -> Result<BTreeMap<AttrId, Arc<AttributeIndex>>> {
    let mut indexes = BTreeMap::new();
    for (attr, column) in &head.columns {
        let name = format!("{}{}", names::ATTRIBUTE, attr.0);
        if column.kind.is_sparse() || !head.parts.contains_key(&name) {
            continue;
        }
        let find_section = |part: Section| section(key, &head.sections, &section_name(*attr, part));
        let counts = (rows, column.nulls);
        let index = AttributeIndex::decode(column.kind, counts, find_section, parts.get(&name)?);
        let index = index.map_err(|error| error.within(&format!("object `{key}`, `{name}`")))?;
        indexes.insert(*attr, Arc::new(index));
    }
    Ok(indexes)
}

pub(super) fn sparse(
    key: &str,
    rows: u32,
    head: &Head,
    parts: &Parts<'_>,
) -> Result<BTreeMap<AttrId, Arc<SparseIndex>>> {
    let mut indexes = BTreeMap::new();
    for (attr, column) in &head.columns {
        let name = format!("{}{}", names::ATTRIBUTE, attr.0);
        if !column.kind.is_sparse() || !head.parts.contains_key(&name) {
            continue;
        }
        let find_section = |part: Section| section(key, &head.sections, &section_name(*attr, part));
        let index = SparseIndex::decode(
            rows,
            Width::of(column.kind),
            find_section,
            parts.get(&name)?,
        );
        let index = index.map_err(|error| error.within(&format!("object `{key}`, `{name}`")))?;
        indexes.insert(*attr, Arc::new(index));
    }
    Ok(indexes)
}

pub(super) fn texts(
    key: &str,
    rows: u32,
    head: &Head,
    parts: &Parts<'_>,
) -> Result<BTreeMap<AttrId, Arc<TextIndex>>> {
    let mut indexes = BTreeMap::new();
    for attr in head.columns.keys() {
        let name = format!("{}{}", names::TEXT, attr.0);
        if !head.parts.contains_key(&name) {
            continue;
        }
        let find_section = |part| section(key, &head.sections, &text_section_name(*attr, part));
        let index = TextIndex::decode(rows, find_section, parts.get(&name)?);
        let index = index.map_err(|error| error.within(&format!("object `{key}`, `{name}`")))?;
        indexes.insert(*attr, Arc::new(index));
    }
    Ok(indexes)
}

pub(super) fn section(
    key: &str,
    sections: &BTreeMap<String, (u64, u64)>,
    name: &str,
) -> Result<Range<u64>> {
    match sections.get(name) {
        Some((start, end)) if start <= end => Ok(*start..*end),
        other => Err(corrupt(
            key,
            &format!("section `{name}`"),
            "a range",
            format_args!("{other:?}"),
        )),
    }
}
