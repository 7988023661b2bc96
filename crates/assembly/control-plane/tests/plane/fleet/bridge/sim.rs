//! A simulated Kubernetes OpAMP Bridge in operator mode, with its cluster. It polls over HTTP when the test calls
//! `poll`.
//!
//! Like the real one, it has a new `instance_uid` and no config hash after each start. It sends its health in every
//! poll, but its effective configuration only at start, after an offer and for ReportFullState. An offer deletes each
//! resource that it omits, if the Bridge found that one at start or has applied it, even when other resources fail.

use std::collections::{BTreeMap, BTreeSet};
use std::net::SocketAddr;

use model::document::yaml;
use opamp_proto::InstanceUid;
use opamp_proto::wire::{self, AgentCapabilities as Bit, AgentToServer, RemoteConfigStatuses};
use serde_json::{Value, json};
use testkit::raw::Connection;
use testkit::sim_agent::uid;

use crate::fixture::{TestServer, attribute};

pub(super) const MANAGED: &str = "opentelemetry.io/opamp-managed";
pub(super) const REPORTING: &str = "opentelemetry.io/opamp-reporting";

/// An `OpenTelemetryCollector` with a label. Tests distinguish its versions by the image.
pub(super) fn resource(label: &str, image: &str) -> Value {
    json!({ "kind": "OpenTelemetryCollector", "metadata": { "labels": { label: "true" } }, "spec": { "image": image } })
}

pub(super) struct Bridge {
    pub(super) address: SocketAddr,
    authorization: String,
    pub(super) capabilities: u64,
    /// The cluster's resources by `NAMESPACE/NAME`.
    pub(super) cluster: BTreeMap<String, Value>,
    /// Names of the resources that the Bridge has deleted.
    pub(super) deleted: Vec<String>,
    /// Number of offers received.
    pub(super) offers: usize,
    /// If set, it reports this instead of the cluster, even for ReportFullState.
    pub(super) stale: Option<BTreeMap<String, Value>>,
    /// Prefix that makes its resources' UIDs unique. With `None`, they have no UID.
    pub(super) id: Option<&'static str>,
    /// Its attribute `k8s.cluster.name`.
    pub(super) name: Option<&'static str>,
    pub(super) starts: u32,
    /// A resource whose pods are not running.
    pub(super) unready: Option<&'static str>,
    assigned_uid: Option<InstanceUid>,
    sequence_num: u64,
    known: BTreeSet<String>,
    status: Option<wire::RemoteConfigStatus>,
    must_report_state: bool,
    must_report_config: bool,
}

impl Bridge {
    /// A Bridge whose cluster has these managed resources, with the image `original`.
    pub(super) fn new(server: &TestServer, names: &[&str]) -> Self {
        let bits = [
            Bit::ReportsStatus,
            Bit::ReportsHealth,
            Bit::ReportsEffectiveConfig,
            Bit::AcceptsRemoteConfig,
            Bit::ReportsRemoteConfig,
        ];
        let mut bridge = Self {
            address: server.opamp,
            authorization: server.bearer(),
            capabilities: bits.iter().map(|bit| *bit as u64).sum(),
            cluster: names.iter().map(|name| ((*name).to_owned(), resource(MANAGED, "original"))).collect(),
            deleted: Vec::new(),
            offers: 0,
            stale: None,
            id: None,
            name: None,
            starts: 0,
            unready: None,
            assigned_uid: None,
            sequence_num: 0,
            known: BTreeSet::new(),
            status: None,
            must_report_state: true,
            must_report_config: true,
        };
        bridge.restart();
        bridge
    }

    pub(super) fn restart(&mut self) {
        self.known =
            self.cluster.iter().filter(|(_, it)| is_managed(it)).map(|(name, _)| name.clone()).collect();
        self.starts += 1;
        self.sequence_num = 0;
        self.status = None;
        self.must_report_state = true;
        self.assigned_uid = None;
    }

    pub(super) fn instance_uid(&self) -> InstanceUid {
        self.assigned_uid.unwrap_or(uid(self.starts))
    }

    /// Its path in the API.
    pub(super) fn path(&self) -> String {
        format!("/agents/{}", self.instance_uid())
    }

    /// `NAMESPACE/NAME=IMAGE` for each resource.
    pub(super) fn images(&self) -> String {
        let all =
            self.cluster.iter().map(|(name, it)| format!("{name}={}", it["spec"]["image"].as_str().unwrap()));
        all.collect::<Vec<_>>().join(" ")
    }

    /// Builds the next message.
    pub(super) fn report(&mut self) -> AgentToServer {
        let component = |name: &String| {
            let healthy = self.unready != Some(name.as_str());
            (name.clone(), wire::ComponentHealth { healthy, ..Default::default() })
        };
        let component_health_map = self.cluster.keys().map(component).collect();
        let file = |(name, resource): (&String, &Value)| {
            let mut resource = resource.clone();
            resource["metadata"]["resourceVersion"] = json!("1");
            resource["status"] = json!({ "version": "1" });

            if let Some(id) = self.id {
                resource["metadata"]["uid"] = json!(format!("{id}/{name}"));
            }
            let (body, content_type) = (resource.to_string().into(), "yaml".to_owned());
            (name.clone(), wire::AgentConfigFile { body, content_type, ..Default::default() })
        };
        let config_map = self.stale.as_ref().unwrap_or(&self.cluster).iter().map(file).collect();
        let is_full = std::mem::take(&mut self.must_report_state);
        let has_config = std::mem::take(&mut self.must_report_config) || is_full;
        self.sequence_num += 1;
        AgentToServer {
            instance_uid: self.instance_uid().to_bytes(),
            sequence_num: self.sequence_num - 1,
            capabilities: self.capabilities,
            agent_description: is_full.then(|| wire::AgentDescription {
                identifying_attributes: vec![attribute(
                    "service.name",
                    "io.opentelemetry.operator-opamp-bridge",
                )],
                non_identifying_attributes: vec![
                    attribute("opentelemetry.io/opamp.bridge.mode", "operator"),
                    attribute("host.name", &format!("bridge-{}", self.starts)),
                    attribute("k8s.cluster.name", self.name.unwrap_or_default()),
                ],
            }),
            health: Some(wire::ComponentHealth {
                healthy: true,
                status_time_unix_nano: self.sequence_num,
                component_health_map,
                ..Default::default()
            }),
            effective_config: has_config
                .then_some(wire::EffectiveConfig { config_map: Some(wire::AgentConfigMap { config_map }) }),
            remote_config_status: self.status.clone().filter(|_| has_config),
            ..Default::default()
        }
    }

    pub(super) async fn poll(&mut self) {
        let response = self.exchange().await;
        self.receive(response);
    }

    /// Polls without processing the response.
    pub(super) async fn exchange(&mut self) -> wire::ServerToAgent {
        let report = self.report();
        let headers = [("authorization", self.authorization.as_str())];
        Connection::to(self.address).await.exchange(&headers, &report).await.message()
    }

    pub(super) fn receive(&mut self, message: wire::ServerToAgent) {
        self.must_report_state = message.flags & wire::ServerToAgentFlags::ReportFullState as u64 != 0;
        if let Some(new) = message.agent_identification {
            self.assigned_uid = Some(InstanceUid::try_from_slice(&new.new_instance_uid).unwrap());
        }
        let Some(offer) = message.remote_config else { return };
        self.offers += 1;
        if self.status.as_ref().is_some_and(|status| status.last_remote_config_hash == offer.config_hash) {
            return;
        }
        let files = offer.config.unwrap_or_default().config_map;
        let failed: Vec<_> =
            files.iter().filter(|(name, file)| self.apply(name, &file.body).is_none()).collect();
        for name in self.known.iter().filter(|name| !files.contains_key(*name)) {
            if self.cluster.get(name).is_some_and(is_managed) {
                self.cluster.remove(name);
                self.deleted.push(name.clone());
            }
        }
        let status =
            if failed.is_empty() { RemoteConfigStatuses::Applied } else { RemoteConfigStatuses::Failed };
        self.status = Some(wire::RemoteConfigStatus {
            last_remote_config_hash: offer.config_hash,
            status: status.into(),
            error_message: failed.iter().map(|(name, _)| format!("cannot apply {name}. ")).collect(),
        });
        self.must_report_config = true;
    }

    /// Creates or updates a resource. The API server refuses the image `typo`, and a new resource with a version.
    fn apply(&mut self, name: &str, body: &[u8]) -> Option<()> {
        let root = yaml::parse(std::str::from_utf8(body).ok()?, 0, &mut Default::default()).ok()?.root?;
        let image = root.at(&["spec", "image"])?.text().filter(|image| *image != "typo")?;
        root.at(&["metadata", "labels", MANAGED])?;
        let is_allowed = match self.cluster.get(name) {
            Some(existing) => is_managed(existing),
            None => name.contains('/') && root.at(&["metadata", "resourceVersion"]).is_none(),
        };
        is_allowed.then(|| {
            self.cluster.insert(name.to_owned(), resource(MANAGED, image));
            self.known.insert(name.to_owned());
        })
    }
}

fn is_managed(resource: &Value) -> bool {
    resource["metadata"]["labels"][MANAGED] == "true"
}
