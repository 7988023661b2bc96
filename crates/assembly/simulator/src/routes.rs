//! The write routes of the API, and the reason for each one that no operation calls.

use std::sync::LazyLock;

use serde_json::Value;

/// Whole routes or path prefixes, and why the simulation leaves their write routes out.
pub const EXEMPT: &[(&str, &str)] = &[
    ("/agent-binaries", NO_PROGRAMS),
    ("/host-upgrades", NO_PROGRAMS),
    ("/package", NO_PROGRAMS),
    ("/projects/{project}/builds", NO_IMAGES),
    ("/projects/{project}/image-updates", NO_IMAGES),
    ("/images", NO_IMAGES),
    ("/registr", NO_IMAGES),
    ("/blobs", "the model engine has no files to upload"),
    ("/file-restores", "the model hosts keep the writes to a volume, and no single files"),
    ("/imports", "an upload waits on a real thread, which stops the simulated clock; its load is a restore"),
    ("/domain", NO_TRAFFIC),
    ("/ingress", NO_TRAFFIC),
    ("/mesh", NO_TRAFFIC),
    ("/app-telemetry", NO_TRAFFIC),
    ("DELETE /backup-targets/{name}", "it is refused once the target has a backup"),
    ("/session", SIGN_IN),
    ("/sign-in", SIGN_IN),
    ("/users", SIGN_IN),
    ("/api-tokens", SIGN_IN),
    ("/attestation", "model agents keep the first trust anchor, and connect by one name"),
    ("/trust", NO_CREDENTIALS),
    ("/tokens/{id}/rotate", NO_CREDENTIALS),
    ("/connections", NO_CREDENTIALS),
    ("/agents/{uid}/custom-messages", NO_EFFECT),
    ("/agents/{uid}/samples", NO_RECORDS),
    ("/agents/{uid}/preview", NO_RECORDS),
    ("/rollout-policy", NO_RECORDS),
    ("/backup-key", NO_EFFECT),
    ("/configs/diff", NO_EFFECT),
    ("/variables/parse", NO_EFFECT),
    ("/views", NO_EFFECT),
    ("/setup", NO_EFFECT),
    ("/projects/{project}/app-files", NO_EFFECT),
    ("/projects/{project}/kind", "the model has no second project with the same data or rules"),
    ("/projects/{project}/additions", "it has the effect of PUT /sources/{name}, or none"),
    ("DELETE /agents/{uid}", "it has the effect of POST /agents/forget"),
    ("PUT /agents/{uid}/labels", "it has the effect of POST /labels"),
    ("DELETE /config-secrets/{name}", SAME_CONFIGS),
    (
        "POST /config-secrets/{name}/rollouts",
        "it sets a secret and rolls out a layer, which operations do by themselves",
    ),
    ("POST /configs/import", SAME_CONFIGS),
    ("DELETE /configs/{name}", SAME_CONFIGS),
    ("PATCH /configs/{name}", NO_EFFECT),
    ("DELETE /hosts/{host}", SAME_HOSTS),
    ("DELETE /hosts/{host}/plan", SAME_HOSTS),
    ("/join-tokens", SAME_HOSTS),
    ("/sources/{name}/domain", NO_TRAFFIC),
    (
        "POST /projects",
        "it sets variables, and then deploys or sets a source, which operations do by themselves",
    ),
    ("POST /previews", "it starts the same preview as a pull request"),
    ("/sources/{name}/pause", EVERY_PUSH),
    ("/sources/{name}/resume", EVERY_PUSH),
    ("/sources/{name}/deploy", EVERY_PUSH),
    ("/sources/{name}/promote", NO_IMAGES),
    ("/sources/{name}/hook", "it starts the same sync as the sync route"),
];
const NO_PROGRAMS: &str = "the models have no program to replace";
const NO_IMAGES: &str = "the model engine has no builder or registry";
const EVERY_PUSH: &str = "the model keeps no history of commits, and expects each push to be applied";
const NO_TRAFFIC: &str = "the model hosts carry no network traffic";
const NO_RECORDS: &str = "the model agents count records, but have none and no processors";
const SIGN_IN: &str = "every run has the same three users";
const NO_CREDENTIALS: &str = "the model agents keep the connection that they started with";
const SAME_CONFIGS: &str = "every run has the same configurations and secrets";
const SAME_HOSTS: &str = "every run has the same three hosts";
const NO_EFFECT: &str = "it changes nothing that runs";

/// Every write route, such as `POST /holds/{id}/release`.
pub static WRITE_ROUTES: LazyLock<Vec<String>> = LazyLock::new(|| {
    let document: Value = serde_json::from_str(include_str!("../../../../docs/api/openapi.json")).unwrap();
    let routes = document["paths"].as_object().unwrap().iter().flat_map(|(path, methods)| {
        let writes = methods.as_object().unwrap().keys().filter(|method| *method != "get");
        writes.map(move |method| format!("{} {}", method.to_uppercase(), path.trim_start_matches("/api/v1")))
    });
    routes.collect()
});

/// The route of a request. A literal segment takes precedence over a parameter.
pub(crate) fn find(method: &str, path: &str) -> Option<String> {
    let request = format!("{method} {}", path.split('?').next()?);
    let is_match = |route: &&String| {
        let mut pairs = route.split('/').zip(request.split('/'));
        route.split('/').count() == request.split('/').count()
            && pairs.all(|(a, b)| a == b || a.starts_with('{'))
    };
    WRITE_ROUTES.iter().filter(is_match).min_by_key(|route| route.matches('{').count()).cloned()
}
