//! Rewrites the text of a Word file in plain paragraphs and runs: its equations, SmartArt, embedded files and the numbers of its paragraphs.
//! Leaves out what a reader does not see in the line: text that was moved away, and the pronunciation above a word.

use quick_xml::Reader;
use quick_xml::events::{BytesStart, Event};

use super::numbering::ParagraphCounter;
use super::package::Package;
use super::{embedded, xml};

/// The parts of an equation that are set apart: bases, numerators, denominators, scripts, limits and the names of functions.
const MATH_PARTS: [&str; 8] = [
    "m:e", "m:num", "m:den", "m:sub", "m:sup", "m:deg", "m:lim", "m:fName",
];

/// Returns the new text of a part, and adds notes on what it cannot read. `None` if the part is no valid XML.
pub(super) fn simplify(
    text: &str,
    (package, part): (&mut Package<'_>, &str),
    numbering: &mut ParagraphCounter,
    notes: &mut Vec<String>,
) -> Option<String> {
    let links = package.relationships(part);
    let target = |element: &BytesStart<'_>, name: &str| {
        let id = xml::attribute(element, name)?;
        links
            .iter()
            .find(|link| link.id == id)
            .map(|link| link.target.as_str())
    };
    // The reader does not count a byte order mark.
    let text = text.trim_start_matches('\u{feff}');
    let mut reader = Reader::from_str(text);
    let mut output = String::with_capacity(text.len());
    // The paragraphs that follow the current one.
    let mut diagram_texts = Vec::new();
    loop {
        let start = reader.buffer_position() as usize;
        let event = reader.read_event().ok()?;
        let (name, is_start) = match &event {
            Event::Start(element) => (element.name(), true),
            Event::Empty(element) => (element.name(), false),
            Event::End(element) => (element.name(), false),
            Event::Eof => return Some(output),
            _ => {
                output.push_str(text.get(start..reader.buffer_position() as usize)?);
                continue;
            }
        };
        let is_read_whole = [
            "w:moveFrom",
            "w:rt",
            "w:rubyPr",
            "w:pPr",
            "w:altChunk",
            "m:oMath",
            "mc:Fallback",
        ]
        .contains(&name.as_ref());
        if is_start && is_read_whole {
            reader.read_to_end(name).ok()?;
        }
        let source = text.get(start..reader.buffer_position() as usize)?;
        match (name.as_ref(), &event) {
            ("w:moveFrom" | "w:rt" | "w:rubyPr" | "w:rubyBase" | "m:oMathPara", _) => {}
            // The word has runs of its own, within another.
            ("w:ruby", Event::Start(_)) => output.push_str("</w:r>"),
            ("w:ruby", Event::End(_)) => output.push_str("<w:r>"),
            ("m:oMath", _) => {
                let parts = xml::texts(source, "m:t", |name| MATH_PARTS.contains(&name));
                output.push_str(&xml::run(&parts.join(" ")));
            }
            ("w:pPr", _) => {
                output.push_str(source);
                output.extend(
                    numbering
                        .next_label(source)
                        .map(|label| xml::run(&(label + " "))),
                );
            }
            ("w:altChunk", Event::Start(element) | Event::Empty(element)) => {
                let name = target(element, "r:id").unwrap_or_default();
                match package.bytes(name).and_then(|bytes| embedded::paragraphs(name, &bytes)) {
                    Some(texts) => output.push_str(&xml::paragraphs(&texts)),
                    None => notes.push(format!("left out its embedded file `{name:.100}`, which Word merges into the text when it saves")),
                }
            }
            ("dgm:relIds", Event::Start(element) | Event::Empty(element)) => {
                output.push_str(source);
                diagram_texts
                    .extend(package.diagram_texts(target(element, "r:dm").unwrap_or_default()));
            }
            ("w:p", Event::End(_)) => {
                output.push_str(source);
                output.push_str(&xml::paragraphs(&std::mem::take(&mut diagram_texts)));
            }
            _ => output.push_str(source),
        }
    }
}
