//! The order of a search box against a plain model, at any depth and wherever the rows lie.

use std::cmp::Reverse;
use std::collections::BTreeSet;

use elacsym_engine::runtime::SeededEntropy;
use elacsym_engine::types::Entropy;
use serde_json::{Value, json};

use crate::rig::{Rig, ids};

/// No two of them, together or apart, spell another.
const WORDS: [&str; 6] = ["ant", "bee", "cat", "dog", "eel", "c++"];
const FIELDS: [&str; 2] = ["title", "author"];

type Text = Vec<&'static str>;

struct Shelf {
    random: SeededEntropy,
    books: Vec<[Text; 2]>,
}

impl Shelf {
    fn below(&self, end: usize) -> usize {
        (self.random.next_u128() % end as u128) as usize
    }

    fn text(&self, max_words: usize) -> Text {
        let word = |_| [&WORDS[..], &["c", "fox"]].concat()[self.below(WORDS.len() + 2)];
        (0..=self.below(max_words)).map(word).collect()
    }

    fn search(&self) -> Text {
        let mut words = Vec::from_iter(WORDS);
        let n_words = 1 + self.below(WORDS.len());
        (0..n_words)
            .map(|_| words.swap_remove(self.below(words.len())))
            .collect()
    }

    /// Draws new books with these ids, and returns their rows.
    fn draw(&mut self, ids: std::ops::Range<usize>) -> Value {
        self.books
            .resize(self.books.len().max(ids.end), Default::default());
        let mut rows = Vec::new();
        for id in ids {
            self.books[id] = [self.text(7), self.text(2)];
            // Long texts are judged in another way.
            for _ in 0..self.below(3) * 50 * usize::from(id >= 650) {
                let place = self.below(self.books[id][0].len() + 1);
                let word = if self.below(5) == 0 {
                    self.text(1)[0]
                } else {
                    "fox"
                };
                self.books[id][0].insert(place, word);
            }
            let [title, author] = self.books[id].clone().map(|words| words.join(" "));
            rows.push(json!({"id": id, "title": title, "author": author, "group": id % 7}));
        }
        rows.into()
    }

    /// The rows by their tiers, then by the number of their words, and then as BM25 has them. There is an order for each of the largest
    /// sets of words that a row has.
    async fn possible_orders(&self, rig: &Rig, words: &Text) -> Vec<Vec<u64>> {
        let clauses = ["author", "title"].map(|field| json!([field, "BM25", words.join(" ")]));
        let by_score = rig
            .ids(json!({"rank_by": ["Sum", clauses], "limit": 10_000}))
            .await;
        let words_of = |book: &[Text; 2]| -> Text {
            let stored = book.concat();
            let is_stored = |word: &&str| {
                stored
                    .iter()
                    .any(|other| other.trim_end_matches('+') == word.trim_end_matches('+'))
            };
            words.iter().copied().filter(is_stored).collect()
        };
        let mut sets = BTreeSet::from_iter(self.books.iter().map(words_of));
        let n_words_max = sets.iter().map(Vec::len).max().expect("a book");
        sets.retain(|set| set.len() == n_words_max);
        if n_words_max == 1 && sets.len() > 1 {
            sets = [words.clone()].into();
        }
        let order = |required: &Text| {
            let mut ids = by_score.clone();
            ids.sort_by_key(|id| {
                let book = &self.books[*id as usize];
                let tier = tier(book, required);
                Reverse((tier, tier.is_none().then(|| words_of(book).len())))
            });
            ids
        };
        sets.iter().map(order).collect()
    }

    async fn check(&self, rig: &Rig) {
        for _ in 0..25 {
            let words = self.search();
            let ask = async |mut query: Value| {
                query["search"] = json!({"query": words.join(" "), "typos": false});
                rig.query(query).await
            };
            let all = ask(json!({"limit": 10_000})).await;
            let expected = ids(&all);
            let orders = self.possible_orders(rig, &words).await;
            assert!(
                orders.contains(&expected),
                "{words:?}: {expected:?} is none of {orders:?}"
            );
            let rows = all["rows"].as_array().expect("rows");
            assert!(
                rows.is_sorted_by(|a, b| a["$dist"].as_f64() >= b["$dist"].as_f64()),
                "{words:?}"
            );

            let (offset, limit) = (self.below(3) * self.below(60), 1 + self.below(20));
            let page = ask(json!({"offset": offset, "limit": limit})).await;
            assert_eq!(
                page["rows"],
                json!(Vec::from_iter(rows.iter().skip(offset).take(limit))),
                "{words:?}"
            );

            let in_group = expected.iter().copied().filter(|id| id % 7 == 3);
            let filtered = ask(json!({"filters": ["group", "Eq", 3], "limit": limit})).await;
            assert_eq!(
                ids(&filtered),
                Vec::from_iter(in_group.take(limit)),
                "{words:?}"
            );

            let mut counts = [0; 7];
            let two_of_each = expected.iter().copied().filter(|id| {
                counts[*id as usize % 7] += 1;
                counts[*id as usize % 7] <= 2
            });
            let per = json!({"total": limit, "per": {"attributes": ["group"], "limit": 2}});
            let grouped = ask(json!({"limit": per, "include_attributes": ["group"]})).await;
            assert_eq!(
                ids(&grouped),
                Vec::from_iter(two_of_each.take(limit)),
                "{words:?}"
            );
        }
    }
}

/// The rules of the manual, in their order; `None` for a row that lacks a word.
fn tier(
    book: &[Text; FIELDS.len()],
    typed: &Text,
) -> Option<(usize, bool, u8, Reverse<[usize; 2]>)> {
    let has_symbols = typed
        .iter()
        .all(|word| book.iter().any(|text| text.contains(word)));
    let plain = |text: &Text| Vec::from_iter(text.iter().map(|word| word.trim_end_matches('+')));
    let (texts, words) = (book.each_ref().map(plain), plain(typed));
    let has_all = |text: &[&str], words: &[&str]| words.iter().all(|word| text.contains(word));
    if !has_all(&texts.concat(), &words) {
        return None;
    }
    let is_adjacent = |pair: &&[&str]| {
        texts
            .iter()
            .any(|text| text.windows(2).any(|other| other == *pair))
    };
    let n_pairs = words.windows(2).filter(is_adjacent).count();
    let is_whole = |text: &&Text| has_all(&words, text);
    let begins = |text: &Text| {
        has_all(
            &text[..text.iter().take_while(|word| words.contains(word)).count()],
            &words,
        )
    };
    let other_words = texts.iter().filter(is_whole).flat_map(|whole| {
        let rest = Vec::from_iter(words.iter().copied().filter(|word| !whole.contains(word)));
        let with_rest = texts
            .iter()
            .filter(|text| !rest.is_empty() && has_all(text, &rest));
        let is_repeated = |word: &&&str| texts.iter().all(|text| text.contains(word));
        let n_repeats = words.iter().filter(is_repeated).count();
        Vec::from_iter(with_rest.map(|text| [text.len() - rest.len(), n_repeats]))
    });
    let (coverage, n_other_words) = match other_words.min() {
        _ if texts.iter().filter(is_whole).any(begins) => (3, [0; 2]),
        _ if texts.iter().any(begins) => (2, [0; 2]),
        Some(n_words) => (1, n_words),
        None => (0, [0; 2]),
    };
    Some((n_pairs, has_symbols, coverage, Reverse(n_other_words)))
}

#[tokio::test]
async fn random_searches_rank_as_a_plain_model_in_old_segments_new_ones_and_the_tail() {
    let mut shelf = Shelf {
        random: SeededEntropy::new(3),
        books: Vec::new(),
    };
    let rig = Rig::with(|options| options.compaction.enabled = false);
    // An old segment has the exact order for twenty rows.
    rig.load_golden("books").await;
    assert_eq!(rig.documents("t").await, shelf.draw(0..20));
    shelf.check(&rig).await;
    // Each place replaces some rows of the one before it.
    for (ids, is_flushed) in [(15..700, true), (650..1_200, true), (1_100..1_500, false)] {
        rig.write(json!({"upsert_rows": shelf.draw(ids)})).await;
        if is_flushed {
            rig.post("flush").await;
        }
        shelf.check(&rig).await;
    }
}

#[tokio::test]
async fn whole_value_ranks_first_in_an_old_segment_however_many_rows_score_more() {
    let rig = Rig::new();
    rig.load_golden("towns").await;
    assert_eq!(
        rig.ids(json!({"search": "old town", "limit": 2})).await,
        [150, 0]
    );
}

#[tokio::test]
async fn stop_words_conditions_and_split_words_count_towards_the_order() {
    let mut rig = Rig::new();
    let rows = json!([
        {"id": 0, "t": "worlds worlds war war"},
        {"id": 1, "t": "Notes on the war of the worlds, with maps"},
        {"id": 2, "t": "The War of the Worlds"},
        {"id": 3, "t": "cable cable", "code": "other"},
        {"id": 4, "t": "A long cable for many kinds of lamp", "code": "ab7"},
        {"id": 5, "t": "bull drink, red drink"},
        {"id": 6, "t": "A drink by Red Bull, sold cold in small cans"},
    ]);
    let text = json!({"type": "string", "full_text_search": {"remove_stopwords": true}});
    rig.write(json!({"upsert_rows": rows, "schema": {"t": text}}))
        .await;
    rig.in_every_place(async |rig| {
        for (search, expected) in [
            (json!("war of the worlds"), [2, 1]),
            (json!("war worlds"), [2, 0]),
            (
                json!({"query": "cable ab7", "fields": ["t", "code^0.01"]}),
                [4, 3],
            ),
            (json!("redbull drink"), [6, 5]),
        ] {
            assert_eq!(
                rig.ids(json!({"search": search, "limit": 2})).await,
                expected,
                "{search}"
            );
        }
    })
    .await;
}

#[tokio::test]
async fn stray_word_is_forgiven_wherever_it_stands() {
    let mut rig = Rig::new();
    let mut records = vec![
        ["Ophelia", "John Everett Millais", "oil"],
        ["Ophelia after Millais by the river", "Bryan Organ", "oil"],
        ["Cloud Study", "John Constable", "oil"],
        ["Golding Constable", "John Constable", "Constable"],
        ["Stormy Sea", "William Turner", "oil"],
        [
            "List of Subscribers, Inscriptions by Turner",
            "William Turner",
            "Turner",
        ],
        ["A Picture of a Horse", "George Stubbs", "oil"],
        ["Calf Study", "George Stubbs", "oil"],
        ["A Calm Study", "Ann Lee", "picture"],
    ];
    records.extend(
        [
            ["A Calm Sea", "Ann Lee", "ink"],
            ["Picture Gallery", "Ann Lee", "ink"],
        ]
        .repeat(12),
    );
    let row = |([title, artist, note], id): (&[&str; 3], u64)| json!({"id": id, "title": title, "artist": artist, "note": note});
    let text = json!({"type": "string", "full_text_search": {"stemming": true}});
    let rows = Vec::from_iter(records.iter().zip(0..).map(row));
    rig.write(
        json!({"upsert_rows": rows, "schema": {"title": text, "artist": text, "note": text}}),
    )
    .await;
    rig.in_every_place(async |rig| {
        for (search, expected) in [
            ("ophelia by millais", 0),
            ("stormy sae turner", 4),
            ("constable clouds picture", 2),
            ("picture constable clouds", 2),
            ("constable picture clouds", 2),
            ("constable clouds xqzwv", 2),
            ("find the cloud that constable made", 2),
            // The rare word is no typo of `calm`, since a row has it beside another word.
            ("calf study picture", 7),
        ] {
            let reply = rig.query(json!({"search": search, "limit": 1})).await;
            assert_eq!(ids(&reply), [expected], "{search}: {reply}");
        }
        let corrections = async |search: &str| {
            rig.query(json!({"search": search, "limit": 1})).await["search"]["corrections"].clone()
        };
        assert_eq!(corrections("stormy sae").await, json!({"sae": ["sea"]}));
        assert_eq!(corrections("horse sae").await, json!({}));
    })
    .await;
}
