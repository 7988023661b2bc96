//! Finds the port of a program that opens its own socket.

use super::{Line, Sources, literals};
use crate::Stop;
use crate::repo::Repo;

/// Calls that open a server's socket in Go and Rust, and the settings that they are given.
const LISTEN_WORDS: &[&str] =
    &["listenandserve", ".listen(", ".run(", ".start(", "bind(", "socketaddr", "addr:", "addr :=", "addr ="];
const LOOPBACKS: &[&str] = &["127.0.0.1", "127, 0, 0, 1", "localhost"];
const ANY_ADDRESSES: &[&str] = &["0.0.0.0", "0, 0, 0, 0", "[::]", "unspecified", "\":"];
/// Lines with these are about another server.
const OTHER_SERVERS: &[&str] =
    &["smtp", "mail", "redis", "db", "database", "postgres", "mysql", "metrics", "pprof", "grpc"];
const USUAL_PORT: u16 = 8080;

/// The port that the program listens on when `PORT` is set to that same port.
pub(crate) fn port(repo: &Repo<'_>, sources: &Sources) -> Result<u16, Stop> {
    let own_lines = || sources.lines().filter(|line| !line.has_any(OTHER_SERVERS));
    let listens: Vec<Line<'_>> = own_lines().filter(|line| line.has_any(LISTEN_WORDS)).collect();
    if let Some(line) = listens.iter().find(|line| line.has_any(LOOPBACKS) && !line.has_any(&["env", "flag"]))
        && !own_lines().any(|line| line.has_any(ANY_ADDRESSES) || names_host_variable(line))
    {
        return Err(Stop::Loopback { file: repo.path(line.path), address: "127.0.0.1".to_owned() });
    }
    if own_lines().any(|line| literals(line.text).contains(&"PORT")) {
        return Ok(USUAL_PORT);
    }
    let fixed = listens.iter().filter(|line| !line.has_any(LOOPBACKS)).find_map(|line| last_port(line.text));
    let settings = || own_lines().filter(|line| names_port(*line)).find_map(|line| last_port(line.text));
    Ok(fixed.or_else(settings).unwrap_or(USUAL_PORT))
}

fn names_host_variable(line: Line<'_>) -> bool {
    literals(line.text).iter().any(|literal| ["HOST", "ADDR", "LISTEN_ADDR", "BIND"].contains(literal))
}

fn names_port(line: Line<'_>) -> bool {
    line.text.split(|c: char| !c.is_ascii_alphabetic()).any(|word| word.eq_ignore_ascii_case("port"))
}

/// The last number that can be an HTTP server's port.
pub(crate) fn last_port(text: &str) -> Option<u16> {
    let mut numbers = text.rsplit(|c: char| !c.is_ascii_alphanumeric()).filter_map(|word| word.parse().ok());
    numbers.find(|port| *port == 80 || *port >= 1024)
}
