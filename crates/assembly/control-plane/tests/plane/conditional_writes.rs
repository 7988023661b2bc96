//! Creating never replaces, and saving never overwrites what someone else saved. Every PUT and PATCH of the OpenAPI
//! document, and every POST that creates something with a name, needs a row here.

use std::collections::BTreeSet;

use base64::Engine as _;
use serde_json::{Value, json};
use testkit::Operator;
use testkit::raw::Connection;

use crate::access::scopes::{Teams, compose};
use crate::fixture::{PASSWORD, is_on_postgres, simulate, uid};
use crate::fleet::configs::{GOOD, file};
use crate::git_sources::{Repository, TOKEN};

const SHOP: &str =
    "services: {web: {image: 'web:1', expose: [80], volumes: ['data:/data']}}\nvolumes: {data: {}}";

/// Writes that need no version, and why.
const UNVERSIONED: [(&str, &str); 7] = [
    ("PUT /agent-binaries/{sha256}", "its name is its content's hash"),
    ("PUT /blobs/{sha256}", "its name is its content's hash"),
    ("PUT /packages/{name}/versions/{version}", "a version cannot be replaced"),
    ("PUT /packages/{name}/versions/{version}/signature", "it signs a file that cannot change"),
    ("PATCH /agents/{uid}/samples/{id}", "it is one switch"),
    ("PATCH /imports/{id}", "it appends at the offset that it names"),
    ("PUT /setup/{name}", "it is one switch"),
];

/// Sends a request with more headers. Returns the status, the `ETag` and the body.
pub(crate) async fn send(
    (teams, user): (&Teams, &Operator),
    request: &str,
    headers: &[(&str, &str)],
    body: &Value,
) -> (u16, String, Value) {
    let authorization = format!("Bearer {}", user.token());
    let common = [("authorization", authorization.as_str()), ("content-type", "application/json")];
    let body = if body.is_null() { String::new() } else { body.to_string() };
    let mut connection = Connection::to(teams.server.console).await;
    let line = request.replacen(' ', " /api/v1", 1);
    let response = connection.request(&line, &[&common[..], headers].concat(), body.as_bytes()).await;
    let etag = response.headers.get("etag").cloned().unwrap_or_default();
    (response.status, etag, serde_json::from_slice(&response.body).unwrap_or_default())
}

struct Editable {
    route: &'static str,
    /// The path that has its version: as `ETag`, or after `#` as the `etag` of the item at that pointer.
    read: &'static str,
    /// Two different contents. The resource does not have the second.
    bodies: [Value; 2],
    /// Whether the route also creates it.
    creates: bool,
}

fn edited(route: &'static str, read: &'static str, body: impl Fn(u8) -> Value) -> Editable {
    Editable { route, read, bodies: [body(1), body(2)], creates: false }
}

fn created(route: &'static str, read: &'static str, body: impl Fn(u8) -> Value) -> Editable {
    Editable { creates: true, ..edited(route, read, body) }
}

fn base64(bytes: &[u8]) -> String {
    base64::engine::general_purpose::STANDARD.encode(bytes)
}

fn secret(number: u8) -> Value {
    json!({ "content": base64(format!("a secret value {number}").as_bytes()) })
}

fn shared() -> Vec<Editable> {
    let hook = |n| json!({ "destination": { "url": format!("http://127.0.0.1:1/{n}") } });
    let role = |n| if n == 1 { "viewer" } else { "operator" };
    vec![
        edited("PATCH /users/{name}", "/users#/items/0", |n| json!({ "role": role(n) })),
        edited("PATCH /alert-channels/{name}", "/alert-channels#/items/0", hook),
        created("PUT /sign-in/groups", "/sign-in/settings", |n| json!({ "name": "a", "role": role(n) })),
    ]
}

fn fleet() -> Vec<Editable> {
    let logs = |n| json!({ "own_logs": { "endpoint": format!("https://logs-{n}.test/v1/logs") } });
    let key = |n| json!({ "public_key": base64(&[b"Ed".as_slice(), &[n; 40]].concat()) });
    let findings = |n| json!({ "on_findings": if n == 1 { "stop" } else { "report" } });
    vec![
        created("PUT /connections/{name}", "/connections#/items/0", logs),
        created("PUT /config-secrets/{name}", "/config-secrets#/items/0", secret),
        created("PUT /package-key", "/package-key", key),
        edited("PUT /rollout-policy", "/rollout-policy", findings),
        edited("PATCH /trust/policy", "/trust", |n| json!({ "lifetime_seconds": 86_400 * u32::from(n) })),
        edited("PATCH /configs/{name}", "/configs/a", |n| json!({ "description": format!("{n}") })),
        edited(
            "POST /configs/{name}/revisions",
            "/configs/a",
            |n| json!({ "files": file(&format!("# {n}\n{GOOD}")) }),
        ),
        edited("PATCH /assignments/{id}", "/assignments/1#", |n| json!({ "priority": n })),
        created("PUT /agents/{uid}/config", "/agents/{uid}", |n| json!({ "config": "a", "revision": n })),
        edited(
            "PUT /agents/{uid}/labels",
            "/agents/{uid}/labels",
            |n| json!({ "labels": { "n": format!("{n}") } }),
        ),
    ]
}

fn hosting(repository: &Repository) -> Vec<Editable> {
    let source = |n| {
        let settings = json!({ "url": repository.url, "branch": format!("branch-{n}"), "poll_seconds": 0 });
        json!({ "settings": settings, "token": TOKEN })
    };
    let provider = json!({ "kind": "cloudflare", "zones": ["a.test"], "endpoint": "http://127.0.0.1:1" });
    let login = |n| json!({ "registry": "r.test", "username": "a", "password": format!("{n}") });
    let telemetry = |n| json!({ "endpoint": "https://otlp.test", "enrolment_token": format!("{n}") });
    let schedule = |n| json!({ "project": "ant-shop", "volume": "data", "cron": format!("0 0 {n} 1 *") });
    let kind = |n| json!({ "kind": if n == 1 { "production" } else { "staging" } });
    let deployment = |n| compose(&format!("# {n}\n{SHOP}"));
    let password = |n| json!({ "users": [{ "name": "a", "password": format!("password {n}") }] });
    vec![
        created("PUT /sources/{name}", "/sources#/items/0", source),
        edited("POST /sources/{name}/domain", "/sources/a", |n| json!({ "domain": format!("{n}.test") })),
        created("PUT /projects/{project}/secrets/{name}", "/projects/ant-shop/secrets#/items/0", secret),
        created(
            "PATCH /projects/{project}/variables",
            "/projects/ant-shop/variables",
            |n| json!({ "variables": { "A": format!("{n}") } }),
        ),
        edited("POST /projects/{project}/deployments", "/projects/ant-shop/source", deployment),
        created("PUT /backup-schedules", "/volumes#/items/0", schedule),
        edited("PUT /projects/{project}/kind", "/projects/ant-shop", kind),
        created("PUT /registries", "/registries#/items/0", login),
        edited(
            "PATCH /registry-grants/{registry}",
            "/registry-grants#/items/0",
            |n| json!({ "projects": [format!("p{n}")] }),
        ),
        created("PATCH /domain-rules/{name}", "/domain-rules#/items/0", password),
        edited("PATCH /ingress", "/ingress", |n| json!({ "acme_email": format!("{n}@a.test") })),
        created(
            "PUT /ingress/dns-provider",
            "/ingress/dns-provider",
            |n| json!({ "provider": provider, "secret": format!("token-{n}") }),
        ),
        edited("PUT /mesh/hosts/{host}", "/mesh#/hosts/0", |n| json!({ "mtu": 1300 + u16::from(n) })),
        edited(
            "PATCH /hosts/{host}",
            "/hosts/ant-host",
            |n| json!({ "labels": { "team": "ant", "n": format!("{n}") } }),
        ),
        created("PATCH /app-telemetry", "/app-telemetry", telemetry),
        edited("POST /app-telemetry/token", "/app-telemetry", telemetry),
    ]
}

/// Requests that create something with a name.
fn named_creations() -> Vec<(&'static str, Value)> {
    let hook = "http://127.0.0.1:1/";
    let claims = json!({ "repository_id": "1" });
    vec![
        ("POST /users", json!({ "name": "a", "role": "viewer", "password": PASSWORD })),
        ("POST /alert-channels", json!({ "name": "a", "kind": "webhook", "destination": { "url": hook } })),
        ("POST /webhooks", json!({ "name": "a", "url": hook, "events": ["token.revoked"] })),
        (
            "POST /sign-in/ci-rules",
            json!({ "name": "a", "issuer": "https://ci.test", "claims": claims, "role": "viewer" }),
        ),
        ("POST /configs", json!({ "name": "a", "files": file(GOOD) })),
        ("POST /configs/import", json!({ "name": "imported", "agent": uid(1).to_string() })),
        ("POST /views", json!({ "name": "a", "query": {} })),
        ("POST /attestation/names", json!({ "name": "gw.example" })),
        ("POST /trust/rules", json!({ "name": "a", "origin": "token", "selector": "a=b" })),
        (
            "POST /domains",
            json!({ "name": "shop.test", "project": "ant-shop", "service": "web", "https": false }),
        ),
        ("POST /projects", json!({ "name": "blog", "deploy": compose("services: {web: {image: 'web:1'}}") })),
    ]
}

fn fill(template: &str) -> String {
    let values = [
        ("{name}", "a"),
        ("{id}", "1"),
        ("{project}", "ant-shop"),
        ("{host}", "ant-host"),
        ("{registry}", "r.test"),
        ("{uid}", &uid(1).to_string()),
    ];
    values.iter().fold(template.to_owned(), |text, (name, value)| text.replace(name, value))
}

async fn version(teams: &Teams, read: &str) -> String {
    let (path, pointer) = read.split_once('#').map_or((read, None), |(path, pointer)| (path, Some(pointer)));
    let (status, etag, body) = teams.admin.call_with_etag("GET", &fill(path), None, Value::Null).await;
    let listed = pointer.map(|pointer| body.pointer(&format!("{pointer}/etag")).and_then(Value::as_str));
    let version = listed.map_or(etag.as_str(), Option::unwrap_or_default);
    assert!(status == 200 && version.starts_with('"'), "{read} has no version: {status} {body}");
    version.to_owned()
}

/// Returns what is wrong with a route.
async fn check(teams: &Teams, request: &str, editable: &Editable) -> Result<(), String> {
    let [first, second] = &editable.bodies;
    let expect = async |what: &str, condition: (&str, &str), body: &Value, is_refused: bool| {
        let (status, _, answer) = send((teams, &teams.admin), request, &[condition], body).await;
        let is_expected = if is_refused { status == 412 } else { status < 300 };
        if is_expected { Ok(()) } else { Err(format!("{request}: {what}: {status} {answer}")) }
    };
    if editable.creates {
        expect("the first create", ("if-none-match", "*"), first, false).await?;
    }
    let read = version(teams, editable.read).await;
    if editable.creates {
        expect("a second create", ("if-none-match", "*"), second, true).await?;
    }
    // That this succeeds also shows that the refused create has changed nothing.
    expect("a save", ("if-match", read.as_str()), second, false).await?;
    let saved = version(teams, editable.read).await;
    expect("a stale save", ("if-match", read.as_str()), first, true).await?;
    if version(teams, editable.read).await != saved {
        return Err(format!("{request}: the stale save has changed it"));
    }
    Ok(())
}

/// The routes that can replace something, or create something with a name.
fn routes_to_cover() -> BTreeSet<String> {
    let document = json!(control_plane::openapi_document());
    let mut routes = BTreeSet::new();
    for (path, item) in document["paths"].as_object().unwrap() {
        let path = path.strip_prefix("/api/v1").unwrap();
        for (method, operation) in item.as_object().unwrap() {
            let schema = operation["requestBody"]["content"]["application/json"]["schema"]["$ref"].as_str();
            let has_name = schema
                .is_some_and(|name| document.pointer(&format!("{}/properties/name", &name[1..])).is_some());
            let replaces = matches!(method.as_str(), "put" | "patch");
            if (replaces || has_name) && !path.ends_with("/plan") {
                routes.insert(format!("{} {path}", method.to_uppercase()));
            }
        }
    }
    routes
}

#[tokio::test]
async fn every_editable_resource_refuses_a_second_create_and_a_stale_save() {
    simulate();
    let (teams, repository) = (Teams::start().await, Repository::serve().await);
    let admin = (&teams, &teams.admin);
    teams.ant.deploy(SHOP).await;
    let has_config = |agent: &Value| agent["effective_config"].is_object();
    teams.admin.poll_until("a configuration to import", &fill("/agents/{uid}"), has_config).await;
    let mut uncovered = routes_to_cover();
    let mut faults = Vec::new();
    for (route, body) in named_creations() {
        let (first, second) = (send(admin, route, &[], &body).await, send(admin, route, &[], &body).await);
        if first.0 >= 300 || !matches!(second.0, 409 | 412) {
            faults.push(format!("{route}: {first:?}, and then {second:?}"));
        }
        uncovered.remove(route);
    }
    teams.admin.call_ok("POST", "/assignments", json!({ "config": "a", "selector": "a=b" })).await;

    let mut all: Vec<_> = [shared(), fleet(), hosting(&repository)].into_iter().flatten().collect();
    all.push(edited("PATCH /alert-rules/{name}", "/alert-rules#/items/0", |n| json!({ "delay_seconds": n })));
    all.push(created("PUT /backup-targets/{name}", "/backup-targets#/items/1", |n| {
        let endpoint = teams.server.url();
        json!({ "location": "s3://simulated/a", "endpoint": endpoint, "access_key_id": "a", "secret_access_key": format!("{n}") })
    }));
    let rules = teams.admin.call_ok("GET", "/alert-rules", Value::Null).await;
    let sign_in = version(&teams, "/sign-in/settings").await;
    for editable in &all {
        uncovered.remove(editable.route);
        let request = match editable.route {
            "PATCH /alert-rules/{name}" => {
                format!("PATCH /alert-rules/{}", rules["items"][0]["name"].as_str().unwrap())
            }
            // Only a simulation has the bucket.
            "PUT /backup-targets/{name}" if is_on_postgres() => continue,
            route => fill(route),
        };
        faults.extend(check(&teams, &request, editable).await.err());
    }
    // These share their version with the groups, which have changed. Saving them needs an identity provider.
    for route in ["PUT /sign-in/provider", "PUT /sign-in/password"] {
        assert_eq!(send(admin, route, &[("if-match", &sign_in)], &json!({})).await.0, 412, "{route}");
        uncovered.remove(route);
    }
    let current = version(&teams, "/sign-in/settings").await;
    let switch = json!({ "require_totp": false });
    assert_eq!(send(admin, "PUT /sign-in/password", &[("if-match", &current)], &switch).await.0, 200);

    assert!(faults.is_empty(), "{}", faults.join("\n"));
    let exempt: BTreeSet<_> = UNVERSIONED.iter().map(|(route, _)| (*route).to_owned()).collect();
    assert_eq!(uncovered, exempt, "add the route to its product's editable.rs, and a row to this test");
}

#[tokio::test]
async fn every_spelling_of_a_name_has_the_same_version() {
    simulate();
    let teams = Teams::start().await;
    teams.ant.deploy(SHOP).await;
    let id = async |path: &str, pointer: &str| {
        let list = teams.admin.call_ok("GET", path, Value::Null).await;
        list.pointer(pointer).unwrap().as_str().unwrap().to_owned()
    };
    let (host, volume) = (id("/mesh", "/hosts/0/id").await, id("/volumes", "/items/0/id").await);
    let mesh = edited("PUT /mesh/hosts/{host}", "/mesh#/hosts/0", |n| json!({ "mtu": 1300 + u16::from(n) }));
    check(&teams, &format!("PUT /mesh/hosts/{host}"), &mesh).await.unwrap();

    let schedule = |n| json!({ "project": "ant-shop", "volume": volume, "cron": format!("0 0 {n} 1 *") });
    let schedule = created("PUT /backup-schedules", "/volumes#/items/0", schedule);
    check(&teams, schedule.route, &schedule).await.unwrap();

    let allow = |n| json!({ "allow": [format!("192.0.2.{n}")] });
    let rules = created("PATCH /domain-rules/{name}", "/domain-rules#/items/0", allow);
    check(&teams, "PATCH /domain-rules/Shop.Test.", &rules).await.unwrap();
}

#[tokio::test]
async fn only_one_of_several_simultaneous_writes_succeeds() {
    simulate();
    let teams = Teams::start().await;
    let race = async |condition: (&str, &str), from: u8| {
        let (bodies, headers) = ([from, from + 1, from + 2, from + 3].map(secret), [condition]);
        let requests = bodies
            .iter()
            .map(|body| send((&teams, &teams.admin), "PUT /projects/a/secrets/b", &headers, body));
        let mut responses = futures_util::future::join_all(requests).await;
        responses.sort_by_key(|response| response.0);
        assert_eq!(responses.iter().map(|response| response.0).collect::<Vec<_>>(), [204, 412, 412, 412]);
        (responses[0].1.clone(), responses[1].2.clone())
    };
    let (etag, problem) = race(("if-none-match", "*"), 0).await;
    assert_eq!(json!([problem["type"], problem["field"]]), json!(["urn:muster:problem:exists", "name"]));
    let (_, problem) = race(("if-match", etag.as_str()), 4).await;
    assert_eq!(problem["type"], "urn:muster:problem:changed-meanwhile");
    let secrets = teams.admin.call_ok("GET", "/projects/a/secrets", Value::Null).await;
    assert_eq!(secrets["items"][0]["version"], 2);

    let stale =
        send((&teams, &teams.admin), "DELETE /projects/a/secrets/b", &[("if-match", &etag)], &Value::Null)
            .await;
    assert_eq!(stale.0, 412);
    // A call without a condition replaces it.
    teams.admin.call_ok("PUT", "/projects/a/secrets/b", secret(9)).await;
}

#[tokio::test]
async fn what_changes_by_itself_or_belongs_to_another_item_is_no_conflict() {
    simulate();
    let (teams, repository) = (Teams::start().await, Repository::serve().await);
    let (admin, none) = (&teams.admin, Value::Null);
    let source = json!({ "settings": { "url": repository.url, "poll_seconds": 0 }, "token": TOKEN });
    admin.call_ok("PUT", "/sources/a", source.clone()).await;
    let read = version(&teams, "/sources#/items/0").await;
    let commit = repository.commit(&[("compose.yaml", "services: {web: {image: 'web:1'}}")]);
    admin.call_ok("POST", "/sources/a/sync", none.clone()).await;
    admin.poll_until("the sync", "/sources/a", |source| source["synced_commit"] == commit).await;
    admin.call_ok("PUT", "/sources/b", source.clone()).await;
    assert_eq!(admin.call_with_etag("PUT", "/sources/a", Some(&read), source).await.0, 200);

    admin.call_ok("POST", "/configs", json!({ "name": "a", "files": file(GOOD) })).await;
    admin.call_ok("POST", "/assignments", json!({ "config": "a", "selector": "" })).await;
    let read = version(&teams, "/assignments/1#").await;
    admin.call_ok("POST", "/assignments/1/pause", json!({})).await;
    let change = json!({ "priority": 3 });
    assert_eq!(admin.call_with_etag("PATCH", "/assignments/1", Some(&read), change).await.0, 200);
}

#[tokio::test]
async fn a_condition_reveals_no_name_outside_the_callers_scope() {
    simulate();
    let teams = Teams::start().await;
    teams.zebra.user.call_ok("PUT", "/config-secrets/zebra-key", secret(1)).await;
    for name in ["zebra-key", "zebra-other"] {
        let request = format!("PUT /config-secrets/{name}");
        let response = send((&teams, &teams.ant.user), &request, &[("if-none-match", "*")], &secret(2)).await;
        assert!(matches!(response.0, 403 | 404), "{response:?}");
    }
}
