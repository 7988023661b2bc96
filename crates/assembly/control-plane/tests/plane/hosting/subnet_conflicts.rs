//! Project networks avoid subnets that a host already uses, and move off a subnet that turns out to be taken.

use host_proto::message::{SubnetUser, UsedSubnet};
use testkit::{HelloOptions, Machine, SimHost, until};

use super::hosts::Api;
use crate::fixture::{TestServer, simulate};

const WEB: &str = "services: {web: {image: 'web:1', deploy: {replicas: 2}}}\n";

fn corp() -> UsedSubnet {
    UsedSubnet { by: SubnetUser::Network, block: "10.208.0.0/24".to_owned(), name: "corp".to_owned() }
}

/// Deploys on a host where a foreign network occupies the first subnet. The host reports it in its hello, in its
/// response to the failing state, or not at all. Returns the requested subnets in order.
async fn requested_subnets(in_hello: bool, in_responses: bool) -> Vec<String> {
    let dir = tempfile::tempdir().unwrap();
    let server = TestServer::start(dir.path()).await;
    let api = Api::admin(&server).await;
    let machine = Machine::named("h1");
    let joined = api.join(&machine).await;
    let hello_options =
        HelloOptions { blocks: if in_hello { vec![corp()] } else { Vec::new() }, ..HelloOptions::default() };
    let host = SimHost::connect(server.console, joined.host_token.expose(), &machine, hello_options).await;
    let observed = host.state.clone();
    let host_task = tokio::spawn(host.run());
    until("a state", || !observed.lock().unwrap().states.is_empty()).await;
    {
        let mut observed = observed.lock().unwrap();
        observed.used_subnets = vec![corp()];
        observed.reports_used_subnets = in_responses;
    }

    let (_, body) = api.deploy(WEB).await;
    let done = api.outcome(&body["id"]).await;
    assert_eq!(done.state, "done", "{done:?}");
    // Another deployment of the project finds a network that works.
    let (_, body) = api.deploy(&WEB.replace("web:1", "web:2")).await;
    let done = api.outcome(&body["id"]).await;
    assert_eq!(done.state, "done", "{done:?}");

    let mut requested: Vec<String> = Vec::new();
    for network in observed.lock().unwrap().states.iter().flat_map(|state| &state.networks) {
        if requested.last() != Some(&network.subnet) {
            requested.push(network.subnet.clone());
        }
    }
    server.stop().await;
    host_task.abort();
    requested
}

#[tokio::test]
async fn subnet_reported_as_taken_is_never_requested() {
    simulate();
    assert_eq!(requested_subnets(true, true).await, ["10.208.1.0/24"]);
}

#[tokio::test]
async fn conflicting_subnet_is_replaced_within_the_deployment() {
    simulate();
    let (reported, unreported) =
        tokio::join!(requested_subnets(false, true), requested_subnets(false, false));
    for requested in [reported, unreported] {
        assert_eq!(requested, ["10.208.0.0/24", "10.208.1.0/24"]);
    }
}
