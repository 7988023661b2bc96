//! Releases that fail after their deployment is done, and the jobs that a rollback cannot undo.

use std::sync::{Arc, Mutex};
use std::time::Duration;

use host_proto::join::JoinResponse;
use host_proto::task::{JOBS, Outcome, TaskResult};
use host_proto::{Frame, ToAgent, ToServer};
use serde_json::Value;
use server_base::simulation::Simulation;
use testkit::sim_host::SimHostState;
use testkit::{HelloOptions, ImageBehavior, Machine, SimHost, poll_until_some, until, until_async, within};
use tokio::sync::mpsc;

use super::hosts::{Api, deploy_ok};
use crate::fixture::{TestServer, simulate};
use crate::git_sources::{Repository, assert_outcome, deployments, set_source, sync};
use crate::webhooks::Receiver;

const MIGRATE: &str = "x-muster: {jobs: {migrate: {command: migrate, pre_deploy: true}}}";

/// A host that reports what the test tells it to. A job fails if its image is `broken`.
struct CrashingHost {
    state: Arc<Mutex<SimHostState>>,
    changed: mpsc::UnboundedSender<()>,
}

impl CrashingHost {
    async fn join(server: &TestServer, api: &Api<'_>) -> (Self, JoinResponse) {
        let joined = api.join(&Machine::named("h1")).await;
        (Self::connect(server, &joined, HelloOptions::default()).await, joined)
    }

    async fn connect(server: &TestServer, joined: &JoinResponse, hello: HelloOptions) -> Self {
        let hello = HelloOptions { features: vec![JOBS.to_owned()], ..hello };
        let mut host =
            SimHost::connect(server.console, joined.host_token.expose(), &Machine::named("h1"), hello).await;
        let (changed, mut changes) = mpsc::unbounded_channel();
        let this = Self { state: host.state.clone(), changed };
        tokio::spawn(async move {
            loop {
                tokio::select! {
                    Some(()) = changes.recv() => {
                        let state = Box::new(host.state.lock().unwrap().last().clone());
                        host.handle(Frame::notification(ToAgent::DesiredState(state))).await;
                    }
                    frame = host.next() => {
                        let Ok(frame) = frame else { return };
                        match frame.body {
                            ToAgent::Job(job) => {
                                let is_broken = images(&host.state).iter().any(|it| it.contains("broken"));
                                let outcome = if is_broken { Outcome::failed("exit code 1") } else { Outcome::default() };
                                host.send(ToServer::JobResult(TaskResult { id: job.id, log_size: 0, outcome })).await;
                            }
                            _ => host.handle(frame).await,
                        }
                    }
                }
            }
        });
        until("a state", || !this.state.lock().unwrap().states.is_empty()).await;
        this
    }

    /// Changes how the running containers of an image behave; `None` makes them work.
    fn set(&self, image: &str, behavior: Option<ImageBehavior>) {
        let (mut state, reference) = (self.state.lock().unwrap(), format!("docker.io/library/{image}"));
        state.image_behaviors.remove(&reference);
        state.image_behaviors.extend(behavior.map(|it| (reference, it)));
        self.changed.send(()).unwrap();
    }

    fn crash(&self, image: &str) {
        self.set(image, Some(ImageBehavior::Crashes));
    }
}

fn images(state: &Mutex<SimHostState>) -> Vec<String> {
    let state = state.lock().unwrap();
    let references = state.last().replicas.iter().map(|it| &it.image.reference);
    references.map(|it| it.rsplit('/').next().unwrap().to_owned()).collect()
}

fn web(image: &str, keys: &str) -> String {
    format!("services:\n  web: {{image: '{image}', healthcheck: {{test: 'true'}}, {keys}}}\n")
}

async fn until_state(api: &Api<'_>, id: u32, state: &str, limit: Duration) -> Value {
    let reached = poll_until_some(async || {
        let (_, deployment) = api.call("GET", &format!("/deployments/{id}"), None).await;
        if deployment["state"] != state && Simulation::current().is_some() {
            // Simulated time is free, but each request costs CPU time.
            tokio::time::sleep(limit / 30).await;
        }
        Some(deployment).filter(|it| it["state"] == state)
    });
    within(limit, state, reached).await
}

/// Waits for a deployment's state and checks its reason.
async fn assert_ends(api: &Api<'_>, id: u32, state: &str, reason: &str) {
    let deployment = until_state(api, id, state, Duration::from_secs(90)).await;
    let first_line = deployment["reason"].as_str().and_then(|it| it.lines().next()).unwrap_or_default();
    assert_eq!(first_line.matches(reason).count(), 1, "{deployment}");
    assert!(deployment["watched_until"].is_null(), "{deployment}");
}

#[tokio::test]
async fn a_release_is_still_watched_after_the_clock_steps_forward() {
    simulate();
    let dir = tempfile::tempdir().unwrap();
    let server = TestServer::start(dir.path()).await;
    let api = Api::admin(&server).await;
    let (host, _) = CrashingHost::join(&server, &api).await;
    deploy_ok(&api, &web("web:1", "")).await;
    deploy_ok(&api, &web("web:2", "")).await;
    Simulation::install(server_base::clock::now_utc() + Duration::from_hours(1), 2);
    host.crash("web:2");
    assert_ends(&Api::admin(&server).await, 2, "rolled back", "after it was deployed").await;
    server.stop().await;
}

#[tokio::test]
async fn a_release_that_crash_loops_after_done_is_rolled_back_across_a_server_restart() {
    simulate();
    let dir = tempfile::tempdir().unwrap();
    let server = TestServer::start(dir.path()).await;
    let api = Api::admin(&server).await;
    let (host, joined) = CrashingHost::join(&server, &api).await;
    deploy_ok(&api, &web("web:1", "")).await;
    deploy_ok(&api, &(web("web:2", "") + "  cache: {image: 'cache:1'}")).await;
    let (_, done) = api.call("GET", "/deployments/2", None).await;
    assert!(done["watched_until"].as_str() > done["finished_at"].as_str(), "{done}");

    let password = server.first_start.admin_password.clone();
    server.stop().await;
    let mut server = TestServer::start(dir.path()).await;
    server.first_start.admin_password = password;
    let api = Api::admin(&server).await;
    let last = host.state.lock().unwrap().last().clone();
    let hello = HelloOptions { applied: Some((last.epoch, last.generation)), ..HelloOptions::default() };
    let host = CrashingHost::connect(&server, &joined, hello).await;
    until_async("the host's reports", async || api.host("h1").await.in_sync).await;
    host.crash("web:2");

    assert_ends(&api, 2, "rolled back", "after it was deployed, it exited with code 3 after 3 restarts")
        .await;
    assert_eq!(images(&host.state), ["web:1"]);
    assert_eq!(api.service("web").await.release, Some(1));
    assert_eq!(api.call("GET", "/holds", None).await.1["items"], serde_json::json!([]));
    server.stop().await;
}

#[tokio::test]
async fn a_host_is_asked_whether_a_release_has_stayed_up_before_the_old_one_goes() {
    simulate();
    let dir = tempfile::tempdir().unwrap();
    let server = TestServer::start(dir.path()).await;
    let api = Api::admin(&server).await;
    let (host, _) = CrashingHost::join(&server, &api).await;
    let unchecked = |image| format!("services:\n  web: {{image: '{image}'}}\n");
    deploy_ok(&api, &unchecked("web:1")).await;
    let old = host.state.lock().unwrap().last().replicas[0].replica_id.clone();
    let started_at = tokio::time::Instant::now();
    api.deploy(&unchecked("web:2")).await;
    until_async("the minimum ready time", async || {
        api.call("GET", "/deployments/2", None).await.1.to_string().contains("to stay up")
    })
    .await;
    // It crashes without a report.
    let image = "docker.io/library/web:2".to_owned();
    host.state.lock().unwrap().image_behaviors.insert(image, ImageBehavior::Crashes);
    assert_ends(&api, 2, "rolled back", "it exited with code 3").await;
    assert!(started_at.elapsed() < Duration::from_secs(30));
    assert_eq!(host.state.lock().unwrap().last().replicas[0].replica_id, old);
    server.stop().await;
}

#[tokio::test]
async fn a_first_deployment_whose_exit_is_not_reported_is_never_done() {
    simulate();
    let dir = tempfile::tempdir().unwrap();
    let server = TestServer::start(dir.path()).await;
    let api = Api::admin(&server).await;
    let machine = Machine::named("h1");
    let token = api.join(&machine).await.host_token;
    let mut host = SimHost::connect(server.console, token.expose(), &machine, HelloOptions::default()).await;
    tokio::spawn(async move {
        while let Ok(frame) = host.next().await {
            host.handle(frame).await;
            // The container exits right after its first report, which only a later state brings to light.
            let mut state = host.state.lock().unwrap();
            if !state.replicas.is_empty() {
                state.image_behaviors.insert("docker.io/library/web:1".to_owned(), ImageBehavior::Crashes);
            }
        }
    });
    until_async("the host", async || api.host("h1").await.in_sync).await;
    api.deploy("services: {web: {image: 'web:1'}}").await;
    assert_ends(&api, 1, "rolled back", "it exited with code 3").await;
    server.stop().await;
}

#[tokio::test]
async fn a_late_failure_is_only_recorded_where_a_rollback_is_unsafe() {
    simulate();
    let volume = "volumes: {data: {}}";
    let cases = [
        (
            vec![web("web:1", ""), web("web:2", MIGRATE)],
            "the pre-deploy job web/migrate has run, and its changes remain",
        ),
        (
            vec![web("web:1", ""), web("web:2", ""), web("web:2", "") + "  cache: {image: 'cache:1'}"],
            "the project has a later deployment",
        ),
        (
            vec![
                web("web:2", "volumes: ['data:/a']") + volume,
                web("web:2", "volumes: ['data:/b']") + volume,
            ],
            "a person must approve this: web mounts `data` at /a instead of /b",
        ),
    ];
    for (files, blocker) in cases {
        let dir = tempfile::tempdir().unwrap();
        let server = TestServer::start(dir.path()).await;
        let api = Api::admin(&server).await;
        let (host, _) = CrashingHost::join(&server, &api).await;
        for file in &files {
            deploy_ok(&api, file).await;
        }
        host.crash("web:2");
        assert_ends(&api, 2, "failed", &format!("; not rolled back, because {blocker}")).await;
        assert_eq!(api.service("web").await.release, Some(2));
        server.stop().await;
    }
}

#[tokio::test]
async fn old_code_does_not_start_again_after_an_unseen_job_or_against_the_failure_action() {
    simulate();
    let outside = format!("environment: {{DATABASE_URL: 'postgres://pg.example.com/shop'}}, {MIGRATE}");
    let job = "the pre-deploy job web/migrate has run, and its changes remain";
    for (update, keys, state, reason) in [
        ("order: stop-first", outside.as_str(), "failed", job),
        ("order: stop-first, failure_action: pause", "", "failed", "failure_action is not rollback"),
        ("order: stop-first", "", "rolled back", "it exited"),
        // The old replica has never stopped.
        ("order: start-first, failure_action: pause", outside.as_str(), "rolled back", job),
    ] {
        let dir = tempfile::tempdir().unwrap();
        let server = TestServer::start(dir.path()).await;
        let api = Api::admin(&server).await;
        let (host, _) = CrashingHost::join(&server, &api).await;
        let file = |image| web(image, &format!("deploy: {{update_config: {{{update}}}}}, {keys}"));
        deploy_ok(&api, &file("web:1")).await;
        host.crash("web:2");
        api.deploy(&file("web:2")).await;
        assert_ends(&api, 2, state, reason).await;
        let kept = if state == "failed" { "web:2" } else { "web:1" };
        assert_eq!(api.service("web").await.image, kept, "{update}");
        server.stop().await;
    }
}

#[tokio::test]
async fn a_failed_first_deployment_is_done_again_once_it_stays_up() {
    simulate();
    let dir = tempfile::tempdir().unwrap();
    let server = TestServer::start(dir.path()).await;
    let api = Api::admin(&server).await;
    let (host, _) = CrashingHost::join(&server, &api).await;
    deploy_ok(&api, &web("web:1", "ports: ['8080:80']")).await;
    host.crash("web:1");
    assert_ends(&api, 1, "failed", "not rolled back, because no release ran before it").await;
    // Without a simulated clock, the recovery takes five minutes.
    if Simulation::current().is_some() {
        host.set("web:1", None);
        let done = until_state(&api, 1, "done", Duration::from_mins(7)).await;
        assert!(done["reason"].is_null() && done["services"][0]["state"] == "done", "{done}");
    }
    server.stop().await;
}

#[tokio::test]
async fn a_rollback_names_the_pre_deploy_job_whose_changes_remain() {
    simulate();
    let receiver = Receiver::start(200).await;
    let dir = tempfile::tempdir().unwrap();
    let server = TestServer::start(dir.path()).await;
    let api = Api::admin(&server).await;
    let (host, _) = CrashingHost::join(&server, &api).await;
    let behaviors = [("web:2", ImageBehavior::Unhealthy), ("web:3", ImageBehavior::Slow)];
    let behaviors = behaviors.map(|(image, behavior)| (format!("docker.io/library/{image}"), behavior));
    host.state.lock().unwrap().image_behaviors.extend(behaviors);
    deploy_ok(&api, &web("web:1", "")).await;
    let succeeded = "; the pre-deploy job web/migrate has run, and its changes remain";

    receiver.subscribe(&api, "ops", &["deployment.failed"]).await;
    api.outcome(&api.deploy(&web("web:2", MIGRATE)).await.1["id"]).await;
    assert_ends(&api, 2, "rolled back", succeeded).await;
    let event = receiver.event("deployment.failed").await.json();
    assert!(event["text"].as_str().unwrap().ends_with(succeeded), "{event}");

    api.deploy(&web("web:broken", MIGRATE)).await;
    let halfway = "; the pre-deploy job web/migrate was started, and any changes that it made remain";
    assert_ends(&api, 3, "rolled back", halfway).await;

    api.deploy(&web("web:3", MIGRATE)).await;
    until_async("the new replica", async || api.service("web").await.replicas.len() == 2).await;
    api.call("POST", "/deployments/4/abort", None).await;
    assert_ends(&api, 4, "rolled back", &format!("aborted by admin{succeeded}")).await;
    server.stop().await;
}

#[tokio::test]
async fn a_renamed_service_that_crashes_after_done_gives_way_to_the_old_one() {
    simulate();
    let dir = tempfile::tempdir().unwrap();
    let server = TestServer::start(dir.path()).await;
    let api = Api::admin(&server).await;
    let (host, _) = CrashingHost::join(&server, &api).await;
    deploy_ok(&api, &web("web:1", "")).await;
    deploy_ok(&api, &web("web:2", "").replace("  web:", "  app:")).await;
    host.crash("web:2");
    assert_ends(&api, 2, "rolled back", "after it was deployed").await;
    assert_eq!(images(&host.state), ["web:1"]);
    assert_eq!(api.service("web").await.ready, 1);
    server.stop().await;
}

mod full {
    use super::*;

    #[tokio::test]
    #[ignore = "runs in make test-full"]
    async fn a_git_source_fails_with_a_late_rollback_and_does_not_deploy_that_release_again() {
        simulate();
        let (dir, repository) = (tempfile::tempdir().unwrap(), Repository::serve().await);
        let server = TestServer::start(dir.path()).await;
        let api = Api::admin(&server).await;
        let (host, _) = CrashingHost::join(&server, &api).await;
        let first = repository.commit(&[("app/compose.yaml", &web("web:1", ""))]);
        set_source(&api, &repository, "project").await;
        assert_outcome(&api, &first, "synced", "").await;
        sync(
            &api,
            &repository.commit(&[("app/compose.yaml", &web("web:2", "restart: always"))]),
            "synced",
            "",
        )
        .await;
        sync(&api, &repository.commit(&[("README", "1")]), "synced", "").await;

        let receiver = Receiver::start(200).await;
        receiver.subscribe(&api, "ops", &["deployment.failed"]).await;
        host.set("web:2", Some(ImageBehavior::Completes));
        assert_ends(&api, 2, "rolled back", "it exited with code 0").await;
        assert_eq!(receiver.event("deployment.failed").await.json()["data"]["deployment"], "2");
        until_async("the failure", async || {
            api.call("GET", "/sources/shop", None).await.1["state"] == "failed"
        })
        .await;
        sync(
            &api,
            &repository.commit(&[("README", "2")]),
            "failed",
            "rolled back; see muster deployments show 2",
        )
        .await;
        assert_eq!(deployments(&api).await.len(), 2);
        assert_eq!(api.call("GET", "/sources/shop", None).await.1["synced_commit"], first);
        server.stop().await;
    }
}
