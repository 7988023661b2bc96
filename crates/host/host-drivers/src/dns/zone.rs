//! The DNS zone and its per-client visibility. It is rebuilt from each configuration.

use std::cmp::Reverse;
use std::collections::{BTreeSet, HashMap, HashSet};
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use host_proto::desired::{Dns, DnsRecord, DnsValue, RecordType, ServiceAddress};
use host_proto::id::{NetworkId, ProjectId};
use reconcile::firewall::Subnet;

use crate::netd::{Config, Network};

/// Upper bound for the configured TTL, in seconds (R59).
const MAX_TTL: u32 = 5;

/// All names of a host, by project.
#[derive(Debug)]
pub struct Zone {
    domain: String,
    ttl_s: u32,
    range: Subnet,
    networks: Vec<Network>,
    members: HashMap<IpAddr, Vec<NetworkId>>,
    own_resolvers: HashSet<Ipv4Addr>,
    /// The project of each client. Its own services win over those of the same name on a shared network.
    owners: HashMap<IpAddr, ProjectId>,
    projects: HashMap<ProjectId, Project>,
    /// The stable address of each replica address.
    stable: HashMap<IpAddr, ServiceAddress>,
    /// Whether each replica address has been in an answer.
    resolved: HashMap<IpAddr, Arc<AtomicBool>>,
}

#[derive(Debug, Default)]
struct Project {
    records: HashMap<String, Vec<DnsValue>>,
    /// Empty non-terminals: names that exist only as a parent of a record.
    parents: HashSet<String>,
    /// The PTR name of each address, with the number of addresses that the name has.
    names: HashMap<IpAddr, (usize, String)>,
}

/// The result of a lookup.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) enum Lookup {
    /// Addresses, in the order of the configuration.
    Addresses(Vec<IpAddr>),
    /// The name of an address, without the final dot.
    Pointer(String),
    /// The name exists without a record of this type: NODATA, never NXDOMAIN (R59).
    NoData,
    /// NXDOMAIN. The query must not be forwarded (R59).
    NxDomain,
    /// An external name, to be forwarded.
    External,
}

/// The class of record types that a query asks for.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum QueryKind {
    V4,
    V6,
    /// Addresses of either family.
    Any,
    Pointer,
    /// A type that internal names never have.
    Other,
    /// A zone-level type such as NS or SOA, for which a single label is a top-level domain.
    Zone,
}

impl Zone {
    /// Builds the zone from a configuration.
    pub fn new(config: &Config) -> Self {
        let mut projects: HashMap<ProjectId, Project> = HashMap::new();
        for record in &config.dns.records {
            projects.entry(record.project_id.clone()).or_default().add(record);
        }
        let domain = config.dns.domain.trim_matches('.').to_ascii_lowercase();
        let addresses = config.dns.service_addresses.iter();
        let members = config.members.iter().map(|(ip, networks)| (IpAddr::V4(*ip), networks.clone()));
        Self {
            domain: if domain.is_empty() { Dns::default().domain } else { domain },
            ttl_s: config.dns.ttl_s.clamp(1, MAX_TTL),
            range: config.range,
            networks: config.networks.clone(),
            members: members.collect(),
            resolved: config.members.keys().map(|ip| (IpAddr::V4(*ip), Arc::default())).collect(),
            own_resolvers: config.own_resolvers.iter().copied().collect(),
            owners: config.owners.iter().map(|(ip, project)| (IpAddr::V4(*ip), project.clone())).collect(),
            projects,
            stable: addresses
                .flat_map(|it| it.replicas.iter().map(|ip| ((*ip).into(), it.clone())))
                .collect(),
        }
    }

    /// Takes over what an earlier zone has answered, or is answering now, about the replicas that remain.
    pub(super) fn succeed(&mut self, earlier: &Self) {
        for (ip, is_resolved) in &mut self.resolved {
            if let Some(known) = earlier.resolved.get(ip) {
                *is_resolved = Arc::clone(known);
            }
        }
    }

    /// The replica addresses that have been in an answer.
    pub(super) fn resolved(&self) -> BTreeSet<IpAddr> {
        self.resolved.iter().filter(|(_, it)| it.load(Ordering::SeqCst)).map(|(ip, _)| *ip).collect()
    }

    /// Returns the TTL in seconds.
    pub(super) fn ttl_s(&self) -> u32 {
        self.ttl_s
    }

    /// Returns the parent domain of all internal names.
    pub(super) fn domain(&self) -> &str {
        &self.domain
    }

    /// Looks up a lower-case name without its final dot. Returns `None` if the query is refused.
    pub(super) fn find(&self, client: IpAddr, name: &str, kind: QueryKind) -> Option<Lookup> {
        let IpAddr::V4(v4) = client else { return None };
        let client_network =
            self.networks.iter().find(|network| network.names && network.subnet.contains(v4))?;
        let view = ClientView { zone: self, network: client_network, client };
        let found = match kind {
            QueryKind::Pointer => view.pointer(name),
            _ => view.forward(name, kind),
        };
        if let Lookup::Addresses(addresses) = &found {
            for is_resolved in addresses.iter().filter_map(|ip| self.resolved.get(ip)) {
                is_resolved.store(true, Ordering::SeqCst);
            }
        }
        (found != Lookup::External || !self.own_resolvers.contains(&v4)).then_some(found)
    }
}

impl Project {
    fn add(&mut self, record: &DnsRecord) {
        if record.kind == RecordType::Unknown {
            return;
        }
        let name = record.name.trim_matches('.').to_ascii_lowercase();
        let mut rest = name.as_str();
        while let Some((_, parent)) = rest.split_once('.') {
            self.parents.insert(parent.to_owned());
            rest = parent;
        }
        let matches_family = |value: &&DnsValue| value.ip.is_ipv4() == (record.kind == RecordType::A);
        let values: Vec<_> = record.values.iter().filter(matches_family).cloned().collect();
        for value in values.iter().filter(|_| !record.forward_only) {
            // Prefer the most specific name: `web-1` has one address, `web` may have many.
            let rank = |(addresses, name): &(usize, String)| (*addresses, Reverse(name.len()));
            let candidate = (values.len(), name.clone());
            if self.names.get(&value.ip).is_none_or(|other| rank(&candidate) < rank(other)) {
                self.names.insert(value.ip, candidate);
            }
        }
        self.records.entry(name).or_default().extend(values);
    }
}

/// The zone as one client sees it.
struct ClientView<'a> {
    zone: &'a Zone,
    network: &'a Network,
    client: IpAddr,
}

impl ClientView<'_> {
    fn forward(&self, name: &str, kind: QueryKind) -> Lookup {
        let domain = self.zone.domain.as_str();
        if name == domain {
            return Lookup::NoData;
        }
        let own = self.zone.projects.iter().filter(|(id, _)| Some(*id) == self.zone.owners.get(&self.client));
        if let found @ Lookup::Addresses(_) = self.lookup(own, name, kind) {
            return found;
        }
        // Any name on one of the client's networks, including those of another project that shares the network.
        let found = self.lookup(self.zone.projects.iter(), name, kind);
        if found != Lookup::NxDomain {
            return found;
        }
        if let Some(inner) = name.strip_suffix(domain).and_then(|inner| inner.strip_suffix('.')) {
            let (local, project) = inner.rsplit_once('.').unwrap_or(("", inner));
            // Forward the rest of the domain, because clouds and companies use `.internal` too.
            let owner =
                self.zone.networks.iter().find(|network| network.project.eq_ignore_ascii_case(project));
            return owner.map_or(Lookup::External, |owner| self.qualified(&owner.project_id, local, kind));
        }
        // A single label is either internal or NXDOMAIN; the container then retries with the host's search domains.
        if name.is_empty() || name.contains('.') || kind == QueryKind::Zone {
            Lookup::External
        } else {
            Lookup::NxDomain
        }
    }

    /// A name below a project's domain.
    fn qualified(&self, id: &ProjectId, name: &str, kind: QueryKind) -> Lookup {
        let project = self.zone.projects.get_key_value(id);
        let is_parent = name.is_empty() || project.is_some_and(|(_, project)| project.parents.contains(name));
        match self.lookup(project.into_iter(), name, kind) {
            Lookup::NxDomain if is_parent && *id == self.network.project_id => Lookup::NoData,
            found => found,
        }
    }

    /// Returns the addresses that these projects have for a name on the client's networks.
    fn lookup<'p>(
        &self,
        projects: impl Iterator<Item = (&'p ProjectId, &'p Project)>,
        name: &str,
        kind: QueryKind,
    ) -> Lookup {
        let (mut visible, mut has_empty_record) = (Vec::new(), false);
        for (id, values) in projects.filter_map(|(id, project)| Some((id, project.records.get(name)?))) {
            has_empty_record |= values.is_empty() && *id == self.network.project_id;
            visible.extend(values.iter().filter(|value| self.is_attached_to(&value.network_id)));
        }
        if visible.is_empty() && !has_empty_record {
            return Lookup::NxDomain;
        }
        let mut unique = HashSet::new();
        let addresses: Vec<_> = visible
            .iter()
            .map(|value| self.stable(value.ip))
            .filter(|ip| unique.insert(*ip))
            .filter(|ip| match kind {
                QueryKind::V4 => ip.is_ipv4(),
                QueryKind::V6 => ip.is_ipv6(),
                QueryKind::Any => true,
                QueryKind::Pointer | QueryKind::Other | QueryKind::Zone => false,
            })
            .collect();
        if addresses.is_empty() { Lookup::NoData } else { Lookup::Addresses(addresses) }
    }

    /// Returns the address by which the client knows a replica. Cluster members compare resolved addresses with each
    /// other's own, so nothing is translated within a service or between stateful services.
    fn stable(&self, replica: IpAddr) -> IpAddr {
        let Some(target) = self.zone.stable.get(&replica) else { return replica };
        let client = self.zone.stable.get(&self.client);
        let is_direct = client.is_some_and(|it| it.service_id == target.service_id)
            || (target.stateful && client.is_none_or(|it| it.stateful));
        if is_direct { replica } else { target.ip.into() }
    }

    fn pointer(&self, name: &str) -> Lookup {
        let Some(ip) = parse_reverse_name(name) else { return self.forward(name, QueryKind::Other) };
        let project = self.zone.projects.get(&self.network.project_id);
        let replicas = self.zone.stable.iter().filter(|(_, it)| it.ip == ip).map(|(replica, _)| *replica);
        let ip =
            replicas.filter(|it| project.is_some_and(|all| all.names.contains_key(it))).min().unwrap_or(ip);
        let named = project.and_then(|project| {
            let (_, name) = project.names.get(&ip)?;
            let values = project.records.get(name)?;
            values
                .iter()
                .any(|value| value.ip == ip && self.is_attached_to(&value.network_id))
                .then_some(name)
        });
        match (named, ip) {
            (Some(name), _) => {
                let project = self.network.project.to_ascii_lowercase();
                Lookup::Pointer(format!("{name}.{project}.{}", self.zone.domain))
            }
            (None, IpAddr::V4(v4)) if self.is_managed(v4) => Lookup::NxDomain,
            (None, _) => Lookup::External,
        }
    }

    fn is_managed(&self, ip: Ipv4Addr) -> bool {
        self.zone.range.contains(ip) || self.zone.networks.iter().any(|network| network.subnet.contains(ip))
    }

    fn is_attached_to(&self, network: &NetworkId) -> bool {
        *network == self.network.id
            || self.zone.members.get(&self.client).is_some_and(|networks| networks.contains(network))
    }
}

/// Parses the address in a name below `in-addr.arpa` or `ip6.arpa`.
fn parse_reverse_name(name: &str) -> Option<IpAddr> {
    if let Some(digits) = name.strip_suffix(".in-addr.arpa") {
        let mut parts: Vec<&str> = digits.split('.').collect();
        parts.reverse();
        return parts.join(".").parse::<Ipv4Addr>().ok().map(IpAddr::V4);
    }
    let digits = name.strip_suffix(".ip6.arpa")?;
    let nibbles: Vec<_> = digits.split('.').rev().collect();
    if nibbles.len() != 32 || nibbles.iter().any(|nibble| nibble.len() != 1) {
        return None;
    }
    u128::from_str_radix(&nibbles.concat(), 16).ok().map(|bits| IpAddr::V6(Ipv6Addr::from_bits(bits)))
}
