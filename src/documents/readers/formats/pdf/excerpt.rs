//! A few pages of a PDF as a file of their own.
//!
//! unpdf walks the tree of all pages several times for each page, so its time for a whole file goes with the square of the pages.

use std::borrow::Cow;
use std::collections::{BTreeMap, BTreeSet};
use std::iter::successors;

use unpdf::parser::raw::{PdfDict, PdfObject, PdfStream, RawDocument, stream};

use super::streams::{with_reversed_ligatures, without_overprints};
use super::syntax::{push_name, push_string};

/// The number and the generation of an object.
pub(super) type ObjectId = (u32, u16);

/// The lists that lead from one page to all others: the children in a tree, and the beads of an article.
const OUTWARD_LISTS: [&[u8]; 2] = [b"Kids", b"B"];
/// The entries of a stream's dictionary that describe its stored data.
const DATA_KEYS: [&[u8]; 3] = [b"Length", b"Filter", b"DecodeParms"];

/// The entries that a page may inherit from its ancestors in the tree of pages.
const INHERITED_KEYS: [&[u8]; 4] = [b"Resources", b"MediaBox", b"CropBox", b"Rotate"];
/// The ancestors that are followed, which may form a cycle.
const ANCESTORS_MAX: usize = 64;

/// A function that rewrites the data of a stream, if it needs that.
type Rewrite = fn(&[u8]) -> Option<Vec<u8>>;

struct Excerpt<'a> {
    pdf: &'a RawDocument,
    /// The objects that are written or pending.
    known: BTreeSet<ObjectId>,
    pending: Vec<ObjectId>,
    /// The streams whose kind only a reference to them tells.
    rewrites: BTreeMap<ObjectId, Rewrite>,
}

/// A file with these pages, all that they refer to, and the title. It is not encrypted, and its pictures are empty.
pub(super) fn write(pdf: &RawDocument, pages: &[ObjectId]) -> Vec<u8> {
    let mut excerpt = Excerpt {
        pdf,
        known: pages.iter().copied().collect(),
        pending: pages.to_vec(),
        rewrites: BTreeMap::new(),
    };
    let mut info = String::new();
    let own_info = pdf.trailer().get(&b"Info"[..]);
    excerpt.push_object(&mut info, own_info.unwrap_or(&PdfObject::Null));
    let (mut file, mut table) = (b"%PDF-1.7\n".to_vec(), String::new());
    let mut push = |(number, generation): ObjectId, text: &str, data: Option<&[u8]>| {
        table += &format!("{number} 1\n{:010} {generation:05} n \n", file.len());
        file.extend(format!("{number} {generation} obj\n{text}\n").bytes());
        if let Some(data) = data {
            file.extend([b"stream\n", data, b"\nendstream\n"].concat());
        }
        file.extend(b"endobj\n");
    };
    while let Some(id) = excerpt.pending.pop() {
        let mut text = String::new();
        match pdf.get_object(id).unwrap_or(&PdfObject::Null) {
            PdfObject::Stream(stream) => {
                let data = excerpt.push_stream(&mut text, id, stream);
                push(id, &text, Some(&data));
            }
            // unpdf visits all ancestors of a page for each run of its text.
            PdfObject::Dict(page) if pages.contains(&id) && !inherits(pdf, page) => {
                text.push_str("<<");
                excerpt.push_entries(&mut text, page, &[b"Parent"]);
                push(id, &(text + ">>"), None);
            }
            object => {
                excerpt.push_object(&mut text, object);
                push(id, &text, None);
            }
        }
    }
    let mut free_numbers = (1..).filter(|number| !excerpt.known.contains(&(*number, 0)));
    let [catalog, tree] = [(); 2].map(|()| free_numbers.next().unwrap_or_default());
    let kids = String::from_iter(
        pages
            .iter()
            .map(|(number, generation)| format!("{number} {generation} R ")),
    );
    push(
        (tree, 0),
        &format!("<</Type/Pages/Kids[{kids}]/Count {}>>", pages.len()),
        None,
    );
    push(
        (catalog, 0),
        &format!("<</Type/Catalog/Pages {tree} 0 R>>"),
        None,
    );
    let end = format!(
        "xref\n{table}trailer\n<</Root {catalog} 0 R/Info {info}>>\nstartxref\n{}\n%%EOF\n",
        file.len()
    );
    file.extend(end.bytes());
    file
}

/// Whether an ancestor has something for a page. Viewers look there for any resource that the page lacks.
fn inherits(pdf: &RawDocument, page: &PdfDict) -> bool {
    let parent = |node: &PdfDict| pdf.get_dict(node.get(&b"Parent"[..])?.as_reference()?).ok();
    let mut ancestors = successors(parent(page), |node| parent(node)).take(ANCESTORS_MAX);
    let is_needed = |key: &[u8]| key == b"Resources" || !page.contains_key(key);
    ancestors.any(|node| {
        INHERITED_KEYS
            .iter()
            .any(|key| node.contains_key(*key) && is_needed(key))
    })
}

fn has_name(dict: &PdfDict, key: &[u8], name: &[u8]) -> bool {
    dict.get(key).and_then(PdfObject::as_name) == Some(name)
}

impl<'a> Excerpt<'a> {
    /// Writes the dictionary of a stream, and returns its data.
    fn push_stream(
        &mut self,
        text: &mut String,
        id: ObjectId,
        stream: &'a PdfStream,
    ) -> Cow<'a, [u8]> {
        let is_drawing = has_name(&stream.dict, b"Subtype", b"Form");
        let rewrite = self
            .rewrites
            .get(&id)
            .copied()
            .or(is_drawing.then_some(without_overprints));
        let (data, replaced_keys) =
            match rewrite.and_then(|rewrite| rewrite(&stream::decompress(stream).ok()?)) {
                Some(data) => (data.into(), &DATA_KEYS[..]),
                None if has_name(&stream.dict, b"Subtype", b"Image") => {
                    (Cow::default(), &DATA_KEYS[..1])
                }
                None => (Cow::Borrowed(&stream.raw_data[..]), &DATA_KEYS[..1]),
            };
        text.push_str("<<");
        self.push_entries(text, &stream.dict, replaced_keys);
        *text += &format!("/Length {}>> ", data.len());
        data
    }

    fn push_object(&mut self, text: &mut String, object: &'a PdfObject) {
        match object {
            PdfObject::Null => text.push_str("null "),
            PdfObject::Bool(value) => *text += &format!("{value} "),
            PdfObject::Integer(value) => *text += &format!("{value} "),
            PdfObject::Real(value) if value.fract() == 0.0 => *text += &format!("{value}.0 "),
            PdfObject::Real(value) => *text += &format!("{value} "),
            PdfObject::Name(name) => push_name(text, name),
            PdfObject::Str(bytes) => push_string(text, bytes),
            PdfObject::Array(items) => {
                text.push('[');
                for item in items {
                    self.push_object(text, item);
                }
                text.push(']');
            }
            // A stream is never part of another object.
            PdfObject::Dict(dict) | PdfObject::Stream(PdfStream { dict, .. }) => {
                text.push_str("<<");
                self.push_entries(text, dict, &[]);
                text.push_str(">> ");
            }
            PdfObject::Reference(number, generation) => {
                let id = (*number, *generation);
                *text += &format!("{number} {generation} R ");
                let is_page =
                    (self.pdf.get_dict(id)).is_ok_and(|dict| has_name(dict, b"Type", b"Page"));
                // An object that the file lacks must stay missing, since that is told as damage.
                if self.known.insert(id) && !is_page && self.pdf.get_object(id).is_some() {
                    self.pending.push(id);
                }
            }
        }
    }

    fn push_entries(&mut self, text: &mut String, dict: &'a PdfDict, replaced_keys: &[&[u8]]) {
        for (key, value) in dict {
            let items = self.pdf.resolve(value).as_array();
            let rewrite: Option<Rewrite> = match &key[..] {
                b"Contents" => Some(without_overprints),
                b"ToUnicode" => Some(with_reversed_ligatures),
                _ => None,
            };
            if let Some(rewrite) = rewrite {
                let ids = items
                    .unwrap_or(std::slice::from_ref(value))
                    .iter()
                    .filter_map(PdfObject::as_reference);
                self.rewrites.extend(ids.map(|id| (id, rewrite)));
            }
            let leads_outward = OUTWARD_LISTS.contains(&&key[..]) && items.is_some();
            if !leads_outward && !replaced_keys.contains(&&key[..]) {
                push_name(text, key);
                self.push_object(text, value);
            }
        }
    }
}
