//! Names of a project on a host: `web`, `web-1`, aliases, and Docker Compose's `shop-web-1` and `web.shop_default`. They
//! lead to the replicas that work; while none does, to those that are there, so that what starts can be found by name.

use std::collections::BTreeMap;
use std::net::Ipv4Addr;

use host_proto::desired::{DnsPolicy, DnsRecord, DnsValue, RecordType};
use host_proto::id::NetworkId;
use model::hosting::{Address, Phase, ProjectWorld, Replica};

use crate::judge::takes_traffic;

pub(super) fn add(project: &ProjectWorld, running: &[&Replica], records: &mut Vec<DnsRecord>) {
    add_with(project, running, |it| Some((it.ip, it.network_id.clone())), records);
}

/// `answer` gives the address to answer with and the local network that may ask for it, if there is one.
pub(crate) fn add_with(
    project: &ProjectWorld,
    running: &[&Replica],
    answer: impl Fn(&Address) -> Option<(Ipv4Addr, NetworkId)>,
    records: &mut Vec<DnsRecord>,
) {
    let mut names: BTreeMap<(String, bool), Vec<DnsValue>> = BTreeMap::new();
    for service in &project.services {
        let all: Vec<&Replica> = running.iter().copied().filter(|it| it.service_id == service.id).collect();
        for replica in found(&all) {
            let aliases = project.release_of(replica).map_or(&[][..], |it| &it.spec.container.networks);
            for address in &replica.addresses {
                let place = project.networks.iter().find(|it| it.id == address.network_id);
                let Some((place, (ip, network_id))) = place.zip(answer(address)) else { continue };
                let value = DnsValue { ip: ip.into(), network_id, host_id: Some(replica.host_id.clone()) };
                let more = aliases.iter().find(|it| it.network == place.spec.name);
                let more = more.map_or(&[][..], |it| &it.aliases).iter().cloned();
                let numbered = format!("{}-{}", service.name, replica.number);
                let container = format!("{}-{numbered}", project.project.name);
                let network = place.global_name(&project.project);
                let mut own: BTreeMap<String, bool> =
                    more.chain([service.name.clone()]).map(|it| (it, false)).collect();
                own.entry(container).or_insert(true);
                let qualified: Vec<_> = own.keys().map(|it| (format!("{it}.{network}"), true)).collect();
                for name in own.into_iter().chain(qualified).chain([(numbered, false)]) {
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

/// Those that names lead to.
pub(crate) fn found<'a>(all: &[&'a Replica]) -> Vec<&'a Replica> {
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
