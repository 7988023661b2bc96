//! The join request and its response.

use std::net::IpAddr;

use host_proto::id::HostId;
use host_proto::join::{CONNECT_PATH, JoinRequest, JoinResponse};
use host_proto::mesh::{MAX_MTU, PORT};
use host_proto::message::Facts;
use serde_json::json;

use crate::channel::{parse, parse_json};
use crate::format::{self, set};
use crate::mirror::Mirror as _;
use crate::{Result, ids};

/// The instance and boot ID of every host of the published format, which has neither. A host that joined in one format
/// is therefore a duplicate in the other.
pub const INSTANCE_ID: &str = "published-format";
/// The highest index in a mesh.
const MAX_INDEX: u32 = 127;

/// Reads a join request. `None` if it is not in the published format.
pub fn read_request(body: &[u8]) -> Option<Result<JoinRequest>> {
    let has_any = |it: &serde_json::Value| it.get("token").or(it.get("machineId")).is_some();
    let value = parse_json(body).ok().filter(|it| has_any(it) && it.get("join_token").is_none())?;
    Some(parse(value).and_then(|it: format::JoinRequest| {
        parse(json!({
            "join_token": set(it.token).ok_or("token is missing")?, "instance_id": INSTANCE_ID,
            "machine_id": set(it.machine_id).ok_or("machineId is missing")?,
            "wg_public_key": set(it.wg_public_key).ok_or("wgPublicKey is missing")?,
            "facts": Facts { hostname: it.hostname, ..it.facts.read()? },
        }))
    }))
}

/// Writes the response to such a request. `networks` is the range that containers get their addresses from.
pub fn write_response(it: &JoinResponse, epoch: &str, networks: &str) -> String {
    let (host_id, host_token, epoch) = (it.host_id.to_string(), it.host_token.clone(), epoch.to_owned());
    let (mesh, roles) = (mesh_self(it.mesh.ip, networks), roles(true));
    let registry_address = it.registry.address.clone().unwrap_or_default();
    json!(format::JoinResponse { host_id, host_token, roles, mesh, registry_address, epoch }).to_string()
}

/// Every host can run apps, builds and databases.
pub(crate) fn roles(is_ingress: bool) -> Vec<String> {
    ["app", "build", "data"].into_iter().chain(is_ingress.then_some("ingress")).map(str::to_owned).collect()
}

/// Hosts have no range of their own here, and the index only follows the address.
pub(crate) fn mesh_self(ip: IpAddr, networks: &str) -> format::MeshSelf {
    let number = if let IpAddr::V4(ip) = ip { ip.to_bits() & 0xffff } else { 1 };
    let index = u8::try_from(number.saturating_sub(1) % MAX_INDEX + 1).unwrap_or(1);
    format::MeshSelf { index, address: format!("{ip}/32"), listen_port: PORT, host_subnet: networks.into() }
}

/// Writes our agent's request.
pub fn write_request(it: &JoinRequest, version: &str, data_dir: &str) -> String {
    let JoinRequest { join_token: token, machine_id, wg_public_key, requested_name, .. } = it.clone();
    let hostname = requested_name.unwrap_or_else(|| it.facts.hostname.clone());
    let (facts, replace_host_id) = (published_facts(&it.facts, version, data_dir), String::new());
    json!(format::JoinRequest { token, hostname, facts, machine_id, wg_public_key, replace_host_id })
        .to_string()
}

/// Reads the response to it. `authority` is the server's host and port.
pub fn read_response(body: &[u8], request: &JoinRequest, authority: &str) -> Result<JoinResponse> {
    let it: format::JoinResponse = parse(parse_json(body)?)?;
    let ip: IpAddr = ids::field("mesh.address", it.mesh.address.split('/').next().unwrap_or_default())?;
    parse(json!({
        "host_id": ids::local::<HostId>("hostId", set(&*it.host_id).ok_or("hostId is missing")?)?,
        "host_token": set(it.host_token).ok_or("hostToken is missing")?,
        "name": request.requested_name.as_ref().unwrap_or(&request.facts.hostname),
        "mesh": {
            "ip": ip, "subnet": it.mesh.address, "mtu_max": MAX_MTU,
            "listen_port": set(it.mesh.listen_port).unwrap_or(PORT),
        },
        "registry": { "address": set(it.registry_address) }, "connect_url": format!("wss://{authority}{CONNECT_PATH}"),
    }))
}

pub(crate) fn published_facts(facts: &Facts, version: &str, data_dir: &str) -> format::Facts {
    format::Facts { version: version.to_owned(), data_dir: data_dir.to_owned(), ..format::Facts::of(facts) }
}
