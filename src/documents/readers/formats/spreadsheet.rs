//! A sheet of Excel or OpenDocument as CSV, with a line for each row. Cells have their values, whatever format shows them.

use std::io::Cursor;
use std::iter::repeat_n;

use calamine::{
    Data, ExcelDateTime, ExcelDateTimeType, Ods, OdsError, Reader, SheetType, SheetVisible, Xlsx,
    XlsxError,
};

use super::archive::{self, COMPOUND_FILE};
use super::repeats;
use crate::readers::refusal::{Refusal, damaged};
use crate::readers::sheet::Sheet;

const FORMAT: &str = "a spreadsheet of Excel 2007 or OpenDocument";
/// The times that the table may be larger than its file, beyond a size that is harmless. Both formats store a repeated value once.
const EXPANSION_MAX: usize = 400;
const HARMLESS_BYTES: usize = 4 << 20;
const TABLE_BYTES_MAX: usize = 200 << 20;
/// The digits that a spreadsheet shows of a number. Later ones are the errors of its formulas.
const SIGNIFICANT_DIGITS: usize = 15;

/// The calendar repeats itself after so many years, which have so many days.
const CYCLE_YEARS: u16 = 2_000;
const CYCLE_DAYS: f64 = 730_485.0;

type File<'a> = Cursor<&'a [u8]>;

enum Workbook<'a> {
    Excel(Box<Xlsx<File<'a>>>),
    OpenDocument(Box<Ods<File<'a>>>),
}

struct Cell {
    row: u32,
    column: u32,
    csv: String,
    /// Whether the cell holds a number with a fraction.
    is_decimal: bool,
}

/// The cells of a sheet that have a value.
struct Cells {
    values: Vec<Cell>,
    /// Whether dates count from 1904, as those of old Macs do.
    is_1904: bool,
    /// The bytes that are left for the table.
    room: usize,
    /// The formulas whose results the file lacks.
    n_uncalculated: usize,
}

fn too_large() -> Refusal {
    Refusal::Other(format!(
        "its table is more than {EXPANSION_MAX} times the size of the file, or more than {} MiB: save the sheet as CSV",
        TABLE_BYTES_MAX >> 20
    ))
}

fn format_time(time: ExcelDateTime, is_1904: bool) -> String {
    // A time of day is a time on the day 0.
    if time.is_duration() || (0.0..1.0).contains(&time.as_f64()) {
        let seconds = (time.as_f64().abs() * 86_400.0).round() as u64;
        let sign = if time.as_f64() < 0.0 { "-" } else { "" };
        return format!(
            "{sign}{:02}:{:02}:{:02}",
            seconds / 3_600,
            seconds / 60 % 60,
            seconds % 60
        );
    }
    // LibreOffice writes the dates before the day 0 as negative numbers, which calamine does not read.
    let n_cycles = u16::from(time.as_f64() < 0.0);
    let days = time.as_f64() + f64::from(n_cycles) * CYCLE_DAYS;
    let time = ExcelDateTime::new(days, ExcelDateTimeType::DateTime, is_1904);
    let (year, month, day, hour, minute, second, milliseconds) = time.to_ymd_hms_milli();
    let year = year.saturating_sub(n_cycles * CYCLE_YEARS);
    let date = format!("{year:04}-{month:02}-{day:02}");
    match (hour, minute, second, milliseconds) {
        (0, 0, 0, 0) => date,
        (.., 0) => format!("{date}T{hour:02}:{minute:02}:{second:02}"),
        _ => format!("{date}T{hour:02}:{minute:02}:{second:02}.{milliseconds:03}"),
    }
}

/// `12:30:00` for `PT12H30M00S`.
fn format_duration(duration: &str) -> String {
    duration
        .replace("PT", "")
        .replace(['H', 'M'], ":")
        .replace('S', "")
}

fn is_decimal(value: &Data) -> bool {
    matches!(value, Data::Float(number) if number.fract() != 0.0)
}

fn format_cell(value: &Data, is_1904: bool) -> String {
    let text = match value {
        Data::Float(number) if is_decimal(value) => {
            let rounded = format!("{number:.*e}", SIGNIFICANT_DIGITS - 1);
            rounded.parse().unwrap_or(*number).to_string()
        }
        Data::DateTime(time) => format_time(*time, is_1904),
        Data::DurationIso(duration) => format_duration(duration),
        other => other.to_string(),
    };
    // With every delimiter in quotes, none can be taken for that of the table. A decimal point may yet become a comma.
    if is_decimal(value) || text.contains([',', ';', '|', '\t', '"', '\n', '\r']) {
        return format!("\"{}\"", text.replace('"', "\"\""));
    }
    text
}

impl Cells {
    fn take_room(&mut self, n_bytes: usize) -> Result<(), Refusal> {
        self.room = self.room.checked_sub(n_bytes).ok_or_else(too_large)?;
        Ok(())
    }

    fn add(&mut self, (row, column): (u32, u32), value: &Data) -> Result<(), Refusal> {
        let csv = format_cell(value, self.is_1904);
        if !csv.is_empty() {
            self.take_room(csv.len())?;
            let is_decimal = is_decimal(value);
            self.values.push(Cell {
                row,
                column,
                csv,
                is_decimal,
            });
        }
        Ok(())
    }

    fn into_sheet(mut self, notes: Vec<String>) -> Result<Sheet, Refusal> {
        let mut values = std::mem::take(&mut self.values);
        values.sort_by_key(|cell| (cell.row, cell.column));
        values.dedup_by_key(|cell| (cell.row, cell.column));
        let columns = values.iter().map(|cell| cell.column as usize);
        let first_column = columns.clone().min().unwrap_or(0);
        let last_column = columns.max().unwrap_or(0);
        let mut csv = String::new();
        let mut decimal_points = Vec::new();
        let mut n_lines = 0;
        for row in values.chunk_by(|a, b| a.row == b.row) {
            let n_blank_lines = row[0].row as usize - n_lines;
            self.take_room(n_blank_lines + last_column + 1 - first_column)?;
            csv.extend(repeat_n('\n', n_blank_lines));
            let mut column = first_column;
            for cell in row {
                csv.extend(repeat_n(',', cell.column as usize - column));
                column = cell.column as usize;
                let point = cell.csv.find('.').filter(|_| cell.is_decimal);
                decimal_points.extend(point.map(|offset| csv.len() + offset));
                csv.push_str(&cell.csv);
            }
            csv.extend(repeat_n(',', last_column - column).chain(['\n']));
            n_lines += n_blank_lines + 1;
        }
        Ok(Sheet {
            csv,
            decimal_points,
            notes,
        })
    }
}

impl<'a> Workbook<'a> {
    /// Tells the format by the content, since files are often renamed.
    fn open(bytes: &'a [u8], room: usize) -> Result<Self, Refusal> {
        let is_compound = bytes.starts_with(COMPOUND_FILE);
        if !is_compound
            && archive::check(bytes, FORMAT)?
                .iter()
                .any(|name| name == "content.xml")
        {
            if !repeats::fit(bytes, room as u64) {
                return Err(too_large());
            }
            return match Ods::new(Cursor::new(bytes)) {
                Ok(workbook) => Ok(Self::OpenDocument(Box::new(workbook))),
                Err(OdsError::Password) => Err(Refusal::Locked),
                Err(OdsError::CellLimitExceeded { .. }) => Err(too_large()),
                Err(error) => Err(damaged(FORMAT, error)),
            };
        }
        match Xlsx::new(Cursor::new(bytes)) {
            Ok(workbook) => Ok(Self::Excel(Box::new(workbook))),
            Err(XlsxError::Password) => Err(Refusal::Locked),
            Err(_) if is_compound => Err(Refusal::Other(
                "a workbook of Excel 2003: save it as .xlsx".to_owned(),
            )),
            Err(error) => Err(damaged(FORMAT, error)),
        }
    }

    /// The names of the sheets with cells, the hidden ones last.
    fn names(&self) -> Vec<String> {
        let mut sheets = match self {
            Self::Excel(workbook) => workbook.sheets_metadata().to_vec(),
            Self::OpenDocument(workbook) => workbook.sheets_metadata().to_vec(),
        };
        sheets.retain(|sheet| sheet.typ == SheetType::WorkSheet);
        sheets.sort_by_key(|sheet| sheet.visible != SheetVisible::Visible);
        sheets.into_iter().map(|sheet| sheet.name).collect()
    }

    /// Reads a sheet, up to `n_cells_max` cells with a value.
    fn cells(&mut self, name: &str, room: usize, n_cells_max: usize) -> Result<Cells, Refusal> {
        let mut cells = Cells {
            values: Vec::new(),
            is_1904: matches!(self, Self::Excel(workbook) if workbook.has_1904_epoch()),
            room,
            n_uncalculated: 0,
        };
        match self {
            // Cell by cell, since a range has room for all that lies between its corners.
            Self::Excel(workbook) => {
                let unreadable = |error| damaged(FORMAT, error);
                let mut reader = workbook.worksheet_cells_reader(name).map_err(unreadable)?;
                while cells.values.len() < n_cells_max
                    && let Some(cell) = reader.next_cell_with_formula().map_err(unreadable)?
                {
                    let value = Data::from(cell.value);
                    cells.n_uncalculated +=
                        usize::from(cell.formula.is_some() && value == Data::Empty);
                    cells.add(cell.pos, &value)?;
                }
            }
            Self::OpenDocument(workbook) => {
                let unreadable = |error| damaged(FORMAT, error);
                let range = workbook.worksheet_range(name).map_err(unreadable)?;
                let formulas = workbook.worksheet_formula(name).map_err(unreadable)?;
                let (top, left) = range.start().unwrap_or_default();
                for (row, column, value) in range.used_cells().take(n_cells_max) {
                    let place = (top + row as u32, left + column as u32);
                    // LibreOffice keeps the booleans of Excel as formulas whose results are numbers.
                    let value = match formulas.get_value(place).map(String::as_str) {
                        Some("of:=TRUE()") => &Data::Bool(true),
                        Some("of:=FALSE()") => &Data::Bool(false),
                        _ => value,
                    };
                    cells.add(place, value)?;
                }
            }
        }
        Ok(cells)
    }
}

fn quoted(names: &[String]) -> String {
    let text = Vec::from_iter(names.iter().map(|name| format!("`{name}`"))).join(", ");
    format!("{text:.500}")
}

/// Reads the sheet that is `wanted`, or else the first with a value.
pub(in crate::readers) fn read(bytes: &[u8], wanted: Option<&str>) -> Result<Sheet, Refusal> {
    let room = (EXPANSION_MAX * bytes.len()).clamp(HARMLESS_BYTES, TABLE_BYTES_MAX);
    let mut workbook = Workbook::open(bytes, room)?;
    let mut names = workbook.names();
    // A sheet that cannot be read is reported if it is chosen.
    names.retain(|name| {
        !workbook
            .cells(name, room, 1)
            .is_ok_and(|cells| cells.values.is_empty())
    });
    let position = match wanted {
        _ if names.is_empty() => {
            return Err(Refusal::Other("it has no sheet with a value".to_owned()));
        }
        None => 0,
        Some(wanted) => names
            .iter()
            .position(|name| name.to_lowercase() == wanted.to_lowercase())
            .ok_or_else(|| {
                Refusal::Other(format!(
                    "expected a sheet with values, of {}, found `{wanted}` (`sheet`)",
                    quoted(&names)
                ))
            })?,
    };
    let name = names.remove(position);
    let cells = workbook.cells(&name, room, usize::MAX)?;
    let mut notes = Vec::new();
    if wanted.is_none() && !names.is_empty() {
        notes.push(format!(
            "read the sheet `{name}`, and left out {} (`sheet`)",
            quoted(&names)
        ));
    }
    if cells.n_uncalculated > 0 {
        notes.push(format!(
            "formulas without a stored result, which were read as empty: {}; open the file in a spreadsheet program, and save it",
            cells.n_uncalculated
        ));
    }
    cells.into_sheet(notes)
}
