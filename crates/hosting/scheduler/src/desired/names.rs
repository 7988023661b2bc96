//! A project's DNS names on a host: `web`, `web-1`, aliases, and Docker Compose's `shop-web-1` and `web.shop_default`.
//! They resolve to the working replicas or, if there are none, to the existing ones, so that starting replicas can be
//! found by name.

use std::collections::BTreeMap;
use std::net::Ipv4Addr;

use host_proto::desired::{DnsPolicy, DnsRecord, DnsValue, RecordType, ServiceAddress};
use host_proto::id::{HostId, NetworkId};
use hosting_model::hosting::{Address, Phase, ProjectSnapshot, Replica};

use crate::readiness::takes_traffic;

/// How the containers of a host find a project's replicas.
#[derive(Default)]
pub(crate) struct Names {
    pub(crate) records: Vec<DnsRecord>,
    pub(crate) service_addresses: Vec<ServiceAddress>,
}

impl Names {
    /// `answer` maps an address to the IP to return and the local network that may query it, if any.
    pub(crate) fn new(
        project: &ProjectSnapshot,
        host: &HostId,
        is_visible: impl Fn(&HostId) -> bool,
        answer: impl Fn(&Address) -> Option<(Ipv4Addr, NetworkId)>,
    ) -> Self {
        let running: Vec<_> = project
            .replicas
            .iter()
            .filter(|it| it.phase != Phase::Removing && is_visible(&it.host_id))
            .collect();
        let mut names = Self::default();
        add_records(project, &running, &answer, &mut names.records);
        crate::stable::add(project, host, &running, |it| Some(answer(it)?.0), &mut names.service_addresses);
        names
    }
}

/// The names on a host without peers.
pub(crate) fn local(project: &ProjectSnapshot, host: &HostId) -> Names {
    let answer = |address: &Address| {
        let placement = project.networks.iter().find(|it| it.id == address.network_id)?;
        Some((address.ip, placement.engine_id().clone()))
    };
    Names::new(project, host, |it| it == host, answer)
}

fn add_records(
    project: &ProjectSnapshot,
    running: &[&Replica],
    answer: impl Fn(&Address) -> Option<(Ipv4Addr, NetworkId)>,
    records: &mut Vec<DnsRecord>,
) {
    let mut names: BTreeMap<(String, bool), Vec<DnsValue>> = BTreeMap::new();
    let placements: BTreeMap<_, _> = project.networks.iter().map(|it| (&it.id, it)).collect();
    for service in &project.services {
        let all: Vec<&Replica> = running.iter().copied().filter(|it| it.service_id == service.id).collect();
        for replica in dns_targets(&all) {
            let aliases = project.release_of(replica).map_or(&[][..], |it| &it.spec.container.networks);
            for address in &replica.addresses {
                let placement = placements.get(&address.network_id);
                let Some((placement, (ip, network_id))) = placement.zip(answer(address)) else { continue };
                let value = DnsValue { ip: ip.into(), network_id, host_id: Some(replica.host_id.clone()) };
                let extra_names = aliases.iter().find(|it| it.network == placement.spec.name);
                let extra_names = extra_names.map_or(&[][..], |it| &it.aliases).iter().cloned();
                let numbered = format!("{}-{}", service.name, replica.number);
                let container = format!("{}-{numbered}", project.project.name);
                let network = placement.global_name(&project.project);
                let mut base_names: BTreeMap<String, bool> =
                    extra_names.chain([service.name.clone()]).map(|it| (it, false)).collect();
                base_names.entry(container).or_insert(true);
                let qualified: Vec<_> =
                    base_names.keys().map(|it| (format!("{it}.{network}"), true)).collect();
                for name in base_names.into_iter().chain(qualified).chain([(numbered, false)]) {
                    names.entry(name).or_default().push(value.clone());
                }
            }
        }
    }
    records.extend(names.into_iter().map(|((name, forward_only), values)| DnsRecord {
        project_id: project.project.id.clone(),
        name,
        kind: RecordType::A,
        values,
        policy: DnsPolicy::Shuffle,
        forward_only,
    }));
}

/// Returns the replicas that DNS names resolve to.
pub(crate) fn dns_targets<'a>(all: &[&'a Replica]) -> Vec<&'a Replica> {
    let ready: Vec<&Replica> = all.iter().copied().filter(|it| takes_traffic(it)).collect();
    if !ready.is_empty() {
        return ready;
    }
    let serving: Vec<&Replica> = all.iter().copied().filter(|it| it.phase == Phase::Serving).collect();
    if !serving.is_empty() {
        return serving;
    }
    all.iter().copied().filter(|it| it.phase == Phase::Starting).collect()
}
