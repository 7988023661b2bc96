//! Checks of a target's settings, against an S3 server in memory.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex};

use axum::http::{Method, StatusCode, Uri};
use hosting_api::volumes::SetBackupTarget;
use hosting_model::wal::Piece;

use super::change::{self, ChangeRefusal, Expected};
use super::probe;
use crate::volumes::target::object;

const FILE: &str = "shop/data/20260302T091407Z-bak_1.base.zst.age";

/// The bucket `backups`.
#[derive(Default)]
struct Bucket {
    objects: BTreeMap<String, String>,
    /// A method, or `LIST`.
    denied: &'static str,
    lists_nothing: bool,
    changes_content: bool,
}

impl Bucket {
    fn respond(&mut self, method: &Method, uri: &Uri, body: String) -> Result<String, StatusCode> {
        let key = uri.path().strip_prefix("/backups").ok_or(StatusCode::NOT_FOUND)?.trim_start_matches('/');
        let action = if key.is_empty() { "LIST" } else { method.as_str() };
        if action == self.denied {
            return Err(StatusCode::FORBIDDEN);
        }
        match action {
            "LIST" => return Ok(self.list(uri.query().unwrap())),
            "PUT" if self.changes_content => self.objects.insert(key.to_owned(), body.to_uppercase()),
            "PUT" => self.objects.insert(key.to_owned(), body),
            "DELETE" => self.objects.remove(key),
            _ => return self.objects.get(key).cloned().ok_or(StatusCode::NOT_FOUND),
        };
        Ok(String::new())
    }

    fn list(&self, query: &str) -> String {
        let query: BTreeMap<String, String> =
            url::form_urlencoded::parse(query.as_bytes()).into_owned().collect();
        let prefix = query.get("prefix").map_or("", String::as_str);
        let mut items = String::new();
        for key in self.objects.keys().filter(|key| key.starts_with(prefix) && !self.lists_nothing) {
            items += &format!(
                "<Contents><Key>{key}</Key><Size>1</Size><LastModified>2026-01-01T00:00:00Z</LastModified></Contents>"
            );
        }
        format!("<ListBucketResult>{items}</ListBucketResult>")
    }
}

struct Server {
    url: String,
    bucket: Arc<Mutex<Bucket>>,
}

impl Server {
    async fn start(bucket: Bucket) -> Self {
        let bucket = Arc::new(Mutex::new(bucket));
        let shared = bucket.clone();
        let handle = move |method: Method, uri: Uri, body: String| async move {
            let response = shared.lock().unwrap().respond(&method, &uri, body);
            ([("etag", "\"1\""), ("last-modified", "Thu, 01 Jan 2026 00:00:00 GMT")], response)
        };
        let listener = tokio::net::TcpListener::bind("127.0.0.1:0").await.unwrap();
        let url = format!("http://{}", listener.local_addr().unwrap());
        tokio::spawn(axum::serve(listener, axum::Router::new().fallback(handle)).into_future());
        Self { url, bucket }
    }

    fn target(&self, endpoint_path: &str, location: &str) -> SetBackupTarget {
        SetBackupTarget {
            location: location.to_owned(),
            endpoint: Some(format!("{}{endpoint_path}", self.url)),
            region: Some("us-east-1".to_owned()),
            access_key_id: "id".to_owned(),
            secret_access_key: "secret".to_owned(),
            ca_pem: None,
            offsite: None,
        }
    }

    fn is_empty(&self) -> bool {
        self.bucket.lock().unwrap().objects.is_empty()
    }
}

async fn put(target: SetBackupTarget, key: &str) {
    object(&target, key).unwrap().put(b"x".to_vec()).await.unwrap();
}

#[tokio::test]
async fn a_target_must_write_read_list_and_delete() {
    let working = Server::start(Bucket::default()).await;
    for location in ["s3://backups", "s3://backups/a/b"] {
        probe::run(&working.target("", location)).await.unwrap();
    }
    assert!(working.is_empty());

    let denying = |denied| Bucket { denied, ..Bucket::default() };
    for (bucket, expected) in [
        (denying("PUT"), "cannot write"),
        (denying("GET"), "cannot read"),
        (denying("LIST"), "cannot list"),
        (denying("DELETE"), "cannot delete"),
        (Bucket { lists_nothing: true, ..Bucket::default() }, "missing from the bucket's listing"),
        (Bucket { changes_content: true, ..Bucket::default() }, "came back changed"),
    ] {
        let can_delete = bucket.denied != "DELETE";
        let server = Server::start(bucket).await;
        let error = probe::run(&server.target("", "s3://backups/muster")).await.unwrap_err().to_string();
        assert!(error.contains(expected), "{error}");
        assert_eq!(server.is_empty(), can_delete, "{error}");
    }
}

#[tokio::test]
async fn an_endpoint_that_names_its_bucket_is_refused() {
    let server = Server::start(Bucket::default()).await;
    for path in ["/backups", "/backups/", "/backups/muster"] {
        let error = probe::run(&server.target(path, "s3://backups/muster")).await.unwrap_err().to_string();
        assert!(error.ends_with("remove the bucket's name, backups, from the endpoint"), "{error}");
    }
    assert!(server.is_empty());
}

#[tokio::test]
async fn correcting_an_endpoint_names_the_location_of_the_earlier_backups() {
    let server = Server::start(Bucket::default()).await;
    put(server.target("/backups", "s3://backups/muster"), FILE).await;
    let expected = [Expected { backup: "bak_1".to_owned(), has_file: true, log_bytes: 0 }];
    let location = "s3://backups/backups/muster";
    let refused = change::check(server.target("", "s3://backups/muster"), &expected).await;
    assert_eq!(refused, Err(ChangeRefusal::Nested { location: location.to_owned() }));
    assert_eq!(change::check(server.target("", location), &expected).await, Ok(()));
}

#[tokio::test]
async fn a_new_endpoint_needs_each_file_and_its_whole_log() {
    let server = Server::start(Bucket::default()).await;
    let target = || server.target("", "s3://backups/muster");
    let expected = [Expected { backup: "bak_1".to_owned(), has_file: true, log_bytes: 9 }];
    let piece = |start, end| format!("muster.log/bak_1/{}", Piece { start, end, at: None });
    for key in [FILE.to_owned(), piece(5, 9), piece(0, 5)] {
        let refused = change::check(target(), &expected).await;
        assert_eq!(refused, Err(ChangeRefusal::Hides { backup: "bak_1".to_owned() }), "without {key}");
        put(target(), &key).await;
    }
    assert_eq!(change::check(target(), &expected).await, Ok(()));
}
