//! Sources that wait for CI and post statuses, against mocks of GitHub and GitLab.

use std::time::Duration;

use reqwest::StatusCode;
use serde_json::{Value, json};
use server_base::clock;
use testkit::forge::{Forge, refuse};
use testkit::{ImageBehavior, poll_until_some, within};
use tokio::time::sleep;

use super::{TOKEN, compose, deployments, until_phase, until_status};
use crate::fixture::{TestServer, simulate, stored_text};
use crate::hosting::hosts::{Api, start_host};

async fn set(api: &Api<'_>, forge: &Forge, options: Value) -> (StatusCode, Value) {
    let body = json!({ "settings": { "url": forge.repository.url }, "forge_token": TOKEN, "forge": options });
    api.call("PUT", "/sources/shop", Some(body)).await
}

async fn wait_for_ci(api: &Api<'_>, forge: &Forge) {
    let (status, saved) = set(api, forge, json!({ "wait_for_ci": true })).await;
    assert_eq!(status, StatusCode::OK, "{saved}");
}

fn push(forge: &Forge, tag: u32) -> String {
    forge.commit(&[("compose.yaml", &compose(&format!("web:{tag}"), ""))])
}

/// Waits until the commit's latest status says this, and returns it.
async fn until_posted(forge: &Forge, commit: &str, description: &str) -> Value {
    let posted = poll_until_some(async || {
        forge.posted(commit).pop().filter(|status| status["description"] == description)
    });
    within(Duration::from_mins(20), description, posted).await
}

fn workflow(sha: &str, id: u64, event: &str, conclusion: Option<&str>) -> Value {
    json!({ "sha": sha, "id": id, "workflow_id": id, "check_suite_id": id, "name": event, "event": event, "conclusion": conclusion })
}

fn check_run(sha: &str, suite: u64, name: &str, conclusion: Option<&str>) -> Value {
    json!({ "sha": sha, "id": 1, "name": name, "check_suite": { "id": suite }, "conclusion": conclusion })
}

fn job(sha: &str, id: u64, name: &str, status: &str) -> Value {
    json!({ "sha": sha, "id": id, "name": name, "status": status, "allow_failure": name == "optional", "pipeline_id": 7 })
}

#[tokio::test]
async fn on_github_only_a_green_commit_deploys_and_each_gets_its_status() {
    simulate();
    let (dir, forge) = (tempfile::tempdir().unwrap(), Forge::github().await);
    let server = TestServer::start(dir.path()).await;
    let api = Api::admin(&server).await;
    let (_, _, host) = api.live_host("h1").await;
    let red = push(&forge, 1);
    let on_every_page = (0..120).map(|number| check_run(&red, 1, &format!("test {number}"), Some("success")));
    forge.state().check_runs.extend(on_every_page.chain([check_run(&red, 1, "last", Some("failure"))]));
    wait_for_ci(&api, &forge).await;
    let source = until_phase(&api, &red, "CI failed").await;
    assert!(
        source["forge"]["kind"] == "github" && source["reasons"].to_string().contains("failed: last"),
        "{source}"
    );
    until_status(&api, &["change_held"]).await;

    // Its first job has passed, and the next does not exist yet. A nightly run has failed.
    let green = push(&forge, 2);
    forge
        .state()
        .workflow_runs
        .extend([workflow(&green, 2, "push", None), workflow(&green, 3, "schedule", Some("failure"))]);
    forge.state().check_runs.extend([
        check_run(&green, 2, "build", Some("success")),
        check_run(&green, 3, "audit", Some("failure")),
    ]);
    forge.state().statuses.push(json!({ "sha": green, "context": "muster/staging", "state": "pending" }));
    until_phase(&api, &green, "waiting for CI").await;
    sleep(Duration::from_secs(30)).await;
    until_status(&api, &[]).await;
    assert_eq!((deployments(&api).await.len(), forge.posted(&green).len()), (0, 0));
    forge.state().workflow_runs[0]["conclusion"] = "success".into();
    let status = until_posted(&forge, &green, "Deployed").await;
    assert_eq!((&status["state"], &status["context"]), (&json!("success"), &json!("muster/shop")));
    assert!(status["target_url"].as_str().unwrap().ends_with("/deployments/1"), "{status}");
    assert_eq!(forge.posted(&green)[0]["description"], "Deploying");

    host.observed
        .lock()
        .unwrap()
        .image_behaviors
        .insert("docker.io/library/web:3".to_owned(), ImageBehavior::Crashes);
    let bad = push(&forge, 3);
    forge.state().statuses.push(json!({ "sha": bad, "context": "ci", "state": "success" }));
    assert_eq!(until_posted(&forge, &bad, "Rolled back").await["state"], "failure");
    let held = forge.commit(&[("compose.yaml", "services: {api: {image: 'api:1'}}")]);
    forge.state().statuses.push(json!({ "sha": held, "context": "ci", "state": "success" }));
    assert_eq!(until_posted(&forge, &held, "Waiting for approval").await["state"], "pending");
    let broken = forge.commit(&[("compose.yaml", "services: [private text")]);
    forge.state().statuses.push(json!({ "sha": broken, "context": "ci", "state": "success" }));
    until_posted(&forge, &broken, "Failed").await;
    until_posted(&forge, &held, "Not deployed: it was replaced or skipped").await;
    assert_eq!(forge.posted(&red).len(), 0);
    server.stop().await;
    assert!(!stored_text(dir.path()).contains(TOKEN));
}

#[tokio::test]
async fn a_token_is_tried_and_a_fine_grained_one_reads_the_jobs_of_workflows() {
    simulate();
    let (dir, forge) = (tempfile::tempdir().unwrap(), Forge::github().await);
    let server = TestServer::start(dir.path()).await;
    let api = Api::admin(&server).await;
    let _host = api.live_host("h1").await;
    let commit = push(&forge, 1);
    let options = json!({ "wait_for_ci": true, "required_checks": ["test*"] });
    for (permission, name) in
        [("contents", "Contents"), ("actions", "Actions"), ("statuses", "Commit statuses")]
    {
        forge.state().denied = [permission].into();
        let (status, refused) = set(&api, &forge, options.clone()).await;
        assert!(
            status.is_client_error() && refused.to_string().contains(&format!("give it {name}: read")),
            "{refused}"
        );
    }
    for (token, reason) in [(json!("expired"), "refused the token"), (Value::Null, "needs a token")] {
        let body =
            json!({ "settings": { "url": forge.repository.url }, "forge_token": token, "forge": options });
        assert!(api.call("PUT", "/sources/shop", Some(body)).await.1.to_string().contains(reason));
    }
    assert_eq!(api.call("GET", "/sources/shop", None).await.0, StatusCode::NOT_FOUND);

    forge.state().denied = ["checks"].into();
    forge.state().workflow_runs.push(workflow(&commit, 1, "push", Some("failure")));
    forge.state().check_runs.extend([
        check_run(&commit, 1, "test (1)", Some("success")),
        check_run(&commit, 1, "lint", Some("failure")),
    ]);
    let (_, saved) = set(&api, &forge, options).await;
    assert!(
        saved["source"]["warnings"].to_string().contains("only GitHub Actions and commit statuses count"),
        "{saved}"
    );
    until_phase(&api, &commit, "synced").await;
    assert_eq!(forge.state().statuses.iter().filter(|status| status["context"] != "muster/shop").count(), 0);
    server.stop().await;
}

#[tokio::test]
async fn a_green_commit_deploys_behind_skip_ci_on_a_named_check_and_the_tokens_expiry_is_announced() {
    simulate();
    let (dir, forge) = (tempfile::tempdir().unwrap(), Forge::github().await);
    let server = TestServer::start(dir.path()).await;
    let api = Api::admin(&server).await;
    let _host = api.live_host("h1").await;
    let commit = push(&forge, 1);
    forge.repository.git(&["commit", "-q", "--allow-empty", "-m", "Release 1.0 [skip ci]"]);
    let skipped = forge.repository.git(&["rev-parse", "HEAD"]);
    forge.state().workflow_runs.extend([
        workflow(&commit, 1, "dynamic", None),
        workflow(&commit, 2, "workflow_run", Some("success")),
        workflow(&commit, 3, "schedule", Some("failure")),
    ]);
    forge.state().check_runs.extend([
        check_run(&commit, 1, "Analyze (go)", None),
        check_run(&commit, 2, "e2e", Some("success")),
        check_run(&commit, 3, "audit", Some("failure")),
    ]);
    let in_three_days = clock::rfc3339(model::WallTime(clock::wall().0 + 3 * 86_400_000));
    forge.state().token_expiry = Some(format!("{in_three_days:.10} 12:00:00 UTC"));
    set(&api, &forge, json!({ "wait_for_ci": true, "required_checks": ["Analyze*", "e2e"] })).await;
    until_phase(&api, &commit, "waiting for CI").await;
    forge.state().check_runs[0]["conclusion"] = "success".into();
    assert_eq!(until_phase(&api, &commit, "synced").await["newest_commit"], skipped);
    assert_eq!(api.service("web").await.image, "web:1");

    until_status(&api, &["git_sync_failed"]).await;
    let (_, status) = api.call("GET", "/status", None).await;
    assert!(status.to_string().contains(&format!("expires on {in_three_days:.10}")), "{status}");
    server.stop().await;
}

#[tokio::test]
async fn configurations_wait_for_ci_too() {
    simulate();
    let (dir, forge) = (tempfile::tempdir().unwrap(), Forge::github().await);
    let server = TestServer::start(dir.path()).await;
    let api = Api::admin(&server).await;
    let pipeline = "{receivers: {nop: }, exporters: {nop: }, service: {pipelines: {logs: {receivers: [nop], exporters: [nop]}}}}";
    let commit =
        forge.commit(&[("muster.yaml", "configs: {edge: {files: [edge.yaml]}}"), ("edge.yaml", pipeline)]);
    let settings = json!({ "url": forge.repository.url, "kind": "configs" });
    let body = json!({ "settings": settings, "forge_token": TOKEN, "forge": { "wait_for_ci": true } });
    assert_eq!(api.call("PUT", "/sources/shop", Some(body)).await.0, StatusCode::OK);
    until_phase(&api, &commit, "waiting for CI").await;
    assert_eq!(api.call("GET", "/configs/edge", None).await.0, StatusCode::NOT_FOUND);
    forge.state().statuses.push(json!({ "sha": commit, "context": "ci", "state": "success" }));
    until_posted(&forge, &commit, "Deployed").await;
    assert_eq!(api.call("GET", "/configs/edge", None).await.0, StatusCode::OK);
    server.stop().await;
}

#[tokio::test]
async fn a_run_on_another_branch_does_not_hide_a_failure() {
    simulate();
    for forge in [Forge::github().await, Forge::gitlab().await] {
        let dir = tempfile::tempdir().unwrap();
        let server = TestServer::start(dir.path()).await;
        let api = Api::admin(&server).await;
        let _host = api.live_host("h1").await;
        let commit = push(&forge, 1);
        for (id, branch, conclusion, status) in
            [(1, "main", "failure", "failed"), (2, "fix", "success", "success")]
        {
            let mut state = forge.state();
            state.workflow_runs.push(json!({
                "sha": commit, "id": id, "workflow_id": 1, "name": "test", "event": "push", "head_branch": branch, "conclusion": conclusion,
            }));
            state.pipelines.push(json!({ "sha": commit, "id": id, "ref": branch, "status": status }));
            state.statuses.push(json!({
                "sha": commit, "id": id, "pipeline_id": id, "name": "test", "status": status, "context": "muster/other",
            }));
        }
        wait_for_ci(&api, &forge).await;
        until_phase(&api, &commit, "CI failed").await;
        server.stop().await;
    }
}

#[tokio::test]
async fn on_gitlab_an_invalid_pipeline_fails_and_a_manual_job_delays_no_status() {
    simulate();
    let (dir, forge) = (tempfile::tempdir().unwrap(), Forge::gitlab().await);
    let server = TestServer::start(dir.path()).await;
    let api = Api::admin(&server).await;
    let _host = api.live_host("h1").await;
    let invalid = push(&forge, 1);
    forge.state().pipelines.push(json!({ "sha": invalid, "id": 6, "ref": "main", "status": "failed" }));
    set(&api, &forge, json!({ "wait_for_ci": true })).await;
    until_phase(&api, &invalid, "CI failed").await;
    api.call("POST", "/sources/shop/approve", Some(json!({ "commit": invalid }))).await;
    until_phase(&api, &invalid, "synced").await;
    let commit = push(&forge, 2);
    forge.state().pipelines.push(json!({ "sha": commit, "id": 7, "ref": "main", "status": "manual" }));
    forge.state().statuses.extend([job(&commit, 1, "test", "success"), job(&commit, 2, "release", "manual")]);
    set(&api, &forge, json!({ "wait_for_ci": true, "required_checks": ["test"] })).await;
    until_posted(&forge, &commit, "Deployed").await;
    assert_eq!(forge.posted(&invalid).len(), 0, "a status would make its pipeline pass");
    server.stop().await;
}

#[tokio::test]
async fn on_gitlab_a_trigger_counts_as_its_child_pipeline() {
    simulate();
    let (dir, forge) = (tempfile::tempdir().unwrap(), Forge::gitlab().await);
    let server = TestServer::start(dir.path()).await;
    let api = Api::admin(&server).await;
    let _host = api.live_host("h1").await;
    let commit = push(&forge, 1);
    forge.state().pipelines.push(json!({ "sha": commit, "id": 7, "ref": "main", "status": "success" }));
    for (id, name, sha) in [(1, "backend", commit.as_str()), (2, "other project", "0000")] {
        let mut trigger = job(&commit, id, name, "success");
        forge.state().statuses.push(trigger.clone());
        trigger["downstream_pipeline"] = json!({ "sha": sha, "status": "failed" });
        forge.state().bridges.push(trigger);
    }
    wait_for_ci(&api, &forge).await;
    until_phase(&api, &commit, "CI failed").await;
    forge.state().bridges[0]["downstream_pipeline"]["status"] = "success".into();
    until_phase(&api, &commit, "synced").await;
    server.stop().await;
}

#[tokio::test]
async fn a_forge_has_a_plain_home_page_and_a_moved_repository_is_named() {
    simulate();
    let (dir, forge) = (tempfile::tempdir().unwrap(), Forge::github().await);
    let server = TestServer::start(dir.path()).await;
    let api = Api::admin(&server).await;
    push(&forge, 1);
    let home = forge.repository.url.split("/acme").next().unwrap();
    let (status, saved) = set(&api, &forge, json!({ "url": home })).await;
    assert_eq!(status, StatusCode::OK, "{saved}");
    forge.state().outage = Some(refuse(301));
    assert!(set(&api, &forge, json!({})).await.1.to_string().contains("the repository has moved"));
    server.stop().await;
}

mod full {
    use super::*;

    #[tokio::test]
    #[ignore = "runs in make test-full"]
    async fn a_commit_without_results_waits_cheaply_until_a_person_lets_it_through() {
        simulate();
        let (dir, forge) = (tempfile::tempdir().unwrap(), Forge::github().await);
        let server = TestServer::start(dir.path()).await;
        let api = Api::admin(&server).await;
        let _host = api.live_host("h1").await;
        let commit = push(&forge, 1);
        wait_for_ci(&api, &forge).await;
        let requests_in_an_hour = async || {
            let before = forge.state().requests;
            sleep(Duration::from_hours(1)).await;
            forge.state().requests - before
        };
        sleep(Duration::from_mins(30)).await;
        until_status(&api, &["change_held"]).await;
        let not_modified = forge.state().not_modified;
        let requests = requests_in_an_hour().await;
        assert_eq!(forge.state().not_modified - not_modified, requests, "each repeats an ETag");
        assert!((1..=250).contains(&requests), "{requests} of GitHub's 5,000");
        assert_eq!(deployments(&api).await.len(), 0);
        assert_eq!(
            api.call("POST", "/sources/shop/approve", Some(json!({ "commit": commit }))).await.0,
            StatusCode::OK
        );
        until_posted(&forge, &commit, "Deployed").await;
        assert_eq!(requests_in_an_hour().await, 0);
        server.stop().await;
    }

    #[tokio::test]
    #[ignore = "runs in make test-full"]
    async fn a_forge_that_is_down_or_limited_only_delays_statuses() {
        simulate();
        let (dir, forge) = (tempfile::tempdir().unwrap(), Forge::github().await);
        let server = TestServer::start(dir.path()).await;
        let api = Api::admin(&server).await;
        let _host = api.live_host("h1").await;
        let first = push(&forge, 0);
        assert_eq!(set(&api, &forge, json!({})).await.0, StatusCode::OK);
        until_posted(&forge, &first, "Deployed").await;
        api.call("POST", "/projects/shop/additions", Some(json!({ "volumes": ["/data"] }))).await;
        until_phase(&api, &first, "waiting for approval").await;
        sleep(Duration::from_secs(30)).await;
        assert_eq!(forge.posted(&first).pop().unwrap()["description"], "Deployed");
        api.call(
            "PUT",
            "/sources/shop",
            Some(json!({ "settings": { "url": forge.repository.url }, "volumes": [] })),
        )
        .await;
        until_phase(&api, &first, "synced").await;
        let limit = |status| (status, vec![("retry-after", "300".to_owned())], Vec::new());
        let redirect = (307, vec![("location", "/api/v3/repos/acme/shop/moved".to_owned())], Vec::new());
        for (tag, (outage, most_requests)) in
            (1..).zip([(limit(429), 1), (limit(403), 1), (refuse(502), 20), (redirect, 20)])
        {
            forge.state().outage = Some(outage);
            let before = forge.state().requests;
            let commit = push(&forge, tag);
            until_phase(&api, &commit, "synced").await;
            sleep(Duration::from_mins(2)).await;
            let requests = forge.state().requests - before;
            assert!((1..=most_requests).contains(&requests), "{tag}: {requests}");
            let (_, source) = api.call("GET", "/sources/shop", None).await;
            assert!(source["warnings"].to_string().contains("status was not posted"), "{source}");
            until_status(&api, &[]).await;
            forge.state().outage = None;
            until_posted(&forge, &commit, "Deployed").await;
        }

        forge.state().outage = Some(refuse(502));
        let commit = push(&forge, 9);
        until_phase(&api, &commit, "synced").await;
        server.stop().await;
        forge.state().outage = None;
        let server = TestServer::start(dir.path()).await;
        until_posted(&forge, &commit, "Deployed").await;
        server.stop().await;
    }

    #[tokio::test]
    #[ignore = "runs in make test-full"]
    async fn each_attempt_asks_about_the_checks_and_a_rollback_by_hand_is_reported() {
        simulate();
        let (dir, forge) = (tempfile::tempdir().unwrap(), Forge::github().await);
        let server = TestServer::start(dir.path()).await;
        let api = Api::admin(&server).await;
        let _host = api.live_host("h1").await;
        let report = |sha: &str, state: &str| {
            forge.state().statuses.push(json!({ "sha": sha, "context": "ci", "state": state }))
        };
        let first = push(&forge, 1);
        report(&first, "success");
        wait_for_ci(&api, &forge).await;
        until_posted(&forge, &first, "Deployed").await;
        let commit = forge.commit(&[("compose.yaml", &compose("web:${TAG:?}", ""))]);
        report(&commit, "success");
        until_phase(&api, &commit, "failed").await;
        report(&commit, "failure");
        super::super::set_variable(&api, "TAG", "2").await;
        until_phase(&api, &commit, "CI failed").await;
        report(&commit, "success");
        until_posted(&forge, &commit, "Deployed").await;

        assert_eq!(api.call("POST", "/projects/shop/rollback", Some(json!({}))).await.0, StatusCode::CREATED);
        until_posted(&forge, &commit, "Rolled back").await;
        // The rollback has removed the variable.
        super::super::set_variable(&api, "TAG", "2").await;
        api.call("POST", "/sources/shop/sync", None).await;
        until_posted(&forge, &commit, "Deployed").await;
        testkit::until_async("the commit to run", async || api.service("web").await.image == "web:2").await;
        server.stop().await;
    }

    #[tokio::test]
    #[ignore = "runs in make test-full"]
    async fn on_github_the_runs_of_a_push_and_of_a_pull_request_both_count() {
        simulate();
        let (dir, forge) = (tempfile::tempdir().unwrap(), Forge::github().await);
        let server = TestServer::start(dir.path()).await;
        let api = Api::admin(&server).await;
        let _host = api.live_host("h1").await;
        let cases = [
            ("failure", "success", "CI failed"),
            ("success", "failure", "CI failed"),
            ("success", "skipped", "synced"),
            ("cancelled", "success", "synced"),
        ];
        for (tag, (of_push, of_request, phase)) in (1..).zip(cases) {
            let commit = push(&forge, tag);
            let first = 2 * u64::from(tag);
            for (id, event, conclusion) in [(first, "push", of_push), (first + 1, "pull_request", of_request)]
            {
                let mut run = workflow(&commit, id, event, Some(conclusion));
                run["workflow_id"] = 1.into();
                forge.state().workflow_runs.push(run);
            }
            // It has `continue-on-error`, or its run has been replaced.
            forge.state().check_runs.push(check_run(&commit, first, "nightly compiler", Some("failure")));
            if tag == 1 {
                wait_for_ci(&api, &forge).await;
            }
            until_phase(&api, &commit, phase).await;
        }
        server.stop().await;
    }

    #[tokio::test]
    #[ignore = "runs in make test-full"]
    async fn on_gitlab_a_status_joins_the_pipeline_once_that_has_ended() {
        simulate();
        let (dir, forge) = (tempfile::tempdir().unwrap(), Forge::gitlab().await);
        let server = TestServer::start(dir.path()).await;
        let api = Api::admin(&server).await;
        let _host = api.live_host("h1").await;
        let pipeline = |sha: &str| json!({ "sha": sha, "id": 7, "ref": "main", "source": "push" });
        let red = push(&forge, 1);
        forge.state().denied = ["statuses"].into();
        assert!(set(&api, &forge, json!({})).await.1.to_string().contains("the role Developer"));
        forge.state().denied.clear();
        forge.state().pipelines.push(pipeline(&red));
        let on_every_page = (0..60).map(|id| job(&red, id, &format!("test {id}"), "success"));
        forge.state().statuses.extend(on_every_page.chain([job(&red, 60, "last", "failed")]));
        wait_for_ci(&api, &forge).await;
        assert_eq!(until_phase(&api, &red, "CI failed").await["forge"]["kind"], "gitlab");

        for (id, source) in [(8, "security_orchestration_policy"), (9, "duo_workflow")] {
            let mut state = forge.state();
            state
                .pipelines
                .push(json!({ "sha": red, "id": id, "ref": "main", "source": source, "status": "failed" }));
        }
        forge.state().conflicts = 2;
        forge
            .state()
            .statuses
            .extend([job(&red, 61, "last", "success"), job(&red, 62, "optional", "failed")]);
        let status = until_posted(&forge, &red, "Deployed").await;
        assert_eq!((&status["state"], &status["pipeline_id"]), (&json!("success"), &json!(7)));

        // Without waiting, the deployment ends before the pipeline exists.
        assert_eq!(set(&api, &forge, json!({})).await.0, StatusCode::OK);
        let commit = push(&forge, 2);
        until_phase(&api, &commit, "synced").await;
        sleep(Duration::from_mins(1)).await;
        forge.state().pipelines.push(pipeline(&commit));
        forge.state().statuses.push(job(&commit, 70, "test", "running"));
        sleep(Duration::from_mins(11)).await;
        assert_eq!(forge.posted(&commit).len(), 0);
        forge.state().statuses.push(job(&commit, 71, "test", "failed"));
        assert_eq!(until_posted(&forge, &commit, "Deployed").await["pipeline_id"], 7);
        assert!(forge.state().pipelines.iter().all(|pipeline| pipeline["source"] != "external"));
        server.stop().await;
    }

    #[tokio::test]
    #[ignore = "runs in make test-full"]
    async fn a_commit_does_not_fail_while_hosts_reconnect_after_a_restart() {
        simulate();
        let (dir, forge) = (tempfile::tempdir().unwrap(), Forge::github().await);
        let server = TestServer::start(dir.path()).await;
        let api = Api::admin(&server).await;
        let (machine, joined, _host) = api.live_host("h1").await;
        let first = push(&forge, 1);
        set(&api, &forge, json!({})).await;
        until_posted(&forge, &first, "Deployed").await;
        server.stop().await;
        let commit = forge.commit(&[("compose.yaml", &(compose("web:2", "") + "  api: {image: 'api:1'}"))]);
        let server = TestServer::start(dir.path()).await;
        sleep(Duration::from_secs(10)).await;
        let _host = start_host(&server, &joined, &machine).await;
        until_posted(&forge, &commit, "Deployed").await;
        assert!(forge.posted(&commit).iter().all(|status| status["state"] != "failure"));
        server.stop().await;
    }
}
