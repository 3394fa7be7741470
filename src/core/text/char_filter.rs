//! Character filter: folds equivalent characters before tokenization.
//!
//! Script rules apply in every language, because a multilingual attribute has only one language setting. That setting
//! matters only where languages treat the same letters differently.

use std::ops::Range;

use icu_normalizer::properties::{
    CanonicalCombiningClassMapBorrowed, CanonicalCompositionBorrowed,
};
use icu_normalizer::{ComposingNormalizerBorrowed, DecomposingNormalizerBorrowed};

use super::simplified::simplified;
use crate::types::{Analysis, Language, Tokenizer};

const NFC: ComposingNormalizerBorrowed<'_> = ComposingNormalizerBorrowed::new_nfc();
const NFKC: ComposingNormalizerBorrowed<'_> = ComposingNormalizerBorrowed::new_nfkc();
const NFD: DecomposingNormalizerBorrowed<'_> = DecomposingNormalizerBorrowed::new_nfd();
const COMPOSITION: CanonicalCompositionBorrowed<'_> = CanonicalCompositionBorrowed::new();
const COMBINING_CLASS: CanonicalCombiningClassMapBorrowed<'_> =
    CanonicalCombiningClassMapBorrowed::new();

/// Articles and the like that French and Catalan elide before a vowel.
const FRENCH_ELISIONS: &[&str] = &[
    "c", "d", "j", "l", "m", "n", "s", "t", "qu", "jusqu", "lorsqu", "puisqu", "quoiqu",
];
/// Italian elisions.
const ITALIAN_ELISIONS: &[&str] = &[
    "c", "d", "l", "m", "s", "t", "v", "un", "gl", "all", "agl", "dall", "dagl", "dell", "degl",
    "nell", "negl", "sull", "sugl", "coll", "pell",
];
/// Length of the longest elision, in letters.
const ELISION_MAX: usize = 6;

/// The zero of each script with contiguous digits.
const ZERO_DIGITS: [char; 16] = [
    '\u{660}', '\u{6f0}', '\u{966}', '\u{9e6}', '\u{a66}', '\u{ae6}', '\u{b66}', '\u{be6}',
    '\u{c66}', '\u{ce6}', '\u{d66}', '\u{e50}', '\u{ed0}', '\u{f20}', '\u{1040}', '\u{17e0}',
];

/// A replacement that changes the text's length.
#[derive(Debug)]
struct Edit {
    old: Range<usize>,
    new: Range<usize>,
}

/// Replacements in the order of the text.
#[derive(Debug, Default)]
struct Edits(Vec<Edit>);

impl Edits {
    /// Records a replacement, unless it preserves the length and therefore all offsets.
    fn add(&mut self, old: Range<usize>, new: Range<usize>) {
        if old.len() != new.len() {
            self.0.push(Edit { old, new });
        }
    }

    /// Maps a range of the new text to the old text, widened to cover any replacement it overlaps.
    fn to_old_range(&self, new: Range<usize>) -> Range<usize> {
        let count = self.0.partition_point(|edit| edit.new.start <= new.start);
        let start = match self.0[..count].last() {
            None => new.start,
            Some(edit) if new.start < edit.new.end => edit.old.start,
            Some(edit) => edit.old.end + (new.start - edit.new.end),
        };
        // Characters removed after a letter belong to that letter.
        let precedes_end = |edit: &Edit| {
            edit.new.start < new.end || edit.new.start == new.end && edit.new.is_empty()
        };
        let count = self.0.partition_point(precedes_end);
        let end = match self.0[..count].last() {
            None => new.end,
            Some(edit) if new.end <= edit.new.end => edit.old.end,
            Some(edit) => edit.old.end + (new.end - edit.new.end),
        };
        start..end.max(start)
    }
}

/// A reusable character filter that maps offsets back to the original text.
#[derive(Debug)]
pub(super) struct CharFilter {
    language: Language,
    /// Whether letter variants are folded; off for case-sensitive analysis.
    folds_letters: bool,
    /// Whether the rules of `multilingual_v2` apply: for kana, Chinese characters, Thai, Lao and Devanagari.
    folds_scripts: bool,
    strips_marks: bool,
    stems_arabic: bool,
    /// ASCII characters that may need rewriting; 0xff if unused.
    special_bytes: [u8; 2],
    /// The NFC form of the input, if it was not already normalised.
    nfc_text: String,
    compositions: Edits,
    text: String,
    edits: Edits,
    /// Ranges of letters of scripts without spaces.
    unspaced_runs: Vec<Range<usize>>,
}

impl CharFilter {
    pub(super) fn new(analysis: &Analysis) -> Self {
        let folds_letters = !analysis.case_sensitive;
        let special_bytes = match analysis.language {
            _ if !folds_letters => [0xff; 2],
            Language::French | Language::Italian => [b'\'', 0xff],
            Language::Turkish => *b"'I",
            _ => [0xff; 2],
        };
        Self {
            language: analysis.language,
            folds_letters,
            folds_scripts: folds_letters && analysis.tokenizer == Tokenizer::MultilingualV2,
            strips_marks: analysis.ascii_folding,
            stems_arabic: analysis.stemming && analysis.language == Language::Arabic,
            special_bytes,
            nfc_text: String::new(),
            compositions: Edits::default(),
            text: String::new(),
            edits: Edits::default(),
            unspaced_runs: Vec::new(),
        }
    }

    fn may_rewrite(&self, byte: u8) -> bool {
        byte >= 0x80 || byte == self.special_bytes[0] || byte == self.special_bytes[1]
    }

    /// Whether a letter is common and never rewritten; runs of such letters are copied in bulk.
    fn is_plain_letter(&self, letter: char) -> bool {
        match letter {
            '\0'..='\x7f' => !self.may_rewrite(letter as u8),
            'À'..='Þ' | 'à'..='į' | 'ĳ'..='ň' | 'Ŋ'..='ž' => true,
            'А'..='я' | 'ب' | 'ت'..='غ' | 'ف'..='و' => true,
            _ => false,
        }
    }

    /// Whether a text needs no filtering, which holds for most ASCII text.
    pub(super) fn is_unchanged(&self, text: &str) -> bool {
        text.is_ascii()
            && (self.special_bytes == [0xff; 2] || !text.bytes().any(|byte| self.may_rewrite(byte)))
    }

    /// Filters a text; the other methods expose the result.
    pub(super) fn read(&mut self, text: &str) {
        self.compositions.0.clear();
        self.edits.0.clear();
        self.unspaced_runs.clear();
        self.text.clear();
        if NFC.is_normalized(text) {
            return self.fold(text);
        }
        let mut nfc_text = std::mem::take(&mut self.nfc_text);
        nfc_text.clear();
        compose(text, &mut nfc_text, &mut self.compositions);
        self.fold(&nfc_text);
        self.nfc_text = nfc_text;
    }

    /// Number of parts; the odd-numbered ones are runs in scripts without spaces.
    pub(super) fn n_parts(&self) -> usize {
        2 * self.unspaced_runs.len() + 1
    }

    /// Byte range of a part, by its number.
    pub(super) fn part_range(&self, index: usize) -> Range<usize> {
        let run = index / 2;
        if index % 2 == 1 {
            return self.unspaced_runs[run].clone();
        }
        let start = run
            .checked_sub(1)
            .map_or(0, |before| self.unspaced_runs[before].end);
        start
            ..self
                .unspaced_runs
                .get(run)
                .map_or(self.text.len(), |run| run.start)
    }

    /// The filtered text.
    pub(super) fn text(&self) -> &str {
        &self.text
    }

    /// Maps a byte range of the filtered text to the original text.
    pub(super) fn original_range(&self, range: Range<usize>) -> Range<usize> {
        self.compositions
            .to_old_range(self.edits.to_old_range(range))
    }

    fn fold(&mut self, text: &str) {
        let mut offset = 0;
        while let Some(plain_len) = text[offset..].find(|letter| !self.is_plain_letter(letter)) {
            self.text.push_str(&text[offset..offset + plain_len]);
            offset += plain_len;
            let Some(letter) = text[offset..].chars().next() else {
                break;
            };
            let (end, new_start) = (offset + letter.len_utf8(), self.text.len());
            offset = match letter {
                '\'' | '\u{2019}' | '\u{2bc}' | '\u{ff07}' if self.folds_letters => {
                    self.push_apostrophe(offset, end, &text[end..])
                }
                _ => {
                    self.push(letter);
                    self.edits.add(offset..end, new_start..self.text.len());
                    end
                }
            };
        }
        self.text.push_str(&text[offset..]);
    }

    /// Applies the language's apostrophe rules and returns the input offset at which to resume.
    fn push_apostrophe(&mut self, offset: usize, end: usize, following_text: &str) -> usize {
        let new_start = self.text.len();
        let elisions = match self.language {
            Language::French => FRENCH_ELISIONS,
            Language::Italian => ITALIAN_ELISIONS,
            _ => &[],
        };
        let precedes_letter = following_text
            .chars()
            .next()
            .is_some_and(char::is_alphabetic);
        let preceding_letters = self.text.char_indices().rev();
        let word = preceding_letters.take_while(|(_, letter)| letter.is_alphanumeric());
        let word = word.take(ELISION_MAX + 1).map(|(start, _)| start);
        let start = word.last().unwrap_or(new_start);
        let is_elided = |elided: &&str| self.text[start..].eq_ignore_ascii_case(elided);
        if precedes_letter && elisions.iter().any(is_elided) {
            let original_start = self.edits.to_old_range(start..new_start).start;
            let n_kept = self.edits.0.partition_point(|edit| edit.new.start < start);
            self.edits.0.truncate(n_kept);
            self.text.truncate(start);
            self.text.push(' ');
            self.edits.add(original_start..end, start..start + 1);
            return end;
        }
        // Turkish separates a name from its suffix with an apostrophe; a single letter before it indicates a foreign name.
        if self.language == Language::Turkish && self.text[start..].chars().nth(1).is_some() {
            let suffix_end = following_text.find(|letter: char| !letter.is_alphanumeric());
            let end = end + suffix_end.unwrap_or(following_text.len());
            self.edits.add(offset..end, new_start..new_start);
            return end;
        }
        self.text.push('\'');
        self.edits.add(offset..end, new_start..new_start + 1);
        end
    }

    /// Appends a character in folded form; plain lowercasing is left to the tokenizer.
    fn push(&mut self, letter: char) {
        if is_invisible(letter) {
            return;
        }
        if self.folds_scripts && self.join_with_previous(letter) {
            return;
        }
        if is_unspaced(letter) {
            return self.push_unspaced(match letter {
                _ if !self.folds_scripts => letter,
                // Hiragana, as Katakana.
                '\u{3041}'..='\u{3096}' | '\u{309d}'..='\u{309e}' => {
                    char::from_u32(u32::from(letter) + 0x60).unwrap_or(letter)
                }
                _ => simplified(letter),
            });
        }
        if let '\u{300}'..='\u{36f}' = letter {
            return self.push_mark(letter);
        }
        if !self.folds_letters {
            return self.text.push(letter);
        }
        let is_turkish = self.language == Language::Turkish;
        let folded_letter = match letter {
            'I' if is_turkish => 'ı',
            'İ' => 'i',
            'ı' if !is_turkish => 'i',
            'ŉ' => {
                self.text.push('\'');
                'n'
            }
            'Ș' | 'ș' => 'ş',
            'Ț' | 'ț' => 'ţ',
            'µ' | 'ß' | 'ſ' | 'ǰ' | 'և' | '\u{1c80}'..='\u{1c88}' | 'ẖ'..='ẞ' => {
                return self.push_case_folded(letter);
            }
            '\u{370}'..='\u{3ff}' | '\u{1f00}'..='\u{1fff}' => {
                let decomposition = NFD.normalize_iter(std::iter::once(letter));
                return decomposition.for_each(|part| self.push_case_folded(part));
            }
            'Ё' | 'ё' => 'е',
            // Vowel points, which are usually omitted.
            '\u{591}'..='\u{5bd}' | '\u{5bf}' | '\u{5c1}'..='\u{5c2}' | '\u{5c4}'..='\u{5c7}' => {
                return;
            }
            '\u{640}' | '\u{64b}'..='\u{65f}' | '\u{670}' | '\u{6d6}'..='\u{6ed}' => return,
            // Endings that the Arabic stemmer distinguishes.
            'ة' | 'ى' if self.stems_arabic => letter,
            'آ' | 'أ' | 'إ' | 'ٱ' => 'ا',
            'ة' | 'ۀ' | 'ہ' | 'ۂ' => 'ه',
            'ى' | 'ی' | 'ے' => 'ي',
            'ک' => 'ك',
            '\u{fb00}'..='\u{fdff}' | '\u{fe70}'..='\u{fefc}' | '\u{ff01}'..='\u{ffef}' => {
                let decomposition = NFKC.normalize_iter(std::iter::once(letter));
                return decomposition.for_each(|part| {
                    if part == letter {
                        self.text.push(part)
                    } else {
                        self.push(part)
                    }
                });
            }
            // The nukta, which is often omitted, and the other sign of a nasal.
            '\u{93c}' if self.folds_scripts => return,
            '\u{901}' if self.folds_scripts => '\u{902}',
            '\u{660}'..='\u{17e9}' => digit(letter).unwrap_or(letter),
            _ => letter,
        };
        self.text.push(folded_letter);
    }

    /// Rewrites the end of the text if it looks or sounds like one sign together with `letter`. Its length stays the same.
    fn join_with_previous(&mut self, letter: char) -> bool {
        let mut last_letters = self.text.chars().rev();
        let (tone, sign) = match (letter, last_letters.next(), last_letters.next()) {
            // Thai and Lao: a nasal ring and a long vowel, perhaps around a tone mark; a doubled vowel.
            ('\u{e32}', Some('\u{e4d}'), _) => (None, '\u{e33}'),
            ('\u{e32}', tone @ Some('\u{e48}'..='\u{e4b}'), Some('\u{e4d}')) => (tone, '\u{e33}'),
            ('\u{eb2}', Some('\u{ecd}'), _) => (None, '\u{eb3}'),
            ('\u{eb2}', tone @ Some('\u{ec8}'..='\u{ecb}'), Some('\u{ecd}')) => (tone, '\u{eb3}'),
            ('\u{e40}', Some('\u{e40}'), _) => (None, '\u{e41}'),
            // Devanagari: a nasal without a vowel, inside a word.
            ('\u{94d}', Some('ङ' | 'ञ' | 'ण' | 'न' | 'म'), Some('\u{904}'..='\u{94c}')) => {
                (None, '\u{902}')
            }
            _ => return false,
        };
        for _ in 0..=usize::from(tone.is_some()) {
            self.text.pop();
        }
        self.text.extend(tone.into_iter().chain([sign]));
        true
    }

    /// Appends a letter with full Unicode case folding.
    fn push_case_folded(&mut self, letter: char) {
        let uppercase = letter.to_lowercase().flat_map(char::to_uppercase);
        uppercase
            .flat_map(char::to_lowercase)
            .for_each(|part| match part {
                '\u{300}'..='\u{36f}' => self.push_mark(part),
                part => self.text.push(part),
            });
    }

    /// Appends or drops a combining mark that does not compose with the previous letter.
    fn push_mark(&mut self, mark: char) {
        let previous_letter = self.text.chars().next_back().filter(|_| self.folds_letters);
        let is_dropped = match previous_letter {
            // The combining dot left by lowercasing `İ`.
            Some('i') => mark == '\u{307}',
            // Iota subscript becomes a full iota in upper case.
            Some(_) if mark == '\u{345}' => return self.text.push('ι'),
            Some('\u{370}'..='\u{3ff}') => true,
            // Stress marks, as used in dictionaries.
            Some('\u{400}'..='\u{52f}') => matches!(mark, '\u{300}' | '\u{301}'),
            _ => false,
        };
        if !is_dropped && !self.strips_marks {
            self.text.push(mark);
        }
    }

    fn push_unspaced(&mut self, letter: char) {
        let start = self.text.len();
        let last_char = self.text.chars().next_back();
        // A half-width voicing mark composes only after conversion to full width.
        let voiced_kana = last_char
            .filter(|_| matches!(letter, '\u{3099}' | '\u{309a}'))
            .and_then(|last_char| COMPOSITION.compose(last_char, letter));
        if let Some(voiced_kana) = voiced_kana {
            self.text.pop();
            self.text.push(voiced_kana);
            return;
        }
        self.text.push(letter);
        match self.unspaced_runs.last_mut() {
            Some(run) if run.end == start => run.end = self.text.len(),
            _ => self.unspaced_runs.push(start..self.text.len()),
        }
    }
}

/// Normalises to NFC one combining sequence at a time, so that offsets can be mapped back.
fn compose(text: &str, nfc_text: &mut String, edits: &mut Edits) {
    let mut letters = text.char_indices().peekable();
    while let Some((start, mut last)) = letters.next() {
        while let Some((_, next)) = letters.peek().filter(|(_, next)| !next.is_ascii()) {
            match COMPOSITION.compose(last, *next) {
                Some(composite) => last = composite,
                None if COMBINING_CLASS.get_u8(*next) != 0 => {}
                None => break,
            }
            letters.next();
        }
        let end = letters.peek().map_or(text.len(), |(offset, _)| *offset);
        let new_start = nfc_text.len();
        // Writing to a `String` cannot fail.
        let _ = NFC.normalize_to(&text[start..end], nfc_text);
        edits.add(start..end, new_start..nfc_text.len());
    }
}

/// Whether a character is an invisible formatting control.
fn is_invisible(character: char) -> bool {
    matches!(
        character,
        '\u{ad}'
            | '\u{34f}'
            | '\u{61c}'
            | '\u{180b}'..='\u{180f}'
            | '\u{200c}'
            | '\u{200e}'..='\u{200f}'
            | '\u{202a}'..='\u{202e}'
            | '\u{2060}'..='\u{206f}'
            | '\u{fe00}'..='\u{fe0f}'
            | '\u{feff}'
            | '\u{e0100}'..='\u{e01ef}'
    )
}

/// Whether a letter belongs to a script without word spacing, or to Hangul, whose words take suffixes.
pub fn is_unspaced(letter: char) -> bool {
    match letter {
        '\0'..='\u{e00}' => false,
        // Thai, Lao, Burmese, Khmer, without their digits.
        '\u{e01}'..='\u{e4e}' | '\u{e81}'..='\u{ecf}' => true,
        '\u{1000}'..='\u{103f}' | '\u{1050}'..='\u{108f}' => true,
        '\u{1780}'..='\u{17d3}' | '\u{17d7}' | '\u{17dc}'..='\u{17dd}' => true,
        // Hiragana, Katakana, Bopomofo.
        '\u{3041}'..='\u{309a}' | '\u{309d}'..='\u{309f}' => true,
        '\u{30a1}'..='\u{30fa}' | '\u{30fc}'..='\u{30ff}' | '\u{31f0}'..='\u{31ff}' => true,
        '\u{3105}'..='\u{312f}' | '\u{31a0}'..='\u{31bf}' => true,
        // Ideographs.
        '\u{3005}'..='\u{3007}' | '\u{3021}'..='\u{3029}' | '\u{3038}'..='\u{303b}' => true,
        '\u{3400}'..='\u{4dbf}' | '\u{4e00}'..='\u{9fff}' | '\u{f900}'..='\u{faff}' => true,
        '\u{20000}'..='\u{3ffff}' => true,
        // Hangul.
        '\u{ac00}'..='\u{d7a3}' => true,
        _ => false,
    }
}

fn digit(letter: char) -> Option<char> {
    let count = ZERO_DIGITS.partition_point(|zero_digit| *zero_digit <= letter);
    let zero_digit = ZERO_DIGITS[..count].last()?;
    char::from_digit(letter as u32 - *zero_digit as u32, 10)
}
