//! Packages: uploads, offers by platform, rollouts, downloads and backups.

use std::path::Path;

use control_plane::RawConfig;
use opamp_proto::hash::sha256;
use opamp_proto::wire::{self, AgentCapabilities as Bit, PackageStatusEnum as Status, PackagesAvailable};
use serde_json::{Value, json};
use testkit::raw::{Connection, Response};
use testkit::{Operator, until, until_some};

use super::offers::{Poller, assign, set_revision, until_state};
use crate::archive::{backup, restore};
use crate::fixture::{TestServer, bearer, settings};
use crate::fleet;

pub(super) const CAPABILITIES: [Bit; 2] = [Bit::AcceptsPackages, Bit::ReportsPackageStatuses];

pub(super) struct PackageFixture {
    pub(super) test_server: TestServer,
    pub(super) operator: Operator,
    authorization: String,
}

impl PackageFixture {
    pub(super) async fn start(dir: &Path) -> Self {
        let test_server = TestServer::start(dir).await;
        let session =
            test_server.session("admin", test_server.first_start.admin_password.as_ref().unwrap()).await;
        Self {
            operator: fleet::first_admin(&test_server).await,
            authorization: bearer(&session),
            test_server,
        }
    }

    pub(super) async fn upload(&self, name: &str, version: &str, content: &[u8]) -> u16 {
        let line = format!("PUT /api/v1/packages/{name}/versions/{version}");
        let mut connection = Connection::to(self.test_server.console).await;
        connection.request(&line, &[("authorization", &self.authorization)], content).await.status
    }
}

async fn offer(agent: &mut Poller) -> PackagesAvailable {
    agent.poll().await.packages_available.expect("a package offer")
}

/// Reports the same status for every offered package.
pub(super) async fn report(agent: &mut Poller, offer: &PackagesAvailable, status: Status) {
    let statuses = agent.state.package_statuses.get_or_insert_default();
    statuses.server_provided_all_packages_hash = offer.all_packages_hash.clone();
    statuses.packages.retain(|name, _| offer.packages.contains_key(name));
    for (name, package) in &offer.packages {
        let entry = statuses.packages.entry(name.clone()).or_default();
        entry.server_offered_hash = package.hash.clone();
        entry.status = status.into();
        match status {
            Status::Installed => entry.agent_has_hash = package.hash.clone(),
            _ => entry.error_message = "disk full".into(),
        }
    }
    assert_eq!(agent.poll().await.packages_available, None);
}

async fn download(
    test_server: &TestServer,
    file: &wire::DownloadableFile,
    extra_headers: &[(&str, &str)],
) -> Response {
    let path = file.download_url.strip_prefix(&format!("http://{}", test_server.opamp)).unwrap();
    let offered = file.headers.iter().flat_map(|set| &set.headers).map(|one| (&*one.key, &*one.value));
    let headers: Vec<_> = offered.chain(extra_headers.iter().copied()).collect();
    Connection::to(test_server.opamp).await.request(&format!("GET {path}"), &headers, b"").await
}

fn count_files(dir: &Path, folder: &str) -> usize {
    std::fs::read_dir(dir.join("blobs").join(folder)).map_or(0, Iterator::count)
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn dl_25_dl_26_a_download_needs_the_offered_header_and_supports_ranges() {
    let dir = tempfile::tempdir().unwrap();
    let server = PackageFixture::start(dir.path()).await;
    let PackageFixture { test_server, operator, .. } = &server;
    let content: Vec<u8> = (0..150_000_u32).flat_map(u32::to_be_bytes).collect();
    assert_eq!(server.upload("a", "1?type=addon&signature=c2ln", &content).await, 200);
    let assignment = assign(operator, "package/a", 1, 100).await;
    let package = offer(&mut Poller::new(test_server, 1, "amd64", &CAPABILITIES)).await.packages["a"].clone();
    assert_eq!((package.r#type(), &*package.version), (wire::PackageType::Addon, "1"));
    let file = package.file.unwrap();
    assert_eq!((&file.content_hash[..], &file.signature[..]), (&sha256(&content)[..], &b"sig"[..]));
    for (range, status, part, header) in [
        ("bytes=7-", 206, 7..600_000, "bytes 7-599999/600000"),
        ("bytes=3-3", 206, 3..4, "bytes 3-3/600000"),
        ("bytes=-5", 206, 599_995..600_000, "bytes 599995-599999/600000"),
        ("bytes=599999-18446744073709551615", 206, 599_999..600_000, "bytes 599999-599999/600000"),
        ("bytes=600000-", 416, 0..0, "bytes */600000"),
        ("bytes=9-3", 200, 0..600_000, ""),
        ("bytes=0-1,5-6", 200, 0..600_000, ""),
    ] {
        let response = download(test_server, &file, &[("range", range)]).await;
        assert_eq!((response.status, response.header("content-range")), (status, header), "{range}");
        assert!(response.body == content[part], "{range}");
    }
    assert_eq!(
        download(test_server, &file, &[("range", "bytes=7-"), ("if-range", "\"other\"")]).await.status,
        200
    );
    let bare = wire::DownloadableFile { headers: None, ..file.clone() };
    assert_eq!(download(test_server, &bare, &[]).await.status, 401);
    assert_eq!(download(test_server, &bare, &[("authorization", &test_server.bearer())]).await.status, 401);
    assert_eq!(operator.call("DELETE", "/packages/a", Value::Null).await.0, 409);
    operator.call_ok("DELETE", &assignment, Value::Null).await;
    assert_eq!(download(test_server, &file, &[]).await.status, 401);
    server.test_server.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_bad_upload_stores_nothing_and_deletion_keeps_shared_files() {
    let dir = tempfile::tempdir().unwrap();
    let server = PackageFixture::start(dir.path()).await;
    for (name, version, content, status) in [
        ("a", "1", "x", 200),
        ("a", "1", "x", 200),
        ("a", "2", "x", 200),
        ("a", "1", "y", 409),
        ("a", "1?platform=linux/amd64", "y", 409),
        ("a", "3?type=addon", "y", 409),
        ("a", "3?sha256=00", "y", 400),
        ("a", "3", "", 422),
        ("a", "3?platform=linux", "y", 400),
        ("a", "3?signature=%21", "y", 400),
        ("a", "a%20b", "y", 400),
        ("a%2Fb", "1", "y", 422),
    ] {
        assert_eq!(server.upload(name, version, content.as_bytes()).await, status, "{name} {version}");
    }
    let head = |length: u64| {
        let authorization = &server.authorization;
        format!(
            "PUT /api/v1/packages/a/versions/3 HTTP/1.1\r\nhost: a\r\nauthorization: {authorization}\r\ncontent-length: {length}\r\n\r\ny"
        )
    };
    let mut oversized = Connection::to(server.test_server.console).await;
    oversized.write(head(5 << 30).as_bytes()).await;
    assert_eq!(oversized.response().await.status, 413);
    let mut interrupted = Connection::to(server.test_server.console).await;
    interrupted.write(head(100).as_bytes()).await;
    until("the temporary file", || count_files(dir.path(), "uploads") == 1).await;
    drop(interrupted);
    until("its removal", || count_files(dir.path(), "uploads") == 0).await;
    assert_eq!(server.operator.call_ok("GET", "/configs", Value::Null).await["total"], 0);
    assert_eq!(server.operator.call("DELETE", "/configs/package%2Fa", Value::Null).await.0, 404);
    for (version, remaining) in [(1, 1), (2, 0)] {
        server.operator.call_ok("DELETE", &format!("/packages/a/versions/{version}"), Value::Null).await;
        assert_eq!(count_files(dir.path(), "sha256"), remaining);
    }
    assert_eq!(server.operator.call_ok("GET", "/packages", Value::Null).await["items"], json!([]));
    server.test_server.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_package_rollout_skips_other_platforms_pauses_on_failure_and_can_be_retried() {
    let dir = tempfile::tempdir().unwrap();
    let server = PackageFixture::start(dir.path()).await;
    let PackageFixture { test_server, operator, .. } = &server;
    let mut agents = [(1, "x86_64"), (2, "arm64"), (3, "s390x")]
        .map(|(number, arch)| Poller::new(test_server, number, arch, &CAPABILITIES));
    for agent in &mut agents {
        agent.poll().await;
    }
    let builds = ["amd64", "arm64"];
    for arch in builds {
        server.upload("a", &format!("1?platform=linux/{arch}"), arch.as_bytes()).await;
    }
    let preview = operator
        .call_ok("POST", "/assignments/preview", json!({ "config": "package/a", "selector": "" }))
        .await;
    assert_eq!([&preview["gets"], &preview["incapable"]], [2, 1]);
    let assignment = assign(operator, "package/a", 1, 50).await;
    let listed = format!("{assignment}/agents");
    let page = operator
        .poll_until("the first batch", &format!("{listed}?state=offered"), |page| page["total"] == 1)
        .await;
    let first = usize::from(page["items"][0]["name"] == "agent-2");
    let offered = offer(&mut agents[first]).await;
    assert_eq!(
        download(test_server, offered.packages["a"].file.as_ref().unwrap(), &[]).await.text(),
        builds[first]
    );
    report(&mut agents[first], &offered, Status::InstallFailed).await;
    assert_eq!(until_state(operator, &assignment, "paused").await["pause"]["text"], "disk full");
    assert_eq!(agents[1 - first].poll().await.packages_available, None);

    set_revision(operator, &assignment, 1).await;
    assert_eq!(offer(&mut agents[first]).await, offered);
    report(&mut agents[first], &offered, Status::Installed).await;
    let offered =
        until_some("the second batch", async || agents[1 - first].poll().await.packages_available).await;
    report(&mut agents[1 - first], &offered, Status::Installed).await;
    let progress = &until_state(operator, &assignment, "done").await["progress"];
    assert_eq!([&progress["applied"], &progress["eligible"], &progress["incapable"]], [2, 2, 1]);
    assert_eq!(agents[2].poll().await.packages_available, None);
    assert_eq!(
        operator.call_ok("GET", &listed, Value::Null).await["items"][2]["error"],
        "no build for linux/s390x"
    );
    server.test_server.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn hash_11_pkg_13_an_installed_package_stays_in_the_offer_until_it_is_cleared() {
    let dir = tempfile::tempdir().unwrap();
    let server = PackageFixture::start(dir.path()).await;
    let PackageFixture { test_server, operator, .. } = &server;
    let mut agent = Poller::new(test_server, 1, "amd64", &CAPABILITIES);
    let local = wire::PackageStatus { agent_has_hash: vec![7; 32].into(), ..Default::default() };
    agent.state.package_statuses.get_or_insert_default().packages.insert("local".into(), local);
    for (name, version) in [("a", "1"), ("a", "2?platform=linux/arm64"), ("b", "1"), ("b", "2")] {
        server.upload(name, version, b"x").await;
    }
    let mut expect = async |expected: &[&str]| {
        let offered = offer(&mut agent).await;
        assert_eq!(offered.all_packages_hash.len(), 32);
        assert_eq!(
            offered.packages.iter().map(|(name, one)| format!("{name}{}", one.version)).collect::<Vec<_>>(),
            expected
        );
        report(&mut agent, &offered, Status::Installed).await;
    };
    let a = assign(operator, "package/a", 1, 100).await;
    expect(&["a1"]).await;
    set_revision(operator, &a, 2).await;
    let b = assign(operator, "package/b", 1, 100).await;
    expect(&["a1", "b1"]).await;
    operator.call_ok("DELETE", &a, Value::Null).await;
    set_revision(operator, &b, 2).await;
    expect(&["a1", "b2"]).await;
    for assignment in [assign(operator, "package/a", 1, 100).await, b] {
        operator.call_ok("DELETE", &format!("{assignment}?clear=true"), Value::Null).await;
    }
    expect(&[]).await;
    operator.poll_until("the end of clearing", "/assignments", |page| page["total"] == 0).await;
    server.test_server.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_restored_server_serves_its_packages_and_repeats_an_interrupted_offer() {
    let dir = tempfile::tempdir().unwrap();
    let [data, archive, restored] = ["data", "backup", "restored"].map(|name| dir.path().join(name));
    let server = PackageFixture::start(&data).await;
    server.upload("a", "1", b"content").await;
    assign(&server.operator, "package/a", 1, 100).await;
    let mut agent = Poller::new(&server.test_server, 1, "amd64", &CAPABILITIES);
    let before = offer(&mut agent).await;
    report(&mut agent, &before, Status::Downloading).await;
    assert_eq!(backup(&data, &archive, "1").unwrap().counts.configs, 0);
    server.test_server.stop().await;
    restore(&archive, &restored, Some(&data.join("master.key"))).unwrap();
    let test_server =
        TestServer::start_with(RawConfig { key_file: Some(data.join("master.key")), ..settings(&restored) })
            .await;
    agent.address = test_server.opamp;
    let after = offer(&mut agent).await;
    assert_eq!(after.all_packages_hash, before.all_packages_hash);
    assert_eq!(
        download(&test_server, after.packages["a"].file.as_ref().unwrap(), &[]).await.text(),
        "content"
    );
    test_server.stop().await;
    let blob = std::fs::read_dir(data.join("blobs/sha256")).unwrap().next().unwrap().unwrap();
    std::fs::write(blob.path(), "damaged").unwrap();
    assert!(backup(&data, &dir.path().join("second"), "1").is_err());
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn package_that_makes_its_agent_unhealthy_is_rolled_back() {
    let dir = tempfile::tempdir().unwrap();
    let server = PackageFixture::start(dir.path()).await;
    let PackageFixture { test_server, operator, .. } = &server;
    for version in ["1", "2"] {
        assert_eq!(server.upload("a", version, version.as_bytes()).await, 200);
    }
    let previous = assign(operator, "package/a", 1, 100).await;
    let mut agent = Poller::new(test_server, 1, "amd64", &CAPABILITIES);
    let install = async |agent: &mut Poller| {
        let offer = until_some("an offer", async || agent.poll().await.packages_available).await;
        report(agent, &offer, Status::Installed).await;
        offer.packages["a"].version.clone()
    };
    assert_eq!(install(&mut agent).await, "1");
    operator.call_ok("DELETE", &previous, Value::Null).await;
    let new = json!({ "config": "package/a", "selector": "", "strategy": { "on_failure": "rollback" } });
    operator.call_ok("POST", "/assignments", new).await;
    assert_eq!(install(&mut agent).await, "2");
    super::rollout_gates::set_health(&mut agent, false).await;
    assert_eq!(install(&mut agent).await, "1");
    until_state(operator, "/assignments/2", "rolled back").await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_signature_as_large_as_a_sigstore_bundle_reaches_the_agent() {
    let dir = tempfile::tempdir().unwrap();
    let server = PackageFixture::start(dir.path()).await;
    let version = |bytes: usize| format!("1?type=addon&signature={}", "c2ln".repeat(bytes / 3));
    assert_eq!(server.upload("a", &version(33_000), b"x").await, 400);
    assert_eq!(server.upload("a", &version(9_000), b"x").await, 200);
    assign(&server.operator, "package/a", 1, 100).await;
    let package =
        offer(&mut Poller::new(&server.test_server, 1, "amd64", &CAPABILITIES)).await.packages["a"].clone();
    assert_eq!(package.file.unwrap().signature, b"sig".repeat(3_000));
    server.test_server.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_rollback_of_a_first_package_upgrade_restores_the_installed_executable() {
    let dir = tempfile::tempdir().unwrap();
    let fixture = PackageFixture::start(dir.path()).await;
    let operator = &fixture.operator;
    for version in ["1", "2"] {
        assert_eq!(fixture.upload("otelcol", version, version.as_bytes()).await, 200);
    }
    let assignment = assign(operator, "package/otelcol", 1, 100).await;
    let mut agent = Poller::new(&fixture.test_server, 1, "amd64", &CAPABILITIES);
    let first = offer(&mut agent).await;
    report(&mut agent, &first, Status::Installed).await;
    assert_eq!(
        until_state(operator, &assignment, "done").await["actions"],
        json!(["roll out", "withdraw", "clear"])
    );
    let plan = operator.call_ok("GET", &format!("{assignment}/clear-preview"), Value::Null).await;
    assert!(plan["summary"].as_str().unwrap().contains("return to the executable"), "{plan}");

    set_revision(operator, &assignment, 2).await;
    let upgraded = operator.call_ok("GET", &assignment, Value::Null).await;
    assert_eq!(upgraded["rollback_revision"], 1);
    assert!(!upgraded["actions"].as_array().unwrap().contains(&json!("withdraw")));
    fixture.test_server.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_package_that_cannot_be_removed_shows_the_error_and_can_be_retried() {
    let dir = tempfile::tempdir().unwrap();
    let fixture = PackageFixture::start(dir.path()).await;
    let operator = &fixture.operator;
    assert_eq!(fixture.upload("otelcol", "1", b"1").await, 200);
    let assignment = assign(operator, "package/otelcol", 1, 100).await;
    let mut agent = Poller::new(&fixture.test_server, 1, "amd64", &CAPABILITIES);
    let first = offer(&mut agent).await;
    report(&mut agent, &first, Status::Installed).await;
    until_state(operator, &assignment, "done").await;

    operator.call_ok("DELETE", &format!("{assignment}?clear=true"), Value::Null).await;
    let removal = offer(&mut agent).await;
    let statuses = agent.state.package_statuses.as_mut().unwrap();
    statuses.server_provided_all_packages_hash = removal.all_packages_hash.clone();
    statuses.error_message = "unknown type: count".into();
    agent.poll().await;
    let has_failed = |rollout: &Value| rollout["conditions"][0]["reason"] == "not_removed";
    let failed = operator.poll_until("the error", &assignment, has_failed).await;
    assert_eq!(failed["conditions"][0]["detail"], "unknown type: count");
    assert_eq!(failed["actions"], json!(["retry"]));

    operator.call_ok("POST", &format!("{assignment}/retry"), json!({})).await;
    assert_eq!(offer(&mut agent).await, removal);
    agent.state.package_statuses.as_mut().unwrap().error_message.clear();
    report(&mut agent, &removal, Status::Installed).await;
    operator.poll_until("its removal", "/assignments", |list| list["total"] == 0).await;
    fixture.test_server.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_supervised_agent_gets_only_the_executable_of_the_newest_rollout() {
    let dir = tempfile::tempdir().unwrap();
    let fixture = PackageFixture::start(dir.path()).await;
    let supervised = |number| {
        let mut agent = Poller::new(&fixture.test_server, number, "amd64", &CAPABILITIES);
        let capabilities = vec![fleet_model::remote_config::VALIDATE_CAPABILITY.to_owned()];
        agent.state.custom_capabilities = Some(wire::CustomCapabilities { capabilities });
        agent
    };
    let mut first = supervised(1);
    first.poll().await;
    for name in ["otelcol", "collector"] {
        assert_eq!(fixture.upload(name, "1", name.as_bytes()).await, 200);
        let assignment = assign(&fixture.operator, &format!("package/{name}"), 1, 100).await;
        let upgrade = until_some("the upgrade", async || first.poll().await.packages_available).await;
        assert_eq!(Vec::from_iter(upgrade.packages.keys()), [name]);
        report(&mut first, &upgrade, Status::Installed).await;
        until_state(&fixture.operator, &assignment, "done").await;
    }
    assert_eq!(Vec::from_iter(offer(&mut supervised(2)).await.packages.keys()), ["collector"]);
    fixture.test_server.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_failed_first_upgrade_is_taken_off_a_supervised_agent() {
    let dir = tempfile::tempdir().unwrap();
    let fixture = PackageFixture::start(dir.path()).await;
    assert_eq!(fixture.upload("otelcol", "1", b"1").await, 200);
    let mut agent = Poller::new(&fixture.test_server, 1, "amd64", &CAPABILITIES);
    let capabilities = vec![fleet_model::remote_config::VALIDATE_CAPABILITY.to_owned()];
    agent.state.custom_capabilities = Some(wire::CustomCapabilities { capabilities });
    agent.poll().await;
    let new = json!({ "config": "package/otelcol", "selector": "", "strategy": { "soak_seconds": 0, "on_failure": "rollback" } });
    fixture.operator.call_ok("POST", "/assignments", new).await;
    let upgrade = until_some("the upgrade", async || agent.poll().await.packages_available).await;
    let failed = wire::PackageStatus {
        server_offered_hash: upgrade.packages["otelcol"].hash.clone(),
        status: Status::InstallFailed.into(),
        ..Default::default()
    };
    agent.state.package_statuses = Some(wire::PackageStatuses {
        packages: [("otelcol".to_owned(), failed)].into(),
        server_provided_all_packages_hash: upgrade.all_packages_hash,
        ..Default::default()
    });
    let withdrawal = until_some("the rollback", async || agent.poll().await.packages_available).await;
    assert!(withdrawal.packages.is_empty());
    assert_eq!(until_state(&fixture.operator, "/assignments/1", "rolled back").await["stage"]["reverted"], 1);
    fixture.test_server.stop().await;
}

/// A mirror of the Collector's releases. The directory says what is wrong with it.
fn mirrored(path: &str) -> Vec<u8> {
    const ARCHIVE: &[u8] = b"\x1f\x8b\x08 an archive";
    let [right, wrong] = [ARCHIVE, &b"another"[..]].map(|content| hex::encode(sha256(content)));
    match path[1..].split_once('/').unwrap() {
        ("text", _) => b"rate limit exceeded".to_vec(),
        (directory, "otelcol_1_linux.tar.gz") if directory != "page" => ARCHIVE.to_vec(),
        ("sum", "otelcol_1_linux.tar.gz.sha256") => wrong.into_bytes(),
        (directory @ ("list" | "good"), "opentelemetry-collector-releases_otelcol_checksums.txt") => {
            let own = if directory == "good" { &right } else { &wrong };
            format!("{wrong}  otelcol_1_linux.tar.gz.sbom.json\n{own}  otelcol_1_linux.tar.gz\n").into_bytes()
        }
        _ => b"\n<!DOCTYPE html><title>Sign in</title>".to_vec(),
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_download_that_is_a_web_page_or_differs_from_its_published_checksum_is_refused() {
    let dir = tempfile::tempdir().unwrap();
    let fixture = PackageFixture::start(dir.path()).await;
    let listener = tokio::net::TcpListener::bind("127.0.0.1:0").await.unwrap();
    let mirror = listener.local_addr().unwrap();
    tokio::spawn(async move {
        while let Ok((stream, _)) = listener.accept().await {
            let mut peer = testkit::Peer::new(Box::new(stream));
            let request = peer.request().await;
            peer.respond(200, &[("connection", "close")], &mirrored(request.line.split(' ').nth(1).unwrap()))
                .await;
        }
    });
    let path = |directory: &str| {
        format!("/packages/otelcol/versions/1?url=http://{mirror}/{directory}/otelcol_1_linux.tar.gz")
    };
    for (directory, cause) in
        [("page", "web page"), ("text", "not an archive"), ("sum", "checksum"), ("list", "checksum")]
    {
        let (status, problem) = fixture.operator.call("PUT", &path(directory), Value::Null).await;
        assert!(status == 422 && problem.to_string().contains(cause), "{directory}: {problem}");
    }
    assert_eq!(fixture.upload("otelcol", "1", &mirrored("/page/saved")).await, 422);
    assert_eq!(fixture.operator.call_ok("GET", "/packages", Value::Null).await["items"], json!([]));
    for directory in ["good", "without-checksums"] {
        fixture.operator.call_ok("PUT", &path(directory), Value::Null).await;
    }
    fixture.test_server.stop().await;
}

/// Sets the status of package `a` as in a removal, and reports that the agent has this offer.
async fn report_removal(agent: &mut Poller, offer: &PackagesAvailable, status: i32, error: &str) {
    let statuses = agent.state.package_statuses.as_mut().unwrap();
    statuses.server_provided_all_packages_hash = offer.all_packages_hash.clone();
    let package = statuses.packages.get_mut("a").unwrap();
    package.server_offered_hash.clear();
    package.status = status;
    package.error_message = error.to_owned();
    agent.poll().await;
}

async fn until_agent_shows(operator: &Operator, assignment: &str, state: &str) -> Value {
    let path = format!("{assignment}/agents");
    operator.poll_until(state, &path, |page| page["items"][0]["state"] == state).await["items"][0].clone()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn failed_uninstall_keeps_the_rollout_until_a_retry_removes_the_package() {
    let dir = tempfile::tempdir().unwrap();
    let server = PackageFixture::start(dir.path()).await;
    let PackageFixture { test_server, operator, .. } = &server;
    server.upload("a", "1?type=addon", b"x").await;
    let assignment = assign(operator, "package/a", 1, 100).await;
    let mut agent = Poller::new(test_server, 1, "amd64", &CAPABILITIES);
    let offered = offer(&mut agent).await;
    report(&mut agent, &offered, Status::Installed).await;
    until_state(operator, &assignment, "done").await;

    operator.call_ok("DELETE", &format!("{assignment}?clear=true"), Value::Null).await;
    let empty = offer(&mut agent).await;
    assert!(empty.packages.is_empty());
    report_removal(&mut agent, &empty, Status::Uninstalling.into(), "").await;
    until_agent_shows(operator, &assignment, "applying").await;
    report_removal(&mut agent, &empty, Status::UninstallFailed.into(), "in use").await;
    assert_eq!(until_agent_shows(operator, &assignment, "failed").await["error"], "uninstall failed: in use");

    operator.call_ok("POST", &format!("{assignment}/retry"), json!({})).await;
    assert_eq!(offer(&mut agent).await, empty);
    report(&mut agent, &empty, Status::Installed).await;
    operator.poll_until("the end of clearing", "/assignments", |page| page["total"] == 0).await;
    server.test_server.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn package_with_an_unknown_or_uninstall_status_is_not_installed() {
    let dir = tempfile::tempdir().unwrap();
    let server = PackageFixture::start(dir.path()).await;
    let PackageFixture { test_server, operator, .. } = &server;
    server.upload("a", "1?type=addon", b"x").await;
    let assignment = assign(operator, "package/a", 1, 100).await;
    let mut agent = Poller::new(test_server, 1, "amd64", &CAPABILITIES);
    let offered = offer(&mut agent).await;
    for (status, state) in [
        (99, "applying"),
        (Status::Uninstalling.into(), "offered"),
        (Status::UninstallFailed.into(), "offered"),
    ] {
        report(&mut agent, &offered, Status::Installed).await;
        until_agent_shows(operator, &assignment, "in sync").await;
        report_removal(&mut agent, &offered, status, "").await;
        until_agent_shows(operator, &assignment, state).await;
    }
    server.test_server.stop().await;
}
