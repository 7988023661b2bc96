//! Tests of R57 to R60 with encoded queries.

use std::net::Ipv4Addr;

use host_proto::desired::{DnsRecord, DnsValue, RecordType as Kind};
use proptest::prelude::*;

use super::*;
use crate::netd::{Config, Network};

/// Two projects. In `shop`, network 1 has web (two replicas) and network 2 has db; 10.208.1.9 is attached to both.
fn config() -> Config {
    let mut config = Config::empty("10.208.0.0/12".parse().unwrap());
    for (n, project) in [(1, "shop"), (2, "shop"), (3, "blog")] {
        config.networks.push(Network {
            id: format!("net_{n}").parse().unwrap(),
            project_id: format!("prj_{project}").parse().unwrap(),
            project: project.to_owned(),
            subnet: format!("10.208.{n}.0/24").parse().unwrap(),
            gateway: Ipv4Addr::new(10, 208, n, 1),
            names: true,
        });
    }
    let both = vec!["net_1".parse().unwrap(), "net_2".parse().unwrap()];
    config.members.insert(Ipv4Addr::new(10, 208, 1, 9), both);
    config.own_resolvers.insert(Ipv4Addr::new(10, 208, 1, 53));
    config.dns.records = vec![
        record("shop", "Web", &["10.208.1.2", "10.208.1.3"]),
        record("shop", "web-1", &["10.208.1.2"]),
        DnsRecord { forward_only: true, ..record("shop", "shop-web-1.shop_default", &["10.208.1.2"]) },
        record("shop", "web-2", &["10.208.1.3"]),
        record("shop", "db", &["10.208.2.2"]),
        record("shop", "idle", &[]),
        record("shop", "a.b", &["10.208.1.4"]),
        record("shop", "My_App.v2", &["10.208.1.5"]),
        record("shop", "api.example.org", &["10.208.1.5"]),
        record("shop", "db.corp.internal", &["10.208.1.5"]),
        record("blog", "guest", &["10.208.1.6"]),
        record("blog", "web", &["10.208.3.2"]),
    ];
    config
}

fn record(project: &str, name: &str, ips: &[&str]) -> DnsRecord {
    let value = |text: &&str| {
        let ip: Ipv4Addr = text.parse().unwrap();
        let network_id = format!("net_{}", ip.octets()[2]).parse().unwrap();
        DnsValue { ip: ip.into(), network_id, host_id: None }
    };
    DnsRecord {
        project_id: format!("prj_{project}").parse().unwrap(),
        name: name.to_owned(),
        kind: Kind::A,
        values: ips.iter().map(value).collect(),
        policy: Default::default(),
        forward_only: false,
    }
}

fn query_message(name: &str, kind: RecordType) -> Message {
    let mut message = Message::query();
    message.metadata.recursion_desired = true;
    message.add_query(Query::query(Name::from_ascii(name).unwrap(), kind));
    message
}

fn send(client: &str, message: &Message, transport: Transport) -> Option<Message> {
    let zone = Zone::new(&config());
    match answer(&zone, client.parse().unwrap(), &message.to_vec().unwrap(), transport) {
        Reply::Answer(bytes, _) => Some(Message::from_vec(&bytes).unwrap()),
        Reply::Forward | Reply::Ignore => None,
    }
}

/// Summarizes a response as its code, sorted data, and `SOA` if it is empty. Returns `ask` for a forwarded query.
fn check(client: &str, name: &str, kind: RecordType) -> String {
    let Some(response) = send(client, &query_message(name, kind), Transport::Udp) else {
        return "ask".to_owned();
    };
    assert!(response.answers.iter().chain(&response.authorities).all(|record| record.ttl == 2));
    assert_eq!(response.metadata.authoritative, response.metadata.response_code != ResponseCode::Refused);
    assert!(response.metadata.recursion_available && response.metadata.recursion_desired);
    let mut data: Vec<_> = response.answers.iter().map(|record| record.data.to_string()).collect();
    data.sort();
    data.extend(response.authorities.iter().map(|record| record.record_type().to_string()));
    format!("{} {}", u16::from(response.metadata.response_code), data.join(" ")).trim().to_owned()
}

const CLIENT_IP: &str = "10.208.1.7";

#[test]
fn service_resolves_by_short_and_full_name() {
    for name in ["web", "web.", "WEB", "web.shop.internal.", "Web.Shop.INTERNAL"] {
        assert_eq!(check(CLIENT_IP, name, RecordType::A), "0 10.208.1.2 10.208.1.3", "{name}");
    }
    assert_eq!(check(CLIENT_IP, "web-2.shop.internal", RecordType::A), "0 10.208.1.3");
    assert_eq!(check(CLIENT_IP, "a.b", RecordType::A), "0 10.208.1.4");
}

#[test]
fn a_resolved_address_is_remembered_while_its_replica_exists() {
    let mut with_web = config();
    with_web.members.extend([2, 3].map(|last| (Ipv4Addr::new(10, 208, 1, last), Vec::new())));
    let (first, mut second) = (Zone::new(&with_web), Zone::new(&with_web));
    second.succeed(&first);
    assert!(second.resolved().is_empty());
    first.find(CLIENT_IP.parse().unwrap(), "web-1", QueryKind::V4);
    assert_eq!(Vec::from_iter(second.resolved()), [IpAddr::from([10, 208, 1, 2])]);
    let mut without_web = Zone::new(&config());
    without_web.succeed(&second);
    assert!(without_web.resolved().is_empty());
}

#[test]
fn source_address_selects_the_project() {
    assert_eq!(check("10.208.3.7", "web", RecordType::A), "0 10.208.3.2");
    assert_eq!(check("10.208.3.7", "web.shop.internal", RecordType::A), "3 SOA");
    assert_eq!(check(CLIENT_IP, "web.blog.internal", RecordType::A), "3 SOA");
    for outsider in ["10.208.9.7", "192.168.1.1", "::1"] {
        assert_eq!(check(outsider, "web", RecordType::A), "5", "{outsider}");
    }
}

#[test]
fn answers_are_limited_to_the_networks_of_the_client() {
    assert_eq!(check(CLIENT_IP, "db", RecordType::A), "3 SOA");
    assert_eq!(check("10.208.2.7", "db", RecordType::A), "0 10.208.2.2");
    assert_eq!(check("10.208.1.9", "db", RecordType::A), "0 10.208.2.2", "it stands in both");
    assert_eq!(check("10.208.1.9", "web", RecordType::A), "0 10.208.1.2 10.208.1.3");
}

#[test]
fn existing_name_without_the_type_returns_nodata() {
    for kind in [RecordType::AAAA, RecordType::TXT, RecordType::MX, RecordType::SRV, RecordType::CNAME] {
        assert_eq!(check(CLIENT_IP, "web", kind), "0 SOA", "{kind}");
        assert_eq!(check(CLIENT_IP, "web.shop.internal", kind), "0 SOA", "{kind}");
    }
    for name in ["idle", "shop.internal", "internal", "b.shop.internal"] {
        assert_eq!(check(CLIENT_IP, name, RecordType::A), "0 SOA", "{name}");
    }
    assert_eq!(check(CLIENT_IP, "web", RecordType::ANY), "0 10.208.1.2 10.208.1.3");
}

#[test]
fn unknown_internal_name_is_nxdomain_and_not_forwarded() {
    for name in [
        "nope",
        "nope.shop.internal",
        "example.com.shop.internal",
        "x.blog.internal",
        "web.shop.internal.shop.internal",
    ] {
        for kind in [RecordType::A, RecordType::AAAA] {
            assert_eq!(check(CLIENT_IP, name, kind), "3 SOA", "{name}");
        }
    }
}

#[test]
fn external_names_are_forwarded() {
    for name in ["example.com", "web.shop", "internal.example.com", "notinternal.net", "."] {
        assert_eq!(check(CLIENT_IP, name, RecordType::A), "ask", "{name}");
    }
    assert_eq!(check(CLIENT_IP, "com", RecordType::DS), "ask");
}

#[test]
fn reverse_lookups_of_managed_addresses_are_not_forwarded() {
    assert_eq!(check(CLIENT_IP, "2.1.208.10.in-addr.arpa", RecordType::PTR), "0 web-1.shop.internal.");
    assert!(check(CLIENT_IP, "shop-web-1.shop_default", RecordType::A).contains("10.208.1.2"));
    assert_eq!(check(CLIENT_IP, "77.1.208.10.in-addr.arpa", RecordType::PTR), "3 SOA");
    assert_eq!(check(CLIENT_IP, "2.2.208.10.in-addr.arpa", RecordType::PTR), "3 SOA", "not its network");
    assert_eq!(check(CLIENT_IP, "2.3.208.10.in-addr.arpa", RecordType::PTR), "3 SOA", "not its project");
    assert_eq!(check(CLIENT_IP, "1.1.1.1.in-addr.arpa", RecordType::PTR), "ask");
    let v6 = format!("{}ip6.arpa", "0.".repeat(32));
    assert_eq!(check(CLIENT_IP, &v6, RecordType::PTR), "ask");
}

#[test]
fn the_order_of_addresses_changes() {
    let mut first_addresses = std::collections::HashSet::new();
    for _ in 0..64 {
        let response = send(CLIENT_IP, &query_message("web", RecordType::A), Transport::Udp).unwrap();
        first_addresses.insert(response.answers[0].data.to_string());
    }
    assert_eq!(first_addresses.len(), 2);
}

#[test]
fn long_response_is_truncated_over_udp_but_not_tcp() {
    let ips: Vec<_> = (2..102).map(|last| format!("10.208.1.{last}")).collect();
    let ips: Vec<_> = ips.iter().map(String::as_str).collect();
    let mut config = config();
    config.dns.records = vec![record("shop", "many", &ips)];
    let zone = Zone::new(&config);
    let resolve = |message: &Message, transport| {
        let bytes = message.to_vec().unwrap();
        let Reply::Answer(bytes, _) = answer(&zone, CLIENT_IP.parse().unwrap(), &bytes, transport) else {
            panic!()
        };
        (bytes.len(), Message::from_vec(&bytes).unwrap())
    };
    let plain = query_message("many", RecordType::A);
    let (length, truncated) = resolve(&plain, Transport::Udp);
    assert!(length <= 512 && truncated.metadata.truncation);
    assert!(truncated.answers.len() > 20, "what fits is there: {}", truncated.answers.len());
    let (_, full) = resolve(&plain, Transport::Tcp);
    assert!(!full.metadata.truncation && full.answers.len() == 100);
    let mut with_edns = plain;
    let mut edns = Edns::new();
    edns.set_max_payload(4096);
    with_edns.set_edns(edns);
    let (length, truncated) = resolve(&with_edns, Transport::Udp);
    assert!(
        (1000..=1232).contains(&length) && truncated.metadata.truncation && truncated.edns.is_some(),
        "{length}"
    );
}

#[test]
fn invalid_queries_get_errors_and_non_queries_are_ignored() {
    let code = |change: &dyn Fn(&mut Message)| {
        let mut message = query_message("web", RecordType::A);
        change(&mut message);
        send(CLIENT_IP, &message, Transport::Udp).map(|response| response.metadata.response_code)
    };
    assert_eq!(code(&|message| message.metadata.op_code = OpCode::Update), Some(ResponseCode::NotImp));
    assert_eq!(code(&|message| message.queries.clear()), Some(ResponseCode::FormErr));
    assert_eq!(
        code(&|message| message.queries.push(message.queries[0].clone())),
        Some(ResponseCode::FormErr)
    );
    assert_eq!(code(&|message| message.metadata.message_type = MessageType::Response), None);
    let chaos = |message: &mut Message| {
        message.queries[0].set_query_class(DNSClass::CH);
    };
    assert_eq!(code(&chaos), Some(ResponseCode::Refused));
    let transfer = |message: &mut Message| {
        message.queries[0].set_query_type(RecordType::AXFR);
    };
    assert_eq!(code(&transfer), Some(ResponseCode::Refused));

    let zone = Zone::new(&config());
    let respond = |bytes: &[u8]| answer(&zone, CLIENT_IP.parse().unwrap(), bytes, Transport::Udp);
    assert_eq!(respond(b"short"), Reply::Ignore);
    let mut broken = query_message("web", RecordType::A).to_vec().unwrap();
    broken.truncate(14);
    let Reply::Answer(bytes, ResponseKind::Refused) = respond(&broken) else { panic!("no answer") };
    assert_eq!(bytes[..2], broken[..2]);
    assert_eq!(bytes[3] & 0x0F, 1, "FORMERR");
}

proptest! {
    #[test]
    fn arbitrary_packets_do_not_panic(packet in proptest::collection::vec(any::<u8>(), 0..600), tcp in any::<bool>()) {
        let zone = Zone::new(&config());
        let transport = if tcp { Transport::Tcp } else { Transport::Udp };
        if let Reply::Answer(bytes, _) = answer(&zone, CLIENT_IP.parse().unwrap(), &packet, transport) {
            prop_assert!(bytes.len() <= 1232 || tcp);
            prop_assert_eq!(&bytes[..2], &packet[..2]);
        }
        let _ = servfail(&packet);
    }

    #[test]
    fn mutated_queries_do_not_panic(flips in proptest::collection::vec((0_usize..40, any::<u8>()), 0..6)) {
        let zone = Zone::new(&config());
        let mut packet = query_message("web.shop.internal", RecordType::A).to_vec().unwrap();
        for (at, byte) in flips {
            if let Some(place) = packet.get_mut(at) {
                *place = byte;
            }
        }
        let _ = answer(&zone, CLIENT_IP.parse().unwrap(), &packet, Transport::Udp);
    }
}

#[test]
fn names_with_capitals_dots_and_underscores_resolve_in_any_case() {
    for name in ["My_App.v2", "my_app.V2", "MY_APP.v2.shop.internal", "api.example.org", "db.corp.internal"] {
        assert_eq!(check(CLIENT_IP, name, RecordType::A), "0 10.208.1.5", "{name}");
    }
}

#[test]
fn parents_of_aliases_and_internal_names_outside_our_projects_are_forwarded() {
    for name in ["example.org", "corp.internal", "wiki.corp.internal"] {
        assert_eq!(check(CLIENT_IP, name, RecordType::A), "ask", "{name}");
    }
}

#[test]
fn a_service_of_another_project_resolves_only_on_a_shared_network() {
    for name in ["guest", "guest.blog.internal"] {
        assert_eq!(check(CLIENT_IP, name, RecordType::A), "0 10.208.1.6", "{name}");
        assert_eq!(check("10.208.2.7", name, RecordType::A), "3 SOA", "{name}");
    }
}

#[test]
fn a_container_with_its_own_dns_servers_is_refused_external_names() {
    assert_eq!(check("10.208.1.53", "example.com", RecordType::A), "5");
    assert_eq!(check("10.208.1.53", "web-1", RecordType::A), "0 10.208.1.2");
}

#[test]
fn service_address_replaces_its_replicas_in_forward_and_reverse_lookups() {
    let mut config = config();
    config.dns.service_addresses = serde_json::from_value(serde_json::json!([{
        "ip": "10.208.1.191", "network_id": "net_1", "service_id": "svc_web",
        "replicas": ["10.208.1.2", "10.208.1.3"], "backends": [],
    }]))
    .unwrap();
    let zone = Zone::new(&config);
    let resolve = |client: &str, name, kind| {
        let query = query_message(name, kind).to_vec().unwrap();
        let Reply::Answer(bytes, _) = answer(&zone, client.parse().unwrap(), &query, Transport::Udp) else {
            panic!("{name} was not answered");
        };
        Message::from_vec(&bytes).unwrap().answers.iter().map(|it| it.data.to_string()).collect::<Vec<_>>()
    };
    assert_eq!(resolve(CLIENT_IP, "web", RecordType::A), ["10.208.1.191"]);
    assert_eq!(resolve(CLIENT_IP, "191.1.208.10.in-addr.arpa", RecordType::PTR), ["web-1.shop.internal."]);
    assert_eq!(resolve("10.208.1.3", "web-1", RecordType::A), ["10.208.1.2"]);
}
