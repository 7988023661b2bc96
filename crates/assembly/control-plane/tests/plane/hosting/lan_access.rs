//! The projects of scoped teams are closed to their host's LAN, unless they already ran or an operator allows it.

use std::net::Ipv4Addr;

use host_proto::desired::{Action, AddressMatch, Chain, DesiredState};
use hosting_model::hosting::Subnet;
use serde_json::{Value, json};
use testkit::Operator;

use super::hosts::{Api, RunningHost, files};
use crate::fixture::{PASSWORD, TestServer, simulate};

/// Whether a state rejects a project's traffic to an address.
pub(crate) fn rejects(state: &DesiredState, project: &str, address: &str) -> bool {
    let address: Ipv4Addr = address.parse().unwrap();
    let network = state.networks.iter().find(|network| network.project == project).unwrap();
    state.firewall.iter().any(|rule| {
        let AddressMatch::Cidr(range) = &rule.dst else { return false };
        (rule.chain, rule.action) == (Chain::NetOut, Action::Reject)
            && rule.src == AddressMatch::Network(network.id.clone())
            && range.parse::<Subnet>().unwrap().contains(address)
    })
}

fn app(port: u16) -> Value {
    files(&format!("services: {{web: {{image: 'web:{port}', ports: ['{port}:80']}}}}"))
}

async fn deploy(api: &Api<'_>, user: &Operator, project: &str, request: Value) {
    let started = user.call_ok("POST", &format!("/projects/{project}/deployments"), request).await;
    assert_eq!(api.outcome(&started["id"]).await.state, "done");
}

fn last_state(host: &RunningHost) -> DesiredState {
    host.observed.lock().unwrap().last().clone()
}

#[tokio::test]
async fn a_teams_new_project_is_closed_to_the_lan_until_it_is_allowed_and_a_running_one_keeps_its_reach() {
    simulate();
    let dir = tempfile::tempdir().unwrap();
    let server = TestServer::start(dir.path()).await;
    let (api, admin) = (Api::admin(&server).await, super::declared_backups::operator(&server).await);
    let (_, _, host) = api.live_host("h1").await;
    deploy(&api, &admin, "team-old", app(8080)).await;
    let user =
        json!({"name": "ann", "role": "operator", "password": PASSWORD, "scope": {"projects": ["team-*"]}});
    admin.call_ok("POST", "/users", user).await;
    let ann = Operator::log_in(server.console, "ann", PASSWORD).await;
    deploy(&api, &ann, "team-old", app(8081)).await;
    deploy(&api, &ann, "team-new", app(9090)).await;

    let state = last_state(&host);
    for address in ["169.254.0.9", "10.0.0.9", "10.255.0.9", "172.17.0.9", "192.168.1.9", "100.64.0.9"] {
        assert!(rejects(&state, "team-new", address) && !rejects(&state, "team-old", address), "{address}");
    }
    // The internet, and its own network on another host.
    assert!(!rejects(&state, "team-new", "203.0.113.9") && !rejects(&state, "team-new", "10.208.9.2"));
    let to_host =
        state.firewall.iter().filter(|rule| (rule.chain, rule.action) == (Chain::HostIn, Action::Reject));
    let closed_ports: Vec<_> = to_host.flat_map(|rule| &rule.ports).map(|range| range.last).collect();
    assert_eq!(closed_ports, [8081]);

    deploy(&api, &admin, "team-new", app(9091)).await;
    assert!(rejects(&last_state(&host), "team-new", "192.168.1.9"), "an operator's deployment opens it");
    let mut allowed = app(9092);
    allowed["allow_host_access"] = true.into();
    deploy(&api, &admin, "team-new", allowed).await;
    deploy(&api, &ann, "team-new", app(9093)).await;
    assert!(!rejects(&last_state(&host), "team-new", "192.168.1.9"));

    let effects = json!(["team-old belongs to a team, and loses its host's LAN and link-local addresses"]);
    assert_eq!(admin.call_ok("GET", "/holds", Value::Null).await["items"][0]["effects"], effects);
    admin.call_ok("POST", "/holds/exposure:server/release", json!({ "effects": effects })).await;
    testkit::until("the closed project", || rejects(&last_state(&host), "team-old", "192.168.1.9")).await;
    server.stop().await;
}
