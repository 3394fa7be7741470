//! `elacsym import` of PDF, Word and the other formats that a child process reads, and of those that a converter does.

use std::path::Path;

use serde_json::{Value, json};

use super::files::{folder, import, rows_of};
use super::samples::{LOCK, SCAN, docx, epub, line_at, pdf, pptx};
use super::{done, run};

/// The source, title, headings, place and text of all chunks, in the order of their files.
fn chunks(dir: &Path) -> Vec<Value> {
    let mut rows = rows_of(dir, &["t"]).as_array().expect("rows").clone();
    rows.sort_by_key(|row| (row["source"].to_string(), row["chunk"].as_u64()));
    let place = |row: &Value| {
        ["page", "line"].map(|name| row[name].as_u64().map(|number| format!("{name} {number}")))
    };
    let chunk = |row: &Value| {
        json!([
            row["source"],
            row["title"],
            row["headings"],
            String::from_iter(place(row).into_iter().flatten()),
            row["text"]
        ])
    };
    rows.iter().map(chunk).collect()
}

fn paragraph(text: &str) -> String {
    format!("<w:p><w:r><w:t>{text}</w:t></w:r></w:p>")
}

#[test]
fn each_format_gives_its_words_with_title_headings_and_place() {
    let heading =
        r#"<w:p><w:pPr><w:pStyle w:val="Heading1"/></w:pPr><w:r><w:t>Leave</w:t></w:r></w:p>"#;
    let deletion = "<w:p><w:del><w:r><w:delText>Ten days.</w:delText></w:r></w:del></w:p>";
    let html = "<title>Menu</title><style>p{color:red}</style>\n<nav>Home</nav><main><h2>Drinks</h2><script>if (a<b) x()</script>\n\
                <p>caf&eacute; <b>au</b>\n lait<table><tr><th>Size<th>Price<tr><td>small<td><p>2</table></main>";
    let notebook = json!({"cells": [
        {"cell_type": "markdown", "source": ["# Rain\n", "By month."]},
        {"cell_type": "code", "source": "plot(rain)", "outputs": [{"data": {"image/png": "QUJD", "text/plain": ["a ", "chart"]}}]},
    ]});
    let dir = folder(&[
        (
            "n/a.PDF",
            &pdf(
                &[
                    &line_at(72, 700, "Boats leave at dawn."),
                    SCAN,
                    &line_at(72, 700, "They return by \\256ve."),
                ],
                "",
            ),
        ),
        (
            "n/b.docx",
            &docx(
                &[
                    paragraph("Welcome."),
                    heading.to_owned(),
                    deletion.to_owned(),
                    paragraph("Thirty days."),
                ]
                .concat(),
            ),
        ),
        ("n/c.pptx", &pptx(["First slide", "Second slide"])),
        ("n/d.html", html.as_bytes()),
        ("n/e.htm", b"<meta charset=windows-1251><p>\xf7\xe0\xe9"),
        ("n/f.epub", &epub("Kim", "<h1>One</h1><p>He sat.</p>", &[])),
        ("n/g.ipynb", notebook.to_string().as_bytes()),
    ]);
    let (is_done, told) = import(dir.path(), "n");
    assert!(
        is_done && told.contains("`n/a.PDF`: pages that are pictures without text: 2"),
        "{told}"
    );
    let expected = json!([
        ["n/a.PDF", "a", null, "page 1", "Boats leave at dawn."],
        ["n/a.PDF", "a", null, "page 3", "They return by five."],
        ["n/b.docx", "b", null, "line 1", "Welcome."],
        ["n/b.docx", "b", "Leave", "line 2", "Leave\n\nThirty days."],
        ["n/c.pptx", "c", null, "page 1", "First slide"],
        ["n/c.pptx", "c", null, "page 2", "Second slide"],
        [
            "n/d.html",
            "Menu",
            "Drinks",
            "line 2",
            "Drinks\n\ncafé au lait\n\nSize | Price\nsmall | 2"
        ],
        ["n/e.htm", "e", null, "line 1", "чай"],
        ["n/f.epub", "Kim", "One", "line 1", "One\n\nHe sat."],
        ["n/g.ipynb", "Rain", null, "page 1", "# Rain\nBy month."],
        ["n/g.ipynb", "Rain", null, "page 2", "plot(rain)\n\na chart"],
    ]);
    assert_eq!(Value::from(chunks(dir.path())), expected);
    let printed = done(dir.path(), &["query", "t", "return", "--output", "text"]);
    assert_eq!(printed, "n/a.PDF\n  page 3\n    They return by five.\n");
}

#[test]
fn long_pdf_keeps_its_page_numbers_and_bookmarks() {
    let texts = Vec::from_iter((1..=70).map(|number| format!("Boat {number} leaves.")));
    let mut pages = Vec::from_iter(texts.iter().map(|text| line_at(72, 600, text)));
    pages[65] += "BT /F 20 Tf 72 700 Td (Late boats) Tj ET";
    let file = String::from_utf8(pdf(&Vec::from_iter(pages.iter().map(String::as_str)), ""))
        .expect("text");
    // This also moves every object from the place that the file's table gives it.
    let outline = "/Outlines<</First 900 0 R>>>>\nendobj\n900 0 obj\n<</Title(Late boats)/Dest[135 0 R/Fit]/Next 900 0 R>>";
    let file = file.replace("/Pages 2 0 R>>", &format!("/Pages 2 0 R{outline}"));
    let dir = folder(&[("a.pdf", file.as_bytes())]);
    assert!(import(dir.path(), "a.pdf").0);
    let expected = texts.iter().zip(1..).map(|(text, number)| {
        let heading = (number >= 66).then_some("Late boats");
        let text = if number == 66 {
            format!("Late boats\n\n{text}")
        } else {
            text.clone()
        };
        json!(["a.pdf", "a", heading, format!("page {number}"), text])
    });
    assert_eq!(chunks(dir.path()), Vec::from_iter(expected));
}

#[test]
fn two_columns_are_read_in_their_order_however_they_are_drawn() {
    let text =
        |number: usize| format!("The words of line n{number} run on to the edge of the column");
    let lines = (0..40).flat_map(|row| {
        [
            line_at(50, 720 - 12 * row, &text(row)),
            line_at(330, 720 - 12 * row, &text(40 + row)),
        ]
    });
    let dir = folder(&[("a.pdf", &pdf(&[&String::from_iter(lines)], ""))]);
    assert!(import(dir.path(), "a.pdf --chunk-size 9000").0);
    let found = chunks(dir.path()).remove(0);
    let numbers = found[4]
        .as_str()
        .expect("a text")
        .split_whitespace()
        .filter_map(|word| word.strip_prefix('n')?.parse().ok());
    assert_eq!(numbers.collect::<Vec<usize>>(), Vec::from_iter(0..80));
}

#[test]
fn each_file_that_cannot_be_read_is_named_with_its_cause_and_stops_nothing() {
    let text = line_at(72, 700, "Words.");
    let files = [
        (
            "n/bomb.docx",
            docx(&" ".repeat(8 << 20)),
            "its archive expands more than",
        ),
        (
            "n/bomb.epub",
            epub("a", &" ".repeat(8 << 20), &[]),
            "its archive expands more than",
        ),
        (
            "n/cut.pptx",
            pptx(["a", "b"])[..200].to_vec(),
            "not a file of Word or PowerPoint, or damaged",
        ),
        (
            "n/drm.epub",
            epub(
                "a",
                "b",
                &[("META-INF/encryption.xml", ""), ("META-INF/rights.xml", "")],
            ),
            "locked",
        ),
        ("n/empty.pdf", Vec::new(), "the file is empty"),
        ("n/locked.pdf", pdf(&[&text], LOCK), "locked by a password"),
        (
            "n/page.pdf",
            b"<html>Not found</html>".to_vec(),
            "not a PDF, or damaged",
        ),
        (
            "n/old.ipynb",
            br#"{"worksheets": []}"#.to_vec(),
            "not a notebook of format 4",
        ),
        (
            "n/scan.pdf",
            pdf(&[SCAN], ""),
            "a scan or a picture, without text",
        ),
        (
            "n/script.html",
            b"<script>app()</script>".to_vec(),
            "it has no text",
        ),
        (
            "n/video.ts",
            vec![0x47, 1, 0, 0, 9],
            "expected text, found binary data",
        ),
    ];
    let dir = folder(&Vec::from_iter(
        files.iter().map(|(name, bytes, _)| (*name, &bytes[..])),
    ));
    let dir = dir.path();
    let (is_done, told) = import(dir, "n");
    assert!(!is_done && told.contains("no file was read"), "{told}");
    std::fs::write(dir.join("n/z.pdf"), pdf(&[&text], "")).expect("written");
    let (is_done, told) = import(dir, "n");
    for (name, _, cause) in &files {
        assert!(
            is_done && told.contains(&format!("skipped `{name}`: {cause}")),
            "{name}: {told}"
        );
    }
    assert_eq!(chunks(dir).len(), 1);
    assert!(!import(dir, "n/scan.pdf").0);
    // A file may be half written.
    std::fs::write(dir.join("n/z.pdf"), "%PDF").expect("written");
    assert!(
        import(dir, "n/z*.pdf --prune")
            .1
            .contains("`n/z.pdf` keeps the chunks of its last import")
    );
    assert_eq!(chunks(dir).len(), 1);
}

#[test]
fn chunk_of_html_names_the_line_of_its_own_first_word() {
    let rows = String::from_iter(
        (0..30).map(|number| format!("<tr>\n<td>r{number} &amp;</td>\n</tr><tr></tr>\n")),
    );
    let words = String::from_iter((0..30).map(|number| format!("  w{number}<b>x</b>\n\n")));
    let html = format!("<main>Loading</main>\n<table><tr><th>name\n{rows}</table>\n<p>{words}");
    let dir = folder(&[("a.html", html.as_bytes())]);
    assert!(import(dir.path(), "a.html --chunk-size 40").0);
    let chunks = chunks(dir.path());
    assert!(chunks.len() > 8);
    for chunk in &chunks[2..] {
        let word = chunk[4]
            .as_str()
            .expect("a text")
            .trim_start_matches("name\n")
            .split([' ', 'x'])
            .next()
            .expect("a word");
        let line = html.lines().position(|line| {
            line.contains(&format!("{word} ")) || line.contains(&format!("{word}<"))
        });
        // A row begins on the line before its word.
        assert_eq!(
            chunk[3],
            format!(
                "line {}",
                line.expect("its line") + usize::from(word.starts_with('w'))
            ),
            "{chunk}"
        );
    }
}

#[cfg(unix)]
#[test]
fn converter_gets_any_name_as_one_argument_and_is_held_to_its_time() {
    let odd_name = "-n $(touch x);'a\" b.odt";
    let dir = folder(&[
        (odd_name, b"One.\x0cTwo."),
        ("scan.pdf", &pdf(&[SCAN], "")),
        ("a.slow", b""),
        ("a.bad", b""),
        ("a.none", b""),
    ]);
    let dir = dir.path();
    let rules = [
        "odt=cat",
        "scan=sh -c 'echo Read by OCR.'",
        "slow=sh -c 'exec sleep 60'",
        "bad=sh -c 'echo no way >&2; exit 3'",
        "none=./missing {}",
    ];
    let rules = rules.into_iter().flat_map(|rule| ["--convert", rule]);
    let output = run(
        dir,
        &Vec::from_iter(
            ["import", "t", ".", "--read-timeout", "5"]
                .into_iter()
                .chain(rules),
        ),
    );
    let told = String::from_utf8_lossy(&output.stderr);
    for part in [
        "`sh` took more than 5 s (--read-timeout)",
        "`sh` failed (exit status: 3): no way",
        "`./missing` cannot be run",
    ] {
        assert!(
            output.status.success() && told.contains(part),
            "{part}: {told}"
        );
    }
    let found = Vec::from_iter(
        chunks(dir)
            .iter()
            .map(|chunk| json!([chunk[0], chunk[3], chunk[4]])),
    );
    assert_eq!(
        found,
        [
            json!([odd_name, "page 1", "One."]),
            json!([odd_name, "page 2", "Two."]),
            json!(["scan.pdf", "line 1", "Read by OCR."])
        ]
    );
    assert!(!dir.join("x").exists());
    assert!(
        done(
            dir,
            &["import", "t", "scan.pdf", "--convert", "scan=echo Again."]
        )
        .contains("1 changed")
    );
    assert!(
        import(dir, ". --convert cat")
            .1
            .contains("expected extensions and a program")
    );
}
