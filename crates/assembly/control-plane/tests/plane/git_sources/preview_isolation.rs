//! What previews must not get: unchecked data, production's build cache, and for forks the LAN.

use std::collections::BTreeSet;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use host_proto::message::Facts;
use host_proto::task::backup::{BACKUPS_PATH, LAST_HEADER, LOADERS};
use host_proto::task::{BUILDS, Build, EXEC_JOBS, JOBS, JobKind, Outcome, TaskResult, masking};
use host_proto::{ToAgent, ToServer};
use serde_json::{Value, json};
use sha2::{Digest, Sha256};
use testkit::forge::Forge;
use testkit::raw::Connection;
use testkit::{HelloOptions, Machine, SimHost, poll_until_some, until_async, within};

use super::{TOKEN, assert_outcome};
use crate::fixture::{TestServer, simulate};
use crate::hosting::domains::IngressHost;
use crate::hosting::hosts::Api;
use crate::hosting::lan_access::rejects;

/// A zstd frame with the text `rows`.
const DUMP: &[u8] = b"\x28\xb5\x2f\xfd\x20\x04\x21\0\0rows";
const PREVIEW: &str = "shop--preview-1";
const WITH_DATABASE: &str = "services:\n  \
    web: {image: 'web:1', x-muster: {jobs: {mask: {command: mask}}, domains: [{name: shop.test, port: 80, https: false}]}}\n  \
    db: {image: 'postgres:17', volumes: ['data:/var/lib/postgresql/data'], x-muster: {backup: false}}\nvolumes: {data: }";

#[derive(Default)]
struct Seen {
    steps: Vec<&'static str>,
    builds: Vec<Build>,
}

/// Joins a host whose searches find private values in `users.email`, unless that column is public.
async fn join(server: &TestServer, api: &Api<'_>, checks_masks: bool) -> Arc<Mutex<Seen>> {
    let (machine, address) = (Machine::named("h1"), server.console);
    api.call("PATCH", "/ingress", Some(json!({"acme_directory": "https://ca.invalid/dir"}))).await;
    let token = api.join(&machine).await.host_token;
    let features =
        [JOBS, EXEC_JOBS, LOADERS, BUILDS].into_iter().chain(checks_masks.then_some(masking::FEATURE));
    let facts = Some(Facts { ingress: true, ..machine.facts() });
    let options =
        HelloOptions { features: features.map(str::to_owned).collect(), facts, ..HelloOptions::default() };
    let mut host = SimHost::connect(address, token.expose(), &machine, options).await;
    let seen = Arc::<Mutex<Seen>>::default();
    let record = seen.clone();
    tokio::spawn(async move {
        // The server repeats a request until it has the result.
        let mut known = BTreeSet::new();
        while let Ok(frame) = host.next().await {
            if let ToAgent::Build(build) = &frame.body {
                if known.insert(build.id.clone()) {
                    record.lock().unwrap().builds.push((**build).clone());
                }
                let outcome = Outcome::failed("only the request matters");
                host.send(ToServer::BuildResult(TaskResult { id: build.id.clone(), log_size: 0, outcome }))
                    .await;
                continue;
            }
            let ToAgent::Job(job) = &frame.body else {
                host.handle(frame).await;
                continue;
            };
            let (step, outcome) = match &job.work {
                JobKind::Backup(backup) => {
                    let line = format!("PATCH {BACKUPS_PATH}/{}", backup.backup_id);
                    let bearer = format!("Bearer {}", token.expose());
                    Connection::to(address)
                        .await
                        .request(&line, &[("authorization", &bearer), (LAST_HEADER, "true")], DUMP)
                        .await;
                    let digest = Some(format!("sha256:{}", hex::encode(Sha256::digest(DUMP))));
                    (Some("dump"), Outcome { digest, ..Outcome::default() })
                }
                JobKind::CheckMask(check) if check.sample.is_none() => (Some("sample"), Outcome::default()),
                JobKind::CheckMask(check) if check.public_columns == ["users.email"] => {
                    (Some("search"), Outcome::default())
                }
                JobKind::CheckMask(_) => {
                    (Some("search"), Outcome::failed("private values remain in users.email"))
                }
                JobKind::OneOff { .. } => {
                    (Some("mask"), Outcome { exit_code: Some(0), ..Outcome::default() })
                }
                _ => (None, Outcome::default()),
            };
            record.lock().unwrap().steps.extend(step.filter(|_| known.insert(job.id.clone())));
            host.send(ToServer::JobResult(TaskResult { id: job.id.clone(), log_size: 0, outcome })).await;
        }
    });
    until_async("the host", async || api.host("h1").await.in_sync).await;
    seen
}

async fn set(api: &Api<'_>, forge: &Forge, mut previews: Value) {
    previews["domain"] = "pr-{number}.shop.test".into();
    let body =
        json!({ "settings": { "url": forge.repository.url }, "forge_token": TOKEN, "previews": previews });
    let (status, saved) = api.call("PUT", "/sources/shop", Some(body)).await;
    assert!(status.is_success(), "{saved}");
}

/// Waits until the first preview's JSON has this text.
async fn until_preview(api: &Api<'_>, text: &str) -> Value {
    let deadline = tokio::time::Instant::now() + Duration::from_mins(15);
    poll_until_some(async || {
        tokio::time::sleep(Duration::from_secs(1)).await;
        let preview = api.call("GET", "/previews", None).await.1["items"][0].clone();
        assert!(tokio::time::Instant::now() < deadline, "no {text}: {preview}");
        preview.to_string().contains(text).then_some(preview)
    })
    .await
}

async fn request_masked_preview(api: &Api<'_>, forge: &Forge) {
    let commit = forge.commit(&[("compose.yaml", WITH_DATABASE)]);
    set(api, forge, json!({ "data": "masked", "masking_job": "web/mask" })).await;
    assert_outcome(api, &commit, "synced", "").await;
    forge.push_request(1, false, &[("compose.yaml", &WITH_DATABASE.replace("web:1", "web:2"))]);
}

#[tokio::test]
async fn a_copy_with_private_values_is_not_dumped_until_their_column_is_public() {
    simulate();
    let (dir, forge) = (tempfile::tempdir().unwrap(), Forge::github().await);
    let server = TestServer::start(dir.path()).await;
    let api = Api::admin(&server).await;
    let seen = join(&server, &api, true).await;
    request_masked_preview(&api, &forge).await;
    assert_eq!(until_preview(&api, "private values remain in users.email").await["data"], Value::Null);
    assert_eq!(std::mem::take(&mut seen.lock().unwrap().steps), ["dump", "sample", "mask", "search"]);

    set(
        &api,
        &forge,
        json!({ "data": "masked", "masking_job": "web/mask", "public_columns": ["users.email"] }),
    )
    .await;
    until_preview(&api, r#""is_masked":true"#).await;
    assert_eq!(seen.lock().unwrap().steps[..5], ["dump", "sample", "mask", "search", "dump"]);
    server.stop().await;
}

#[tokio::test]
async fn a_host_that_cannot_check_a_mask_gives_no_data() {
    simulate();
    let (dir, forge) = (tempfile::tempdir().unwrap(), Forge::github().await);
    let server = TestServer::start(dir.path()).await;
    let api = Api::admin(&server).await;
    let seen = join(&server, &api, false).await;
    request_masked_preview(&api, &forge).await;
    assert_eq!(until_preview(&api, "too old to check masked data").await["data"], Value::Null);
    assert_eq!(seen.lock().unwrap().steps, ["dump"]);
    server.stop().await;
}

#[tokio::test]
async fn a_preview_builds_with_a_cache_of_its_own_and_only_with_the_official_frontend() {
    simulate();
    let (dir, forge) = (tempfile::tempdir().unwrap(), Forge::github().await);
    let server = TestServer::start(dir.path()).await;
    let api = Api::admin(&server).await;
    let seen = join(&server, &api, true).await;
    let until_builds = async |count: usize| {
        let probe = async || Some(seen.lock().unwrap().builds.clone()).filter(|builds| builds.len() >= count);
        within(Duration::from_mins(15), "the build", poll_until_some(probe)).await
    };
    let compose = "services: {web: {build: {args: {BUILDKIT_CACHE_MOUNT_NS: shop}}, \
                   x-muster: {domains: [{name: shop.test, port: 80}]}}}";
    let custom = "# syntax=other/frontend\nFROM nginx\n";
    forge.commit(&[("compose.yaml", compose), ("Dockerfile", custom)]);
    set(&api, &forge, json!({})).await;
    until_builds(1).await;
    forge.push_request(1, false, &[("compose.yaml", compose), ("Dockerfile", &format!("{custom}USER 1\n"))]);
    until_preview(&api, "only with the frontend docker/dockerfile").await;
    forge.push_request(1, false, &[("compose.yaml", compose), ("Dockerfile", "FROM nginx\n")]);
    let builds = until_builds(2).await;
    let [production, preview] = [&builds[0].recipe, &builds[1].recipe];
    assert!(builds[1].image.contains(PREVIEW));
    assert_ne!(production.args["BUILDKIT_CACHE_MOUNT_NS"], preview.args["BUILDKIT_CACHE_MOUNT_NS"]);
    assert_ne!(production.extra_hosts, preview.extra_hosts);
    server.stop().await;
}

#[tokio::test]
async fn only_the_preview_of_a_fork_is_closed_to_the_lan() {
    simulate();
    let (dir, forge) = (tempfile::tempdir().unwrap(), Forge::github().await);
    let server = TestServer::start(dir.path()).await;
    let api = Api::admin(&server).await;
    let host = IngressHost::join(&server, &api, "h1").await;
    let app = |tag: u32| {
        format!(
            "services: {{web: {{image: 'web:{tag}', x-muster: {{domains: [{{name: shop.test, port: 80}}]}}}}}}"
        )
    };
    let commit = forge.commit(&[("compose.yaml", &app(1))]);
    set(&api, &forge, json!({})).await;
    assert_outcome(&api, &commit, "synced", "").await;
    let commit = forge.push_request(1, true, &[("compose.yaml", &app(2))]);
    forge.push_request(2, false, &[("compose.yaml", &app(3))]);
    let all_run = async || {
        api.call("POST", &format!("/sources/{PREVIEW}/approve"), Some(json!({ "commit": commit }))).await;
        Some(host.observed.lock().unwrap().last().clone()).filter(|state| state.networks.len() == 3)
    };
    let state = within(Duration::from_mins(15), "the previews", poll_until_some(all_run)).await;
    let closed = ["shop", PREVIEW, "shop--preview-2"].map(|project| rejects(&state, project, "169.254.0.9"));
    assert_eq!(closed, [false, true, false]);
    server.stop().await;
}
