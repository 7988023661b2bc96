//! A package's rollout that carries a configuration: its stages, its rollbacks and the agents that it does not reach.

use std::time::Duration;

use opamp_proto::wire::{self, AgentCapabilities as Bit, PackageStatusEnum as Status};
use serde_json::{Value, json};

use super::offers::{Poller, assign, set_revision};
use super::packages::{CAPABILITIES, PackageFixture};
use crate::fixture::TestServer;

const OLD: &str = "name: old\n";
const NEW: &str = "name: new\n";

/// An agent that applies whatever it is offered, except the build that it rejects.
struct Machine {
    poller: Poller,
    config: String,
    build: String,
    rejects: Option<&'static str>,
}

impl Machine {
    fn new(server: &TestServer, number: u8, extra: &[Bit]) -> Self {
        let bits = [&[Bit::AcceptsRemoteConfig, Bit::ReportsRemoteConfig][..], extra].concat();
        let poller = Poller::new(server, number, "amd64", &bits);
        Self { poller, config: String::new(), build: String::new(), rejects: None }
    }

    async fn poll(&mut self) {
        let reply = self.poller.poll().await;
        if let Some(offer) = reply.remote_config {
            let file = offer.config.unwrap().config_map.into_values().next().unwrap();
            self.config = String::from_utf8(file.body.to_vec()).unwrap();
            self.poller.state.remote_config_status = Some(wire::RemoteConfigStatus {
                last_remote_config_hash: offer.config_hash,
                status: wire::RemoteConfigStatuses::Applied.into(),
                error_message: String::new(),
            });
        }
        let Some(offer) = reply.packages_available else { return };
        let statuses = self.poller.state.package_statuses.get_or_insert_default();
        statuses.server_provided_all_packages_hash = offer.all_packages_hash;
        for (name, package) in offer.packages {
            let entry = statuses.packages.entry(name).or_default();
            entry.server_offered_hash = package.hash.clone();
            if self.rejects == Some(package.version.as_str()) {
                entry.status = Status::InstallFailed.into();
                continue;
            }
            entry.status = Status::Installed.into();
            entry.agent_has_hash = package.hash;
            self.build = package.version;
        }
    }
}

/// Polls until the agents run these pairs, in any order, and the rollout at `path` has this value.
async fn settle(
    fixture: &PackageFixture,
    machines: &mut [Machine],
    pairs: &[(&str, &str)],
    (path, pointer, value): (&str, &str, Value),
) {
    let mut expected = pairs.to_vec();
    expected.sort_unstable();
    let deadline = tokio::time::Instant::now() + Duration::from_secs(120);
    loop {
        for machine in machines.iter_mut() {
            machine.poll().await;
        }
        let rollout = fixture.operator.call_ok("GET", path, Value::Null).await;
        let mut running: Vec<_> = machines.iter().map(|it| (it.build.as_str(), it.config.as_str())).collect();
        running.sort_unstable();
        if running == expected && rollout.pointer(pointer) == Some(&value) {
            return;
        }
        assert!(tokio::time::Instant::now() < deadline, "{running:?}, not {expected:?}, with {rollout}");
        tokio::time::sleep(Duration::from_millis(50)).await;
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_build_takes_its_configuration_along_through_stages_and_rollbacks() {
    let dir = tempfile::tempdir().unwrap();
    let fixture = PackageFixture::start(dir.path()).await;
    let PackageFixture { test_server, operator, .. } = &fixture;
    let files = |body: &str| json!([{ "name": "a.yaml", "body": body }]);
    operator.call_ok("POST", "/configs", json!({ "name": "edge", "files": files(OLD) })).await;
    operator.call_ok("POST", "/configs/edge/revisions", json!({ "files": files(NEW) })).await;
    for version in ["1", "2"] {
        assert_eq!(fixture.upload("a", version, version.as_bytes()).await, 200);
    }
    let mut machines = vec![
        Machine::new(test_server, 1, &CAPABILITIES),
        Machine::new(test_server, 2, &CAPABILITIES),
        Machine::new(test_server, 3, &[]),
    ];
    for machine in &mut machines {
        machine.poll().await;
    }
    let config = assign(operator, "edge", 1, 100).await;
    let package = assign(operator, "package/a", 1, 100).await;
    let (old, new, without_packages) = (("1", OLD), ("2", NEW), ("", OLD));
    let before = [old, old, without_packages];
    settle(&fixture, &mut machines, &before, (&config, "/state", json!("done"))).await;
    settle(&fixture, &mut machines, &before, (&package, "/state", json!("done"))).await;

    let route = format!("{package}/revision");
    let upgrade = json!({ "revision": 2, "batch_percent": 1, "configs": [{ "config": "edge" }],
        "strategy": { "approval": "first", "on_failure": "rollback" } });
    operator.call_ok("POST", &route, upgrade).await;
    let awaits_approval = (package.as_str(), "/stage/phase", json!("awaiting approval"));
    settle(&fixture, &mut machines, &[old, new, without_packages], awaits_approval).await;

    for machine in machines.iter_mut().filter(|machine| machine.build == "1") {
        machine.rejects = Some("2");
    }
    operator.call_ok("POST", &format!("{package}/approve"), Value::Null).await;
    settle(&fixture, &mut machines, &before, (&package, "/state", json!("rolled back"))).await;

    machines.iter_mut().for_each(|machine| machine.rejects = None);
    operator
        .call_ok("POST", &format!("{package}/retry"), json!({ "strategy": { "approval": "none" } }))
        .await;
    settle(&fixture, &mut machines, &[new, new, without_packages], (&config, "/revision", json!(2))).await;
    machines.push(Machine::new(test_server, 4, &CAPABILITIES));
    let after = [new, new, new, without_packages];
    settle(&fixture, &mut machines, &after, (&config, "/progress/applied", json!(4))).await;

    set_revision(operator, &package, 1).await;
    settle(&fixture, &mut machines, &[old, old, old, without_packages], (&config, "/revision", json!(1)))
        .await;
    fixture.test_server.stop().await;
}
