//! A few pages of a PDF as a file of their own.
//!
//! unpdf walks the tree of all pages several times for each page, so its time for a whole file goes with the square of the pages.

use std::collections::BTreeSet;
use std::fmt::Write;

use unpdf::parser::raw::{PdfDict, PdfObject, RawDocument};

/// The number and the generation of an object.
pub(super) type ObjectId = (u32, u16);

/// The lists that lead from one page to all others: the children in a tree, and the beads of an article.
const OUTWARD_LISTS: [&[u8]; 2] = [b"Kids", b"B"];

struct Excerpt<'a> {
    pdf: &'a RawDocument,
    /// The objects that are written or pending.
    known: BTreeSet<ObjectId>,
    pending: Vec<ObjectId>,
}

/// A file with these pages, all that they refer to, and the title. It is not encrypted, and its pictures are empty.
pub(super) fn write(pdf: &RawDocument, pages: &[ObjectId]) -> Vec<u8> {
    let mut excerpt = Excerpt {
        pdf,
        known: pages.iter().copied().collect(),
        pending: pages.to_vec(),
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
        let data = excerpt.push_object(&mut text, pdf.get_object(id).unwrap_or(&PdfObject::Null));
        push(id, &text, data);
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

fn has_name(dict: &PdfDict, key: &[u8], name: &[u8]) -> bool {
    dict.get(key).and_then(PdfObject::as_name) == Some(name)
}

fn push_name(text: &mut String, name: &[u8]) {
    text.push('/');
    for byte in name {
        if byte.is_ascii_alphanumeric() {
            text.push(char::from(*byte));
        } else {
            let _ = write!(text, "#{byte:02x}");
        }
    }
    text.push(' ');
}

impl<'a> Excerpt<'a> {
    /// Returns the data of a stream.
    fn push_object(&mut self, text: &mut String, object: &'a PdfObject) -> Option<&'a [u8]> {
        match object {
            PdfObject::Null => text.push_str("null "),
            PdfObject::Bool(value) => *text += &format!("{value} "),
            PdfObject::Integer(value) => *text += &format!("{value} "),
            PdfObject::Real(value) if value.fract() == 0.0 => *text += &format!("{value}.0 "),
            PdfObject::Real(value) => *text += &format!("{value} "),
            PdfObject::Name(name) => push_name(text, name),
            PdfObject::Str(bytes) => {
                text.push('<');
                for byte in bytes {
                    let _ = write!(text, "{byte:02x}");
                }
                text.push_str("> ");
            }
            PdfObject::Array(items) => {
                text.push('[');
                for item in items {
                    self.push_object(text, item);
                }
                text.push(']');
            }
            PdfObject::Dict(dict) => self.push_dict(text, dict, None),
            PdfObject::Stream(stream) => {
                let is_picture = has_name(&stream.dict, b"Subtype", b"Image");
                let data = if is_picture {
                    &[]
                } else {
                    &stream.raw_data[..]
                };
                self.push_dict(text, &stream.dict, Some(data.len()));
                return Some(data);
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
        None
    }

    fn push_dict(&mut self, text: &mut String, dict: &'a PdfDict, stream_length: Option<usize>) {
        text.push_str("<<");
        for (key, value) in dict {
            let leads_outward =
                OUTWARD_LISTS.contains(&&key[..]) && self.pdf.resolve(value).as_array().is_some();
            let is_replaced = key == b"Length" && stream_length.is_some();
            if !leads_outward && !is_replaced {
                push_name(text, key);
                self.push_object(text, value);
            }
        }
        if let Some(length) = stream_length {
            *text += &format!("/Length {length}");
        }
        text.push_str(">> ");
    }
}
