//! The smallest files of each format of documents.

use std::io::{Cursor, Write};

use zip::write::SimpleFileOptions;
use zip::{CompressionMethod, ZipWriter};

const RELATIONSHIP: &str = "http://schemas.openxmlformats.org/officeDocument/2006/relationships";

/// A line of text at a point of a page.
pub(super) fn line_at(x: usize, y: usize, text: &str) -> String {
    format!("BT /F 10 Tf {x} {y} Td ({text}) Tj ET\n")
}

/// A PDF with these contents for its pages, and more entries in its trailer.
pub(super) fn pdf(pages: &[&str], trailer: &str) -> Vec<u8> {
    let kids = String::from_iter((0..pages.len()).map(|number| format!("{} 0 R ", 5 + 2 * number)));
    let mut objects = vec![
        "<</Type/Catalog/Pages 2 0 R>>".to_owned(),
        format!("<</Type/Pages/Kids[{kids}]/Count {}>>", pages.len()),
        "<</Type/Font/Subtype/Type1/BaseFont/Helvetica>>".to_owned(),
        "<</Subtype/Image/Width 1/Height 1/ColorSpace/DeviceGray/BitsPerComponent 8/Length 1>>\nstream\nx\nendstream".to_owned(),
    ];
    for content in pages {
        let resources = "/Resources<</Font<</F 3 0 R>>/XObject<</I 4 0 R>>>>";
        objects.push(format!(
            "<</Type/Page/Parent 2 0 R/MediaBox[0 0 612 792]{resources}/Contents {} 0 R>>",
            objects.len() + 2
        ));
        objects.push(format!(
            "<</Length {}>>\nstream\n{content}\nendstream",
            content.len()
        ));
    }
    let hash = "ab".repeat(32);
    objects.push(format!(
        "<</Filter/Standard/V 1/R 2/P -4/O<{hash}>/U<{hash}>>>"
    ));
    let (mut file, mut table) = ("%PDF-1.4\n".to_owned(), "0000000000 65535 f \n".to_owned());
    for (object, number) in objects.iter().zip(1..) {
        table += &format!("{:010} 00000 n \n", file.len());
        file += &format!("{number} 0 obj\n{object}\nendobj\n");
    }
    let (size, trailer) = (
        objects.len() + 1,
        trailer.replace("LOCK", &objects.len().to_string()),
    );
    format!("{file}xref\n0 {size}\n{table}trailer\n<</Size {size}/Root 1 0 R{trailer}>>\nstartxref\n{}\n%%EOF\n", file.len()).into()
}

/// The content of a page that is one picture, and the trailer of a locked file.
pub(super) const SCAN: &str = "q 612 0 0 792 0 0 cm /I Do Q";
pub(super) const LOCK: &str = "/Encrypt LOCK 0 R/ID[<01><01>]";

pub(super) fn archive(entries: &[(&str, &str)]) -> Vec<u8> {
    let mut archive = ZipWriter::new(Cursor::new(Vec::new()));
    for (name, text) in entries {
        let options = SimpleFileOptions::default().compression_method(CompressionMethod::Deflated);
        archive.start_file(*name, options).expect("begun");
        archive.write_all(text.as_bytes()).expect("written");
    }
    archive.finish().expect("finished").into_inner()
}

pub(super) fn relationships(targets: &[(&str, &str)]) -> String {
    let entry = |((kind, target), id): (&(&str, &str), u32)| {
        format!(r#"<Relationship Id="r{id}" Type="{RELATIONSHIP}/{kind}" Target="{target}"/>"#)
    };
    let entries = String::from_iter(targets.iter().zip(1..).map(entry));
    format!(
        r#"<Relationships xmlns="http://schemas.openxmlformats.org/package/2006/relationships">{entries}</Relationships>"#
    )
}

pub(super) fn office_file(main: &str, kind: &str, parts: &[(&str, &str)]) -> Vec<u8> {
    let types = format!(
        r#"<Types xmlns="http://schemas.openxmlformats.org/package/2006/content-types"><Override PartName="/{main}" ContentType="application/vnd.openxmlformats-officedocument.{kind}.main+xml"/></Types>"#
    );
    let root = relationships(&[("officeDocument", main)]);
    archive(
        &[
            &[
                ("[Content_Types].xml", types.as_str()),
                ("_rels/.rels", &root),
            ],
            parts,
        ]
        .concat(),
    )
}

pub(super) fn docx(body: &str) -> Vec<u8> {
    docx_with("word/document.xml", body, &[])
}

/// A Word file whose text is in the part `main`.
pub(super) fn docx_with(main: &str, body: &str, parts: &[(&str, &str)]) -> Vec<u8> {
    let namespace = format!(
        r#"xmlns:w="http://schemas.openxmlformats.org/wordprocessingml/2006/main" xmlns:r="{RELATIONSHIP}""#
    );
    let document = format!("<w:document {namespace}><w:body>{body}</w:body></w:document>");
    let styles = format!(
        r#"<w:styles {namespace}><w:style w:type="paragraph" w:styleId="Heading1"><w:name w:val="heading 1"/><w:pPr><w:outlineLvl w:val="0"/></w:pPr></w:style></w:styles>"#
    );
    let own_parts = [(main, document.as_str()), ("word/styles.xml", &styles)];
    office_file(
        main,
        "wordprocessingml.document",
        &[&own_parts, parts].concat(),
    )
}

pub(super) fn pptx(texts: [&str; 2]) -> Vec<u8> {
    let namespaces = format!(
        r#"xmlns:p="http://schemas.openxmlformats.org/presentationml/2006/main" xmlns:a="http://schemas.openxmlformats.org/drawingml/2006/main" xmlns:r="{RELATIONSHIP}""#
    );
    let slides = texts.map(|text| {
        format!("<p:sld {namespaces}><p:cSld><p:spTree><p:sp><p:txBody><a:p><a:r><a:t>{text}</a:t></a:r></a:p></p:txBody></p:sp></p:spTree></p:cSld></p:sld>")
    });
    let list = format!(
        r#"<p:presentation {namespaces}><p:sldIdLst><p:sldId id="256" r:id="r1"/><p:sldId id="257" r:id="r2"/></p:sldIdLst></p:presentation>"#
    );
    // The names of the slides do not tell their order.
    let targets = relationships(&[
        ("slide", "slides/slide2.xml"),
        ("slide", "slides/slide1.xml"),
    ]);
    let parts = [
        ("ppt/presentation.xml", list.as_str()),
        ("ppt/_rels/presentation.xml.rels", &targets),
        ("ppt/slides/slide2.xml", &slides[0]),
        ("ppt/slides/slide1.xml", &slides[1]),
    ];
    office_file(
        "ppt/presentation.xml",
        "presentationml.presentation",
        &parts,
    )
}

pub(super) fn epub(title: &str, chapter: &str, more_entries: &[(&str, &str)]) -> Vec<u8> {
    let container = r#"<container xmlns="urn:oasis:names:tc:opendocument:xmlns:container" version="1.0"><rootfiles><rootfile full-path="book.opf" media-type="application/oebps-package+xml"/></rootfiles></container>"#;
    let package = format!(
        r#"<package xmlns="http://www.idpf.org/2007/opf" version="3.0" unique-identifier="id"><metadata xmlns:dc="http://purl.org/dc/elements/1.1/"><dc:identifier id="id">1</dc:identifier><dc:title>{title}</dc:title><dc:language>en</dc:language></metadata><manifest><item id="c" href="c.xhtml" media-type="application/xhtml+xml"/></manifest><spine><itemref idref="c"/></spine></package>"#
    );
    let chapter = format!("<html><head><title/></head><body>{chapter}</body></html>");
    let entries = [
        ("mimetype", "application/epub+zip"),
        ("META-INF/container.xml", container),
        ("book.opf", &package),
        ("c.xhtml", &chapter),
    ];
    archive(&[&entries, more_entries].concat())
}
