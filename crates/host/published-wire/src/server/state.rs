//! Our desired state in the published format. What the format lacks is left out, and later reported as refused.

use std::collections::BTreeMap;
use std::net::SocketAddr;

use host_proto::desired::{
    DesiredRun, HttpRoute, Ingress, Mode, MountSource, Network, ReplicaSpec, Section, Volume, VolumeOrigin,
    VolumeState,
};
use host_proto::id::ReplicaId;
use host_proto::limits::MAX_MESSAGE;
use host_proto::report::{ItemResult, ItemState};
use host_proto::task::BUILT_IN_REGISTRY;

use super::{ServerEdge, lacks, reports};
use crate::channel::{Data, encode};
use crate::format::{self, timestamp};
use crate::mirror::Mirror as _;
use crate::{Result, join, limits};

/// How the last state was sent.
#[derive(Debug, Default)]
pub(super) struct Sent {
    pub(super) refused: Vec<ItemResult>,
    /// Whether it removes more replicas than it may. The format has no budget, so it was sent for adoption.
    pub(super) exceeds_removals: bool,
    is_in_maintenance: bool,
}

impl Sent {
    fn admit<T>(&mut self, section: Section, id: &str, name: &str, result: Result<T>) -> Option<T> {
        let refusal =
            |key: String| reports::item((section, id, name.to_owned()), ItemState::Refused, lacks(&key));
        result.map_err(|key| self.refused.push(refusal(key))).ok()
    }
}

impl ServerEdge {
    pub(super) fn spec(&self, id: &ReplicaId) -> Option<&ReplicaSpec> {
        self.state.replicas.iter().find(|it| it.replica_id == *id)
    }

    /// An image's name, with the built-in registry at its address.
    pub(super) fn image(&self, name: &str) -> String {
        let path = name.strip_prefix(BUILT_IN_REGISTRY).filter(|it| it.starts_with('/'));
        path.map_or_else(|| name.to_owned(), |path| self.settings.registry.registry.clone() + path)
    }

    /// Each network is an environment.
    pub(super) fn replica(&self, spec: &ReplicaSpec) -> Result<format::Replica> {
        limits::replica(spec)?;
        let (state, mut it) = (&self.state, format::Replica::of(spec));
        let attachment = spec.networks.first().ok_or("networks")?;
        let network = state.networks.iter().find(|it| it.id == attachment.network_id).ok_or("networks")?;
        (it.environment_id, it.project_id) = (network.id.to_string(), network.project_id.to_string());
        it.network = network.name.clone();
        it.ip = attachment.ip.to_string();
        it.aliases = attachment.aliases.clone();
        it.labels.insert("muster.project".to_owned(), spec.project.clone());
        (it.image, it.processes) = (self.image(&it.image), 1);
        // A replica that runs must not be replaced when another host resolves its tag.
        let runs_tag =
            self.known.statuses.get(&spec.replica_id).is_some_and(|status| status.image == it.image);
        if let Some(digest) = spec.image.digest.as_ref().filter(|_| !runs_tag && !it.image.contains('@')) {
            it.image = format!("{}@{digest}", it.image);
        }
        if state.fenced_replica_ids.contains(&spec.replica_id) {
            "stopped".clone_into(&mut it.desired);
        }
        for mount in &spec.mounts {
            let (kind, source) = match &mount.source {
                MountSource::File { file_id } => {
                    let file = state.file(file_id).ok_or("a missing file")?;
                    let content = limits::file(file).map(|()| file.inline_b64.clone().unwrap_or_default())?;
                    it.files.push(format::File { path: mount.target.clone(), content, mode: file.mode });
                    continue;
                }
                MountSource::Volume { volume_id } => {
                    let volume = state.volume(volume_id).ok_or("a missing volume")?;
                    limits::volume(volume).map(|()| ("volume".to_owned(), volume.name.clone()))?
                }
                MountSource::Tmpfs { .. } | MountSource::HostPath { .. } => {
                    ("tmpfs".to_owned(), String::new())
                }
            };
            let (target, read_only) = (mount.target.clone(), mount.read_only);
            it.mounts.push(format::Mount { kind, source, target, read_only });
        }
        Ok(it)
    }

    fn host(&self) -> format::Host {
        let (state, built_in, mut host) = (&self.state, &self.settings.registry, format::Host::default());
        // The format has one credential for pulls. The newest replica that needs one is the one being pulled.
        let credential = |spec: &ReplicaSpec| match spec.image.registry() {
            BUILT_IN_REGISTRY => Some(built_in),
            name => state.registry.auth.iter().find(|it| it.is_for(name)),
        };
        let newest =
            state.replicas.iter().filter(|it| credential(it).is_some()).max_by_key(|it| &it.replica_id);
        host.registry_pull = format::Registry::of(newest.and_then(credential).unwrap_or(built_in));
        host.registry_push = Some(format::Registry::of(built_in));
        (host.roles, host.drain) = (join::roles(state.ingress.is_some()), state.mode == Mode::Draining);
        // The server stops replicas in a safe order, which this flag must not overtake.
        let is_stopped = state.replicas.iter().all(|it| it.desired != DesiredRun::Running);
        host.maintenance = state.mode == Mode::Maintenance && is_stopped;
        (host.image_retention, host.disk_prune_at_pct) = (state.gc.keep_releases, state.gc.disk_high_pct);
        (host.log_retention_days, host.log_max_bytes_per_service, host.log_max_pct_fs) = (7, 30 << 20, 10);
        ([host.pod_cidr, host.mesh_cidr], host.build_timeout_min) = (self.settings.ranges.clone(), 120);
        host
    }

    fn network(&self, it: &Network) -> format::Network {
        let remote = self.state.mesh.as_ref().and_then(|mesh| mesh.remote_subnets.get(&it.id));
        let (environment_id, peer_subnets) = (it.id.to_string(), remote.cloned().unwrap_or_default());
        format::Network { environment_id, peer_subnets, ..format::Network::of(it) }
    }

    fn dns(&self) -> Vec<format::DnsEntry> {
        let (state, mut entries) = (&self.state, BTreeMap::<_, format::DnsEntry>::new());
        for (record, value) in
            state.dns.records.iter().flat_map(|it| it.values.iter().map(move |ip| (it, ip)))
        {
            let it = entries.entry((&value.network_id, &record.name)).or_default();
            let owner = state.networks.iter().find(|it| it.project_id == record.project_id);
            let qualified = owner.map(|own| format!("{}.{}.{}", record.name, own.project, state.dns.domain));
            it.environment_id = value.network_id.to_string();
            it.name = format!("{}.internal", record.name);
            it.aliases = [record.name.clone()].into_iter().chain(qualified).collect();
            it.ips.push(value.ip.to_string());
        }
        entries.into_values().collect()
    }

    /// A volume that is not listed is kept. One with a name of the user's choice may be somebody else's, which only our
    /// agent can tell, so it is never deleted.
    fn volume(&self, it: &Volume) -> Option<format::Volume> {
        let trash =
            it.state == VolumeState::Delete && it.delete_confirmation.as_deref() == Some(it.id.as_str());
        let is_own = it.origin.is_none_or(|it| it == VolumeOrigin::Anonymous);
        let source = MountSource::Volume { volume_id: it.id.clone() };
        let user = self.state.replicas.iter().find(|spec| spec.mounts.iter().any(|it| it.source == source));
        let (name, service_id) =
            (it.name.clone(), user.map(|it| it.service_id.to_string()).unwrap_or_default());
        let is_listed = if trash { is_own } else { limits::volume(it).is_ok() };
        is_listed.then_some(format::Volume { name, service_id, trash })
    }

    fn ingress(&self, ours: &Ingress, sent: &mut Sent) -> Option<format::Ingress> {
        sent.admit(Section::Routes, "ingress", "the ingress", limits::ingress(ours))?;
        let (acme, mut it) = (ours.acme.clone().unwrap_or_default(), format::Ingress::default());
        (it.acme_primary, it.acme_email, it.acme_ca) = (ours.acme.is_some(), acme.email, acme.directory_url);
        it.acme_primary_addr = self
            .settings
            .acme_primary
            .map(|ip| std::net::SocketAddr::new(ip, 80).to_string())
            .unwrap_or_default();
        (it.trusted_proxies, it.stream_close_delay_sec) = (ours.trusted_proxies.clone(), 300);
        let mut names = BTreeMap::<_, Vec<_>>::new();
        ours.routes.iter().for_each(|route| names.entry(&route.domain.name).or_default().push(route));
        for (name, routes) in names {
            let Some(HttpRoute { domain, service_id, upstreams, .. }) = routes.first().copied() else {
                continue;
            };
            let result = routes.iter().try_for_each(|it| limits::route(it).and(limits::domain(&it.domain)));
            // A refused name is listed without backends, or a wildcard would serve it without its rules.
            let is_served = sent.admit(Section::Routes, name, &format!("domain {name}"), result).is_some();
            // A route has one port. While it changes, the old release serves until the new one can.
            let port =
                upstreams.iter().map(|it| it.port).max_by_key(|it| *it == domain.port).unwrap_or(domain.port);
            let ips = upstreams.iter().filter(|it| is_served && it.port == port).map(|it| it.ip.to_string());
            it.upstreams.push(format::Upstreams { name: name.clone(), ips: ips.collect() });
            let (tls, service_id) =
                (if domain.https { "acme" } else { "off" }.to_owned(), service_id.to_string());
            let (domain, upstream_name) = (name.clone(), name.clone());
            it.routes.push(format::Route { domain, upstream_name, port, tls, service_id, panic: false });
        }
        for ours in &self.state.certificates {
            let not_after =
                (self.settings.codecs.expiry)(&ours.chain_pem, &ours.key_pem).map_or(0, timestamp);
            for domain in ours.names.iter().cloned() {
                let (cert_pem, key_pem) = (ours.chain_pem.clone(), ours.key_pem.clone());
                it.certificates.push(format::Certificate { domain, cert_pem, key_pem, not_after });
            }
        }
        Some(it)
    }

    fn publish(&self, sent: &mut Sent) -> format::DesiredState {
        let (state, mut it) = (&self.state, format::DesiredState::default());
        let result = limits::state(state).and(state.networks.iter().try_for_each(limits::network));
        let result = result.and(state.peers.iter().try_for_each(limits::peer));
        sent.admit(Section::Networks, "", "the network", result);
        it.epoch = state.epoch.clone();
        it.generation = state.generation;
        it.host = self.host();
        it.dns = self.dns();
        it.networks = state.networks.iter().map(|it| self.network(it)).collect();
        it.volumes = state.volumes.iter().filter_map(|it| self.volume(it)).collect();
        it.ingress = state.ingress.as_ref().and_then(|it| self.ingress(it, sent));
        it.mesh.own = join::mesh_self(self.settings.mesh_ip, &it.host.pod_cidr);
        it.mesh.enabled = state.mesh.is_some();
        it.mesh.peers = state.peers.iter().map(format::Peer::of).collect();
        it.mesh.mtu = state.mesh.as_ref().map_or(host_proto::mesh::MAX_MTU, |it| it.mtu);
        let is_listed = |it: &&ReplicaSpec| matches!(it.desired, DesiredRun::Running | DesiredRun::Stopped);
        for spec in state.replicas.iter().filter(is_listed) {
            let (id, name) = (spec.replica_id.as_str(), format!("replica {}", spec.name));
            it.replicas.extend(sent.admit(Section::Replicas, id, &name, self.replica(spec)));
        }
        for route in &state.routes {
            let upstreams = route.upstreams.iter().map(|it| SocketAddr::new(it.ip, it.port).to_string());
            let proxy = format::TcpProxy {
                host_port: route.listen_port.unwrap_or(0),
                upstreams: upstreams.collect(),
            };
            let (id, name) = (route.id.as_str(), format!("port {}", proxy.host_port));
            it.tcp_proxies.extend(sent.admit(Section::Routes, id, &name, limits::port(route).and(Ok(proxy))));
        }
        let existing = self.known.statuses.values().filter(|it| !it.container_id.is_empty());
        let removed = existing.filter(|status| it.replicas.iter().all(|it| it.id != status.replica_id));
        sent.exceeds_removals = !state.adopt && removed.count() > state.removals.replicas as usize;
        (it.adopt, sent.is_in_maintenance) = (state.adopt || sent.exceeds_removals, it.host.maintenance);
        it
    }

    pub(super) fn send_state(&mut self, state: host_proto::DesiredState) {
        let (is_first, mut sent) = (self.state.generation == 0, Sent::default());
        (self.state, self.known.reconnect_at) = (state, None);
        let published = self.publish(&mut sent);
        match encode("", "", &published) {
            // Each replica has its own copy of a file.
            Data::Text(text) if text.len() > MAX_MESSAGE => {
                return self.log_error(lacks("a state over 16 MiB"));
            }
            frame => self.channel.to_peer.push_back(frame),
        }
        let on = sent.is_in_maintenance;
        if on != std::mem::replace(&mut self.known.sent, sent).is_in_maintenance {
            let order =
                published.replicas.into_iter().filter(|it| on || it.desired == "running").map(|it| it.id);
            let id = format!("maintenance_{}", published.generation);
            self.channel.request(&id, &format::Maintenance { on, order: order.collect() });
        }
        if is_first {
            self.report_again();
        }
        self.complete_orders(&format::CertStatus::default());
    }
}
