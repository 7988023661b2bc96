//! Access rules and the DNS provider, from the API to simulated ingress hosts.

use host_proto::ToServer;
use host_proto::desired::HttpRoute;
use host_proto::message::IngressStatus;
use serde_json::{Value, json};

use super::{IngressHost, NAME, assert_refused, until_response_contains, web};
use crate::fixture::{PASSWORD, TestServer, simulate};
use crate::hosting::hosts::{Api, deploy_ok};

async fn set_rules(api: &Api<'_>, target: &str, change: Value) -> Value {
    let (status, body) = api.call("PATCH", &format!("/domain-rules/{target}"), Some(change)).await;
    assert!(status.is_success(), "{body}");
    body
}

async fn wait_for_route(host: &IngressHost, name: &str, condition: impl Fn(&HttpRoute) -> bool) -> HttpRoute {
    host.state(|it| it.ingress?.routes.into_iter().find(|it| it.domain.to_string() == name && condition(it)))
        .await
}

#[tokio::test]
async fn rules_outlast_deployments_and_cover_longer_paths() {
    simulate();
    let dir = tempfile::tempdir().unwrap();
    let server = TestServer::start(dir.path()).await;
    let api = Api::admin(&server).await;
    let host = IngressHost::join(&server, &api, "h1").await;
    let status = IngressStatus { access_rules: true, ..IngressStatus::default() };
    host.outbox.send(ToServer::IngressStatus(status)).unwrap();
    let early = set_rules(&api, NAME, json!({"users": [{"name": "ann", "password": "open sesame"}]})).await;
    assert!(early["warnings"][0].as_str().unwrap().contains("no domain has this name"), "{early}");
    deploy_ok(&api, &web(1, NAME)).await;
    let hash = wait_for_route(&host, NAME, |_| true).await.rules[0].users["ann"].clone();
    assert!(hash.expose().starts_with("pbkdf2-sha256$600000$"));

    set_rules(&api, NAME, json!({"allow": ["::ffff:192.0.2.9/120"], "users": [{"name": "ann"}]})).await;
    set_rules(&api, "shop.test?path=/api", json!({"headers": {"X-Api": "1"}})).await;
    set_rules(&api, "shop.test?path=/hooks", json!({"inherit": false})).await;
    let next = web(2, "[shop.test, shop.test/new, other.test]");
    let files = json!({"files": [{"name": "compose.yaml", "text": next}]});
    let (_, plan) = api.call("POST", "/projects/shop/plan", Some(files)).await;
    assert!(plan["destructive"].to_string().contains("other.test serves the service to anyone"), "{plan}");
    deploy_ok(&api, &next).await;
    let rules = wait_for_route(&host, "shop.test/new", |_| true).await.rules;
    let summary: Vec<_> = rules
        .iter()
        .map(|it| (it.path.as_str(), it.allow.concat(), it.users.get("ann"), it.headers.len()))
        .collect();
    let range = || "192.0.2.0/24".to_owned();
    assert_eq!(
        summary,
        [
            ("", range(), Some(&hash), 0),
            ("/api", range(), Some(&hash), 1),
            ("/hooks", String::new(), None, 0)
        ]
    );
    for path in ["/domain-rules", "/audit"] {
        let output = api.call("GET", path, None).await.1.to_string();
        assert!(
            output.contains("ann") && !output.contains("sesame") && !output.contains("pbkdf2"),
            "{output}"
        );
    }
    assert!(api.call("DELETE", "/domain-rules/shop.test", None).await.0.is_success());
    wait_for_route(&host, NAME, |it| it.rules.len() == 2 && it.rules[0].users.is_empty()).await;
    server.stop().await;
}

#[tokio::test]
async fn a_port_that_a_password_closes_is_named_by_the_rules_and_by_plans() {
    simulate();
    let dir = tempfile::tempdir().unwrap();
    let server = TestServer::start(dir.path()).await;
    let api = Api::admin(&server).await;
    let host = IngressHost::join(&server, &api, "h1").await;
    let status = IngressStatus { access_rules: true, ..IngressStatus::default() };
    host.outbox.send(ToServer::IngressStatus(status)).unwrap();
    let compose = |port| format!("services: {{web: {{image: 'web:1', ports: ['{port}']}}}}");
    deploy_ok(&api, &compose("8080:80")).await;
    let domain = json!({"name": NAME, "project": "shop", "service": "web"});
    let rules = json!({"users": [{"name": "ann", "password": "open sesame"}]});
    api.call("POST", "/domain-rules", Some(json!({"domain": domain, "rules": rules}))).await;
    let warning = "which would bypass the access rules of shop.test";
    until_response_contains(&api, "/domain-rules", warning).await;
    for (port, is_bypass) in [("8081:80", true), ("127.0.0.1:8080:80", false), ("8080:22", false)] {
        let files = json!({"files": [{"name": "compose.yaml", "text": compose(port)}]});
        let (_, plan) = api.call("POST", "/projects/shop/plan", Some(files)).await;
        assert_eq!(plan["warnings"].to_string().contains(warning), is_bypass, "{plan}");
    }
    server.stop().await;
}

#[tokio::test]
async fn an_older_host_gets_no_backends_for_a_name_with_rules_and_is_named() {
    simulate();
    let dir = tempfile::tempdir().unwrap();
    let server = TestServer::start(dir.path()).await;
    let api = Api::admin(&server).await;
    let host = IngressHost::join(&server, &api, "h1").await;
    deploy_ok(&api, &web(1, "[{name: '*.a.test', https: false}, shop.test, shop.test/api]")).await;
    let closed = json!({"allow": ["192.0.2.1"]});
    set_rules(&api, "admin.a.test", closed.clone()).await;
    set_rules(&api, "shop.test?path=/api", closed.clone()).await;
    wait_for_route(&host, NAME, |it| !it.rules.is_empty()).await;
    for (name, backends) in [("admin.a.test", 0), (NAME, 0), ("shop.test/api", 0), ("*.a.test", 1)] {
        let sent = json!(wait_for_route(&host, name, |it| it.upstreams.len() == 1).await);
        assert_eq!(sent["upstreams"].as_array().unwrap().len(), backends, "{name}");
    }
    host.outbox.send(ToServer::IngressStatus(IngressStatus::default())).unwrap();
    for path in ["/domains", "/domain-rules"] {
        until_response_contains(&api, path, "the ingress on h1 is too old for access rules").await;
    }
    assert_refused(api.call("PATCH", "/domain-rules/*.a.test", Some(closed)).await, "too old");
    server.stop().await;
}

#[tokio::test]
async fn bad_rules_are_refused_and_add_no_domain() {
    simulate();
    let dir = tempfile::tempdir().unwrap();
    let server = TestServer::start(dir.path()).await;
    let api = Api::admin(&server).await;
    let host = IngressHost::join(&server, &api, "h1").await;
    deploy_ok(&api, &web(1, NAME)).await;
    let add = async |name, rules| {
        let domain = json!({"name": name, "project": "shop", "service": "web"});
        api.call("POST", "/domain-rules", Some(json!({"domain": domain, "rules": rules}))).await
    };
    for (rules, reason) in [
        (json!({"allow": ["office"]}), "CIDR"),
        (json!({"allow": [""]}), "CIDR"),
        (json!({"alow": []}), "alow"),
        (json!({"redirect": "WWW.shop.test"}), "to itself"),
        (json!({"redirect": "ftp://shop.test"}), "http(s) URL"),
        (json!({"users": [{"name": "ann"}]}), "needs a password"),
        (json!({"users": [{"name": "ann", "password": "short"}]}), "8 to 256"),
        (json!({"headers": {"Content-Length": "1"}}), "HTTP itself"),
        (json!({"headers": {"X": "a\r\nY: b"}}), "one line"),
        (json!({"forward_auth": {"address": "http://192.0.2.1/"}}), "not an IP address"),
        (json!({"forward_auth": {"address": "a.test/x", "copy_headers": ["Host"]}}), "HTTP itself"),
    ] {
        assert_refused(add("www.shop.test", rules).await, reason);
    }
    assert_refused(add(NAME, json!({"redirect": "other.test"})).await, "already used");
    assert_eq!(api.call("GET", "/domain-rules", None).await.1["items"], json!([]));
    assert!(add("www.shop.test", json!({"redirect": NAME})).await.0.is_success());
    assert_eq!(
        wait_for_route(&host, "www.shop.test", |_| true).await.rules[0].redirect.as_deref(),
        Some("https://shop.test")
    );
    for (address, warning) in
        [("auth.test/check", "until a domain serves"), ("shop.test/check", "--inherit false")]
    {
        let output = set_rules(&api, NAME, json!({"forward_auth": {"address": address}})).await;
        assert!(output["warnings"].to_string().contains(warning), "{output}");
    }
    server.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_scope_reaches_only_the_rules_of_names_that_are_its_own() {
    let dir = tempfile::tempdir().unwrap();
    let server = TestServer::start(dir.path()).await;
    let api = Api::admin(&server).await;
    let _host = IngressHost::join(&server, &api, "h1").await;
    deploy_ok(&api, &web(1, "[own.test, shared.test]")).await;
    let files = json!({"files": [{"name": "compose.yaml", "text": web(1, "[blog.test, shared.test/blog]")}]});
    assert!(api.call("POST", "/projects/blog/deployments", Some(files)).await.0.is_success());
    let closed = json!({"allow": ["192.0.2.1"]});
    set_rules(&api, "blog.test", closed.clone()).await;
    let user =
        json!({"name": "ann", "role": "operator", "password": PASSWORD, "scope": {"projects": ["shop"]}});
    assert!(api.call("POST", "/users", Some(user)).await.0.is_success());
    let token = server.session("ann", PASSWORD).await;
    let call = async |method: &str, path: &str| {
        let request =
            reqwest::Client::new().request(method.parse().unwrap(), format!("{}/api/v1{path}", server.url()));
        request.bearer_auth(&token).json(&closed).send().await.unwrap()
    };
    for (method, path, status) in [
        ("PATCH", "/domain-rules/own.test", 200),
        ("PATCH", "/domain-rules/shared.test", 403),
        ("PATCH", "/domain-rules/*.test", 403),
        ("PATCH", "/domain-rules/unclaimed.test", 403),
        ("DELETE", "/domain-rules/blog.test", 403),
        ("GET", "/ingress/dns-provider", 403),
    ] {
        assert_eq!(call(method, path).await.status().as_u16(), status, "{method} {path}");
    }
    let listed = call("GET", "/domain-rules").await.text().await.unwrap();
    assert!(listed.contains("own.test") && !listed.contains("blog.test"), "{listed}");
    server.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_dns_providers_secret_is_sealed_and_its_orders_stay_with_the_server() {
    const SECRET: &str = "c2VjcmV0LW9mLXRoZS16b25l";
    let dir = tempfile::tempdir().unwrap();
    let server = TestServer::start(dir.path()).await;
    let api = Api::admin(&server).await;
    let host = IngressHost::join(&server, &api, "h1").await;
    // A reserved port that refuses connections stands in for the CA and the name server.
    let closed = tokio::net::TcpSocket::new_v4().unwrap();
    closed.bind(([127, 0, 0, 1], 0).into()).unwrap();
    let address = closed.local_addr().unwrap().to_string();
    let put = async |kind, endpoint: &str, key_name| {
        let provider =
            json!({"kind": kind, "zones": ["A.test."], "endpoint": endpoint, "key_name": key_name});
        api.call("PUT", "/ingress/dns-provider", Some(json!({"provider": provider, "secret": SECRET}))).await
    };
    assert_refused(put("hook", "/usr/local/bin/update-dns", "").await, "runs no commands");
    assert_refused(put("route53", "", "").await, "rfc2136, cloudflare or hook");
    assert_refused(put("rfc2136", &address, "hmac-md5:acme").await, "hmac-sha256");
    assert_eq!(put("rfc2136", &address, "acme").await.1["provider"]["zones"], json!(["a.test"]));
    let ca = json!({"acme_directory": format!("https://{address}/"), "acme_ca_pem": testkit::certificates::TestCa::new("CA").pem()});
    assert!(api.call("PATCH", "/ingress", Some(ca)).await.0.is_success());
    deploy_ok(&api, &web(1, "['*.a.test', nota.test]")).await;
    assert_eq!(host.order().await.name, "nota.test");
    until_response_contains(&api, "/domains", "the request to the CA").await;
    let foreign = json!({"name": "*.b.test", "project": "shop", "service": "web"});
    assert_refused(api.call("POST", "/domains", Some(foreign)).await, "DNS provider for its zone");
    let states = host.observed.lock().unwrap().states.clone();
    assert!(states.iter().flat_map(|it| &it.ingress).flat_map(|it| &it.acme).all(|it| it.orders.len() == 1));
    let mut output = json!(states).to_string();
    for path in ["/ingress/dns-provider", "/ingress", "/audit"] {
        output += &api.call("GET", path, None).await.1.to_string();
    }
    server.stop().await;
    let files =
        std::fs::read_dir(dir.path()).unwrap().filter_map(|it| std::fs::read(it.unwrap().path()).ok());
    output += &String::from_utf8_lossy(&files.collect::<Vec<_>>().concat());
    assert!(output.contains("dns-provider.set") && !output.contains(SECRET));
}

#[tokio::test]
async fn a_name_that_is_added_to_a_guarded_service_gets_its_rules() {
    simulate();
    let dir = tempfile::tempdir().unwrap();
    let server = TestServer::start(dir.path()).await;
    let api = Api::admin(&server).await;
    let host = IngressHost::join(&server, &api, "h1").await;
    let status = IngressStatus { access_rules: true, ..IngressStatus::default() };
    host.outbox.send(ToServer::IngressStatus(status)).unwrap();
    deploy_ok(&api, &web(1, NAME)).await;
    set_rules(&api, NAME, json!({"allow": ["192.0.2.0/24"]})).await;
    let add = async |name: &str| {
        let domain = json!({"name": name, "project": "shop", "service": "web"});
        assert!(api.call("POST", "/domains", Some(domain)).await.0.is_success());
        wait_for_route(&host, name, |_| true).await.rules
    };
    assert_eq!(add("www.shop.test").await[0].allow, ["192.0.2.0/24"]);

    // Once one name is public, so is the service.
    assert!(api.call("DELETE", "/domain-rules/www.shop.test", None).await.0.is_success());
    assert!(add("third.test").await.is_empty());
    server.stop().await;
}
