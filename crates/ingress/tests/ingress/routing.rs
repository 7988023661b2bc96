//! Which backend a request reaches, what it looks like there, and how it is accounted.

use host_proto::desired::Domain;
use ingress::Options;

use crate::support::*;

#[tokio::test]
async fn routes_by_host_and_longest_path_prefix() {
    let it = Fixture::start(vec![
        route(plain("a.test", ""), &[&echo("web")]),
        route(plain("a.test", "/api"), &[&echo("api")]),
        route(Domain { strip_path: true, ..plain("a.test", "/api/v2") }, &[&echo("v2")]),
        route(plain("*.test", ""), &[&echo("any")]),
    ])
    .await;
    for (host, path, expected) in [
        ("A.Test.:80", "/", "<web GET />"),
        ("a.test", "/apis", "<web GET /apis>"),
        ("a.test", "/api?q=%20", "<api GET /api?q=%20>"),
        ("a.test", "/api/v2?q", "<v2 GET /?q>"),
        ("a.test", "/api/v2/x", "<v2 GET /x>"),
        ("b.test", "/", "<any GET />"),
        ("b.test", "http://a.test/x", r#""host": "a.test""#),
        ("c.b.test", "/", "404 Not Found"),
        ("a.test", "/api/%2E./admin", "400 Bad Request"),
        ("a.test:x@b", "/", "400 Bad Request"),
        ("a.test\r\nHost: b.test", "/", "400 Bad Request"),
    ] {
        has(&it.get(host, path, "").await, expected);
    }
}

#[tokio::test]
async fn http_redirects_to_https_except_for_challenges() {
    let mut it = Fixture::start(vec![route(secure("a.test"), &[])]).await;
    it.change(|config| config.ingress.acme_thumbprint = "print".to_owned()).await;
    has(&it.get("a.test", "/x?y", "X-Forwarded-Proto: https\r\n").await, "location: https://a.test/x?y\r\n");
    has(&it.get("a.test", "/.well-known/acme-challenge/t-1", "").await, "\r\n\r\nt-1.print");
    has(&it.get("a.test", "/.well-known/acme-challenge/%3Cb", "").await, "308 Permanent");
    has(&it.get("b.test", "/.well-known/acme-challenge/t-1", "").await, "404 Not Found");
}

#[tokio::test]
async fn forwarded_headers_come_only_from_the_proxy_and_trusted_proxies() {
    let mut it = Fixture::start(vec![route(plain("a.test", ""), &[&echo("web")])]).await;
    let names = [
        "X-Forwarded-For",
        "X_Forwarded_For",
        "X-Forwarded-Host",
        "X-Forwarded-Port",
        "Forwarded",
        "X-Real-IP",
        "Keep-Alive",
        "Hop",
    ];
    let forged = names.map(|name| format!("{name}: forged\r\n")).concat();
    let seen =
        it.get("a.test", "/", &format!("{forged}Connection: close, hop, host, x-forwarded-for\r\n")).await;
    assert!(!seen.contains("forged"), "{seen}");
    for header in
        [r#""x-forwarded-for": "127.0.0.1""#, r#""x-forwarded-proto": "http""#, r#""host": "a.test""#]
    {
        has(&seen, header);
    }
    it.change(|config| config.ingress.trusted_proxies = vec!["127.0.0.0/8".to_owned()]).await;
    let seen = it
        .get(
            "a.test",
            "/",
            "X-Forwarded-For: 192.0.2.1, 192.0.2.2, 127.0.0.9\r\nX-Forwarded-Proto: https\r\n",
        )
        .await;
    has(&seen, r#""x-forwarded-for": "192.0.2.2""#);
    has(&seen, r#""x-forwarded-proto": "https""#);
}

#[tokio::test]
async fn requests_are_counted_and_logged_across_reloads() {
    let folder = tempfile::tempdir().unwrap();
    let file = folder.path().join("access.log");
    let options = Options { access_log: Some(file.clone()), ..Options::default() };
    let mut it = Fixture::with(options, vec![route(plain("a.test", ""), &[&echo("web")])]).await;
    it.get("a.test", "/x?token=secret", "User-Agent: a\"b\r\n").await;
    it.change(|config| config.ingress.routes[0].upstreams.clear()).await;
    has(&it.get("a.test", "/", "").await, "503 Service Unavailable");
    let log = || std::fs::read_to_string(&file).unwrap_or_default();
    until(|| log().matches('\n').count() == 2).await;
    has(&log(), r#""client":"127.0.0.1","method":"GET","host":"a.test","path":"/x","status":200"#);
    has(&log(), r#""user_agent":"a\"b""#);
    has(&log(), r#""error":"the service has no running replica""#);
    let traffic = &it.proxy.status().traffic[0];
    assert_eq!((traffic.requests, traffic.client_errors, traffic.errors), (2, 0, 1));
}
