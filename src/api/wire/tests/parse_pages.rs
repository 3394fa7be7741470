use super::parse::check;
use super::{meter, query};
use crate::error::{Code, Result};
use crate::query::cursor::Cursor;
use crate::query::request::{AsOf, Paging};
use crate::types::{NamespaceId, WalSeq};
use crate::wire::query::body::QueryBody;

fn parse(body: &str) -> Result<QueryBody> {
    query::parse_query(body.as_bytes(), &meter())
}

/// Encodes a cursor for the query in `body`.
fn text_for(body: &str, cursor: &Cursor) -> String {
    let body = parse(body).expect("a first page");
    cursor.to_text(body.format.cursor_fingerprint.expect("pages are asked for"))
}

#[test]
fn query_with_cursor_or_as_of_parses_to_its_page_and_point() {
    let cursor = Cursor {
        namespace: NamespaceId(uuid::Uuid::from_u128(5)),
        seq: WalSeq(70),
        place: [1, 2, 3].into(),
    };
    for fields in [
        r#""rank_by":["year","asc"],"filters":["a","Eq",1]"#,
        r#""aggregate_by":{"n":["Count"]},"group_by":["year"]"#,
    ] {
        let first_page_body = format!(r#"{{{fields},"limit":3,"cursor":true}}"#);
        let request = parse(&first_page_body).expect("a first page").request;
        assert_eq!(request.subqueries[0].paging(), &Paging::First);
        assert_eq!(request.as_of, None);
        let text = text_for(&first_page_body, &cursor);
        // The limit and returned attributes may change between pages; the query may not.
        let next_page_body = format!(r#"{{{fields},"limit":5,"cursor":"{text}"}}"#);
        let body = parse(&next_page_body).expect("a next page");
        let expected_paging = Paging::After(cursor.place.clone());
        assert_eq!(body.request.subqueries[0].paging(), &expected_paging);
        assert_eq!(body.request.as_of, Some(cursor.as_of().into()));
        let changed_body = next_page_body.replace("year", "yeah");
        let error = parse(&changed_body).expect_err("another question");
        assert_eq!(error.code(), Code::CursorInvalid);
    }
    for unpaged_fields in ["", r#","cursor":false"#, r#","cursor":null,"as_of":null"#] {
        let body = parse(&format!(
            r#"{{"rank_by":["id","asc"],"limit":3{unpaged_fields}}}"#
        ));
        let body = body.expect("no page");
        assert_eq!(body.request.subqueries[0].paging(), &Paging::Off);
        assert_eq!(
            (body.request.as_of, body.format.cursor_fingerprint),
            (None, None)
        );
    }
    let body = parse(r#"{"rank_by":["id","asc"],"limit":3,"as_of":{"seq":12}}"#);
    let as_of = AsOf {
        seq: WalSeq(12),
        namespace: None,
    };
    assert_eq!(body.expect("valid").request.as_of, Some(as_of.into()));
    let multi_query = r#"{"queries":[{"rank_by":["id","asc"],"limit":3}],"as_of":{"seq":12}}"#;
    assert_eq!(
        parse(multi_query).expect("valid").request.as_of,
        Some(as_of.into())
    );
}

#[test]
fn malformed_cursor_or_as_of_is_refused_with_status_and_message() {
    let first_page_body = r#"{"rank_by":["id","asc"],"limit":3,"cursor":true}"#;
    let cursor = Cursor {
        namespace: NamespaceId(uuid::Uuid::from_u128(5)),
        seq: WalSeq(70),
        place: [1].into(),
    };
    let body_with =
        |extra_fields: &str| format!(r#"{{"rank_by":["id","asc"],"limit":3,{extra_fields}}}"#);
    let conflicting_body = format!(
        r#""cursor":"{}","as_of":{{"seq":1}}"#,
        text_for(first_page_body, &cursor)
    );
    for (extra_fields, status, message_fragment) in [
        (r#""cursor":7"#, 422, "cursor"),
        (r#""cursor":{}"#, 422, "cursor"),
        (r#""cursor":"""#, 400, "`next_cursor`"),
        (r#""cursor":"AAAA""#, 400, "`next_cursor`"),
        (r#""as_of":7"#, 422, "as_of"),
        (r#""as_of":{}"#, 422, "missing field `seq`"),
        (r#""as_of":{"seq":-1}"#, 422, "as_of.seq"),
        (r#""as_of":{"seq":1,"seqs":2}"#, 400, "`seqs`"),
        (r#""as_of":{"timestamp":"noon"}"#, 400, "expected a time"),
        (r#""as_of":{"snapshot":"a","seq":1}"#, 400, "only one of"),
        (conflicting_body.as_str(), 400, "as_of"),
    ] {
        let body = body_with(extra_fields);
        check(&[(body.as_str(), status, message_fragment)], |body| {
            query::parse_query(body, &meter()).map(|_| ())
        });
    }
    let multi_query_cases = [
        (
            r#"{"queries":[{"rank_by":["id","asc"],"limit":3}],"cursor":true}"#,
            400,
            "not expected with `queries`",
        ),
        (
            r#"{"queries":[{"rank_by":["id","asc"],"limit":3,"cursor":true}]}"#,
            400,
            "not expected with `queries`",
        ),
        (
            r#"{"queries":[{"rank_by":["id","asc"],"limit":3,"as_of":{"seq":1}}]}"#,
            400,
            "belongs next to",
        ),
    ];
    check(&multi_query_cases, |body| {
        query::parse_query(body, &meter()).map(|_| ())
    });
}
