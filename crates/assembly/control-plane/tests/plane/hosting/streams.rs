//! Stream requests that are refused before they reach a host. tests/lab/test_streams.py covers real streams.

use hosting_api::streams::StreamRequest;
use serde_json::json;

use super::hosts::{Api, deploy_ok};
use crate::fixture::TestServer;

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn stream_errors_name_their_cause_and_a_protocol_1_0_host_stays_connected() {
    let dir = tempfile::tempdir().unwrap();
    let server = TestServer::start(dir.path()).await;
    let (api, admin) = (Api::admin(&server).await, server.hosting_admin().await);
    let (_, _, host) = api.live_host("old").await;
    deploy_ok(&api, "services: {web: {image: 'web:1'}}").await;
    let open_error = async |service: &str, request| {
        let request: StreamRequest = serde_json::from_value(request).unwrap();
        let error = admin.open_stream("shop", service, &request).await.err().unwrap();
        (error.status().unwrap(), error.to_string())
    };
    let cases = [
        ("web", json!({ "type": "exec" }), 409, "upgrade this host"),
        ("web", json!({ "type": "tcp", "port": 80 }), 409, "upgrade this host"),
        ("web", json!({ "type": "tcp" }), 422, "port must be"),
        ("web", json!({ "type": "eof" }), 400, "the first message"),
        ("web", json!({ "type": "exec", "env": { "A=": "" } }), 422, "variable name"),
        ("web", json!({ "type": "exec", "command": ["x".repeat(200_000)] }), 413, "128 KiB"),
        ("web", json!({ "type": "exec", "replica": 9 }), 404, "no replica 9"),
        ("db", json!({ "type": "exec" }), 404, "no service shop/db"),
    ];
    for (service, request, status, text) in cases {
        let (actual, message) = open_error(service, request).await;
        assert!(actual == status && message.contains(text), "{actual}: {message}");
    }
    assert!(!host.task.is_finished());
    api.disconnect("old", host).await;
    assert_eq!(
        open_error("web", json!({ "type": "exec" })).await,
        (503, "host old is not connected".to_owned())
    );
    server.stop().await;
}
