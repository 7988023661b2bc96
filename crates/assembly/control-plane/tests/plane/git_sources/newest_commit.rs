//! A source works towards its newest commit with today's variables, and reports a failure once.

use serde_json::json;
use testkit::{HelloOptions, ImageBehavior, Machine};

use super::{
    Repository, assert_outcome, call_hook, compose, deployments, set_source, set_variable, sync, until_phase,
    until_status,
};
use crate::fixture::{TestServer, simulate};
use crate::hosting::hosts::{Api, RunningHost, start_host_with};

/// A simulated host pushes nothing, which the built-in registry would notice.
pub(super) const BUILT: (&str, &str) = (
    "app/compose.yaml",
    "x-muster: {build: {registry: r.example/acme}}\nservices: {web: {build: ., x-muster: {project_variables: true}}}",
);

pub(super) async fn builder_whose_first_build_hangs(server: &TestServer, api: &Api<'_>) -> RunningHost {
    let machine = Machine::named("h1");
    let features = ["builds", "jobs"].map(str::to_owned).to_vec();
    let options = HelloOptions { features, ..HelloOptions::default() };
    let host = start_host_with(server, &api.join(&machine).await, &machine, options).await;
    host.observed.lock().unwrap().hanging_builds = 1;
    testkit::until_async("the builder", async || api.host("h1").await.in_sync).await;
    host
}

async fn until_first_build_is_cancelled(api: &Api<'_>, host: &RunningHost) {
    let path = format!("/tasks/{}", host.observed.lock().unwrap().builds[0].id);
    testkit::until_async("the cancellation", async || {
        api.call("GET", &path, None).await.1["state"] == "cancelled"
    })
    .await;
}

#[tokio::test]
async fn a_newer_commit_replaces_a_build_that_hangs() {
    simulate();
    let (dir, repository) = (tempfile::tempdir().unwrap(), Repository::serve().await);
    let server = TestServer::start(dir.path()).await;
    let api = Api::admin(&server).await;
    let host = builder_whose_first_build_hangs(&server, &api).await;
    let first = repository.commit(&[BUILT, ("app/Dockerfile", "FROM web:1\nRUN sleep infinity")]);
    let secret = set_source(&api, &repository, "project").await;
    until_phase(&api, &first, "building").await;
    let fix = repository.commit(&[("app/Dockerfile", "FROM web:1")]);
    call_hook(&server, "x-gitlab-token", &secret).await;
    assert_outcome(&api, &fix, "synced", "").await;
    until_first_build_is_cancelled(&api, &host).await;
    assert_eq!(deployments(&api).await.len(), 1);
    server.stop().await;
}

#[tokio::test]
async fn a_build_starts_again_if_one_of_its_arguments_is_set() {
    simulate();
    let (dir, repository) = (tempfile::tempdir().unwrap(), Repository::serve().await);
    let server = TestServer::start(dir.path()).await;
    let api = Api::admin(&server).await;
    let host = builder_whose_first_build_hangs(&server, &api).await;
    let commit = repository.commit(&[BUILT, ("app/Dockerfile", "FROM web:1\nARG API_URL")]);
    set_source(&api, &repository, "project").await;
    until_phase(&api, &commit, "building").await;
    set_variable(&api, "API_URL", "/api").await;
    assert_outcome(&api, &commit, "synced", "").await;
    until_first_build_is_cancelled(&api, &host).await;
    assert_eq!(host.observed.lock().unwrap().builds[1].recipe.args["API_URL"].expose(), "/api");
    server.stop().await;
}

#[tokio::test]
async fn a_secret_build_argument_waits_for_a_person_once() {
    simulate();
    let (dir, repository) = (tempfile::tempdir().unwrap(), Repository::serve().await);
    let server = TestServer::start(dir.path()).await;
    let api = Api::admin(&server).await;
    let host = builder_whose_first_build_hangs(&server, &api).await;
    set_variable(&api, "STRIPE_KEY", "sk_live_51Habc9Xyz").await;
    let push = |tag: u32| {
        repository.commit(&[BUILT, ("app/Dockerfile", &format!("FROM web:{tag}\nARG STRIPE_KEY"))])
    };
    let first = push(1);
    let secret = set_source(&api, &repository, "project").await;
    assert_outcome(&api, &first, "waiting", "STRIPE_KEY looks secret").await;
    assert!(host.observed.lock().unwrap().builds.is_empty());
    api.call("POST", "/sources/shop/approve", Some(json!({ "commit": first }))).await;
    until_phase(&api, &first, "building").await;
    // The first of these follows a commit that never ran.
    for tag in [2, 3] {
        let commit = push(tag);
        call_hook(&server, "x-gitlab-token", &secret).await;
        assert_outcome(&api, &commit, "synced", "").await;
    }
    server.stop().await;
}

#[tokio::test]
async fn the_projects_variables_stand_in_for_an_env_file_that_git_ignores() {
    simulate();
    let (dir, repository) = (tempfile::tempdir().unwrap(), Repository::serve().await);
    let server = TestServer::start(dir.path()).await;
    let api = Api::admin(&server).await;
    let (_, _, host) = api.live_host("h1").await;
    let commit = repository.commit(&[("app/package.json", r#"{"dependencies": {"express": "5"}}"#)]);
    set_source(&api, &repository, "project").await;
    assert_outcome(&api, &commit, "failed", "found no command that starts the app").await;

    let file = compose("web:1", "env_file: .env") + "  other: {image: 'other:1'}";
    let commit = repository.commit(&[("app/compose.yaml", &file)]);
    sync(&api, &commit, "failed", "muster env set").await;
    set_variable(&api, "KEY", "value").await;
    until_phase(&api, &commit, "synced").await;
    let replicas = host.observed.lock().unwrap().last().replicas.clone();
    let with_key: Vec<_> = replicas.iter().filter(|replica| replica.env.contains_key("KEY")).collect();
    assert_eq!((with_key.len(), with_key[0].image.reference.as_str()), (1, "docker.io/library/web:1"));
    assert!(!with_key[0].env.contains_key("MUSTER_PROJECT_VARIABLES"));
    server.stop().await;
}

#[tokio::test]
async fn a_read_only_mount_that_the_repository_lacks_gets_a_warning() {
    simulate();
    let (dir, repository) = (tempfile::tempdir().unwrap(), Repository::serve().await);
    let server = TestServer::start(dir.path()).await;
    let api = Api::admin(&server).await;
    let _host = api.live_host("h1").await;
    let file =
        compose("web:1", "volumes: ['./local.json:/local.json:ro', './site:/site:ro', './uploads:/uploads']");
    let commit = repository.commit(&[("app/compose.yaml", &file), ("app/site/index.html", "hello")]);
    set_source(&api, &repository, "project").await;
    let warnings = assert_outcome(&api, &commit, "synced", "").await["warnings"].to_string();
    assert!(
        warnings.contains("./local.json is not in") && warnings.matches("is not in the").count() == 1,
        "{warnings}"
    );
    server.stop().await;
}

mod full {
    use super::*;

    #[tokio::test]
    #[ignore = "runs in make test-full"]
    async fn a_retry_outlasts_its_approval_and_a_failed_first_deployment_needs_none() {
        simulate();
        let (dir, repository) = (tempfile::tempdir().unwrap(), Repository::serve().await);
        let server = TestServer::start(dir.path()).await;
        let api = Api::admin(&server).await;
        let (_, _, host) = api.live_host("h1").await;
        let crash = |tag: u32| {
            let image = format!("docker.io/library/web:{tag}");
            host.observed.lock().unwrap().image_behaviors.insert(image, ImageBehavior::Crashes);
        };
        let repair = || host.observed.lock().unwrap().image_behaviors.clear();
        let file = |tag: u32, volume: &str| {
            compose(&format!("web:{tag}"), &format!("depends_on: [db], volumes: ['{volume}:/uploads']"))
                + &format!(
                    "  db: {{image: 'db:1', volumes: ['data:/data']}}\nvolumes: {{data: , {volume}: }}"
                )
        };
        host.observed
            .lock()
            .unwrap()
            .image_behaviors
            .insert("docker.io/library/db:1".to_owned(), ImageBehavior::Crashes);
        let first = repository.commit(&[("app/compose.yaml", &file(1, "files"))]);
        set_source(&api, &repository, "project").await;
        until_phase(&api, &first, "rolled back").await;
        repair();
        sync(&api, &first, "synced", "").await;

        crash(2);
        let commit = repository.commit(&[("app/compose.yaml", &file(2, "others"))]);
        for outcome in ["rolled back", "synced"] {
            sync(&api, &commit, "waiting", "").await;
            api.call("POST", "/sources/shop/approve", Some(json!({ "commit": commit }))).await;
            until_phase(&api, &commit, outcome).await;
            repair();
        }
        server.stop().await;
    }

    #[tokio::test]
    #[ignore = "runs in make test-full"]
    async fn a_commit_that_needs_a_variable_deploys_once_it_is_set() {
        simulate();
        let (dir, repository) = (tempfile::tempdir().unwrap(), Repository::serve().await);
        let server = TestServer::start(dir.path()).await;
        let api = Api::admin(&server).await;
        let (_, _, host) = api.live_host("h1").await;
        let broken = "docker.io/library/web:2-".to_owned();
        host.observed.lock().unwrap().image_behaviors.insert(broken, ImageBehavior::Crashes);
        let first = repository.commit(&[("app/compose.yaml", &compose("web:1", ""))]);
        set_source(&api, &repository, "project").await;
        assert_outcome(&api, &first, "synced", "").await;

        let commit = repository.commit(&[("app/compose.yaml", &compose("web:2-${KEY:-}", ""))]);
        assert_eq!(sync(&api, &commit, "failed", "rolled back").await["phase"], "rolled back");
        until_status(&api, &["deployment_failed"]).await;
        let change = json!({ "redeploy": { "variables": { "KEY": "set" } } });
        let (_, plan) = api.call("POST", "/projects/shop/plan", Some(change)).await;
        assert!(!plan["warnings"].to_string().contains("do not use"), "{plan}");
        assert!(
            plan["warnings"].to_string().contains(&format!("then deploys commit {}", &commit[..12])),
            "{plan}"
        );
        set_variable(&api, "KEY", "set").await;
        until_phase(&api, &commit, "synced").await;
        assert_eq!(api.service("web").await.image, "web:2-set");
        until_status(&api, &[]).await;

        let commit = repository.commit(&[("app/compose.yaml", &compose("web:${TAG:?}", ""))]);
        sync(&api, &commit, "failed", "TAG").await;
        until_status(&api, &["git_sync_failed"]).await;
        set_variable(&api, "TAG", "3").await;
        until_phase(&api, &commit, "synced").await;

        sync(
            &api,
            &repository.commit(&[("app/compose.yaml", "services: {api: {image: 'api:1'}}")]),
            "waiting",
            "removed",
        )
        .await;
        until_status(&api, &["change_held"]).await;
        server.stop().await;
    }
}
