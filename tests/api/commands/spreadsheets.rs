//! Spreadsheets of Excel and OpenDocument are imported as their CSV is.

use serde_json::json;

use super::files::{folder, import, rows_of};
use super::samples::{archive, office_file, relationships};

/// A sheet's name and its lines, whose cells have `|` between them. A cell that reads as a number is one.
type Sheet<'a> = (&'a str, &'a str);

const EXCEL: &str = r#"xmlns="http://schemas.openxmlformats.org/spreadsheetml/2006/main" xmlns:r="http://schemas.openxmlformats.org/officeDocument/2006/relationships""#;

fn is_number(cell: &str) -> bool {
    cell.parse::<f64>().is_ok() && !cell.starts_with("00")
}

/// A workbook of sheets in XML. Cells of style 1 are dates.
fn workbook(sheets: &[(&str, String)], shared_text: &str) -> Vec<u8> {
    let numbers = 1..=sheets.len();
    let entry = |((name, _), id): (&(&str, String), usize)| {
        format!(r#"<sheet name="{name}" sheetId="{id}" r:id="r{id}"/>"#)
    };
    let list = String::from_iter(sheets.iter().zip(numbers.clone()).map(entry));
    let targets = Vec::from_iter(numbers.map(|number| format!("worksheets/sheet{number}.xml")));
    let links = relationships(&Vec::from_iter(
        targets.iter().map(|target| ("worksheet", target.as_str())),
    ));
    let mut parts = vec![
        (
            "xl/workbook.xml".to_owned(),
            format!("<workbook {EXCEL}><sheets>{list}</sheets></workbook>"),
        ),
        ("xl/_rels/workbook.xml.rels".to_owned(), links),
        (
            "xl/sharedStrings.xml".to_owned(),
            format!("<sst {EXCEL}><si><t>{shared_text}</t></si></sst>"),
        ),
        (
            "xl/styles.xml".to_owned(),
            format!(
                r#"<styleSheet {EXCEL}><cellXfs><xf numFmtId="0"/><xf numFmtId="14"/></cellXfs></styleSheet>"#
            ),
        ),
    ];
    for ((_, rows), target) in sheets.iter().zip(&targets) {
        parts.push((
            format!("xl/{target}"),
            format!("<worksheet {EXCEL}><sheetData>{rows}</sheetData></worksheet>"),
        ));
    }
    let parts = Vec::from_iter(
        parts
            .iter()
            .map(|(name, text)| (name.as_str(), text.as_str())),
    );
    office_file("xl/workbook.xml", "spreadsheetml.sheet", &parts)
}

fn xlsx(sheets: &[Sheet<'_>]) -> Vec<u8> {
    let cell = |text: &str| match text {
        "" => "<c/>".to_owned(),
        _ if is_number(text) => format!("<c><v>{text}</v></c>"),
        _ => format!(r#"<c t="inlineStr"><is><t>{text}</t></is></c>"#),
    };
    let row = |line: &str| {
        format!(
            "<row>{}</row>",
            String::from_iter(line.split('|').map(cell))
        )
    };
    let sheets = sheets
        .iter()
        .map(|(name, lines)| (*name, lines.split(" / ").map(row).collect()));
    workbook(&Vec::from_iter(sheets), "")
}

fn open_document(tables: &str) -> Vec<u8> {
    let content = format!(
        "<office:document-content><office:body><office:spreadsheet>{tables}</office:spreadsheet></office:body></office:document-content>"
    );
    archive(&[
        ("mimetype", "application/vnd.oasis.opendocument.spreadsheet"),
        ("META-INF/manifest.xml", "<manifest:manifest/>"),
        ("content.xml", &content),
    ])
}

fn ods(sheets: &[Sheet<'_>]) -> Vec<u8> {
    let cell = |text: &str| match text {
        "" => "<table:table-cell/>".to_owned(),
        _ if is_number(text) => {
            format!(r#"<table:table-cell office:value-type="float" office:value="{text}"/>"#)
        }
        _ => format!(
            r#"<table:table-cell office:value-type="string"><text:p>{text}</text:p></table:table-cell>"#
        ),
    };
    let row = |line: &str| {
        format!(
            "<table:table-row>{}</table:table-row>",
            String::from_iter(line.split('|').map(cell))
        )
    };
    let table = |(name, lines): &Sheet<'_>| {
        format!(
            r#"<table:table table:name="{name}">{}</table:table>"#,
            String::from_iter(lines.split(" / ").map(row))
        )
    };
    open_document(&String::from_iter(sheets.iter().map(table)))
}

#[test]
fn table_gives_the_rows_of_its_csv_however_it_lies_in_the_sheet() {
    let csv = "id,name,price,zip,day\n1,\"Nut, \"\"M3\"\"; blue\",0.3,00420,2024-03-31\n2,Écrou,1250,,2024-04-01\n";
    let dir = folder(&[("a.csv", csv.as_bytes())]);
    assert!(import(dir.path(), "a.csv").0);
    let expected = rows_of(dir.path(), &["t"]);
    let lines = "id|name|price|zip|day / 1|Nut, \"M3\"; blue|0.30000000000000004|00420|2024-03-31 / 2|Écrou|1250||2024-04-01";
    for lines in [
        lines.to_owned(),
        format!("Price list /  / {lines} /  / "),
        format!(" / |{}", lines.replace(" / ", " / |")),
        lines.replace(" / 2", " /  / 2"),
    ] {
        for (name, bytes) in [
            ("a.xlsx", xlsx(&[("A", &lines)])),
            ("a.ODS", ods(&[("A", &lines)])),
        ] {
            let dir = folder(&[(name, &bytes)]);
            let (is_done, told) = import(dir.path(), name);
            assert!(is_done, "{name}, {lines}: {told}");
            assert_eq!(rows_of(dir.path(), &["t"]), expected, "{name}, {lines}");
        }
    }
}

#[test]
fn dates_booleans_and_formulas_give_their_values() {
    let header = String::from_iter(
        ["id", "day", "sold", "total"]
            .map(|name| format!(r#"<c t="inlineStr"><is><t>{name}</t></is></c>"#)),
    );
    let rows = format!(
        r#"<row>{header}</row><row><c><v>1</v></c><c s="1"><v>45292</v></c><c t="b"><v>1</v></c><c><f>2+3</f><v>5</v></c></row>
        <row><c><v>2</v></c><c s="1"><v>45292.5</v></c><c t="b"><v>0</v></c><c><f>A1</f></c></row>
        <row><c><v>3</v></c><c s="1"><v>-18109</v></c></row>"#
    );
    let dir = folder(&[("a.xlsx", &workbook(&[("A", rows)], ""))]);
    let (is_done, told) = import(dir.path(), "a.xlsx");
    assert!(
        is_done && told.contains("formulas without a stored result"),
        "{told}"
    );
    let expected = json!([
        {"id": 1, "day": "2024-01-01T00:00:00.000000000Z", "sold": true, "total": 5},
        {"id": 2, "day": "2024-01-01T12:00:00.000000000Z", "sold": false},
        {"id": 3, "day": "1850-06-01T00:00:00.000000000Z"},
    ]);
    assert_eq!(rows_of(dir.path(), &["t"]), expected);
}

#[test]
fn number_keeps_its_value_whatever_the_decimal_separator_of_the_texts() {
    let sheets = [("A", "id|kg|length / 1|1.125|12,5")];
    for (name, bytes) in [("a.xlsx", xlsx(&sheets)), ("a.ods", ods(&sheets))] {
        let compressed = zstd::encode_all(&bytes[..], 1).expect("compressed");
        let name = format!("{name}.zst");
        let dir = folder(&[(&name, &compressed)]);
        let (is_done, told) = import(dir.path(), &format!("{name} --decimal ,"));
        assert!(is_done, "{told}");
        let expected = json!([{"id": 1, "kg": 1.125, "length": 12.5}]);
        assert_eq!(rows_of(dir.path(), &["t"]), expected);
    }
}

#[test]
fn first_sheet_with_values_is_read_and_the_others_are_named() {
    let sheets = [
        ("Empty", ""),
        ("Bolts", "id|n / 1|5"),
        ("Nuts", "id|n / 2|6"),
    ];
    for (name, bytes) in [("a.xlsx", xlsx(&sheets)), ("a.ods", ods(&sheets))] {
        let dir = folder(&[(name, &bytes)]);
        let (is_done, told) = import(dir.path(), &format!("{name} --sheet Screws"));
        assert!(!is_done && told.contains("`Bolts`, `Nuts`"), "{told}");
        let (is_done, told) = import(dir.path(), name);
        assert!(
            is_done && told.contains("left out `Nuts`") && told.contains("--sheet"),
            "{told}"
        );
        assert!(import(dir.path(), &format!("{name} --sheet nuts")).0);
        assert_eq!(
            rows_of(dir.path(), &["t"]),
            json!([{"id": 1, "n": 5}, {"id": 2, "n": 6}])
        );
    }
}

#[test]
fn spreadsheet_that_expands_or_is_damaged_is_refused_with_its_cause() {
    let shared_cells = r#"<row><c t="s"><v>0</v></c></row>"#.repeat(10_000);
    let repeated = |n_rows: u32, n_columns: u32, text: &str| {
        open_document(&format!(
            r#"<table:table table:name="A"><table:table-row table:number-rows-repeated="{n_rows}"><table:table-cell table:number-columns-repeated="{n_columns}" office:value-type="string"><text:p>{text}</text:p></table:table-cell></table:table-row></table:table>"#
        ))
    };
    let corners = r#"<row r="1"><c r="A1"><v>1</v></c></row>"#.to_owned()
        + &String::from_iter(
            (2..2_000).map(|row| format!(r#"<row r="{row}"><c r="XFD{row}"><v>1</v></c></row>"#)),
        );
    let too_large = "times the size of the file";
    for (name, bytes, cause) in [
        (
            "zip.xlsx",
            workbook(&[("A", " ".repeat(8 << 20))], ""),
            "its archive expands more than",
        ),
        (
            "shared.xlsx",
            workbook(&[("A", shared_cells)], &"word ".repeat(2_000)),
            too_large,
        ),
        ("corners.xlsx", workbook(&[("A", corners)], ""), too_large),
        (
            "rows.ods",
            repeated(100_000, 1, &"word ".repeat(20)),
            too_large,
        ),
        (
            "texts.ods",
            repeated(1_000_000, 1, &"word ".repeat(6_000)),
            too_large,
        ),
        (
            "spaces.ods",
            repeated(1, 1, r#"<text:s text:c="2147483647"/>"#),
            too_large,
        ),
        ("block.ods", repeated(90_000, 1_000, "x"), too_large),
        ("cells.ods", repeated(1_000_000, 16_000, "x"), too_large),
        (
            "cut.xlsx",
            xlsx(&[("A", "id / 1")])[..300].to_vec(),
            "damaged",
        ),
        ("empty.ods", ods(&[("A", "")]), "no sheet with a value"),
    ] {
        let dir = folder(&[(name, &bytes)]);
        let (is_done, told) = import(dir.path(), name);
        assert!(!is_done && told.contains(cause), "{name}: {told}");
    }
}
