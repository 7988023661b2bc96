//! A published state as one of ours: networks, volumes, replicas, names and peers.

use std::net::IpAddr;

use base64::prelude::{BASE64_STANDARD, Engine as _};
use host_proto::desired::{
    Attachment, DesiredRun, DesiredState, Egress, Mount, MountOptions, MountSource, Network, Peer,
    ReplicaSpec, RestartPolicy,
};
use host_proto::id::{FileId, ReplicaId, VolumeId};
use host_proto::mesh::{MAX_MTU, Mesh};
use serde_json::json;

use super::state::Fresh;
use crate::channel::parse;
use crate::format::{self, MAX_FILE_BYTES, Status, set};
use crate::mirror::Mirror as _;
use crate::{Result, ids};

/// A malformed shared part fails the whole state, so that nothing is removed because of it.
pub(super) fn translate(published: &format::DesiredState) -> Result<Fresh> {
    let (host, all) = (&published.host, u32::MAX);
    let state = parse(json!({
        "epoch": published.epoch, "generation": 0, "base_generation": published.generation, "adopt": published.adopt,
        "removals": { "replicas": all, "volumes": all, "networks": all, "routes": all, "certificates": all },
        "gc": { "keep_releases": set(host.image_retention).unwrap_or(3) },
    }))?;
    let mut fresh = Fresh { state, errors: Vec::new(), refused: Vec::new() };
    // A pull takes the first credential for a registry, and a push the last.
    let logins =
        [&host.registry_pull].into_iter().chain(&host.registry_push).filter(|it| !it.username.is_empty());
    fresh.state.registry.auth = logins.map(|it| it.read()).collect::<Result<_>>()?;
    published.networks.iter().try_for_each(|it| fresh.add_network(it, published))?;
    for it in published.volumes.iter().filter(|it| !it.trash) {
        add_volume(&mut fresh.state, &it.name)?;
    }
    published.replicas.iter().try_for_each(|it| fresh.add_replica(it))?;
    if published.mesh.enabled && !published.mesh.peers.is_empty() {
        fresh.add_mesh(published)?;
    }
    fresh.add_routes(published)?;
    Ok(fresh)
}

impl Fresh {
    fn add_network(&mut self, it: &format::Network, published: &format::DesiredState) -> Result {
        let (mut network, key): (Network, _) =
            (it.read()?, format!("{} {} {}", it.name, it.subnet, it.gateway));
        network.id = ids::derived(&key)?;
        network.bridge = format!("mst{:.10}", ids::digest(key.as_bytes()));
        network.project_id = ids::derived(&it.environment_id)?;
        network.project.clone_from(&it.name);
        if network.egress != Egress::Allow && !(it.egress_allow.is_empty() && it.allow_metadata.is_empty()) {
            self.errors
                .push(format!("network {}: this agent makes no exceptions to blocked egress", it.name));
        }
        let entries = published.dns.iter().filter(|entry| entry.environment_id == it.environment_id);
        let mut names: Vec<_> = entries
            .flat_map(|it| it.aliases.iter().chain([&it.name]).map(|name| (name, &it.ips[..])))
            .collect();
        // The entries know which replicas are ready, so a replica's alias counts only if none has it.
        let members = published.replicas.iter().filter(|replica| replica.network == it.name);
        let aliases =
            members.flat_map(|it| it.aliases.iter().map(|name| (name, std::slice::from_ref(&it.ip))));
        names.extend(aliases.filter(|(alias, _)| names.iter().all(|it| it.0 != *alias)).collect::<Vec<_>>());
        for (name, ips) in names {
            let value = |ip: &String| {
                Ok(json!({ "ip": ids::field::<IpAddr>("dns.ips", ip)?, "network_id": network.id }))
            };
            let values = ips.iter().map(value).collect::<Result<Vec<_>>>()?;
            let qualified = (!name.contains('.')).then(|| format!("{name}.internal"));
            for name in qualified.iter().chain([name]) {
                self.state.dns.records.push(parse(json!({
                    "project_id": network.project_id, "name": name, "type": "A", "values": values, "forward_only": true,
                }))?);
            }
        }
        self.state.networks.push(network);
        Ok(())
    }

    /// A replica that this agent cannot run gets a status that says why. A container that it has is left as it is.
    fn add_replica(&mut self, it: &format::Replica) -> Result {
        let mut report = |text: &str| self.errors.push(format!("replica {}: {text}", it.id));
        if !it.probe.is_empty() {
            report("this agent does not run database probes");
        }
        if !it.health.exec.is_empty() && !it.health.path.is_empty() {
            report("this agent checks health.exec, but not health.path too");
        }
        let spec = replica(it, &mut self.state).or_else(|diagnosis| -> Result<_> {
            let spec: ReplicaSpec = format::Replica { id: it.id.clone(), ..Default::default() }.read()?;
            report(&diagnosis);
            let [replica_id, deployment_id, state] =
                [&*it.id, &it.deployment_id, "crashed"].map(str::to_owned);
            self.refused.push(Status { replica_id, deployment_id, state, diagnosis, ..Status::default() });
            Ok(ReplicaSpec { desired: DesiredRun::Unknown, ..spec })
        })?;
        self.state.replicas.push(spec);
        Ok(())
    }

    fn add_mesh(&mut self, published: &format::DesiredState) -> Result {
        let mut mesh = Mesh { mtu: set(published.mesh.mtu).unwrap_or(MAX_MTU), ..Mesh::default() };
        for it in &published.mesh.peers {
            let peer: Peer = it.read()?;
            let address = it.allowed_ips.iter().find_map(|it| it.strip_suffix("/32")?.parse().ok());
            if address.is_none() || (peer.endpoints.is_empty() && !it.endpoint.is_empty()) {
                let reason = "endpoint must be IP:port, and allowedIps needs a /32";
                self.errors.push(format!("peer {}: {reason}", it.host_id));
            }
            mesh.addresses.extend(address.map(|it| (peer.host_id.clone(), it)));
            self.state.peers.push(peer);
        }
        let subnets = published.networks.iter().map(|it| it.peer_subnets.clone());
        mesh.remote_subnets = self.state.networks.iter().map(|it| it.id.clone()).zip(subnets).collect();
        self.state.mesh = Some(mesh);
        Ok(())
    }
}

pub(super) fn replica_at(state: &DesiredState, ip: IpAddr) -> Option<ReplicaId> {
    state.replicas.iter().find(|it| it.networks.iter().any(|it| it.ip == ip)).map(|it| it.replica_id.clone())
}

/// Adds a volume, unless the state has it. A path is no valid name, so a server cannot mount a part of the host.
pub(super) fn add_volume(state: &mut DesiredState, name: &str) -> Result<VolumeId> {
    let is_valid = name.bytes().all(|it| it.is_ascii_alphanumeric() || b"_.-".contains(&it));
    let id = ids::derived(set(name).filter(|_| is_valid).ok_or("a volume's name is not valid")?)?;
    if state.volume(&id).is_none() {
        state.volumes.push(parse(json!({ "id": id, "name": name }))?);
    }
    Ok(id)
}

/// Content that is not base64 counts as text.
fn add_file(state: &mut DesiredState, file: &format::File) -> Result<FileId> {
    let bytes =
        BASE64_STANDARD.decode(file.content.expose()).unwrap_or_else(|_| file.content.expose().into());
    let size =
        Some(bytes.len() as u64).filter(|it| *it <= MAX_FILE_BYTES).ok_or("files.content exceeds 256 KiB")?;
    let (sha256, mode) = (ids::digest(&bytes), set(file.mode & 0o777).unwrap_or(0o444));
    let id = ids::derived(&format!("{sha256} {mode}"))?;
    if state.file(&id).is_none() {
        state.files.push(parse(json!({
            "id": id, "sha256": sha256, "size_bytes": size, "mode": mode, "secret": true,
            "inline_b64": BASE64_STANDARD.encode(bytes),
        }))?);
    }
    Ok(id)
}

/// Converts a replica, and adds its files and volumes to the state.
pub(super) fn replica(it: &format::Replica, state: &mut DesiredState) -> Result<ReplicaSpec> {
    if it.processes > 1 || it.cluster_wrap {
        return Err("this agent supports neither processes nor clusterWrap".to_owned());
    }
    let mut spec: ReplicaSpec = it.read()?;
    if let Some(name) = set(&*it.network) {
        let network = state.networks.iter().find(|it| it.name == name).ok_or("network is not in networks")?;
        let (network_id, ip) = (network.id.clone(), ids::field("ip", &it.ip)?);
        spec.networks.push(Attachment { network_id, ip, aliases: Vec::new() });
    } else {
        spec.engine.host_config.insert("NetworkMode".to_owned(), "none".into());
    }
    let mut mount = |source, target: &String, read_only| {
        let (target, options) = (target.clone(), MountOptions::default());
        spec.mounts.push(Mount { source, target, read_only, options });
    };
    for it in &it.mounts {
        let source = match &*it.kind {
            "volume" => MountSource::Volume { volume_id: add_volume(state, &it.source)? },
            "tmpfs" => MountSource::Tmpfs { size_bytes: None },
            _ => return Err("mounts.kind: this agent supports only volume and tmpfs".to_owned()),
        };
        mount(source, &it.target, it.read_only);
    }
    for it in &it.files {
        mount(MountSource::File { file_id: add_file(state, it)? }, &it.path, true);
    }
    if spec.restart.policy == RestartPolicy::OnFailure && it.restart.max_retries == 0 {
        spec.restart.policy = RestartPolicy::UnlessCompleted;
    }
    spec.name = format!("5050-{}", it.id);
    spec.project = it.labels.get("muster.project").unwrap_or(&it.project_id).clone();
    // Only what the server sent is hashed, so that an upgrade of the agent replaces no container.
    let fixed = format::Replica { desired: String::new(), labels: [].into(), aliases: vec![], ..it.clone() };
    spec.spec_hash = ids::digest(serde_json::to_string(&fixed).unwrap_or_default().as_bytes());
    let names = ["replica", "deployment", "service", "environment", "epoch"].map(|it| format!("5050.{it}"));
    let values = [&it.id, &it.deployment_id, &it.service_id, &it.environment_id, &state.epoch];
    spec.labels.extend(names.into_iter().zip(values.map(String::clone)));
    Ok(spec)
}
