//! The codes of a vector attribute: by cluster, by row and by tenant.

use std::ops::Range;
use std::sync::Arc;

use super::interface::{
    IndexDraft, SealedColumn, SegmentIndex, StoredColumn, attribute_of, find, name_of,
};
use crate::error::Result;
use crate::format::segment::clusters::{VectorClusters, VectorIndex};
use crate::format::segment::head::names;
use crate::format::segment::read_back::{PLACEHOLDER_KEY, mismatch, slice_file};
use crate::format::segment::region::Region;
use crate::format::segment::signs::SignList;
use crate::format::segment::tenants::{self, TenantCodes};
use crate::format::segment::vectors::VectorPages;
use crate::types::{AttrId, AttributeSchema};

fn take_codes(draft: &mut IndexDraft<'_>, prefix: &str, attr: AttrId) -> Option<Vec<u8>> {
    draft.codes.get_mut(&attr)?.remove(prefix)
}

fn append_codes(draft: &mut IndexDraft<'_>, prefix: &str, attr: AttrId) {
    if let Some(bytes) = take_codes(draft, prefix, attr) {
        draft.add_section(name_of(prefix, attr), &bytes);
    }
}

impl SegmentIndex for VectorIndex {
    fn build(draft: &mut IndexDraft<'_>, attribute: &AttributeSchema) -> Result<()> {
        let attr = attribute.id;
        append_codes(draft, names::SCAN_CODES, attr);
        append_codes(draft, names::ROW_CODES, attr);
        if let Some(clusters) = take_codes(draft, names::CLUSTERS, attr) {
            draft
                .lead_sections
                .push((name_of(names::CLUSTERS, attr), clusters));
        }
        Ok(())
    }

    fn open(stored: &StoredColumn<'_>) -> Result<Option<Self>> {
        let section = |prefix| {
            let span = stored.head.sections.get(&name_of(prefix, stored.attr))?;
            Some(span.0..span.1)
        };
        let index = |_| {
            Some(Self {
                clusters: section(names::CLUSTERS)?,
                scan_codes: section(names::SCAN_CODES)?,
                row_codes: section(names::ROW_CODES)?,
            })
        };
        Ok(find::<VectorPages>(stored.earlier).and_then(index))
    }

    fn region_of(section: &str) -> Option<Region> {
        let attribute = |prefix| attribute_of(section, prefix);
        (attribute(names::SCAN_CODES).map(Region::ScanCodes))
            .or(attribute(names::ROW_CODES).map(Region::RowCodes))
            .or(attribute(names::CLUSTERS).map(Region::Centroids))
    }

    /// Checks that every row with a vector is in exactly one cluster.
    fn verify(&self, sealed: &SealedColumn<'_>) -> Result<()> {
        let metric = sealed.rows.schema.index_metric(sealed.attr);
        let Some((pages, metric)) = find::<VectorPages>(sealed.indexes).zip(metric) else {
            return Ok(());
        };
        let head = slice_file(sealed.file, self.clusters.clone())?;
        let shape = (metric, pages.dims(), pages.values());
        let stored_clusters = VectorClusters::decode(PLACEHOLDER_KEY, self, shape, head)?;
        let mut clustered_rows = Vec::with_capacity(pages.values() as usize);
        for cluster in 0..stored_clusters.clusters.len() {
            let codes = slice_file(sealed.file, stored_clusters.scan_codes(cluster))?;
            let (_, rows) = stored_clusters.split(cluster, codes);
            clustered_rows.extend(
                rows.as_chunks()
                    .0
                    .iter()
                    .map(|row| u32::from_le_bytes(*row)),
            );
        }
        clustered_rows.sort_unstable();
        // There are as many slots as vectors, so without duplicates none is missing.
        let has_vector = |row: &u32| pages.value_of(*row).is_some();
        let are_distinct = clustered_rows.is_sorted_by(|a, b| a < b);
        if are_distinct && clustered_rows.iter().all(has_vector) {
            Ok(())
        } else {
            Err(mismatch("rows of clusters"))
        }
    }

    /// Beside a vector index, only narrow filters read the codes.
    fn seldom_read_ranges(&self, is_covered: bool) -> Vec<Range<u64>> {
        if !is_covered {
            return Vec::new();
        }
        vec![self.scan_codes.clone(), self.row_codes.clone()]
    }

    fn footer_bytes(&self) -> usize {
        size_of::<Self>()
    }
}

impl SegmentIndex for Arc<SignList> {
    fn build(draft: &mut IndexDraft<'_>, attribute: &AttributeSchema) -> Result<()> {
        append_codes(draft, names::SIGN_CODES, attribute.id);
        if let Some(directory) = take_codes(draft, names::SIGNS, attribute.id) {
            draft.add_part(names::SIGNS, attribute.id, &directory);
        }
        Ok(())
    }

    fn open(stored: &StoredColumn<'_>) -> Result<Option<Self>> {
        if let Some(pages) = find::<VectorPages>(stored.earlier)
            && let Some(directory) = stored.part(names::SIGNS)?
        {
            let section = stored.section(&name_of(names::SIGN_CODES, stored.attr))?;
            let shape = (pages.dims(), pages.values());
            let list = SignList::decode(stored.key(), shape, section, directory)?;
            return Ok(Some(Self::new(list)));
        }
        Ok(None)
    }

    fn region_of(section: &str) -> Option<Region> {
        attribute_of(section, names::SIGN_CODES).map(Region::Signs)
    }

    fn seldom_read_ranges(&self, _is_covered: bool) -> Vec<Range<u64>> {
        let range = self.centroids.start..self.codes.end;
        vec![range]
    }

    fn footer_bytes(&self) -> usize {
        self.memory_bytes()
    }
}

impl SegmentIndex for Arc<TenantCodes> {
    fn build(draft: &mut IndexDraft<'_>, attribute: &AttributeSchema) -> Result<()> {
        let attr = attribute.id;
        if draft.codes.contains_key(&attr)
            && let Some(tenant) = draft.rows.schema.tenant()
            && let Some(metric) = draft.rows.schema.index_metric(attr)
        {
            let (codes, directory) = tenants::build(draft.rows.chunks, attr, tenant, metric);
            draft.add_section(name_of(names::TENANT_CODES, attr), &codes);
            draft.add_part(names::TENANTS, attr, &directory);
        }
        Ok(())
    }

    fn open(stored: &StoredColumn<'_>) -> Result<Option<Self>> {
        if let Some(pages) = find::<VectorPages>(stored.earlier)
            && let Some(directory) = stored.part(names::TENANTS)?
        {
            let section = stored.section(&name_of(names::TENANT_CODES, stored.attr))?;
            let codes = TenantCodes::decode(stored.key(), pages.dims(), section, directory)?;
            return Ok(Some(Self::new(codes)));
        }
        Ok(None)
    }

    fn footer_bytes(&self) -> usize {
        self.memory_bytes()
    }
}
