//! The chunks that a search has found, as a person reads them: by file, with their places and the sentences that match. Pure.

use std::fmt::Write;

use console::style;
use elacsym_documents::DocumentKind;
use elacsym_documents::chunks::row::{HEADINGS, HIGHLIGHTS, LINE, PAGE, SOURCE, TITLE};
use serde_json::Value;

/// Characters of an excerpt, and those before the first match of a long sentence.
const EXCERPT_CHARS: usize = 300;
const LEAD_CHARS: usize = 80;

/// A stored text must neither move the cursor nor break the layout.
fn printable(text: &str) -> String {
    let mut line = String::new();
    for character in text.chars() {
        match character.is_whitespace() || character.is_control() {
            true if line.ends_with(' ') => {}
            true => line.push(' '),
            false => line.push(character),
        }
    }
    line
}

fn field(row: &Value, name: &str) -> String {
    printable(row[name].as_str().unwrap_or_default())
}

/// Lists the files in the order of their best chunks.
pub(super) fn render(rows: &[Value], text_attribute: &str) -> String {
    let mut files: Vec<Vec<&Value>> = Vec::new();
    for row in rows {
        let is_same = |chunks: &&mut Vec<&Value>| {
            [SOURCE, "$namespace"]
                .iter()
                .all(|name| chunks[0][name] == row[name])
        };
        match files.iter_mut().find(is_same) {
            Some(chunks) => chunks.push(row),
            None => files.push(vec![row]),
        }
    }
    let mut output = String::new();
    for chunks in files {
        let (source, title) = (field(chunks[0], SOURCE), field(chunks[0], TITLE));
        let title = if source.contains(&title) { "" } else { &title };
        let _ = writeln!(
            output,
            "{}",
            format!("{}  {title}", style(&source).bold().green()).trim_end()
        );
        for row in chunks {
            let text = row[text_attribute].as_str().unwrap_or_default();
            let (start, excerpt) = excerpt(text, &row[HIGHLIGHTS]);
            // Only these chunks have the lines of their files, and a table repeats its header.
            let is_verbatim = !matches!(
                DocumentKind::of(source.as_ref()),
                None | Some(DocumentKind::Read(_))
            ) && !text.starts_with('|');
            let n_skipped_lines = if is_verbatim {
                text[..start].matches('\n').count() as u64
            } else {
                0
            };
            let line = row[LINE]
                .as_u64()
                .map(|line| format!("{LINE} {}", line + n_skipped_lines));
            let place = row[PAGE]
                .as_u64()
                .map(|page| format!("{PAGE} {page}"))
                .or(line);
            let place = format!(
                "{}  {}",
                style(place.unwrap_or_default()).yellow(),
                field(row, HEADINGS)
            );
            let _ = writeln!(output, "  {}\n    {excerpt}", place.trim_end());
        }
        output.push('\n');
    }
    output.trim_end().to_owned()
}

/// The text from its best sentence on, with the matches in bold, and the offset of its start.
fn excerpt(text: &str, fragments: &Value) -> (usize, String) {
    let range = |pair: &Value| {
        Some(pair[0].as_u64()? as usize..pair[1].as_u64()? as usize)
            .filter(|range| text.get(range.clone()).is_some())
    };
    let matches_of = |fragment: &Value| {
        Vec::from_iter(
            fragment["match_ranges"]
                .as_array()
                .into_iter()
                .flatten()
                .filter_map(range),
        )
    };
    let mut start = range(&fragments[0]["fragment_range"]).map_or(0, |range| range.start);
    if let Some(first) = matches_of(&fragments[0]).first() {
        let lead = text[..first.start].char_indices().rev().nth(LEAD_CHARS);
        start = start.max(lead.map_or(0, |(offset, _)| offset));
    }
    if text.chars().count() <= EXCERPT_CHARS {
        start = 0;
    }
    let end = text[start..]
        .char_indices()
        .nth(EXCERPT_CHARS)
        .map_or(text.len(), |(offset, _)| start + offset);
    let mut matches = Vec::from_iter(
        fragments
            .as_array()
            .into_iter()
            .flatten()
            .flat_map(matches_of),
    );
    matches.sort_by_key(|range| range.start);
    let (mut line, mut offset) = (String::from(if start > 0 { "… " } else { "" }), start);
    for range in matches {
        if offset <= range.start && range.end <= end {
            let _ = write!(
                line,
                "{}{}",
                printable(&text[offset..range.start]),
                style(printable(&text[range.clone()])).bold().red()
            );
            offset = range.end;
        }
    }
    line += &printable(&text[offset..end]);
    (start, line + if end < text.len() { " …" } else { "" })
}
