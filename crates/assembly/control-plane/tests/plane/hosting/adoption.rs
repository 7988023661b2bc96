//! Data that exists before a deployment: foreign volumes, containers and Compose projects, and how the plan reports
//! them.

use host_proto::desired::{DesiredRun, MountSource};
use host_proto::inventory::Inventory;
use host_proto::message::DockerFacts;
use reqwest::StatusCode;
use serde_json::{Value, json};
use sha2::{Digest, Sha256};
use testkit::{HelloOptions, ImageBehavior, Machine, SimHost, until_async};

use super::hosts::{Api, RunningHost, deploy_ok};
use crate::fixture::{TestServer, simulate};

const NAMED: &str =
    "{services: {db: {image: 'db:1', volumes: ['data:/data']}}, volumes: {data: {name: shop_data}}}";
pub(super) const STACK: &str = "{services: {db: {image: 'db:1', volumes: ['data:/data']}, \
    app: {image: 'app:1', depends_on: [db], volumes: ['./files:/files']}}, volumes: {data: {}}}";

/// The inventory that `docker compose up` leaves for `STACK`.
pub(super) fn compose_project() -> Value {
    let container = |service: &str, mounts: Value| {
        let compose = json!({"project": "shop", "service": service, "number": 1, "directory": "/srv/shop", "restart": "always"});
        json!({"id": service, "name": format!("shop-{service}-1"), "image": format!("{service}:1"), "running": true, "compose": compose, "mounts": mounts})
    };
    let db = json!([{"storage": {"volume": "shop_data"}, "target": "/data"}, {"storage": {"volume": "a".repeat(64)}, "target": "/logs"}]);
    let app = json!([{"storage": {"path": "/srv/shop/files"}, "target": "/files"}]);
    json!({"volumes": ["shop_data"], "containers": [container("db", db), container("app", app)]})
}

/// A host that has reported this inventory.
pub(super) async fn host(
    server: &TestServer,
    api: &Api<'_>,
    name: &str,
    inventory: Value,
    host_access: bool,
) -> RunningHost {
    let machine = Machine::named(name);
    let mut facts = machine.facts();
    facts.docker = facts.docker.map(|it| DockerFacts { host_access: Some(host_access), ..it });
    let (joined, hello_options) =
        (api.join(&machine).await, HelloOptions { facts: Some(facts), ..HelloOptions::default() });
    let host = SimHost::connect(server.console, joined.host_token.expose(), &machine, hello_options).await;
    let observed = host.state.clone();
    observed.lock().unwrap().inventory = serde_json::from_value::<Inventory>(inventory).unwrap();
    let host = RunningHost { observed, task: tokio::spawn(host.run()) };
    until_async("its report", async || api.host(name).await.in_sync).await;
    host
}

pub(super) fn request(text: &str) -> Value {
    json!({"files": [{"name": "compose.yaml", "text": text}]})
}

pub(super) fn adopt(text: &str) -> Value {
    let mut request = request(text);
    request["adopt"] = json!({"host": "h2", "project": "shop"});
    request
}

pub(super) async fn plan(api: &Api<'_>, request: Value) -> Value {
    let (status, plan) = api.call("POST", "/projects/shop/plan", Some(request)).await;
    assert_eq!(status, StatusCode::OK, "{plan}");
    plan
}

pub(super) async fn deploy(api: &Api<'_>, request: Value) -> hosting_api::services::Deployment {
    let (status, body) = api.call("POST", "/projects/shop/deployments", Some(request)).await;
    assert_eq!(status, StatusCode::CREATED, "{body}");
    api.outcome(&body["id"]).await
}

#[track_caller]
fn assert_contains(line: &Value, text: &str) {
    assert!(line.as_str().is_some_and(|it| it.contains(text)), "{line} lacks {text:?}");
}

#[tokio::test]
async fn a_volume_that_a_foreign_container_writes_is_refused_unless_it_is_external() {
    simulate();
    let dir = tempfile::tempdir().unwrap();
    let server = TestServer::start(dir.path()).await;
    let api = Api::admin(&server).await;
    let _host = host(&server, &api, "h1", compose_project(), false).await;
    let (status, refused) = api.deploy(NAMED).await;
    assert_eq!(status, StatusCode::CONFLICT, "{refused}");
    assert_contains(
        &refused["detail"],
        "volume shop_data on h1 is in use by container shop-db-1; stop it first, take it over with muster adopt h1 shop",
    );
    let external =
        plan(&api, request(&NAMED.replace("name: shop_data", "name: shop_data, external: true"))).await;
    assert_eq!(external["refusals"], json!([]));
    assert!(
        external["warnings"].to_string().contains("in use by container shop-db-1; both will write to it"),
        "{external}"
    );

    let unchanged = plan(&api, request(STACK)).await;
    assert_contains(&unchanged["text"][0], "! h1 has a Docker Compose project shop");
    assert_contains(&unchanged["destructive"][0], "(/srv/shop/files, ");
    assert_contains(
        &unchanged["destructive"][0],
        "volume shop_data); to take it over, run: muster adopt h1 shop",
    );
    assert_contains(
        &unchanged["destructive"][1],
        "db (`data`) starts on a new, empty volume; it does not use shop_data on h1",
    );
    server.stop().await;
}

#[tokio::test]
async fn service_is_placed_with_its_volume_or_plan_explains_why_not() {
    simulate();
    let dir = tempfile::tempdir().unwrap();
    let server = TestServer::start(dir.path()).await;
    let api = Api::admin(&server).await;
    let _h1 = host(&server, &api, "h1", json!({}), false).await;
    let h2 = host(&server, &api, "h2", json!({"volumes": ["shop_data"]}), false).await;
    let planned = plan(&api, request(NAMED)).await;
    assert_eq!(
        (&planned["services"][0]["hosts"], &planned["destructive"]),
        (&json!(["h2"]), &json!([])),
        "{planned}"
    );
    let pinned =
        |host: &str| NAMED.replace("image:", &format!("x-muster: {{placement: {{host: {host}}}}}, image:"));
    assert_contains(
        &plan(&api, request(&pinned("h1"))).await["destructive"][0],
        "shop_data on h2 is not used, because the placement excludes",
    );

    let _h3 = host(&server, &api, "h3", json!({"volumes": ["shop_data"]}), false).await;
    api.disconnect("h2", h2).await;
    assert_contains(
        &plan(&api, request(NAMED)).await["refusals"][0],
        "volume data exists on h2 and h3; choose one",
    );
    deploy_ok(&api, &pinned("h3")).await;
    assert_eq!(api.service("db").await.replicas[0].host, "h3");
    server.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_same_upload_deletes_nothing_after_a_failed_first_deployment() {
    let dir = tempfile::tempdir().unwrap();
    let server = TestServer::start(dir.path()).await;
    let (api, admin) = (Api::admin(&server).await, server.hosting_admin().await);
    let (_, _, live) = api.live_host("h1").await;
    let image = "docker.io/library/app:1".to_owned();
    live.observed.lock().unwrap().image_behaviors.insert(image, ImageBehavior::Crashes);
    let mut archive = tar::Builder::new(Vec::new());
    let mut header = tar::Header::new_gnu();
    header.set_size(0);
    archive.append_data(&mut header, "root/kept.txt", std::io::empty()).unwrap();
    let archive = archive.into_inner().unwrap();
    let hash = hex::encode(Sha256::digest(&archive));
    admin.put_blob(&hash, archive).await.unwrap();
    let mut files = request("services: {app: {image: 'app:1', volumes: ['./files:/files']}}");
    files["uploads"] = json!({"./files": {"chunks": [hash], "files": 1, "size_bytes": 0}});
    assert_ne!(deploy(&api, files.clone()).await.state, "done");
    let again = plan(&api, files).await;
    assert_eq!(again["destructive"], json!([]), "{again}");
    server.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn plan_lists_empty_volumes_and_deleted_files_first() {
    let dir = tempfile::tempdir().unwrap();
    let server = TestServer::start(dir.path()).await;
    let (api, admin) = (Api::admin(&server).await, server.hosting_admin().await);
    let _host = host(&server, &api, "h1", json!({}), false).await;
    let mut archive = tar::Builder::new(Vec::new());
    for name in ["root/kept.txt", "root/photos/a.jpg"] {
        let mut header = tar::Header::new_gnu();
        header.set_size(0);
        archive.append_data(&mut header, name, std::io::empty()).unwrap();
    }
    let archive = archive.into_inner().unwrap();
    let hash = hex::encode(Sha256::digest(&archive));
    admin.put_blob(&hash, archive).await.unwrap();
    let with_upload = |text: &str, hash: &str| {
        let mut request = request(text);
        request["uploads"] = json!({"./files": {"chunks": [hash], "files": 2, "size_bytes": 0}});
        request
    };
    assert_eq!(deploy(&api, with_upload(STACK, &hash)).await.state, "done");

    let renamed = plan(&api, with_upload(&STACK.replace("data:", "pgdata:"), &hash)).await;
    assert_eq!(renamed["text"][0], "! db (`pgdata`) starts on a new, empty volume; `data` is kept");
    let moved = plan(&api, request(&STACK.replace("./files", "./media"))).await;
    assert_eq!(
        moved["destructive"],
        json!(["app (`./media`) starts on a new, empty directory; `./files` is kept"])
    );
    let mut other = with_upload(STACK, &"0".repeat(64));
    assert_contains(
        &plan(&api, other.clone()).await["text"][0],
        "! ./files: deletes the files of the previous upload that this one lacks",
    );
    other["upload_files"] = json!({"./files": ["kept.txt", "new.txt"]});
    assert_contains(
        &plan(&api, other).await["text"][0],
        "! ./files: deletes 1 file of the previous upload, unless changed on the host: photos/a.jpg;",
    );
    server.stop().await;
}

#[tokio::test]
async fn the_first_upload_into_the_directory_of_a_renamed_service_deletes_nothing() {
    simulate();
    let dir = tempfile::tempdir().unwrap();
    let server = TestServer::start(dir.path()).await;
    let api = Api::admin(&server).await;
    let _host = host(&server, &api, "h1", json!({}), false).await;
    let named = |name: &str| format!("services: {{{name}: {{image: 'app:1', volumes: ['./files:/files']}}}}");
    deploy_ok(&api, &named("app")).await;
    deploy_ok(&api, &named("gallery")).await;
    let mut upload = request(&named("gallery"));
    upload["uploads"] = json!({"./files": {"chunks": ["0".repeat(64)], "files": 1, "size_bytes": 0}});
    let text = plan(&api, upload).await["text"].to_string();
    assert!(text.contains("./files: uploaded") && !text.contains("deletes"), "{text}");
    server.stop().await;
}

#[tokio::test]
async fn a_renamed_service_keeps_its_port_and_its_host_path() {
    simulate();
    const WEB: &str = "{x-muster: {allow_host_paths: true}, services: {web: {image: 'web:1', ports: ['80:80'], volumes: ['/srv/web:/d']}}}";
    let dir = tempfile::tempdir().unwrap();
    let server = TestServer::start(dir.path()).await;
    let api = Api::admin(&server).await;
    let mut hosts = Vec::new();
    for name in ["h1", "h2"] {
        hosts.push(host(&server, &api, name, json!({}), false).await);
        api.call("PATCH", &format!("/hosts/{name}"), Some(json!({"allowed_paths": ["/srv"]}))).await;
    }
    assert_contains(
        &plan(&api, request(WEB)).await["destructive"][0],
        "may be empty; if the data is on another host",
    );
    deploy_ok(&api, &WEB.replace("image:", "x-muster: {placement: {host: h2}}, image:")).await;
    let renamed = WEB.replace("{web:", "{site:");
    assert_eq!(plan(&api, request(&renamed)).await["destructive"], json!([]));
    deploy_ok(&api, &renamed).await;
    assert_eq!(api.service("site").await.replicas[0].host, "h2");
    server.stop().await;
}

#[tokio::test]
async fn a_service_does_not_roll_back_onto_a_volume_that_another_has_taken_over() {
    simulate();
    let dir = tempfile::tempdir().unwrap();
    let server = TestServer::start(dir.path()).await;
    let api = Api::admin(&server).await;
    let _host = host(&server, &api, "h1", json!({}), false).await;
    deploy_ok(&api, NAMED).await;
    deploy_ok(&api, &NAMED.replace("{db: {", "{db: {image: 'proxy:1'}, postgres: {")).await;
    let (status, refused) = api.call("POST", "/services/shop/db/rollback", Some(json!({}))).await;
    assert_eq!(status, StatusCode::CONFLICT, "{refused}");
    assert_contains(
        &refused["detail"],
        "release 1 writes to volume shop_data, which now belongs to postgres",
    );
    server.stop().await;
}

#[tokio::test]
async fn bind_volume_counts_as_host_path_and_exited_service_is_not_silently_rerun() {
    simulate();
    let dir = tempfile::tempdir().unwrap();
    let server = TestServer::start(dir.path()).await;
    let api = Api::admin(&server).await;
    let mut inventory = compose_project();
    inventory["containers"][0]["mounts"][1] = json!({"storage": {"path": "/srv/pg"}, "target": "/data"});
    inventory["containers"][1]["running"] = false.into();
    inventory["containers"][1]["compose"]["restart"] = "no".into();

    let _host = host(&server, &api, "h2", inventory, true).await;
    let bound = STACK.replace("{data: {}}", "{data: {driver_opts: {type: none, o: bind, device: /srv/pg}}}");
    let planned = async |mut request: Value| {
        request["allow_host_access"] = true.into();
        plan(&api, request).await
    };
    assert_contains(
        &planned(request(&bound)).await["refusals"][0],
        "/srv/pg on h2 is in use by container shop-db-1",
    );
    assert_contains(
        &planned(adopt(&bound.replace("depends_on", "restart: always, depends_on"))).await["refusals"][0],
        "shop-app-1 has exited, but Muster would keep restarting app",
    );
    let init = planned(adopt(&bound)).await;
    assert_eq!(init["refusals"], json!([]));
    assert_contains(&init["destructive"][1], "shop-app-1 has exited; app runs again");
    let once = planned(adopt(&bound.replace("depends_on", "restart: 'no', depends_on"))).await;
    assert_eq!((&once["refusals"], once["destructive"].as_array().unwrap().len()), (&json!([]), 1), "{once}");
    server.stop().await;
}

#[tokio::test]
async fn an_adoption_that_does_not_match_or_lacks_host_access_is_refused() {
    simulate();
    let dir = tempfile::tempdir().unwrap();
    let server = TestServer::start(dir.path()).await;
    let api = Api::admin(&server).await;
    let _hosts = [
        host(&server, &api, "h1", compose_project(), false).await,
        host(&server, &api, "h2", compose_project(), true).await,
    ];
    let refusal = async |request: Value| plan(&api, request).await["refusals"][0].clone();
    let mut other = adopt(STACK);
    other["adopt"]["host"] = "h1".into();
    assert_contains(&refusal(other.clone()).await, "sudo muster agent host-access allow");
    other["adopt"] = json!({"host": "h2", "project": "blog"});
    assert_contains(&refusal(other).await, "h2 has no Docker Compose project blog");
    assert_contains(
        &refusal(adopt(NAMED)).await,
        "container shop-app-1 runs the service app, which these files do not define",
    );
    let wrong = STACK.replace("{data: {}}", "{data: {name: other}}");
    assert_contains(
        &refusal(adopt(&wrong)).await,
        "shop-db-1 mounts volume shop_data at /data, but the files mount something else",
    );
    server.stop().await;
}

#[tokio::test]
async fn an_adoption_uses_the_data_in_place_and_a_failed_one_restores_the_containers() {
    simulate();
    let dir = tempfile::tempdir().unwrap();
    let server = TestServer::start(dir.path()).await;
    let api = Api::admin(&server).await;
    let _h1 = host(&server, &api, "h1", json!({}), true).await;
    let h2 = host(&server, &api, "h2", compose_project(), true).await;
    let listed = async || api.call("GET", "/hosts/h2/compose-projects", None).await.1["items"][0].clone();
    h2.observed
        .lock()
        .unwrap()
        .image_behaviors
        .insert("docker.io/library/db:2".to_owned(), ImageBehavior::Unhealthy);
    h2.observed
        .lock()
        .unwrap()
        .image_behaviors
        .insert("docker.io/library/db:3".to_owned(), ImageBehavior::NoImage);
    assert_eq!(deploy(&api, adopt(&STACK.replace("db:1", "db:3"))).await.state, "rolled back");
    until_async("the adoption to be forgotten", async || listed().await["adopted_as"].is_null()).await;
    assert!(
        h2.observed.lock().unwrap().states.iter().flat_map(|it| &it.takeovers).all(|it| !it.stop),
        "a missing image stopped them"
    );
    let failed = deploy(&api, adopt(&STACK.replace("db:1", "db:2"))).await;
    let headline = failed.reason.as_ref().unwrap().lines().next().unwrap();
    assert!(headline.ends_with("the Compose containers are as they were before"), "{failed:?}");
    until_async("the adoption to be forgotten", async || listed().await["adopted_as"].is_null()).await;
    assert_eq!(listed().await["running"], 2);
    assert_eq!(api.call("GET", "/projects/shop", None).await.1["volumes"], json!([]));

    assert_contains(&plan(&api, adopt(STACK)).await["text"][0], "! stops shop-db-1, shop-app-1 on h2");
    assert_eq!(deploy(&api, adopt(STACK)).await.state, "done");
    assert_eq!((&listed().await["running"], &listed().await["adopted_as"]), (&json!(0), &json!("shop")));
    assert_eq!(api.deploy(STACK).await.0, StatusCode::NO_CONTENT, "the same files change nothing");

    // A later upload of the same path is ignored, and a renamed host keeps its project.
    api.call("PATCH", "/hosts/h2", Some(json!({"name": "renamed"}))).await;
    let mut update = request(&STACK.replace("app:", "web:"));
    update["uploads"] = json!({"./files": {"chunks": [], "files": 1, "size_bytes": 1}});
    assert_eq!(deploy(&api, update).await.state, "done");
    let states = h2.observed.lock().unwrap().states.clone();
    let first = states.iter().find(|it| it.takeovers.iter().any(|it| it.stop)).unwrap();
    let prepared: Vec<_> = first.replicas.iter().map(|it| it.desired).collect();
    assert_eq!(
        prepared,
        [DesiredRun::Stopped; 2],
        "the containers stop when the replicas are created and not started"
    );
    let last = states.last().unwrap();
    let replica_of = |service: &str| last.replicas.iter().find(|it| it.service == service).unwrap();
    assert_eq!(
        replica_of("web").mounts[0].source,
        MountSource::HostPath { path: "/srv/shop/files".to_owned() }
    );
    assert_eq!(replica_of("db").inherited_volumes["/logs"], "a".repeat(64));
    assert!(last.volumes.iter().any(|it| it.name == "shop_data") && last.takeovers.is_empty(), "{last:?}");
    server.stop().await;
}

#[tokio::test]
async fn no_other_files_take_over_an_adoption_in_progress() {
    simulate();
    let dir = tempfile::tempdir().unwrap();
    let server = TestServer::start(dir.path()).await;
    let api = Api::admin(&server).await;
    let _h2 = host(&server, &api, "h2", compose_project(), true).await;
    let (_, adoption) = api.call("POST", "/projects/shop/deployments", Some(adopt(STACK))).await;
    let without_data = "{services: {db: {image: 'db:1'}}}";
    assert_contains(
        &plan(&api, request(without_data)).await["refusals"][0],
        "an adoption of shop is in progress",
    );
    assert!(api.deploy(without_data).await.0.is_client_error());
    assert_eq!(api.outcome(&adoption["id"]).await.state, "done");
    assert_contains(
        &plan(&api, request(without_data)).await["destructive"][0],
        "db loses access to its data in `data`",
    );
    server.stop().await;
}
