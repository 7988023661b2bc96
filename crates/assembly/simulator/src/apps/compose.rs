//! An app's Compose file, as its makers would publish it: without a deadline, a backup or any other option.

use serde_json::json;

use crate::models::host::DATA_PATH;
use crate::models::host::app::{
    APP_PATH, APP_PORT, Database, MIGRATE, Migrates, TRAITS, Traits, UPSTREAM, Version,
};

pub(super) fn file(traits: &Traits, version: Version) -> String {
    let image = format!("apps/{}:{}", traits.name, version.tag());
    let environment = json!({ TRAITS: serde_json::to_string(traits).unwrap() });
    let mut app = json!({ "image": image, "restart": "always", "environment": environment });
    let mut file = json!({});
    if let Some(check) = traits.health_check {
        app["healthcheck"] = json!({
            "test": ["CMD", "check"],
            "interval": format!("{}s", check.interval),
            "retries": check.retries,
            "start_period": format!("{}s", check.start_period),
        });
    }
    if traits.own_volume {
        app["volumes"] = json!([format!("files:{APP_PATH}")]);
        file["volumes"]["files"] = json!({});
    }
    if traits.database == Database::Postgres {
        app["depends_on"]["db"] = json!({ "condition": "service_started" });
        file["services"]["db"] =
            json!({ "image": "postgres:16", "restart": "always", "volumes": [format!("db:{DATA_PATH}")] });
        file["volumes"]["db"] = json!({});
    }
    if traits.migrates == Migrates::Job {
        app["depends_on"]["migrate"] = json!({ "condition": "service_completed_successfully" });
        file["services"]["migrate"] =
            json!({ "image": image, "command": MIGRATE, "environment": environment, "depends_on": ["db"] });
    }
    let domain = |port| json!({ "domains": { "name": "site.test", "port": port, "https": false } });
    if traits.behind_proxy {
        file["services"]["proxy"] = json!({
            "image": "nginx:1",
            "restart": "always",
            "environment": { UPSTREAM: "app" },
            "depends_on": ["app"],
            "x-muster": domain(80),
        });
    } else {
        app["x-muster"] = domain(APP_PORT);
    }
    file["services"]["app"] = app;
    format!("{file:#}\n")
}
