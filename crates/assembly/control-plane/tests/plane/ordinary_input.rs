//! Input as people paste or save it either works, or is refused at once with its cause.

use host_proto::message::Facts;
use serde_json::{Value, json};
use testkit::certificates::TestCa;
use testkit::raw::Connection;
use testkit::{HelloOptions, Machine};

use crate::fixture::{TestServer, simulate};
use crate::hosting::hosts::{Api, deploy_ok, start_host_with};

async fn accepted(api: &Api<'_>, method: &str, path: &str, body: Value) -> Value {
    let (status, answer) = api.call(method, path, Some(body)).await;
    assert!(status.is_success(), "{path}: {status} {answer}");
    answer
}

async fn refused(api: &Api<'_>, method: &str, path: &str, body: Value, cause: &str) -> Value {
    let (status, problem) = api.call(method, path, Some(body)).await;
    assert!(status.is_client_error() && problem.to_string().contains(cause), "{cause}: {status} {problem}");
    problem
}

/// With a byte order mark, indentation, trailing spaces and CRLF.
fn pasted(pem: &str) -> String {
    format!("\u{feff}{}", pem.replace('\n', " \r\n  "))
}

#[tokio::test]
async fn a_configuration_that_agents_would_misread_is_refused_with_the_cause() {
    simulate();
    let dir = tempfile::tempdir().unwrap();
    let server = TestServer::start(dir.path()).await;
    let api = Api::admin(&server).await;
    let aliases = format!("a: &a {}\nb: [{}]\n", "x".repeat(90_000), "*a,".repeat(12_000));
    for (name, body, cause) in [
        ("otel.yaml", aliases.as_str(), "more than 16 MiB of text after expanding aliases"),
        ("otel.yaml", "exporters:\n  debug:\u{a0}{}\n", "no-break space"),
        ("muster-variables.yml", "variables: {region: eu}", "name it muster-variables.yaml"),
        ("prod/muster-variables.yaml", "variables: {region: eu}", "name it muster-variables.yaml"),
        ("", "variables: {region: eu}", "name it muster-variables.yaml"),
    ] {
        let config = json!({"name": "otel", "files": [{"name": name, "body": body}]});
        refused(&api, "POST", "/configs", config, cause).await;
    }
}

#[tokio::test]
async fn an_invalid_json_body_names_the_key_and_not_the_value() {
    simulate();
    let dir = tempfile::tempdir().unwrap();
    let server = TestServer::start(dir.path()).await;
    let api = Api::admin(&server).await;
    let config = json!({"name": "otel", "files": [{"name": "a.yaml", "body": 7}]});
    let problem = refused(&api, "POST", "/configs", config, "files[0].body: expected a string").await;
    assert_eq!(problem["field"], "files[0].body");
    let change = json!({"http_port": "hunter2"});
    let cause = "http_port: expected a whole number from 0 to 65535";
    assert!(!refused(&api, "PATCH", "/ingress", change, cause).await.to_string().contains("hunter2"));

    let utf16: Vec<u8> = "\u{feff}{\"machine_id\": 1}".encode_utf16().flat_map(u16::to_le_bytes).collect();
    for (body, cause) in [
        (&br#"{"join_token": "t"}"#[..], "missing field `machine_id`"),
        (&br#"{"machine_id": 1}"#[..], "machine_id: expected a string"),
        // JSON is UTF-8 without a byte order mark (RFC 8259).
        (&utf16[..], "invalid JSON body: expected value at line 1 column 1"),
        ("\u{feff}{}".as_bytes(), "invalid JSON body: expected value at line 1 column 1"),
    ] {
        let mut connection = Connection::to(server.console).await;
        let headers = [("content-type", "application/json")];
        let answer = connection.request("POST /api/agent/v1/join", &headers, body).await.text();
        assert!(answer.contains(cause), "{answer}");
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn pasted_certificates_and_keys_are_accepted() {
    let dir = tempfile::tempdir().unwrap();
    let server = TestServer::start(dir.path()).await;
    let api = Api::admin(&server).await;
    let ca = TestCa::new("CA");
    let channel = |ca_pem: String| {
        let destination = json!({"url": "smtp://127.0.0.1:1", "from": "a@test.invalid", "to": ["b@test.invalid"], "ca_pem": ca_pem});
        json!({"name": "mail", "kind": "mail", "destination": destination})
    };
    let corrupt = "-----BEGIN CERTIFICATE-----\nQUJD\n-----END CERTIFICATE-----\n".to_owned();
    refused(&api, "POST", "/alert-channels", channel(corrupt), "expected CA certificates in PEM").await;
    accepted(&api, "POST", "/alert-channels", channel(pasted(&ca.pem()))).await;

    let change = json!({"acme_directory": "https://127.0.0.1:1/dir", "acme_ca_pem": pasted(&ca.pem())});
    assert_eq!(accepted(&api, "PATCH", "/ingress", change).await["settings"]["acme_ca_pem"], ca.pem());
    let (chain, key) = ca.issue_pem(&["shop.test"]);
    let upload = json!({"chain_pem": pasted(&chain), "key_pem": key.replace('\n', " ")});
    accepted(&api, "POST", "/ingress/certificates", upload).await;

    let profile = json!({"opamp": {"tls": {"ca_pem": pasted(&ca.pem())}}});
    let stored = accepted(&api, "PUT", "/connections/edge", profile).await;
    assert_eq!(stored["settings"]["opamp"]["tls"]["ca_pem"], ca.pem());
}

#[tokio::test]
async fn a_cloudflare_secret_is_a_token_or_a_file_that_has_one() {
    simulate();
    let dir = tempfile::tempdir().unwrap();
    let server = TestServer::start(dir.path()).await;
    let api = Api::admin(&server).await;
    let path = "/ingress/dns-provider";
    let with_secret = |secret: &str| {
        let provider =
            json!({"kind": "cloudflare", "zones": ["bücher.test"], "endpoint": "http://127.0.0.1:1"});
        json!({"provider": provider, "secret": secret})
    };
    for secret in ["# certbot\r\ndns_cloudflare_api_token = t0k-en\r\n", "\u{feff} t0k-en\n"] {
        let stored = accepted(&api, "PUT", path, with_secret(secret)).await;
        assert_eq!(stored["provider"]["zones"], json!(["xn--bcher-kva.test"]));
    }
    for secret in ["dns_cloudflare_email = a@b\ndns_cloudflare_api_key = 0123", "Bearer t0k-en"] {
        refused(&api, "PUT", path, with_secret(secret), "only the API token").await;
    }
}

#[tokio::test]
async fn an_international_domain_is_converted() {
    simulate();
    let dir = tempfile::tempdir().unwrap();
    let server = TestServer::start(dir.path()).await;
    let api = Api::admin(&server).await;
    let machine = Machine::named("one");
    let facts = Some(Facts { ingress: true, ..machine.facts() });
    let hello = HelloOptions { facts, ..HelloOptions::default() };
    let _host = start_host_with(&server, &api.join(&machine).await, &machine, hello).await;
    let domains = "{name: Bücher.test, https: false}";
    deploy_ok(&api, &format!("services: {{web: {{image: web, x-muster: {{domains: {domains}}}}}}}")).await;
    assert_eq!(api.call("GET", "/domains", None).await.1["items"][0]["name"], "xn--bcher-kva.test");
}
