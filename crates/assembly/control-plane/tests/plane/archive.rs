//! Backups: created while agents report, restored faithfully, and rejected if corrupt or tampered with.

use std::fs::{self, File};
use std::io::Read;
use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use control_plane::archive::{self, ArchiveError, BackupSummary, Restored};
use control_plane::config::Storage;
use control_plane::{App, RawConfig};
use flate2::read::GzDecoder;
use flate2::write::GzEncoder;
use opamp_proto::wire::AgentToServer;
use testkit::raw::Connection;
use testkit::until_async;

use crate::fixture::{TestServer, full_report, overview, settings, validated_config, wait_for_agent};

pub(crate) fn backup(data_dir: &Path, to: &Path, build: &str) -> Result<BackupSummary, ArchiveError> {
    tokio::task::block_in_place(|| archive::backup(&Storage::local(data_dir), to, None, build))
}

pub(crate) fn restore(file: &Path, data_dir: &Path, key: Option<&Path>) -> Result<Restored, ArchiveError> {
    tokio::task::block_in_place(|| archive::restore(file, &Storage::local(data_dir), key))
}

/// Initializes a data directory by starting and stopping a server, once with TLS and once without.
async fn init_data_dir(dir: &Path) {
    let server = TestServer::start_with(RawConfig { insecure_http: false, ..settings(dir) }).await;
    server.stop().await;
    let server = TestServer::start(dir).await;
    server.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn backup_under_load_is_restored_and_reported() {
    let dir = tempfile::tempdir().unwrap();
    let (data, file, new) = (dir.path().join("data"), dir.path().join("b.tar.gz"), dir.path().join("new"));
    let server = TestServer::start(&data).await;
    let password = server.first_start.admin_password.clone().unwrap();
    let done = Arc::new(AtomicBool::new(false));
    let (opamp, bearer, stop) = (server.opamp, server.bearer(), done.clone());
    let reporting = tokio::spawn(async move {
        let mut connection = Connection::websocket(opamp, &[("authorization", &bearer)]).await;
        let mut number = 0;
        while !stop.load(Ordering::Relaxed) || number < 1000 {
            number += 1_u16;
            let mut uid = [7; 16];
            uid[..2].copy_from_slice(&number.to_be_bytes());
            let report = AgentToServer {
                instance_uid: uid.to_vec().into(),
                agent_description: None,
                ..full_report(1)
            };
            assert!(connection.round_trip(&report).await.error_response.is_none());
            if number == u16::MAX {
                break;
            }
        }
        number
    });
    let admin = server.admin().await;
    until_async("a hundred agents", async || overview(&admin).await.unwrap().agents.total >= 100).await;
    assert_eq!(overview(&admin).await.unwrap().restored_at, None);
    let (from, to) = (data.clone(), file.clone());
    let summary = tokio::task::spawn_blocking(move || backup(&from, &to, "1.2.3")).await.unwrap().unwrap();
    done.store(true, Ordering::Relaxed);
    assert!((100..=u64::from(reporting.await.unwrap())).contains(&summary.counts.agents), "{summary:?}");
    assert!(matches!(backup(&data, &file, "1.2.3"), Err(ArchiveError::Exists(_))));
    server.stop().await;

    let key = data.join("master.key");
    let restored = restore(&file, &new, Some(&key)).unwrap();
    assert_eq!((restored.counts, &*restored.build), (summary.counts, "1.2.3"));
    assert!(!new.join("master.key").exists(), "the key is never in it");
    assert!(matches!(restore(&file, &new, None), Err(ArchiveError::NotEmpty(_))));
    let server = TestServer::start_with(RawConfig { key_file: Some(key), ..settings(&new) }).await;
    assert_eq!(server.first_start.admin_password, None);
    let admin = server.log_in(&password).await;
    let overview = overview(&admin).await.unwrap();
    assert!(overview.restored_at.is_some());
    assert_eq!(overview.agents.total, summary.counts.agents);
    server.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn missing_or_wrong_key_fails_before_writing() {
    let dir = tempfile::tempdir().unwrap();
    let (data, file, new) = (dir.path().join("data"), dir.path().join("b.tar.gz"), dir.path().join("new"));
    init_data_dir(&data).await;
    let summary = backup(&data, &file, "1").unwrap();
    let other = dir.path().join("other");
    init_data_dir(&other).await;
    let wrong = restore(&file, &new, Some(&other.join("master.key"))).unwrap_err().to_string();
    assert!(wrong.contains(&summary.key_id) && wrong.contains("encrypted with key"), "{wrong}");
    let missing = restore(&file, &new, Some(&other.join("nothing"))).unwrap_err().to_string();
    assert!(missing.contains("is missing"), "{missing}");
    assert!(!new.exists());
    let unnamed = restore(&file, &new, None).unwrap_err().to_string();
    assert!(unnamed.contains("--key-file") && !new.exists(), "{unnamed}");
    restore(&file, &new, Some(&data.join("master.key"))).unwrap();
    // A server that starts without the key fails, and does not generate a new one.
    let error = App::build(validated_config(settings(&new))).await.unwrap_err().to_string();
    assert!(error.contains("master.key is missing"), "{error}");
}

/// The compressed tar in a backup, which is all that a backup of an earlier release is.
fn unencrypted(file: &Path, data_dir: &Path) -> Vec<u8> {
    let mut content = Vec::new();
    archive::decrypt(file, &data_dir.join("master.key")).unwrap().read_to_end(&mut content).unwrap();
    content
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_backup_shows_no_inline_secret_without_the_key_and_an_unencrypted_one_still_restores() {
    const SECRET: &str = "sk_live_Zq8Xw4inline";
    let dir = tempfile::tempdir().unwrap();
    let [data, file, old, new] = ["data", "backup", "old", "new"].map(|name| dir.path().join(name));
    let server = TestServer::start(&data).await;
    let files = serde_json::json!([{ "name": "a.yaml", "body": format!("api_key: {SECRET}") }]);
    let config = serde_json::json!({ "name": "web", "files": files });
    crate::fleet::first_admin(&server).await.call_ok("POST", "/configs", config).await;
    server.stop().await;
    backup(&data, &file, "1").unwrap();
    let shows_secret = |content: &[u8]| {
        let mut unpacked = content.to_vec();
        let _ = GzDecoder::new(content).read_to_end(&mut unpacked);
        String::from_utf8_lossy(&unpacked).contains(SECRET)
    };
    let (encrypted, plain) = (fs::read(&file).unwrap(), unencrypted(&file, &data));
    assert!(!shows_secret(&encrypted) && shows_secret(&plain));

    let key = data.join("master.key");
    for length in [20, 100, 400, encrypted.len() / 2, encrypted.len() - 1] {
        fs::write(&old, &encrypted[..length]).unwrap();
        let error = restore(&old, &new, Some(&key)).unwrap_err();
        assert!(matches!(error, ArchiveError::Corrupt { .. }) && !new.exists(), "{length}: {error}");
    }
    fs::write(&old, plain).unwrap();
    assert_eq!(restore(&old, &new, None).unwrap().counts.configs, 1);
}

/// Copies an archive, applying `change` to each entry.
fn rewrite(from: &Path, to: &Path, change: impl Fn(&mut String, &mut Vec<u8>)) {
    let mut archive = tar::Archive::new(GzDecoder::new(File::open(from).unwrap()));
    let mut out = tar::Builder::new(GzEncoder::new(File::create(to).unwrap(), flate2::Compression::fast()));
    for entry in archive.entries().unwrap() {
        let mut entry = entry.unwrap();
        let mut name = String::from_utf8(entry.path_bytes().into_owned()).unwrap();
        let mut content = Vec::new();
        entry.read_to_end(&mut content).unwrap();
        change(&mut name, &mut content);
        let mut header = tar::Header::new_gnu();
        header.as_gnu_mut().unwrap().name[..name.len()].copy_from_slice(name.as_bytes());
        header.set_size(content.len() as u64);
        header.set_mode(0o600);
        header.set_cksum();
        out.append(&header, &content[..]).unwrap();
    }
    out.into_inner().unwrap().finish().unwrap();
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn corrupt_or_tampered_archive_leaves_nothing_behind() {
    let dir = tempfile::tempdir().unwrap();
    let (data, file, new) = (dir.path().join("data"), dir.path().join("b.tar.gz"), dir.path().join("new"));
    init_data_dir(&data).await;
    backup(&data, &file, "1").unwrap();
    let bytes = unencrypted(&file, &data);
    fs::write(&file, &bytes).unwrap();
    let bad = dir.path().join("bad.tar.gz");
    let assert_rejected = |case: &str, expected: &str| {
        let text = restore(&bad, &new, None).unwrap_err().to_string();
        assert!(text.contains(expected), "{case}: {text}");
        let entries: Vec<_> =
            fs::read_dir(dir.path()).unwrap().map(|entry| entry.unwrap().file_name()).collect();
        assert_eq!(entries.len(), 3, "{case}: {entries:?}");
    };
    // The last eight bytes are the gzip trailer: checksum and length.
    for length in [0, 5, 100, bytes.len() / 2, bytes.len() - 20, bytes.len() - 8, bytes.len() - 1] {
        fs::write(&bad, &bytes[..length]).unwrap();
        assert_rejected(&format!("{length} bytes"), "is not a valid backup");
    }
    fs::write(&bad, b"something else entirely, which is no archive at all").unwrap();
    assert_rejected("a text", "is not a valid backup");
    rewrite(&file, &bad, |name, content| {
        if name == "muster.db" {
            content[5000] ^= 1;
        }
    });
    assert_rejected("a bit", "checksum mismatch");
    for evil in ["../evil", "/tmp/muster-evil", "a/../../evil", "master.key"] {
        rewrite(&file, &bad, |name, _| {
            if name == "ca.pem" {
                evil.clone_into(name);
            }
        });
        assert_rejected(evil, "unexpected entry");
        rewrite(&file, &bad, |name, content| {
            if name == "manifest.json" {
                let text = String::from_utf8(content.clone()).unwrap().replace("ca.pem", evil);
                *content = text.into_bytes();
            } else if name == "ca.pem" {
                evil.clone_into(name);
            }
        });
        assert_rejected(evil, "lists unexpected files");
    }
    rewrite(&file, &bad, |name, content| {
        if name == "manifest.json" {
            let text = String::from_utf8(content.clone()).unwrap().replace("\"format\": 1", "\"format\": 2");
            *content = text.into_bytes();
        }
    });
    assert_rejected("a later format", "has format 2, this build reads format 1");
    let mut wrong = bytes.clone();
    let checksum = wrong.len() - 8;
    wrong[checksum] ^= 1;
    fs::write(&bad, &wrong).unwrap();
    assert_rejected("another checksum", "is not a valid backup");
    rewrite(&file, &bad, |name, content| {
        if name == "manifest.json" {
            let mut manifest: serde_json::Value = serde_json::from_slice(content).unwrap();
            manifest["schema"] = 1.into();
            *content = serde_json::to_vec(&manifest).unwrap();
        }
    });
    assert_rejected("another schema", "declares schema 1, but the database has ");
    for build in ["\\u001b[2J", "1\\u202e", "", "1\\n2"] {
        rewrite(&file, &bad, |name, content| {
            if name == "manifest.json" {
                let (from, to) = ("\"build\": \"1\"", format!("\"build\": \"{build}\""));
                let text = String::from_utf8(content.clone()).unwrap();
                assert!(text.contains(from));
                *content = text.replace(from, &to).into_bytes();
            }
        });
        assert_rejected(build, "invalid manifest");
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn restored_agents_are_known_and_reconnect() {
    let dir = tempfile::tempdir().unwrap();
    let (data, file, new) = (dir.path().join("data"), dir.path().join("b.tar.gz"), dir.path().join("new"));
    let server = TestServer::start(&data).await;
    let (password, token) = (server.first_start.admin_password.clone().unwrap(), server.token());
    let admin = server.admin().await;
    let mut agent = server.websocket().await;
    agent.round_trip(&full_report(1)).await;
    wait_for_agent(&admin, 1, "the agent", |agent| agent.summary.state == "connected").await;
    let (from, to) = (data.clone(), file.clone());
    tokio::task::spawn_blocking(move || backup(&from, &to, "1")).await.unwrap().unwrap();
    drop(agent);
    server.stop().await;
    restore(&file, &new, Some(&data.join("master.key"))).unwrap();
    fs::copy(data.join("master.key"), new.join("master.key")).unwrap();
    let server = TestServer::start(&new).await;
    let admin = server.log_in(&password).await;
    wait_for_agent(&admin, 1, "the agent, gone", |agent| agent.summary.state == "disconnected").await;
    let bearer = format!("Bearer {token}");
    let mut agent = Connection::websocket(server.opamp, &[("authorization", &bearer)]).await;
    assert!(agent.round_trip(&full_report(1)).await.error_response.is_none());
    wait_for_agent(&admin, 1, "the agent, back", |agent| agent.summary.state == "connected").await;
    server.stop().await;
}
