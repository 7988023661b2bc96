//! The mesh topology: unique routes for any stored subnets, endpoint order, and names across hosts.

use std::sync::Arc;

use host_proto::encoded::{EncodedState, Shared};
use host_proto::id::NetworkId;
use host_proto::message::WireGuardFacts;
use host_proto::{DesiredState, Frame, ToAgent};
use hosting_model::hosting::{Address, MeshHost, MeshSettings, NetworkPlacement, Segment, Subnet};
use scheduler::address::free_aliasable_ip;
use scheduler::desired::ProjectCache;
use scheduler::mesh::Topology;
use scheduler::{HostInputs, desired_state};

use super::*;

fn subnet(text: &str) -> Subnet {
    text.parse().unwrap()
}

fn member(number: u8, subnets: &[&str]) -> MeshHost {
    let mut host = host(number, None).host;
    Arc::make_mut(&mut host.facts).wg = Some(WireGuardFacts::default());
    Arc::make_mut(&mut host.facts).private_ips = vec![[192, 168, 0, number].into()];
    let segments = subnets.iter().zip(0..).map(|(text, index)| Segment {
        name: format!("net{index}"),
        alias: None,
        network: NetworkPlacement {
            id: NetworkId::generate(index, [number; 10]),
            project_id: ProjectId::generate(1, [1; 10]),
            host_id: host.id.clone(),
            spec: NetworkSpec::default(),
            subnet: subnet(text),
        },
    });
    MeshHost { segments: segments.collect(), host, observed_ip: None, settings: MeshSettings::default() }
}

fn build(hosts: &[MeshHost]) -> (Topology, Vec<(NetworkId, Subnet)>) {
    Topology::build(hosts.to_vec(), subnet("10.208.0.0/12"), subnet("10.208.4.0/24"), Vec::new())
}

fn inputs<'a>(host: &'a Host, projects: &'a [Arc<ProjectSnapshot>]) -> HostInputs<'a, Arc<ProjectSnapshot>> {
    static FILES: BTreeMap<host_proto::id::FileId, scheduler::FileContent> = BTreeMap::new();
    HostInputs { host, epoch: "e", generation: 1, projects, files: &FILES, registries: &[], unknown: 0 }
}

fn decode((state, shared): (DesiredState, Shared)) -> DesiredState {
    match Frame::<ToAgent>::decode(&EncodedState::new(&state, shared, &mut Default::default()).text())
        .unwrap()
        .body
    {
        ToAgent::DesiredState(state) => *state,
        other => panic!("{other:?}"),
    }
}

#[test]
fn peers_have_their_subnets_and_no_endpoint_that_is_the_hosts_own_address() {
    let mut hosts = [member(1, &["10.208.1.0/24"]), member(2, &[]), member(3, &["10.208.3.0/24"])];
    for (host, number) in hosts.iter_mut().zip(1..) {
        host.host.mesh_ip = [10, 98, 0, number].into();
    }
    Arc::make_mut(&mut hosts[2].host.facts).private_ips.push([192, 168, 0, 2].into());
    let state = received(&Arc::new(build(&hosts).0), &hosts[1]);
    let peers: Vec<_> =
        state.peers.iter().map(|it| format!("{} {:?}", it.allowed_ips.join(" "), it.endpoints)).collect();
    let expected =
        ["10.98.0.1/32 10.208.1.0/24 [192.168.0.1:5050]", "10.98.0.3/32 10.208.3.0/24 [192.168.0.3:5050]"];
    assert_eq!(peers, expected);
    let addresses = [0, 2].map(|at| (hosts[at].host.id.clone(), hosts[at].host.mesh_ip));
    assert_eq!(state.mesh.unwrap().addresses, BTreeMap::from(addresses));
}

#[test]
fn routed_subnets_are_unique_and_stable_whatever_hosts_had_before() {
    let choices = [
        "10.208.0.0/24",
        "10.208.1.0/24",
        "10.208.0.0/23",
        "10.208.3.0/24",
        "10.208.4.0/24",
        "172.20.0.0/16",
    ];
    for pick in 0..216 {
        let mut hosts =
            [(1, pick), (2, pick / 6), (3, pick / 36)].map(|(number, at)| member(number, &[choices[at % 6]]));
        let (topology, aliases) = build(&hosts);
        let mut host_subnets = HostSubnets::new(subnet("10.208.0.0/12"));
        host_subnets.fleet = topology.subnets();
        let placements = hosts.each_ref().map(|it| &it.segments[0].network);
        for placement in placements {
            let route = topology.routed_subnet(&placement.id).unwrap();
            let others = placements.iter().filter(|it| it.id != placement.id);
            let mut others = others
                .flat_map(|it| [it.subnet, topology.routed_subnet(&it.id).unwrap()])
                .chain([subnet("10.208.4.0/24"), host_subnets.next().unwrap()]);
            assert_eq!(others.find(|it| it.overlaps(route)), None, "{placements:?}");
        }
        for segment in hosts.iter_mut().flat_map(|it| &mut it.segments) {
            segment.alias = aliases.iter().find(|(id, _)| *id == segment.network.id).map(|(_, it)| *it);
        }
        assert_eq!(build(&hosts).1, []);
        // A route outlives the overlap that it was allocated for.
        let id = &hosts[0].segments[0].network.id;
        assert_eq!(build(&hosts[..2]).0.routed_subnet(id), topology.routed_subnet(id));
    }
}

/// Members with the first mesh addresses.
fn numbered<const N: usize>(subnets: [&[&str]; N]) -> Vec<MeshHost> {
    let mut hosts: Vec<_> = (1..).zip(subnets).map(|(number, subnets)| member(number, subnets)).collect();
    hosts.iter_mut().zip(1..).for_each(|(it, number)| it.host.mesh_ip = [10, 98, 0, number].into());
    hosts
}

fn with_blocks(hosts: &[MeshHost], pool: &str, foreign: &[&str]) -> Arc<Topology> {
    let foreign = foreign.iter().copied().map(subnet).collect();
    Topology::build(hosts.to_vec(), subnet(pool), subnet("10.98.0.0/16"), foreign).0.into()
}

fn received(topology: &Arc<Topology>, host: &MeshHost) -> DesiredState {
    decode(ProjectCache::default().state(&inputs(&host.host, &[]), &[], topology, |_| true))
}

#[test]
fn a_block_is_routed_only_if_nothing_else_is_in_it() {
    let routes = |first: &[&str], second: &[&str], foreign: &[&str]| {
        let hosts = numbered([first, second, &[]]);
        let state = received(&with_blocks(&hosts, "10.208.0.0/12", foreign), &hosts[2]);
        state.peers.iter().map(|it| it.allowed_ips[1..].join(" ")).collect::<Vec<_>>()
    };
    assert_eq!(routes(&[], &[], &[]), ["10.208.0.0/22", "10.208.4.0/22"]);
    assert_eq!(routes(&["10.208.1.0/24", "10.208.5.0/24"], &[], &[]), ["10.208.0.0/22 10.208.4.0/22", ""]);
    assert_eq!(
        routes(&["10.208.0.0/24"], &["10.208.1.0/24"], &[]),
        ["10.208.0.0/24", "10.208.1.0/24 10.208.4.0/22"]
    );
    assert_eq!(routes(&["10.208.0.0/24"], &[], &["10.208.3.0/25", "10.208.4.9/32"]), ["10.208.0.0/24", ""]);
    assert_eq!(routes(&["10.208.0.0/21"], &[], &[]), ["10.208.0.0/21", ""]);
    // Both get an alias, and neither bridge may be behind a route to the other host.
    assert_eq!(routes(&["10.208.3.0/24"], &["10.208.3.0/24"], &[]), ["10.208.4.0/24", "10.208.5.0/24"]);
}

#[test]
fn only_a_new_block_updates_hosts_that_do_not_share_the_network() {
    const POOL: &str = "10.208.0.0/20";
    let mut hosts = numbered([&[], &["10.208.4.0/24"], &[]]);
    let mut steps = Vec::new();
    loop {
        let old = with_blocks(&hosts, POOL, &[]);
        let blocks = old.subnets().blocks_of(&hosts[0].host.id).to_vec();
        let free = HostSubnets { blocks, fleet: old.subnets(), ..HostSubnets::new(subnet(POOL)) }.next();
        let Some(free) = free else { break };
        let mut subnets: Vec<_> = hosts[0].segments.iter().map(|it| it.network.subnet.to_string()).collect();
        subnets.push(free.to_string());
        hosts[0].segments = member(1, &subnets.iter().map(String::as_str).collect::<Vec<_>>()).segments;
        let new = with_blocks(&hosts, POOL, &[]);
        let affected = new.affected_since(&old).hosts;
        assert_eq!(affected, old.affected_since(&new).hosts);
        for host in hosts.iter().filter(|it| !affected.contains(&it.host.id)) {
            assert_eq!(received(&old, host), received(&new, host));
        }
        steps.push((free.base().octets()[2], affected.len()));
    }
    // The first network is shared with the second host. The blocks of other hosts are used last.
    assert_eq!(steps[..9], [(0, 2), (1, 1), (2, 1), (3, 1), (12, 3), (13, 1), (14, 1), (15, 1), (5, 3)]);
    assert_eq!(steps.len(), 15);
}

#[test]
fn endpoints_start_with_the_override_and_skip_a_shared_nat() {
    let mut hosts = [1, 2, 3].map(|number| member(number, &[]));
    for (host, nat) in hosts.iter_mut().zip([1, 1, 2]) {
        host.observed_ip = Some([203, 0, 113, nat].into());
    }
    hosts[2].settings = MeshSettings { endpoint: "203.0.113.2:7".parse().ok(), mtu: Some(1300) };
    let state = received(&Arc::new(build(&hosts).0), &hosts[0]);
    let endpoints: Vec<_> = state.peers.iter().map(|it| format!("{:?}", it.endpoints)).collect();
    assert_eq!(endpoints, ["[192.168.0.2:5050]", "[203.0.113.2:7, 203.0.113.2:5050, 192.168.0.3:5050]"]);
    assert_eq!(state.mesh.unwrap().mtu, 1300);
}

/// A project with a replica on each of four hosts. The last has no mesh.
fn spread_project() -> ([MeshHost; 4], Arc<ProjectSnapshot>) {
    let mut hosts = [1, 2, 3, 4].map(|number| member(number, &["10.208.0.0/24"]));
    Arc::make_mut(&mut hosts[3].host.facts).wg = None;
    let mut fleet = Fleet::new(None, 4, (1..=4).map(|number| host(number, None)).collect());
    let release = fleet.release().id.clone();
    for (index, number) in (1..=4).enumerate() {
        let placement = hosts[index].segments[0].network.clone();
        fleet.add_serving_replica(number, &release, index);
        fleet.snapshot.replicas[index].addresses =
            vec![Address { network_id: placement.id.clone(), ip: [10, 208, 0, 2].into() }];
        fleet.snapshot.networks.push(placement);
    }
    (hosts, Arc::new(fleet.snapshot))
}

#[test]
fn a_cached_state_follows_each_of_its_inputs() {
    let (hosts, shop) = spread_project();
    let (mut cache, mut last) = (ProjectCache::default(), DesiredState::empty("e", 1));
    let mut check = |host: &Host,
                     projects: &[Arc<ProjectSnapshot>],
                     topology: &Arc<Topology>,
                     is_up: bool| {
        let build =
            |cache: &mut ProjectCache| decode(cache.state(&inputs(host, projects), &[], topology, |_| is_up));
        let fresh = build(&mut ProjectCache::default());
        assert_eq!(build(&mut cache), fresh);
        assert_eq!(build(&mut cache), fresh);
        assert_eq!(fresh.replicas, desired_state(&inputs(host, projects)).replicas);
        assert_ne!((&fresh.replicas, &fresh.dns), (&last.replicas, &last.dns), "the step changes nothing");
        last = fresh;
    };
    let [all, two] = [4, 2].map(|count| Arc::new(build(&hosts[..count]).0));
    let (host, mut projects) = (&hosts[0].host, vec![shop]);
    check(host, &projects, &all, false);
    check(host, &projects, &all, true);
    check(host, &projects, &two, true);
    check(&hosts[1].host, &projects, &two, true);
    let mut guest = ProjectSnapshot::clone(&projects[0]);
    (guest.project.id, guest.project.name) = (ProjectId::generate(0, [0; 10]), "guest".to_owned());
    for release in guest.releases.values_mut() {
        release.spec.container.engine.host_config.insert("PidMode".to_owned(), "container:shop/web".into());
    }
    projects.insert(0, Arc::new(guest));
    check(host, &projects, &two, true);
    Arc::make_mut(&mut projects[1]).replicas[0].id = ReplicaId::generate(2, [9; 10]);
    check(host, &projects, &two, true);
    check(host, &projects[1..], &two, true);
}

#[test]
fn names_leave_out_unreachable_hosts_and_old_agents() {
    let (hosts, project) = spread_project();
    let (projects, topology) = ([project], Arc::new(build(&hosts).0));
    let answers = |host: &Host| {
        let is_reachable = |id: &HostId| *id != hosts[2].host.id;
        let state =
            decode(ProjectCache::default().state(&inputs(host, &projects), &[], &topology, is_reachable));
        let web = state.dns.records.iter().find(|it| it.name == "web").unwrap();
        assert!(web.values.iter().all(|it| it.network_id == state.networks[0].id));
        (state.peers.len(), web.values.iter().map(|it| it.ip.to_string()).collect::<Vec<_>>().join(" "))
    };
    assert_eq!(answers(&hosts[0].host), (2, "10.208.0.2 10.208.2.2".to_owned()));
    assert_eq!(answers(&hosts[3].host), (0, "10.208.0.2".to_owned()));
}

#[test]
fn addresses_in_a_large_subnet_differ_in_their_last_byte() {
    let used = [[172, 20, 0, 2], [172, 20, 9, 3]].map(Ipv4Addr::from).into();
    let next = free_aliasable_ip(subnet("172.20.0.0/16"), &used, Some([172, 20, 1, 1].into()));
    assert_eq!(next, Some([172, 20, 1, 4].into()));
}
