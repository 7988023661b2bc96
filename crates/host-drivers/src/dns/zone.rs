//! Who may see which name. Built anew from each configuration, then only read.

use std::cmp::Reverse;
use std::collections::{HashMap, HashSet};
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr};

use host_proto::desired::{Dns, DnsRecord, DnsValue, RecordType, ServiceAddress};
use host_proto::id::{NetworkId, ProjectId};
use reconcile::firewall::Subnet;

use crate::netd::{Config, Network};

/// Longest that an answer may be kept, in seconds, whatever a configuration says (R59).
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
    projects: HashMap<ProjectId, Project>,
    /// The stable address of each replica address.
    stable: HashMap<IpAddr, ServiceAddress>,
}

#[derive(Debug, Default)]
struct Project {
    records: HashMap<String, Vec<DnsValue>>,
    /// Names that are no record but stand above one: they exist without data.
    above: HashSet<String>,
    /// Which name an address goes by, and how many addresses that name has.
    names: HashMap<IpAddr, (usize, String)>,
}

/// What there is for a question.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) enum Found {
    /// Addresses, in the order of the configuration.
    Addresses(Vec<IpAddr>),
    /// The name of an address, without the final dot.
    Pointer(String),
    /// The name exists and has no such record: an empty answer, never "no such name" (R59).
    NoData,
    /// There is no such name, and nobody else is to be asked (R59).
    NoName,
    /// A name of the world.
    Elsewhere,
}

/// What of a name is asked for.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Wanted {
    V4,
    V6,
    /// Whatever addresses there are.
    Any,
    Pointer,
    /// A kind that names of ours never have.
    Other,
    /// One that is asked about zones at the root: a single label is then a domain of the world.
    Zone,
}

impl Zone {
    /// The names of a configuration.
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
            own_resolvers: config.own_resolvers.iter().copied().collect(),
            projects,
            stable: addresses
                .flat_map(|it| it.replicas.iter().map(|ip| ((*ip).into(), it.clone())))
                .collect(),
        }
    }

    /// How long an answer may be kept, in seconds.
    pub(super) fn ttl_s(&self) -> u32 {
        self.ttl_s
    }

    /// The zone that all names of ours are in.
    pub(super) fn domain(&self) -> &str {
        &self.domain
    }

    /// What there is for a name in lower case without its final dot; none when the query is refused.
    pub(super) fn find(&self, asker: IpAddr, name: &str, wanted: Wanted) -> Option<Found> {
        let IpAddr::V4(v4) = asker else { return None };
        let home = self.networks.iter().find(|network| network.names && network.subnet.contains(v4))?;
        let seen = Sight { zone: self, home, asker };
        let found = match wanted {
            Wanted::Pointer => seen.pointer(name),
            _ => seen.forward(name, wanted),
        };
        (found != Found::Elsewhere || !self.own_resolvers.contains(&v4)).then_some(found)
    }
}

impl Project {
    fn add(&mut self, record: &DnsRecord) {
        if record.kind == RecordType::Unknown {
            return;
        }
        let name = record.name.trim_matches('.').to_ascii_lowercase();
        let mut rest = name.as_str();
        while let Some((_, above)) = rest.split_once('.') {
            self.above.insert(above.to_owned());
            rest = above;
        }
        let fits = |value: &&DnsValue| value.ip.is_ipv4() == (record.kind == RecordType::A);
        let values: Vec<_> = record.values.iter().filter(fits).cloned().collect();
        for value in values.iter().filter(|_| !record.forward_only) {
            // The name that says most: `web-1` has one address, `web` may have many.
            let rank = |(addresses, name): &(usize, String)| (*addresses, Reverse(name.len()));
            let this = (values.len(), name.clone());
            if self.names.get(&value.ip).is_none_or(|other| rank(&this) < rank(other)) {
                self.names.insert(value.ip, this);
            }
        }
        self.records.entry(name).or_default().extend(values);
    }
}

/// The zone as one asker sees it.
struct Sight<'a> {
    zone: &'a Zone,
    home: &'a Network,
    asker: IpAddr,
}

impl Sight<'_> {
    fn forward(&self, name: &str, wanted: Wanted) -> Found {
        let domain = self.zone.domain.as_str();
        if name == domain {
            return Found::NoData;
        }
        // Any name on a network of the asker, also of another project that shares the network.
        let found = self.lookup(self.zone.projects.iter(), name, wanted);
        if found != Found::NoName {
            return found;
        }
        if let Some(inner) = name.strip_suffix(domain).and_then(|inner| inner.strip_suffix('.')) {
            let (local, project) = inner.rsplit_once('.').unwrap_or(("", inner));
            // The rest of the domain is not ours: clouds and companies use `.internal` too.
            let owner =
                self.zone.networks.iter().find(|network| network.project.eq_ignore_ascii_case(project));
            return owner.map_or(Found::Elsewhere, |owner| self.qualified(&owner.project_id, local, wanted));
        }
        // A bare word is a name of ours or none: the container tries it again with the host's search domains.
        if name.is_empty() || name.contains('.') || wanted == Wanted::Zone {
            Found::Elsewhere
        } else {
            Found::NoName
        }
    }

    /// A name below a project's domain.
    fn qualified(&self, id: &ProjectId, name: &str, wanted: Wanted) -> Found {
        let project = self.zone.projects.get_key_value(id);
        let is_parent = name.is_empty() || project.is_some_and(|(_, project)| project.above.contains(name));
        match self.lookup(project.into_iter(), name, wanted) {
            Found::NoName if is_parent && *id == self.home.project_id => Found::NoData,
            found => found,
        }
    }

    /// The addresses that these projects have for a name on the asker's networks.
    fn lookup<'p>(
        &self,
        projects: impl Iterator<Item = (&'p ProjectId, &'p Project)>,
        name: &str,
        wanted: Wanted,
    ) -> Found {
        let (mut seen, mut is_idle) = (Vec::new(), false);
        for (id, values) in projects.filter_map(|(id, project)| Some((id, project.records.get(name)?))) {
            is_idle |= values.is_empty() && *id == self.home.project_id;
            seen.extend(values.iter().filter(|value| self.sees(&value.network_id)));
        }
        if seen.is_empty() && !is_idle {
            return Found::NoName;
        }
        let mut given = HashSet::new();
        let addresses: Vec<_> = seen
            .iter()
            .map(|value| self.stable(value.ip))
            .filter(|ip| given.insert(*ip))
            .filter(|ip| match wanted {
                Wanted::V4 => ip.is_ipv4(),
                Wanted::V6 => ip.is_ipv6(),
                Wanted::Any => true,
                Wanted::Pointer | Wanted::Other | Wanted::Zone => false,
            })
            .collect();
        if addresses.is_empty() { Found::NoData } else { Found::Addresses(addresses) }
    }

    /// The address under which the asker knows a replica. Members of a cluster compare what they resolve with each
    /// other's own addresses, so nothing is translated within a service or between stateful services.
    fn stable(&self, replica: IpAddr) -> IpAddr {
        let Some(target) = self.zone.stable.get(&replica) else { return replica };
        let asker = self.zone.stable.get(&self.asker);
        let is_direct = asker.is_some_and(|it| it.service_id == target.service_id)
            || (target.stateful && asker.is_none_or(|it| it.stateful));
        if is_direct { replica } else { target.ip.into() }
    }

    fn pointer(&self, name: &str) -> Found {
        let Some(ip) = address_of(name) else { return self.forward(name, Wanted::Other) };
        let project = self.zone.projects.get(&self.home.project_id);
        let behind = self.zone.stable.iter().filter(|(_, it)| it.ip == ip).map(|(replica, _)| *replica);
        let ip =
            behind.filter(|it| project.is_some_and(|all| all.names.contains_key(it))).min().unwrap_or(ip);
        let named = project.and_then(|project| {
            let (_, name) = project.names.get(&ip)?;
            let values = project.records.get(name)?;
            values.iter().any(|value| value.ip == ip && self.sees(&value.network_id)).then_some(name)
        });
        match (named, ip) {
            (Some(name), _) => {
                let project = self.home.project.to_ascii_lowercase();
                Found::Pointer(format!("{name}.{project}.{}", self.zone.domain))
            }
            (None, IpAddr::V4(v4)) if self.ours(v4) => Found::NoName,
            (None, _) => Found::Elsewhere,
        }
    }

    fn ours(&self, ip: Ipv4Addr) -> bool {
        self.zone.range.contains(ip) || self.zone.networks.iter().any(|network| network.subnet.contains(ip))
    }

    fn sees(&self, network: &NetworkId) -> bool {
        *network == self.home.id
            || self.zone.members.get(&self.asker).is_some_and(|networks| networks.contains(network))
    }
}

/// The address that a name below `in-addr.arpa` or `ip6.arpa` stands for.
fn address_of(name: &str) -> Option<IpAddr> {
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
