//! The console's assets and their security headers.

use reqwest::StatusCode;

use crate::fixture::TestServer;

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn pages_have_strict_csp_and_unknown_paths_serve_console() {
    let dir = tempfile::tempdir().unwrap();
    let server = TestServer::start(dir.path()).await;
    let client = reqwest::Client::new();
    for path in ["/", "/agents/some-agent?x=1"] {
        let response = client.get(server.url() + path).send().await.unwrap();
        assert_eq!(response.status(), StatusCode::OK);
        let header = |name: &str| response.headers()[name].to_str().unwrap().to_owned();
        assert_eq!(header("content-type"), "text/html; charset=utf-8");
        assert_eq!(header("x-content-type-options"), "nosniff");
        assert_eq!(header("x-frame-options"), "DENY");
        assert_eq!(header("referrer-policy"), "no-referrer");
        let policy = header("content-security-policy");
        assert!(policy.contains("default-src 'none'") && policy.contains("script-src 'self'"), "{policy}");
        assert!(!policy.contains("unsafe"), "{policy}");
        if let Some(tag) = response.headers().get("etag") {
            let again = client.get(server.url() + path).header("if-none-match", tag).send().await.unwrap();
            assert_eq!(again.status(), StatusCode::NOT_MODIFIED);
        }
    }
    assert_eq!(
        client.get(server.url() + "/assets/gone.js").send().await.unwrap().status(),
        StatusCode::NOT_FOUND
    );
    assert_eq!(
        client.post(server.url() + "/").send().await.unwrap().status(),
        StatusCode::METHOD_NOT_ALLOWED
    );
    assert_eq!(
        client.get(server.url() + "/..%2f..%2fetc/passwd").send().await.unwrap().headers()["content-type"],
        "text/html; charset=utf-8"
    );
    server.stop().await;
}
