//! The words that a reader sees in a document are found, or their loss is told.

use std::io::Write;

use serde_json::json;

use super::done;
use super::files::{folder, import, rows_of};
use super::samples::{docx, docx_with, line_at, pdf, relationships};

/// A file, the phrases that must find it, and those that must not.
type Case<'a> = (&'a str, Vec<u8>, &'a [&'a str], &'a [&'a str]);

/// Imports the files together, and returns what the command told.
fn expect_words(cases: &[Case<'_>]) -> String {
    let dir = folder(&Vec::from_iter(
        cases.iter().map(|(name, bytes, ..)| (*name, &bytes[..])),
    ));
    let names = Vec::from_iter(cases.iter().map(|(name, ..)| *name));
    let (is_done, told) = import(dir.path(), &names.join(" "));
    assert!(is_done && !told.contains("skipped"), "{told}");
    for (name, _, seen, unseen) in cases {
        let filter = format!("source = '{name}'");
        for search in seen.iter().chain(*unseen) {
            let phrase = json!(["Sum", [["text", "ContainsTokenSequence", search]]]).to_string();
            let arguments = ["query", "t", "--rank-by", &phrase, "--filter", &filter];
            let found = done(dir.path(), &arguments);
            assert_eq!(
                !found.is_empty(),
                seen.contains(search),
                "{search} in {}",
                rows_of(dir.path(), &["t", "--filter", &filter])
            );
        }
    }
    told
}

fn run_of(text: &str) -> String {
    format!(r#"<w:r><w:t xml:space="preserve">{text}</w:t></w:r>"#)
}

fn paragraph(text: &str) -> String {
    format!("<w:p>{}</w:p>", run_of(text))
}

/// A Word file with one more part, to which the link `r1` leads.
fn docx_linking(body: &str, (kind, target): (&str, &str), content: &str) -> Vec<u8> {
    let links = relationships(&[(kind, target)]);
    let part = format!("word/{target}");
    let parts = [
        ("word/_rels/document.xml.rels", links.as_str()),
        (&part, content),
    ];
    docx_with("word/document.xml", body, &parts)
}

/// A PDF of one page, with parts of its text replaced. The reader finds the objects without their table.
fn edited_pdf(content: &str, edits: &[(&str, &str)]) -> Vec<u8> {
    let file = String::from_utf8(pdf(&[content], "")).expect("text");
    let edit = |file: String, (old, new): &(&str, &str)| file.replace(old, new);
    edits.iter().fold(file, edit).into()
}

#[test]
fn all_parts_of_a_word_file_are_found() {
    let chunk = paragraph("Before.") + r#"<w:altChunk r:id="r1"/>"#;
    let web_archive = "MIME-Version: 1.0\r\nContent-Type: multipart/related; boundary=\"b\"\r\n\r\n--b\r\nContent-Type: text/html; charset=utf-8\r\n\
        Content-Transfer-Encoding: quoted-printable\r\n\r\n<p>Caf=C3=A9 me=\r\nnu</p>\r\n--b--";
    let diagram =
        r#"<w:p><w:r><w:drawing><dgm:relIds xmlns:dgm="d" r:dm="r1"/></w:drawing></w:r></w:p>"#;
    let points = r#"<dgm:dataModel xmlns:dgm="d" xmlns:a="a"><dgm:pt><dgm:t><a:p><a:r><a:t>Onboarding</a:t></a:r></a:p></dgm:t></dgm:pt><dgm:pt><dgm:t><a:p><a:r><a:t>Review</a:t></a:r></a:p></dgm:t></dgm:pt></dgm:dataModel>"#;
    let equation = r#"<w:p><m:oMathPara xmlns:m="m"><m:oMath><m:r><m:t>margin=</m:t></m:r><m:f><m:num><m:r><m:t>revenue</m:t></m:r></m:num><m:den><m:r><m:t>cost</m:t></m:r></m:den></m:f></m:oMath></m:oMathPara></w:p>"#;
    let clause = |level: u8, text: &str| {
        format!(
            r#"<w:p><w:pPr><w:numPr><w:ilvl w:val="{level}"/><w:numId w:val="1"/></w:numPr></w:pPr>{}</w:p>"#,
            run_of(text)
        )
    };
    let clauses = [
        clause(0, "Scope"),
        clause(0, "Liability"),
        clause(1, "Damages"),
    ]
    .concat();
    let numbering = r#"<w:numbering xmlns:w="w"><w:abstractNum w:abstractNumId="0"><w:lvl w:ilvl="0"><w:start w:val="6"/><w:numFmt w:val="decimal"/><w:lvlText w:val="Article %1"/></w:lvl><w:lvl w:ilvl="1"><w:start w:val="1"/><w:numFmt w:val="lowerLetter"/><w:lvlText w:val="%1(%2)"/></w:lvl></w:abstractNum><w:num w:numId="1"><w:abstractNumId w:val="0"/></w:num></w:numbering>"#;
    let moved = format!(
        "<w:p>{}<w:moveFrom>{}</w:moveFrom></w:p><w:p>{}<w:moveTo>{1}</w:moveTo></w:p>",
        run_of("Old "),
        run_of("sentence"),
        run_of("New ")
    );
    let ruby = format!(
        "<w:p><w:r><w:ruby><w:rt>{}</w:rt><w:rubyBase>{}</w:rubyBase></w:ruby></w:r>{}</w:p>",
        run_of("じしん"),
        run_of("地震"),
        run_of("が起きました")
    );
    let footnote = format!(
        r#"<w:p>{}<w:r><w:rPr><w:vertAlign w:val="superscript"/></w:rPr><w:t>12</w:t></w:r></w:p>"#,
        run_of("The warranty")
    );
    let told = expect_words(&[
        (
            "web.docx",
            docx_with("word/document2.xml", &paragraph("Saved online."), &[]),
            &["saved online"],
            &[],
        ),
        (
            "html.docx",
            docx_linking(&chunk, ("aFChunk", "a.html"), "<p>Merged <b>terms</b>"),
            &["merged terms"],
            &["b"],
        ),
        (
            "mht.docx",
            docx_linking(&chunk, ("aFChunk", "a.mht"), web_archive),
            &["café menu"],
            &["MIME"],
        ),
        (
            "rtf.docx",
            docx_linking(&chunk, ("aFChunk", "a.rtf"), r"{\rtf1 Lost}"),
            &["before"],
            &["lost"],
        ),
        (
            "diagram.docx",
            docx_linking(diagram, ("diagramData", "diagrams/data1.xml"), points),
            &["onboarding", "review"],
            &[],
        ),
        (
            "equation.docx",
            docx(equation),
            &["margin", "revenue", "cost"],
            &[],
        ),
        (
            "clauses.docx",
            docx_linking(&clauses, ("numbering", "numbering.xml"), numbering),
            &["Article 6 Scope", "Article 7 Liability", "7(a) Damages"],
            &["Article 8"],
        ),
        (
            "moved.docx",
            docx(&moved),
            &["new sentence"],
            &["old sentence"],
        ),
        (
            "template.docx",
            docx(&paragraph("Dear <![CDATA[Smith & <Sons>]]>, welcome")),
            &["dear Smith Sons welcome"],
            &["CDATA", "amp"],
        ),
        (
            "template-diagram.docx",
            docx_linking(
                diagram,
                ("diagramData", "diagrams/data1.xml"),
                &points.replace("Review", "<![CDATA[R&D budget]]>"),
            ),
            &["onboarding", "budget"],
            &["CDATA"],
        ),
        ("ruby.docx", docx(&ruby), &["地震が起きました"], &[]),
        (
            "footnote.docx",
            docx(&footnote),
            &["warranty"],
            &["warranty12"],
        ),
    ]);
    assert!(
        told.contains("`rtf.docx`: left out its embedded file"),
        "{told}"
    );
}

#[test]
fn words_of_a_pdf_are_those_on_its_page() {
    let label = line_at(72, 700, "Applicant:");
    let fields = "/Type/Page/Annots[<</Subtype/Widget/FT/Tx/V(Annabel Miller)>><</Subtype/Widget/FT/Tx/Ff 8192/V(hunter)>>\
        <</Subtype/Widget/Parent<</FT/Ch/V(de)/Opt[[(de)(Germany)]]>>>><</Subtype/FreeText/Contents(Approved)>>]/";
    let bold =
        line_at(72, 700, "Important notice") + "BT /F 10 Tf 72.3 700 Td (Important notice) Tj ET";
    let letter = |(letter, x): (char, usize)| {
        format!(
            "BT /F 10 Tf {x} 700 Td ({letter}) Tj ET BT /F 10 Tf {x}.3 700 Td ({letter}) Tj ET\n"
        )
    };
    let bold_letters = String::from_iter("BOLD".chars().zip([72, 79, 86, 92]).map(letter));
    let broken = line_at(72, 700, "The server answers each request of any third-")
        + &line_at(72, 688, "party client within a second.");
    // The glyphs stand from left to right, and the second is lam with alef.
    let map = "begincmap 1 begincodespacerange <00> <ff> endcodespacerange 3 beginbfchar <41> <0644> <42> <06440627> <43> <062e> endbfchar endcmap";
    let font = format!(
        "/BaseFont/Helvetica/ToUnicode 90 0 R>>\nendobj\n90 0 obj\n<</Length {}>>\nstream\n{map}\nendstream",
        map.len()
    );
    expect_words(&[
        (
            "late.pdf",
            [b"\r\n".to_vec(), pdf(&[&label], "")].concat(),
            &["applicant"],
            &[],
        ),
        (
            "form.pdf",
            edited_pdf(&label, &[("/Type/Page/", fields)]),
            &["applicant", "Annabel Miller", "Germany", "approved"],
            &["hunter"],
        ),
        (
            "bold.pdf",
            pdf(&[&bold], ""),
            &["important notice"],
            &["noticeImportant", "notice important"],
        ),
        ("letters.pdf", pdf(&[&bold_letters], ""), &["bold"], &[]),
        (
            "broken.pdf",
            pdf(&[&broken], ""),
            &["party", "third-party client"],
            &[],
        ),
        (
            "arabic.pdf",
            edited_pdf(
                &line_at(72, 700, "ABC"),
                &[("/BaseFont/Helvetica>>", &font)],
            ),
            &["خلال"],
            &["خالل"],
        ),
    ]);
}

#[test]
fn markup_neither_joins_nor_breaks_words() {
    let notebook = json!({"cells": [{"cell_type": "code", "source": "load()", "outputs": [{"text": "\u{1b}[1;32mloader\u{1b}[0m done"}]}]});
    expect_words(&[
        ("note.html", br##"The warranty<sup><a href="#n12">12</a></sup> ends"##.into(), &["warranty"], &["warranty12"]),
        ("formula.html", "H<sub>2</sub>O on the 1<sup>st</sup>".into(), &["1st"], &[]),
        (
            "ruby.html",
            "<meta charset=utf-8><ruby>地<rt>じ</rt>震<rt>しん</rt></ruby>が<ruby>起<rt>お</rt></ruby>きました".into(),
            &["地震が起きました"],
            &[],
        ),
        ("blocks.html", "<center>Annual</center><center>Report</center><my-card>For</my-card><legend>You</legend>".into(), &["annual report for you"], &[]),
        ("output.ipynb", notebook.to_string().into(), &["loader done"], &["32mloader"]),
        ("log.rst", "\u{1b}[1;32mstarter\u{1b}[0m done".into(), &["starter done"], &[]),
        ("bold.md", "An un**believ**able **P**rice, **so** low".into(), &["unbelievable price so low"], &[]),
        ("escapes.md", r"Set max\_retries to 3.".into(), &["max_retries"], &[]),
    ]);
}

#[test]
fn title_comes_from_front_matter_in_any_form_and_never_from_a_picture() {
    let dir = folder(&[
        (
            "n/a.md",
            b"---\ntitle: Northern Timber\ntags: [supplier]\n---\n",
        ),
        ("n/b.md", b"---\ntitle: Southern Stone\n...\nQuarries."),
        ("n/c.html", b"<svg><title>Menu icon</title></svg><p>Welcome"),
    ]);
    assert!(import(dir.path(), "n").0);
    for (search, title) in [
        ("timber", "Northern Timber"),
        ("supplier", "Northern Timber"),
        ("quarries", "Southern Stone"),
        ("welcome", "c"),
    ] {
        let found = done(dir.path(), &["query", "t", search]);
        assert!(
            found.contains(&format!(r#""title":"{title}""#)),
            "{search}: {found}"
        );
    }
}

#[test]
fn compressed_documents_are_read() {
    let gzip = |bytes: &[u8]| {
        let mut encoder = flate2::write::GzEncoder::new(Vec::new(), flate2::Compression::fast());
        encoder.write_all(bytes).expect("written");
        encoder.finish().expect("finished")
    };
    expect_words(&[
        (
            "a.pdf.gz",
            gzip(&pdf(&[&line_at(72, 700, "Boats leave.")], "")),
            &["boats leave"],
            &[],
        ),
        ("b.md.gz", gzip(b"# Hills\n\nA walk."), &["walk"], &[]),
        (
            "c.html.zst",
            zstd::encode_all(&b"<p>Tea"[..], 1).expect("compressed"),
            &["tea"],
            &["p"],
        ),
    ]);
    let dir = folder(&[(
        "bomb.md.zst",
        &zstd::encode_all(&vec![b'a'; 65 << 20][..], 1).expect("compressed"),
    )]);
    let (is_done, told) = import(dir.path(), "bomb.md.zst");
    assert!(!is_done && told.contains("64 MiB"), "{told}");
}

#[test]
fn small_table_does_not_hide_the_documents_of_a_folder() {
    let page = pdf(&[&line_at(72, 700, "Boats leave.")], "");
    for table in ["n/prices.csv", "n/prices.xlsx"] {
        let dir = folder(&[
            ("n/a.pdf", &page),
            ("n/b.pdf", &page),
            ("n/note.md", b"A note."),
            (table, b"item,price\nrope,3\n"),
        ]);
        let (is_done, told) = import(dir.path(), "n");
        assert!(is_done && told.contains(table), "{told}");
        assert_eq!(
            rows_of(dir.path(), &["t"]).as_array().map(Vec::len),
            Some(3)
        );
    }
}

#[test]
fn import_that_reads_nothing_fails_with_the_way_in() {
    let dir = folder(&[
        (".git/HEAD", b""),
        (".gitignore", b"*"),
        ("notes/a.md", b"A note."),
        ("a.odt", b"PK"),
    ]);
    for (arguments, way_in) in [("notes", "--no-ignore"), ("a.odt", "--convert")] {
        let (is_done, told) = import(dir.path(), arguments);
        assert!(!is_done && told.contains(way_in), "{told}");
    }
}
