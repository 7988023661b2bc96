//! Transfers against a scripted S3 server on loopback.

use std::sync::Mutex;

use axum::body::Body;
use axum::extract::Request;
use axum::response::{IntoResponse, Response};
use http::StatusCode;

use super::*;

/// The requests so far, each as `METHOD QUERY` with its range and whether it has a checksum.
type Log = Arc<Mutex<Vec<String>>>;

/// Starts a mock server. `respond` receives a request's log line and its number of earlier occurrences. The client's
/// own retries are disabled.
async fn serve(respond: fn(&str, usize) -> Response) -> (Object, Log) {
    let log = Log::default();
    let seen = log.clone();
    let handle = move |request: Request| async move {
        let (head, body) = request.into_parts();
        axum::body::to_bytes(body, usize::MAX).await.unwrap();
        let query = head.uri.query().unwrap_or_default().split(['&']).next().unwrap();
        let range = head.headers.get("range").map_or("", |it| it.to_str().unwrap());
        let checksum = if head.headers.contains_key("x-amz-checksum-sha256") { " checksum" } else { "" };
        let line = format!("{} {query}{range}{checksum}", head.method);
        let mut seen = seen.lock().unwrap();
        let earlier = seen.iter().filter(|it| **it == line).count();
        seen.push(line.clone());
        ([("etag", "\"1\""), ("last-modified", "Thu, 01 Jan 2026 00:00:00 GMT")], respond(&line, earlier))
    };
    let listener = tokio::net::TcpListener::bind("127.0.0.1:0").await.unwrap();
    let builder = AmazonS3Builder::new()
        .with_endpoint(format!("http://{}", listener.local_addr().unwrap()))
        .with_allow_http(true)
        .with_bucket_name("bucket")
        .with_access_key_id("id")
        .with_secret_access_key("secret")
        .with_retry(RetryConfig { max_retries: 0, ..RetryConfig::default() });
    tokio::spawn(axum::serve(listener, axum::Router::new().fallback(handle)).into_future());
    (Object::new(builder, "key").unwrap(), log)
}

fn accept() -> Response {
    "<Result><UploadId>u</UploadId><ETag>1</ETag></Result>".into_response()
}

async fn write_two_parts(object: &Object) {
    let file = tempfile::NamedTempFile::new().unwrap();
    file.as_file().set_len(MIN_PART_SIZE + 1).unwrap();
    object.write(file.path()).await.unwrap();
}

#[tokio::test]
async fn only_the_part_that_failed_is_sent_again() {
    let (object, log) = serve(|line, earlier| match (line, earlier) {
        ("PUT partNumber=2", 0) => StatusCode::SERVICE_UNAVAILABLE.into_response(),
        _ => accept(),
    })
    .await;
    write_two_parts(&object).await;
    let expected =
        ["POST uploads=", "PUT partNumber=1", "PUT partNumber=2", "PUT partNumber=2", "POST uploadId=u"];
    assert_eq!(*log.lock().unwrap(), expected);
}

#[tokio::test]
async fn missing_upload_at_completion_succeeds_only_if_object_exists() {
    fn respond(line: &str, size: u64) -> Response {
        match line {
            "POST uploadId=u" => {
                (StatusCode::NOT_FOUND, "<Error><Code>NoSuchUpload</Code></Error>").into_response()
            }
            "HEAD " => [("content-length", size.to_string())].into_response(),
            _ => accept(),
        }
    }
    write_two_parts(&serve(|line, _| respond(line, MIN_PART_SIZE + 1)).await.0).await;
    let file = tempfile::NamedTempFile::new().unwrap();
    file.as_file().set_len(MIN_PART_SIZE + 2).unwrap();
    let error =
        serve(|line, _| respond(line, MIN_PART_SIZE + 1)).await.0.write(file.path()).await.unwrap_err();
    assert!(error.to_string().contains("NoSuchUpload"), "{error}");
}

#[tokio::test]
async fn sends_checksums_once_object_lock_requires_them() {
    let (object, log) = serve(|line, _| match line.starts_with("PUT") && !line.ends_with("checksum") {
        true => {
            let error =
                "<Error><Code>InvalidRequest</Code><Message>Content-MD5 is required</Message></Error>";
            (StatusCode::BAD_REQUEST, error).into_response()
        }
        false => accept(),
    })
    .await;
    write_two_parts(&object).await;
    object.put(b"small".to_vec()).await.unwrap();
    let mut puts = log.lock().unwrap().clone();
    puts.retain(|line| line.starts_with("PUT"));
    assert_eq!(
        puts,
        ["PUT partNumber=1", "PUT partNumber=1 checksum", "PUT partNumber=2 checksum", "PUT  checksum"]
    );
}

#[tokio::test]
async fn interrupted_download_resumes() {
    static RECEIVED: tokio::sync::Notify = tokio::sync::Notify::const_new();
    let (object, log) = serve(|line, _| match line {
        "GET bytes=3-5" => {
            (StatusCode::PARTIAL_CONTENT, [("content-range", "bytes 3-5/6")], "def").into_response()
        }
        _ => {
            let broken = stream::once(RECEIVED.notified()).map(|()| Err(io::Error::other("broken")));
            let body = Body::from_stream(stream::iter([Ok("abc")]).chain(broken));
            ([("content-length", "6")], body).into_response()
        }
    })
    .await;
    let chunks = object.read(None).await.unwrap().inspect(|_| RECEIVED.notify_one());
    assert_eq!(chunks.try_collect::<Vec<_>>().await.unwrap().concat(), b"abcdef");
    assert_eq!(*log.lock().unwrap(), ["GET ", "GET bytes=3-5"]);
}

#[test]
fn no_upload_has_more_than_a_thousand_parts() {
    for size in [MIN_PART_SIZE + 1, 1000 * MIN_PART_SIZE, 1000 * MIN_PART_SIZE + 1, 4 << 40] {
        assert!(size.div_ceil(part_size(size)) <= 1000 && part_size(size) <= 5 << 30);
    }
}
