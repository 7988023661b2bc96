//! Hosts that are ahead of the database, after a restore or a failover to a lagging replica, keep what they run.

use testkit::{until, until_some};

use super::guard::{Site, answer, deploy_blog, find_hold, write_store};
use super::hosts::{Api, deploy_ok};
use crate::fixture::simulate;

/// The tables that a deployment writes, each after those that it references.
const TABLES: [&str; 8] = [
    "project",
    "service",
    "service_release",
    "deployment",
    "deployment_item",
    "network_place",
    "replica",
    "sent_project",
];

async fn copy_tables(site: &Site) {
    let copies =
        TABLES.iter().chain(&["host"]).map(|it| format!("CREATE TABLE old_{it} AS SELECT * FROM {it}"));
    write_store(site.dir.path(), &copies.collect::<Vec<_>>().join(";")).await;
}

/// SQL that returns to the copies.
fn rewind() -> String {
    let rows = TABLES.map(|it| format!("INSERT INTO {it} SELECT * FROM old_{it}")).join(";");
    format!(
        "UPDATE host SET generation = (SELECT generation FROM old_host); DELETE FROM project; DELETE FROM sent_project; {rows}"
    )
}

#[tokio::test]
async fn services_that_were_updated_scaled_or_deleted_after_a_backup_stay_so_until_the_host_is_released() {
    simulate();
    let same = "same: {image: same}";
    let old = format!(
        "services: {{{same}, web: {{image: 'web:1'}}, gone: {{image: gone}}, pool: {{image: pool, scale: 2}}}}"
    );
    let site = Site::start(&old).await;
    let backed_up = site.containers();
    copy_tables(&site).await;
    let new = format!("services: {{{same}, web: {{image: 'web:2'}}, pool: {{image: pool}}}}");
    deploy_ok(&Api::admin(&site.server).await, &new).await;
    let running = site.containers();
    let restore =
        format!("{}; INSERT INTO setting (name, value) VALUES ('{}', '1')", rewind(), store::RESTORED_AT);
    let site = site.restart(&restore).await.restart("").await;
    let api = Api::admin(&site.server).await;
    assert_eq!(site.containers(), running);
    let listed: Vec<_> = site.state().replicas.into_iter().map(|it| it.replica_id.to_string()).collect();
    assert_eq!(listed, Vec::from_iter(running.intersection(&backed_up).cloned()));

    let effects = answer(&api, "host:h1", "release").await;
    for line in [
        "1 container that the database",
        "shop/gone returns",
        "shop/pool returns",
        "shop/web returns to release 1",
    ] {
        assert!(effects.contains(line), "{effects}");
    }
    until("the containers of the backup", || site.containers() == backed_up).await;
    site.server.stop().await;
}

#[tokio::test]
async fn a_database_that_falls_behind_a_connected_host_is_treated_as_restored() {
    simulate();
    let site = Site::start("services: {web: {image: 'web:1'}}").await;
    let api = Api::admin(&site.server).await;
    copy_tables(&site).await;
    deploy_blog(&api, 1).await;
    deploy_ok(&api, "services: {web: {image: 'web:2'}}").await;
    let (running, before) = (site.containers(), site.state());
    write_store(site.dir.path(), &rewind()).await;

    let files = serde_json::json!({ "files": [{ "name": "compose.yaml", "text": "services: {app: {image: wiki}}" }] });
    let (status, wiki) = api.call("POST", "/projects/wiki/deployments", Some(files)).await;
    assert!(status.is_success(), "{wiki}");
    // The hold counts the unknown containers once the host has reported them.
    until_some("a hold for both containers", async || {
        find_hold(&api, "host:h1").await.filter(|it| it["effects"].to_string().contains("2 containers"))
    })
    .await;
    assert!(find_hold(&api, "history:server").await.is_some());
    until("a new epoch", || site.state().epoch != before.epoch).await;

    answer(&api, "host:h1", "discard").await;
    assert!(site.state().adopt && site.containers().is_superset(&running));
    assert!(site.state().replicas.iter().all(|it| it.project == "wiki"), "{:?}", site.state().replicas);
    assert_eq!(find_hold(&api, "project:blog").await, None);
    site.server.stop().await;
}
