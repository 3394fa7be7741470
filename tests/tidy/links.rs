//! Markdown links, and paths of pages and source files named in text.

use std::collections::BTreeSet;

use super::syntax::{line_of, words};
use super::tree::{self, Tree};

/// Checks that the relative links of a page resolve, including their anchors.
pub(crate) fn check_links(
    path: &str,
    text: &str,
    files: &Tree,
    exists: impl Fn(&str) -> bool,
) -> Vec<String> {
    let prose = without_code_spans(&without_code_blocks(text));
    let mut violations = Vec::new();
    for (link, at) in relative_links(&prose) {
        let (file, anchor) = link.split_once('#').unwrap_or((link, ""));
        let resolves = resolve(path, file).is_some_and(|target| match target.ends_with(".md") {
            true => has_section(files, &target, anchor),
            false => exists(&target),
        });
        if !resolves {
            let line = line_of(&prose, at);
            violations.push(format!("{path}:{line}: broken link `{link}`"));
        }
    }
    violations
}

/// Checks that the pages under `docs/` that any file names exist, including their anchors.
pub(crate) fn check_page_paths(path: &str, text: &str, files: &Tree) -> Vec<String> {
    // The planted violations below name pages that do not exist.
    if path == "tests/tidy/links.rs" {
        return Vec::new();
    }
    let ends_path = |c: char| !c.is_alphanumeric() && !"/._-#".contains(c);
    let mut violations = Vec::new();
    for at in words(text, "docs/") {
        let in_url = text[..at]
            .rsplit(ends_path)
            .next()
            .is_some_and(|start| start.starts_with("//"));
        let name = text[at..]
            .split(ends_path)
            .next()
            .unwrap_or_default()
            .trim_end_matches('.');
        let (page, anchor) = name.split_once('#').unwrap_or((name, ""));
        if page.ends_with(".md") && !in_url && !has_section(files, page, anchor) {
            let line = line_of(text, at);
            violations.push(format!(
                "{path}:{line}: names `{name}`, which does not exist"
            ));
        }
    }
    violations
}

/// Checks that the source paths on a page exist, and that each page of `docs/format/` names its source file.
pub(crate) fn check_source_paths(
    path: &str,
    text: &str,
    exists: impl Fn(&str) -> bool,
) -> Vec<String> {
    let named: Vec<&str> = text
        .split('`')
        .skip(1)
        .step_by(2)
        .filter(|quoted| quoted.starts_with("src/") && !quoted.contains(['*', ' ', '{', '<']))
        .collect();
    let mut violations: Vec<String> = named
        .iter()
        .filter(|source| !exists(source.trim_end_matches('/')))
        .map(|source| format!("{path}: names `{source}`, which does not exist"))
        .collect();
    if path.starts_with("docs/format/") && !named.iter().any(|source| source.ends_with(".rs")) {
        violations.push(format!("{path}: names no source file `src/...rs`"));
    }
    violations
}

/// Empties the lines of fenced code blocks.
fn without_code_blocks(text: &str) -> String {
    let mut in_block = false;
    let lines = text.lines().map(|line| {
        let is_fence = line.trim_start().starts_with("```");
        in_block ^= is_fence;
        if in_block || is_fence { "" } else { line }
    });
    lines.collect::<Vec<_>>().join("\n")
}

/// Removes inline code but keeps its line breaks. An unclosed span ends with its paragraph.
fn without_code_spans(text: &str) -> String {
    let mut prose = String::new();
    for paragraph in text.split_inclusive("\n\n") {
        let mut in_span = false;
        prose.extend(paragraph.chars().filter(|c| {
            in_span ^= *c == '`';
            !in_span || *c == '\n'
        }));
    }
    prose
}

/// Targets and byte offsets of the inline links and link definitions that have no URL scheme.
fn relative_links(prose: &str) -> impl Iterator<Item = (&str, usize)> {
    let definitions = prose.match_indices("]: ").filter(|(at, _)| {
        let label = prose[..*at].rsplit('\n').next().unwrap_or_default();
        label.starts_with('[') && !label.contains([']', '^'])
    });
    let links = prose.match_indices("](").chain(definitions);
    links.filter_map(|(at, marker)| {
        let target = prose[at + marker.len()..].split([')', ' ', '\n']).next()?;
        (!target.contains(':')).then_some((target, at))
    })
}

/// The path of the file that `page` links to; `None` if it is outside the repository.
fn resolve(page: &str, link: &str) -> Option<String> {
    let mut parts: Vec<&str> = page.split('/').collect();
    if link.starts_with('/') {
        parts.clear();
    } else if !link.is_empty() {
        parts.pop();
    }
    for part in link.split('/') {
        match part {
            "" | "." => {}
            ".." => {
                parts.pop()?;
            }
            _ => parts.push(part),
        }
    }
    Some(parts.join("/"))
}

/// Whether the page exists and has the anchor. The empty anchor is the top of the page.
fn has_section(files: &Tree, page: &str, anchor: &str) -> bool {
    files
        .get(page)
        .is_some_and(|text| anchor.is_empty() || anchors(text).contains(anchor))
}

/// The anchors that GitHub derives from the headings of a page.
fn anchors(text: &str) -> BTreeSet<String> {
    let mut found = BTreeSet::new();
    let prose = without_code_blocks(text);
    for heading in prose.lines().filter(|line| line.starts_with('#')) {
        let mut slug = heading
            .trim_matches(['#', ' '])
            .to_lowercase()
            .replace(' ', "-");
        slug.retain(|c| c.is_alphanumeric() || matches!(c, '-' | '_'));
        let (mut anchor, mut repeats) = (slug.clone(), 0);
        while !found.insert(anchor) {
            repeats += 1;
            anchor = format!("{slug}-{repeats}");
        }
    }
    found
}

fn sample_pages() -> Tree {
    tree::of(&[
        ("README.md", "# Start\n"),
        (
            "docs/a.md",
            "# Use\n## Use\n## `top_k`, and limits\n```sh\n# comment\n```\n",
        ),
    ])
}

#[test]
fn lint_reports_broken_markdown_links_and_anchors() {
    let check = |text| check_links("docs/a.md", text, &sample_pages(), |path| path == "grafana");
    assert_eq!(
        check("```\n```\n[a](b.md)"),
        ["docs/a.md:3: broken link `b.md`"]
    );
    for text in [
        "[`a`](README.md)",
        "[a](../../README.md)",
        "[a](../README.md#use)",
        "[a](#use-2)",
        "[a](#comment)",
        "![a](a.png)",
        "[a]: b.md",
        "` unclosed\n\n[a](b.md)",
    ] {
        assert_eq!(check(text).len(), 1, "{text}");
    }
    for text in [
        "[a](../README.md#start) [a](/README.md) [a](../grafana/)",
        "[a](#use-1) [a](./a.md#top_k-and-limits \"Title\")",
        "[a]: a.md",
        "[a](https://example.com/b.md)",
        "`[a](b.md)`\n```\n[a](b.md)\n```",
    ] {
        assert_eq!(check(text), [""; 0]);
    }
}

#[test]
fn lint_reports_a_reference_to_a_missing_docs_page_in_any_file() {
    let check = |text| check_page_paths("Dockerfile", text, &sample_pages());
    for text in ["See docs/b.md.", "`docs/a.md#start`", "\"../docs/b/a.md\""] {
        assert_eq!(check(text).len(), 1, "{text}");
    }
    for text in [
        "See docs/a.md#use.",
        "docs/*.md",
        "https://example.com/docs/b.md",
    ] {
        assert_eq!(check(text), [""; 0]);
    }
}

#[test]
fn lint_reports_a_format_page_that_names_no_existing_source_file() {
    let page = "docs/format/wal.md";
    assert_eq!(check_source_paths(page, "The log.\n", |_| true).len(), 1);
    assert_eq!(
        check_source_paths(page, "See `src/a.rs`.\n", |_| false).len(),
        1
    );
    assert_eq!(
        check_source_paths(page, "See `src/a.rs`.\n", |_| true),
        [""; 0]
    );
    assert_eq!(
        check_source_paths("README.md", "No source.\n", |_| true),
        [""; 0]
    );
}
