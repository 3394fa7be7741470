//! A spreadsheet, which is a table and no document, but is as unsafe to read as one.

use std::path::Path;

use serde::{Deserialize, Serialize};

use super::compression::is_compressed;

/// The extensions of spreadsheets. The first names them all to the child.
pub(super) const EXTENSIONS: [&str; 3] = ["xlsx", "xlsm", "ods"];

/// A sheet of a spreadsheet.
#[derive(Debug, Serialize, Deserialize)]
pub struct Sheet {
    /// The cells, with a line for each row.
    pub(super) csv: String,
    /// The positions in `csv` of the points of numbers, which are in quotes.
    pub(super) decimal_points: Vec<usize>,
    /// Remarks on the parts that were left out.
    pub notes: Vec<String>,
}

impl Sheet {
    /// The table as CSV in UTF-8. `has_decimal_comma` writes the numbers as the user says that the texts of the sheet do.
    pub fn into_csv(self, has_decimal_comma: bool) -> Vec<u8> {
        let mut csv = self.csv.into_bytes();
        if has_decimal_comma {
            for position in self.decimal_points {
                csv[position] = b',';
            }
        }
        csv
    }

    /// Whether a format or an extension is that of a spreadsheet.
    pub fn is_format(name: &str) -> bool {
        EXTENSIONS
            .iter()
            .any(|known| known.eq_ignore_ascii_case(name))
    }

    /// Whether a file is a spreadsheet, by its name. The extension of a compression does not count.
    pub fn is_file(path: &Path) -> bool {
        let name = path.file_stem().filter(|_| is_compressed(path));
        name.map_or(path, Path::new)
            .extension()
            .is_some_and(|extension| Self::is_format(&extension.to_string_lossy()))
    }
}
