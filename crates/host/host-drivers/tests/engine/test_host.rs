//! A per-test host on a shared engine, isolated by its host ID.

use std::collections::BTreeSet;
use std::path::PathBuf;
use std::sync::Arc;

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use host_drivers::docker::{Engine, EngineOptions, FileDirs, ObserveRequest, Observer};
use host_drivers::drivers::Drivers;
use host_drivers::files::Files;
use host_proto::desired::{File, ReplicaSpec};
use host_proto::id::HostId;
use host_proto::{DesiredState, Moment, Secret};
use reconcile::{Actual, AllowedActions, Container, Phase, Plan, RetryState, Run, plan};
use serde_json::{Value, json};
use sha2::{Digest as _, Sha256};
use testkit::until_some;

pub(crate) struct TestHost {
    pub(crate) drivers: Drivers,
    pub(crate) observer: Observer,
    pub(crate) desired: DesiredState,
    pub(crate) retries: RetryState,
    pub(crate) actual: Actual,
    tag: String,
    third_octet: u8,
    _root: tempfile::TempDir,
}

fn socket() -> PathBuf {
    let socket = std::env::var_os("MUSTER_TEST_DOCKER");
    socket
        .expect("MUSTER_TEST_DOCKER names the socket of an engine; tests/lab/test_drivers.py runs this")
        .into()
}

impl TestHost {
    /// Creates a host with one network. `third_octet` selects its subnet and must be unique per test.
    pub(crate) async fn new(third_octet: u8) -> Self {
        let socket = socket();
        let root = tempfile::tempdir_in("/dev/shm").unwrap();
        let files = FileDirs { files: root.path().join("files"), secrets: root.path().join("secrets") };
        let tag = format!("{}x{third_octet}", std::process::id());
        let host: HostId = format!("hst_{tag}").parse().unwrap();
        let options = EngineOptions {
            socket,
            host,
            files: files.clone(),
            allow_host_paths: vec!["/usr/share".into()],
            host_access_file: None,
            program: None,
        };
        let engine = Arc::new(Engine::connect(options).await.unwrap());
        let drivers =
            Drivers { engine: Arc::clone(&engine), files: Files::new(files), uploads: Default::default() };
        let mut desired = DesiredState::empty("epoch", 1);
        desired.dns.domain = "internal".to_owned();
        desired.removals =
            serde_json::from_value(json!({"replicas": 9, "networks": 9, "volumes": 9})).unwrap();
        let actual = Actual::empty();
        let observer = Observer::new(engine);
        let mut test_host = Self {
            drivers,
            observer,
            desired,
            retries: RetryState::new(1),
            actual,
            tag,
            third_octet,
            _root: root,
        };
        test_host.add_network("1", third_octet);
        test_host
    }

    pub(crate) fn add_network(&mut self, number: &str, third_octet: u8) {
        let tag = &self.tag;
        let network = json!({
            "id": format!("net_{tag}x{number}"), "name": format!("muster-t-{tag}-{number}"),
            "bridge": format!("mst{third_octet}n{number}"), "project_id": "prj_1", "project": "shop",
            "subnet": format!("10.253.{third_octet}.0/24"), "gateway": format!("10.253.{third_octet}.1"), "mtu": 1400,
        });
        self.desired.networks.push(serde_json::from_value(network).unwrap());
    }

    pub(crate) fn add_volume(&mut self) -> String {
        let tag = &self.tag;
        let volume = json!({"id": format!("vol_{tag}"), "name": format!("muster-t-{tag}-data")});
        self.desired.volumes.push(serde_json::from_value(volume).unwrap());
        format!("vol_{tag}")
    }

    pub(crate) fn add_file(&mut self, number: u32, content: &[u8], secret: bool) -> String {
        let id = format!("fil_{}x{number}", self.tag);
        let mut file: File = serde_json::from_value(json!({
            "id": id, "sha256": hex::encode(Sha256::digest(content)), "size_bytes": content.len(),
            "secret": secret, "mode": 0o444,
        }))
        .unwrap();
        file.inline_b64 = Some(Secret::new(STANDARD.encode(content)));
        self.desired.files.push(file);
        id
    }

    /// Adds a replica that runs `script`. `overrides` replaces fields of its spec.
    pub(crate) fn add_replica(&mut self, number: u32, script: &str, overrides: Value) {
        let (tag, third_octet) = (&self.tag, self.third_octet);
        let mut spec = json!({
            "replica_id": format!("rep_{tag}x{number}"), "service_id": format!("svc_{tag}"), "release_id": "rel_1",
            "project": "shop", "service": "web", "number": number, "name": format!("t-{tag}-{number}"),
            "spec_hash": "h1", "image": {"ref": "bb:1", "pull": "never"}, "command": ["/bin/sh", "-c", script],
            "networks": [{"network_id": format!("net_{tag}x1"), "ip": format!("10.253.{third_octet}.{}", number + 1)}],
            "stop": {"grace_ms": 1000},
        });
        spec.as_object_mut().unwrap().extend(overrides.as_object().unwrap().clone());
        self.desired.replicas.push(serde_json::from_value(spec).unwrap());
    }

    pub(crate) fn spec(&self, number: usize) -> &ReplicaSpec {
        &self.desired.replicas[number - 1]
    }

    pub(crate) async fn observe(&mut self, changed_ids: BTreeSet<String>) {
        let desired = Arc::new(self.desired.clone());
        let request =
            ObserveRequest { refresh_lists: true, changed: changed_ids, ..ObserveRequest::default() };
        self.actual = self.drivers.observe(&mut self.observer, Some(&desired), &request).await;
    }

    pub(crate) fn plan(&self) -> Plan {
        let allowed = AllowedActions::for_state(&self.desired, true);
        plan(&self.desired, &self.actual, &allowed, &self.retries, Moment(1_000_000))
    }

    /// Runs one reconcile pass (observe, plan, execute) and returns the plan.
    pub(crate) async fn pass(&mut self) -> Plan {
        self.observe(BTreeSet::new()).await;
        let plan = self.plan();
        let desired = Arc::new(self.desired.clone());
        let mut run = Run::new(plan.clone());
        for phase in Phase::ALL {
            while let Some(step) = run.next(phase, |_| true) {
                let outcome = self.drivers.execute(&step, &desired).await;
                run.end(&step.item, outcome.is_ok());
                self.retries.end(Moment(1_000_000), &step.item, outcome);
            }
        }
        plan
    }

    /// Runs passes until the plan is idle.
    pub(crate) async fn settle(&mut self) {
        for _ in 0..5 {
            if self.pass().await.is_idle() {
                return;
            }
        }
        panic!("does not settle:\n{}", self.plan());
    }

    pub(crate) fn containers(&self) -> &[Container] {
        self.actual.containers.known().expect("an engine that answers")
    }

    /// Observes until the replica's container satisfies `predicate`.
    pub(crate) async fn wait_for(
        &mut self,
        number: usize,
        predicate: impl Fn(&Container) -> bool,
    ) -> Container {
        let id = self.spec(number).replica_id.clone();
        until_some(&format!("container of {id}"), async || {
            self.observe(self.container_ids()).await;
            self.containers()
                .iter()
                .find(|container| container.replica_id == id)
                .filter(|container| predicate(container))
                .cloned()
        })
        .await
    }

    fn container_ids(&self) -> BTreeSet<String> {
        self.actual.containers.known().into_iter().flatten().map(|container| container.id.clone()).collect()
    }

    /// Removes all resources of this host.
    pub(crate) async fn tear_down(mut self) {
        self.desired.replicas.clear();
        self.desired.networks.clear();
        self.desired.files.clear();
        for volume in &mut self.desired.volumes {
            volume.state = host_proto::desired::VolumeState::Delete;
            volume.delete_confirmation = Some(volume.id.to_string());
        }
        self.retries = RetryState::new(1);
        self.settle().await;
        assert!(self.containers().is_empty());
        assert!(self.actual.networks.known().unwrap().managed.is_empty());
        assert!(self.actual.volumes.known().unwrap().managed.is_empty());
        assert!(self.actual.files.known().unwrap().is_empty());
    }
}
