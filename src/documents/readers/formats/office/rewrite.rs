//! Rewrites an Office file so that undoc finds all that a reader sees.

use std::collections::BTreeMap;

use super::numbering::ParagraphCounter;
use super::package::{MAIN_PART, Package, relationships_name};
use super::{word, xml};

/// The beginnings of the names of the other parts with text.
const SIDE_PARTS: [&str; 4] = [
    "word/endnotes",
    "word/footer",
    "word/footnotes",
    "word/header",
];

/// Returns the file with plain text in place of CDATA sections, which template engines write and undoc drops. `None` if it has none.
pub(super) fn without_cdata(bytes: &[u8]) -> Option<Vec<u8>> {
    let mut package = Package::open(bytes)?;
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
    let mut package = Package::open(bytes)?;
    let main_link = package
        .relationships("")
        .into_iter()
        .find(|link| link.kind == "officeDocument");
    let main_part = main_link.map_or(MAIN_PART.to_owned(), |link| link.target);
    let parts = if main_part.starts_with("ppt/") {
        simplified_slides(&mut package)
    } else {
        simplified_word_parts(&mut package, &main_part, notes)
    };
    if parts.is_empty() {
        return None;
    }
    package.with_parts(parts)
}

fn simplified_word_parts(
    package: &mut Package<'_>,
    main_part: &str,
    notes: &mut Vec<String>,
) -> BTreeMap<String, String> {
    let definitions = ["word/numbering.xml", "word/styles.xml"]
        .map(|part| package.text(part).unwrap_or_default());
    let mut numbering = ParagraphCounter::new(&definitions[0], &definitions[1]);
    let mut parts = BTreeMap::new();
    let mut names = package.names();
    names.retain(|name| SIDE_PARTS.iter().any(|start| name.starts_with(start)));
    for name in [main_part.to_owned()].into_iter().chain(names) {
        let Some(text) = package.text(&name) else {
            continue;
        };
        let simplified = word::simplify(&text, (package, &name), &mut numbering, notes);
        if name == main_part && name != MAIN_PART {
            parts.insert(MAIN_PART.to_owned(), simplified.unwrap_or(text));
            let links = package.text(&relationships_name(&name));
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

fn simplified_slides(package: &mut Package<'_>) -> BTreeMap<String, String> {
    let mut parts = BTreeMap::new();
    for name in package
        .names()
        .into_iter()
        .filter(|name| name.starts_with("ppt/slides/slide"))
    {
        let links = package.relationships(&name).into_iter();
        let diagrams = links.filter(|link| link.kind == "diagramData");
        let texts = Vec::from_iter(diagrams.flat_map(|link| package.diagram_texts(&link.target)));
        if !texts.is_empty()
            && let Some(slide) = package.text(&name)
        {
            let end = "</p:spTree>";
            parts.insert(name, slide.replacen(end, &(xml::shape(&texts) + end), 1));
        }
    }
    parts
}
