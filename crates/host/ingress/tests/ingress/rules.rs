//! Access rules: what each one allows, and that no encoding of a request bypasses it.

use base64::Engine as _;
use host_proto::desired::{AccessRules, Domain, ForwardAuth, HttpRoute, Upstream};
use serde_json::json;

use crate::support::*;

const OTHER_NETWORK: &str = "192.0.2.0/24";

fn rules_at(path: &str) -> AccessRules {
    AccessRules { path: path.to_owned(), ..AccessRules::default() }
}

fn allow(path: &str, range: &str) -> AccessRules {
    AccessRules { allow: vec![range.to_owned()], ..rules_at(path) }
}

fn guarded_route(domain: Domain, upstream: &Upstream, rules: &[AccessRules]) -> HttpRoute {
    HttpRoute { rules: rules.to_vec(), ..route(domain, &[upstream]) }
}

fn status(response: &str) -> &str {
    response.get(9..12).unwrap_or(response)
}

fn basic(credentials: &str) -> String {
    format!("Authorization: Basic {}\r\n", base64::engine::general_purpose::STANDARD.encode(credentials))
}

#[tokio::test]
async fn no_path_encoding_bypasses_a_protected_prefix() {
    let web = echo("web");
    let fixture = Fixture::start(vec![
        guarded_route(
            http_domain("a.test", ""),
            &web,
            &[allow("/admin", OTHER_NETWORK), allow("/x/Secret", OTHER_NETWORK)],
        ),
        guarded_route(http_domain("b.test", ""), &web, &[allow("", OTHER_NETWORK), rules_at("/public")]),
    ])
    .await;
    let forbidden =
        r"/admin /admin/ /admin?x /admin/x /admin#x http://a.test/admin /x/Secret /admin//x /admin/%61";
    let ambiguous = r"//admin /./admin /ADMIN /%61dmin /%2561dmin /%25252561dmin /admin%2fx /%2fadmin /admin\x /\admin
        /%5cadmin /admin;x /;x/admin /.;x/admin /;%2fy/admin /;x\y/admin /x;a%2fb/Secret /admin. /admin%20 /%20admin
        /admin%09 /admin%00.png /admin%3fx /admin%23x /admin%a0 /admin%c2%a0 /adm%c4%b1n /x/%c5%bfecret /x/secret
        /x//Secret /y/../admin /y/%2e%2e/admin /y/.%2E%2fadmin /y/..;/admin /y/..%20/admin /y/%252e%252e/admin
        /%2e/admin /admin/../admin http://a.test//admin";
    let open =
        "/ /administrator /admin.css /y/admin /y%2Fz /y;v=1 /Y//z /100%25 /?next=/../admin /x/Secrets /a..b";
    let exempt = "/public /public/ /public/a%20b?/../";
    let escaping =
        "/public/../x /public/%2e%2e/x /public/..;/x /public/..%5cx /PUBLIC /%70ublic /public;x /x/../public";
    for (host, paths, expected) in [
        ("a.test", forbidden, "403"),
        ("a.test", ambiguous, "400"),
        ("a.test", open, "200"),
        ("b.test", "/ /publicity /x/public /?/public", "403"),
        ("b.test", exempt, "200"),
        ("b.test", escaping, "400"),
    ] {
        for path in paths.split_whitespace() {
            assert_eq!(status(&fixture.get(host, path, "").await), expected, "{host} {path}");
        }
    }
    let received = fixture.get("a.test", "/", "X-Original-URL: /admin\r\nX_Rewrite.URL: /admin\r\n").await;
    assert!(received.contains("<web GET />") && !received.contains("admin"), "{received}");
}

#[tokio::test]
async fn no_host_or_header_variant_bypasses_an_ip_allowlist() {
    let (web, closed) = (echo("web"), [allow("", OTHER_NETWORK)]);
    let fixture = Fixture::start(vec![
        guarded_route(http_domain("a.test", ""), &web, &closed),
        guarded_route(http_domain("*.b.test", ""), &web, &closed),
        guarded_route(http_domain("broken.test", ""), &web, &[allow("", "office")]),
        guarded_route(http_domain("near.test", ""), &web, &[allow("", "127.0.0.1/32")]),
        route(http_domain("*.test", ""), &[&echo("any")]),
    ])
    .await;
    let claims = "X-Forwarded-For: 192.0.2.1\r\nX-Real-IP: 192.0.2.1\r\nForwarded: for=192.0.2.1\r\n";
    for (host, path, headers, expected) in [
        ("near.test", "/", "", "200"),
        ("broken.test", "/", "", "403"),
        ("A.TEST", "/", "", "403"),
        ("a.test.", "/", "", "403"),
        ("a.test:80", "/", "", "403"),
        ("a.test.:", "/", "", "403"),
        ("a.test..", "/", "", "404"),
        ("%61.test", "/", "", "400"),
        ("u@a.test", "/", "", "400"),
        ("X.B.test.", "/", "", "403"),
        (".b.test", "/", "", "403"),
        ("near.test", "http://A.test/", "", "403"),
        ("near.test", "/", "Host: a.test\r\n", "400"),
        ("a.test", "/", claims, "403"),
        ("a.test", "/", "X-Forwarded-Host: near.test\r\n", "403"),
        ("a.test", "/", "Connection: upgrade\r\nUpgrade: websocket\r\n", "403"),
        ("a.test", "/.well-known/acme-challenge/t", "", "403"),
    ] {
        assert_eq!(status(&fixture.get(host, path, headers).await), expected, "{host} {path} {headers}");
    }
    let received = fixture.get("a.test", "http://near.test/", "X-Forwarded-Host: a.test\r\n").await;
    assert!(received.contains("<web") && !received.contains("a.test"), "{received}");
    let proxied = "PROXY TCP4 192.0.2.1 127.0.0.1 1 80\r\nGET / HTTP/1.1\r\nHost: a.test\r\n\r\n";
    assert_eq!(status(&read_all(fixture.open(proxied).await).await), "400");
}

#[tokio::test]
async fn allowlist_applies_to_forwarded_client_behind_trusted_proxy() {
    let rules = AccessRules {
        allow: vec![OTHER_NETWORK.into(), "2001:db8::/32".into(), "127.0.0.0/8".into()],
        ..rules_at("")
    };
    let mut fixture =
        Fixture::start(vec![guarded_route(http_domain("a.test", ""), &echo("web"), &[rules])]).await;
    fixture.reconfigure(|config| config.ingress.trusted_proxies = vec!["127.0.0.0/8".to_owned()]).await;
    for (chain, expected) in [
        ("192.0.2.1", "200"),
        ("::ffff:192.0.2.1", "200"),
        ("192.0.2.1:4711", "200"),
        ("[2001:db8::1]:4711", "200"),
        ("192.0.2.1, ::ffff:127.0.0.2", "200"),
        ("198.51.100.1", "403"),
        ("192.0.2.1, 198.51.100.1", "403"),
        ("192.0.2.1\r\nX-Forwarded-For: 198.51.100.1", "403"),
        ("192.0.2.1, unknown", "403"),
    ] {
        assert_eq!(
            status(&fixture.get("a.test", "/", &format!("X-Forwarded-For: {chain}\r\n")).await),
            expected,
            "{chain}"
        );
    }
}

#[tokio::test]
async fn basic_auth_admits_only_its_users_and_limits_guessing() {
    let user = |password| [("ann".to_owned(), ingress::password::hash(password).unwrap())].into();
    let rules = [AccessRules { users: user("open: sesame"), ..rules_at("") }];
    let (web, valid_auth) = (echo("web"), basic("ann:open: sesame"));
    let mut fixture = Fixture::start(vec![
        guarded_route(http_domain("a.test", ""), &web, &rules),
        guarded_route(https_domain("s.test"), &web, &rules),
    ])
    .await;
    assert_contains(&fixture.get("a.test", "/", "").await, "www-authenticate: Basic realm=");
    assert_eq!(status(&fixture.get("s.test", "/", "").await), "308", "no prompt before HTTPS");
    let received = fixture.get("a.test", "/", &valid_auth).await;
    assert!(received.contains("<web GET />") && !received.contains("authorization"), "{received}");
    for wrong in
        [basic("ann:"), basic("ann"), basic("bob:open: sesame"), valid_auth.replace("Basic", "Bearer")]
    {
        assert_eq!(status(&fixture.get("a.test", "/", &wrong).await), "401", "{wrong}");
    }

    fixture
        .reconfigure(|config| {
            config.ingress.routes[0].rules[0].users = user("another one");
            config.ingress.trusted_proxies = vec!["127.0.0.0/8".to_owned()];
        })
        .await;
    assert_eq!(status(&fixture.get("a.test", "/", &valid_auth).await), "401", "the old password");
    let status_from = async |ip: &str, credentials| {
        status(&fixture.get("a.test", "/", &format!("X-Forwarded-For: {ip}\r\n{}", basic(credentials))).await)
            .to_owned()
    };
    assert_eq!(status_from("192.0.2.1", "ann:another one").await, "200");
    let mut guesses = 0;
    while status_from(&format!("2001:db8::{guesses}"), "ann:guess").await == "401" {
        guesses += 1;
        assert!(guesses <= 20, "the limit is 10, and one window can end meanwhile");
    }
    assert!(guesses >= 10);
    assert_eq!(status_from("192.0.2.1", "ann:another one").await, "200");
}

fn forward_auth(name: &str) -> AccessRules {
    let auth = ForwardAuth {
        name: name.to_owned(),
        target: "/check?group=ops".to_owned(),
        copy_headers: vec!["remote-user".to_owned(), "remote-groups".to_owned()],
        sign_in: Some("https://auth.test/start".to_owned()),
    };
    AccessRules { forward_auth: Some(auth), ..rules_at("") }
}

#[tokio::test]
async fn forward_auth_decides_access_and_identity_headers_cannot_be_forged() {
    let ((listener, auth), web) = (scripted_backend(), echo("web"));
    let fixture = Fixture::start(vec![
        guarded_route(http_domain("a.test", ""), &web, &[forward_auth("auth.test"), rules_at("/public")]),
        route(http_domain("auth.test", ""), &[&auth]),
    ])
    .await;
    let forged =
        "Remote-User: forged\r\nRemote_User: forged\r\nRemote-Groups: forged\r\nX-Forwarded-Uri: /forged\r\n";
    let exchange = async |headers: &str, auth_response: &str| {
        let service = async {
            let (mut stream, _) = listener.accept().await.unwrap();
            let auth_request = read_until(&mut stream, "\r\n\r\n").await;
            send(
                &mut stream,
                &format!("HTTP/1.1 {auth_response}\r\nConnection: close\r\nContent-Length: 2\r\n\r\nno"),
            )
            .await;
            auth_request
        };
        tokio::join!(service, fixture.get("a.test", "/x?y", headers))
    };
    let headers = format!("{forged}Cookie: s=1\r\nConnection: remote-user\r\n");
    let (auth_request, received) =
        exchange(&headers, "202 X\r\nRemote-User: ann\r\nOther: hidden\r\nSet-Cookie: s=2").await;
    for part in [
        "GET /check?group=ops ",
        "host: auth.test",
        "-host: a.test",
        "-uri: /x?y",
        "-method: GET",
        "cookie: s=1",
    ] {
        assert_contains(&auth_request, part);
    }
    assert_contains(&received, r#""remote-user": "ann""#);
    assert_contains(&received, "set-cookie: s=2");
    let public = fixture.get("a.test", "/public", forged).await;
    assert_contains(&public, "<web GET /public>");
    assert!(
        ![auth_request, received, public]
            .iter()
            .any(|fixture| fixture.contains("forged") || fixture.contains("hidden"))
    );
    for (headers, auth_response, expected) in [
        ("", "401 X", "401 X"),
        (
            "Accept: text/html\r\n",
            "401 X",
            "location: https://auth.test/start?rd=http%3A%2F%2Fa%2Etest%2Fx%3Fy\r\n",
        ),
        ("", "302 X\r\nLocation: /login", "location: /login"),
        ("", "500 X", "500 X"),
    ] {
        let (_, received) = exchange(headers, auth_response).await;
        assert_contains(&received, expected);
        assert!(!received.contains("<web"), "{received}");
    }
}

#[tokio::test]
async fn unreachable_forward_auth_denies_all_requests() {
    let ((_port, dead), web) = (refusing_backend(), echo("web"));
    let mut routes = vec![
        route(http_domain("dead.test", ""), &[&dead]),
        guarded_route(http_domain("closed.test", ""), &web, &[allow("", OTHER_NETWORK)]),
        guarded_route(http_domain("circle.test", ""), &web, &[forward_auth("circle.test")]),
    ];
    let cases =
        [("dead.test", "502"), ("missing.test", "503"), ("closed.test", "403"), ("circle.test", "503")];
    routes.extend(
        cases.map(|(name, _)| {
            guarded_route(http_domain(&format!("by-{name}"), ""), &web, &[forward_auth(name)])
        }),
    );
    let fixture = Fixture::start(routes).await;
    for (name, expected) in cases {
        assert_eq!(status(&fixture.get(&format!("by-{name}"), "/", "").await), expected, "{name}");
    }
}

#[tokio::test]
async fn redirects_keep_the_path_and_headers_are_set_on_every_response() {
    let headers =
        [("x-frame-options".to_owned(), "DENY".to_owned()), ("content-type".to_owned(), String::new())];
    let moved = AccessRules { redirect: Some("https://a.test".to_owned()), ..rules_at("") };
    let mut fixture = Fixture::start(vec![
        guarded_route(https_domain("www.a.test"), &echo("web"), &[moved]),
        guarded_route(
            http_domain("a.test", ""),
            &echo("web"),
            &[AccessRules { headers: headers.into(), ..rules_at("") }],
        ),
    ])
    .await;
    assert_contains(
        &fixture.get("www.a.test", "//b.test/x?y", "").await,
        "location: https://a.test//b.test/x?y\r\n",
    );
    assert_contains(&fixture.get("www.a.test", "/.well-known/acme-challenge/t", "").await, "\r\n\r\nt.");
    assert_contains(&fixture.get("a.test", "/", "").await, "x-frame-options: DENY");
    fixture.reconfigure(|config| config.ingress.routes[1].upstreams.clear()).await;
    let failed = fixture.get("a.test", "/", "").await;
    assert!(failed.contains("x-frame-options: DENY") && !failed.contains("content-type"), "{failed}");
}

#[tokio::test]
async fn older_proxy_without_rule_support_does_not_serve_the_route() {
    let route = guarded_route(http_domain("a.test", ""), &echo("web"), &[allow("/admin", OTHER_NETWORK)]);
    let mut sent = json!(route);
    assert_eq!(serde_json::from_value::<HttpRoute>(sent.clone()).unwrap(), route);
    sent.as_object_mut()
        .unwrap()
        .retain(|key, _| ["domain", "service_id", "service", "upstreams"].contains(&key.as_str()));
    let routes = vec![
        serde_json::from_value(sent).unwrap(),
        crate::support::route(http_domain("*.test", ""), &[&echo("any")]),
    ];
    let fixture = Fixture::start(routes).await;
    for path in ["/admin", "/%61dmin", "/"] {
        assert_eq!(status(&fixture.get("a.test", path, "").await), "503", "{path}");
    }
}
