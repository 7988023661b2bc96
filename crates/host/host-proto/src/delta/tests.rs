//! Round trips of seeded sequences of states, the size of deltas, and deltas that must be refused.

use std::net::Ipv4Addr;

use fastrand::Rng;
use serde::de::DeserializeOwned;
use serde_json::{Value, json};

use super::*;
use crate::desired::{Acme, DnsValue, Domain, HttpRoute, Ingress, Peer};
use crate::mesh::Mesh;

fn from<T: DeserializeOwned>(value: Value) -> T {
    serde_json::from_value(value).unwrap()
}

fn peer(number: u32) -> Peer {
    let subnet = format!("{}/24", Ipv4Addr::from(number << 8));
    from(json!({ "host_id": format!("hst_{number}"), "public_key": "key", "allowed_ips": [subnet] }))
}

fn answer(number: u32) -> DnsValue {
    from(json!({ "ip": Ipv4Addr::from(number), "network_id": "net_1", "host_id": format!("hst_{number}") }))
}

/// The state of a host with a global service on `hosts` peers.
fn meshed(hosts: u32) -> DesiredState {
    let mut state = DesiredState::empty("e", 1);
    state.peers = (0..hosts).map(peer).collect();
    let addresses = (0..hosts).map(|it| (peer(it).host_id, Ipv4Addr::from(it))).collect();
    let remote = state.peers.iter().flat_map(|it| it.allowed_ips.clone()).collect();
    let remote_subnets = [("net_1".parse().unwrap(), remote)].into();
    state.mesh = Some(Mesh { addresses, remote_subnets, ..Mesh::default() });
    for name in ["web", "web.shop_default"] {
        let values: Vec<_> = (0..hosts).map(answer).collect();
        state
            .dns
            .records
            .push(from(json!({ "project_id": "prj_1", "name": name, "type": "A", "values": values })));
    }
    state
}

/// Inserts, removes or moves an element.
fn edit<T>(rng: &mut Rng, list: &mut Vec<T>, new: T) {
    let old = (!list.is_empty() && rng.bool()).then(|| list.remove(rng.usize(..list.len())));
    if rng.u8(..4) > 0 {
        list.insert(rng.usize(..=list.len()), old.unwrap_or(new));
    }
}

fn mutate(rng: &mut Rng, state: &mut DesiredState) {
    let number = rng.u32(..20);
    // Text that looks like the ends of lines.
    let text: String = (0..rng.u8(..6)).map(|_| ["}\n", ",", "\"", "\\", "é", "a"][rng.usize(..6)]).collect();
    match rng.u8(..9) {
        0 => edit(rng, &mut state.peers, peer(number)),
        1 => edit(rng, &mut state.dns.records[number as usize % 2].values, answer(number)),
        2 => state.mesh = meshed(number).mesh.filter(|_| number > 2),
        3 => {
            let new = json!({ "id": "crt_1", "names": [text], "chain_pem": text, "key_pem": text });
            edit(rng, &mut state.certificates, from(new));
        }
        4 => {
            let route = HttpRoute {
                domain: Domain { name: text.clone(), ..Domain::default() },
                service_id: "svc_1".parse().unwrap(),
                service: text,
                upstreams: Vec::new(),
                rules: Vec::new(),
                canary: None,
                hold: false,
            };
            edit(rng, &mut state.ingress.get_or_insert_default().routes, route);
        }
        5 => {
            let acme = rng.bool().then(Acme::default);
            state.ingress =
                rng.bool().then(|| Ingress { acme, trusted_proxies: vec![text], ..Ingress::default() });
        }
        6 => (state.epoch, state.adopt) = (text, rng.bool()),
        7 => (state.removals.replicas, state.base_generation) = (number, rng.bool().then_some(1)),
        _ => edit(rng, &mut state.fenced_replica_ids, format!("rep_{number}").parse().unwrap()),
    }
}

#[derive(Default)]
struct Link {
    sender: Sender,
    base: Base,
    deltas: usize,
}

impl Link {
    fn delta(&mut self, state: &DesiredState) -> StateDelta {
        match Frame::<ToAgent>::decode(&self.sender.encode(&state.into())).unwrap().body {
            ToAgent::StateDelta(delta) => delta,
            other => panic!("{other:?}"),
        }
    }

    /// Asserts that a state arrives unchanged, and returns the bytes sent.
    fn send(&mut self, state: &DesiredState) -> usize {
        let encoded = EncodedState::from(state);
        let text = self.sender.encode(&encoded);
        let received = match Frame::<ToAgent>::decode(&text).unwrap().body {
            ToAgent::DesiredState(state) => {
                self.base = Base::new(&text);
                state
            }
            ToAgent::StateDelta(delta) => {
                self.deltas += 1;
                self.base.apply(&delta).unwrap()
            }
            other => panic!("{other:?}"),
        };
        let mut expected = state.clone();
        expected.seal();
        assert_eq!(*received, expected);
        assert_eq!(encoded.size(), encoded.text().len());
        assert!(text.len() <= encoded.size());
        text.len()
    }
}

#[test]
fn every_state_of_a_seeded_sequence_is_rebuilt_exactly() {
    for seed in 0..20 {
        let mut rng = Rng::with_seed(seed);
        let (mut link, mut state) = (Link::default(), meshed(rng.u32(..30)));
        for _ in 0..20 {
            let mut before = state.clone();
            (0..rng.u8(..5)).for_each(|_| mutate(&mut rng, &mut state));
            let is_same = state == DesiredState { base_generation: state.base_generation, ..before.clone() };
            state.generation += 1;
            assert_eq!(state.clone().seal() == before.seal(), is_same, "seed {seed}");
            link.send(&state);
        }
        assert!(link.deltas > 10, "seed {seed}: {} deltas", link.deltas);
    }
}

#[test]
fn many_scattered_changes_still_copy_the_rest() {
    let (mut link, mut state) = (Link::default(), meshed(500));
    let whole = link.send(&state);
    state.peers.iter_mut().step_by(4).for_each(|it| it.keepalive_s = 1);
    assert!(link.send(&state) < whole / 4);
}

#[test]
fn size_of_a_delta_does_not_depend_on_the_number_of_hosts() {
    let sizes = [30, 300].map(|hosts| {
        let (mut link, mut state) = (Link::default(), meshed(hosts));
        link.send(&state);
        state.peers[7].allowed_ips.push("10.0.0.0/24".to_owned());
        let new_project = link.send(&state);
        state.dns.records.iter_mut().for_each(|it| it.values[7] = answer(999));
        let new_replica = link.send(&state);
        link.send(&meshed(hosts));
        [new_project, new_replica, link.send(&meshed(hosts + 1))]
    });
    for (few, many) in sizes[0].into_iter().zip(sizes[1]) {
        assert!(many < few + few / 10 && many < 1_500, "{sizes:?}");
    }
}

#[test]
fn delta_for_another_base_is_refused_and_changes_nothing() {
    let (mut link, mut state) = (Link::default(), meshed(10));
    link.send(&state);
    let mut other = state.clone();
    other.peers[3].public_key = "other".to_owned();
    state.generation += 1;
    let delta = link.delta(&state);
    for mut base in [Base::default(), Base::new(&EncodedState::from(&other).text())] {
        assert_eq!(base.apply(&delta), Err(DeltaError::Mismatch));
    }
    let with = |parts| StateDelta { parts, ..delta.clone() };
    let beyond = with(vec![DeltaPart::Copy { from: 1, count: usize::MAX }]);
    assert_eq!(link.base.apply(&beyond), Err(DeltaError::Mismatch));
    let endless = with(vec![DeltaPart::Copy { from: 0, count: 20 }; 100_000]);
    assert_eq!(link.base.apply(&endless), Err(DeltaError::Decode(DecodeError::TooLarge)));
    assert_eq!(link.base.apply(&delta).unwrap().generation, state.generation);
}

#[test]
fn hash_is_the_documented_one() {
    assert_eq!(
        to_hex(combine("a\nb\n".split_inclusive('\n').map(line_hash))),
        "1d464489b56aa9598508a005ff9c9c36"
    );
}
