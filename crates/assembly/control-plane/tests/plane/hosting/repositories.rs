//! File backups in restic repositories: what they cost, what a host may do, and what damage, outages and prunes leave.

mod bucket;
mod files;
mod host;
mod interruptions;
mod site;

use std::sync::Arc;

use bucket::{Bucket, Tripwire};
use host::Endpoint;
use host_proto::task::repository::MAX_PART;
use host_proto::task::{JobKind, Outcome};
use reqwest::Method;
use restic::Id;
use serde_json::{Value, json};
use site::{BUCKET, DISK, Files, Process, Site, files_in, id_of, restore, set_bucket};
use testkit::{Machine, until_async};

use super::declared_backups::operator;

fn largest(objects: &Files) -> &str {
    objects.iter().max_by_key(|(_, content)| content.len()).unwrap().0
}

fn has_snapshot(site: &Site, backup: &Value) -> bool {
    site.objects(backup).contains_key(&format!("snapshots/{}", backup["snapshot"].as_str().unwrap()))
}

#[tokio::test]
async fn a_backup_stores_and_reads_only_what_changed() {
    for target in [DISK, BUCKET] {
        let mut site = Site::start(target).await;
        // Its pack needs two parts.
        site.write("photo", 1_200_000);
        let first = site.back_up().await;
        let before = site.objects(&first);
        site.bucket.content.lock().unwrap().reads.clear();
        site.write("new", 10_000);
        let second = site.back_up().await;

        assert_eq!(second["data_bytes"], 1_210_000);
        assert!(first["size_bytes"].as_u64().unwrap() > 1_200_000, "{first}");
        assert!((10_000..20_000).contains(&second["size_bytes"].as_u64().unwrap()), "{second}");
        let size = |objects: &Files| objects.values().map(bytes::Bytes::len).sum::<usize>();
        assert!(size(&site.objects(&second)) < size(&before) + 20_000);
        let reads = site.bucket.content.lock().unwrap().reads.clone();
        assert!(reads.iter().all(|key| !key.ends_with(largest(&before))), "{reads:?}");
        site.assert_restores(&first).await;
        site.assert_restores(&second).await;
    }
}

#[tokio::test]
async fn a_host_adds_only_true_objects_while_its_backup_runs_and_deletes_nothing() {
    let mut site = Site::start(DISK).await;
    site.write("a", 1_000);
    let first = site.back_up().await;
    let before = site.objects(&first);
    let snapshot = format!("snapshots/{}", first["snapshot"].as_str().unwrap());
    assert_eq!(
        site.endpoint(id_of(&first)).status(Method::GET, &snapshot, b"").await,
        404,
        "no task needs it"
    );

    let started = site.begin().await;
    let name = Id::of(b"x");
    let too_large = vec![0; MAX_PART + 1];
    let requests: [(Method, String, &[u8], u16); 11] = [
        (Method::GET, snapshot.clone(), b"", 200),
        (Method::DELETE, snapshot.clone(), b"", 405),
        (Method::PUT, snapshot.clone(), b"x", 405),
        (Method::PATCH, snapshot.clone(), b"x", 422),
        // It would be forgotten if this backup failed.
        (Method::PATCH, snapshot.clone(), &before[&snapshot], 409),
        (Method::PATCH, format!("config/{name}"), b"x", 403),
        (Method::PATCH, format!("keys/{name}"), b"x", 403),
        (Method::GET, "keys".to_owned(), b"", 403),
        (Method::PATCH, format!("locks/{name}"), b"x", 404),
        (Method::GET, "data/..%2F..%2Fconfig".to_owned(), b"", 400),
        (Method::PATCH, format!("data/{}", Id::of(&too_large)), &too_large, 413),
    ];
    for (method, path, body, status) in requests {
        assert_eq!(started.endpoint.status(method.clone(), &path, body).await, status, "{method} {path}");
    }
    let console = site.process.server().console;
    let join = site.operator.call_ok("POST", "/join-tokens", json!({})).await;
    let other = Machine::named("h2").join(console, join["token"].as_str().unwrap()).await.unwrap();
    for (token, status) in [(other.host_token.expose(), 404), ("wrong", 401)] {
        let endpoint = Endpoint::new(console, token, &started.id, Tripwire::default());
        assert_eq!(endpoint.status(Method::GET, &snapshot, b"").await, status);
        assert_eq!(endpoint.status(Method::PATCH, &format!("data/{name}"), b"x").await, status);
    }
    assert!(site.objects(&first) == before);

    site.write("b", 1_000);
    site.send(&started).await.unwrap();
    let second_snapshot = started.endpoint.status(Method::PATCH, &format!("snapshots/{name}"), b"x").await;
    assert_eq!(second_snapshot, 409);
    site.agent.report(&started.task, Outcome::failed("the disk broke"));
    site.until_state(&started.id, "failed").await;
    assert_eq!(started.endpoint.status(Method::PATCH, &format!("data/{name}"), b"x").await, 404);
    let data = |objects: &Files| objects.keys().filter(|path| !path.starts_with("index/")).count();
    until_async("the removal of its leftovers", async || data(&site.objects(&first)) <= data(&before)).await;
    site.until_idle().await;
    site.assert_restores(&first).await;
}

#[tokio::test]
async fn a_snapshot_without_its_data_is_no_backup() {
    let mut site = Site::start(DISK).await;
    site.write("a", 1_000);
    let first = site.back_up().await;
    site.write("b", 100_000);
    let started = site.begin().await;
    let outcome = site.send(&started).await.unwrap();
    site.replace(&first, largest(&site.objects(&first)), None);
    site.agent.report(&started.task, outcome);
    let failed = site.until_state(&started.id, "failed").await;
    assert!(failed["error"].as_str().unwrap().contains("is damaged"), "{failed}");

    site.until_idle().await;
    site.until_state(id_of(&first), "succeeded").await;
    site.assert_restores(&first).await;
    let next = site.back_up().await;
    site.assert_restores(&next).await;
}

#[tokio::test]
async fn without_a_scan_a_backup_still_does_not_build_on_a_corrupt_pack() {
    let mut site = Site::start(BUCKET).await;
    site.write("photo", 100_000);
    let first = site.back_up().await;
    let objects = site.objects(&first);
    let pack = largest(&objects);
    site.replace(&first, pack, Some(vec![0; objects[pack].len()].into()));

    let started = site.begin().await;
    let outcome = site.send(&started).await.unwrap();
    site.agent.report(&started.task, outcome);
    let path = format!("/backups/{}", started.id);
    let mut second =
        site.operator.poll_until("its end", &path, |backup| backup["finished_at"].is_string()).await;
    // On a slow machine, only the check after the backup notices.
    if second["state"] == "failed" {
        second = site.back_up().await;
    }
    site.assert_restores(&second).await;
    site.until_state(id_of(&first), "missing").await;
}

#[tokio::test]
async fn a_backup_waits_on_the_server_while_the_bucket_is_down() {
    let mut site = Site::start(BUCKET).await;
    let mut repositories = Vec::new();
    for name in ["first", "second"] {
        site.write(name, 50_000);
        site.bucket.content.lock().unwrap().is_down = true;
        let waiting = site.back_up_until("uploading").await;
        assert_eq!(waiting["restorable"], true);
        assert!(waiting["size_bytes"].as_u64().unwrap() < 70_000, "{waiting}");
        let path = format!("/backups/{}", id_of(&waiting));
        site.operator.poll_until("the failed upload", &path, |backup| backup["error"].is_string()).await;

        site.bucket.content.lock().unwrap().is_down = false;
        set_bucket(&site.operator, &site.bucket).await;
        let done = site.until_state(id_of(&waiting), "succeeded").await;
        site.assert_restores(&done).await;
        repositories.push(done["repository"].clone());
    }
    assert_eq!(repositories[0], repositories[1]);
}

#[tokio::test]
async fn an_empty_backup_is_a_backup_unless_the_volume_had_data() {
    let mut site = Site::start(DISK).await;
    for _ in 0..2 {
        let empty = site.back_up().await;
        assert_eq!(empty["data_bytes"], 0);
        site.assert_restores(&empty).await;
    }
    site.write("upload", 10);
    site.back_up().await;
    site.remove("upload");
    let failed = site.back_up_until("failed").await;
    let error = failed["error"].as_str().unwrap();
    assert!(error.starts_with(host_proto::task::backup::EMPTY_VOLUME_ERROR), "{error}");
    assert!(error.contains("put a file such as .keep into it"), "{error}");
}

#[tokio::test]
async fn the_trash_and_a_running_restore_hold_off_a_prune_and_the_last_backup_takes_its_repository() {
    let mut site = Site::start(BUCKET).await;
    site.write("a", 50_000);
    let trashed = site.back_up().await;
    site.operator.call_ok("DELETE", &format!("/backups/{}", id_of(&trashed)), Value::Null).await;
    site.remove("a");
    site.write("b", 50_000);
    let purged = site.back_up().await;
    site.write("c", 50_000);
    let restored = site.back_up().await;

    site.operator.call_ok("POST", "/restores", json!({ "backups": [restored["id"]] })).await;
    let job = site.agent.next_job().await;
    let JobKind::Restore { items } = &job.work else { panic!("not a restore: {job:?}") };
    site.purge(&purged).await;
    until_async("the deletion", async || site.list().await.len() == 1).await;
    let access = items[0].snapshot.as_ref().unwrap();
    let endpoint = site.endpoint(id_of(&restored));
    let files = restore(Arc::new(endpoint.clone()), access.key.expose(), &access.id).await.unwrap();
    assert!(files == files_in(&site.volume()));
    assert_eq!(endpoint.status(Method::PATCH, &format!("data/{}", Id::of(b"x")), b"x").await, 404);
    assert!(has_snapshot(&site, &purged));

    site.agent.report(&job.id, Outcome::failed("the disk is full"));
    site.until_idle().await;
    assert!(!has_snapshot(&site, &purged));
    site.assert_restores(&trashed).await;
    site.assert_restores(&restored).await;

    site.operator.call_ok("DELETE", &format!("/trash/{}", id_of(&trashed)), Value::Null).await;
    site.purge(&restored).await;
    site.until_idle().await;
    assert!(site.bucket.content.lock().unwrap().objects.is_empty());
}

#[tokio::test]
async fn an_agent_without_the_feature_sends_tar_and_is_given_no_snapshot() {
    let mut site = Site::start(DISK).await;
    site.write("a", 10);
    let backup = site.back_up().await;
    site.reconnect(&[]).await;
    let (status, refusal) =
        site.operator.call("POST", "/restores", json!({ "backups": [backup["id"]] })).await;
    assert_eq!(status, 409);
    assert!(refusal["detail"].as_str().unwrap().contains("muster hosts upgrade"), "{refusal}");

    let tar = site.operator.call_ok("POST", "/backups", json!({ "project": "shop", "volume": "data" })).await;
    assert!(tar["location"].as_str().unwrap().ends_with(".tar.zst.age"), "{tar}");
    assert!(matches!(site.agent.next_job().await.work, JobKind::Backup(job) if job.repository.is_none()));
}

#[tokio::test]
async fn a_new_endpoint_must_have_the_repositories_too() {
    let mut site = Site::start(BUCKET).await;
    site.write("a", 50_000);
    let backup = site.back_up().await;
    let all = site.bucket.content.lock().unwrap().objects.clone();
    let mut incomplete = all.clone();
    incomplete.remove(largest(&all));
    let other = Bucket::start(Tripwire::default()).await;
    other.content.lock().unwrap().objects = incomplete;
    let (status, refusal) = set_bucket(&site.operator, &other).await;
    assert_eq!(status, 409);
    assert!(
        refusal["detail"].as_str().unwrap().contains(backup["repository"].as_str().unwrap()),
        "{refusal}"
    );

    other.content.lock().unwrap().objects = all;
    assert_eq!(set_bucket(&site.operator, &other).await.0, 200);
    site.bucket = other;
    let next = site.back_up().await;
    assert_eq!(next["repository"], backup["repository"]);
    site.assert_restores(&next).await;
}

#[tokio::test]
async fn another_server_finds_the_backups_and_never_prunes_their_repository() {
    let mut site = Site::start(BUCKET).await;
    site.write("a", 50_000);
    let first = site.back_up().await;
    site.remove("a");
    site.write("b", 50_000);
    let second = site.back_up().await;
    let key = site.operator.call_ok("POST", "/backup-key/export", Value::Null).await;

    let dir = tempfile::tempdir().unwrap();
    let other = Process::start(dir.path()).await;
    let operator = operator(other.server()).await;
    operator.call_ok("POST", "/backup-key/import", json!({ "text": key["identity"] })).await;
    set_bucket(&operator, &site.bucket).await;
    for backup in [&first, &second] {
        let path = format!("/backups/{}", id_of(backup));
        let found = operator.poll_until("the scan", &path, |found| found["state"] == "succeeded").await;
        for field in ["repository", "snapshot", "data_bytes", "size_bytes"] {
            assert_eq!(found[field], backup[field], "{field}");
        }
    }

    let mut expected = site.objects(&first);
    expected.remove(&format!("snapshots/{}", first["snapshot"].as_str().unwrap()));
    for collection in ["backups", "trash"] {
        operator.call_ok("DELETE", &format!("/{collection}/{}", id_of(&first)), Value::Null).await;
    }
    until_async("the end of the snapshot", async || !has_snapshot(&site, &first)).await;
    site.process = other;
    site.operator = operator;
    site.until_idle().await;
    assert!(site.objects(&first) == expected);
}

mod full {
    use super::*;

    #[tokio::test]
    #[ignore = "runs in make test-full"]
    async fn after_a_lost_or_corrupt_pack_the_next_backup_is_whole_and_the_earlier_one_is_missing() {
        for (target, is_lost) in [(DISK, false), (BUCKET, false), (BUCKET, true)] {
            let mut site = Site::start(target).await;
            site.write("photo", 100_000);
            let first = site.back_up().await;
            let objects = site.objects(&first);
            let pack = largest(&objects);
            let mut corrupt = objects[pack].to_vec();
            corrupt[500] ^= 1;
            site.replace(&first, pack, (!is_lost).then(|| corrupt.into()));

            site.operator.call_ok("POST", &format!("/backup-targets/{target}/scan"), Value::Null).await;
            assert_eq!(site.until_state(id_of(&first), "missing").await["restorable"], false);
            let second = site.back_up().await;
            assert_ne!(second["repository"], first["repository"]);
            site.assert_restores(&second).await;

            site.replace(&first, pack, Some(objects[pack].clone()));
            site.until_idle().await;
            site.operator.call_ok("POST", &format!("/backup-targets/{target}/scan"), Value::Null).await;
            site.until_state(id_of(&first), "succeeded").await;
        }
    }
}
