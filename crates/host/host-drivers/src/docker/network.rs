//! Builds the engine request for a network.
//!
//! Egress is enforced by the firewall, not the engine: since Docker 26, `internal` networks do not forward DNS to the
//! server on the gateway, and they would have to be recreated to allow egress again.

use std::collections::HashMap;

use bollard::models::{Ipam, IpamConfig, NetworkCreateRequest};
use host_proto::desired::Network;
use host_proto::id::HostId;
use reconcile::firewall::Subnet;

use super::connect::ApiVersion;
use super::labels;

const BRIDGE_NAME: &str = "com.docker.network.bridge.name";
const MTU: &str = "com.docker.network.driver.mtu";
const TRUSTED_INTERFACES_OPTION: &str = "com.docker.network.bridge.trusted_host_interfaces";
const GATEWAY_MODE: &str = "com.docker.network.bridge.gateway_mode_ipv4";
const UNPROTECTED: &str = "nat-unprotected";

impl super::Engine {
    /// Whether a container's default route is on the network whose name sorts first, rather than on its first network.
    pub fn picks_gateway_by_name(&self) -> bool {
        self.api < ApiVersion::GATEWAY_PRIORITY
    }
}

pub(crate) fn request(host: &HostId, network: &Network, api: ApiVersion) -> NetworkCreateRequest {
    let config = IpamConfig {
        subnet: Some(network.subnet.clone()),
        gateway: Some(network.gateway.to_string()),
        // The engine's own allocation range, so that a foreign container attached to the network does not take a
        // replica's address. The control plane allocates from the rest first.
        ip_range: network.subnet.parse().ok().and_then(Subnet::dynamic_range).map(|range| range.to_string()),
        ..IpamConfig::default()
    };
    let ipam = Ipam { config: Some(vec![config]), ..Ipam::default() };
    let mut options = options(network, api);
    // Docker's nftables backend has no chain for our accept rules, so the network is exempt from its filtering. Our table
    // filters it, as on every host.
    if crate::nft::docker_uses_nftables() {
        options.insert(GATEWAY_MODE.to_owned(), UNPROTECTED.to_owned());
    }
    NetworkCreateRequest {
        name: network.name.clone(),
        driver: Some("bridge".to_owned()),
        ipam: Some(ipam),
        options: Some(options),
        labels: Some(labels::for_network(host, network)),
        ..NetworkCreateRequest::default()
    }
}

fn options(network: &Network, api: ApiVersion) -> HashMap<String, String> {
    let mut options = HashMap::from([(BRIDGE_NAME.to_owned(), network.bridge.clone())]);
    if let Some(mtu) = network.mtu {
        options.insert(MTU.to_owned(), mtu.to_string());
    }
    // R47: Docker 28 and later drop packets for a container that do not come from its bridge. Earlier versions need no
    // option. 28.0 and 28.1 only have a mode that allows them from anywhere, which Muster's firewall then restricts.
    if let Some(interface) = &network.trusted_interface {
        if api >= ApiVersion::TRUSTED_INTERFACES {
            options.insert(TRUSTED_INTERFACES_OPTION.to_owned(), interface.clone());
        } else if api >= ApiVersion::GATEWAY_PRIORITY {
            options.insert(GATEWAY_MODE.to_owned(), UNPROTECTED.to_owned());
        }
    }
    options
}

#[cfg(test)]
mod tests {
    use super::*;

    fn network() -> Network {
        serde_json::from_value(serde_json::json!({
            "id": "net_1", "name": "muster-shop-back-000001", "bridge": "mst0123456789",
            "project_id": "prj_1", "project": "shop", "subnet": "10.208.4.0/24", "gateway": "10.208.4.1",
            "mtu": 1420, "egress": "deny", "trusted_interface": "mst-mesh",
        }))
        .unwrap()
    }

    #[test]
    fn r47_trusted_interface_option_depends_on_the_api_version() {
        let options_for = |minor| options(&network(), ApiVersion { major: 1, minor });
        assert_eq!(options_for(41).get(TRUSTED_INTERFACES_OPTION), None);
        assert_eq!(options_for(41).get(GATEWAY_MODE), None);
        assert_eq!(options_for(48)[GATEWAY_MODE], "nat-unprotected");
        assert_eq!(options_for(50)[TRUSTED_INTERFACES_OPTION], "mst-mesh");
        assert_eq!(options_for(50).get(GATEWAY_MODE), None);
        assert_eq!((&*options_for(41)[BRIDGE_NAME], &*options_for(41)[MTU]), ("mst0123456789", "1420"));
    }

    #[test]
    fn engine_allocates_only_from_the_last_quarter() {
        let host = "hst_1".parse().unwrap();
        let ipam = request(&host, &network(), ApiVersion::OLDEST).ipam.unwrap().config.unwrap();
        assert_eq!(ipam[0].ip_range.as_deref(), Some("10.208.4.192/26"));
        let small = Network { subnet: "10.208.4.0/30".to_owned(), ..network() };
        assert_eq!(
            request(&host, &small, ApiVersion::OLDEST).ipam.unwrap().config.unwrap()[0].ip_range,
            None
        );
    }

    #[test]
    fn network_without_egress_is_not_internal() {
        let host = "hst_1".parse().unwrap();
        let request = request(&host, &network(), ApiVersion::OLDEST);
        assert_eq!(request.internal, None);
        assert_eq!(request.labels.unwrap()[labels::NETWORK], "net_1");
    }
}
