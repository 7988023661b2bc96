//! The files of a snapshot: listing, downloading, and restoring one of them.

use std::ffi::OsStr;
use std::fs;
use std::os::unix::ffi::OsStrExt;
use std::os::unix::fs::{PermissionsExt, symlink};

use api_base::ClientError;
use host_proto::task::{JobKind, Outcome};
use hosting_api::Client;
use hosting_api::backup_data::BackupEntryKind;
use reqwest::Method;
use serde_json::{Value, json};

use super::largest;
use super::site::{BUCKET, DISK, Site, Started, id_of};

async fn download(client: &Client, backup: &Value, path: &str) -> Result<Vec<u8>, ClientError> {
    let mut download = client.download_backup(id_of(backup), Some(path)).await?;
    let mut content = Vec::new();
    while let Some(chunk) = download.chunk().await? {
        content.extend_from_slice(&chunk);
    }
    Ok(content)
}

fn names_in(archive: &[u8]) -> Vec<String> {
    let mut archive = tar::Archive::new(archive);
    let name = |entry: tar::Entry<'_, &[u8]>| entry.path().unwrap().display().to_string();
    archive.entries().unwrap().map(Result::unwrap).map(name).collect()
}

#[tokio::test]
async fn every_listed_file_can_be_downloaded_whatever_its_name() {
    let mut site = Site::start(BUCKET).await;
    let directory = site.volume().join("a b");
    fs::create_dir(&directory).unwrap();
    let names: [&[u8]; 5] = [b"100%.txt", b"a%20b", b"caf\xe9", b"line\nbreak", b"x&y+z"];
    for name in names {
        let path = directory.join(OsStr::from_bytes(name));
        fs::write(&path, name).unwrap();
        fs::set_permissions(&path, fs::Permissions::from_mode(0o640)).unwrap();
    }
    symlink("/etc/passwd", site.volume().join("link")).unwrap();
    let backup = site.back_up().await;
    let client = site.process.server().hosting_admin().await;

    let top = client.backup_files(id_of(&backup), None, false, None).await.unwrap().items;
    let kinds: Vec<_> = top.iter().map(|entry| (entry.path.as_str(), entry.kind)).collect();
    assert_eq!(kinds, [("a b", BackupEntryKind::Directory), ("link", BackupEntryKind::Symlink)]);
    let mut after = String::new();
    for name in names {
        let query = api_base::client::percent_encode(&after);
        let path = format!("/backups/{}/files?path=/a%20b/&limit=1&after={query}", id_of(&backup));
        let page = site.operator.call_ok("GET", &path, Value::Null).await;
        let entry = &page["items"][0];
        assert_eq!([&entry["permissions"], &entry["size_bytes"]], [&json!("0640"), &json!(name.len())]);
        assert_eq!(download(&client, &backup, entry["path"].as_str().unwrap()).await.unwrap(), name);
        page["next"].as_str().unwrap_or_default().clone_into(&mut after);
    }
    assert_eq!(after, "");
    assert_eq!(names_in(&download(&client, &backup, "a b").await.unwrap()).len(), 6);
    for (path, status) in [("link", 409), ("link/x", 404), ("missing", 404), ("a b/../link", 422)] {
        assert_eq!(download(&client, &backup, path).await.unwrap_err().status(), Some(status), "{path}");
    }
    let audit = site.operator.call_ok("GET", "/audit?action=backup.download", Value::Null).await;
    assert_eq!([&audit["total"], &audit["items"][0]["object"]], [&json!(6), &json!("volume/shop/data")]);
}

#[tokio::test]
async fn the_pages_of_a_recursive_listing_have_every_path_once() {
    let mut site = Site::start(DISK).await;
    fs::create_dir_all(site.volume().join("top/a/b")).unwrap();
    for name in ["other", "top/a/b/c", "top/a/d", "top/a.txt"] {
        fs::write(site.volume().join(name), name).unwrap();
    }
    let backup = site.back_up().await;
    for limit in [1, 2, 5] {
        let mut listed = Vec::new();
        let mut next = Some(String::new());
        while let Some(after) = next {
            let query = format!("path=top&recursive=true&limit={limit}&after={after}");
            let path = format!("/backups/{}/files?{query}", id_of(&backup));
            let page = site.operator.call_ok("GET", &path, Value::Null).await;
            listed.extend(page["items"].as_array().unwrap().iter().map(|entry| entry["path"].clone()));
            next = page["next"].as_str().map(api_base::client::percent_encode);
        }
        assert_eq!(json!(listed), json!(["top/a", "top/a/b", "top/a/b/c", "top/a/d", "top/a.txt"]));
    }
}

#[tokio::test]
async fn a_database_comes_with_its_journal_and_a_damaged_file_never_looks_whole() {
    let mut site = Site::start(DISK).await;
    site.write("app.db", 700);
    site.write("app.db-wal", 100);
    site.write("video", 1_200_000);
    let backup = site.back_up().await;
    let client = site.process.server().hosting_admin().await;
    assert_eq!(names_in(&download(&client, &backup, "app.db").await.unwrap()), ["app.db", "app.db-wal"]);
    assert_eq!(download(&client, &backup, "video").await.unwrap().len(), 1_200_000);

    let objects = site.objects(&backup);
    let pack = largest(&objects);
    let mut damaged = objects[pack].to_vec();
    damaged[1_100_000] ^= 1;
    site.replace(&backup, pack, Some(damaged.into()));
    assert!(download(&client, &backup, "video").await.is_err());
    assert!(download(&client, &backup, "").await.is_err());
}

/// Starts the restore of `old`. Returns its path in the API, and the backup that comes first.
async fn restore_old(site: &mut Site, backup: &Value) -> (String, Started) {
    let request = json!({ "backup": backup["id"], "path": "./old" });
    let restore = site.operator.call_ok("POST", "/file-restores", request).await;
    let job = site.agent.next_job().await;
    let JobKind::Backup(first) = job.work else { panic!("not a backup: {job:?}") };
    assert!(!first.stop);
    assert_eq!(restore["previous_backup"], first.backup_id);
    let endpoint = site.endpoint(&first.backup_id);
    let started = Started { endpoint, id: first.backup_id, task: job.id, access: *first.repository.unwrap() };
    (format!("/file-restores/{}", id_of(&restore)), started)
}

#[tokio::test]
async fn a_file_is_replaced_only_once_a_backup_has_it() {
    let mut site = Site::start(DISK).await;
    site.write("old", 100);
    let backup = site.back_up().await;
    fs::write(site.volume().join("old"), "damaged").unwrap();
    let snapshot = format!("snapshots/{}", backup["snapshot"].as_str().unwrap());
    let source = site.endpoint(id_of(&backup));

    let (path, first) = restore_old(&mut site, &backup).await;
    site.agent.report(&first.task, Outcome::failed("no space left"));
    let failed = site.operator.poll_until("the failure", &path, |restore| restore["state"] == "failed").await;
    assert!(failed["error"].as_str().unwrap().starts_with("nothing was changed"), "{failed}");

    let (path, first) = restore_old(&mut site, &backup).await;
    assert_eq!(source.status(Method::GET, &snapshot, b"").await, 404);
    let outcome = site.send(&first).await.unwrap();
    site.agent.report(&first.task, outcome);
    let job = site.agent.next_job().await;
    let JobKind::Restore { items } = &job.work else { panic!("not a restore: {job:?}") };
    assert_eq!(items[0].paths, ["old"]);
    assert_eq!(source.status(Method::GET, &snapshot, b"").await, 200);
    assert_eq!(
        site.operator.call("DELETE", &format!("/backups/{}", id_of(&backup)), Value::Null).await.0,
        409
    );
    site.agent.report(&job.id, Outcome::default());
    site.operator.poll_until("the restore", &path, |restore| restore["state"] == "succeeded").await;
    assert_eq!(source.status(Method::GET, &snapshot, b"").await, 404);

    let previous = site.until_state(&first.id, "succeeded").await;
    assert!(previous["warnings"].to_string().contains("only by its ID"), "{previous}");
    let client = site.process.server().hosting_admin().await;
    assert_eq!(download(&client, &previous, "old").await.unwrap(), b"damaged");
    let mut latest = site.list().await;
    latest.retain(|listed| listed["latest"] == true);
    assert_eq!(
        latest.iter().map(id_of).collect::<Vec<_>>(),
        [id_of(&backup)],
        "the next file comes from it too"
    );
}

#[tokio::test]
async fn a_restore_needs_a_path_of_the_backup_and_an_agent_that_knows_paths() {
    let mut site = Site::start(DISK).await;
    site.write("old", 100);
    let backup = site.back_up().await;
    site.reconnect(&[]).await;
    for (path, expected, text) in
        [("/", 422, "whole volume"), ("new", 404, "has no"), ("old", 409, "too old")]
    {
        let request = json!({ "backup": backup["id"], "path": path });
        let (status, problem) = site.operator.call("POST", "/file-restores", request).await;
        assert!(status == expected && problem.to_string().contains(text), "{path}: {problem}");
    }
    assert_eq!(site.list().await.len(), 1);
}
