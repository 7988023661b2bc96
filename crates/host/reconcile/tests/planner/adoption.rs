//! Adoption after the control plane is restored from an older backup: unclaimed replicas keep running, stay reachable
//! and keep exclusive use of their volumes until a state without `adopt` arrives.

use crate::world::{Simulation, file, network, replica, volume};
use host_proto::DesiredState;
use host_proto::desired::{DnsRecord, FirewallRule, ReplicaSpec, Route};
use proptest::collection::vec;
use proptest::prelude::*;
use reconcile::adoption::{Adopted, reserve_unclaimed_subnets, unclaimed, with_unclaimed};
use reconcile::executor::container;
use reconcile::{Action, Actual, Container, ContainerState, Observed};
use serde_json::json;

/// Returns replica `number` as the only one of its service and release, attached to `net_<network>`.
fn sole_replica(number: u32, service: &str, release: u32, network: u32) -> ReplicaSpec {
    let mut spec = replica(number);
    spec.service_id = format!("svc_{service}").parse().unwrap();
    spec.service = service.to_owned();
    spec.release_id = format!("rel_{release}").parse().unwrap();
    spec.number = 1;
    spec.networks[0].network_id = format!("net_{network}").parse().unwrap();
    spec
}

fn with_data(mut spec: ReplicaSpec) -> ReplicaSpec {
    spec.mounts =
        serde_json::from_str(r#"[{"type": "volume", "volume_id": "vol_1", "target": "/data"}]"#).unwrap();
    spec
}

/// Adds a route and a DNS record of the service that point to `replicas`.
fn route_to(state: &mut DesiredState, service: &str, replicas: &[ReplicaSpec]) {
    let upstream =
        |spec: &ReplicaSpec| json!({"replica_id": spec.replica_id, "ip": spec.networks[0].ip, "port": 80});
    let value =
        |spec: &ReplicaSpec| json!({"ip": spec.networks[0].ip, "network_id": spec.networks[0].network_id});
    let upstreams: Vec<_> = replicas.iter().map(upstream).collect();
    let values: Vec<_> = replicas.iter().map(value).collect();
    let route =
        json!({"id": format!("rte_{service}"), "kind": "tcp", "listen_port": 8080, "upstreams": upstreams});
    let record = json!({"project_id": "prj_1", "name": service, "type": "A", "values": values});
    state.routes.push(serde_json::from_value::<Route>(route).unwrap());
    state.dns.records.push(serde_json::from_value::<DnsRecord>(record).unwrap());
}

fn rule(number: u32) -> FirewallRule {
    let (id, network) = (format!("fwr_{number}"), format!("net_{number}"));
    serde_json::from_value(json!({
        "id": id, "chain": "net_in", "action": "accept", "src": "any", "dst": {"network": network},
    }))
    .unwrap()
}

/// The state that the host ran: the second release of `kept`, with data, and `new`, which the restored server does not
/// know.
fn before() -> DesiredState {
    let mut state = DesiredState::empty("first", 7);
    state.networks = vec![network(1), network(2)];
    state.firewall = vec![rule(2)];
    state.volumes = vec![volume(1)];
    state.files = vec![file(1)];
    let (kept, mut new) = (with_data(sole_replica(2, "kept", 2, 1)), sole_replica(3, "new", 1, 2));
    new.mounts =
        serde_json::from_str(r#"[{"type": "file", "file_id": "fil_1", "target": "/etc/x"}]"#).unwrap();
    route_to(&mut state, "kept", std::slice::from_ref(&kept));
    route_to(&mut state, "new", std::slice::from_ref(&new));
    state.replicas = vec![kept, new];
    state
}

/// The restored server's state: the first release of `kept`.
fn restored() -> DesiredState {
    let mut state = DesiredState::empty("second", 1);
    state.adopt = true;
    state.networks = vec![network(1)];
    state.volumes = vec![volume(1)];
    let kept = with_data(sole_replica(1, "kept", 1, 1));
    route_to(&mut state, "kept", std::slice::from_ref(&kept));
    state.replicas = vec![kept];
    state
}

/// Returns a host that runs `before` and has just received `server_state`.
fn adopting_host(before: &DesiredState, server_state: &DesiredState) -> Simulation {
    let mut sim = Simulation::settled(before.clone());
    for instance in sim.containers() {
        let data = instance.service_id.as_str() == "svc_kept";
        instance.volumes.extend(data.then(|| "muster-data-1".to_owned()));
    }
    deliver_state(&mut sim, before, server_state);
    sim
}

fn deliver_state(sim: &mut Simulation, before: &DesiredState, server_state: &DesiredState) {
    let remainder = unclaimed(before, server_state).unwrap();
    let observed = sim.actual.containers.known().unwrap().clone();
    let adopted = with_unclaimed(server_state, &remainder, Some(&observed), |_| false);
    sim.desired = adopted.state;
    sim.unclaimed = adopted.unclaimed;
}

fn upstreams<'a>(state: &'a DesiredState, route: &str) -> Vec<&'a str> {
    let found = state.routes.iter().find(|it| it.id.as_str() == route);
    found.iter().flat_map(|it| &it.upstreams).map(|it| it.replica_id.as_str()).collect()
}

fn dns_addresses(state: &DesiredState, name: &str) -> Vec<String> {
    let found = state.dns.records.iter().filter(|it| it.name == name);
    found.flat_map(|it| &it.values).map(|it| it.ip.to_string()).collect()
}

fn assert_plan(sim: &Simulation, expected: &[&str]) {
    let rendered = sim.plan().to_string();
    let rendered: Vec<&str> = rendered.lines().map(str::trim).collect();
    assert_eq!(rendered, expected);
}

const VOLUME_IN_USE: &str = "! shop/kept-1: volume `muster-data-1` is in use by shop-web-2, which is unknown to \
     this server; `muster hosts set HOST --adopting=false` lets this host remove it and everything else \
     unknown to this server";
const NOT_REMOVED: [&str; 2] = [
    "! shop/kept: not removed while the host is adopting",
    "! shop/new: not removed while the host is adopting",
];

/// The simulated host titles a container with its replica number.
fn not_removed() -> [String; 2] {
    NOT_REMOVED.map(|text| text.replace(": not", "-1: not"))
}

#[test]
fn state_7_unclaimed_replicas_stay_reachable_and_keep_their_volumes() {
    let sim = adopting_host(&before(), &restored());
    let [kept, new] = not_removed();
    assert_plan(&sim, &["deferred:", VOLUME_IN_USE, &kept, &new]);
    let state = &sim.desired;
    assert_eq!((upstreams(state, "rte_kept"), upstreams(state, "rte_new")), (vec!["rep_2"], vec!["rep_3"]));
    assert_eq!(
        (dns_addresses(state, "kept"), dns_addresses(state, "new")),
        (vec!["10.208.4.3".into()], vec!["10.208.4.4".into()])
    );
    assert_eq!(state.networks.iter().map(|it| it.id.as_str()).collect::<Vec<_>>(), ["net_2", "net_1"]);
    assert_eq!((state.firewall.len(), state.files.len(), state.volumes.len()), (1, 1, 1));
    assert_eq!((state.epoch.as_str(), state.generation), ("second", 1));
}

#[test]
fn state_7_service_addresses_keep_unclaimed_backends_while_their_containers_exist() {
    let with_stable_addresses = |mut state: DesiredState| {
        for spec in &state.replicas {
            let (at, ip) =
                (&spec.networks[0], if spec.service == "kept" { "10.208.1.190" } else { "10.208.2.190" });
            let address = json!({
                "ip": ip, "network_id": at.network_id, "service_id": spec.service_id,
                "replicas": [at.ip], "backends": [at.ip],
            });
            state.dns.service_addresses.push(serde_json::from_value(address).unwrap());
        }
        state
    };
    let backends = |sim: &Simulation| -> Vec<String> {
        sim.desired.dns.service_addresses.iter().map(|it| format!("{} {:?}", it.ip, it.backends)).collect()
    };
    let (before, server_state) = (with_stable_addresses(before()), with_stable_addresses(restored()));
    let mut sim = adopting_host(&before, &server_state);
    assert_eq!(backends(&sim), ["10.208.1.190 [10.208.4.3]", "10.208.2.190 [10.208.4.4]"]);

    sim.containers().clear();
    deliver_state(&mut sim, &before, &server_state);
    assert_eq!(backends(&sim), ["10.208.1.190 [10.208.4.2]"]);
}

#[test]
fn state_7_unclaimed_replicas_restart_after_a_reboot_and_keep_their_volumes() {
    let mut sim = adopting_host(&before(), &restored());
    sim.containers().iter_mut().for_each(|instance| instance.state = ContainerState::Exited);
    sim.fresh = false;
    let started = ["replicas:", "+ shop/kept-1: start", "+ shop/new-1: start", "deferred:", VOLUME_IN_USE];
    let mut expected = started.to_vec();
    expected.insert(1, "+ image nginx:1: pull");
    sim.actual.images.clear();
    assert_plan(&sim, &expected);
}

#[test]
fn state_7_manually_removed_unclaimed_replica_is_not_recreated_and_frees_its_volume() {
    let mut sim = adopting_host(&before(), &restored());
    sim.containers().retain(|instance| instance.replica_id.as_str() != "rep_2");
    deliver_state(&mut sim, &before(), &restored());
    let [_, new] = not_removed();
    assert_plan(&sim, &["replicas:", "+ shop/kept-1: create container shop-web-1, start", "deferred:", &new]);
    assert_eq!(upstreams(&sim.desired, "rte_kept"), ["rep_1"]);
    assert_eq!(dns_addresses(&sim.desired, "kept"), ["10.208.4.2"]);
}

#[test]
fn state_7_container_being_created_counts_as_existing() {
    let remainder = unclaimed(&before(), &restored()).unwrap();
    let adopted = with_unclaimed(&restored(), &remainder, Some(&[]), |id| id.as_str() == "rep_2");
    assert_eq!(adopted.unclaimed.iter().map(|id| id.as_str()).collect::<Vec<_>>(), ["rep_2"]);
}

#[test]
fn state_7_replica_listed_once_in_the_new_epoch_is_no_longer_unclaimed() {
    let mut server_state = restored();
    server_state.replicas.push(sole_replica(3, "new", 1, 2));
    let remainder = unclaimed(&before(), &server_state).unwrap();
    let remainder = unclaimed(&remainder, &restored()).unwrap();
    assert_eq!(remainder.replicas.iter().map(|it| it.replica_id.as_str()).collect::<Vec<_>>(), ["rep_2"]);
    server_state.replicas.push(sole_replica(2, "kept", 2, 1));
    assert_eq!(unclaimed(&remainder, &server_state), None);
    let mut fenced = restored();
    fenced.fenced_replica_ids = vec!["rep_2".parse().unwrap(), "rep_3".parse().unwrap()];
    assert_eq!(unclaimed(&before(), &fenced), None, "may not start here");
}

#[test]
fn state_7_shared_route_and_dns_name_point_to_both_without_writable_storage() {
    let (mut old, mut server_state) = (before(), restored());
    old.replicas[0].mounts.clear();
    server_state.replicas[0].mounts.clear();
    let sim = adopting_host(&old, &server_state);
    assert_eq!(upstreams(&sim.desired, "rte_kept"), ["rep_2", "rep_1"]);
    assert_eq!(dns_addresses(&sim.desired, "kept"), ["10.208.4.2", "10.208.4.3"]);
    assert!(sim.plan().to_string().contains("+ shop/kept-1: create container shop-web-1, start"));
}

#[test]
fn state_7_replicas_of_one_release_run_together() {
    let (old, mut server_state) = (before(), restored());
    server_state.replicas[0].release_id = "rel_2".parse().unwrap();
    server_state.replicas[0].number = 2;
    let sim = adopting_host(&old, &server_state);
    assert!(sim.plan().to_string().contains("+ shop/kept-2: create container shop-web-1, start"));
    assert_eq!(upstreams(&sim.desired, "rte_kept"), ["rep_2", "rep_1"]);
}

#[test]
fn state_7_singleton_waits_for_an_unclaimed_replica() {
    let (mut old, mut server_state) = (before(), restored());
    for spec in [&mut old.replicas[0], &mut server_state.replicas[0]] {
        spec.mounts.clear();
        spec.kind = host_proto::desired::Kind::Singleton;
    }
    let mut sim = adopting_host(&old, &server_state);
    sim.containers().iter_mut().for_each(|instance| instance.state = ContainerState::Exited);
    let held = "! shop/kept-1: waiting for shop-web-2 to be removed, because it is a singleton";
    assert!(sim.plan().to_string().contains(held), "{}", sim.plan());
    assert_eq!(upstreams(&sim.desired, "rte_kept"), ["rep_2"]);
}

#[test]
fn state_7_address_of_an_unclaimed_replica_is_not_reused() {
    let (old, mut server_state) = (before(), restored());
    server_state.replicas.push(sole_replica(9, "other", 1, 1));
    server_state.replicas[1].networks[0].ip = "10.208.4.3".parse().unwrap();
    let sim = adopting_host(&old, &server_state);
    let held = "! shop/other-1: address 10.208.4.3 is in use by shop-web-2, which is unknown to this server";
    assert!(sim.plan().to_string().contains(held), "{}", sim.plan());
}

#[test]
fn unclaimed_subnets_are_reported_as_in_use() {
    let (old, server_state) = (before(), restored());
    let remainder = unclaimed(&old, &server_state).unwrap();
    let adopted = with_unclaimed(&server_state, &remainder, None, |_| false);
    let mut actual = Actual::empty();
    reserve_unclaimed_subnets(&adopted, &server_state, &mut actual, 512);
    let reported: Vec<_> = actual.used_subnets.known().unwrap().iter().map(|it| it.block.as_str()).collect();
    assert_eq!(reported, ["10.208.2.0/24"]);
}

/// Even without adoption, an unlisted container holds its volume until it is removed.
#[test]
fn new_replica_waits_for_removal_of_the_volume_holder() {
    let mut old = before();
    old.replicas[1].mounts.clear();
    old.files.clear();
    let mut sim = adopting_host(&old, &restored());
    sim.desired = restored();
    sim.unclaimed = std::collections::BTreeSet::new();
    sim.desired.adopt = false;
    let budget = "not removed: the desired state announced fewer removals";
    let expected_hold = "! shop/kept-1: volume `muster-data-1` is in use by shop-web-2, which is unknown to this \
         server; it must be removed first";
    let (kept, new) = (format!("! shop/kept-1: {budget}"), format!("! shop/new-1: {budget}"));
    assert_plan(&sim, &["deferred:", &kept, &new, expected_hold]);
    sim.desired.removals.replicas = 2;
    let plan = sim.plan();
    let creation = plan.steps.iter().find(|step| step.item.id() == "rep_1").unwrap();
    assert!(creation.needs.iter().any(|item| item.id() == "rep_2"), "{plan}");
    sim.settle();
    assert_eq!(sim.containers().len(), 1);
}

/// A random replica: its service, whether the old and the new state list it, its release and its container state.
type ReplicaCase = (u32, bool, bool, u32, Option<ContainerState>);

fn replica_case() -> impl Strategy<Value = ReplicaCase> {
    let observed_state = prop_oneof![
        Just(None),
        Just(Some(ContainerState::Running)),
        Just(Some(ContainerState::Running)),
        Just(Some(ContainerState::Exited)),
    ];
    (0_u32..3, any::<bool>(), any::<bool>(), 1_u32..4, observed_state)
}

fn build_scenario(cases: &[ReplicaCase]) -> (DesiredState, DesiredState, Vec<Container>) {
    let (mut old, mut server_state) = (DesiredState::empty("first", 7), DesiredState::empty("second", 1));
    server_state.adopt = true;
    let mut containers = Vec::new();
    for state in [&mut old, &mut server_state] {
        state.networks = vec![network(1)];
        state.volumes = vec![volume(1)];
    }
    old.networks.push(network(2));
    for (index, (service, first, second, release, observed_state)) in cases.iter().enumerate() {
        let number = u32::try_from(index).unwrap() + 1;
        let name = format!("s{service}");
        let net = if *second { 1 } else { 1 + number % 2 };
        let mut spec = sole_replica(number, &name, *release, net);
        // Services 0 and 1 write to the volume, the last one does not.
        if *service < 2 {
            spec = with_data(spec);
        }
        if let Some(state) = observed_state {
            let mut instance = container(&spec, &format!("c{number}"));
            instance.state = *state;
            instance.volumes.extend((*service < 2).then(|| "muster-data-1".to_owned()));
            let ip = (*state == ContainerState::Running).then_some(spec.networks[0].ip);
            instance.networks.insert(format!("muster-shop-{net}"), ip);
            containers.push(instance);
        }
        for (state, is_listed) in [(&mut old, first), (&mut server_state, second)] {
            if *is_listed {
                state.replicas.push(spec.clone());
            }
        }
    }
    for state in [&mut old, &mut server_state] {
        for service in 0..3 {
            let name = format!("s{service}");
            let service_replicas: Vec<_> =
                state.replicas.iter().filter(|it| it.service == name).cloned().collect();
            if !service_replicas.is_empty() {
                route_to(state, &name, &service_replicas);
            }
        }
    }
    (old, server_state, containers)
}

proptest! {
    #![proptest_config(ProptestConfig { cases: 512, failure_persistence: None, ..ProptestConfig::default() })]

    #[test]
    fn state_7_restored_server_never_endangers_running_replicas(throws in vec(replica_case(), 0..7)) {
        let (old, own, containers) = build_scenario(&throws);
        let Some(left) = unclaimed(&old, &own) else {
            let all = old.replicas.iter().all(|it| own.replicas.iter().any(|other| other.replica_id == it.replica_id));
            prop_assert!(all);
            return Ok(());
        };
        prop_assert_eq!(unclaimed(&left, &own), Some(left.clone()), "nothing is lost by saying it twice");
        let Adopted { state, unclaimed: ids } = with_unclaimed(&own, &left, Some(&containers), |_| false);
        // Everything that the server lists is unchanged.
        for spec in &own.replicas {
            prop_assert!(state.replicas.contains(spec) && !ids.contains(&spec.replica_id));
        }
        for network in &own.networks {
            prop_assert!(state.networks.contains(network));
        }
        for spec in state.replicas.iter().filter(|it| ids.contains(&it.replica_id)) {
            let id = &spec.networks[0].network_id;
            prop_assert!(state.networks.iter().any(|it| it.id == *id), "its network is there");
            // It stays reachable by the same port and DNS name.
            let route = format!("rte_{}", spec.service);
            prop_assert!(upstreams(&state, &route).contains(&spec.replica_id.as_str()));
            prop_assert!(dns_addresses(&state, &spec.service).contains(&spec.networks[0].ip.to_string()));
        }
        let mut world = Simulation::new(state);
        world.actual.containers = Observed::Known(containers);
        world.networks().managed.insert("net_1".to_owned(), "muster-shop-1".to_owned());
        world.networks().managed.insert("net_2".to_owned(), "muster-shop-2".to_owned());
        world.volumes().managed.insert("vol_1".to_owned(), "muster-data-1".to_owned());
        world.actual.images.insert("nginx:1".to_owned());
        world.unclaimed = ids.clone();
        let plan = world.plan();
        for action in plan.steps.iter().flat_map(|step| &step.actions) {
            prop_assert!(!action.is_destructive(), "{action:?}");
        }
        // No replica starts writing to a volume that an unclaimed replica of its service writes to.
        for step in plan.steps.iter().filter(|step| step.actions.iter().any(|it| matches!(it, Action::Start { .. }))) {
            let spec = world.desired.replicas.iter().find(|it| it.replica_id.as_str() == step.item.id()).unwrap();
            let beside = world.desired.replicas.iter().any(|other| {
                ids.contains(&other.replica_id) && !ids.contains(&spec.replica_id) && !spec.mounts.is_empty()
                    && other.service_id == spec.service_id && other.replica_id != spec.replica_id
            });
            prop_assert!(!beside, "{plan}");
        }
    }
}

#[test]
fn state_7_domains_and_certificates_that_a_restored_server_does_not_know_stay() {
    let before = serde_json::json!({
        "epoch": "a", "generation": 1,
        "ingress": {"routes": [{"domain": {"name": "a.test"}, "service_id": "svc_1", "service": "shop/web",
            "upstreams": [{"replica_id": "rep_remote", "ip": "10.208.1.2", "port": 80}]}]},
        "certificates": [{"id": "crt_1", "names": ["a.test"], "chain_pem": "", "key_pem": ""}],
    });
    let (before, server_state) = (serde_json::from_value(before).unwrap(), DesiredState::empty("b", 1));
    let remainder = unclaimed(&before, &server_state).unwrap();
    assert_eq!(unclaimed(&remainder, &before), None);
    let served = with_unclaimed(&server_state, &remainder, Some(&[]), |_| false).state;
    assert_eq!((served.ingress, served.certificates), (before.ingress, before.certificates));
}
