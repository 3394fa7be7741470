//! The indexes of filterable attributes and of sparse vectors, which share the names of their sections.

use std::sync::Arc;

use super::interface::{IndexDraft, SealedColumn, SegmentIndex, StoredColumn, attribute_of};
use crate::error::Result;
use crate::format::segment::head::{names, section_name};
use crate::format::segment::region::Region;
use crate::index::{self, AttributeIndex, Pages, Section, SparseIndex};
use crate::rows::sparse::Width;
use crate::types::{AttrId, AttributeSchema, AttributeType};

/// Whether a type supports a filter index. Lists that have always been empty have no type yet.
fn is_indexable(kind: AttributeType) -> bool {
    match kind {
        AttributeType::Scalar(_) | AttributeType::Array(_) => true,
        AttributeType::ArrayUnknown
        | AttributeType::Bytes
        | AttributeType::Sparse
        | AttributeType::SparseF32
        | AttributeType::Vector { .. } => false,
    }
}

fn append(
    draft: &mut IndexDraft<'_>,
    attr: AttrId,
    sections: impl IntoIterator<Item = (Section, Vec<u8>)>,
    directory: &[u8],
) {
    for (section, bytes) in sections {
        draft.add_section(section_name(attr, section), &bytes);
    }
    draft.add_part(names::ATTRIBUTE, attr, directory);
}

impl SegmentIndex for Arc<AttributeIndex> {
    fn build(draft: &mut IndexDraft<'_>, attribute: &AttributeSchema) -> Result<()> {
        let attr = attribute.id;
        if !is_indexable(attribute.kind) || !draft.has_values(attr) {
            return Ok(());
        }
        if !attribute.filterable {
            draft
                .unindexed
                .extend((attr != AttrId::SEQ).then_some(attr));
        } else if let Some(built) =
            index::build(draft.rows.chunks, attr, attribute.kind, draft.offset())?
        {
            append(draft, attr, built.sections, &built.index.encode());
        }
        Ok(())
    }

    fn open(stored: &StoredColumn<'_>) -> Result<Option<Self>> {
        let kind = stored.column.kind;
        let (false, Some(directory)) = (kind.is_sparse(), stored.part(names::ATTRIBUTE)?) else {
            return Ok(None);
        };
        let section = |section| stored.section(&section_name(stored.attr, section));
        let counts = (stored.n_rows(), stored.column.nulls);
        let index = AttributeIndex::decode(kind, counts, section, directory);
        let index = index.map_err(|error| stored.locate(names::ATTRIBUTE, error))?;
        Ok(Some(Self::new(index)))
    }

    fn region_of(section: &str) -> Option<Region> {
        attribute_of(section, names::ATTRIBUTE).map(Region::Index)
    }

    fn verify(&self, sealed: &SealedColumn<'_>) -> Result<()> {
        index::verify(
            self,
            sealed.rows.chunks,
            sealed.attr,
            &Pages::whole(sealed.file),
        )
    }

    fn footer_bytes(&self) -> usize {
        self.memory_bytes()
    }
}

impl SegmentIndex for Arc<SparseIndex> {
    fn build(draft: &mut IndexDraft<'_>, attribute: &AttributeSchema) -> Result<()> {
        let attr = attribute.id;
        if !attribute.kind.is_sparse() || !draft.has_values(attr) {
            return Ok(());
        }
        let width = Width::of(attribute.kind);
        if let Some(built) = index::build_sparse(draft.rows.chunks, attr, width, draft.offset())? {
            append(draft, attr, built.sections, &built.index.encode());
        }
        Ok(())
    }

    fn open(stored: &StoredColumn<'_>) -> Result<Option<Self>> {
        let kind = stored.column.kind;
        let (true, Some(directory)) = (kind.is_sparse(), stored.part(names::ATTRIBUTE)?) else {
            return Ok(None);
        };
        let section = |section| stored.section(&section_name(stored.attr, section));
        let index = SparseIndex::decode(stored.n_rows(), Width::of(kind), section, directory);
        let index = index.map_err(|error| stored.locate(names::ATTRIBUTE, error))?;
        Ok(Some(Self::new(index)))
    }

    fn verify(&self, sealed: &SealedColumn<'_>) -> Result<()> {
        index::verify_sparse(
            self,
            sealed.rows.chunks,
            sealed.attr,
            &Pages::whole(sealed.file),
        )
    }

    fn footer_bytes(&self) -> usize {
        self.memory_bytes()
    }
}
