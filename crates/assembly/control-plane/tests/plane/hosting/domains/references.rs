//! A variable that refers to a service's address follows the domains that are added outside the files.

use std::time::Duration;

use serde_json::json;
use testkit::{poll_until_some, within};

use super::IngressHost;
use crate::fixture::{TestServer, simulate};
use crate::hosting::hosts::{Api, deploy_ok};

const APP: &str = "services: {web: {image: 'web:1', expose: [3000], environment: \
                   {HOSTS: '${MUSTER_WEB_HOSTS:-*}', KEY: '${MUSTER_GENERATED_KEY}'}}}";

/// Waits until the only replica has these `HOSTS`, and returns its `KEY`.
async fn key_with_hosts(host: &IngressHost, hosts: &str) -> String {
    let key = poll_until_some(async || {
        let state = host.state(Some).await;
        let [replica] = &state.replicas[..] else { return None };
        (replica.env["HOSTS"].expose() == hosts).then(|| replica.env["KEY"].expose().to_owned())
    });
    within(Duration::from_mins(5), hosts, key).await
}

mod full {
    use super::*;

    #[tokio::test]
    #[ignore = "runs in make test-full"]
    async fn a_manual_domain_reaches_the_variables_and_a_generated_value_stays() {
        simulate();
        let dir = tempfile::tempdir().unwrap();
        let server = TestServer::start(dir.path()).await;
        let api = Api::admin(&server).await;
        let host = IngressHost::join(&server, &api, "h1").await;
        deploy_ok(&api, APP).await;
        let key = key_with_hosts(&host, "*").await;
        assert_eq!(key.len(), 64);

        let domain = json!({ "project": "shop", "service": "web", "name": "shop.test", "https": false });
        let (status, body) = api.call("POST", "/domains", Some(domain)).await;
        assert!(status.is_success(), "{body}");
        assert_eq!(key_with_hosts(&host, "shop.test").await, key);

        let (status, body) = api.call("DELETE", "/domains/shop.test", None).await;
        assert!(status.is_success(), "{body}");
        assert_eq!(key_with_hosts(&host, "*").await, key);

        // A redeployment is refused because of another variable, but the domain is gone all the same.
        let domain = json!({ "project": "shop", "service": "web", "name": "shop.test", "https": false });
        assert!(api.call("POST", "/domains", Some(domain)).await.1["warning"].is_null());
        let variables = json!({ "variables": { "APP_URL": "${MUSTER_NOWHERE_URL}" } });
        assert!(api.call("PATCH", "/projects/shop/variables", Some(variables)).await.0.is_success());
        let (status, body) = api.call("DELETE", "/domains/shop.test", None).await;
        assert!(
            status == 200 && body["warning"].to_string().contains("muster projects redeploy shop"),
            "{body}"
        );
        server.stop().await;
    }
}
