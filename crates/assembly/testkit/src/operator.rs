//! A JSON API client that opens one connection per call.

use std::net::SocketAddr;
use std::time::Duration;

use serde_json::{Value, json};

use crate::DEADLINE;
use crate::raw::Connection;

/// A logged-in API session.
#[derive(Debug, Clone)]
pub struct Operator {
    console: SocketAddr,
    authorization: String,
    /// The longest wait for an answer.
    pub timeout: Duration,
}

impl Operator {
    /// The session's bearer token.
    pub fn token(&self) -> &str {
        self.authorization.trim_start_matches("Bearer ")
    }

    pub async fn log_in(console: SocketAddr, user: &str, password: &str) -> Self {
        let login = json!({ "username": user, "password": password, "want_token": true });
        let anonymous = Self { console, authorization: String::new(), timeout: DEADLINE };
        let session = anonymous.call_ok("POST", "/session", login).await;
        Self { authorization: format!("Bearer {}", session["token"].as_str().unwrap()), ..anonymous }
    }

    /// Calls the API and returns the status and JSON body.
    pub async fn call(&self, method: &str, path: &str, body: Value) -> (u16, Value) {
        let (status, _, json) = self.call_with_etag(method, path, None, body).await;
        (status, json)
    }

    /// Like `call`, but sends `version` as `If-Match` and also returns the response's ETag.
    pub async fn call_with_etag(
        &self,
        method: &str,
        path: &str,
        version: Option<&str>,
        body: Value,
    ) -> (u16, String, Value) {
        let mut headers = vec![("authorization", self.authorization.as_str())];
        if let Some(version) = version {
            headers.push(("if-match", version));
        }
        let body = if body.is_null() { Vec::new() } else { body.to_string().into_bytes() };
        if !body.is_empty() {
            headers.push(("content-type", "application/json"));
        }
        let mut connection = Connection::to(self.console).await;
        connection.read_timeout = self.timeout;
        let response = connection.request(&format!("{method} /api/v1{path}"), &headers, &body).await;
        let etag = response.headers.get("etag").cloned().unwrap_or_default();
        (response.status, etag, serde_json::from_slice(&response.body).unwrap_or(Value::Null))
    }

    /// Calls the API and returns the JSON body.
    ///
    /// # Panics
    /// If the status is not 2xx.
    pub async fn call_ok(&self, method: &str, path: &str, body: Value) -> Value {
        let (status, json) = self.call(method, path, body).await;
        assert!((200..300).contains(&status), "{method} {path}: {status} {json}");
        json
    }

    /// Polls `path` until `predicate` holds, and returns the body.
    pub async fn poll_until(
        &self,
        description: &str,
        path: &str,
        predicate: impl Fn(&Value) -> bool,
    ) -> Value {
        let (mut last, started_at) = (Value::Null, tokio::time::Instant::now());
        let poll = async {
            loop {
                let (status, json) = self.call("GET", path, Value::Null).await;
                if status == 200 && predicate(&json) {
                    return json;
                }
                last = json;
                crate::deadline::pause(started_at).await;
            }
        };
        match tokio::time::timeout(DEADLINE, poll).await {
            Ok(json) => json,
            Err(_) => panic!("waited {DEADLINE:?} for {description}; {path} is {last}"),
        }
    }
}
