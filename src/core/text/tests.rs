use icu_normalizer::DecomposingNormalizerBorrowed;

use super::query::analyze_query;
use super::{Analyzer, QueryTokens};
use crate::types::{Analysis, Language, Tokenizer};

fn tokens(analysis: &Analysis, text: &str) -> Vec<String> {
    let mut found = Vec::new();
    Analyzer::new(analysis).each(text, |token| {
        found.push(token.text.to_owned());
        true
    });
    found
}

fn by(tokenizer: Tokenizer) -> Analysis {
    Analysis {
        tokenizer,
        ..Analysis::default()
    }
}

#[test]
fn each_tokenizer_splits_text_into_the_expected_tokens() {
    let v4 = [
        (
            "The Quick, brown fox!",
            vec!["the", "quick", "brown", "fox"],
        ),
        (
            "sea.com 3.14 don't u.s.a",
            vec!["sea.com", "3.14", "don't", "u.s.a"],
        ),
        ("e-mail fish@sea.com", vec!["e", "mail", "fish", "sea.com"]),
        ("東京タワー", vec!["東", "京", "タワー"]),
        ("I ❤ tea", vec!["i", "❤", "tea"]),
        ("", vec![]),
        ("... --- ...", vec![]),
    ];
    for (text, expected) in v4 {
        assert_eq!(tokens(&by(Tokenizer::WordV4), text), expected, "{text}");
        assert_eq!(tokens(&by(Tokenizer::WordV3), text), expected, "{text}");
    }
    let text = "Don't 東京 ❤ sea.com";
    let older = [
        (
            Tokenizer::WordV2,
            vec!["don", "t", "東", "京", "❤", "sea", "com"],
        ),
        (
            Tokenizer::WordV1,
            vec!["don", "t", "東京", "❤", "sea", "com"],
        ),
        (Tokenizer::WordV0, vec!["don", "t", "東京", "sea", "com"]),
        (Tokenizer::PreTokenizedArray, vec![text]),
    ];
    let pairs = tokens(&by(Tokenizer::CjkBigram), "The 학교에서 학교 꽃 東京タワー");
    let expected = [
        "the", "학교", "교에", "에서", "학교", "꽃", "東", "京", "タワ", "ワー",
    ];
    assert_eq!(pairs, expected);
    for (tokenizer, expected) in older {
        assert_eq!(tokens(&by(tokenizer), text), expected, "{tokenizer:?}");
    }
}

#[test]
fn tokens_are_normalized_according_to_the_analysis_settings() {
    let plain = Analysis::default();
    let cases = [
        (plain, "Running the Cafés", vec!["running", "the", "cafés"]),
        (
            Analysis {
                stemming: true,
                ..plain
            },
            "Running the Cafés",
            vec!["run", "the", "café"],
        ),
        (
            Analysis {
                remove_stopwords: true,
                ascii_folding: true,
                ..plain
            },
            "Running the Cafés",
            vec!["running", "cafes"],
        ),
        (
            Analysis {
                case_sensitive: true,
                ..plain
            },
            "Running the Cafés",
            vec!["Running", "the", "Cafés"],
        ),
        (
            Analysis {
                max_token_length: 3,
                ..plain
            },
            "Running the Cafés",
            vec!["the"],
        ),
        (
            Analysis {
                stemming: true,
                language: Language::German,
                ..plain
            },
            "Häuser und Straßen",
            vec!["haus", "und", "strass"],
        ),
    ];
    for (analysis, text, expected) in cases {
        assert_eq!(tokens(&analysis, text), expected, "{analysis:?}");
    }
}

#[test]
fn every_language_analyzes_text() {
    for language in Language::ALL {
        let analysis = Analysis {
            stemming: true,
            remove_stopwords: true,
            language,
            ..Analysis::default()
        };
        assert_eq!(tokens(&analysis, "x1 x2").len(), 2, "{language:?}");
    }
}

#[test]
fn query_analysis_keeps_token_positions_and_leaves_the_prefix_unstemmed() {
    let analysis = Analysis {
        stemming: true,
        remove_stopwords: true,
        ..Analysis::default()
    };
    let plain = analyze_query(&analysis, &["the visited cafes visited"], false);
    let expected = [(0, "visit"), (1, "cafe"), (2, "visit")];
    let expected = expected.map(|(at, token)| (at, token.into()));
    assert_eq!(plain.tokens, expected);
    assert_eq!(plain.counts(), [("cafe".into(), 1), ("visit".into(), 2)]);
    let prefixed = analyze_query(&analysis, &["visited a cafes"], true);
    let expected = QueryTokens {
        tokens: vec![(0, "visit".into())],
        prefix: Some((2, "cafes".into())),
    };
    assert_eq!(prefixed, expected);
    assert!(analyze_query(&analysis, &["the"], false).is_empty());
    assert!(analyze_query(&analysis, &[], true).is_empty());
    let elements = analyze_query(&by(Tokenizer::PreTokenizedArray), &["a b", "c"], false);
    assert_eq!(elements.tokens, [(0, "a b".into()), (1, "c".into())]);
}

fn multilingual(language: Language) -> Analysis {
    Analysis {
        language,
        ..by(Tokenizer::MultilingualV1)
    }
}

/// Whether a query has tokens, and a stored text has all of them.
fn finds(analysis: &Analysis, query: &str, text: &str) -> bool {
    let (asked, stored) = (
        analyze_query(analysis, &[query], false),
        tokens(analysis, text),
    );
    let mut asked = asked.tokens.iter();
    let is_stored = |token: &str| stored.iter().any(|other| other == token);
    asked.len() > 0 && asked.all(|(_, token)| is_stored(token))
}

#[test]
fn spelling_variants_of_a_word_match_each_other() {
    let any = Language::English;
    let alike: [(Language, &[&str]); 29] = [
        (any, &["ΟΔΟΣ", "οδος", "οδός", "Οδός", "ὁδός"]),
        (
            any,
            &[
                "İstanbul",
                "istanbul",
                "ISTANBUL",
                "i\u{307}stanbul",
                "ıstanbul",
            ],
        ),
        (
            Language::Turkish,
            &[
                "İstanbul",
                "istanbul",
                "İSTANBUL",
                "İstanbul'da",
                "istanbul’un",
            ],
        ),
        (Language::Turkish, &["ISPARTA", "ısparta", "Isparta"]),
        (any, &["Ёлка", "елка", "ЕЛКА", "ёлка", "ё\u{301}лка"]),
        (any, &["Straße", "STRASSE", "strasse", "STRAẞE"]),
        (
            any,
            &[
                "ﬁnance",
                "finance",
                "ｆｉｎａｎｃｅ",
                "fi\u{ad}nance",
                "\u{feff}finance",
            ],
        ),
        (any, &["don't", "don’t", "DON＇T"]),
        (any, &["știință", "ştiinţă"]),
        (any, &["µm", "μm", "ΜM"]),
        (any, &["أحمد", "احمد", "أَحْمَد", "أحـــمد"]),
        (any, &["مدرسة", "مدرسه"]),
        (any, &["کتابی", "كتابي"]),
        (any, &["٢٠٢٤", "2024", "۲۰۲۴", "２０２４", "२०२४"]),
        (any, &["שָׁלוֹם", "שלום", "שלום\u{200f}"]),
        (any, &["❤", "❤\u{fe0f}"]),
        (any, &["カメラ", "ｶﾒﾗ"]),
        (any, &["ガギグ", "ｶﾞｷﾞｸﾞ", "カ\u{3099}キ\u{3099}ク\u{3099}"]),
        (any, &["葛飾", "葛\u{e0100}飾"]),
        (
            Language::French,
            &["école", "l'école", "L’ÉCOLE", "d'école", "l＇école"],
        ),
        (
            Language::French,
            &["il", "qu'il", "Jusqu’il", "s'il", "lorsqu'il"],
        ),
        (Language::French, &["aujourd'hui", "Aujourd’hui"]),
        (
            Language::Italian,
            &["amico", "l'amico", "dell’amico", "un'amico", "Sull'amico"],
        ),
        // Catalan has no setting of its own; its articles are among the French.
        (Language::French, &["home", "l'home", "d’home", "n'home"]),
        (Language::German, &["Grüße", "GRÜSSE", "grüsse"]),
        (Language::Russian, &["за\u{301}мок", "замок", "Замок"]),
        (Language::Greek, &["Αθήνας", "ΑΘΗΝΑΣ", "αθηνας"]),
        (Language::Arabic, &["إسلام", "اسلام", "إِسْلَام"]),
        (Language::Arabic, &["مدرسة", "مَدْرَسَة", "مدرســة"]),
    ];
    for (language, words) in alike {
        for stemming in [false, true] {
            let analysis = Analysis {
                stemming,
                ..multilingual(language)
            };
            for (query, text) in words.iter().flat_map(|a| words.iter().map(move |b| (a, b))) {
                assert!(
                    finds(&analysis, query, text),
                    "{query} in {text}: {analysis:?}"
                );
            }
        }
        // Case-sensitive analysis leaves words unchanged.
        let exact = Analysis {
            case_sensitive: true,
            ..multilingual(language)
        };
        assert!(
            words.iter().all(|word| finds(&exact, word, word)),
            "{words:?}"
        );
    }
    let exact = Analysis {
        case_sensitive: true,
        ..multilingual(Language::French)
    };
    assert_eq!(
        tokens(&exact, "L'École de ΟΔΟΣ, ßt"),
        ["L'École", "de", "ΟΔΟΣ", "ßt"]
    );
}

#[test]
fn normalization_does_not_conflate_distinct_words() {
    let apart = [
        (Language::English, "ungarn", "Üngarn"),
        (Language::English, "й", "и"),
        (Language::Turkish, "ılık", "ilik"),
        (Language::English, "école", "l'école"),
        (Language::English, "が", "か"),
        (Language::French, "hui", "aujourd'hui"),
    ];
    for (language, query, text) in apart {
        assert!(
            !finds(&multilingual(language), query, text),
            "{query} in {text}"
        );
    }
}

#[test]
fn composed_and_decomposed_text_give_the_same_tokens() {
    let texts = [
        "Le café, où l’on dîne à Ångström",
        "Tiếng Việt của chúng tôi ở Huế",
        "학교에서 배운 한국어",
        "ガラスのギターがある",
        "أحمد سؤال مئة آخر ۀ",
        "ἄνθρωπος ᾧ Ἀθῆναι",
        "Йод и ёж, їжак",
        "ক্ষো কো ড়",
        "ஒள கொ கோ",
        "xẹ́ǰẖ",
        "plain text",
    ];
    for text in texts {
        let decomposed = DecomposingNormalizerBorrowed::new_nfd().normalize(text);
        let decomposed = decomposed.as_ref();
        for (ascii_folding, case_sensitive) in [(false, false), (true, false), (false, true)] {
            let analysis = Analysis {
                ascii_folding,
                case_sensitive,
                ..by(Tokenizer::MultilingualV1)
            };
            let found = tokens(&analysis, text);
            assert_eq!(tokens(&analysis, decomposed), found, "{text}: {analysis:?}");
            // Each token's range covers the same letters.
            let mut places = [text, decomposed].map(|text| {
                let mut words = Vec::new();
                Analyzer::new(&analysis).each(text, |token| {
                    let word = &text[token.range];
                    words.push(
                        DecomposingNormalizerBorrowed::new_nfd()
                            .normalize(word)
                            .into_owned(),
                    );
                    true
                });
                words
            });
            assert_eq!(places[0], places[1], "{text}: {analysis:?}");
            places[0].retain(|word| !word.is_empty());
            assert_eq!(places[0].len(), found.len(), "{text}: {analysis:?}");
        }
    }
}

#[test]
fn upper_and_lower_case_of_every_letter_match_after_analysis() {
    for language in [Language::English, Language::French, Language::Greek] {
        let mut analyzer = Analyzer::new(&multilingual(language));
        let mut cut = |text: &str| {
            let mut found = Vec::new();
            analyzer.each_token(text, &mut |token| found.push(token.to_owned()));
            found
        };
        let mut n_compared = 0;
        for letter in (char::MIN..=char::MAX).filter(|letter| letter.is_alphabetic()) {
            let upper: String = letter.to_uppercase().collect();
            let lower: String = letter.to_lowercase().collect();
            if upper == lower {
                continue;
            }
            let [letter, upper, lower] =
                [letter.to_string(), upper, lower].map(|letters| cut(&format!("x{letters}x")));
            // The compiler may know letters that are newer than the tokenizer's tables, in which such letters separate words.
            if [&letter, &upper, &lower].contains(&&vec!["x".to_owned(); 2]) {
                continue;
            }
            assert!(
                letter == upper && letter == lower,
                "{letter:?} {upper:?} {lower:?}"
            );
            n_compared += 1;
        }
        assert_eq!(n_compared, 3_037, "the letters with case in Unicode 17");
    }
}

#[test]
fn multilingual_tokenizer_equals_word_v4_on_ascii_text() {
    let text = "The Quick, brown fox's 3.14 e-mails to fish@sea.com: don't PANIC_now O'Neill 100%!";
    for stemming in [false, true] {
        let analysis = |tokenizer| Analysis {
            stemming,
            remove_stopwords: stemming,
            ..by(tokenizer)
        };
        let expected = tokens(&analysis(Tokenizer::WordV4), text);
        assert_eq!(tokens(&analysis(Tokenizer::MultilingualV1), text), expected);
        let marked = format!("{text} é");
        let found = tokens(&analysis(Tokenizer::MultilingualV1), &marked);
        assert_eq!(found[..found.len() - 1], expected);
    }
}

/// Tokens with their positions and source text.
fn placed(analysis: &Analysis, text: &str) -> Vec<(usize, String, String)> {
    let mut found = Vec::new();
    Analyzer::new(analysis).each(text, |token| {
        found.push((
            token.position,
            token.text.to_owned(),
            text[token.range].to_owned(),
        ));
        true
    });
    found
}

#[test]
fn scripts_without_spaces_become_grams_with_positions_and_offsets() {
    let analysis = Analysis {
        remove_stopwords: true,
        ..by(Tokenizer::MultilingualV1)
    };
    let expected = [
        (1, "tea", "Tea"),
        (3, "北", "北"),
        (3, "北京", "北京"),
        (4, "京", "京"),
        (5, "2024", "２０２４"),
        (6, "년", "년"),
        (8, "茶", "茶"),
        (9, "k", "K"),
        (10, "팝", "팝"),
    ];
    let expected = expected.map(|(at, token, text)| (at, token.to_owned(), text.to_owned()));
    assert_eq!(
        placed(&analysis, "The Tea of 北京 ２０２４년 the 茶 K팝"),
        expected
    );

    let asked = |texts: &[&str], last_as_prefix| {
        let asked = analyze_query(&analysis, texts, last_as_prefix);
        let tokens: Vec<_> = asked
            .tokens
            .into_iter()
            .map(|(at, text)| (at, text.into_string()))
            .collect();
        (
            tokens,
            asked.prefix.map(|(at, text)| (at, text.into_string())),
        )
    };
    let tokens = |tokens: &[(usize, &str)]| -> Vec<(usize, String)> {
        tokens
            .iter()
            .map(|(at, text)| (*at, (*text).to_owned()))
            .collect()
    };
    let whole = tokens(&[
        (0, "東京"),
        (1, "京タ"),
        (2, "タワ"),
        (3, "ワー"),
        (5, "茶"),
    ]);
    assert_eq!(asked(&["東京タワー 茶"], false), (whole.clone(), None));
    assert_eq!(asked(&["東京タワー", "茶"], true), (whole, None));
    let begun = Some((2, "to".to_owned()));
    assert_eq!(asked(&["東京 To"], true), (tokens(&[(0, "東京")]), begun));

    for (query, text, is_found) in [
        ("北京", "东京塔", false),
        ("北京", "我在北京大学", true),
        ("京", "北京", true),
        ("北京 大学", "北京大学", true),
        ("학교", "학교에서", true),
        ("학교", "교학", false),
        ("กิน", "ฉันกินข้าว", true),
        ("กิน", "นิก", false),
    ] {
        assert_eq!(finds(&analysis, query, text), is_found, "{query} in {text}");
    }
    let letters = Analysis {
        max_token_length: 1,
        ..analysis
    };
    assert!(finds(&letters, "北京", "东京 北"));
}

#[test]
fn token_offsets_span_the_original_text() {
    let turkish = multilingual(Language::Turkish);
    let text = "\u{feff}İstanbul'da \u{200f}ｶﾞ за\u{301}, l'Oréal fi\u{ad}n\u{ad} ßﬁ\u{301} ＡＢ.";
    let expected = [
        "İstanbul'da",
        "ｶﾞ",
        "за\u{301}",
        "l'Oréal",
        "fi\u{ad}n\u{ad}",
        "ßﬁ\u{301}",
        "ＡＢ",
    ];
    let places = placed(&turkish, text)
        .into_iter()
        .map(|(_, _, place)| place);
    assert_eq!(places.collect::<Vec<_>>(), expected);
}

#[test]
fn multilingual_tokens_stay_compatible_with_stored_indexes() {
    // Stored indexes contain these tokens: any change needs a new tokenizer or a new `ANALYSIS_RULES`.
    let text = "L’ÉCOLE d’İzmir: ΟΔΟΣ, Ёлка, Straße, ﬁn ２４ أحمد 東京タワー 학교에서 ไทย 👍\u{1f3fd} ½ x²";
    let expected = [
        "école", "izmir", "οδοσ", "елка", "strasse", "fin", "24", "احمد", "東", "東京", "京",
        "京タ", "タ", "タワ", "ワ", "ワー", "ー", "학", "학교", "교", "교에", "에", "에서", "서",
        "ไ", "ไท", "ท", "ทย", "ย", "👍🏽", "½", "x", "²",
    ];
    assert_eq!(tokens(&multilingual(Language::French), text), expected);
}
