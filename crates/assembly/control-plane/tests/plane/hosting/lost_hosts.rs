//! Hosts that lose containers or are lost themselves: the server removes stale records, and places unplaced replicas as
//! soon as a host is available.

use host_proto::id::{HostId, VolumeId};
use host_proto::message::{OrphanedVolume, ReplicaStatus};
use host_proto::report::{ReplicaReport, ReplicaState};
use host_proto::{ToAgent, ToServer};
use reqwest::StatusCode;
use serde_json::json;
use testkit::{HelloOptions, Machine, SimHost};

use super::hosts::{Api, RunningHost, deploy_ok, files, start_host_with};
use crate::fixture::{TestServer, simulate};

fn web(version: u32, replicas: u32) -> String {
    format!("services: {{web: {{image: 'web:{version}', deploy: {{replicas: {replicas}}}}}}}\n")
}

/// A host that lost a container cannot report its removal. The replica is deleted once the host has applied a state
/// without it.
#[tokio::test]
async fn lost_replica_is_deleted_once_host_applies_state_without_it() {
    simulate();
    let dir = tempfile::tempdir().unwrap();
    let server = TestServer::start(dir.path()).await;
    let api = Api::admin(&server).await;
    let (machine, join_response, host) = api.live_host("h1").await;
    deploy_ok(&api, &web(1, 2)).await;
    let last = host.observed.lock().unwrap().last().clone();
    api.disconnect("h1", host).await;
    // The offline host cannot report the second replica's removal, and no longer has it on reconnect.
    let (_, started) = api.deploy(&web(1, 1)).await;
    let is_removing = async || api.service("web").await.replicas.iter().any(|it| it.phase == "removing");
    testkit::until_async("the second one to go", is_removing).await;
    let applied = Some((last.epoch, last.generation));
    let _host = start_host_with(
        &server,
        &join_response,
        &machine,
        HelloOptions { applied, replicas_unknown: true, ..HelloOptions::default() },
    )
    .await;
    assert_eq!(api.outcome(&started["id"]).await.state, "done");
    testkit::until_async("one replica", async || api.service("web").await.replicas.len() == 1).await;
    server.stop().await;
}

#[tokio::test]
async fn new_host_is_joining_without_problems() {
    simulate();
    let dir = tempfile::tempdir().unwrap();
    let server = TestServer::start(dir.path()).await;
    let api = Api::admin(&server).await;
    let machine = Machine::named("h1");
    let join_response = api.join(&machine).await;
    let joined = api.host("h1").await;
    assert_eq!((&*joined.state, joined.problems, joined.since), ("joining", Vec::new(), None));
    let host = start_host_with(&server, &join_response, &machine, HelloOptions::default()).await;
    assert_eq!(api.host("h1").await.state, "online");
    api.disconnect("h1", host).await;
    // A host that has connected once is no longer joining.
    assert_ne!(api.host("h1").await.state, "joining");
    server.stop().await;
}

#[tokio::test]
async fn r26_host_with_unknown_epoch_adopts_until_operator_decides() {
    simulate();
    let dir = tempfile::tempdir().unwrap();
    let server = TestServer::start(dir.path()).await;
    let api = Api::admin(&server).await;
    let (machine, join_response, host) = api.live_host("h1").await;
    assert!(!api.host("h1").await.adopting);
    api.disconnect("h1", host).await;
    let applied = Some(("another".to_owned(), 3));
    let host = start_host_with(
        &server,
        &join_response,
        &machine,
        HelloOptions { applied, ..HelloOptions::default() },
    )
    .await;
    deploy_ok(&api, &web(1, 1)).await;
    assert!(api.host("h1").await.adopting);
    assert!(host.observed.lock().unwrap().states.iter().all(|state| state.adopt && state.epoch != "another"));
    server.stop().await;
}

#[tokio::test]
async fn replicas_of_lost_host_wait_with_reason_and_are_rescheduled() {
    simulate();
    let dir = tempfile::tempdir().unwrap();
    let server = TestServer::start(dir.path()).await;
    let api = Api::admin(&server).await;
    let (_, _, _host) = api.live_host("h1").await;
    deploy_ok(&api, &web(1, 2)).await;
    let (status, body) = api.call("DELETE", "/hosts/h1?force=true", None).await;
    assert_eq!(status, StatusCode::NO_CONTENT, "{body}");
    testkit::until_async("its reason", async || {
        let service = api.service("web").await;
        service.ready == 0 && service.waits_for.is_some_and(|it| it.contains("no hosts yet"))
    })
    .await;
    // Redeploying the same files or scaling to the same count is not a no-op here.
    let scale = json!({ "replicas": 2 });
    for (status, refused) in
        [api.deploy(&web(1, 2)).await, api.call("POST", "/services/shop/web/scale", Some(scale)).await]
    {
        assert_eq!(status, StatusCode::CONFLICT, "{refused}");
        assert!(refused["detail"].as_str().unwrap().contains("no hosts yet"), "{refused}");
    }

    let (_, _, _host) = api.live_host("h2").await;
    testkit::until_async("its replicas", async || api.service("web").await.ready == 2).await;
    assert_eq!(api.service("web").await.waits_for, None);

    // The next host is cordoned when this one is lost, and uncordoned afterwards.
    let (_, _, _host) = api.live_host("h3").await;
    api.call("PATCH", "/hosts/h3", Some(json!({ "mode": "cordoned" }))).await;
    let (status, body) = api.call("DELETE", "/hosts/h2?force=true", None).await;
    assert_eq!(status, StatusCode::NO_CONTENT, "{body}");
    testkit::until_async("its reason", async || {
        let reason = api.service("web").await.waits_for;
        reason.is_some_and(|it| it.contains("h3 is cordoned"))
    })
    .await;
    api.call("PATCH", "/hosts/h3", Some(json!({ "mode": "normal" }))).await;
    testkit::until_async("its replicas", async || api.service("web").await.ready == 2).await;
    server.stop().await;
}

#[tokio::test]
async fn rollback_skips_release_without_replicas() {
    simulate();
    let dir = tempfile::tempdir().unwrap();
    let server = TestServer::start(dir.path()).await;
    let api = Api::admin(&server).await;
    let (_, _, _host) = api.live_host("h1").await;
    deploy_ok(&api, &web(1, 1)).await;
    deploy_ok(&api, &web(1, 0)).await;
    deploy_ok(&api, &web(2, 1)).await;
    let (_, releases) = api.call("GET", "/services/shop/web/releases", None).await;
    let served: Vec<_> =
        releases["items"].as_array().unwrap().iter().map(|it| it["served"].clone()).collect();
    assert_eq!(served, [true, false, true], "{releases}");
    assert_eq!(releases["items"][2]["rollback_target"], true, "{releases}");
    let (status, body) = api.call("POST", "/services/shop/web/rollback", Some(json!({}))).await;
    assert_eq!(status, StatusCode::CREATED, "{body}");
    assert_eq!(api.outcome(&body["id"]).await.state, "done");
    let service = api.service("web").await;
    assert_eq!((service.image.as_str(), service.wanted, service.ready), ("web:1", 1, 1));
    server.stop().await;
}

#[tokio::test]
async fn disconnect_is_shown_immediately_and_last_seen_survives_restart() {
    simulate();
    let dir = tempfile::tempdir().unwrap();
    let server = TestServer::start(dir.path()).await;
    let password = server.first_start.admin_password.clone();
    let api = Api::admin(&server).await;
    let (_, _, lost) = api.live_host("h1").await;
    let (_, _, _host) = api.live_host("h2").await;
    deploy_ok(&api, &web(1, 2)).await;
    api.disconnect("h1", lost).await;
    let host = api.host("h1").await;
    assert_eq!(host.state, "online", "it may be back in a moment");
    assert!(
        host.problems.iter().any(|it| it.contains("disconnected less than a minute ago")),
        "{:?}",
        host.problems
    );
    let before = (host.last_seen, api.host("h2").await.last_seen);
    drop(api);
    server.stop().await;
    let mut server = TestServer::start(dir.path()).await;
    server.first_start.admin_password = password;
    let api = Api::admin(&server).await;
    let after = (api.host("h1").await.last_seen, api.host("h2").await.last_seen);
    assert!(after.0 == before.0 && after.1 >= before.1, "{after:?}, before {before:?}");
    server.stop().await;
}

/// A container that was created after its replica was deleted is known only to its host. It is still removed, and it
/// raises the removal budget so that other removals are not held up.
#[tokio::test]
async fn r33_unknown_replica_may_be_removed_once_host_reports_it() {
    simulate();
    let dir = tempfile::tempdir().unwrap();
    let server = TestServer::start(dir.path()).await;
    let api = Api::admin(&server).await;
    let mut host = api.sim_host("h1").await;
    let mut report_state = async |state: Option<ReplicaState>| {
        if let Some(state) = state {
            let replicas = vec![ReplicaReport { state, ..unknown_replica() }];
            host.send(ToServer::ReplicaStatus(ReplicaStatus { replicas, progress: None })).await;
        }
        loop {
            let frame = testkit::with_deadline("a state", host.next()).await.unwrap();
            if let ToAgent::DesiredState(state) = &frame.body {
                let removals = state.removals.replicas;
                host.handle(frame).await;
                return removals;
            }
            host.handle(frame).await;
        }
    };
    // The first state only adopts, and is followed by one that does not.
    assert_eq!((report_state(None).await, report_state(None).await), (0, 0));
    assert_eq!(report_state(Some(ReplicaState::Running)).await, 1);
    assert_eq!(report_state(Some(ReplicaState::Removed)).await, 0);
    server.stop().await;
}

fn unknown_replica() -> ReplicaReport {
    let ids = ("rep_1".parse().unwrap(), "svc_1".parse().unwrap(), "rel_1".parse().unwrap());
    let report = ReplicaReport::new(ids, "h", ReplicaState::Running);
    ReplicaReport { container_id: Some("c".to_owned()), ..report }
}

fn leftover_volume(seed: u8) -> OrphanedVolume {
    let volume_id = VolumeId::generate(1, [seed; 10]);
    let text = volume_id.as_str().to_ascii_lowercase();
    let name = format!("muster-shop-data-{}", &text[text.len() - 6..]);
    OrphanedVolume { volume_id, name, host_id: None }
}

/// Connects a host with an unknown epoch, these leftover volumes and an unknown replica.
async fn host_with_unknown_state(
    server: &TestServer,
    api: &Api<'_>,
    name: &str,
    volumes: Vec<OrphanedVolume>,
) -> RunningHost {
    let machine = Machine::named(name);
    let join_response = api.join(&machine).await;
    let ids = ("rep_1".parse().unwrap(), "svc_1".parse().unwrap(), "rel_1".parse().unwrap());
    let report = ReplicaReport {
        container_id: Some("c0ffee".to_owned()),
        ..ReplicaReport::new(ids, "h", ReplicaState::Running)
    };
    let hello_options = HelloOptions {
        applied: Some(("another".to_owned(), 3)),
        replicas: vec![report.clone()],
        ..HelloOptions::default()
    };
    let host =
        SimHost::connect(server.console, join_response.host_token.expose(), &machine, hello_options).await;
    let observed = host.state.clone();
    {
        let mut observed = observed.lock().unwrap();
        observed.orphaned_volumes = volumes;
        observed.replicas.insert(report.replica_id.to_string(), report);
    }
    let host = RunningHost { observed, task: tokio::spawn(host.run()) };
    testkit::until("a state", || !host.observed.lock().unwrap().states.is_empty()).await;
    host
}

const WITH_VOLUME: &str = "services: {web: {image: 'web:1', volumes: ['data:/data']}}\nvolumes: {data: {}}\n";

/// A project that was deployed after the backup is deployed again. It must reuse its data, and only after its old
/// containers are removed.
#[tokio::test]
async fn r26_restored_server_takes_over_unknown_volume_in_place() {
    simulate();
    let dir = tempfile::tempdir().unwrap();
    let server = TestServer::start(dir.path()).await;
    let api = Api::admin(&server).await;
    let (_, _, first) = api.live_host("h1").await;
    let volume = leftover_volume(7);
    let host = host_with_unknown_state(&server, &api, "h2", vec![volume.clone()]).await;
    testkit::until_async("its volume to be told", async || {
        let (_, host) = api.call("GET", "/hosts/h2", None).await;
        host["problems"].to_string().contains(&volume.name)
    })
    .await;
    let (status, refused) = api.deploy(WITH_VOLUME).await;
    assert_eq!(status, StatusCode::CONFLICT, "{refused}");
    let detail = refused["detail"].as_str().unwrap();
    assert!(
        detail.contains(&volume.name) && detail.contains("muster hosts set h2 --adopting=false"),
        "{detail}"
    );

    let (status, patched) = api.call("PATCH", "/hosts/h2", Some(json!({ "adopting": false }))).await;
    assert_eq!(status, StatusCode::OK, "{patched}");
    testkit::until_async("its containers to go", async || {
        let (_, plan) = api.call("POST", "/projects/shop/plan", Some(files(WITH_VOLUME))).await;
        plan["warnings"].to_string().contains("with its data; it was unknown to this server")
    })
    .await;
    deploy_ok(&api, WITH_VOLUME).await;
    assert_eq!(api.service("web").await.replicas[0].host, "h2");
    let state = host.observed.lock().unwrap().last().clone();
    let volumes_sent: Vec<_> = state.volumes.iter().map(|it| (&it.id, &it.name)).collect();
    assert_eq!(volumes_sent, [(&volume.volume_id, &volume.name)]);
    assert!(first.observed.lock().unwrap().states.iter().all(|it| it.volumes.is_empty()));
    testkit::until_async("nothing to be unknown", async || {
        !api.host("h2").await.problems.iter().any(|it| it.contains("unknown to this server"))
    })
    .await;
    server.stop().await;
}

/// A host's claim to a volume that already belongs to a project is ignored.
#[tokio::test]
async fn host_cannot_claim_volume_of_a_project() {
    simulate();
    let dir = tempfile::tempdir().unwrap();
    let server = TestServer::start(dir.path()).await;
    let api = Api::admin(&server).await;
    let (_, _, first) = api.live_host("h1").await;
    deploy_ok(&api, WITH_VOLUME).await;
    let known = first.observed.lock().unwrap().last().volumes[0].clone();
    let claimed =
        OrphanedVolume { volume_id: known.id, name: "muster-other-data-1".to_owned(), host_id: None };
    let own_volume = leftover_volume(7);
    let host = host_with_unknown_state(&server, &api, "h2", vec![claimed, own_volume.clone()]).await;
    testkit::until_async("what it says to be told", async || {
        let problems = api.host("h2").await.problems.join("; ");
        problems.contains(&format!("it has the volume {}, unknown", own_volume.name))
    })
    .await;
    // Having a volume with a matching name does not attract the project's replicas.
    deploy_ok(&api, &WITH_VOLUME.replace("web:1", "web:2")).await;
    assert_eq!(api.service("web").await.replicas[0].host, "h1");
    drop(host);
    server.stop().await;
}

/// A machine that rejoined as a different host gets a new, empty volume, and the server reports where the old data may
/// be.
#[tokio::test]
async fn volume_of_previous_host_is_retained_and_not_reused() {
    simulate();
    let dir = tempfile::tempdir().unwrap();
    let server = TestServer::start(dir.path()).await;
    let api = Api::admin(&server).await;
    let other = OrphanedVolume { host_id: Some(HostId::generate(1, [9; 10])), ..leftover_volume(7) };
    let (_, _, host) = api.live_host("h1").await;
    host.observed.lock().unwrap().orphaned_volumes = vec![other.clone()];
    deploy_ok(&api, "services: {front: {image: 'front:1'}}\n").await;
    let both = WITH_VOLUME.replace("services: {", "services: {front: {image: 'front:1'}, ");
    let mut plan = serde_json::Value::Null;
    testkit::until_async("a warning", async || {
        plan = api.call("POST", "/projects/shop/plan", Some(files(&both))).await.1;
        plan["warnings"].to_string().contains(&format!("h1 also has {}", other.name))
    })
    .await;
    assert_eq!(plan["refusals"], json!([]));
    deploy_ok(&api, &both).await;
    testkit::until_async("a problem", async || {
        api.host("h1")
            .await
            .problems
            .iter()
            .any(|it| it.contains(&format!("was created empty; the data may be in {}", other.name)))
    })
    .await;
    server.stop().await;
}
