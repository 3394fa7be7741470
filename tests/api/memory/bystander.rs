//! Requests that ask a capped server for unbounded memory or time, while another namespace is searched.
//!
//! With `ELACSYM_TEST_PROMPT=1`, for idle cores, each search must take less than a second, the inputs have their full size, and
//! endless queries are ended by `server.request_timeout` instead of by their client.
#![allow(clippy::disallowed_methods, reason = "measures a real process")]

use std::io::BufReader;
use std::net::TcpStream;
use std::thread;
use std::time::{Duration, Instant};

use serde_json::{Map, Value, json};

use super::capped::{PEAK_KIB_MAX, Server, answer};
use super::grpc::{self, Zeros};

const PAUSE: Duration = Duration::from_millis(100);
const MIB: usize = 1 << 20;
const REQUEST_TIMEOUT: &str = "ELACSYM_SERVER__REQUEST_TIMEOUT";

fn is_prompt() -> bool {
    std::env::var_os("ELACSYM_TEST_PROMPT").is_some()
}

/// A server with two threads for computing, and a namespace whose searches need one.
struct Scene {
    server: Server,
}

/// A tenant on the free tier, with an `admin` key.
struct Tenant<'a> {
    server: &'a Server,
    name: &'a str,
    header: String,
}

impl Tenant<'_> {
    /// Sends a request. `route` is a method and a path, with `*` for the namespace.
    fn open(&self, route: &str, body: &Value) -> BufReader<TcpStream> {
        let (route, body) = (route.replace('*', self.name), body.to_string());
        (self.server).send(&route, &self.header, body.len(), body.as_bytes())
    }

    fn expect(&self, route: &str, body: &Value, status: u16, says: &str) {
        let (found, text) = answer(&mut self.open(route, body));
        let name = self.name;
        assert!(
            found == status && text.contains(says),
            "{name}: {route}: {found} {text:.1000}"
        );
    }

    fn write(&self, body: Value) {
        self.prepare("POST /v2/namespaces/*", &body);
    }

    /// Sends a request that may be repeated, since an unoptimized build can miss a short timeout.
    fn prepare(&self, route: &str, body: &Value) {
        let mut answers = (0..10).map(|_| answer(&mut self.open(route, body)));
        let last = answers.find(|(status, _)| *status != 503);
        assert!(matches!(last, Some((200, _))), "{route}: {last:?}");
    }
}

const QUERY: &str = "POST /v2/namespaces/*/query";
const SYNONYMS: &str = "PUT /v1/namespaces/*/config/synonyms";

impl Scene {
    fn new() -> Self {
        Self::with_settings(&[])
    }

    fn with_settings(settings: &[(&str, &str)]) -> Self {
        // A demoted tenant would never finish on a machine without an idle core.
        let fairness = if is_prompt() { "true" } else { "false" };
        let defaults = [
            ("ELACSYM_COMPUTE__THREADS", "2"),
            ("ELACSYM_COMPUTE__FAIRNESS", fairness),
            (REQUEST_TIMEOUT, "300s"),
        ];
        let server = Server::with_settings(&[&defaults, settings].concat());
        let rows =
            json!({"upsert_rows": [{"id": 1, "t": "calm"}], "schema": {"t": text(json!(true))}});
        server.ok("/v2/namespaces/bystander", rows);
        Self { server }
    }

    fn tenant<'a>(&'a self, name: &'a str) -> Tenant<'a> {
        let header = self.server.tenant(name, "admin");
        // A fast machine would reach the rate, and the higher tiers allow more rows.
        let quotas =
            json!({"max_requests_per_second": null, "max_results_per_query": null}).to_string();
        let route = format!("PUT /v1/admin/namespaces/{name}/quotas");
        let mut request = self
            .server
            .send(&route, "", quotas.len(), quotas.as_bytes());
        assert_eq!(answer(&mut request).0, 200);
        Tenant {
            server: &self.server,
            name,
            header,
        }
    }

    /// Searches the other namespace, and returns the time. A new `number` keeps the result cache from answering.
    fn search(&self, number: u64) -> Duration {
        let began = Instant::now();
        let query = json!({"search": "calm", "filters": ["id", "NotEq", 2 + number], "limit": 1});
        let found = self.server.ok("/v2/namespaces/bystander/query", query);
        assert_eq!(found["rows"][0]["id"], 1);
        began.elapsed()
    }

    /// Searches the other namespace until `is_done`, then checks the slowest search and the memory.
    fn search_until(&self, what: &str, mut is_done: impl FnMut() -> bool) {
        let (began, first_number) = (Instant::now(), self.cpu_ms() << 20);
        let mut slowest = Duration::ZERO;
        for number in first_number.. {
            slowest = slowest.max(self.search(number));
            if is_done() {
                break;
            }
            thread::sleep(PAUSE);
        }
        let peak_kib = self.server.peak_kib();
        println!(
            "{what}: {:.2?}, slowest search {slowest:.2?}, peak {} MiB",
            began.elapsed(),
            peak_kib >> 10
        );
        let limit = Duration::from_secs(if is_prompt() { 1 } else { 30 });
        assert!(slowest < limit, "{what}: a search took {slowest:?}");
        assert!(peak_kib < PEAK_KIB_MAX, "{what}: {peak_kib} KiB");
    }

    fn search_beside(&self, what: &str, load: impl FnOnce() + Send) {
        thread::scope(|scope| {
            let load = scope.spawn(load);
            self.search_until(what, || load.is_finished());
        });
    }

    /// The server's CPU time so far, which the load of the machine does not stretch.
    fn cpu_ms(&self) -> u64 {
        let path = format!("/proc/{}/stat", self.server.process.id());
        let stat = std::fs::read_to_string(path).expect("the server runs");
        let user_and_system = stat.split(' ').skip(13).take(2);
        user_and_system
            .map(|ticks| 10 * ticks.parse::<u64>().expect("ticks"))
            .sum()
    }

    /// Whether none of the server's threads runs or waits for a core.
    fn is_idle(&self) -> bool {
        let tasks = std::fs::read_dir(format!("/proc/{}/task", self.server.process.id()));
        let mut tasks = tasks.expect("the server runs").flatten();
        !tasks.any(|task| {
            let stat = std::fs::read_to_string(task.path().join("stat"));
            stat.is_ok_and(|stat| stat.contains(") R "))
        })
    }

    /// Sends a query that would take minutes twice, which takes both threads. Its work must end with its request.
    fn expect_cancellation(&self, tenant: &Tenant<'_>, query: &Value) {
        let cpu_before_ms = self.cpu_ms();
        let mut requests = [(); 2].map(|()| tenant.open(QUERY, query));
        if is_prompt() {
            self.search_beside(tenant.name, || {
                for request in &mut requests {
                    let (status, text) = answer(request);
                    assert!(
                        status == 503 && text.contains("timed out"),
                        "{status} {text:.1000}"
                    );
                }
            });
        } else {
            // Until both jobs have surely begun.
            while self.cpu_ms() < cpu_before_ms + 700 && requests.iter().all(is_unanswered) {
                thread::sleep(PAUSE);
            }
            self.search_until(tenant.name, || true);
            for request in &mut requests {
                assert!(
                    is_unanswered(request),
                    "{}: {:.500?}",
                    tenant.name,
                    answer(request)
                );
            }
        }
        drop(requests);
        let cpu_at_end_ms = self.cpu_ms();
        while !self.is_idle() {
            let cpu_ms = self.cpu_ms() - cpu_at_end_ms;
            assert!(cpu_ms < 1_500, "{}: it goes on computing", tenant.name);
            thread::sleep(PAUSE);
        }
    }
}

fn is_unanswered(request: &BufReader<TcpStream>) -> bool {
    let socket = request.get_ref();
    socket.set_nonblocking(true).expect("a mode");
    let is_silent = socket.peek(&mut [0]).is_err();
    socket.set_nonblocking(false).expect("a mode");
    is_silent
}

fn text(full_text_search: Value) -> Value {
    json!({"type": "string", "full_text_search": full_text_search})
}

/// A write of `count` text attributes that are each analyzed in another way.
fn different_texts(count: usize) -> Value {
    let attribute = |at: usize| (format!("t{at}"), text(json!({"max_token_length": 20 + at})));
    let schema: Map<String, Value> = (0..count).map(attribute).collect();
    json!({"upsert_rows": [{"id": 1, "t0": "b"}], "schema": schema})
}

/// So many different short words.
fn words(range: std::ops::Range<usize>) -> Vec<String> {
    let letter = |number: usize| char::from(b'a' + (number % 26) as u8);
    let word = |number| String::from_iter([1, 26, 676, 17_576].map(|unit| letter(number / unit)));
    range.map(word).collect()
}

#[test]
fn grpc_message_is_charged_for_the_json_that_it_becomes() {
    let scene = Scene::new();
    let tenant = scene.tenant("t");
    let in_filter = |n_bytes| {
        let comparison = Zeros::vector_value(n_bytes)
            .within(3)
            .after(b"\x0a\x02id\x10\x01");
        comparison.within(grpc::COMPARISON).within(4).within(2)
    };
    let in_document = |value: Zeros| {
        value
            .within(2)
            .after(b"\x0a\x01a")
            .within(3)
            .after(b"\x0a\x02\x08\x01")
    };
    let in_patch = Zeros::vector_value(60 * MIB)
        .within(2)
        .after(b"\x0a\x01a")
        .within(2);
    let in_list = Zeros::vector_value(60 * MIB)
        .within(1)
        .within(grpc::LIST_VALUE);
    let in_load = Zeros::vector_value(if is_prompt() { 60 * MIB } else { MIB });
    let load_option = Zeros::new(20 * MIB)
        .within(2)
        .after(b"\x0a\x06schema")
        .within(5);
    let too_large = (grpc::RESOURCE_EXHAUSTED, "too large");
    for (what, method, message, (status, says)) in [
        (
            "150 MiB in a filter",
            "SearchService/Query",
            in_filter(150 * MIB),
            too_large,
        ),
        (
            "60 MiB in a filter",
            "SearchService/Query",
            in_filter(60 * MIB),
            too_large,
        ),
        (
            "weights",
            "SearchService/Query",
            Zeros::new(60 * MIB).within(4).within(4),
            too_large,
        ),
        (
            "a patch",
            "SearchService/Write",
            in_patch.within(grpc::PATCH_BY_FILTER),
            too_large,
        ),
        (
            "a list in a document",
            "SearchService/Write",
            in_document(in_list).within(2),
            (3, ""),
        ),
        (
            "a document of a load",
            "SearchService/BulkLoad",
            in_document(in_load).within(3),
            (3, ""),
        ),
        (
            "an option of a load",
            "SearchService/BulkLoad",
            load_option.within(2),
            too_large,
        ),
        (
            "a name",
            "AdminService/Branch",
            Zeros::new(60 * MIB).within(2),
            too_large,
        ),
    ] {
        scene.search_beside(what, || {
            let message = message.after(b"\x0a\x01t");
            let (found, text) =
                grpc::call(&scene.server.grpc_address, method, &tenant.header, &message);
            assert!(
                found == status && text.contains(says),
                "{what}: {found} {text}"
            );
        });
    }
}

#[test]
fn synonyms_take_bounded_memory_and_time() {
    let scene = Scene::new();
    let search = |text: &str| json!({"search": text, "limit": 1});
    let lists = (0..1_300).map(|list| words(100 * list..100 * (list + 1)));
    let lists = json!({"synonyms": Vec::from_iter(lists)});
    let tenant = scene.tenant("schema-first");
    scene.search_beside(tenant.name, || {
        tenant.write(different_texts(200));
        tenant.expect(SYNONYMS, &lists, 400, "200 different settings");
    });
    if is_prompt() {
        let tenant = scene.tenant("rules-first");
        scene.search_beside(tenant.name, || {
            tenant.write(different_texts(1));
            tenant.expect(SYNONYMS, &lists, 200, "");
            tenant.write(different_texts(200));
            tenant.expect(QUERY, &search("aaaa"), 200, "searched without synonyms");
        });
    }
    let tenant = scene.tenant("repeats");
    tenant.write(different_texts(4));
    let rules = json!({"synonyms": vec![["a", "b"].repeat(50); 2_000]});
    tenant.expect(SYNONYMS, &rules, 200, "");
    let cpu_before_ms = scene.cpu_ms();
    scene.search_beside(tenant.name, || {
        thread::scope(|scope| {
            for _ in 0..2 {
                scope.spawn(|| tenant.expect(QUERY, &search("a"), 200, r#""id":1"#));
            }
        });
    });
    assert!(scene.cpu_ms() < cpu_before_ms + 5_000);
}

#[test]
fn endless_query_leaves_a_thread_to_others_and_ends_with_its_request() {
    let scene = Scene::with_settings(is_prompt().then_some((REQUEST_TIMEOUT, "3s")).as_slice());
    let late = scene.tenant("late-interaction");
    let schema = json!({"v": {"type": "[][1]f32", "ann": {"late_interaction": false}}});
    for id in 0..if is_prompt() { 10 } else { 5 } {
        let row = json!({"id": id, "v": vec![[1]; 200_000]});
        late.write(
            json!({"upsert_rows": [row], "schema": schema, "distance_metric": "dot_product"}),
        );
    }
    let nearest = json!(["v", "kNN", vec![[1]; 1_024]]);
    let query = json!({"rank_by": nearest, "filters": ["id", "Gte", 0], "limit": 1});
    scene.expect_cancellation(&late, &query);
    // In a segment these vectors compress to almost nothing.
    late.prepare("POST /v1/namespaces/*/flush", &json!({}));
    scene.expect_cancellation(&late, &query);

    let edits = json!({"max_edit_distance": [{"min_query_chars": 6, "distance": 1}]});
    let fuzzy = |word: String| json!(["t", "Fuzzy", word.repeat(250), edits]);
    let fuzzy_filters = Vec::from_iter(words(1..65).into_iter().map(fuzzy));
    let word_filters = words(0..2_000)
        .into_iter()
        .map(|word| json!(["t", "ContainsAnyToken", word]));
    let many_terms = json!(["t", "BM25", format!("a {}", words(0..1_600).join(" "))]);
    let highlight = |at| {
        (
            format!("h{at}"),
            json!(["Highlight", "t", {"fragment_by": "word"}]),
        )
    };
    let highlights: Map<String, Value> = (0..256).map(highlight).collect();
    for (name, mut query) in [
        ("fuzzy", json!({"filters": ["Or", fuzzy_filters]})),
        (
            "words",
            json!({"filters": ["Or", Vec::from_iter(word_filters)]}),
        ),
        (
            "phrase",
            json!({"filters": ["t", "ContainsTokenSequence", "a ".repeat(4_000) + "b"]}),
        ),
        (
            "highlights",
            json!({"rank_by": many_terms, "compute_attributes": highlights}),
        ),
    ] {
        let tenant = scene.tenant(name);
        let schema = json!({"t": {"type": "string", "full_text_search": true, "fuzzy": true}});
        tenant.write(
            json!({"upsert_rows": [{"id": 1, "t": format!("b {}", "a ".repeat(200_000))}], "schema": schema}),
        );
        // The tail looks up any number of words in its index, but a segment reads its texts for so many.
        if name == "words" {
            tenant.prepare("POST /v1/namespaces/*/flush", &json!({}));
        }
        // The first search indexes the text, which is bounded and serves later ones.
        tenant.prepare(QUERY, &json!({"rank_by": ["t", "BM25", "a"], "limit": 1}));
        query["limit"] = json!(1);
        scene.expect_cancellation(&tenant, &query);
    }

    // A segment that is small enough to be scanned on the event loop, if the filter were cheap.
    let tenant = scene.tenant("dictionary");
    let row = |(id, word): (usize, &String)| json!({"id": id, "t": format!("{word}{}", "z".repeat(4_000))});
    let rows = Vec::from_iter(words(0..12).iter().enumerate().map(row));
    let schema = json!({"t": {"type": "string", "filterable": true, "fuzzy": true}});
    tenant.write(json!({"upsert_rows": rows, "schema": schema}));
    tenant.prepare("POST /v1/namespaces/*/flush", &json!({}));
    let query = json!({"filters": ["Or", fuzzy_filters], "limit": 1});
    scene.expect_cancellation(&tenant, &query);
}

#[test]
fn query_that_multiplies_its_input_is_refused() {
    let scene = Scene::new();
    let tenant = scene.tenant("t");
    let schema = json!({"t": {"type": "string", "full_text_search": true, "regex": true}});
    tenant.write(json!({"upsert_rows": [{"id": 1, "t": "a", "n": 1}], "schema": schema}));
    let clause = |at: usize| json!(["t", "BM25", words(at..at + 1_600).join(" ")]);
    let clauses = Vec::from_iter((0..21).map(clause));
    let tokens = |count| {
        json!([
            "Or",
            vec![json!(["t", "ContainsAnyToken", "a ".repeat(4_000)]); count]
        ])
    };
    let by_tokens = json!({"filters": tokens(20), "limit": 1});
    let patterns = vec![json!(["t", "Regex", "a"]); 64];
    let facets = words(0..32);
    let signs = Vec::from_iter((1..100).map(|length| "?".repeat(length))).join(" ");
    for (query, status, says) in [
        (
            json!({"rank_by": ["Sum", clauses], "limit": 1}),
            400,
            "terms in the texts of one query",
        ),
        (
            json!({"filters": tokens(300), "limit": 1}),
            400,
            "text for token operators",
        ),
        (
            json!({"queries": vec![by_tokens; 16]}),
            400,
            "token filters of one request",
        ),
        (
            json!({"filters": tokens(50), "facets": facets, "limit": 1}),
            400,
            "fewer facets",
        ),
        (
            json!({"filters": ["Or", patterns], "facets": facets, "limit": 1}),
            400,
            "fewer facets",
        ),
        (
            json!({"aggregate_by": {"c".repeat(2_000): ["Count"]}, "group_by": ["n"], "limit": 1}),
            400,
            "labels of at most",
        ),
        (
            json!({"search": {"query": "a", "fields": vec!["t"; 2_000]}, "limit": 1}),
            400,
            "name each attribute once",
        ),
        (
            json!({"search": {"query": signs, "fields": vec!["t"; 1_000]}, "limit": 1}),
            200,
            "the end of the text was ignored",
        ),
    ] {
        scene.search_beside(says, || tenant.expect(QUERY, &query, status, says));
    }
}

#[test]
fn query_that_multiplies_its_result_is_refused() {
    let scene = Scene::with_settings(&[
        ("ELACSYM_SERVER__MAX_BODY_SIZE", "32MiB"),
        // Above the limit of highlights, or the allowance of a step would refuse the highlights first.
        ("ELACSYM_SERVER__MAX_INFLIGHT_BODY_SIZE", "192MiB"),
    ]);
    let tenant = scene.tenant("t");
    let schema = json!({"t": text(json!(true)), "v": {"type": "[1536]f32", "ann": true}});
    tenant.write(json!({"schema": schema, "distance_metric": "dot_product"}));
    let expect_refusal = |route: &str, query: Value, status: u16, says: &str| {
        scene.search_beside(says, || tenant.expect(route, &query, status, says));
    };
    let row =
        |id| json!({"id": id, "t": format!("a {}", "b".repeat(3 * MIB)), "v": "A".repeat(8_192)});
    tenant.write(json!({"upsert_rows": Vec::from_iter((0..6).map(row))}));
    let whole = json!({"rank_by": ["id", "asc"], "limit": 6, "include_attributes": ["t"]});
    expect_refusal(
        QUERY,
        json!({"queries": vec![&whole; 16]}),
        413,
        "besides the largest",
    );
    // These take seconds of an unoptimized build to reach their limits.
    if is_prompt() {
        expect_refusal(
            QUERY,
            json!({"queries": vec![&whole; 12]}),
            413,
            "smaller than the request",
        );
        let highlight = |at| {
            (
                format!("h{at}"),
                json!(["Highlight", "t", {"fragment_by": "none"}]),
            )
        };
        let highlights: Map<String, Value> = (0..256).map(highlight).collect();
        let query =
            json!({"rank_by": ["t", "BM25", "a"], "limit": 6, "compute_attributes": highlights});
        expect_refusal(QUERY, query, 413, "highlights are too large");
        for id in 0..6 {
            let row = json!({"id": id, "flags": vec![true; MIB], "v": "A".repeat(8_192)});
            let schema = json!({"flags": {"type": "[]bool", "filterable": false}});
            tenant.write(json!({"upsert_rows": [row], "schema": schema}));
        }
        let query = json!({"rank_by": ["id", "asc"], "limit": 6, "include_attributes": ["flags"]});
        expect_refusal(QUERY, query, 413, "lists of the result are too long");
    }
    let row = |id| json!({"id": id, "v": "A".repeat(8_192)});
    for first_id in (0..500).step_by(100) {
        tenant.write(json!({"upsert_rows": Vec::from_iter((first_id..first_id + 100).map(row))}));
    }
    let recall = json!({"num": 500, "top_k": 100, "include_ground_truth": true});
    expect_refusal(
        "POST /v1/namespaces/*/_debug/recall",
        recall,
        400,
        "include_ground_truth",
    );
}
