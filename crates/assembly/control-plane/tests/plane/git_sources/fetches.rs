//! A source fetches only what it lacks and needs, and survives the loss of what it has kept.

use std::fs;
use std::path::Path;

use serde_json::json;
use testkit::{poll_until_some, within};

use super::{Repository, TIMEOUT, TOKEN, assert_outcome, compose, set_source, sync};
use crate::fixture::{TestServer, simulate};
use crate::hosting::hosts::Api;

/// The size of a file that does not compress.
const LARGE: usize = 100_000;
/// More than a commit, its trees and a few lines take.
const SMALL: usize = 10_000;

fn write_large_file(repository: &Repository, name: &str, seed: u64) {
    let mut content = vec![0; LARGE];
    fastrand::Rng::with_seed(seed).fill(&mut content);
    fs::create_dir_all(repository.path(name).parent().unwrap()).unwrap();
    fs::write(repository.path(name), content).unwrap();
}

/// Leaves the references, which then name objects that are gone.
fn damage_cache(data_dir: &Path) {
    for file in fs::read_dir(data_dir.join("git-cache/shop/git/objects/pack")).unwrap() {
        fs::remove_file(file.unwrap().path()).unwrap();
    }
}

#[tokio::test]
async fn a_commit_brings_only_its_changes_and_a_damaged_cache_is_filled_again() {
    simulate();
    let (dir, repository) = (tempfile::tempdir().unwrap(), Repository::serve().await);
    let server = TestServer::start(dir.path()).await;
    let api = Api::admin(&server).await;
    let _host = api.live_host("h1").await;
    let push = |tag: u32| repository.commit(&[("compose.yaml", &compose(&format!("web:{tag}"), ""))]);
    write_large_file(&repository, "video", 1);
    let first = push(1);
    let settings = json!({ "url": repository.url, "poll_seconds": 0 });
    api.call("PUT", "/sources/shop", Some(json!({ "settings": settings, "token": TOKEN }))).await;
    assert_outcome(&api, &first, "synced", "").await;
    assert!(repository.take_sent_bytes() > LARGE);

    let second = push(2);
    sync(&api, &second, "synced", "").await;
    assert!(repository.take_sent_bytes() < SMALL);

    damage_cache(dir.path());
    sync(&api, &push(3), "synced", "").await;
    assert_eq!(api.service("web").await.image, "web:3");

    api.call("DELETE", "/sources/shop", None).await;
    let cache = dir.path().join("git-cache/shop");
    within(TIMEOUT, "the cache's removal", poll_until_some(async || (!cache.exists()).then_some(()))).await;
    server.stop().await;
}

#[tokio::test]
async fn a_path_brings_only_its_files_and_those_that_they_name() {
    simulate();
    let (dir, repository) = (tempfile::tempdir().unwrap(), Repository::serve().await);
    repository.git(&["config", "uploadpack.allowFilter", "true"]);
    repository.git(&["config", "uploadpack.allowAnySHA1InWant", "true"]);
    let server = TestServer::start(dir.path()).await;
    let api = Api::admin(&server).await;
    let (_, _, host) = api.live_host("h1").await;
    write_large_file(&repository, "other/video", 1);
    write_large_file(&repository, "media/photo", 2);
    fs::create_dir(repository.path("app")).unwrap();
    std::os::unix::fs::symlink("../shared", repository.path("app/linked")).unwrap();
    let first = repository.commit(&[
        ("app/compose.yaml", "services: {web: {extends: {file: ../base/web.yaml, service: web}}}"),
        ("base/web.yaml", &compose("web:1", "env_file: ../app/linked/web.env")),
        ("shared/web.env", "KEY=shared"),
    ]);
    set_source(&api, &repository, "project").await;
    assert_outcome(&api, &first, "synced", "").await;
    let env = host.observed.lock().unwrap().last().replicas[0].env.clone();
    assert_eq!(env["KEY"].expose(), "shared");
    assert!(repository.take_sent_bytes() < SMALL);

    let mounting = compose("web:2", "volumes: ['../media:/media:ro'], env_file: linked/web.env");
    sync(&api, &repository.commit(&[("app/compose.yaml", &mounting)]), "synced", "").await;
    assert!((LARGE..LARGE + SMALL).contains(&repository.take_sent_bytes()));

    // This server leaves the files out, and then does not send them.
    repository.git(&["config", "uploadpack.allowAnySHA1InWant", "false"]);
    let push = |tag: &str| repository.commit(&[("app/compose.yaml", &mounting.replace("web:2", tag))]);
    sync(&api, &push("web:3"), "synced", "").await;
    assert!(repository.take_sent_bytes() > 2 * LARGE);
    sync(&api, &push("web:4"), "synced", "").await;
    assert!(repository.take_sent_bytes() < SMALL);
    assert_eq!(api.service("web").await.image, "web:4");
    server.stop().await;
}
