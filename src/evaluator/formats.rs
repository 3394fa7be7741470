//! Parses questions and judgments in the forms of TREC and BEIR. Pure.

use std::collections::BTreeMap;

use super::measures::Grades;
use super::records::{Layout, comparable_id, read_records};
use crate::error::{Error, Result};

const QUESTIONS: Layout<2> = Layout {
    names: [
        &["_id", "query_id", "query-id", "qid", "id"],
        &["text", "query", "question", "title"],
    ],
    positions: |n_columns| (n_columns == 2).then_some([0, 1]),
    expected: "an id and a text, with a tab between them",
};
const JUDGMENTS: Layout<3> = Layout {
    names: [
        &["query-id", "query_id", "qid"],
        &["corpus-id", "corpus_id", "doc_id", "docid", "docno"],
        &["score", "relevance", "rel", "grade", "label"],
    ],
    positions: |n_columns| match n_columns {
        3 => Some([0, 1, 2]),
        4 => Some([0, 2, 3]),
        _ => None,
    },
    expected: "a question, a document and a grade, or TREC's four columns",
};

/// Parses the text of each question by its id. Errors: `InvalidRequest` naming the line.
pub(super) fn parse_questions(text: &str) -> Result<BTreeMap<String, String>> {
    let pairs = match text.trim_start().starts_with('<') {
        true => parse_topics(text)?,
        false => Vec::from_iter(
            read_records(text, &QUESTIONS)?
                .into_iter()
                .map(|(_, pair)| pair),
        ),
    };
    let mut questions = BTreeMap::new();
    for [id, text] in pairs {
        let earlier_text = questions.insert(question_id(&id), text.clone());
        if earlier_text.is_some_and(|earlier_text| earlier_text != text) {
            return Err(Error::invalid(format!(
                "two questions have the id `{id:.64}`"
            )));
        }
    }
    Ok(questions)
}

/// Parses the grades for each question. Errors: `InvalidRequest` naming the line.
pub(super) fn parse_judgments(text: &str) -> Result<BTreeMap<String, Grades>> {
    let mut judgments = BTreeMap::<String, Grades>::new();
    for (line, [question, document, grade]) in read_records(text, &JUDGMENTS)? {
        let number = grade
            .parse::<f64>()
            .ok()
            .filter(|number| number.is_finite());
        let number = number.ok_or_else(|| {
            Error::invalid(format!(
                "line {line}: expected a number as the grade, or a header such as `query-id corpus-id score`, found `{grade:.32}`"
            ))
        })?;
        // Rounds of judging may be in one file.
        let highest_grade = (judgments
            .entry(question_id(&question))
            .or_default()
            .entry(comparable_id(document)))
        .or_insert(number);
        *highest_grade = highest_grade.max(number);
    }
    Ok(judgments)
}

/// Early topics are numbered `051`, and their judgments `51`.
fn question_id(id: &str) -> String {
    id.parse::<u64>()
        .map_or_else(|_| id.to_owned(), |number| number.to_string())
}

/// Parses `<top> <num> Number: 1 <title> words`, whose tags may stay open, and `<topic number="1"> <query> words`.
fn parse_topics(text: &str) -> Result<Vec<[String; 2]>> {
    let (mut topics, mut id) = (Vec::new(), None);
    let text = text.replace("<![CDATA[", "").replace("]]>", "");
    for (tag, content) in tags(&text) {
        let content = content.split_whitespace().collect::<Vec<_>>().join(" ");
        let without = |label: &str| {
            content
                .strip_prefix(label)
                .unwrap_or(&content)
                .trim()
                .to_owned()
        };
        let name = tag.split_whitespace().next().unwrap_or_default();
        match name.to_ascii_lowercase().as_str() {
            "num" => id = Some(without("Number:")),
            "topic" => {
                let number = tag.split_once("number=");
                id = number
                    .and_then(|(_, rest)| rest.split(['"', '\'']).nth(1))
                    .map(str::to_owned);
            }
            "title" | "query" => {
                topics.extend(id.take().map(|id| [id, unescape(&without("Topic:"))]))
            }
            _ => {}
        }
    }
    if topics.is_empty() {
        return Err(Error::invalid(
            "expected TREC's topics, each with `<num>` and `<title>`, or with `number` and `<query>`",
        ));
    }
    Ok(topics)
}

/// Each tag, with the text up to the next. A `<` before a space or a digit is text.
fn tags(text: &str) -> Vec<(&str, &str)> {
    let is_tag = |start: &usize| {
        text[start + 1..]
            .starts_with(|next: char| next.is_ascii_alphabetic() || "/?!".contains(next))
    };
    let starts = text
        .match_indices('<')
        .map(|(start, _)| start)
        .filter(is_tag);
    let bounds: Vec<usize> = starts.chain([text.len()]).collect();
    bounds
        .windows(2)
        .filter_map(|pair| text[pair[0] + 1..pair[1]].split_once('>'))
        .collect()
}

/// Replaces XML's references to characters.
fn unescape(text: &str) -> String {
    let character = |name: &str| match name {
        "lt" => Some('<'),
        "gt" => Some('>'),
        "quot" => Some('"'),
        "apos" => Some('\''),
        "amp" => Some('&'),
        _ => char::from_u32(match name.strip_prefix("#x") {
            Some(hex_digits) => u32::from_str_radix(hex_digits, 16).ok()?,
            None => name.strip_prefix('#')?.parse().ok()?,
        }),
    };
    let mut parts = text.split('&');
    let mut plain_text = parts.next().unwrap_or_default().to_owned();
    for part in parts {
        let reference = part
            .split_once(';')
            .and_then(|(name, rest)| Some((character(name)?, rest)));
        let (first, rest) = reference.unwrap_or(('&', part));
        plain_text.push(first);
        plain_text.push_str(rest);
    }
    plain_text
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn all_forms_of_questions_give_the_same() {
        for text in [
            "{\"_id\": \"51\", \"text\": \"salt, \\\"pepper\\\" & oil\", \"metadata\": {}}\r\n\r\n",
            "{\"qid\": 51, \"query\": \"salt, \\\"pepper\\\" & oil\"}",
            "51\tsalt, \"pepper\" & oil\r",
            "51,\"salt, \"\"pepper\"\" & oil\"\n",
            "id , question\n   \n51 ,\"salt, \"\"pepper\"\" & oil\"\n,\n",
            "51\t\"salt, \"\"pepper\"\" & oil\"\n",
            ",Question,QID\n0,\"salt, \"\"pepper\"\" & oil\",51",
            "id;category;question\n051;food;\"salt, \"\"pepper\"\" & oil\"\n",
            "[{\"id\": 51, \"question\": \"salt, \\\"pepper\\\" & oil\"}]",
            "<top><num>51</num><title><![CDATA[salt, \"pepper\"]]> &#38; &#x6f;il</title></top>",
            "<top>\n<num> Number: 051\n<title> Topic: salt, \"pepper\"\n & oil\n<desc> Description:\nmore\n</top>",
            "<?xml version=\"1.0\"?><topics><topic number=\"51\"><query>salt, &quot;pepper&quot; &amp; oil</query></topic></topics>",
        ] {
            let expected = [("51".to_owned(), "salt, \"pepper\" & oil".to_owned())].into();
            assert_eq!(parse_questions(text).expect(text), expected, "{text}");
        }
    }

    #[test]
    fn all_forms_of_judgments_give_the_same() {
        for text in [
            "q1 0 d1 2\nq1 Q0 d2 0\n",
            "doc_id,query_id,relevance,annotator\nd1,q1,2,7\nd2,q1,0,7\n",
            "\tqid\tdocno\tlabel\n0\tq1\td1\t2\n1\tq1\td2\t0\n",
            "q1\t0\td1\t2\r\nq1\t0\td2\t0\r\n",
            "query-id\tcorpus-id\tscore\nq1\td1\t2\nq1\td2\t0",
            "query-id,corpus-id,score\nq1,d1,1\nq1,d1,2\nq1,d2,0",
            "{\"query-id\": \"q1\", \"corpus-id\": \"d1\", \"score\": 2.0}\n{\"query_id\": \"q1\", \"doc_id\": \"d2\", \"relevance\": \"0\"}",
        ] {
            let grades = [("d1".to_owned(), 2.0), ("d2".to_owned(), 0.0)].into();
            assert_eq!(
                parse_judgments(text).expect(text),
                [("q1".to_owned(), grades)].into(),
                "{text}"
            );
        }
    }

    #[test]
    fn uuids_are_judged_in_small_letters_and_other_ids_as_written() {
        let judgments = parse_judgments("1,0A1B2C3D-0000-4000-8000-00000000FFFF,1\n1,AB-CD,1");
        let grades = &judgments.expect("judgments")["1"];
        assert_eq!(
            Vec::from_iter(grades.keys()),
            ["0a1b2c3d-0000-4000-8000-00000000ffff", "AB-CD"]
        );
    }

    #[test]
    fn question_keeps_its_line_breaks_and_signs() {
        assert_eq!(
            parse_questions("1,\"Hello\nthanks, bye\"").expect("CSV")["1"],
            "Hello\nthanks, bye"
        );
        assert_eq!(
            parse_questions("<top><num>1<title>price < 5 & new<desc>").expect("a topic")["1"],
            "price < 5 & new"
        );
    }

    #[test]
    fn wrong_lines_are_named() {
        let message = |error: Error| error.message().to_owned();
        assert!(
            message(parse_judgments("1 0 returns l").expect_err("a letter")).contains("line 1")
        );
        assert!(
            message(parse_judgments("qid,docid,how\n1,a,1").expect_err("no grade"))
                .contains("`score` or")
        );
        assert!(
            message(parse_questions("1,Hello, a refund").expect_err("a comma"))
                .contains("found 3 columns")
        );
        assert!(
            message(parse_judgments("q1 0 d1 1\n\nq1 0 d2 yes").expect_err("a word"))
                .contains("line 3")
        );
        assert!(
            message(parse_judgments("q1 Q0 d1 1 9.5 run").expect_err("a run"))
                .contains("four columns")
        );
        assert!(
            message(parse_questions("well then, what is lift").expect_err("no id"))
                .contains("line 1")
        );
        assert!(
            message(parse_questions("1\ta\n1\tb").expect_err("one id")).contains("two questions")
        );
    }
}
