//! Placement tests: spreading over hosts or label values, leftover volumes, platforms and subnet capacity.

#![allow(clippy::unwrap_used, clippy::expect_used, reason = "a test that cannot go on has failed")]

mod controller;
mod jobs;
mod mesh;
mod restore;
mod storage;

use std::collections::{BTreeMap, BTreeSet};
use std::net::Ipv4Addr;

use host_proto::id::{HostId, ProjectId, ReleaseId, ReplicaId, ServiceId, VolumeId};
use host_proto::message::{DockerFacts, Facts, OrphanedVolume};
use hosting_model::hosting::{Host, HostMode, Phase, Project, ProjectSnapshot, Release, Replica, Service};
use hosting_model::service::{
    ContainerSpec, DEFAULT_NETWORK, FORMAT, Mount, MountSource, NetworkSpec, Order, Placement, Scale,
    ServiceSpec, SharedResources, Spread, Update, VolumeSpec,
};
use model::RunningTime;
use proptest::prelude::*;
use scheduler::leftover::{Leftover, find_leftover};
use scheduler::{Change, Decision, HostSubnets, HostView, Input, Observed, Presence, place};

use crate::controller::next_changes;

fn host(number: u8, zone: Option<&str>) -> HostView {
    let facts = Facts { docker: Some(DockerFacts::default()), ..Facts::default() };
    let host = Host {
        id: HostId::generate(1, [number; 10]),
        name: format!("h{number}"),
        machine_id: String::new(),
        instance_id: String::new(),
        wg_public_key: String::new(),
        mesh_ip: Ipv4Addr::LOCALHOST,
        labels: zone.map(|zone| ("zone".to_owned(), zone.to_owned())).into_iter().collect(),
        facts: facts.into(),
        agent_version: String::new(),
        mode: HostMode::Normal,
        allowed_paths: Vec::new(),
        adopting: false,
        generation: 0,
        epoch: None,
        maintenance_since: None,
        joined_at: RunningTime(0),
        last_seen: None,
        version: 1,
    };
    HostView {
        host,
        presence: Presence::Online,
        engine_down: false,
        retires: false,
        failed_over: false,
        mesh_failed: false,
        memory: None,
        replicas: 0,
        ports: BTreeMap::new(),
        foreign_ports: BTreeSet::new(),
        subnets: HostSubnets::new("10.208.0.0/12".parse().unwrap()),
        unknown: 0,
        leftover_volumes: None,
        inventory: None,
        items: Vec::new(),
        routes: scheduler::Routes::new(),
        isolated: scheduler::IsolatedNetworks::new(),
        drained: scheduler::Drained::new(),
        idle: BTreeSet::new(),
    }
}

/// A project with one service and one release.
struct Fleet {
    snapshot: ProjectSnapshot,
    hosts: Vec<HostView>,
}

impl Fleet {
    fn new(spread: Option<Spread>, count: u32, hosts: Vec<HostView>) -> Self {
        let project_id = ProjectId::generate(1, [1; 10]);
        let service_id = ServiceId::generate(1, [1; 10]);
        let project = Project {
            classification: Default::default(),
            id: project_id.clone(),
            name: "shop".to_owned(),
            networks: Vec::new(),
            volumes: Vec::new(),
            created_at: RunningTime(0),
            version: 1,
        };
        let release = release(&service_id, 1, spread, count);
        let service = Service {
            id: service_id,
            project_id,
            name: "web".to_owned(),
            current: Some(release.id.clone()),
            created_at: RunningTime(0),
        };
        let snapshot = ProjectSnapshot {
            project,
            services: vec![service],
            releases: [(release.id.clone(), release)].into(),
            replicas: Vec::new(),
            jobs: Vec::new(),
            networks: Vec::new(),
            volumes: Vec::new(),
            deployment: None,
            adoption: None,
        };
        Self { snapshot, hosts }
    }

    fn release(&self) -> &Release {
        &self.snapshot.releases[self.snapshot.services[0].current.as_ref().unwrap()]
    }

    /// Adds a serving replica of a release.
    fn add_serving_replica(&mut self, number: u32, release: &ReleaseId, host: usize) {
        let last = u8::try_from(self.snapshot.replicas.len()).unwrap();
        self.snapshot.replicas.push(Replica {
            id: ReplicaId::generate(1, [last; 10]),
            service_id: self.snapshot.services[0].id.clone(),
            release_id: release.clone(),
            host_id: self.hosts[host].host.id.clone(),
            number,
            phase: Phase::Serving,
            phase_since: RunningTime(0),
            addresses: Vec::new(),
            created_at: RunningTime(0),
            report: None,
            reported_since: None,
            history: Default::default(),
        });
    }

    /// Returns the names of the hosts on which one step adds replicas.
    fn added(&self) -> Vec<String> {
        let name = |id: &HostId| self.hosts.iter().find(|it| it.host.id == *id).unwrap().host.name.clone();
        let adds = next_changes(&self.snapshot, &self.hosts, RunningTime(1_000)).into_iter();
        adds.filter_map(|it| match it {
            Change::Add { host_id, .. } => Some(name(&host_id)),
            _ => None,
        })
        .collect()
    }

    /// Returns the host for the next replica, given the hosts of replicas that were just placed.
    fn next(&self, pending: &[HostId]) -> Option<HostId> {
        place(&self.snapshot, &self.snapshot.services[0], self.release(), &self.hosts, pending).host
    }
}

fn release(service: &ServiceId, number: u8, spread: Option<Spread>, count: u32) -> Release {
    let image = format!("web:{number}").parse().unwrap();
    let spec = ServiceSpec {
        format: FORMAT,
        container: ContainerSpec::new(image),
        scale: Scale::Replicas { count },
        placement: Placement { spread, ..Placement::default() },
        update: Update::new(Order::StartFirst),
        ports: Vec::new(),
        depends_on: Vec::new(),
        shared: SharedResources {
            networks: vec![NetworkSpec {
                name: DEFAULT_NETWORK.to_owned(),
                internal: false,
                ..NetworkSpec::default()
            }],
            volumes: Vec::new(),
        },
        host_access: false,
        image_pins: Default::default(),
        jobs: Default::default(),
        canary: None,
        image_updates: Default::default(),
        preview_password: None,
        inherited_hashes: Default::default(),
        backup: None,
        rehearse: Default::default(),
        domains: Vec::new(),
        one_shot: false,
    };
    Release {
        id: ReleaseId::generate(1, [number; 10]),
        service_id: service.clone(),
        number: u32::from(number),
        container_hash: scheduler::hash::container_hash(&spec.container, &BTreeMap::new()).unwrap(),
        spec,
        files: BTreeMap::new(),
        author: String::new(),
        message: String::new(),
        created_at: RunningTime(0),
    }
}

fn zones() -> Option<Spread> {
    Some(Spread::Label("zone".to_owned()))
}

#[test]
fn spreads_replicas_added_in_one_step_and_colocates_by_default() {
    let hosts = || vec![host(1, Some("a")), host(2, Some("a")), host(3, Some("b")), host(4, None)];
    let added = |spread, count| Fleet::new(spread, count, hosts()).added();
    assert_eq!(added(zones(), 4), ["h1", "h3", "h1", "h3"]);
    assert_eq!(added(Some(Spread::Hosts), 5), ["h1", "h2", "h3", "h4", "h1"]);
    assert_eq!(added(None, 3), ["h1", "h1", "h1"]);
}

#[test]
fn the_first_host_to_reconnect_does_not_get_the_replicas_of_the_others() {
    let hosts = || vec![host(1, None), HostView { presence: Presence::Awaited, ..host(2, None) }];
    let mut spread = Fleet::new(Some(Spread::Hosts), 2, hosts());
    assert_eq!(spread.added(), ["h1"]);
    spread.hosts[1].presence = Presence::Offline;
    assert_eq!(spread.added(), ["h1", "h1"]);

    let mut together = Fleet::new(None, 2, hosts());
    assert_eq!(together.added(), ["h1", "h1"], "a new service waits for no host");
    together.add_serving_replica(1, &together.release().id.clone(), 1);
    assert_eq!(together.next(&[]), None);
    together.hosts[1].host.mode = HostMode::Cordoned;
    assert_eq!(together.next(&[]), Some(together.hosts[0].host.id.clone()));
}

#[test]
fn unlabelled_host_is_the_last_resort() {
    let mut fleet = Fleet::new(zones(), 2, vec![host(1, None), host(2, Some("a"))]);
    assert_eq!(fleet.added(), ["h2", "h2"]);
    fleet.hosts[1].host.mode = HostMode::Cordoned;
    assert_eq!(fleet.added(), ["h1", "h1"]);
}

#[test]
fn scale_up_prefers_least_used_value_even_on_new_hosts() {
    let mut fleet = Fleet::new(zones(), 4, vec![host(1, Some("a")), host(2, Some("b"))]);
    let release = fleet.release().id.clone();
    fleet.add_serving_replica(1, &release, 0);
    fleet.add_serving_replica(2, &release, 0);
    assert_eq!(fleet.added(), ["h2", "h2"]);
    let placement =
        place(&fleet.snapshot, &fleet.snapshot.services[0], fleet.release(), &fleet.hosts[..1], &[]);
    assert!(!placement.fits_current_hosts, "hosts that the project is not on could be chosen");
}

#[test]
fn update_counts_only_new_replicas_and_stays_balanced() {
    let hosts = vec![host(1, Some("a")), host(2, Some("b")), host(3, Some("c"))];
    let mut fleet = Fleet::new(zones(), 3, hosts);
    let old = fleet.release().id.clone();
    let new = release(&fleet.snapshot.services[0].id, 2, zones(), 3);
    let id = new.id.clone();
    fleet.snapshot.releases.insert(id.clone(), new);
    fleet.snapshot.services[0].current = Some(id.clone());
    (0..3).for_each(|at| fleet.add_serving_replica(u32::try_from(at).unwrap() + 1, &old, at));
    let mut placed_on = Vec::new();
    for number in 1..=3 {
        let host = fleet.added();
        assert_eq!(host.len(), 1, "one at a time");
        let at = fleet.hosts.iter().position(|it| it.host.name == host[0]).unwrap();
        fleet.snapshot.replicas.retain(|it| it.number != number);
        fleet.add_serving_replica(number, &id, at);
        placed_on.extend(host);
    }
    assert_eq!(placed_on, ["h1", "h2", "h3"]);
}

/// A project whose service has a volume.
fn with_volume(hosts: Vec<HostView>) -> Fleet {
    let mut fleet = Fleet::new(None, 1, hosts);
    let id = fleet.release().id.clone();
    let spec = &mut fleet.snapshot.releases.get_mut(&id).unwrap().spec;
    let source = MountSource::Volume { volume: "data".to_owned(), no_copy: false };
    spec.container.mounts = vec![Mount {
        target: "/data".to_owned(),
        source,
        read_only: false,
        propagation: None,
        subpath: None,
    }];
    spec.shared.volumes = vec![VolumeSpec::named("data")];
    fleet
}

/// Makes a host report leftover copies of the project's `data` volume.
fn with_leftovers(mut view: HostView, seeds: &[u8]) -> HostView {
    let leftovers = seeds.iter().map(|seed| {
        let volume_id = VolumeId::generate(1, [*seed; 10]);
        let text = volume_id.as_str().to_ascii_lowercase();
        let name = format!("muster-shop-data-{}", &text[text.len() - 6..]);
        OrphanedVolume { volume_id, name, host_id: None }
    });
    view.leftover_volumes = Some(leftovers.collect());
    view
}

fn adopting(mut view: HostView) -> HostView {
    view.host.adopting = true;
    view
}

impl Fleet {
    fn placement(&self) -> scheduler::PlacementResult {
        place(&self.snapshot, &self.snapshot.services[0], self.release(), &self.hosts, &[])
    }
}

#[test]
fn r26_service_is_placed_with_its_leftover_volume() {
    let (empty, existing) = (with_leftovers(host(1, None), &[]), with_leftovers(host(2, None), &[7]));
    let mut fleet = with_volume(vec![empty, existing.clone()]);
    let placement = fleet.placement();
    assert_eq!(placement.host, Some(existing.host.id.clone()));
    assert!(!placement.fits_current_hosts, "any host could have had it");
    let message = placement.refusals["h1"].to_string();
    assert_eq!(message, "does not have the volume data, which is on h2");
    assert_eq!(fleet.added(), ["h2"]);
    match find_leftover(&fleet.snapshot, "data", &fleet.hosts) {
        Leftover::Found(view, it) => {
            assert_eq!((&*view.host.name, it), ("h2", &existing.leftover_volumes.unwrap()[0]));
        }
        other => panic!("{other:?}"),
    }
    // A same-named volume of another project, and one created for another host, are not adopted.
    let volumes = fleet.hosts[1].leftover_volumes.as_mut().unwrap();
    volumes[0].name = volumes[0].name.replace("shop", "shop-data");
    assert!(matches!(find_leftover(&fleet.snapshot, "data", &fleet.hosts), Leftover::Absent));
    fleet.hosts[1] = with_leftovers(host(2, None), &[7]);
    fleet.hosts[1].leftover_volumes.as_mut().unwrap()[0].host_id = Some(HostId::generate(1, [9; 10]));
    assert!(matches!(find_leftover(&fleet.snapshot, "data", &fleet.hosts), Leftover::Absent));
    assert_eq!(fleet.placement().host, Some(fleet.hosts[0].host.id.clone()));
}

#[test]
fn r26_volume_is_not_created_while_leftover_data_is_ambiguous() {
    let refused = |hosts: Vec<HostView>| {
        let placement = with_volume(hosts).placement();
        assert_eq!(placement.host, None);
        (placement.failure().to_string(), placement.transient)
    };
    // Unknown containers may write to the volume.
    let mut existing = adopting(with_leftovers(host(2, None), &[7]));
    existing.unknown = 1;
    let (reason, transient) = refused(vec![host(1, None), existing.clone()]);
    assert!(
        reason.contains(
            "muster hosts set h2 --adopting=false to remove them so that the volume can be adopted"
        ) && !transient,
        "{reason}"
    );
    existing.host.adopting = false;
    let (reason, transient) = refused(vec![host(1, None), existing]);
    assert!(reason.contains("are being removed; try again") && transient, "{reason}");
    // There are two candidates, on one host or on two.
    for hosts in [
        vec![with_leftovers(host(1, None), &[7, 8])],
        vec![with_leftovers(host(1, None), &[7]), with_leftovers(host(2, None), &[8])],
    ] {
        let (reason, transient) = refused(hosts);
        assert!(reason.contains("both unknown to this server") && !transient, "{reason}");
    }
    // An adopting host has not reported its volumes.
    let silent = |presence| HostView { presence, ..adopting(host(2, None)) };
    let mut published = silent(Presence::Online);
    std::sync::Arc::make_mut(&mut published.host.facts).published_format = true;
    let (reason, transient) = refused(vec![published]);
    assert!(reason.contains("docker volume ls") && !reason.contains("wait") && !transient, "{reason}");
    for (presence, message, expect_transient) in [
        (Presence::Offline, "h2 is offline, and may have data in an unknown volume data", false),
        (Presence::Awaited, "h2 has not connected yet, and may have data in an unknown volume data", true),
        (Presence::Online, "h2 has not reported its volumes yet", true),
    ] {
        let (reason, transient) = refused(vec![with_leftovers(host(1, None), &[]), silent(presence)]);
        assert!(
            reason.starts_with(message) && reason.contains("muster hosts set h2 --adopting=false"),
            "{reason}"
        );
        assert_eq!(transient, expect_transient, "{reason}");
    }
    let mut down = adopting(with_leftovers(host(2, None), &[]));
    down.engine_down = true;
    assert!(refused(vec![host(1, None), down]).0.starts_with("h2 has no reachable container engine"));
    let mut dead = HostView { failed_over: true, ..silent(Presence::Offline) };
    assert!(refused(vec![host(1, None), dead.clone()]).0.starts_with("h2 is offline"));
    dead.host.mode = hosting_model::hosting::HostMode::Cordoned;
    // A host that reports no volumes is trusted, one that is not adopting has no unknown ones, and a dead one is given up.
    for other in [adopting(with_leftovers(host(2, None), &[])), host(2, None), dead] {
        assert!(with_volume(vec![host(1, None), other]).placement().host.is_some());
    }
}

#[test]
fn r26_waits_for_volume_report_without_failing() {
    let fleet = with_volume(vec![with_leftovers(host(1, None), &[]), adopting(host(2, None))]);
    let observed = Observed { hosts: &fleet.hosts, ..Observed::default() };
    assert_eq!(scheduler::decide(&fleet.snapshot, &observed, RunningTime(1_000)), Err(Input::AllHosts));
    let decision = controller::decide(&fleet.snapshot, observed, &fleet.hosts, RunningTime(1_000));
    let Decision::Update(step) = decision else { panic!("{decision:?}") };
    assert!(step.changes.is_empty() && step.requeue_at.is_some(), "{step:?}");
    let reasons: Vec<_> = step.pending_reasons.into_values().collect();
    assert!(reasons[0].starts_with("h2 has not reported its volumes"), "{reasons:?}");
}

proptest! {
    /// For any hosts and existing replicas, the next replica goes to the eligible value with the fewest replicas, and
    /// to an unlabelled host only if no other is eligible.
    #[test]
    fn next_replica_goes_to_least_used_value(
        hosts in prop::collection::vec((prop::option::of(0..4_u8), any::<bool>()), 1..9),
        placed in prop::collection::vec(any::<prop::sample::Index>(), 0..12),
        pending in prop::collection::vec(any::<prop::sample::Index>(), 0..6),
        over_hosts in any::<bool>(),
    ) {
        let views = hosts.iter().zip(1..).map(|((zone, up), number)| {
            let mut view = host(number, zone.map(|zone| format!("z{zone}")).as_deref());
            view.presence = if *up { Presence::Online } else { Presence::Offline };
            view
        });
        let over = if over_hosts { Spread::Hosts } else { Spread::Label("zone".to_owned()) };
        let mut fleet = Fleet::new(Some(over), 20, views.collect());
        let release = fleet.release().id.clone();
        for (at, number) in placed.iter().zip(1..) {
            fleet.add_serving_replica(number, &release, at.index(hosts.len()));
        }
        let pending: Vec<usize> = pending.iter().map(|it| it.index(hosts.len())).collect();
        let ids: Vec<HostId> = pending.iter().map(|it| fleet.hosts[*it].host.id.clone()).collect();
        let value = |at: usize| if over_hosts { Some(at) } else { hosts[at].0.map(usize::from) };
        let all: Vec<usize> = placed.iter().map(|it| it.index(hosts.len())).chain(pending).collect();
        let count = |at: usize| all.iter().filter(|it| value(**it) == value(at)).count();
        let eligible: Vec<usize> = (0..hosts.len()).filter(|at| hosts[*at].1).collect();
        let chosen = fleet.next(&ids).map(|id| fleet.hosts.iter().position(|it| it.host.id == id).unwrap());
        match chosen {
            None => prop_assert!(eligible.is_empty()),
            Some(at) => {
                prop_assert!(eligible.contains(&at));
                let labelled = eligible.iter().filter(|it| value(**it).is_some());
                match (value(at), labelled.map(|it| count(*it)).min()) {
                    (Some(_), least) => prop_assert_eq!(Some(count(at)), least),
                    (None, least) => prop_assert_eq!(least, None),
                }
            }
        }
    }

    /// If all hosts are eligible, replica counts per value differ by at most one.
    #[test]
    fn values_differ_by_one_at_most(
        hosts in prop::collection::vec(0..4_u8, 1..9),
        count in 1..24_u32,
    ) {
        let views = hosts.iter().zip(1..).map(|(zone, number)| host(number, Some(&format!("z{zone}"))));
        let fleet = Fleet::new(zones(), count, views.collect());
        let mut counts: BTreeMap<u8, u32> = hosts.iter().map(|zone| (*zone, 0)).collect();
        for name in fleet.added() {
            let at: usize = name[1..].parse().unwrap();
            *counts.get_mut(&hosts[at - 1]).unwrap() += 1;
        }
        prop_assert_eq!(counts.values().sum::<u32>(), count);
        prop_assert!(counts.values().max().unwrap() - counts.values().min().unwrap() <= 1, "{:?}", counts);
    }
}

/// One amd64 host and two arm64 hosts.
fn mixed(change: impl Fn(&mut ServiceSpec)) -> Fleet {
    let mut fleet = Fleet::new(None, 1, vec![host(1, None), host(2, None), host(3, None)]);
    for (view, arch) in fleet.hosts.iter_mut().zip(["x86_64", "aarch64", "aarch64"]) {
        std::sync::Arc::make_mut(&mut view.host.facts).arch = arch.to_owned();
    }
    fleet.snapshot.releases.values_mut().for_each(|it| change(&mut it.spec));
    fleet
}

#[test]
fn a_replica_goes_only_to_a_host_of_its_platform_unless_it_names_the_host() {
    let with_platform = |platform: &'static str, host: Option<&'static str>| {
        mixed(|spec| {
            spec.container.engine.platform = Some(platform.to_owned());
            spec.placement.host = host.map(str::to_owned);
        })
    };
    assert_eq!(with_platform("linux/arm64/v8", None).added(), ["h2"]);
    assert_eq!(with_platform("linux/386", None).added(), ["h1"]);
    assert_eq!(with_platform("linux/arm64", Some("h1")).added(), ["h1"]);
    let fleet = with_platform("linux/s390x", None);
    let reason = place(&fleet.snapshot, &fleet.snapshot.services[0], fleet.release(), &fleet.hosts, &[])
        .failure()
        .to_string();
    assert!(reason.contains("h1 does not run linux/s390x images"), "{reason}");
}

#[test]
fn failover_prefers_the_platform_that_an_image_ran_on_and_requires_it_for_a_built_one() {
    for (image, last_resort) in [("web:1", vec!["h1"]), ("muster.internal/shop/web:1", vec![])] {
        let mut fleet = mixed(|spec| spec.container.image = image.parse().unwrap());
        fleet.hosts.iter_mut().for_each(|it| {
            std::sync::Arc::make_mut(&mut it.host.facts).docker.as_mut().unwrap().host_access = Some(false)
        });
        fleet.add_serving_replica(1, &fleet.release().id.clone(), 1);
        fleet.hosts[1].presence = Presence::Offline;
        fleet.hosts[1].failed_over = true;
        assert_eq!(fleet.added(), ["h3"], "{image}");
        fleet.hosts[2].presence = Presence::Offline;
        assert_eq!(fleet.added(), last_resort, "{image}");
    }
}

#[test]
fn replicas_that_do_not_fit_into_a_subnet_go_to_the_next_host() {
    let added = Fleet::new(None, 300, vec![host(1, None), host(2, None)]).added();
    assert_eq!((added.iter().filter(|it| *it == "h1").count(), added.len()), (253, 300));
}

#[test]
fn only_an_idle_replica_stops_before_its_drain_delay() {
    let mut fleet = Fleet::new(None, 0, vec![host(1, None)]);
    fleet.add_serving_replica(1, &fleet.release().id.clone(), 0);
    fleet.snapshot.replicas[0].phase = Phase::Draining;
    let id = fleet.snapshot.replicas[0].id.clone();
    let stop = Change::Phase { replica_id: id.clone(), phase: Phase::Removing };
    let stops =
        |fleet: &Fleet, at| next_changes(&fleet.snapshot, &fleet.hosts, RunningTime(at)).contains(&stop);
    fleet.hosts[0].drained.insert(id.clone(), RunningTime(100));
    assert!(!stops(&fleet, 2_099) && stops(&fleet, 2_100));
    fleet.hosts[0].idle.insert(id);
    assert!(stops(&fleet, 100));
}
