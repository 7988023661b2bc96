//! Changes of a database's major version or C library, by a reload or in place.

use std::sync::{Arc, Mutex};
use std::time::Duration;

use serde_json::json;
use testkit::sim_host::SimHostState;
use testkit::{ImageBehavior, poll_until_some, within};

use super::{DATA, Truth, assert_ends, database, join, plan, project, with_project};
use crate::fixture::{TestServer, simulate};
use crate::git_sources::{Repository, assert_outcome, set_source};
use crate::hosting::hosts::{Api, deploy_ok};

#[tokio::test]
async fn a_major_upgrade_loses_no_write_whichever_step_fails() {
    simulate();
    let (dir, truth) = (tempfile::tempdir().unwrap(), Arc::<Mutex<Truth>>::default());
    let server = TestServer::start(dir.path()).await;
    let api = Api::admin(&server).await;
    let host = join(&server, &api, "h1", &truth).await;
    let file =
        |web, tag: &str| project(web, &database("db", &format!("postgres:{tag}"), "/var/lib/postgresql", ""));
    deploy_ok(&api, &project(1, &database("db", "postgres:17", DATA, ""))).await;
    let refused = plan(&api, &project(1, &database("db", "postgres:18", DATA, ""))).await;
    assert!(refused["refusals"].to_string().contains("mount `db` at /var/lib/postgresql,"), "{refused:#}");
    let lines = plan(&api, &file(1, "18")).await["destructive"].as_array().unwrap().clone();
    assert!(
        lines.len() == 1 && lines[0].to_string().contains("major upgrade from PostgreSQL 17 to 18 by dump"),
        "{lines:?}"
    );

    for (tag, behavior, failing, reason) in [
        ("81", Some(ImageBehavior::NoImage), None, "no such image"),
        ("18", None, Some("dump"), "the dump broke"),
        ("18-bad", Some(ImageBehavior::Crashes), None, "exited with code 3"),
        ("18", None, Some("load"), "the load broke"),
    ] {
        host.lock()
            .unwrap()
            .image_behaviors
            .extend(behavior.map(|it| (format!("docker.io/library/postgres:{tag}"), it)));
        truth.lock().unwrap().failing = failing;
        let first = api.service("db").await.replicas.remove(0).id;
        let ended = assert_ends(&api, api.deploy(&file(1, tag)).await, "rolled back", reason).await;
        assert!(!ended["next_step"].to_string().contains("--data"), "nothing has changed: {ended:#}");
        truth.lock().unwrap().assert_nothing_is_lost();
        let has_stopped = api.service("db").await.replicas.iter().all(|it| it.id != first);
        assert_eq!(has_stopped, tag == "18-bad" || failing == Some("load"), "{reason}");
    }

    truth.lock().unwrap().failing = Some("job");
    assert_ends(&api, api.deploy(&file(2, "18")).await, "failed", "the data has been switched: db").await;
    assert_eq!([api.service("db").await.image, api.service("web").await.image], ["postgres:18", "web:1"]);
    truth.lock().unwrap().assert_nothing_is_lost();
    assert_ends(&api, api.call("POST", "/deployments/6/undo", None).await, "done", "").await;
    assert_eq!(api.service("db").await.image, "postgres:17");
    assert!(truth.lock().unwrap().ran.values().all(|it| it.len() == 1));
    assert_eq!(api.call("GET", "/holds", None).await.1["items"], json!([]));
}

#[tokio::test]
async fn the_version_behind_a_tag_without_one_comes_from_its_host() {
    simulate();
    let (dir, truth) = (tempfile::tempdir().unwrap(), Arc::<Mutex<Truth>>::default());
    let server = TestServer::start(dir.path()).await;
    let api = Api::admin(&server).await;
    let host = join(&server, &api, "h1", &truth).await;
    for (tag, major) in [("latest", "17"), ("alpine", "18")] {
        let image = host_proto::report::ResolvedImage {
            digest: format!("sha256:{}", major.repeat(32)),
            local: false,
            versions: [("PG_MAJOR".to_owned(), major.to_owned())].into(),
        };
        host.lock().unwrap().images.insert(format!("docker.io/library/postgres:{tag}"), image);
    }
    let file = |tag: &str, target: &str| project(1, &database("db", &format!("postgres:{tag}"), target, ""));
    deploy_ok(&api, &file("latest", DATA)).await;
    let same = plan(&api, &file("17", DATA)).await;
    assert!(!same.to_string().contains("major upgrade"), "{same:#}");

    let first = api.service("db").await.replicas.remove(0).id;
    let reason = "PostgreSQL 18, which cannot read the data of 17";
    assert_ends(&api, api.deploy(&file("alpine", DATA)).await, "rolled back", reason).await;
    assert!(api.service("db").await.replicas.iter().any(|replica| replica.id == first));

    let upgrade = file("18", "/var/lib/postgresql");
    let planned = plan(&api, &upgrade).await;
    assert!(planned["destructive"].to_string().contains("from PostgreSQL 17 to 18 by dump"), "{planned:#}");
    assert_ends(&api, api.deploy(&upgrade).await, "done", "").await;
    truth.lock().unwrap().assert_nothing_is_lost();
    assert_eq!(api.call("GET", "/holds", None).await.1["items"], json!([]));
}

/// Makes a host report these variables for an image.
fn state_versions(host: &Mutex<SimHostState>, image: &str, variables: &[(&str, &str)]) {
    let resolved = host_proto::report::ResolvedImage {
        digest: format!("sha256:{}", "1".repeat(64)),
        local: false,
        versions: variables.iter().map(|&(name, value)| (name.to_owned(), value.to_owned())).collect(),
    };
    host.lock().unwrap().images.insert(image.to_owned(), resolved);
}

#[tokio::test]
async fn postgresql_gets_another_c_library_only_by_a_reload() {
    let file = |image: &str| project(1, &database("db", image, DATA, ""));
    with_project(&file("postgres:16-alpine"), async |api, host| {
        let own = "example.com/postgres:16";
        state_versions(host, own, &[("PG_MAJOR", "16"), ("PG_VERSION", "16.10-1.pgdg13+1")]);
        assert!(plan(api, &file(own)).await.to_string().contains("sorts text as"));
        let first = api.service("db").await.replicas.remove(0).id;
        assert_ends(api, api.deploy(&file(own)).await, "rolled back", "would corrupt indexes").await;
        assert!(api.service("db").await.replicas.iter().any(|replica| replica.id == first));

        assert_ends(api, api.deploy(&file("postgres:16")).await, "done", "").await;
        assert_ne!(api.call("GET", "/trash", None).await.1["items"], json!([]));
        assert_ends(api, api.deploy(&file(own)).await, "done", "").await;
        assert_eq!(api.call("GET", "/holds", None).await.1["items"], json!([]));
    })
    .await;
}

#[tokio::test]
async fn an_upgrade_in_place_rolls_back_if_the_pulled_image_skips_a_series() {
    let file = |image: &str| project(1, &database("db", image, "/data/db", "backup_before_deploy: false"));
    with_project(&file("mongo:8.0"), async |api, host| {
        state_versions(host, "docker.io/library/mongo:9", &[("MONGO_VERSION", "9.1.0")]);
        assert!(plan(api, &file("mongo:9")).await["destructive"].to_string().contains("9 in place"));
        let reason = "MongoDB 9.1, which cannot read the data of 8.0";
        assert_ends(api, api.deploy(&file("mongo:9")).await, "rolled back", reason).await;
    })
    .await;
}

#[tokio::test]
async fn a_restored_volume_with_a_docker_name_causes_a_warning_only_when_that_name_changes() {
    let file =
        |image: &str, volume: &str| project(1, &database("db", image, DATA, "")).replace("db: {}", volume);
    let named = "db: {name: shop_db}";
    with_project(&file("postgres:16", named), async |api, _| {
        let warning = "keeps its Docker volume";
        assert!(plan(api, &file("postgres:16.1", "db: {}")).await.to_string().contains(warning));
        deploy_ok(api, &file("postgres:17", named)).await;
        assert!(!plan(api, &file("postgres:17.1", named)).await.to_string().contains(warning));
    })
    .await;
}

#[tokio::test]
async fn the_old_volume_cannot_be_deleted_before_the_dump_is_loaded() {
    simulate();
    let (dir, truth) = (tempfile::tempdir().unwrap(), Arc::<Mutex<Truth>>::default());
    let server = TestServer::start(dir.path()).await;
    let api = Api::admin(&server).await;
    let host = join(&server, &api, "h1", &truth).await;
    deploy_ok(&api, &project(1, &database("db", "postgres:16", DATA, ""))).await;
    let image = "docker.io/library/postgres:17";
    host.lock().unwrap().image_behaviors.insert(image.to_owned(), ImageBehavior::Slow);
    assert_eq!(api.deploy(&project(1, &database("db", "postgres:17", DATA, ""))).await.0, 201);
    let replaced = poll_until_some(async || {
        let (_, volumes) = api.call("GET", "/volumes", None).await;
        volumes["items"].as_array()?.iter().find(|it| it["state"] == "replaced").cloned()
    });
    let old = within(Duration::from_mins(3), "the switch", replaced).await;
    let (status, body) = api.call("DELETE", &format!("/volumes/{}", old["id"].as_str().unwrap()), None).await;
    assert!(status == 409 && body.to_string().contains("is loading a dump"), "{status} {body}");
}

#[tokio::test]
async fn each_engine_changes_its_major_version_as_it_can() {
    simulate();
    let dir = tempfile::tempdir().unwrap();
    let server = TestServer::start(dir.path()).await;
    let api = Api::admin(&server).await;
    let _host = api.live_host("h1").await;
    let cases: [(_, _, &[_]); 5] = [
        (
            "postgres:16.2",
            DATA,
            &[
                ("postgres:16.3", "major_upgrade: reload", ""),
                ("postgres:16-alpine", "", "from glibc to musl (Alpine) by dump"),
                ("postgres:16-alpine", "major_upgrade: in_place", "reindexdb"),
                ("example.com/postgres:16", "", ""),
                ("example.com/postgres:16", "major_upgrade: reload", "PostgreSQL 16 by dump"),
                ("postgres:15", "", "downgrade"),
                ("postgres:17", "major_upgrade: in_place", "17 in place"),
            ],
        ),
        (
            "mysql:8.0",
            "/var/lib/mysql",
            &[("mysql:8.0.40", "", ""), ("mysql:8.4", "", "8.4 in place"), ("mysql:9", "", "9 by dump")],
        ),
        (
            "mariadb:10.6",
            "/var/lib/mysql",
            &[
                ("mariadb:11.4", "", "MARIADB_AUTO_UPGRADE"),
                ("mariadb:10.11", "major_upgrade: reload", "10.11 by dump"),
            ],
        ),
        (
            "mongo:6",
            "/data/db",
            &[("mongo:7.0", "", "featureCompatibilityVersion"), ("mongo:8", "", "8 by dump")],
        ),
        ("redis:7", "/data", &[("redis:8", "", ""), ("valkey/valkey:8", "", "RDB format")]),
    ];
    for (from, target, changes) in cases {
        deploy_ok(&api, &project(1, &database("db", from, target, ""))).await;
        for (to, keys, expected) in changes {
            let plan = plan(&api, &project(1, &database("db", to, target, keys))).await;
            let lines = plan["destructive"].to_string();
            assert!(
                lines.contains(expected) && (lines == "[]") == expected.is_empty(),
                "{from} to {to}: {plan:#}"
            );
            assert_eq!(plan["refusals"], json!([]));
        }
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn git_waits_for_approval_of_a_major_upgrade() {
    let (dir, repository) = (tempfile::tempdir().unwrap(), Repository::serve().await);
    let server = TestServer::start(dir.path()).await;
    let api = Api::admin(&server).await;
    let _host = api.live_host("h1").await;
    deploy_ok(&api, &project(1, &database("db", "postgres:16", DATA, ""))).await;
    let commit =
        repository.commit(&[("app/compose.yaml", &project(1, &database("db", "postgres:17", DATA, "")))]);
    set_source(&api, &repository, "project").await;
    assert_outcome(&api, &commit, "waiting", "major upgrade from PostgreSQL 16 to 17").await;
    assert_eq!(api.service("db").await.image, "postgres:16");
}
