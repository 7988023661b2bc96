//! Uploads, agent capabilities and accurate status in deployments, on simulated hosts.

use std::collections::BTreeMap;

use host_proto::ToServer;
use host_proto::message::{DockerFacts, EngineMetrics, Metrics, ReplicaStatus};
use host_proto::report::{ReplicaReport, ReplicaState};
use reqwest::StatusCode;
use serde_json::json;
use sha2::{Digest, Sha256};
use testkit::{HelloOptions, Machine, SimHost, until_async};

use super::hosts::{Api, deploy_ok};
use crate::fixture::{TestServer, simulate};

const BIND: &str = "services: {web: {image: 'web:1', volumes: ['./a:/a:ro']}}";

fn engine_metrics(facts: Option<DockerFacts>) -> ToServer {
    let engine = EngineMetrics { containers: 0, up: facts.is_some(), facts };
    ToServer::Metrics(Box::new(Metrics { engine, ..Metrics::default() }))
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn an_upload_is_verified_sealed_and_served_only_to_a_host_that_needs_it() {
    let dir = tempfile::tempdir().unwrap();
    let server = TestServer::start(dir.path()).await;
    let (api, admin) = (Api::admin(&server).await, server.hosting_admin().await);
    let other = api.join(&Machine::named("other")).await;
    let (_, current, _host) = api.live_host("current").await;
    let content = b"a private key in an uploaded file";
    let hash = hex::encode(Sha256::digest(content));
    let request = json!({
        "files": [{ "name": "compose.yaml", "text": BIND }],
        "uploads": { "./a": { "chunks": [hash], "files": 1, "size_bytes": 33 } },
    });
    let deploy = async || api.call("POST", "/projects/shop/deployments", Some(request.clone())).await.1;
    until_async("only the blob to be missing", async || {
        deploy().await.to_string().contains("was not uploaded")
    })
    .await;
    assert_eq!(admin.put_blob(&hash, vec![1]).await.unwrap_err().status(), Some(400));
    admin.put_blob(&hash, content.to_vec()).await.unwrap();
    assert_eq!(api.outcome(&deploy().await["id"]).await.state, "done");

    let (client, url) = (reqwest::Client::new(), format!("{}/api/agent/v1/blobs/{hash}", server.url()));
    let get = async |token: &str| client.get(&url).bearer_auth(token).send().await.unwrap();
    assert_eq!(get(current.host_token.expose()).await.bytes().await.unwrap().as_ref(), content);
    assert_eq!(get(other.host_token.expose()).await.status(), StatusCode::NOT_FOUND);
    assert_eq!(get("unknown").await.status(), StatusCode::UNAUTHORIZED);
    server.stop().await;
    for file in std::fs::read_dir(dir.path()).unwrap() {
        let bytes = std::fs::read(file.unwrap().path()).unwrap_or_default();
        assert!(!bytes.windows(content.len()).any(|it| it == content));
    }
}

#[tokio::test]
async fn unchanged_files_replace_a_failed_service_and_unknown_replicas_do_not_count_as_serving() {
    simulate();
    const WEB: &str = "services: {web: {image: 'web:1'}}";
    let dir = tempfile::tempdir().unwrap();
    let server = TestServer::start(dir.path()).await;
    let api = Api::admin(&server).await;
    let (machine, joined, host) = api.live_host("h1").await;
    deploy_ok(&api, WEB).await;
    let spec = host.observed.lock().unwrap().last().replicas[0].clone();
    api.disconnect("h1", host).await;
    let status = |state| {
        let ids = (spec.replica_id.clone(), spec.service_id.clone(), spec.release_id.clone());
        ToServer::ReplicaStatus(ReplicaStatus {
            replicas: vec![ReplicaReport::new(ids, &spec.spec_hash, state)],
            progress: None,
        })
    };
    let mut host =
        SimHost::connect(server.console, joined.host_token.expose(), &machine, HelloOptions::default()).await;
    host.send(status(ReplicaState::Restarting)).await;
    until_async("the failure", async || api.service("web").await.state == "failed").await;
    assert_eq!(api.deploy(WEB).await.0, StatusCode::CREATED);

    let old_ready =
        async || api.call("GET", "/deployments/2", None).await.1["services"][0]["old_ready"].clone();
    host.send(status(ReplicaState::Running)).await;
    until_async("the old release to serve", async || old_ready().await == 1).await;
    host.send(engine_metrics(None)).await;
    until_async("that to be unknown", async || old_ready().await == 0).await;
    server.stop().await;
}

#[tokio::test]
async fn a_global_service_moves_neither_the_data_nor_the_other_services_of_its_project() {
    simulate();
    let dir = tempfile::tempdir().unwrap();
    let server = TestServer::start(dir.path()).await;
    let api = Api::admin(&server).await;
    let _hosts = [api.live_host("h1").await, api.live_host("h2").await];
    let mut hosts = std::collections::BTreeSet::new();
    for version in 1..=2 {
        let text = json!({"services": {
            "node": {"image": "node:1", "volumes": ["./cache:/cache"], "deploy": {"mode": "global"}},
            "db": {"image": format!("db:{version}"), "volumes": ["./db:/db"]},
            "web": {"image": format!("web:{version}"), "depends_on": ["db"]},
        }});
        deploy_ok(&api, &text.to_string()).await;
        for name in ["db", "web"] {
            hosts.extend(api.service(name).await.replicas.into_iter().map(|it| it.host));
        }
    }
    assert_eq!((hosts.len(), api.service("node").await.ready), (1, 2));
    api.call("PATCH", &format!("/hosts/{}", hosts.first().unwrap()), Some(json!({"mode": "cordoned"}))).await;
    let (_, refused) = api.deploy("services: {db: {image: 'db:3', volumes: ['./db:/db']}}").await;
    assert!(refused.to_string().contains("does not have the volume"), "{refused}");
    server.stop().await;
}

mod full {
    use super::*;

    #[tokio::test(flavor = "multi_thread", worker_threads = 2)]
    #[ignore = "runs in make test-full"]
    async fn changing_one_file_of_a_large_bind_mount_stores_little_more_than_that_file() {
        let (dir, project) = (tempfile::tempdir().unwrap(), tempfile::tempdir().unwrap());
        let server = TestServer::start(dir.path()).await;
        let (api, admin) = (Api::admin(&server).await, server.hosting_admin().await);
        let (_, joined, _host) = api.live_host("h1").await;
        std::fs::write(project.path().join("compose.yaml"), format!("name: shop\n{BIND}")).unwrap();
        std::fs::create_dir(project.path().join("a")).unwrap();
        let write = |file: u32, blocks: u32| {
            let content = (0..blocks).flat_map(|block| Sha256::digest(format!("{file} {blocks} {block}")));
            std::fs::write(project.path().join(format!("a/{file:03}")), content.collect::<Vec<u8>>())
                .unwrap();
        };
        // Deploys, and returns the size of the database.
        let push = async |copy: &str| {
            let (origin, options) = (bundle::Origin::Local(|_| {}), bundle::Options::default());
            let sources =
                bundle::Project::open(&origin, project.path(), &options).unwrap().read(BTreeMap::new());
            let (request, mut packed) = sources.unwrap().pack(&origin, &options, &[]).unwrap();
            let blobs: BTreeMap<String, Vec<u8>> =
                packed.hashes().into_iter().map(|hash| (hash.clone(), packed.take(&hash).unwrap())).collect();
            for (hash, content) in &blobs {
                admin.put_blob(hash, content.clone()).await.unwrap();
            }
            let (_, deployment) = api.call("POST", "/projects/shop/deployments", Some(json!(request))).await;
            assert_eq!(api.outcome(&deployment["id"]).await.state, "done");
            if let Some((hash, content)) = blobs.first_key_value() {
                let get = reqwest::Client::new().get(format!("{}/api/agent/v1/blobs/{hash}", server.url()));
                let served = get.bearer_auth(joined.host_token.expose()).send().await.unwrap().bytes().await;
                assert!(served.unwrap() == *content, "{hash}");
            }
            store::DatabaseCopy::create(&dir.path().join("muster.db"), &project.path().join(copy)).unwrap();
            std::fs::metadata(project.path().join(copy)).unwrap().len()
        };
        // Each file has 20 kB. Sealing is slow in an unoptimised build.
        let files = if std::env::var_os("MUSTER_TEST_FULL").is_some() { 500 } else { 150 };
        (0..files).for_each(|file| write(file, 625));
        let before = push("before").await;
        // The first file grows, which moves all others and so changes every blob.
        write(0, 700);
        let added = push("after").await - before;
        let mounted = u64::from(files) * 20_000;
        assert!(before > mounted && added < 100_000 + mounted / 25, "{before} + {added}");
        server.stop().await;
    }
}
