//! Tests the engine driver against a misbehaving engine: other API versions, conflicts, errors, dropped connections and
//! hangs, which a real engine cannot produce on demand.

#![allow(clippy::unwrap_used, clippy::expect_used, reason = "a test that cannot go on has failed")]
#![allow(clippy::print_stderr, reason = "prints what a pass costs")]

mod engine;

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::{Duration, Instant};

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use engine::{FakeEngine, Reply};
use host_drivers::docker::{Engine, EngineOptions, FileDirs, ObserveRequest, Observer, events};
use host_proto::DesiredState;
use host_proto::desired::DesiredRun;
use host_proto::report::HealthState;
use reconcile::{
    Action, Actual, AllowedActions, ContainerState, Observed, RetryState, StepError, StepErrorKind, plan,
};
use serde_json::{Value, json};

async fn connect(fake: &FakeEngine) -> Result<Arc<Engine>, StepError> {
    let files = FileDirs { files: "/nowhere/files".into(), secrets: "/nowhere/secrets".into() };
    let host = "hst_1".parse().unwrap();
    let options = EngineOptions {
        socket: fake.socket(),
        host,
        files,
        allow_host_paths: Vec::new(),
        host_access_file: None,
        program: None,
    };
    Engine::connect(options).await.map(Arc::new)
}

fn version(oldest: &str, newest: &str) -> Reply {
    Reply::json(200, &json!({"ApiVersion": newest, "MinAPIVersion": oldest, "Version": "x"}))
}

/// One of our containers as it appears in the container list.
fn summary(number: u32, state: &str, status: &str) -> Value {
    json!({
        "Id": format!("c{number:04}"), "Names": [format!("/shop-web-{number}")], "Image": "nginx:1",
        "ImageID": "sha256:1", "Created": 1, "State": state, "Status": status,
        "Labels": {
            "muster.host": "hst_1", "muster.kind": "replica", "muster.replica": format!("rep_{number}"),
            "muster.service": "svc_web", "muster.release": "rel_1", "muster.project": "shop",
            "muster.service_name": "web", "muster.number": format!("{number}"), "muster.spec_hash": "h1",
            "muster.name": format!("shop-web-{number}"),
        },
        "NetworkSettings": {"Networks": {"muster-shop-1": {"IPAddress": format!("10.208.4.{}", number % 250 + 2)}}},
        "Mounts": [{"Type": "volume", "Name": "muster-data-1", "Source": "/x", "Destination": "/data", "RW": true}],
        "HostConfig": {"NetworkMode": "muster-shop-1"}, "Ports": [], "Command": "/bin/sh",
    })
}

fn state(replicas: u32) -> DesiredState {
    let replicas: Vec<Value> = (1..=replicas)
        .map(|number| {
            json!({
                "replica_id": format!("rep_{number}"), "service_id": "svc_web", "release_id": "rel_1",
                "project": "shop", "service": "web", "number": number, "name": format!("shop-web-{number}"),
                "spec_hash": "h1", "image": {"ref": "nginx:1"},
                "networks": [{"network_id": "net_1", "ip": format!("10.208.4.{}", number % 250 + 2)}],
            })
        })
        .collect();
    serde_json::from_value(json!({
        "epoch": "e", "generation": 1, "replicas": replicas,
        "networks": [{"id": "net_1", "name": "muster-shop-1", "bridge": "mst1", "project_id": "prj_1",
                      "project": "shop", "subnet": "10.208.4.0/24", "gateway": "10.208.4.1"}],
    }))
    .unwrap()
}

/// An engine with these containers and every other resource of the desired state.
fn healthy(containers: Vec<Value>) -> FakeEngine {
    let networks = json!([
        {"Name": "bridge", "Labels": {}},
        {"Name": "muster-shop-1", "Labels": {"muster.host": "hst_1", "muster.network": "net_1"}},
    ]);
    let details = json!({"Id": "c", "RestartCount": 0, "State": {"Status": "running", "Running": true, "Pid": 7,
                         "ExitCode": 0, "StartedAt": "2024-01-01T00:00:00Z"}});
    let fake = FakeEngine::start();
    fake.on("GET /version", version("1.24", "1.41"));
    fake.on("GET /v1.41/containers/json", Reply::json(200, &Value::Array(containers)));
    fake.on("GET /v1.41/networks", Reply::json(200, &networks));
    fake.on("GET /v1.41/volumes", Reply::json(200, &json!({"Volumes": [], "Warnings": []})));
    fake.on("GET /v1.41/containers/*/json", Reply::json(200, &details));
    fake
}

#[tokio::test(flavor = "multi_thread")]
async fn r36_negotiated_api_version_is_in_every_path() {
    let fake = FakeEngine::start();
    fake.on("GET /version", version("1.44", "1.48"));
    fake.on("GET /v1.48/containers/json", Reply::json(200, &json!([])));
    fake.on("GET /v1.48/networks", Reply::json(200, &json!([])));
    fake.on("GET /v1.48/volumes", Reply::json(200, &json!({"Volumes": []})));
    let engine = connect(&fake).await.unwrap();
    assert_eq!(engine.api().to_string(), "1.48");
    let actual = Observer::new(engine).observe(None, &ObserveRequest::default()).await;
    assert_eq!(actual.containers, Observed::Known(Vec::new()));
    let listed = fake.requests().into_iter().find(|line| line.contains("containers/json")).unwrap();
    assert!(listed.starts_with("GET /v1.48/containers/json?all=true"), "{listed}");
}

#[tokio::test(flavor = "multi_thread")]
async fn r36_an_engine_that_is_too_old_or_too_new_is_refused_with_both_versions() {
    for (oldest, newest, expected_text) in [("1.12", "1.40", "1.41"), ("1.99", "1.99", "1.99")] {
        let fake = FakeEngine::start();
        fake.on("GET /version", version(oldest, newest));
        let error = connect(&fake).await.unwrap_err();
        assert_eq!(error.kind, StepErrorKind::Refused);
        assert!(error.text.contains(expected_text), "{error}");
    }
}

/// An engine that cannot write, for example on a full disk, starts a container but keeps listing its old state.
#[tokio::test(flavor = "multi_thread")]
async fn started_container_is_running_despite_stale_list() {
    let fake = healthy(vec![summary(1, "created", "Created")]);
    fake.on("POST /v1.41/containers/*/start", Reply::json(204, &json!(null)));
    let engine = connect(&fake).await.unwrap();
    let mut observer = Observer::new(engine.clone());
    let desired = state(1);
    let request = ObserveRequest::default();
    let states = |actual: &Actual| {
        let containers = actual.containers.known().unwrap();
        containers.iter().map(|it| (it.state, it.health)).collect::<Vec<_>>()
    };
    let actual = observer.observe(Some(&desired), &request).await;
    assert_eq!(states(&actual), [(ContainerState::Created, HealthState::None)]);
    engine.apply(&Action::Start { container: "c0001".to_owned() }, &desired).await.unwrap();
    let running_reply = |health: &str| {
        let state = json!({"Status": "running", "Running": true, "Pid": 7, "ExitCode": 0,
                           "StartedAt": "2024-01-01T00:00:00Z", "Health": {"Status": health}});
        Reply::json(200, &json!({"Id": "c0001", "RestartCount": 0, "State": state}))
    };
    for (status, health) in [("starting", HealthState::Starting), ("healthy", HealthState::Healthy)] {
        fake.on("GET /v1.41/containers/*/json", running_reply(status));
        let actual = observer.observe(Some(&desired), &request).await;
        assert_eq!(states(&actual), [(ContainerState::Running, health)]);
    }
    // A container that exits before the list shows it running is not inspected forever.
    let ended = json!({"Status": "exited", "Running": false, "Pid": 0, "ExitCode": 1});
    let ended = Reply::json(200, &json!({"Id": "c0001", "RestartCount": 0, "State": ended}));
    fake.on("GET /v1.41/containers/*/json", ended);
    observer.observe(Some(&desired), &request).await;
    fake.clear_requests();
    let actual = observer.observe(Some(&desired), &request).await;
    assert_eq!(states(&actual), [(ContainerState::Created, HealthState::None)]);
    assert_eq!(fake.requests().len(), 1, "{:?}", fake.requests());
    // Once the list has shown it running, the list is authoritative.
    engine.apply(&Action::Start { container: "c0001".to_owned() }, &desired).await.unwrap();
    fake.on("GET /v1.41/containers/json", Reply::json(200, &json!([summary(1, "running", "Up 1 second")])));
    observer.observe(Some(&desired), &request).await;
    fake.on("GET /v1.41/containers/json", Reply::json(200, &json!([summary(1, "exited", "Exited (1) now")])));
    let actual = observer.observe(Some(&desired), &request).await;
    assert_eq!(states(&actual), [(ContainerState::Exited, HealthState::None)]);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_renamed_container_is_ours_unless_its_labels_come_from_its_image() {
    let mut renamed = summary(1, "running", "Up 1 minute");
    renamed["Names"] = json!(["/favourite"]);
    for (image_labels, ours) in [(json!({}), 1), (renamed["Labels"].clone(), 0)] {
        let fake = healthy(vec![renamed.clone()]);
        let image = json!({"Id": "sha256:1", "Config": {"Labels": image_labels}});
        fake.on("GET /v1.41/images/*/json", Reply::json(200, &image));
        let mut observer = Observer::new(connect(&fake).await.unwrap());
        let actual = observer.observe(Some(&state(1)), &ObserveRequest::default()).await;
        assert_eq!(actual.containers.known().unwrap().len(), ours);
    }
}

/// `docker commit` copies a container's labels into the image, so containers from that image inherit them.
#[tokio::test(flavor = "multi_thread")]
async fn state_8_container_with_our_labels_and_another_name_is_foreign() {
    let mut copy = summary(1, "running", "Up 1 minute");
    (copy["Id"], copy["Names"]) = (json!("c0000"), json!(["/debug"]));
    let linked = {
        let mut linked = summary(2, "running", "Up 1 minute");
        linked["Names"] = json!(["/debug/web", "/shop-web-2"]);
        linked
    };
    let fake = healthy(vec![copy, summary(1, "running", "Up 1 minute"), linked]);
    let engine = connect(&fake).await.unwrap();
    let actual = Observer::new(engine).observe(Some(&state(2)), &ObserveRequest::default()).await;
    let names: Vec<&str> = actual.containers.known().unwrap().iter().map(|it| &*it.name).collect();
    assert_eq!(names, ["shop-web-1", "shop-web-2"]);
}

#[tokio::test(flavor = "multi_thread")]
async fn state_8_a_replica_of_another_host_is_a_foreign_container() {
    let mut other = summary(2, "running", "Up 1 minute");
    other["Labels"]["muster.host"] = json!("hst_2");
    other["Mounts"] = json!([{"Type": "volume", "Name": "data", "Destination": "/data", "RW": true}]);
    let fake = healthy(vec![summary(1, "running", "Up 1 minute"), other]);
    let actual = Observer::new(connect(&fake).await.unwrap())
        .observe(Some(&state(1)), &ObserveRequest::default())
        .await;
    let ours: Vec<&str> = actual.containers.known().unwrap().iter().map(|it| &*it.name).collect();
    let foreign: Vec<&str> = actual.foreign.iter().map(|it| &*it.name).collect();
    assert_eq!((ours, foreign), (vec!["shop-web-1"], vec!["shop-web-2"]));
}

#[tokio::test(flavor = "multi_thread")]
async fn r29_engine_failure_makes_state_unknown_not_empty() {
    for reply in
        [Reply::json(500, &json!({"message": "broken"})), Reply::Drop, Reply::Text(200, "no json".into())]
    {
        let fake = healthy(vec![summary(1, "running", "Up 1 minute")]);
        let engine = connect(&fake).await.unwrap();
        let mut observer = Observer::new(engine);
        let desired = state(1);
        fake.on("GET /v1.41/containers/json", reply);
        let actual = observer.observe(Some(&desired), &ObserveRequest::default()).await;
        assert!(actual.containers.known().is_none() && actual.networks.known().is_none());
        let allowed = AllowedActions::for_state(&desired, true);
        assert!(plan(&desired, &actual, &allowed, &RetryState::new(1), host_proto::Moment(0)).is_idle());
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn state_11_converged_pass_makes_a_single_list_request() {
    let fake = healthy((1..=3).map(|number| summary(number, "running", "Up 1 minute")).collect());
    let mut observer = Observer::new(connect(&fake).await.unwrap());
    let desired = state(3);
    let request = ObserveRequest { refresh_lists: true, ..ObserveRequest::default() };
    observer.observe(Some(&desired), &request).await;
    fake.clear_requests();
    let actual = observer.observe(Some(&desired), &ObserveRequest::default()).await;
    assert_eq!(fake.requests().len(), 1, "{:?}", fake.requests());
    assert!(actual.containers.known().unwrap().iter().all(|one| one.details.is_some()));
    let plan = plan(
        &desired,
        &actual,
        &AllowedActions::for_state(&desired, true),
        &RetryState::new(1),
        host_proto::Moment(0),
    );
    assert!(plan.is_satisfied(), "{plan}");
}

#[tokio::test(flavor = "multi_thread")]
async fn container_that_a_step_starts_or_removes_is_inspected_after_that_step() {
    let fake = healthy(vec![
        summary(1, "created", "Created"),
        summary(2, "created", "Created"),
        summary(3, "running", "Up 1 minute"),
    ]);
    let mut observer = Observer::new(connect(&fake).await.unwrap());
    let inspected = || {
        let requests = fake.requests();
        fake.clear_requests();
        ["c0001", "c0002", "c0003"].map(|id| requests.iter().any(|line| line.contains(id)))
    };
    observer.observe(Some(&state(3)), &ObserveRequest::default()).await;
    assert_eq!(inspected(), [true, true, true]);
    // The first is being started, the second only prepared, and the third removed.
    let mut desired = state(2);
    desired.replicas[1].desired = DesiredRun::Stopped;
    let request = ObserveRequest {
        changed: ["c0001", "c0002", "c0003"].map(str::to_owned).into(),
        busy: state(3).replicas.into_iter().map(|spec| spec.replica_id).collect(),
        ..ObserveRequest::default()
    };
    let actual = observer.observe(Some(&desired), &request).await;
    assert_eq!(inspected(), [false, true, false]);
    assert!(actual.containers.known().unwrap().iter().all(|container| container.details.is_some()));
    for expected in [[true, false, true], [false, false, false]] {
        observer.observe(Some(&desired), &ObserveRequest::default()).await;
        assert_eq!(inspected(), expected);
    }
}

/// Returns an engine and observer that have observed one replica, and a desired state that adds a second with another
/// image.
async fn setup_with_new_replica() -> (FakeEngine, Arc<Engine>, Observer, DesiredState) {
    let fake = healthy(vec![summary(1, "running", "Up 1 minute")]);
    fake.on("GET /v1.41/images/*/json", Reply::json(200, &json!({"Id": "sha256:2"})));
    fake.on("POST /v1.41/containers/create", Reply::json(201, &json!({"Id": "c2", "Warnings": []})));
    let engine = connect(&fake).await.unwrap();
    let mut observer = Observer::new(Arc::clone(&engine));
    observer
        .observe(Some(&state(1)), &ObserveRequest { refresh_lists: true, ..ObserveRequest::default() })
        .await;
    fake.clear_requests();
    let mut desired = state(2);
    desired.replicas[1].image.reference = "nginx:2".to_owned();
    (fake, engine, observer, desired)
}

#[tokio::test(flavor = "multi_thread")]
async fn new_replica_costs_one_list_and_one_image_inspection() {
    let (fake, engine, mut observer, desired) = setup_with_new_replica().await;
    let actual = observer.observe(Some(&desired), &ObserveRequest::default()).await;
    assert_eq!(actual.images, BTreeSet::from(["nginx:2".to_owned()]));
    let create = Action::CreateContainer {
        replica: desired.replicas[1].replica_id.clone(),
        name: desired.replicas[1].name.clone(),
    };
    engine.apply(&create, &desired).await.unwrap();
    let requests: Vec<String> =
        fake.requests().iter().filter_map(|line| line.split('?').next().map(str::to_owned)).collect();
    let (mut observations, last) = (requests[..2].to_vec(), &requests[2..]);
    observations.sort_unstable();
    assert_eq!(observations, ["GET /v1.41/containers/json", "GET /v1.41/images/nginx:2/json"]);
    assert_eq!(last, ["POST /v1.41/containers/create"]);
}

#[tokio::test(flavor = "multi_thread")]
async fn recent_observation_is_reused_unless_something_changed() {
    let (fake, _, mut observer, desired) = setup_with_new_replica().await;
    let recent = ObserveRequest { reuse_containers: true, ..ObserveRequest::default() };
    let actual = observer.observe(Some(&desired), &recent).await;
    assert_eq!(actual.containers.known().unwrap().len(), 1);
    assert_eq!(actual.images, BTreeSet::from(["nginx:2".to_owned()]));
    let requests = fake.requests();
    assert!(requests.len() == 1 && requests[0].contains("/images/nginx:2/json"), "{requests:?}");
    let changed = BTreeSet::from(["c0001".to_owned()]);
    for request in [
        ObserveRequest { changed, ..recent.clone() },
        ObserveRequest { refresh_lists: true, ..recent },
        ObserveRequest::default(),
    ] {
        fake.clear_requests();
        observer.observe(Some(&desired), &request).await;
        assert!(fake.requests().iter().any(|line| line.contains("/containers/json?")), "{request:?}");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn image_removed_after_observation_is_retried_and_pulled() {
    let (fake, engine, mut observer, desired) = setup_with_new_replica().await;
    observer.observe(Some(&desired), &ObserveRequest::default()).await;
    let not_found = Reply::json(404, &json!({"message": "No such image: nginx:2"}));
    fake.on("POST /v1.41/containers/create", not_found.clone());
    fake.on("GET /v1.41/images/*/json", not_found);
    let create = Action::CreateContainer {
        replica: desired.replicas[1].replica_id.clone(),
        name: desired.replicas[1].name.clone(),
    };
    let error = engine.apply(&create, &desired).await.unwrap_err();
    assert_eq!(error.kind, StepErrorKind::Retry, "{error}");
    let actual = observer.observe(Some(&desired), &ObserveRequest::default()).await;
    assert!(actual.images.is_empty());
    let plan = plan(
        &desired,
        &actual,
        &AllowedActions::for_state(&desired, true),
        &RetryState::new(1),
        host_proto::Moment(0),
    );
    assert!(plan.to_string().contains("image nginx:2: pull"), "{plan}");
}

#[tokio::test(flavor = "multi_thread")]
async fn observation_requests_run_concurrently() {
    let (fake, _, mut observer, desired) = setup_with_new_replica().await;
    fake.set_barrier(4);
    let request = ObserveRequest { refresh_lists: true, ..ObserveRequest::default() };
    let actual = tokio::time::timeout(Duration::from_secs(10), observer.observe(Some(&desired), &request));
    let actual = actual.await.expect("one question waits for the answer to another");
    assert!(actual.networks.known().is_some() && actual.images.contains("nginx:2"));
    assert_eq!(fake.requests().len(), 4, "{:?}", fake.requests());
}

#[tokio::test(flavor = "multi_thread")]
async fn engine_errors_are_classified_by_remedy() {
    let fake = healthy(Vec::new());
    let engine = connect(&fake).await.unwrap();
    let desired = state(1);
    let start = Action::Start { container: "c1".to_owned() };
    let stop = Action::Stop { container: "c1".to_owned(), grace_ms: Some(0) };
    let kill = Action::Kill { container: "c1".to_owned() };
    let remove = Action::RemoveContainer { container: "c1".to_owned(), force: false };
    let error_reply = |status, message: &str| Reply::json(status, &json!({"message": message}));
    let (start_path, stop_path) = ("POST /v1.41/containers/*/start", "POST /v1.41/containers/*/stop");
    let (kill_path, remove_path) = ("POST /v1.41/containers/*/kill", "DELETE /v1.41/containers/*");
    let cases = [
        (&start, start_path, error_reply(500, "driver failed"), Some(StepErrorKind::Retry)),
        (&start, start_path, Reply::Drop, Some(StepErrorKind::Unavailable)),
        (&start, start_path, Reply::Text(304, String::new()), None),
        (&stop, stop_path, error_reply(404, "no such container"), None),
        (&stop, stop_path, error_reply(500, "cannot stop"), Some(StepErrorKind::Retry)),
        (&kill, kill_path, error_reply(409, "is not running"), None),
        (&remove, remove_path, error_reply(409, "removal of container c1 is already in progress"), None),
        (
            &remove,
            remove_path,
            error_reply(409, "cannot remove a running container"),
            Some(StepErrorKind::Retry),
        ),
    ];
    for (action, path, reply, expected) in cases {
        let context = format!("{action:?} {reply:?}");
        fake.on(path, reply);
        let outcome = engine.apply(action, &desired).await;
        assert_eq!(outcome.err().map(|error| error.kind), expected, "{context}");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn r37_closed_event_stream_is_reopened_and_triggers_full_list() {
    let fake = healthy(Vec::new());
    fake.on("GET /v1.41/events", Reply::Drop);
    let engine = connect(&fake).await.unwrap();
    let (hints, mut hint_rx) = tokio::sync::mpsc::channel(8);
    let watch = tokio::spawn(events::watch(engine, hints, events::IDLE_TIMEOUT));
    for _ in 0..3 {
        let hint =
            tokio::time::timeout(Duration::from_secs(10), hint_rx.recv()).await.expect("a hint").unwrap();
        assert!(hint.reopened && hint.refresh_lists);
    }
    fake.on("GET /v1.41/events", Reply::Hang);
    let silent = loop {
        let hint =
            tokio::time::timeout(Duration::from_secs(10), hint_rx.recv()).await.expect("a hint").unwrap();
        if fake.hung_requests() > 0 {
            break hint;
        }
    };
    assert!(silent.reopened, "a stream that says nothing is no reason to wait with the first list");
    drop(hint_rx);
    tokio::time::timeout(Duration::from_secs(10), watch).await.expect("an end").unwrap();
}

#[tokio::test(flavor = "multi_thread")]
async fn r37_a_passed_health_check_is_not_debounced() {
    let event = |id: &str, action: &str| {
        let actor = json!({"ID": id, "Attributes": {"muster.host": "hst_1"}});
        json!({"Type": "container", "Action": action, "Actor": actor}).to_string() + "\n"
    };
    let fake = healthy(Vec::new());
    let burst = [event("c1", "health_status: healthy"), event("c2", "start")].concat();
    fake.on("GET /v1.41/events", Reply::Text(200, burst));
    let engine = connect(&fake).await.unwrap();
    let (hints, mut hint_rx) = tokio::sync::mpsc::channel(8);
    tokio::spawn(events::watch(engine, hints, events::IDLE_TIMEOUT));
    let mut changed = BTreeSet::new();
    while changed.is_empty() {
        changed = hint_rx.recv().await.unwrap().changed;
    }
    assert_eq!(changed, BTreeSet::from(["c1".to_owned()]));
}

#[tokio::test(flavor = "multi_thread")]
async fn state_11_idle_event_stream_is_reopened_without_listing() {
    let fake = healthy(Vec::new());
    fake.on("GET /v1.41/events", Reply::Hang);
    let engine = connect(&fake).await.unwrap();
    let (hints, mut hint_rx) = tokio::sync::mpsc::channel(8);
    tokio::spawn(events::watch(engine, hints, Duration::from_millis(200)));
    let first = hint_rx.recv().await.unwrap();
    assert!(first.reopened && first.refresh_lists);
    fake.clear_requests();
    testkit::until("a third stream", || fake.requests().len() >= 2).await;
    assert!(hint_rx.try_recv().is_err(), "that was a reason to look");
    let requests = fake.requests();
    assert!(requests.iter().all(|it| it.contains("/events?") && it.contains("since=")), "{requests:?}");
}

#[tokio::test(flavor = "multi_thread")]
async fn r44_in_the_containerd_store_an_image_is_local_unless_it_came_from_its_repository() {
    let from = |repository: &str| json!({"Identity": {"Pull": [{"Repository": repository}]}});
    for (name, digest, identity, pulls, local) in [
        ("app", "sha256:1", Some(json!({})), false, true),
        ("app", "sha256:1", Some(from("docker.io/library/nginx")), false, true),
        ("app", "sha256:1", Some(from("docker.io/library/app")), false, false),
        ("r.example:5000/app", "sha256:1", Some(from("r.example/app")), false, false),
        // Before API 1.53.
        ("app", "sha256:1", None, false, true),
        ("app", "sha256:1", None, true, false),
        // The classic store.
        ("app", "sha256:2", None, false, false),
    ] {
        let fake = healthy(vec![summary(1, "running", "Up 1 minute")]);
        let container = json!({"Config": {"Image": name}, "State": {"Status": "running", "Running": true}});
        fake.on("GET /v1.41/containers/*/json", Reply::json(200, &container));
        let image = json!({"Id": "sha256:1", "RepoDigests": [format!("{name}@{digest}")]});
        fake.on("GET /v1.41/images/*/json", Reply::json(200, &image));
        let too_new = Reply::json(400, &json!({"message": "client version 1.53 is too new"}));
        fake.on("GET /v1.53/images/*/json", identity.as_ref().map_or(too_new, |it| Reply::json(200, it)));
        fake.on("POST /v1.41/images/create", Reply::json(200, &json!({"status": "Digest: sha256:1"})));
        let engine = connect(&fake).await.unwrap();
        if pulls {
            engine.pull(name, &Default::default(), None, |_| {}).await.unwrap();
        }
        let actual = Observer::new(engine).observe(None, &ObserveRequest::default()).await;
        let resolved = actual.containers.known().unwrap()[0].details.clone().unwrap().resolved_image.unwrap();
        assert_eq!((resolved.digest.as_str(), resolved.local), (digest, local), "{name} {identity:?}");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn r44_an_image_is_pulled_by_digest_with_the_credential_of_its_registry_alone() {
    let fake = healthy(Vec::new());
    let lines = r#"{"status":"Pulling from app","id":"latest"}
{"status":"Downloading","progressDetail":{"current":1,"total":9},"id":"ab"}
{"status":"Digest: sha256:cd"}
"#;
    fake.on("POST /v1.41/images/create", Reply::Text(200, lines.to_owned()));
    let engine = connect(&fake).await.unwrap();
    let auth =
        |registry: &str| json!({"registry": registry, "username": "u", "password": format!("of {registry}")});
    let registry = json!({"auth": [auth("other.example"), auth("r.example:5000")]});
    let registry = serde_json::from_value(registry).unwrap();
    let mut progress = Vec::new();
    engine
        .pull("r.example:5000/app@sha256:cd", &registry, None, |line| progress.push(line.to_owned()))
        .await
        .unwrap();
    assert_eq!(progress, ["latest: Pulling from app", "Digest: sha256:cd"]);
    engine.pull("elsewhere.example/app:2", &registry, None, |_| {}).await.unwrap();
    let requests: Vec<String> =
        fake.requests().into_iter().filter(|line| line.contains("images/create")).collect();
    assert!(
        requests[0].contains("fromImage=r.example%3A5000%2Fapp&") && requests[0].contains("tag=sha256%3Acd"),
        "{requests:?}"
    );
    assert!(requests[0].contains(" auth=") && !requests[1].contains(" auth="), "{requests:?}");
    let sent = requests[0].split(" auth=").nth(1).unwrap();
    let sent: Value = serde_json::from_slice(&STANDARD.decode(sent).unwrap()).unwrap();
    assert_eq!((&sent["username"], &sent["password"]), (&json!("u"), &json!("of r.example:5000")));
}

#[tokio::test(flavor = "multi_thread")]
async fn error_during_pull_reports_registry_message() {
    let fake = healthy(Vec::new());
    let error = r#"{"status":"Pulling from app","id":"latest"}
{"errorDetail":{"message":"toomanyrequests: slow down"},"error":"toomanyrequests: slow down"}
"#;
    let refused = json!({"message": "pull access denied for app"});
    let cases = [
        (Reply::Text(200, error.to_owned()), "pull: toomanyrequests: slow down"),
        (Reply::json(404, &refused), "pull: pull access denied for app"),
    ];
    for (reply, expected) in cases {
        fake.on("POST /v1.41/images/create", reply);
        let engine = connect(&fake).await.unwrap();
        let error = engine.pull("app:1", &Default::default(), None, |_| {}).await.unwrap_err();
        assert_eq!((error.text.as_str(), error.kind), (expected, StepErrorKind::Retry));
    }
}

/// Not a benchmark: prints the cost of a pass and fails only on a gross regression.
#[tokio::test(flavor = "multi_thread")]
async fn a_pass_over_200_replicas_is_cheap() {
    let fake = healthy((1..=200).map(|number| summary(number, "running", "Up 1 minute (healthy)")).collect());
    let mut observer = Observer::new(connect(&fake).await.unwrap());
    let desired = state(200);
    for _ in 0..14 {
        observer.observe(Some(&desired), &ObserveRequest::default()).await;
    }
    let (mut observations, mut plans) = (Vec::new(), Vec::new());
    for _ in 0..10 {
        let started = Instant::now();
        let actual = observer.observe(Some(&desired), &ObserveRequest::default()).await;
        observations.push(started.elapsed());
        let started = Instant::now();
        let plan = plan(
            &desired,
            &actual,
            &AllowedActions::for_state(&desired, true),
            &RetryState::new(1),
            host_proto::Moment(0),
        );
        plans.push(started.elapsed());
        assert!(plan.is_satisfied(), "{plan}");
    }
    observations.sort_unstable();
    plans.sort_unstable();
    eprintln!("observe {:?}, plan {:?}", observations[5], plans[5]);
    assert!(observations[5] < Duration::from_secs(2) && plans[5] < Duration::from_secs(1));
}
