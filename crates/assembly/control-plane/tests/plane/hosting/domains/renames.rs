//! A renamed service has the protection of an update, and a rollback brings removed services back.

use host_proto::desired::{DesiredState, SERVICE_ADDRESSES};
use serde_json::{Value, json};
use testkit::ImageBehavior;

use super::{IngressHost, IngressStatus, ToServer};
use crate::fixture::{TestServer, simulate};
use crate::hosting::hosts::{Api, deploy_ok, files};

fn app(name: &str, image: &str) -> String {
    format!("services: {{{name}: {{image: '{image}', ports: ['3000'], x-muster: {{domains: shop.test}}}}}}")
}

async fn post(api: &Api<'_>, path: &str, body: Value) -> Value {
    let (status, response) = api.call("POST", path, Some(body)).await;
    assert!(status.is_success(), "{path}: {response}");
    response
}

async fn roll_back(api: &Api<'_>) {
    let started = post(api, "/projects/shop/rollback", json!({})).await;
    assert_eq!(api.outcome(&started["id"]).await.state, "done");
}

/// The service behind each domain that has an upstream.
fn served(state: &DesiredState) -> Vec<String> {
    let routes = state.ingress.iter().flat_map(|ingress| &ingress.routes);
    routes.filter(|route| !route.upstreams.is_empty()).map(|route| route.service.clone()).collect()
}

impl IngressHost {
    async fn until_served_by(&self, service: &str) {
        self.state(|state| (served(&state) == [service; 2]).then_some(())).await;
    }

    /// Every state since both domains were first served.
    fn states_in_service(&self) -> Vec<DesiredState> {
        let states = self.observed.lock().unwrap().states.clone();
        states.into_iter().skip_while(|state| served(state).len() < 2).collect()
    }
}

/// Runs a test on `web`, which has a declared domain, a manual one and a published port.
async fn with_web(test: impl AsyncFnOnce(&Api<'_>, &IngressHost)) {
    simulate();
    let dir = tempfile::tempdir().unwrap();
    let server = TestServer::start(dir.path()).await;
    let api = Api::admin(&server).await;
    let host = IngressHost::join_with(&server, &api, "h1", vec![SERVICE_ADDRESSES.to_owned()]).await;
    host.outbox.send(ToServer::IngressStatus(IngressStatus::default())).unwrap();
    deploy_ok(&api, &app("web", "web:1")).await;
    let domain = json!({"name": "www.shop.test", "project": "shop", "service": "web", "port": 3000});
    post(&api, "/domains", domain).await;
    host.until_served_by("shop/web").await;
    test(&api, &host).await;
    server.stop().await;
}

#[tokio::test]
async fn domains_and_ports_are_served_throughout_a_rename_and_its_rollback() {
    with_web(async |api, host| {
        let renamed = app("app", "web:2");
        let plan = post(api, "/projects/shop/plan", files(&renamed)).await;
        assert!(plan["text"].to_string().contains("takes over domain www.shop.test"), "{plan}");
        deploy_ok(api, &renamed).await;
        host.until_served_by("shop/app").await;
        assert_eq!(api.call("GET", "/services/shop/web", None).await.0, 404);
        roll_back(api).await;
        host.until_served_by("shop/web").await;
        assert_eq!(api.service("web").await.image, "web:1");
        for state in host.states_in_service() {
            assert_eq!(served(&state).len(), 2, "{:?}", state.ingress);
            let ports: Vec<_> =
                state.routes.iter().map(|route| (route.listen_port, route.upstreams.len())).collect();
            assert_eq!(ports, [(Some(30_000), 1)]);
        }
    })
    .await;
}

#[tokio::test]
async fn a_rename_that_fails_never_gets_a_request() {
    with_web(async |api, host| {
        let image = "docker.io/library/web:2".to_owned();
        host.observed.lock().unwrap().image_behaviors.insert(image, ImageBehavior::Crashes);
        let (_, started) = api.deploy(&app("app", "web:2")).await;
        assert_eq!(api.outcome(&started["id"]).await.state, "rolled back");
        for state in host.states_in_service() {
            assert_eq!(served(&state), ["shop/web"; 2]);
        }
        assert_eq!(api.deploy(&app("web", "web:1")).await.0, 204);
        let (_, project) = api.call("GET", "/projects/shop", None).await;
        assert_eq!(project["services"].as_array().unwrap().len(), 1, "{project}");
        assert!(!project["conditions"].to_string().contains("rolled_back"), "{project}");
    })
    .await;
}

#[tokio::test]
async fn an_unrelated_service_inherits_no_domain_and_a_rollback_returns_it() {
    with_web(async |api, host| {
        let unrelated = "services: {admin: {image: adminer, expose: [3000]}}";
        let plan = post(api, "/projects/shop/plan", files(unrelated)).await;
        assert!(
            plan["warnings"].to_string().contains("www.shop.test, which was added by hand, is removed"),
            "{plan}"
        );
        deploy_ok(api, unrelated).await;
        host.state(|state| served(&state).is_empty().then_some(())).await;
        roll_back(api).await;
        host.until_served_by("shop/web").await;
    })
    .await;
}

#[tokio::test]
async fn a_cached_address_leads_to_the_service_that_keeps_its_name_as_an_alias() {
    with_web(async |api, host| {
        let cached = host.state(|state| Some(state.dns.service_addresses.first()?.ip)).await;
        let renamed = app("app", "web:2").replace("ports:", "networks: {default: {aliases: [web]}}, ports:");
        deploy_ok(api, &renamed).await;
        let own =
            host.state(|state| (state.replicas.len() == 1).then(|| state.replicas[0].networks[0].ip)).await;
        let mut backends = Vec::new();
        for state in host.states_in_service() {
            let address = state.dns.service_addresses.into_iter().find(|address| address.ip == cached);
            backends = address.unwrap().backends;
            assert!(!backends.is_empty());
        }
        assert_eq!(backends, [own]);
    })
    .await;
}

#[tokio::test]
async fn a_service_with_a_volume_keeps_its_own_address_through_renames_and_their_rollbacks() {
    with_web(async |api, host| {
        let stateful = |name, image| {
            app(name, image).replace("ports:", "volumes: ['data:/data'], ports:") + "\nvolumes: {data: {}}"
        };
        let address = async || {
            host.state(|state| (state.replicas.len() == 1).then(|| state.replicas[0].networks[0].ip)).await
        };
        deploy_ok(api, &stateful("web", "web:1")).await;
        let cached = address().await;

        let image = "docker.io/library/web:2".to_owned();
        host.observed.lock().unwrap().image_behaviors.insert(image, ImageBehavior::Crashes);
        let (_, started) = api.deploy(&stateful("app", "web:2")).await;
        assert_eq!(api.outcome(&started["id"]).await.state, "rolled back");
        assert_eq!(address().await, cached);

        deploy_ok(api, &stateful("app", "web:3")).await;
        assert_eq!(address().await, cached);
        roll_back(api).await;
        assert_eq!(address().await, cached);
    })
    .await;
}
