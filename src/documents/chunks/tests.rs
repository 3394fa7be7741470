use proptest::prelude::*;
use serde_json::{Value, json};

use super::*;
use crate::models::{InputGauge, InputLimits};

fn chunker(max: u32) -> Chunker {
    Chunker::new(ChunkSizes::new(Some(max), None).expect("valid sizes"), None)
}

fn sentences(n_sentences: usize) -> String {
    Vec::from_iter((0..n_sentences).map(|number| format!("Sentence {number} is here."))).join(" ")
}

/// Lines of numbered words in every structure of Markdown and code.
fn any_text() -> impl Strategy<Value = String> {
    let starts = [
        "",
        "",
        "\n",
        "# ",
        "## ",
        "- ",
        "| a | b |\n| - | - |\n| ",
        "| ",
        "fn ",
        "  def ",
        "// ",
        "```\n",
        "é ",
    ];
    let line = (prop::sample::select(starts.to_vec()), 0_usize..14);
    prop::collection::vec(line, 0..120).prop_map(|lines| {
        let mut numbers = 0..;
        let line = |(start, n_words)| {
            let words = numbers
                .by_ref()
                .take(n_words)
                .map(|number| format!("w{number}x"));
            format!("{start}{}\n", Vec::from_iter(words).join(" "))
        };
        lines.into_iter().map(line).collect()
    })
}

proptest! {
    #[test]
    fn chunks_fit_cover_every_word_and_name_their_line(text in any_text(), max in 40_u32..200, max_bytes in 40_u64..200) {
        let limits = InputLimits { prefix: "p: ".to_owned(), max_bytes, tokens: None };
        let gauge = InputGauge::new(limits).expect("valid limits");
        let chunker = Chunker::new(ChunkSizes::new(Some(max), None).expect("valid sizes"), Some(gauge));
        let lines = Vec::from_iter(text.lines());
        for document in [Document::plain(&text), Document::markdown(&text), Document::code(&text, Syntax::Keywords)] {
            let chunks = chunker.cut(&document);
            for chunk in &chunks {
                prop_assert!(chunk.text.chars().count() <= max as usize && chunk.text.len() as u64 + 3 <= max_bytes, "{chunk:?}");
                let Place::Line(line) = chunk.place else { panic!("{chunk:?}") };
                // A repeated header takes two lines.
                let mut starts = chunk.text.lines().step_by(2).take(2);
                prop_assert!(starts.any(|start| lines[line - 1].contains(start.trim())), "{chunk:?}");
            }
            let found = String::from_iter(chunks.into_iter().map(|chunk| chunk.text + " "));
            for word in text.split_whitespace().filter(|word| word.starts_with('w')) {
                prop_assert!(found.contains(word), "{word}");
            }
        }
    }

    #[test]
    fn any_text_is_cut_without_a_panic(text in "(---\n|\\+\\+\\+\n)?([-#|:\\[\\]{}&*!ab1=é \r\n\x0c]|---\n|fn a\\(){0,80}") {
        for document in [Document::markdown(&text), Document::converted(&text), Document::code(&text, Syntax::Signatures)] {
            prop_assert!(chunker(10).cut(&document).iter().all(|chunk| !chunk.text.trim().is_empty()));
        }
    }
}

#[test]
fn heading_goes_with_its_text_and_names_every_chunk_below_it() {
    let text = format!(
        "# Handbook\n\n## Leave\n\n### Parents\n\n{}\n\n## Pay\n\nMonthly.\n\n## Notes\n",
        sentences(60)
    );
    let document = Document::markdown(&text);
    let chunks = chunker(1_000).cut(&document);
    assert_eq!(document.title.as_deref(), Some("Handbook"));
    let found = Vec::from_iter(
        chunks
            .iter()
            .map(|chunk| (chunk.headings.as_str(), chunk.place)),
    );
    assert_eq!(
        found,
        [
            ("Leave > Parents", Place::Line(1)),
            ("Leave > Parents", Place::Line(7)),
            ("Pay", Place::Line(9))
        ]
    );
    assert!(
        chunks[0]
            .text
            .contains("### Parents\n\nSentence 0 is here.")
    );
    assert!(
        chunks[0].text.contains(&chunks[1].text[..20]),
        "chunks overlap"
    );
    assert_eq!(chunks[2].text, "## Pay\n\nMonthly.\n\n## Notes");
}

#[test]
fn every_chunk_of_a_long_table_has_its_header_and_whole_rows() {
    let header = "| Name | Price |\n| --- | --- |\n";
    let rows = String::from_iter((0..120).map(|number| format!("| item {number} | {number} |\n")));
    let chunks = chunker(300).cut(&Document::markdown(&format!("## Prices\n\n{header}{rows}")));
    let bodies = chunks
        .iter()
        .map(|chunk| chunk.text.split_once(header).expect("the header").1);
    assert_eq!(
        String::from_iter(bodies.map(|body| format!("{body}\n"))),
        rows
    );
    assert!(chunks.len() > 5 && chunks[0].text.starts_with("## Prices"));
}

#[test]
fn inline_picture_is_left_out() {
    let text = format!(
        "![view](data:image/png;base64,{})\n\nThe view.",
        "QUJD".repeat(40_000)
    );
    let chunks = chunker(1_000).cut(&Document::markdown(&text));
    assert_eq!(
        Vec::from_iter(chunks.iter().map(|chunk| &chunk.text)),
        ["![view]()\n\nThe view."]
    );
}

#[test]
fn no_chunk_crosses_a_page_and_a_heading_at_its_foot_goes_with_the_next() {
    let chunks = chunker(1_000).cut(&Document::converted(
        "# Cover\x0cOne.\n\n# Two\x0cTwo.\x0c\x0cFive.\x0c",
    ));
    let found = Vec::from_iter(
        chunks
            .iter()
            .map(|chunk| (chunk.text.as_str(), chunk.place)),
    );
    let expected = [
        ("# Cover", 1),
        ("One.", 2),
        ("# Two\n\nTwo.", 3),
        ("Five.", 5),
    ];
    assert_eq!(
        found,
        expected.map(|(text, page)| (text, Place::Page(page)))
    );
}

#[test]
fn front_matter_becomes_typed_properties_and_no_chunk() {
    let yaml = "---\ntitle: Tea\ntags: drink\nzip: 007\nyear: 2024\nstars: 4.5\nday: 2024-03-01\nby: {name: Ann}\ndraft: true\nnone:\nseen: [1, a]\n---\n";
    let toml = "+++\ntitle = 'Tea'\ntags = 'drink'\nzip = '007'\nyear = 2024\nstars = 4.5\nday = 2024-03-01\nby.name = 'Ann'\ndraft = true\n\nseen = [1, 'a']\n+++\n";
    for front_matter in [yaml, toml] {
        let document = Document::markdown(&format!("{front_matter}Text.").replace('\n', "\r\n"));
        let properties = document.front_matter.0.iter();
        let typed = properties.map(|(name, value)| {
            (
                name.clone(),
                json!([value.kind.name(), value.to_json(value.kind.name())]),
            )
        });
        let expected = json!({
            "tags": ["[]string", ["drink"]], "zip": ["string", "007"], "year": ["int", 2024], "stars": ["float", 4.5],
            "day": ["datetime", "2024-03-01"], "by.name": ["string", "Ann"], "draft": ["bool", true], "seen": ["[]string", ["1", "a"]],
        });
        assert_eq!(Value::from_iter(typed), expected);
        assert_eq!(document.title.as_deref(), Some("Tea"));
        let chunks = chunker(1_000).cut(&document);
        assert_eq!(
            (chunks.len(), chunks[0].text.as_str(), chunks[0].place),
            (1, "Text.", Place::Line(13))
        );
    }
}

#[test]
fn invalid_front_matter_stays_text_with_a_note() {
    for (text, language) in [
        ("---\nA sentence between rules.\n---", None),
        ("---\nMind this: the rule is never closed.", None),
        ("---\na: [\n---", Some("YAML")),
        ("---\n# Draft\ntitle: Tea: a history\n---", Some("YAML")),
        ("---\na: 1", Some("YAML")),
        ("+++\ntitle = Tea\n+++", Some("TOML")),
    ] {
        let document = Document::markdown(text);
        // Only the opening line of what was meant as front matter is left out.
        assert_eq!(document.text, text[language.map_or(0, |_| 3)..]);
        let notes = document.notes.concat();
        assert!(
            language.map_or(notes.is_empty(), |language| notes.contains(language)),
            "{text}: {notes}"
        );
    }
}

#[test]
fn code_is_cut_before_the_comment_of_a_definition_and_names_it() {
    let body = "    let total = count + 1;\n".repeat(5);
    for (syntax, outer, heads) in [
        (
            Syntax::Keywords,
            "impl<T> Show for Cart<T> {",
            [
                "/// Adds.\n  pub(crate) async fn add_item(a: T) {",
                "#[inline]\n  const fn total() {",
            ],
        ),
        (
            Syntax::Keywords,
            "class Cart(Base):",
            [
                "@cached\n  def add_item(self):",
                "# Sums.\n  async def total(self):",
            ],
        ),
        (
            Syntax::Keywords,
            "type Cart struct {",
            [
                "// Adds.\n  func (c *Cart) add_item(a int) {",
                "func total() int {",
            ],
        ),
        (
            Syntax::Signatures,
            "public final class Cart {",
            [
                "@Override\n  public List<Item> add_item(int a) {",
                "static int *total(void)",
            ],
        ),
        (
            Syntax::Signatures,
            "export default class Cart extends Base {",
            ["/** Adds. */\n  add_item(a) {", "async total() {"],
        ),
    ] {
        let text = format!(
            "{outer}\n{body}\n  {}\n{body}    if (a) {{\n    return f(a)\n  {}\n{body}",
            heads[0], heads[1]
        );
        let chunks = chunker(260).cut(&Document::code(&text, syntax));
        let headings = Vec::from_iter(chunks.iter().map(|chunk| &chunk.headings));
        assert_eq!(
            headings,
            ["Cart", "Cart > add_item", "Cart > total"],
            "{outer}"
        );
        assert!(
            chunks[1].text.starts_with(heads[0]) && chunks[2].text.starts_with(heads[1]),
            "{chunks:?}"
        );
    }
}

#[test]
fn ids_are_distinct_and_survive_an_insertion_and_other_line_ends() {
    let ids = |text: &str| {
        let document = Document::plain(text);
        let rows = row::rows("a.txt", &document, chunker(40).cut(&document), "text");
        Vec::from_iter(rows.iter().map(|row| row["id"].clone()))
    };
    let text = "The same paragraph, said twice.\n\nThe same paragraph, said twice.\n";
    assert_ne!(ids(text)[0], ids(text)[1]);
    assert_eq!(ids(&text.replace('\n', "\r\n")), ids(text));
    assert_eq!(
        ids(&format!("A new paragraph comes first.\n\n{text}"))[1..],
        ids(text)
    );
}
