//! Two teams own different resources of one Bridge, as layers.

use serde_json::{Value, json};

use super::{deletions, files, start, until, until_state};
use crate::fixture::simulate;
use crate::fleet::configs::assign;

#[tokio::test]
async fn each_layer_changes_rolls_back_and_deletes_only_its_own_resources() {
    simulate();
    let dir = tempfile::tempdir().unwrap();
    let (_server, operator, mut bridge) = start(&dir, &["ns/a=web", "ns/a=typo ns/b=web"]).await;
    let shop = json!({ "name": "shop", "files": files("shop/new=${attr:service.name}") });
    operator.call_ok("POST", "/configs", shop).await;
    let images = |bridge: &super::sim::Bridge| {
        let image = |(name, resource_json): (&String, &Value)| {
            format!("{name}={}", resource_json["spec"]["image"].as_str().unwrap())
        };
        bridge.cluster.iter().map(image).collect::<Vec<_>>().join(" ")
    };
    for (config, path) in [("layer/web", "/assignments/1"), ("layer/shop", "/assignments/2")] {
        assign(&operator, json!({ "config": config, "revision": 1 })).await;
        until_state(&operator, &mut bridge, path, "done").await;
    }
    let both = "ns/a=web ns/b=original ns/c=original shop/new=io.opentelemetry.operator-opamp-bridge";
    assert_eq!(images(&bridge), both);

    let request = json!({ "revision": 2, "strategy": { "on_failure": "rollback" } });
    operator.call_ok("POST", "/assignments/1/revision", request).await;
    until_state(&operator, &mut bridge, "/assignments/1", "rolled back").await;
    assert_eq!((images(&bridge).as_str(), bridge.deleted.len()), (both, 0));

    let impact = operator.call_ok("GET", "/assignments/2/clear-preview", Value::Null).await;
    assert_eq!(deletions(&impact), ["shop/new"]);
    operator.call_ok("DELETE", "/assignments/2?clear=true", Value::Null).await;
    until(&operator, &mut bridge, "/assignments", |all| all["total"] == 1).await;
    assert_eq!(images(&bridge), "ns/a=web ns/b=original ns/c=original");
}
