//! Every GET route of the OpenAPI document answers a browser, which asks for compression, with a complete body.

use std::collections::BTreeSet;
use std::io::Read as _;

use reqwest::{Client, Response};
use serde_json::{Value, json};
use testkit::git::{Repository, TOKEN};

use crate::access::scopes::{Teams, compose};
use crate::fixture::uid;
use crate::fleet::configs::{GOOD, file};

const SHOP: &str =
    "services: {web: {image: 'web:1', expose: [80], volumes: ['data:/data']}}\nvolumes: {data: {}}";

/// Routes whose body is a problem here. They need a real peer, TLS or a WebSocket.
const PROBLEMS: [&str; 15] = [
    "/agents/{uid}/output",
    "/agents/{uid}/samples/{id}",
    "/agents/{uid}/samples/{id}/otlp",
    "/backups/{id}/download",
    "/backups/{id}/files",
    "/ca.pem",
    "/file-restores/{id}",
    "/host-upgrades/{id}",
    "/moves/{id}",
    "/project-backups/{id}",
    "/restore-tests/{id}",
    "/restores/{id}",
    "/services/{project}/{service}/stream",
    "/sign-in/sso/callback",
    "/sign-in/sso/start",
];

struct Browser {
    client: Client,
    base: String,
    cookie: String,
}

impl Browser {
    async fn sign_in(teams: &Teams) -> Self {
        let client = Client::builder().redirect(reqwest::redirect::Policy::none()).timeout(testkit::DEADLINE);
        let (client, base) = (client.build().unwrap(), format!("{}/api/v1", teams.server.url()));
        let login = json!({ "username": "admin", "password": teams.server.first_start.admin_password });
        let response = client.post(format!("{base}/session")).json(&login).send().await.unwrap();
        let cookie = response.headers()["set-cookie"].to_str().unwrap().split(';').next().unwrap().to_owned();
        Self { client, base, cookie }
    }

    async fn get(&self, path: &str) -> Response {
        let request = self
            .client
            .get(format!("{}{path}", self.base))
            .header("cookie", &self.cookie)
            .header("accept", "text/html,application/xhtml+xml,application/xml;q=0.9,*/*;q=0.8")
            .header("accept-encoding", "gzip, deflate, br, zstd")
            .header("sec-fetch-site", "same-origin");
        request.send().await.unwrap_or_else(|error| panic!("{path}: {error:?}"))
    }

    /// Returns the status, and the body read to its end and decompressed.
    async fn read(&self, path: &str) -> (u16, String) {
        let response = self.get(path).await;
        let (status, headers) = (response.status().as_u16(), response.headers().clone());
        let bytes = response.bytes().await.unwrap_or_else(|error| panic!("{path}: {error:?}"));
        let mut text = String::new();
        match headers.get("content-encoding") {
            Some(_) => flate2::read::GzDecoder::new(&bytes[..]).read_to_string(&mut text).unwrap(),
            None => (&bytes[..]).read_to_string(&mut text).unwrap(),
        };
        if headers.get("content-type").is_some_and(|kind| kind == "application/json") {
            serde_json::from_str::<Value>(&text).unwrap_or_else(|error| panic!("{path}: {error}"));
        }
        (status, text)
    }
}

/// Creates objects of each kind. Returns the IDs that are not `1`, by the start of their routes.
async fn create_objects(teams: &Teams, repository: &Repository) -> Vec<(&'static str, String)> {
    let admin = &teams.admin;
    let post =
        async |path: &str, body| admin.call_ok("POST", path, body).await["id"].as_str().unwrap().to_owned();
    teams.ant.deploy(SHOP).await;
    let source = json!({ "settings": { "url": repository.url, "poll_seconds": 0 }, "token": TOKEN });
    for (method, path, body) in [
        ("POST", "/configs", json!({ "name": "a", "files": file(GOOD) })),
        ("POST", "/configs/a/revisions", json!({ "files": file(&format!("# 2\n{GOOD}")) })),
        ("POST", "/assignments", json!({ "config": "a", "selector": "" })),
        ("PUT", &format!("/agents/{}/config", uid(1)), json!({ "config": "a" })),
        ("PUT", "/connections/a", json!({ "own_logs": { "endpoint": "https://logs.test/v1/logs" } })),
        ("PUT", "/packages/a/versions/1?type=addon", json!("content")),
        ("PUT", "/config-secrets/a", json!({ "content": "c2VjcmV0LXZhbHVl" })),
        ("PUT", "/projects/ant-shop/secrets/a", json!({ "content": "c2VjcmV0LXZhbHVl" })),
        ("PATCH", "/projects/ant-shop/variables", json!({ "variables": { "A": "1" } })),
        ("POST", "/domains", json!({ "name": "a", "project": "ant-shop", "service": "web", "https": false })),
        ("POST", "/users", json!({ "name": "a", "role": "viewer" })),
        ("POST", "/api-tokens", json!({ "label": "=1+1", "role": "viewer" })),
        (
            "POST",
            "/webhooks",
            json!({ "name": "a", "url": "http://127.0.0.1:1/", "events": ["token.revoked"] }),
        ),
        ("POST", "/alert-silences", json!({ "project": "ant*", "duration_seconds": 60 })),
        ("PUT", "/sources/a", source),
    ] {
        admin.call_ok(method, path, body).await;
    }
    let changed = compose(&SHOP.replace("web:1", "web:2"));
    vec![
        ("/restarts/", post("/restarts", json!({ "agents": [uid(1).to_string()] })).await),
        ("/tasks/", post("/projects/ant-shop/services/web/runs", json!({ "command": ["a"] })).await),
        ("/backups/", post("/backups", json!({ "project": "ant-shop", "volume": "data" })).await),
        ("/projects/", post("/projects/ant-shop/rehearsals", changed).await),
    ]
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn every_get_route_sends_a_browser_its_whole_body() {
    let (teams, repository) = (Teams::start().await, Repository::serve().await);
    let ids = create_objects(&teams, &repository).await;
    let browser = Browser::sign_in(&teams).await;
    let (document, agent) = (json!(control_plane::openapi_document()), uid(1).to_string());
    let mut problems = BTreeSet::new();
    let mut details = String::new();
    for (route, _) in
        document["paths"].as_object().unwrap().iter().filter(|(_, item)| item["get"].is_object())
    {
        let route = route.strip_prefix("/api/v1").unwrap();
        let id = ids.iter().find(|(start, _)| route.starts_with(start)).map_or("1", |(_, id)| id);
        let values = [
            ("{id}", id),
            ("{name}", "a"),
            ("{number}", "1"),
            ("{uid}", &agent),
            ("{host}", "ant-host"),
            ("{project}", "ant-shop"),
            ("{service}", "web"),
        ];
        let path = values.iter().fold(route.to_owned(), |path, (name, value)| path.replace(name, value));
        if route == "/events" {
            // It has no end, and must not wait in the compressor.
            assert!(browser.get(&path).await.chunk().await.unwrap().is_some());
            continue;
        }
        let (status, text) = browser.read(&path).await;
        assert_ne!(status, 500, "{path}: {text}");
        if status >= 400 {
            problems.insert(route);
            details += &format!("{path}: {text}\n");
        }
    }
    assert_eq!(problems, PROBLEMS.into(), "create the object that the route needs:\n{details}");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_browser_downloads_the_whole_audit_log() {
    let teams = Teams::start().await;
    let browser = Browser::sign_in(&teams).await;
    let (_, csv) = browser.read("/audit/export?format=csv&action=user.create").await;
    let rows: Vec<_> = csv.split_terminator("\r\n").collect();
    assert_eq!(rows[0], "\u{feff}id,at,actor_kind,actor,address,action,object,before,after");
    assert!(rows.last().unwrap().contains(",user.create,user/zebra-user,,\"{\"\""), "{csv}");
    let (_, lines) = browser.read("/audit/export?action=user.create").await;
    let entries: Vec<Value> = lines.lines().map(|line| serde_json::from_str(line).unwrap()).collect();
    let total = teams.admin.call_ok("GET", "/audit?action=user.create", Value::Null).await["total"].clone();
    assert_eq!(json!([entries.len(), rows.len() - 1]), json!([total, total]));
}
