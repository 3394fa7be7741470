//! The text that lies on a page without being part of it: the entries of a form, and what was typed onto the page.

use std::collections::BTreeSet;

use unpdf::parser::backend::decode_text_simple;
use unpdf::parser::raw::{PdfDict, PdfObject, RawDocument, stream};

use super::excerpt::ObjectId;

/// The flag of a hidden annotation, and that of a field for a password.
const HIDDEN: i64 = 1 << 1;
const PASSWORD: i64 = 1 << 13;
/// The fields above a widget that are looked at, which may form a cycle.
const PARENTS_MAX: usize = 16;

struct Annotation<'a> {
    pdf: &'a RawDocument,
    dict: &'a PdfDict,
}

fn entry<'a>(pdf: &'a RawDocument, dict: &'a PdfDict, key: &str) -> Option<&'a PdfObject> {
    dict.get(key.as_bytes()).map(|value| pdf.resolve(value))
}

impl<'a> Annotation<'a> {
    /// The field's own entry, or that of the nearest field above it.
    fn get(&self, key: &str) -> Option<&'a PdfObject> {
        let parent = |dict: &&'a PdfDict| entry(self.pdf, dict, "Parent")?.as_dict();
        let mut fields = std::iter::successors(Some(self.dict), parent).take(PARENTS_MAX);
        fields.find_map(|dict| entry(self.pdf, dict, key))
    }

    fn has_flag(&self, key: &str, flag: i64) -> bool {
        self.get(key)
            .and_then(PdfObject::as_i64)
            .is_some_and(|flags| flags & flag != 0)
    }

    /// The label of a choice, which a list of options may give beside its value.
    fn option_label(&self, value: &'a PdfObject) -> &'a PdfObject {
        let options = self
            .get("Opt")
            .and_then(PdfObject::as_array)
            .unwrap_or_default();
        let label =
            options
                .iter()
                .find_map(|option| match self.pdf.resolve(option).as_array()? {
                    [own_value, label] if own_value == value => Some(label),
                    _ => None,
                });
        label.unwrap_or(value)
    }

    fn text_of(&self, value: &'a PdfObject) -> Option<String> {
        let text = |value: &'a PdfObject| match self.option_label(self.pdf.resolve(value)) {
            PdfObject::Name(name) if name == b"Off" => None,
            PdfObject::Str(bytes) | PdfObject::Name(bytes) => Some(decode_text_simple(bytes)),
            PdfObject::Stream(text) => Some(decode_text_simple(&stream::decompress(text).ok()?)),
            _ => None,
        };
        let values = value.as_array().unwrap_or(std::slice::from_ref(value));
        let text = Vec::from_iter(values.iter().filter_map(text)).join(", ");
        Some(text.replace(|sign: char| sign.is_control(), " "))
            .filter(|text| !text.trim().is_empty())
    }

    fn visible_text(&self) -> Option<String> {
        match self.get("Subtype")?.as_name()? {
            _ if self.has_flag("F", HIDDEN) || self.has_flag("Ff", PASSWORD) => None,
            b"FreeText" => self.text_of(self.get("Contents")?),
            b"Widget" => {
                let value = self.text_of(self.get("V")?)?;
                // The field's own name is often a number.
                let label = self.get("TU").and_then(|label| self.text_of(label));
                Some(label.map_or(value.clone(), |label| {
                    format!("{}: {value}", label.trim_end_matches([':', ' ']))
                }))
            }
            _ => None,
        }
    }
}

/// A line for each entry on a page. The buttons of one choice share theirs.
pub(super) fn entries(pdf: &RawDocument, page: ObjectId) -> Vec<String> {
    let annotations = pdf
        .get_dict(page)
        .ok()
        .and_then(|page| entry(pdf, page, "Annots")?.as_array());
    let dicts = annotations
        .into_iter()
        .flatten()
        .filter_map(|annotation| pdf.resolve(annotation).as_dict());
    let mut seen = BTreeSet::new();
    let texts = dicts.filter_map(|dict| Annotation { pdf, dict }.visible_text());
    texts.filter(|text| seen.insert(text.clone())).collect()
}

/// Whether the file has a form in XML, which only a few viewers show.
pub(super) fn has_xfa(pdf: &RawDocument) -> bool {
    let form = pdf
        .catalog()
        .ok()
        .and_then(|catalog| entry(pdf, catalog, "AcroForm")?.as_dict());
    form.is_some_and(|form| form.contains_key(&b"XFA"[..]))
}
