//! Rewrites the streams that unpdf would misread. Pure.

use std::collections::BTreeMap;
use std::sync::LazyLock;

use regex::bytes::{Captures, Regex};
use unpdf::parser::backend::{ContentOp, PdfValue};
use unpdf::parser::bidi::contains_rtl;
use unpdf::parser::raw::content::parse_content_stream;
use xxhash_rust::xxh3::xxh3_64_with_seed;

use super::syntax::{push_name, push_string};

/// The distance, in sizes of the type, within which a text lies upon another. The narrowest letters are twice as wide.
const OVERPRINT_DISTANCE_MAX: f32 = 0.08;
/// The step back, in thousandths of the size of the type, from which a letter returns to the one before it. Kerning is smaller.
const STEP_BACK_MIN: f32 = 200.0;
/// The places of one text that the next is compared with.
const PLACES_MAX: usize = 256;

/// A text of several characters in a table of glyphs.
static LIGATURE: LazyLock<Regex> =
    LazyLock::new(|| Regex::new(r"<((?:[[:xdigit:]]{4}){2,})>").expect("a valid pattern"));

/// Reverses the letters of each right-to-left ligature in a `ToUnicode` table, since unpdf reverses a line letter by letter. `None` if
/// the table has none.
pub(super) fn with_reversed_ligatures(table: &[u8]) -> Option<Vec<u8>> {
    let reversed = LIGATURE.replace_all(table, |groups: &Captures<'_>| {
        let is_rtl = |digits: &[u8]| {
            let code = u32::from_str_radix(&String::from_utf8_lossy(digits), 16).ok();
            code.and_then(char::from_u32)
                .is_some_and(|letter| contains_rtl(&letter.to_string()))
        };
        let mut letters = Vec::from_iter(groups[1].chunks(4));
        if letters.iter().all(|letter| is_rtl(letter)) {
            letters.reverse();
        }
        [b"<", &letters.concat()[..], b">"].concat()
    });
    (*reversed != *table).then(|| reversed.into_owned())
}

#[derive(Debug, Clone, Copy)]
struct Matrix([f32; 6]);

impl Matrix {
    const IDENTITY: Self = Self::translation(0.0, 0.0);

    const fn translation(x: f32, y: f32) -> Self {
        Self([1.0, 0.0, 0.0, 1.0, x, y])
    }

    /// The transformation by this matrix, and then by `outer`.
    fn within(self, Self(outer): Self) -> Self {
        let [a, b, c, d, x, y] = self.0;
        let point = |x: f32, y: f32| [x * outer[0] + y * outer[2], x * outer[1] + y * outer[3]];
        let [[a, b], [c, d], [x, y]] = [point(a, b), point(c, d), point(x, y)];
        Self([a, b, c, d, x + outer[4], y + outer[5]])
    }
}

/// The part of the graphics state that places text.
#[derive(Debug, Clone, Copy)]
struct State {
    page: Matrix,
    font_size: f32,
    leading: f32,
}

/// Follows the places at which a stream draws texts.
struct Pen {
    state: State,
    saved_states: Vec<State>,
    line: Matrix,
    /// The digest of the glyphs that were drawn since the line began.
    glyphs: u64,
    /// By such a digest, the places at which lines have begun with those glyphs.
    places: BTreeMap<u64, Vec<[f32; 2]>>,
}

fn number(value: &PdfValue) -> Option<f32> {
    match value {
        PdfValue::Integer(number) => Some(*number as f32),
        PdfValue::Real(number) => Some(*number),
        _ => None,
    }
}

impl Pen {
    fn begin_line(&mut self, line: Matrix) {
        self.line = line;
        self.glyphs = 0;
    }

    fn follow(&mut self, operation: &ContentOp) {
        let numbers = Vec::from_iter(operation.operands.iter().filter_map(number));
        match (operation.operator.as_str(), &numbers[..]) {
            ("q", _) => self.saved_states.push(self.state),
            ("Q", _) => self.state = self.saved_states.pop().unwrap_or(self.state),
            ("cm", &[a, b, c, d, x, y]) => {
                self.state.page = Matrix([a, b, c, d, x, y]).within(self.state.page)
            }
            ("Tf", &[size]) => self.state.font_size = size,
            ("TL", &[leading]) => self.state.leading = leading,
            ("BT", _) => self.begin_line(Matrix::IDENTITY),
            ("Tm", &[a, b, c, d, x, y]) => self.begin_line(Matrix([a, b, c, d, x, y])),
            (operator @ ("Td" | "TD"), &[x, y]) => {
                if operator == "TD" {
                    self.state.leading = -y;
                }
                self.begin_line(Matrix::translation(x, y).within(self.line));
            }
            ("T*" | "'" | "\"", _) => {
                self.begin_line(Matrix::translation(0.0, -self.state.leading).within(self.line))
            }
            _ => {}
        }
    }

    /// Records that the line goes on with these glyphs. Returns whether they lie upon the same ones.
    fn draw(&mut self, glyphs: &[u8]) -> bool {
        self.glyphs = xxh3_64_with_seed(glyphs, self.glyphs);
        let Matrix([_, _, c, d, x, y]) = self.line.within(self.state.page);
        let distance_max = OVERPRINT_DISTANCE_MAX * (self.state.font_size * c.hypot(d)).abs();
        let places = self.places.entry(self.glyphs).or_default();
        let is_near = |[other_x, other_y]: &[f32; 2]| {
            (x - other_x).abs().max((y - other_y).abs()) <= distance_max
        };
        let is_overprint = places.iter().rev().take(PLACES_MAX).any(is_near);
        places.push([x, y]);
        is_overprint
    }
}

/// Removes the glyphs of a `TJ` that step back onto themselves. Returns whether there are any.
fn drop_repeated_glyphs(items: &mut Vec<PdfValue>) -> bool {
    let n_items = items.len();
    let mut kept: Vec<PdfValue> = Vec::with_capacity(n_items);
    for item in items.drain(..) {
        let is_repeated = matches!((&kept[..], &item), ([.., PdfValue::Str(before), step], PdfValue::Str(glyph))
            if glyph.len() <= 2 && before.ends_with(glyph) && number(step).is_some_and(|step| step >= STEP_BACK_MIN));
        if is_repeated {
            kept.pop();
        } else {
            kept.push(item);
        }
    }
    *items = kept;
    items.len() < n_items
}

fn push_value(text: &mut String, value: &PdfValue) {
    match value {
        PdfValue::Integer(number) => *text += &format!("{number} "),
        PdfValue::Real(number) => *text += &format!("{number} "),
        PdfValue::Name(name) => push_name(text, name),
        PdfValue::Str(bytes) => push_string(text, bytes),
        PdfValue::Array(items) => {
            text.push('[');
            items.iter().for_each(|item| push_value(text, item));
            text.push(']');
        }
        PdfValue::Other => text.push_str("<<>> "),
    }
}

/// Empties the texts that are drawn once more, a little aside, to look bold or to cast a shadow. `None` if the content has none.
pub(super) fn without_overprints(content: &[u8]) -> Option<Vec<u8>> {
    let mut operations = parse_content_stream(content).ok()?;
    let mut pen = Pen {
        state: State {
            page: Matrix::IDENTITY,
            font_size: 0.0,
            leading: 0.0,
        },
        saved_states: Vec::new(),
        line: Matrix::IDENTITY,
        glyphs: 0,
        places: BTreeMap::new(),
    };
    let mut has_overprints = false;
    for operation in &mut operations {
        pen.follow(operation);
        match (operation.operator.as_str(), operation.operands.last_mut()) {
            ("Tj" | "'" | "\"", Some(PdfValue::Str(glyphs))) if !glyphs.is_empty() => {
                let is_overprint = pen.draw(glyphs);
                if is_overprint {
                    glyphs.clear();
                }
                has_overprints |= is_overprint;
            }
            ("TJ", Some(PdfValue::Array(items))) => {
                has_overprints |= drop_repeated_glyphs(items);
                let mut glyphs = String::new();
                items.iter().for_each(|item| push_value(&mut glyphs, item));
                if !items.is_empty() && pen.draw(glyphs.as_bytes()) {
                    items.clear();
                    has_overprints = true;
                }
            }
            _ => {}
        }
    }
    if !has_overprints {
        return None;
    }
    let mut text = String::new();
    // Inline pictures have no text.
    for operation in operations
        .iter()
        .filter(|operation| !["BI", "ID", "EI"].contains(&&*operation.operator))
    {
        operation
            .operands
            .iter()
            .for_each(|value| push_value(&mut text, value));
        text.extend([&operation.operator, "\n"]);
    }
    Some(text.into_bytes())
}
