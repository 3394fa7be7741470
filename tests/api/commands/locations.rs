//! The places that an import reads: web addresses, and folders with links.

use std::io::{Read, Write};
use std::net::TcpListener;

use serde_json::json;

use super::files::{folder, import, rows_of};

/// Answers one request with each response. Returns the address of a file there.
fn web_server(responses: Vec<String>) -> (String, std::thread::JoinHandle<()>) {
    let listener = TcpListener::bind("127.0.0.1:0").expect("a port");
    let address = format!(
        "http://{}/a.csv?token=hidden",
        listener.local_addr().expect("an address")
    );
    let server = std::thread::spawn(move || {
        for response in responses {
            let (mut socket, _) = listener.accept().expect("a request");
            assert!(socket.read(&mut [0; 4_096]).expect("read") > 0);
            write!(socket, "HTTP/1.1 {response}").expect("written");
        }
    });
    (address, server)
}

#[test]
fn downloaded_table_takes_part_in_the_choice_of_types() {
    let (address, server) = web_server(vec!["200 OK\r\n\r\nid,a\n2,x7\n".to_owned(); 2]);
    let dir = folder(&[("first.csv", b"id,a\n1,7")]);
    let (is_done, told) = import(dir.path(), &format!("first.csv {address}"));
    assert!(is_done, "{told}");
    let rows = json!([{"id": 1, "a": "7"}, {"id": 2, "a": "x7"}]);
    assert_eq!(rows_of(dir.path(), &["t"]), rows);
    server.join().expect("served");
}

#[cfg(unix)]
#[test]
fn each_file_of_a_folder_is_loaded_once_whatever_its_depth_and_links() {
    let deep_path = format!("d/p=a/{}1.csv", "deeper/".repeat(12));
    let dir = folder(&[
        (&deep_path, b"n\n1"),
        ("outside/2.csv", b"n\n2"),
        ("3.csv", b"n\n3"),
    ]);
    for (target, link) in [
        ("p=a", "d/latest"),
        ("..", "d/p=a/back"),
        ("..", "d/up"),
        ("../outside", "d/p=b"),
    ] {
        std::os::unix::fs::symlink(target, dir.path().join(link)).expect("a link");
    }
    let (is_done, told) = import(dir.path(), "d --number-rows");
    assert!(is_done, "{told}");
    let rows = rows_of(dir.path(), &["t"]);
    let values = rows.as_array().expect("rows").iter();
    let values: serde_json::Value = values.map(|row| json!([row["p"], row["n"]])).collect();
    assert_eq!(values, json!([["a", 1], ["b", 2]]), "{told}");
}

#[test]
fn command_reads_a_web_address_and_keeps_its_token_out_of_messages() {
    let table = "200 OK\r\nconnection: close\r\ncontent-length: 9\r\n\r\nid,a\n1,2\n";
    let responses = [
        table,
        table,
        table,
        "200 OK\r\ncontent-length: 99\r\n\r\nid,a\n3,4",
        "200 OK\r\ncontent-type: text/html\r\n\r\n<html>",
        "404 Not Found\r\n\r\n",
    ];
    let (address, server) = web_server(responses.map(str::to_owned).into());
    let dir = folder(&[]);
    assert!(import(dir.path(), &address).0);
    for cause in ["a.csv", "a web page", "404"] {
        let (is_done, told) = import(dir.path(), &address);
        assert!(
            !is_done && told.contains(cause) && !told.contains("hidden"),
            "{told}"
        );
    }
    assert_eq!(rows_of(dir.path(), &["t"]), json!([{"id": 1, "a": 2}]));
    server.join().expect("served");
}
