//! The parts of an Office file, and the links between them.

use std::collections::BTreeMap;
use std::io::{Cursor, Read, Write};

use zip::write::SimpleFileOptions;
use zip::{CompressionMethod, ZipArchive, ZipWriter};

use super::xml;
use crate::files::text::decode;
use crate::readers::formats::archive;

/// The only name under which undoc looks for the text of a Word file.
pub(super) const MAIN_PART: &str = "word/document.xml";

/// The parts of a file.
pub(super) struct Package<'a>(ZipArchive<Cursor<&'a [u8]>>);

/// A link from one part to another.
pub(super) struct Relationship {
    pub(super) id: String,
    /// The last word of its type.
    pub(super) kind: String,
    pub(super) target: String,
}

pub(super) fn relationships_name(part: &str) -> String {
    let name_start = part.rfind('/').map_or(0, |slash| slash + 1);
    format!("{}_rels/{}.rels", &part[..name_start], &part[name_start..])
}

/// The name of the part that `target` leads to from `part`.
fn resolve(part: &str, target: &str) -> String {
    let mut names = if target.starts_with('/') {
        Vec::new()
    } else {
        Vec::from_iter(part.split('/'))
    };
    names.pop();
    for name in target.split('/') {
        match name {
            "" | "." => {}
            ".." => drop(names.pop()),
            name => names.push(name),
        }
    }
    names.join("/")
}

impl<'a> Package<'a> {
    pub(super) fn open(bytes: &'a [u8]) -> Option<Self> {
        ZipArchive::new(Cursor::new(bytes)).ok().map(Self)
    }

    pub(super) fn bytes(&mut self, part: &str) -> Option<Vec<u8>> {
        let mut bytes = Vec::new();
        self.0.by_name(part).ok()?.read_to_end(&mut bytes).ok()?;
        Some(bytes)
    }

    pub(super) fn text(&mut self, part: &str) -> Option<String> {
        decode(&self.bytes(part)?, None).ok()
    }

    pub(super) fn relationships(&mut self, part: &str) -> Vec<Relationship> {
        let mut relationships = Vec::new();
        xml::each_element(
            &self.text(&relationships_name(part)).unwrap_or_default(),
            |_, element| {
                if let [Some(id), Some(kind), Some(target)] =
                    ["Id", "Type", "Target"].map(|name| xml::attribute(element, name))
                {
                    relationships.push(Relationship {
                        id,
                        kind: kind.rsplit('/').next().unwrap_or_default().to_owned(),
                        target: resolve(part, &target),
                    });
                }
            },
        );
        relationships
    }

    /// The texts in the shapes of SmartArt, from the part with its data.
    pub(super) fn diagram_texts(&mut self, part: &str) -> Vec<String> {
        xml::texts(&self.text(part).unwrap_or_default(), "a:t", |name| {
            name == "a:p"
        })
    }

    pub(super) fn names(&self) -> Vec<String> {
        self.0.file_names().flatten().map(String::from).collect()
    }

    pub(super) fn with_parts(mut self, parts: BTreeMap<String, String>) -> Option<Vec<u8>> {
        let mut file = ZipWriter::new(Cursor::new(Vec::new()));
        for name in self
            .names()
            .into_iter()
            .filter(|name| !parts.contains_key(name))
        {
            file.raw_copy_file(self.0.by_name(&name).ok()?).ok()?;
        }
        for (name, text) in parts {
            let options =
                SimpleFileOptions::default().compression_method(CompressionMethod::Stored);
            file.start_file(name, options).ok()?;
            file.write_all(text.as_bytes()).ok()?;
        }
        Some(file.finish().ok()?.into_inner())
    }
}

/// The paragraphs of a Word file within another, without their structure.
pub(super) fn plain_paragraphs(bytes: &[u8]) -> Option<Vec<String>> {
    archive::check(bytes, "a file of Word").ok()?;
    let text = Package::open(bytes)?.text(MAIN_PART)?;
    let text = xml::without_cdata(&text).unwrap_or(text);
    Some(xml::texts(&text, "w:t", |name| name == "w:p"))
}
