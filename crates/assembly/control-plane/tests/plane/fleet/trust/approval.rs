//! The approval queue, its rules, and what an unapproved agent cannot do.

use serde_json::{from_value, json};
use testkit::certificates::TestCa;

use super::{Agent, Server};

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn tofu_3_tofu_4_an_anonymous_agent_gets_nothing_until_it_is_approved_and_uses_its_certificate() {
    let server = Server::start(json!({})).await;
    let mut agent = Agent::anonymous(1);
    assert_eq!(agent.poll(&server).await.status, 401, "off by default");
    server.set_policy(json!({ "trust_on_first_use": true })).await;
    agent.assert_no_offers(&server).await;
    let server = server.restart().await;
    agent.assert_no_offers(&server).await;
    let queue = server.admin.trust_agents(Some("pending".into()), None).await.unwrap().items;
    assert_eq!((queue.len(), queue[0].origin.as_str(), &queue[0].offered), (1, "anonymous", &None));
    assert_eq!(server.admin.tokens().await.unwrap().items.len(), 1);

    server.decide("approve", 1).await;
    server.wait_for_trust(1, |one| one.offered.is_some()).await;
    let server = server.restart().await;
    let reply = agent.exchange(&server).await;
    assert_eq!(reply.remote_config, None, "still anonymous");
    let offer = reply.connection_settings.unwrap().opamp.unwrap();
    assert!(agent.with_credential(&offer).exchange(&server).await.remote_config.is_some());
    server.wait_for_trust(1, |one| one.credential.is_some()).await;
    assert_eq!(agent.poll(&server).await.status, 401, "the first use is over");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn tofu_5_tofu_7_a_rule_approves_only_matching_agents_of_its_origin_and_they_get_a_header() {
    let server =
        Server::start(json!({ "trust_on_first_use": true, "require_approval": true, "issue": "token" }))
            .await;
    let mut others = [server.agent(1), Agent::anonymous(2)];
    for other in &mut others {
        other.assert_no_offers(&server).await;
    }
    let rule = json!({ "name": "lab", "origin": "anonymous", "selector": "service.name!=agent-2" });
    server.admin.add_approval_rule(&from_value(rule).unwrap()).await.unwrap();
    let agent = server.register(3, Agent::anonymous(3)).await;
    assert!(agent.authorization.unwrap().starts_with("Bearer mag_"));
    assert_eq!(server.wait_for_trust(3, |_| true).await.decided_by.as_deref(), Some("rule lab"));
    for other in &mut others {
        other.assert_no_offers(&server).await;
    }
    assert_eq!(server.admin.trust_status().await.unwrap().pending, 2);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn requiring_approval_holds_new_agents_and_leaves_enrolled_ones_alone() {
    let server = Server::start(json!({})).await;
    server.agent(1).exchange(&server).await;
    server.set_policy(json!({ "require_approval": true, "trust_on_first_use": true })).await;
    let server = server.restart().await;
    assert_eq!(Agent::anonymous(1).poll(&server).await.status, 401, "an enrolled agent's instance_uid");
    assert!(server.agent(1).exchange(&server).await.remote_config.is_some());
    let mut mistyped = Agent { authorization: Some("Bearer mst_typo".into()), ..Agent::anonymous(3) };
    assert_eq!(mistyped.poll(&server).await.status, 401);

    let mut new = server.agent(2);
    new.assert_no_offers(&server).await;
    server.decide("reject", 2).await;
    assert_eq!(new.poll(&server).await.status, 401);
    server.decide("reset", 2).await;
    new.assert_no_offers(&server).await;
    server.decide("approve", 2).await;
    assert!(new.exchange(&server).await.remote_config.is_some());
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn csr_6_only_a_certificate_from_a_bootstrap_ca_enrols() {
    let (bootstrap, other) = (TestCa::new("factory"), TestCa::new("factory"));
    let server = Server::start(json!({ "bootstrap_ca": bootstrap.pem(), "issue": "certificate" })).await;
    let with_certificate_from = |ca: &TestCa, agent| {
        let (certificate, key) = ca.issue_pem(&["device"]);
        Agent { certificate: Some(certificate.into()), key: key.into(), ..agent }
    };
    assert_eq!(with_certificate_from(&other, Agent::anonymous(1)).poll(&server).await.status, 401);
    assert_eq!(
        with_certificate_from(&other, server.agent(2)).poll(&server).await.status,
        200,
        "its token still counts"
    );
    let mut registered = server.register(1, with_certificate_from(&bootstrap, Agent::anonymous(1))).await;
    server.set_policy(json!({ "bootstrap_ca": "" })).await;
    assert_eq!(with_certificate_from(&bootstrap, Agent::anonymous(3)).poll(&server).await.status, 401);
    assert_eq!(registered.poll(&server).await.status, 200);

    let before = server.admin.trust_status().await.unwrap().policy;
    let with_key = bootstrap.pem() + &bootstrap.issue_pem(&["a"]).1;
    for bad in [
        json!({ "bootstrap_ca": "text" }),
        json!({ "bootstrap_ca": with_key }),
        json!({ "issue": "key" }),
        json!({ "lifetime_seconds": 0 }),
    ] {
        let error = server.admin.change_trust_policy(&from_value(bad).unwrap()).await.unwrap_err();
        assert_eq!(error.status(), Some(400));
    }
    assert_eq!(server.admin.trust_status().await.unwrap().policy, before);
}
