//! Lifecycle of containers, networks, volumes and files, from creation to removal.

use std::collections::BTreeSet;
use std::time::Duration;

use host_drivers::docker::events;
use host_proto::report::HealthState;
use reconcile::{Container, ContainerState, Item, StepErrorKind};
use serde_json::json;

use crate::test_host::TestHost;

fn is_running(container: &Container) -> bool {
    container.state == ContainerState::Running
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs Docker"]
async fn fully_configured_replica_starts_as_specified_and_is_removed_cleanly() {
    let mut host = TestHost::new(11).await;
    host.add_network("2", 12);
    let volume = host.add_volume();
    let file = host.add_file(1, b"from a file", false);
    let secret = host.add_file(2, b"from a secret", true);
    let second = host.desired.networks[1].id.clone();
    let first = host.desired.networks[0].id.clone();
    let script = "echo $A; cat /etc/x /run/key; echo; cat /etc/resolv.conf; id -u; echo kept > /data/x; \
                  touch /root-file || echo read-only; exec sleep 1000";
    let overrides = json!({
        "env": {"A": "from the environment"},
        "user": "0:0",
        "mounts": [
            {"type": "volume", "volume_id": volume, "target": "/data"},
            {"type": "file", "file_id": file, "target": "/etc/x"},
            {"type": "file", "file_id": secret, "target": "/run/key"},
            {"type": "tmpfs", "size_bytes": 65536, "target": "/tmp"},
            {"type": "host_path", "path": "/usr/share", "target": "/share", "read_only": true},
        ],
        "networks": [{"network_id": first, "ip": "10.253.11.5"}, {"network_id": second, "ip": "10.253.12.5"}],
        "security": {"read_only_root": true, "cap_drop": ["NET_RAW"], "sysctls": {"net.core.somaxconn": "99"}},
        "resources": {"memory_bytes": 67108864, "cpu_millis": 500, "pids": 50,
                      "ulimits": {"nofile": {"soft": 100, "hard": 200}}},
        "health": {"check": "exec", "command": ["CMD", "/bin/true"], "interval_ms": 100, "retries": 1},
        "labels": {"muster.host": "hst_other"},
    });
    host.add_replica(1, script, overrides);
    host.settle().await;
    let container = host.wait_for(1, |it| is_running(it) && it.health == HealthState::Healthy).await;
    let addresses: Vec<_> = container.networks.values().flatten().map(ToString::to_string).collect();
    assert_eq!(addresses, ["10.253.11.5", "10.253.12.5"]);
    assert_eq!((container.volumes.len(), container.files.len()), (1, 2));
    let details = container.details.clone().unwrap();
    assert!(details.started_at.is_some() && details.pid.is_some(), "{details:?}");
    let logs =
        host.drivers.engine.read_logs(&container.replica_id, &container.id, &crate::logs::query(50)).await;
    let lines: Vec<String> = logs.unwrap().lines.into_iter().filter_map(|line| line.text).collect();
    for expected in [
        "from the environment",
        "from a filefrom a secret",
        "nameserver 127.0.0.11",
        "search shop.internal",
        "read-only",
    ] {
        assert!(lines.iter().any(|line| line == expected), "{expected}: {lines:#?}");
    }
    assert!(host.plan().is_satisfied(), "{}", host.plan());
    let samples = host_drivers::metrics::replicas(&host.actual);
    let usage = samples.first().expect("counters, since engine and test share their processes");
    assert_eq!((samples.len(), &usage.replica_id), (1, &container.replica_id));
    assert!(usage.cpu_us > 0 && usage.mem_bytes > 0 && usage.pids > 0, "{usage:?}");
    assert_eq!(usage.mem_limit_bytes, 67_108_864);
    let info = host.drivers.engine.info().await.unwrap();
    assert!(
        info.containers > 0 && info.facts.root_dir.starts_with('/') && !info.facts.cgroup_version.is_empty()
    );
    host.tear_down().await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs Docker"]
async fn removed_or_stopped_container_is_restored() {
    let mut host = TestHost::new(13).await;
    host.add_replica(1, "exec sleep 1000", json!({}));
    host.settle().await;
    let before = host.wait_for(1, is_running).await;
    let remove = reconcile::Action::RemoveContainer { container: before.id.clone(), force: true };
    host.drivers.engine.apply(&remove, &host.desired).await.unwrap();
    host.settle().await;
    let after = host.wait_for(1, is_running).await;
    assert_ne!(before.id, after.id);
    let stop = reconcile::Action::Stop { container: after.id.clone(), grace_ms: Some(0) };
    host.drivers.engine.apply(&stop, &host.desired).await.unwrap();
    host.settle().await;
    assert_eq!(host.wait_for(1, is_running).await.id, after.id);
    // Removing a missing container is not an error.
    host.drivers.engine.apply(&remove, &host.desired).await.unwrap();
    host.tear_down().await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs Docker"]
async fn state_8_foreign_name_conflicts_are_refused_and_foreign_objects_survive() {
    let (mut other, mut host) = (TestHost::new(14).await, TestHost::new(15).await);
    other.add_replica(1, "exec sleep 1000", json!({}));
    other.add_volume();
    other.settle().await;
    let foreign = other.wait_for(1, is_running).await;
    host.add_replica(1, "exec sleep 1000", json!({"name": foreign.name}));
    host.add_volume();
    let taken = other.desired.volumes[0].name.clone();
    host.desired.volumes[0].name.clone_from(&taken);
    host.pass().await;
    let refused = host.retries.attempts(&Item::Replica(host.spec(1).replica_id.clone())).unwrap().clone();
    assert!(refused.refused && refused.error.contains("already in use"), "{refused:?}");
    assert!(
        host.plan().to_string().contains("is in use by a resource not managed by Muster"),
        "{}",
        host.plan()
    );
    // Also if the conflict was not observed beforehand: the engine would return the existing volume.
    let create = reconcile::Action::CreateVolume { volume: host.desired.volumes[0].id.clone(), name: taken };
    let error = host.drivers.engine.apply(&create, &host.desired).await.unwrap_err();
    assert_eq!(error.kind, StepErrorKind::Refused, "{error}");
    other.settle().await;
    assert_eq!(other.wait_for(1, is_running).await.id, foreign.id);
    host.tear_down().await;
    assert_eq!(other.wait_for(1, is_running).await.id, foreign.id);
    other.tear_down().await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs Docker"]
async fn failed_container_reports_exit_code_restarts_and_last_log_lines() {
    let mut host = TestHost::new(16).await;
    host.add_replica(1, "for i in $(seq 1 20); do echo line $i; done; exit 3", json!({}));
    host.settle().await;
    let failed = host
        .wait_for(1, |it| {
            let details = it.details.as_ref();
            details.is_some_and(|details| {
                // An inspection while the container is writing sees only part of the output.
                let complete = details.last_log_lines.last().is_some_and(|line| line == "line 20");
                details.restarts >= 3 && details.exit_code == Some(3) && complete
            })
        })
        .await;
    assert_eq!(failed.details.unwrap().last_log_lines.len(), 10);
    host.tear_down().await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs Docker"]
async fn start_failure_reports_engine_error() {
    let mut host = TestHost::new(17).await;
    host.add_replica(1, "", json!({"command": ["/no/such/program"], "init": false}));
    host.pass().await;
    let error = host.retries.attempts(&Item::Replica(host.spec(1).replica_id.clone())).unwrap().error.clone();
    assert!(error.starts_with("start: ") && error.contains("/no/such/program"), "{error}");
    let stopped = host.wait_for(1, |it| it.details.is_some()).await;
    assert!(stopped.details.unwrap().error.unwrap().contains("/no/such/program"));
    host.tear_down().await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs Docker"]
async fn unhealthy_container_reports_health_check_output() {
    let mut host = TestHost::new(18).await;
    let check = json!({"check": "exec", "command": ["CMD-SHELL", "echo not yet; exit 1"],
                       "interval_ms": 100, "timeout_ms": 2000, "retries": 1});
    host.add_replica(1, "exec sleep 1000", json!({"health": check}));
    host.settle().await;
    let found = host.wait_for(1, |it| it.health == HealthState::Unhealthy).await;
    assert_eq!(found.details.unwrap().error.as_deref(), Some("health check: not yet"));
    host.tear_down().await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs Docker"]
async fn r30_container_ignoring_sigterm_is_killed_after_grace_period() {
    let mut host = TestHost::new(19).await;
    host.add_replica(1, "trap '' TERM; while true; do sleep 1; done", json!({"init": false}));
    host.settle().await;
    host.wait_for(1, is_running).await;
    let started = std::time::Instant::now();
    host.tear_down().await;
    assert!(started.elapsed() < Duration::from_secs(20), "{:?}", started.elapsed());
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs Docker"]
async fn r37_container_exit_emits_hint_immediately() {
    let mut host = TestHost::new(20).await;
    let (hints, mut hint_rx) = tokio::sync::mpsc::channel(8);
    let watch = tokio::spawn(events::watch(host.drivers.engine.clone(), hints, events::IDLE_TIMEOUT));
    assert!(hint_rx.recv().await.unwrap().reopened);
    host.add_replica(1, "exec sleep 1000", json!({}));
    host.settle().await;
    let container = host.wait_for(1, is_running).await;
    let kill = reconcile::Action::Kill { container: container.id.clone() };
    host.drivers.engine.apply(&kill, &host.desired).await.unwrap();
    let mut changed_ids = BTreeSet::new();
    while !changed_ids.contains(&container.id) {
        let hint =
            tokio::time::timeout(Duration::from_secs(10), hint_rx.recv()).await.expect("a hint").unwrap();
        changed_ids.extend(hint.changed);
    }
    drop(hint_rx);
    tokio::time::timeout(Duration::from_secs(10), watch).await.expect("nobody listens, so it ends").unwrap();
    host.tear_down().await;
}
