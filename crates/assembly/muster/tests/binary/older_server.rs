//! The CLI against servers of other versions, which a stub plays.

use std::io::{BufRead, BufReader, Write};
use std::net::TcpListener;

use crate::process::Sandbox;

const EMPTY_LIST: &str = r#"{"items":[]}"#;

/// Answers every request with an empty list, and returns its URL.
fn serve(version: Option<&str>) -> String {
    let listener = TcpListener::bind("127.0.0.1:0").unwrap();
    let url = format!("http://{}", listener.local_addr().unwrap());
    let header = version.map(|version| format!("muster-version: {version}\r\n")).unwrap_or_default();
    let response = format!(
        "HTTP/1.1 200 OK\r\n{header}content-type: application/json\r\ncontent-length: {}\r\n\
         connection: close\r\n\r\n{EMPTY_LIST}",
        EMPTY_LIST.len()
    );
    std::thread::spawn(move || {
        for mut stream in listener.incoming().flatten() {
            BufReader::new(&stream).lines().map_while(Result::ok).find(String::is_empty);
            stream.write_all(response.as_bytes()).unwrap();
        }
    });
    url
}

#[test]
fn a_cli_that_is_newer_than_its_server_says_so_once() {
    for (version, named) in [
        (None, Some("0.2.0 or earlier")),
        (Some("0.2.1"), Some("0.2.1")),
        (Some(env!("CARGO_PKG_VERSION")), None),
        (Some("99.0.0"), None),
    ] {
        // This command sends two requests.
        let args = ["registries", "list", "--url", &serve(version), "--token", "any"];
        let output = Sandbox::new().command(&args).output().unwrap();
        let stderr = String::from_utf8(output.stderr).unwrap();
        assert!(output.status.success(), "{stderr}");
        assert_eq!(stderr.lines().count(), usize::from(named.is_some()), "{stderr}");
        assert!(
            named.is_none_or(|named| stderr.contains(&format!("newer than the server ({named})"))),
            "{stderr}"
        );
    }
}
