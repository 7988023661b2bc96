//! A proxy between the agent and the engine socket that counts the agent's requests. Responses are forwarded without
//! parsing.

use std::{
    collections::BTreeMap,
    io,
    path::{Path, PathBuf},
    sync::{Arc, Mutex, PoisonError},
};

use tokio::{
    io::{AsyncReadExt, AsyncWriteExt},
    net::{UnixListener, UnixStream},
    task::JoinSet,
};

/// Request counts by method and path, without the API version and with `*` for names.
pub(super) type Calls = BTreeMap<String, u64>;

/// A running proxy. Stops on drop.
pub(super) struct Proxy {
    calls: Arc<Mutex<Calls>>,
    _serving: JoinSet<()>,
}

impl Proxy {
    /// Listens at `socket` in front of `engine`.
    pub(super) fn start(socket: &Path, engine: PathBuf) -> io::Result<Self> {
        let listener = UnixListener::bind(socket)?;
        let calls: Arc<Mutex<Calls>> = Arc::default();
        let mut serving = JoinSet::new();
        let counted = calls.clone();
        serving.spawn(async move {
            let mut connections = JoinSet::new();
            while let Ok((agent, _)) = listener.accept().await {
                let (engine, calls) = (engine.clone(), counted.clone());
                connections.spawn(async move { drop(forward(agent, &engine, &calls).await) });
                while connections.try_join_next().is_some() {}
            }
        });
        Ok(Self { calls, _serving: serving })
    }

    /// The requests counted so far.
    pub(super) fn calls(&self) -> Calls {
        self.calls.lock().unwrap_or_else(PoisonError::into_inner).clone()
    }
}

async fn forward(agent: UnixStream, engine: &Path, calls: &Mutex<Calls>) -> io::Result<()> {
    let engine = UnixStream::connect(engine).await?;
    let (mut agent_read, mut agent_write) = agent.into_split();
    let (mut engine_read, mut engine_write) = engine.into_split();
    let responses = async { tokio::io::copy(&mut engine_read, &mut agent_write).await.map(drop) };
    let upstream = async {
        let (mut bytes, mut requests) = (vec![0; 16 * 1024], RequestParser::default());
        loop {
            let count = agent_read.read(&mut bytes).await?;
            if count == 0 {
                return Ok(());
            }
            for call in requests.read(&bytes[..count]) {
                *calls.lock().unwrap_or_else(PoisonError::into_inner).entry(call).or_default() += 1;
            }
            engine_write.write_all(&bytes[..count]).await?;
        }
    };
    // When either direction ends, close both.
    tokio::select! {
        ended = responses => ended,
        ended = upstream => ended,
    }
}

/// Parses requests from a byte stream. Bodies have a Content-Length; the agent never uses chunked encoding.
#[derive(Debug, Default)]
struct RequestParser {
    head: Vec<u8>,
    /// Remaining bytes of the current body.
    body_remaining: usize,
}

impl RequestParser {
    fn read(&mut self, mut bytes: &[u8]) -> Vec<String> {
        let mut calls = Vec::new();
        while !bytes.is_empty() {
            let skipped = self.body_remaining.min(bytes.len());
            self.body_remaining -= skipped;
            bytes = &bytes[skipped..];
            let Some((first, rest)) = bytes.split_first() else { break };
            self.head.push(*first);
            bytes = rest;
            if self.head.ends_with(b"\r\n\r\n") {
                let head = String::from_utf8_lossy(&self.head).into_owned();
                self.body_remaining = content_length(&head);
                calls.push(normalize_route(head.lines().next().unwrap_or_default()));
                self.head.clear();
            }
        }
        calls
    }
}

fn content_length(head: &str) -> usize {
    let mut lengths = head.lines().filter_map(|line| {
        let (name, value) = line.split_once(':')?;
        name.eq_ignore_ascii_case("content-length").then(|| value.trim().parse().ok())?
    });
    lengths.next().unwrap_or(0)
}

/// `GET /v1.41/containers/abc/json?x HTTP/1.1` as `GET /containers/*/json`.
fn normalize_route(line: &str) -> String {
    let mut words = line.split(' ');
    let (method, path) = (words.next().unwrap_or_default(), words.next().unwrap_or_default());
    let path = path.split('?').next().unwrap_or_default();
    let parts: Vec<&str> =
        path.split('/').filter(|part| !part.is_empty() && !part.starts_with("v1.")).collect();
    let normalize = |(index, part): (usize, &&str)| {
        let is_collection = matches!(*part, "json" | "create" | "load" | "prune");
        if index == 1 && !is_collection { "*".to_owned() } else { (*part).to_owned() }
    };
    let path: Vec<String> = parts.iter().enumerate().map(normalize).collect();
    format!("{method} /{}", path.join("/"))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn requests_are_parsed_across_any_read_boundaries() {
        let stream = b"GET /v1.41/containers/json?all=true HTTP/1.1\r\nHost: x\r\n\r\n\
            POST /v1.41/containers/create?name=a HTTP/1.1\r\nContent-Length: 4\r\n\r\n\r\n\r\n\
            POST /containers/abc/start HTTP/1.1\r\n\r\nGET /_ping HTTP/1.1\r\n\r\n";
        let expected =
            ["GET /containers/json", "POST /containers/create", "POST /containers/*/start", "GET /_ping"];
        for piece in [1, 7, stream.len()] {
            let mut requests = RequestParser::default();
            let calls: Vec<String> = stream.chunks(piece).flat_map(|bytes| requests.read(bytes)).collect();
            assert_eq!(calls, expected, "in pieces of {piece}");
        }
    }
}
