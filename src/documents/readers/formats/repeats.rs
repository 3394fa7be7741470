//! Measures the sheets of an OpenDocument file before calamine expands their repeated rows, cells and spaces in memory.

use std::io::{BufReader, Cursor};

use quick_xml::Reader;
use quick_xml::events::{BytesStart, Event};
use zip::ZipArchive;

/// The bytes that count for each cell between the corners of a sheet, all of which calamine stores.
const CELL_BYTES: u64 = 8;

/// The size of the sheets so far. A hostile count may be any number, so sums saturate.
#[derive(Default)]
struct Extent {
    text_bytes: u64,
    /// The cells between the corners of the finished sheets.
    n_cells: u64,
    /// The rows and columns of the current sheet, up to the last with a value.
    n_rows: u64,
    n_columns: u64,
    /// The numbers of the last row and column that the current elements stand for, and their repetitions.
    row: u64,
    column: u64,
    n_row_copies: u64,
    n_cell_copies: u64,
}

fn count(element: &BytesStart<'_>, name: &str) -> u64 {
    let attribute = element.try_get_attribute(name).ok().flatten();
    attribute
        .and_then(|attribute| attribute.value.parse().ok())
        .unwrap_or(1)
}

impl Extent {
    fn add_text(&mut self, n_bytes: u64) {
        let n_copies = self.n_row_copies.saturating_mul(self.n_cell_copies);
        self.text_bytes = self
            .text_bytes
            .saturating_add(n_bytes.saturating_mul(n_copies));
    }

    fn begin(&mut self, element: &BytesStart<'_>) {
        match element.name().as_ref() {
            "table:table" => self.end_sheet(),
            "table:table-row" => {
                self.n_row_copies = count(element, "table:number-rows-repeated");
                self.row = self.row.saturating_add(self.n_row_copies);
                self.column = 0;
            }
            "table:table-cell" | "table:covered-table-cell" => {
                self.n_cell_copies = count(element, "table:number-columns-repeated");
                self.column = self.column.saturating_add(self.n_cell_copies);
                for attribute in element.attributes().flatten() {
                    let name: &str = attribute.key.as_ref();
                    if name.starts_with("office:") || name == "table:formula" {
                        self.n_rows = self.row;
                        self.n_columns = self.n_columns.max(self.column);
                    }
                    if ["office:string-value", "table:formula"].contains(&name) {
                        self.add_text(attribute.value.len() as u64);
                    }
                }
            }
            "text:s" => self.add_text(count(element, "text:c")),
            "text:p" => self.add_text(1),
            _ => {}
        }
    }

    fn end_sheet(&mut self) {
        *self = Self {
            text_bytes: self.text_bytes,
            n_cells: self
                .n_cells
                .saturating_add(self.n_rows.saturating_mul(self.n_columns)),
            ..Self::default()
        };
    }
}

/// Whether both the texts and the cells of all sheets take at most `room` bytes. Damage is left for calamine to name.
pub(super) fn fit(file: &[u8], room: u64) -> bool {
    let Ok(mut archive) = ZipArchive::new(Cursor::new(file)) else {
        return true;
    };
    let Ok(content) = archive.by_name("content.xml") else {
        return true;
    };
    let mut reader = Reader::from_reader(BufReader::new(content));
    reader.config_mut().check_end_names = false;
    reader.config_mut().expand_empty_elements = true;
    let mut extent = Extent::default();
    let mut buffer = Vec::new();
    loop {
        match reader.read_event_into(&mut buffer) {
            Ok(Event::Start(element)) => extent.begin(&element),
            Ok(Event::End(element)) if element.name().as_ref().ends_with("table-cell") => {
                extent.n_cell_copies = 0;
            }
            Ok(Event::Text(text)) => extent.add_text(text.len() as u64),
            Ok(Event::GeneralRef(_)) => extent.add_text(1),
            Ok(Event::Eof) | Err(_) => break,
            Ok(_) => {}
        }
        buffer.clear();
    }
    extent.end_sheet();
    extent.text_bytes <= room && extent.n_cells <= room / CELL_BYTES
}
