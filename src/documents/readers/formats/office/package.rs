//! Rewrites an Office file so that undoc finds all that a reader sees.

use std::collections::BTreeMap;
use std::io::{Cursor, Read, Write};

use zip::write::SimpleFileOptions;
use zip::{CompressionMethod, ZipArchive, ZipWriter};

use super::numbering::ParagraphCounter;
use super::{word, xml};
use crate::files::text::decode;
use crate::readers::formats::archive;

/// The only name under which undoc looks for the text of a Word file.
const MAIN_PART: &str = "word/document.xml";
/// The beginnings of the names of the other parts with text.
const SIDE_PARTS: [&str; 4] = [
    "word/endnotes",
    "word/footer",
    "word/footnotes",
    "word/header",
];

/// The parts of a file.
pub(super) struct Package<'a>(ZipArchive<Cursor<&'a [u8]>>);

/// A link from one part to another.
pub(super) struct Relationship {
    pub(super) id: String,
    /// The last word of its type.
    pub(super) kind: String,
    pub(super) target: String,
}

fn relationships_name(part: &str) -> String {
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

impl Package<'_> {
    pub(super) fn bytes(&mut self, part: &str) -> Option<Vec<u8>> {
        let mut bytes = Vec::new();
        self.0.by_name(part).ok()?.read_to_end(&mut bytes).ok()?;
        Some(bytes)
    }

    fn text(&mut self, part: &str) -> Option<String> {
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

    fn names(&self) -> Vec<String> {
        self.0.file_names().flatten().map(String::from).collect()
    }

    fn simplified_word_parts(
        &mut self,
        main_part: &str,
        notes: &mut Vec<String>,
    ) -> BTreeMap<String, String> {
        let definitions = ["word/numbering.xml", "word/styles.xml"]
            .map(|part| self.text(part).unwrap_or_default());
        let mut numbering = ParagraphCounter::new(&definitions[0], &definitions[1]);
        let mut parts = BTreeMap::new();
        let mut names = self.names();
        names.retain(|name| SIDE_PARTS.iter().any(|start| name.starts_with(start)));
        for name in [main_part.to_owned()].into_iter().chain(names) {
            let Some(text) = self.text(&name) else {
                continue;
            };
            let simplified = word::simplify(&text, (self, &name), &mut numbering, notes);
            if name == main_part && name != MAIN_PART {
                parts.insert(MAIN_PART.to_owned(), simplified.unwrap_or(text));
                let links = self.text(&relationships_name(&name));
                parts.extend(links.map(|links| (relationships_name(MAIN_PART), links)));
            } else {
                parts.extend(
                    simplified
                        .filter(|simplified| *simplified != text)
                        .map(|simplified| (name, simplified)),
                );
            }
        }
        parts
    }

    fn simplified_slides(&mut self) -> BTreeMap<String, String> {
        let mut parts = BTreeMap::new();
        for name in self
            .names()
            .into_iter()
            .filter(|name| name.starts_with("ppt/slides/slide"))
        {
            let links = self.relationships(&name).into_iter();
            let diagrams = links.filter(|link| link.kind == "diagramData");
            let texts = Vec::from_iter(diagrams.flat_map(|link| self.diagram_texts(&link.target)));
            if !texts.is_empty()
                && let Some(slide) = self.text(&name)
            {
                let end = "</p:spTree>";
                parts.insert(name, slide.replacen(end, &(xml::shape(&texts) + end), 1));
            }
        }
        parts
    }

    fn with_parts(mut self, parts: BTreeMap<String, String>) -> Option<Vec<u8>> {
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

/// Returns the file with plain text in place of CDATA sections, which template engines write and undoc drops. `None` if it has none.
pub(super) fn without_cdata(bytes: &[u8]) -> Option<Vec<u8>> {
    let mut package = Package(ZipArchive::new(Cursor::new(bytes)).ok()?);
    let mut parts = BTreeMap::new();
    for name in package.names() {
        if name.ends_with(".xml")
            && let Some(text) = package.text(&name)
            && let Some(plain_text) = xml::without_cdata(&text)
        {
            parts.insert(name, plain_text);
        }
    }
    if parts.is_empty() {
        return None;
    }
    package.with_parts(parts)
}

/// Returns the rewritten file, and adds notes on what is lost even so. `None` if the file needs no change, or is damaged, which undoc tells.
pub(super) fn simplify(bytes: &[u8], notes: &mut Vec<String>) -> Option<Vec<u8>> {
    let mut package = Package(ZipArchive::new(Cursor::new(bytes)).ok()?);
    let main_link = package
        .relationships("")
        .into_iter()
        .find(|link| link.kind == "officeDocument");
    let main_part = main_link.map_or(MAIN_PART.to_owned(), |link| link.target);
    let parts = if main_part.starts_with("ppt/") {
        package.simplified_slides()
    } else {
        package.simplified_word_parts(&main_part, notes)
    };
    if parts.is_empty() {
        return None;
    }
    package.with_parts(parts)
}

/// The paragraphs of a Word file within another, without their structure.
pub(super) fn plain_paragraphs(bytes: &[u8]) -> Option<Vec<String>> {
    archive::check(bytes, "a file of Word").ok()?;
    let text = Package(ZipArchive::new(Cursor::new(bytes)).ok()?).text(MAIN_PART)?;
    let text = xml::without_cdata(&text).unwrap_or(text);
    Some(xml::texts(&text, "w:t", |name| name == "w:p"))
}
