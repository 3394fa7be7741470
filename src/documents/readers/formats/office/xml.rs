//! The little that the parts of an Office file need of XML. Names have the prefixes that all programs give them.

use quick_xml::Reader;
use quick_xml::escape::{escape, unescape};
use quick_xml::events::{BytesStart, Event};

pub(super) fn attribute(element: &BytesStart<'_>, name: &str) -> Option<String> {
    let attribute = element.try_get_attribute(name).ok()??;
    Some(unescape(&attribute.value).ok()?.into_owned())
}

/// Calls `visit` with each element, up to the first error.
pub(super) fn each_element(xml: &str, mut visit: impl FnMut(&str, &BytesStart<'_>)) {
    let mut reader = Reader::from_str(xml);
    loop {
        match reader.read_event() {
            Ok(Event::Start(element) | Event::Empty(element)) => {
                visit(element.name().as_ref(), &element)
            }
            Ok(Event::Eof) | Err(_) => return,
            Ok(_) => {}
        }
    }
}

/// The texts of the elements called `text_name`, without those that a tracked change deletes. An element that `parts_texts` begins another.
pub(super) fn texts(xml: &str, text_name: &str, parts_texts: impl Fn(&str) -> bool) -> Vec<String> {
    let mut reader = Reader::from_str(xml);
    let mut texts = Vec::new();
    let mut text = String::new();
    loop {
        match reader.read_event() {
            Ok(Event::Start(element)) if element.name().as_ref() == text_name => {
                let escaped = reader.read_text(element.name());
                text.extend(
                    escaped
                        .as_deref()
                        .ok()
                        .and_then(|escaped| unescape(escaped).ok()),
                );
            }
            Ok(Event::Start(element)) if element.name().as_ref() == "w:del" => {
                drop(reader.read_to_end(element.name()))
            }
            Ok(Event::End(element)) if parts_texts(element.name().as_ref()) => {
                texts.push(std::mem::take(&mut text))
            }
            Ok(Event::Start(element)) if parts_texts(element.name().as_ref()) => {
                texts.push(std::mem::take(&mut text))
            }
            Ok(Event::Eof) | Err(_) => break,
            Ok(_) => {}
        }
    }
    texts.push(text);
    texts.retain(|text| !text.trim().is_empty());
    texts
}

/// Replaces each CDATA section by plain text. `None` if there is no such section, or the XML is invalid.
pub(super) fn without_cdata(xml: &str) -> Option<String> {
    if !xml.contains("<![CDATA[") {
        return None;
    }
    let mut reader = Reader::from_str(xml);
    let mut output = String::with_capacity(xml.len());
    loop {
        let start = reader.buffer_position() as usize;
        match reader.read_event().ok()? {
            Event::CData(section) => output.push_str(&escape(section.into_inner())),
            Event::Eof => return Some(output),
            _ => output.push_str(xml.get(start..reader.buffer_position() as usize)?),
        }
    }
}

/// A run of Word with this text.
pub(super) fn run(text: &str) -> String {
    format!(
        r#"<w:r><w:t xml:space="preserve">{}</w:t></w:r>"#,
        escape(text)
    )
}

/// A paragraph of Word for each text.
pub(super) fn paragraphs(texts: &[String]) -> String {
    texts
        .iter()
        .map(|text| format!("<w:p>{}</w:p>", run(text)))
        .collect()
}

/// A shape of PowerPoint, with a paragraph for each text.
pub(super) fn shape(texts: &[String]) -> String {
    let paragraph = |text: &String| format!("<a:p><a:r><a:t>{}</a:t></a:r></a:p>", escape(text));
    format!(
        "<p:sp><p:txBody>{}</p:txBody></p:sp>",
        String::from_iter(texts.iter().map(paragraph))
    )
}
