//! The full-text index of an attribute.

use std::sync::Arc;

use super::interface::{IndexDraft, SealedColumn, SegmentIndex, StoredColumn, attribute_of};
use crate::error::Result;
use crate::format::segment::head::{names, text_section_name};
use crate::format::segment::read_back::mismatch;
use crate::format::segment::region::Region;
use crate::index::{self, TextIndex, TextSection};
use crate::text::Analyzer;
use crate::types::AttributeSchema;

impl SegmentIndex for Arc<TextIndex> {
    fn build(draft: &mut IndexDraft<'_>, attribute: &AttributeSchema) -> Result<()> {
        let attr = attribute.id;
        let (Some(text), true) = (&attribute.full_text, draft.has_values(attr)) else {
            return Ok(());
        };
        let mut analyzer = Analyzer::new(&text.analysis);
        let built = index::build_text(
            draft.rows.chunks,
            attr,
            draft.offset(),
            |texts, on_token| {
                analyzer.tokenize(texts, on_token);
            },
        )?;
        for (section, bytes) in built.sections {
            draft.add_section(text_section_name(attr, section), &bytes);
            if section == TextSection::Lists {
                draft.terms_start = Some(draft.file.len());
            }
        }
        draft.add_part(names::TEXT, attr, &built.index.encode());
        draft
            .text_sums
            .insert(attr, (built.sums, built.position_sum));
        Ok(())
    }

    fn open(stored: &StoredColumn<'_>) -> Result<Option<Self>> {
        let Some(directory) = stored.part(names::TEXT)? else {
            return Ok(None);
        };
        let section = |section| stored.section(&text_section_name(stored.attr, section));
        let index = TextIndex::decode(stored.n_rows(), section, directory);
        let index = index.map_err(|error| stored.locate(names::TEXT, error))?;
        Ok(Some(Self::new(index)))
    }

    fn region_of(section: &str) -> Option<Region> {
        let attr = attribute_of(section, names::TEXT)?;
        Some(match section.rsplit('.').next() {
            Some("dictionary") => Region::Terms(attr),
            Some("positions" | "offsets") => Region::Positions(attr),
            Some("lengths") => Region::Lengths(attr),
            _ => Region::Postings(attr),
        })
    }

    fn verify(&self, sealed: &SealedColumn<'_>) -> Result<()> {
        let sums = sealed.text_sums.get(&sealed.attr);
        let (sums, position_sum) = sums.ok_or_else(|| mismatch("texts"))?;
        index::verify_text(self, sums, sealed.file)?;
        index::verify_positions(self, *position_sum, sealed.file)
    }

    fn footer_bytes(&self) -> usize {
        self.memory_bytes()
    }
}
