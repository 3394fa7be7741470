//! The numbers that Word puts before paragraphs, such as `Article 7` or `2.1 (b)`. The file holds only the rules to count by.

use std::collections::BTreeMap;

use super::xml;

/// The levels of a list.
const LEVELS: usize = 9;
/// The styles that are followed from one to its base, which may form a cycle.
const STYLE_DEPTH_MAX: usize = 16;
/// The greatest number that is written in letters. The letters of a greater one could fill the memory.
const LETTER_NUMBER_MAX: u32 = 3_999;
/// Characters of the longest pattern, which each paragraph repeats.
const LABEL_CHARS_MAX: usize = 100;
const ROMAN_NUMERALS: [(u32, &str); 13] = [
    (1_000, "m"),
    (900, "cm"),
    (500, "d"),
    (400, "cd"),
    (100, "c"),
    (90, "xc"),
    (50, "l"),
    (40, "xl"),
    (10, "x"),
    (9, "ix"),
    (5, "v"),
    (4, "iv"),
    (1, "i"),
];

#[derive(Debug, Clone, Default)]
struct Level {
    start: u32,
    format: String,
    /// The label, with `%1` for the number of the first level, and so on.
    pattern: String,
    /// The style whose paragraphs have this level.
    style: Option<String>,
    /// Whether its label has all numbers in digits.
    is_legal: bool,
}

/// A list that paragraphs name. Lists with the same definition count on from each other.
#[derive(Debug, Default)]
struct List {
    definition: String,
    /// The levels that it defines by itself.
    own_levels: BTreeMap<usize, Level>,
    /// The levels that start again at its first paragraph, with their numbers.
    restarts: BTreeMap<usize, u32>,
}

/// The properties of a paragraph or a style that bear on its number.
#[derive(Debug, Clone, Default)]
struct Properties {
    list: Option<String>,
    level: Option<usize>,
    /// The style of a paragraph, or the base of a style.
    style: Option<String>,
}

/// The rules of a file, and the numbers so far.
#[derive(Debug, Default)]
pub(super) struct ParagraphCounter {
    definitions: BTreeMap<String, BTreeMap<usize, Level>>,
    /// The definitions that only refer to the list of a style.
    style_links: BTreeMap<String, String>,
    lists: BTreeMap<String, List>,
    styles: BTreeMap<String, Properties>,
    /// By definition, the last number of each level.
    counters: BTreeMap<String, [Option<u32>; LEVELS]>,
}

impl Level {
    fn set(&mut self, name: &str, value: Option<String>) {
        match name {
            "w:start" => self.start = value.and_then(|start| start.parse().ok()).unwrap_or(0),
            "w:numFmt" => self.format = value.unwrap_or_default(),
            "w:lvlText" => self.pattern = value.unwrap_or_default(),
            "w:pStyle" => self.style = value,
            "w:isLgl" => self.is_legal = true,
            _ => {}
        }
    }
}

impl Properties {
    /// The first value counts: a later one is that from before a tracked change.
    fn set(&mut self, name: &str, value: Option<String>) {
        match name {
            "w:numId" => self.list = self.list.take().or(value),
            "w:ilvl" => self.level = self.level.or(value.and_then(|level| level.parse().ok())),
            "w:pStyle" | "w:basedOn" => self.style = self.style.take().or(value),
            _ => {}
        }
    }
}

impl ParagraphCounter {
    /// Reads the parts with the definitions of lists and of styles.
    pub(super) fn new(lists: &str, styles: &str) -> Self {
        let mut numbering = Self::default();
        numbering.read_lists(lists);
        let mut style = String::new();
        xml::each_element(styles, |name, element| match name {
            "w:style" => style = xml::attribute(element, "w:styleId").unwrap_or_default(),
            _ => numbering
                .styles
                .entry(style.clone())
                .or_default()
                .set(name, xml::attribute(element, "w:val")),
        });
        numbering
    }

    fn read_lists(&mut self, text: &str) {
        // All definitions precede the lists.
        let mut definition = String::new();
        let mut list: Option<String> = None;
        let mut level = 0;
        xml::each_element(text, |name, element| {
            let value = xml::attribute(element, "w:val");
            let own_list = list.clone().map(|id| self.lists.entry(id).or_default());
            match (name, own_list) {
                ("w:abstractNum", _) => {
                    definition = xml::attribute(element, "w:abstractNumId").unwrap_or_default();
                    list = None;
                }
                ("w:num", _) => list = xml::attribute(element, "w:numId"),
                ("w:lvl" | "w:lvlOverride", _) => {
                    level = xml::attribute(element, "w:ilvl")
                        .and_then(|level| level.parse().ok())
                        .unwrap_or(0);
                }
                ("w:numStyleLink", _) => self
                    .style_links
                    .extend(value.map(|style| (definition.clone(), style))),
                ("w:abstractNumId", Some(list)) => list.definition = value.unwrap_or_default(),
                ("w:startOverride", Some(list)) => {
                    list.restarts
                        .extend(value.and_then(|start| Some((level, start.parse().ok()?))));
                }
                (_, Some(list)) => list.own_levels.entry(level).or_default().set(name, value),
                (_, None) => {
                    let levels = self.definitions.entry(definition.clone()).or_default();
                    levels.entry(level).or_default().set(name, value);
                }
            }
        });
    }

    /// Counts a paragraph, given the XML of its properties. Returns its label, unless it has none or a bullet.
    pub(super) fn next_label(&mut self, properties: &str) -> Option<String> {
        let mut own = Properties::default();
        let mut is_removed = false;
        let current = properties.split("<w:pPrChange").next()?;
        xml::each_element(current, |name, element| {
            is_removed |= ["w:del", "w:moveFrom"].contains(&name);
            own.set(name, xml::attribute(element, "w:val"));
        });
        let base = |properties: &&Properties| self.styles.get(properties.style.as_ref()?);
        let lineage = Vec::from_iter(std::iter::successors(Some(&own), base).take(STYLE_DEPTH_MAX));
        let list_id = lineage
            .iter()
            .find_map(|properties| properties.list.clone())?;
        if is_removed {
            return None;
        }
        let definition = self.definition_of(&list_id)?;
        let mut levels = self.definitions.get(&definition)?.clone();
        let of_style = levels
            .iter()
            .find(|(_, level)| level.style.is_some() && level.style == own.style);
        let of_style = of_style.map(|(number, _)| *number);
        let depth = own
            .level
            .or(of_style)
            .or(lineage.iter().find_map(|properties| properties.level))
            .unwrap_or(0);
        let list = self.lists.get_mut(&list_id)?;
        levels.extend(
            list.own_levels
                .clone()
                .into_iter()
                .filter(|(_, level)| !level.format.is_empty()),
        );
        if depth >= LEVELS {
            return None;
        }
        let level = levels.get(&depth)?;
        let counters = self.counters.entry(definition).or_default();
        let next = counters[depth].map_or(level.start, |last| last.saturating_add(1));
        counters[depth] = Some(list.restarts.remove(&depth).unwrap_or(next));
        counters[depth + 1..].fill(None);
        let mut label: String = level.pattern.chars().take(LABEL_CHARS_MAX).collect();
        for (number, outer) in levels.range(..=depth) {
            let count = *counters[*number].get_or_insert(outer.start);
            let format = if level.is_legal {
                "decimal"
            } else {
                &outer.format
            };
            label = label.replace(&format!("%{}", number + 1), &spell(count, format));
        }
        (level.format != "bullet" && label.contains(char::is_alphanumeric)).then_some(label)
    }

    fn definition_of(&self, list: &str) -> Option<String> {
        let own = &self.lists.get(list)?.definition;
        let linked = self
            .style_links
            .get(own)
            .and_then(|style| self.lists.get(self.styles.get(style)?.list.as_ref()?));
        Some(linked.map_or(own, |list| &list.definition).clone())
    }
}

/// A number in one of Word's formats. Words and other scripts are given in digits.
fn spell(number: u32, format: &str) -> String {
    let has_letters = (1..=LETTER_NUMBER_MAX).contains(&number);
    let text = match format {
        "none" | "bullet" => String::new(),
        "decimalZero" => format!("{number:02}"),
        "lowerLetter" | "upperLetter" if has_letters => {
            let letter = char::from(b'a' + ((number - 1) % 26) as u8);
            letter.to_string().repeat(number.div_ceil(26) as usize)
        }
        "lowerRoman" | "upperRoman" if has_letters => {
            let mut rest = number;
            let numerals = ROMAN_NUMERALS.map(|(value, numeral)| {
                let times = rest / value;
                rest %= value;
                numeral.repeat(times as usize)
            });
            numerals.concat()
        }
        _ => number.to_string(),
    };
    if format.starts_with("upper") {
        text.to_uppercase()
    } else {
        text
    }
}
