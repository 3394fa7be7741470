//! The analysis that an import chooses, `elacsym evaluate`, and `elacsym alias`.

use serde_json::{Value, json};

use super::files::folder;
use super::{done, run};
use crate::models::mock::{KEY, Provider};

fn lines(rows: impl IntoIterator<Item = Value>) -> String {
    rows.into_iter().map(|row| format!("{row}\n")).collect()
}

fn ids(output: &str) -> Vec<Value> {
    output
        .lines()
        .map(|line| serde_json::from_str::<Value>(line).expect("JSON")["id"].take())
        .collect()
}

#[test]
fn import_chooses_the_language_of_each_attribute_says_so_and_keeps_every_word_searchable() {
    let hash = "909d8ed4a1b2c3d4e5f60718293a4b5c6d7e8f90";
    let rows = [
        (
            "To be or not to be, that is the question which the prince asks while he walks through the castle.".to_owned(),
            "Die Krankenversicherung bezahlt die Behandlung, wenn der Arzt sie für notwendig hält und der Antrag vorliegt.",
            "Эти книги были написаны много лет назад, но их до сих пор читают в школах по всей стране.",
        ),
        (
            format!("The IT department has reverted the commit {hash} because the servers were failing every night."),
            "Der Urlaubsantrag muss spätestens zwei Wochen vorher bei der Personalabteilung eingereicht werden.",
            "Вчера вечером мы долго гуляли по городу и разговаривали о том, что будем делать летом.",
        ),
    ];
    let rows = (1..)
        .zip(rows)
        .map(|(id, (en, de, ru))| json!({"id": id, "en": en, "de": de, "ru": ru}));
    let dir = folder(&[("a.ndjson", lines(rows).as_bytes())]);
    let output = run(dir.path(), &["import", "-n", "t", "a.ndjson"]);
    let notes = String::from_utf8_lossy(&output.stderr).to_lowercase();
    let stats: Value =
        serde_json::from_str(&done(dir.path(), &["ns", "stats", "t"])).expect("JSON");
    for (attribute, language) in [("en", "english"), ("de", "german"), ("ru", "russian")] {
        assert_eq!(
            stats["schema"][attribute]["full_text_search"]["language"], language,
            "{notes}"
        );
        assert!(notes.contains(language), "{notes}");
    }
    for (text, id) in [
        ("IT", 2),
        ("to be or not to be", 1),
        (hash, 2),
        ("Versicherung", 1),
        ("Urlaub", 2),
        ("книгами", 1),
    ] {
        assert_eq!(
            ids(&done(dir.path(), &["query", "t", text])).first(),
            Some(&json!(id)),
            "{text}"
        );
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn evaluate_judges_the_files_of_chunks_under_every_form_of_setting() {
    let provider = Provider::start().await;
    let chunks = [(1, "a.md"), (2, "a.md"), (3, "b.md")];
    let chunks = chunks.map(|(id, file)| {
        let text = if file == "a.md" { "wing lift" } else { "wing" };
        json!({"id": id, "text": text, "file": file})
    });
    let config = format!(
        "[[models]]\nname = \"ranker\"\napi = \"cohere\"\nurl = \"{}/v2\"\napi_key = \"{KEY}\"\n",
        provider.url
    );
    let dir = folder(&[
        ("chunks.ndjson", lines(chunks).as_bytes()),
        ("topics.txt", b"<top>\n<num> 1\n<title> wing lift\n</top>\n"),
        ("files.qrels", b"1 0 b.md 1\n"),
        ("config/elacsym.toml", config.as_bytes()),
    ]);
    let dir = dir.path();
    let schema = r#"{"text": {"type": "string", "full_text_search": true}}"#;
    done(
        dir,
        &["import", "-n", "t", "chunks.ndjson", "--schema", schema],
    );

    let words = json!(["text", "BM25", "$question"]);
    let plain = json!({"rank_by": words, "limit": 10});
    let with_text = json!({"rank_by": words, "limit": 10, "include_attributes": ["text"]});
    let model = json!({"model": "ranker", "attribute": "text", "query": "$question"});
    for setting in [
        json!({"rank_by": words}),
        json!({"rank_by": words, "include_attributes": true}),
        json!({"rank_by": words, "exclude_attributes": ["text"]}),
        json!({"rank_by": words, "include_attributes": ["text"], "rerank_by": model}),
        json!({"queries": [plain, with_text], "rerank_by": ["RRF"]}),
        json!({"queries": [with_text, with_text], "rerank_by": model}),
        json!({"queries": [plain, plain], "include_attributes": ["text"], "rerank_by": model}),
    ] {
        let setting = setting.to_string();
        let evaluate = ["evaluate", "t", "topics.txt", "files.qrels", "--json"];
        let options = ["--document", "file", "--setting", &setting];
        let report = done(dir, &[&evaluate[..], &options].concat());
        let report: Value = serde_json::from_str(&report).expect("JSON");
        // The judged file is the second file, and the third chunk.
        assert_eq!(report["settings"][0]["mrr"], 0.5, "{setting}: {report}");
    }
}

#[test]
fn evaluate_compares_settings_and_namespaces_and_names_what_is_wrong() {
    let corpus = [
        ("a", "wing lift", "the drag of a body in a stream of air"),
        ("b", "drag", "the lift of a wing at low speed"),
    ];
    let corpus = corpus.map(|(id, title, text)| json!({"_id": id, "title": title, "text": text, "file": format!("{id}.md")}));
    let dir = folder(&[
        ("set/corpus.jsonl", lines(corpus).as_bytes()),
        ("set/queries.jsonl", b"{\"_id\": \"1\", \"text\": \"lift\"}\n{\"_id\": \"2\", \"text\": \"speed?\"}\n{\"_id\": \"3\", \"text\": \"x\"}\n"),
        ("set/qrels/test.tsv", b"query-id\tcorpus-id\tscore\n1\ta\t1\n2\tb\t2\n"),
        ("topics.txt", b"\xef\xbb\xbf<top>\r\n<num> Number: 001\r\n<title> speed\r\n</top>\r\n"),
        ("files.qrels", b"1 0 b.md 1\n"),
        ("other.qrels", b"q1 0 b 1\n"),
        ("schema.json", br#"{"title": {"type": "string", "full_text_search": true}, "text": {"type": "string", "full_text_search": true}}"#),
    ]);
    let dir = dir.path();
    done(
        dir,
        &[
            "import",
            "-n",
            "t",
            "set/corpus.jsonl",
            "--schema",
            "schema.json",
        ],
    );
    let settings = [
        "--setting",
        r#"titles={"search": {"fields": ["title"]}}"#,
        "--setting",
        r#"texts={"rank_by": ["text", "BM25", "$question"]}"#,
    ];
    let table = done(dir, &[&["evaluate", "t", "set"], &settings[..]].concat());
    let words = table.split_whitespace().collect::<Vec<_>>().join(" ");
    let expected = "2 questions setting nDCG@10 recall@100 MRR@10 better worse titles 0.5000 0.5000 0.5000 texts 0.5000 0.5000 0.5000 1 1 \
                    Lost most from `titles` to `texts`: 1.00 -> 0.00 1: lift";
    assert_eq!(words, expected);

    done(dir, &["ns", "branch", "t", "draft"]);
    let arguments = [
        "evaluate",
        "t",
        "topics.txt",
        "files.qrels",
        "--document",
        "file",
        "--compare",
        "draft",
        "--json",
    ];
    let report: Value = serde_json::from_str(&done(dir, &arguments)).expect("JSON");
    let results = report["settings"]
        .as_array()
        .expect("a list")
        .iter()
        .map(|run| json!([run["name"], run["questions"]["1"]["ndcg"]]));
    assert_eq!(
        Value::from_iter(results),
        json!([["t", 1.0], ["draft", 1.0]])
    );

    for (arguments, is_success, part) in [
        (&["topics.txt", "files.qrels"][..], true, "--document"),
        (&["topics.txt", "other.qrels"], false, "found `q1` and `1`"),
        (
            &["set/qrels/test.tsv", "topics.txt"],
            false,
            "`set/qrels/test.tsv`: line 1",
        ),
        (&["missing.jsonl"], false, "`missing.jsonl`"),
        (
            &["set", "--setting", r#"{"rank_by": ["id", "asc"]}"#],
            false,
            "$question",
        ),
        (&["set", "--semantic", "1"], false, "embed"),
    ] {
        let output = run(dir, &[&["evaluate", "t"], arguments].concat());
        let message = String::from_utf8_lossy(&output.stderr);
        assert!(
            output.status.success() == is_success && message.contains(part),
            "{arguments:?}: {message}"
        );
    }
}

#[test]
fn alias_is_set_listed_switched_and_deleted_and_a_query_can_add_a_namespace() {
    let dir = folder(&[
        ("1.csv", b"id,doc\n1,a\n3,a\n"),
        ("2.csv", b"id,doc\n2,b\n"),
    ]);
    let dir = dir.path();
    for name in ["1", "2"] {
        done(dir, &["import", "-n", name, &format!("{name}.csv")]);
    }
    done(
        dir,
        &["alias", "set", "live", "1", "--set", "auth.refresh_ms=100"],
    );
    assert_eq!(
        ids(&done(
            dir,
            &["query", "live", "--also", "2", "--one-per", "doc"]
        )),
        [1, 2]
    );
    assert!(
        !run(dir, &["alias", "set", "live", "2", "--if-namespace", "2"])
            .status
            .success()
    );
    assert_eq!(
        done(dir, &["alias", "set", "live", "2"]),
        "`live` stands for `2`, and stood for `1`\n"
    );
    assert_eq!(done(dir, &["alias", "list"]), "live\t2\n");
    assert_eq!(ids(&done(dir, &["query", "live"])), [2]);
    done(dir, &["alias", "delete", "live"]);
    assert_eq!(done(dir, &["alias", "list"]), "");
}
