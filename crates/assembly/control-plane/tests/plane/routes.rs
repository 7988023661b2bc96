//! Route authorization. The table lists every API operation; an operation that is in the OpenAPI document but not in
//! the table fails the test.

mod authorization;

use serde_json::{Value, json};

use crate::fixture::PASSWORD;

const UID: &str = "01010101-0101-0101-0101-010101010101";

/// Access level that an operation requires.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum RequiredAccess {
    Public,
    /// Any role, with a session rather than an API token.
    Session,
    Viewer,
    Operator,
    /// An operator's session, not an API token.
    OperatorSession,
    Admin,
    /// An administrator's session, not an API token.
    AdminSession,
}

use RequiredAccess::{Admin, AdminSession, Operator, OperatorSession, Public, Session, Viewer};

/// Rows of method, OpenAPI path, required access and request body.
fn table() -> Vec<(&'static str, &'static str, RequiredAccess, Value)> {
    let none = Value::Null;
    let files = json!([{ "name": "a.txt", "body": "a" }]);
    vec![
        ("GET", "/openapi.json", Public, none.clone()),
        ("POST", "/session", Public, json!({ "username": "nobody", "password": "wrong" })),
        ("GET", "/session", Viewer, none.clone()),
        ("POST", "/session/password", Session, json!({ "current": "wrong", "new": "long enough, this one" })),
        ("GET", "/session/scope", Viewer, none.clone()),
        ("GET", "/cluster", Viewer, none.clone()),
        ("GET", "/overview", Viewer, none.clone()),
        ("GET", "/events", Viewer, none.clone()),
        ("GET", "/agents", Viewer, none.clone()),
        ("GET", "/agents/attribute-keys", Viewer, none.clone()),
        ("GET", "/agents/{uid}", Viewer, none.clone()),
        ("GET", "/agents/{uid}/timeline", Viewer, none.clone()),
        ("GET", "/agents/{uid}/messages", Operator, none.clone()),
        ("DELETE", "/agents/{uid}", Operator, none.clone()),
        ("POST", "/agents/forget", Operator, json!({ "selector": "" })),
        ("GET", "/tokens", Viewer, none.clone()),
        ("POST", "/tokens", Operator, json!({ "label": "a" })),
        ("DELETE", "/tokens/{id}", Operator, none.clone()),
        ("GET", "/configs", Viewer, none.clone()),
        ("POST", "/configs", Operator, json!({ "name": "made", "files": files })),
        ("POST", "/configs/import", Operator, json!({ "agent": UID, "name": "other" })),
        ("POST", "/configs/check", Viewer, json!({ "files": files })),
        ("POST", "/configs/diff", Viewer, json!({ "from": { "files": files }, "to": { "files": files } })),
        ("GET", "/configs/{name}", Viewer, none.clone()),
        ("PATCH", "/configs/{name}", Operator, json!({ "description": "a" })),
        ("DELETE", "/configs/{name}", Operator, none.clone()),
        ("GET", "/configs/{name}/revisions", Viewer, none.clone()),
        ("POST", "/configs/{name}/revisions", Operator, json!({ "files": files })),
        ("GET", "/configs/{name}/revisions/{number}", Viewer, none.clone()),
        ("GET", "/configs/{name}/diff", Viewer, none.clone()),
        ("GET", "/config-secrets", Viewer, none.clone()),
        ("PUT", "/config-secrets/{name}", Operator, json!({ "content": "aHVudGVyMg==" })),
        ("POST", "/config-secrets/{name}/rollouts", Operator, json!({ "content": "aHVudGVyMg==" })),
        ("DELETE", "/config-secrets/{name}", Operator, none.clone()),
        ("GET", "/assignments", Viewer, none.clone()),
        ("POST", "/assignments", Operator, json!({ "config": "not-there", "selector": "a=b" })),
        ("POST", "/assignments/preview", Viewer, json!({ "config": "not-there", "selector": "a=b" })),
        ("GET", "/assignments/{id}", Viewer, none.clone()),
        ("PATCH", "/assignments/{id}", Operator, json!({ "priority": 1 })),
        ("DELETE", "/assignments/{id}", Operator, none.clone()),
        ("POST", "/assignments/{id}/revision", Operator, json!({ "revision": 1 })),
        ("POST", "/assignments/{id}/pause", Operator, json!({})),
        ("POST", "/assignments/{id}/resume", Operator, json!({})),
        ("POST", "/assignments/{id}/abort", Operator, json!({})),
        ("POST", "/deployments/{id}/approve", Operator, json!({})),
        ("GET", "/deployments/{id}/canary", Viewer, none.clone()),
        ("GET", "/assignments/{id}/clear-preview", Viewer, none.clone()),
        ("GET", "/agents/{uid}/config/rendered", Viewer, none.clone()),
        ("POST", "/agents/{uid}/config/preview", Viewer, json!({ "config": "not-there" })),
        ("GET", "/assignments/{id}/agents", Viewer, none.clone()),
        ("POST", "/assignments/{id}/approve", Operator, none.clone()),
        ("GET", "/assignments/{id}/timeline", Viewer, none.clone()),
        ("GET", "/throughput", Viewer, none.clone()),
        ("GET", "/agents/{uid}/pipelines", Viewer, none.clone()),
        ("GET", "/configs/{name}/pipelines", Viewer, none.clone()),
        ("PUT", "/agents/{uid}/config", Operator, json!({ "config": "not-there" })),
        ("DELETE", "/agents/{uid}/config", Operator, none.clone()),
        ("GET", "/agents/{uid}/labels", Viewer, none.clone()),
        ("PUT", "/agents/{uid}/labels", Operator, json!({ "labels": {} })),
        ("POST", "/labels", Operator, json!({ "selector": "a=b", "set": { "a": "b" } })),
        ("GET", "/views", Viewer, none.clone()),
        ("POST", "/views", Operator, json!({ "name": "a", "query": {} })),
        ("DELETE", "/views/{id}", Operator, none.clone()),
        ("GET", "/users", Admin, none.clone()),
        ("POST", "/users", AdminSession, json!({ "name": "made", "role": "viewer", "password": PASSWORD })),
        ("GET", "/users/{name}", Admin, none.clone()),
        ("PATCH", "/users/{name}", AdminSession, json!({ "role": "viewer" })),
        ("DELETE", "/users/{name}", Admin, none.clone()),
        ("GET", "/api-tokens", Viewer, none.clone()),
        ("POST", "/api-tokens", Session, json!({ "label": "a", "role": "viewer" })),
        ("DELETE", "/api-tokens/{id}", Viewer, none.clone()),
        ("GET", "/audit", Viewer, none.clone()),
        ("GET", "/audit/export", Admin, none.clone()),
        // Last, because it ends the session.
        ("DELETE", "/session", Session, none),
    ]
}

/// Rows for usage, previews, trust, restarts and custom messages.
fn trust() -> Vec<(&'static str, &'static str, RequiredAccess, Value)> {
    vec![
        ("GET", "/assignments/{id}/usage", Viewer, Value::Null),
        ("GET", "/telemetry/loss", Viewer, Value::Null),
        ("GET", "/telemetry/usage", Viewer, Value::Null),
        ("GET", "/assignments/{id}/delete-preview", Viewer, Value::Null),
        ("GET", "/agents/{uid}/config/unpin-preview", Viewer, Value::Null),
        ("POST", "/labels/preview", Operator, json!({ "selector": "a=b", "set": { "a": "b" } })),
        ("POST", "/config-secrets/{name}/preview", Operator, json!({ "content": "aHVudGVyMg==" })),
        ("GET", "/users/{name}/sessions", Admin, Value::Null),
        ("DELETE", "/users/{name}/sessions/{id}", Admin, Value::Null),
        ("GET", "/users/{name}/access", Admin, Value::Null),
        ("POST", "/users/{name}/access/take-over", AdminSession, Value::Null),
        ("GET", "/webhooks", Admin, Value::Null),
        ("POST", "/webhooks", Admin, json!({ "name": "", "url": "" })),
        ("DELETE", "/webhooks/{name}", Admin, Value::Null),
        ("POST", "/webhooks/{name}/test", Admin, Value::Null),
        ("GET", "/webhooks/{name}/deliveries", Admin, Value::Null),
        ("GET", "/rollout-policy", Viewer, Value::Null),
        ("PUT", "/rollout-policy", Admin, json!({ "on_findings": "stop" })),
        ("GET", "/attestation", Viewer, Value::Null),
        ("POST", "/attestation/names", Admin, json!({ "name": "gw.example" })),
        ("DELETE", "/attestation/names/{name}", Admin, Value::Null),
        ("POST", "/attestation/chain", Admin, json!({ "root": "", "chain": "", "key": "" })),
        ("DELETE", "/attestation/chain", Admin, Value::Null),
        ("GET", "/trust", Viewer, Value::Null),
        ("PATCH", "/trust/policy", Admin, json!({})),
        ("POST", "/trust/rules", Admin, json!({ "name": "a", "origin": "token", "selector": "" })),
        ("DELETE", "/trust/rules/{name}", Admin, Value::Null),
        ("POST", "/trust/authorities", Admin, Value::Null),
        ("DELETE", "/trust/authorities/{id}", Admin, Value::Null),
        ("GET", "/trust/agents", Viewer, Value::Null),
        ("GET", "/trust/agents/{uid}", Viewer, Value::Null),
        ("POST", "/trust/decisions", Operator, json!({ "action": "approve", "agents": [UID] })),
        ("POST", "/restarts", Operator, json!({ "agents": [UID] })),
        ("GET", "/restarts/{id}", Viewer, Value::Null),
        ("POST", "/agents/validate-config", Operator, json!({ "selector": "", "files": [] })),
        ("GET", "/ca.pem", Viewer, Value::Null),
        ("GET", "/agents/{uid}/output", Operator, Value::Null),
        ("POST", "/agents/{uid}/preview", Operator, json!({})),
        ("GET", "/agents/{uid}/samples", Operator, Value::Null),
        ("POST", "/agents/{uid}/samples", Operator, json!({})),
        ("POST", "/agents/{uid}/samples/plan", Operator, json!({})),
        ("GET", "/agents/{uid}/samples/{id}", Operator, Value::Null),
        ("PATCH", "/agents/{uid}/samples/{id}", Operator, json!({ "saved": true })),
        ("DELETE", "/agents/{uid}/samples/{id}", Operator, Value::Null),
        ("GET", "/agents/{uid}/samples/{id}/otlp", Operator, Value::Null),
        ("GET", "/agents/{uid}/custom-messages", Operator, Value::Null),
        ("POST", "/agents/{uid}/custom-messages", Operator, json!({ "capability": "a.b", "type": "c" })),
    ]
}

/// Rows for single sign-on, second factors and CI rules.
fn sign_in() -> Vec<(&'static str, &'static str, RequiredAccess, Value)> {
    let rule = json!({ "name": "a", "issuer": "", "claims": {}, "role": "viewer" });
    vec![
        ("GET", "/sign-in", Public, Value::Null),
        ("GET", "/sign-in/sso/start", Public, Value::Null),
        ("GET", "/sign-in/sso/callback", Public, Value::Null),
        ("POST", "/sign-in/sso/token", Public, json!({})),
        ("POST", "/sign-in/totp", Public, json!({})),
        ("POST", "/sign-in/invite", Public, json!({})),
        ("POST", "/sign-in/ci", Public, json!({ "rule": "a", "token": "a" })),
        ("GET", "/sign-in/settings", Admin, Value::Null),
        ("PUT", "/sign-in/provider", AdminSession, json!({ "issuer": "", "client_id": "a" })),
        ("DELETE", "/sign-in/provider", AdminSession, Value::Null),
        ("PUT", "/sign-in/groups", AdminSession, json!({ "name": "a", "role": "viewer" })),
        ("DELETE", "/sign-in/groups/{name}", AdminSession, Value::Null),
        ("PUT", "/sign-in/password", AdminSession, json!({ "enabled": true })),
        ("GET", "/sign-in/ci-rules", Admin, Value::Null),
        ("POST", "/sign-in/ci-rules", AdminSession, rule),
        ("DELETE", "/sign-in/ci-rules/{name}", Admin, Value::Null),
        ("GET", "/session/totp", Session, Value::Null),
        ("POST", "/session/totp", Session, json!({ "password": "" })),
        ("POST", "/session/totp/confirm", Session, json!({ "code": "1" })),
        ("POST", "/session/totp/disable", Session, json!({ "code": "1" })),
        ("DELETE", "/users/{name}/totp", AdminSession, Value::Null),
    ]
}

/// Rows for packages and connection settings.
fn offers() -> Vec<(&'static str, &'static str, RequiredAccess, Value)> {
    vec![
        ("GET", "/package-key", Viewer, Value::Null),
        ("PUT", "/package-key", Admin, json!({ "public_key": "" })),
        (
            "PUT",
            "/packages/{name}/versions/{version}/signature",
            Operator,
            json!({ "platform": "", "signature": "" }),
        ),
        ("GET", "/packages", Viewer, Value::Null),
        ("GET", "/packages/{name}", Viewer, Value::Null),
        ("DELETE", "/packages/{name}", Operator, Value::Null),
        ("PUT", "/packages/{name}/versions/{version}", Operator, json!({})),
        ("DELETE", "/packages/{name}/versions/{version}", Operator, Value::Null),
        ("GET", "/connections", Viewer, Value::Null),
        ("GET", "/connections/{name}", Viewer, Value::Null),
        ("PUT", "/connections/{name}", Operator, json!({})),
        ("DELETE", "/connections/{name}", Operator, Value::Null),
        ("GET", "/tokens/{id}/revoke-preview", Operator, Value::Null),
        ("POST", "/tokens/{id}/rotate", Operator, Value::Null),
        ("GET", "/token-rotations", Viewer, Value::Null),
        ("GET", "/agents/{uid}/assignments", Viewer, Value::Null),
    ]
}

/// Rows for hosts and their workloads.
fn hosting() -> Vec<(&'static str, &'static str, RequiredAccess, Value)> {
    let none = Value::Null;
    let compose = json!({ "files": [{ "name": "c.yaml", "text": "services: {web: {image: nginx}}" }] });
    vec![
        ("POST", "/projects/{project}/builds", Operator, compose.clone()),
        ("POST", "/projects/{project}/rehearsals", Operator, compose.clone()),
        ("POST", "/projects/{project}/services/{service}/runs", Operator, json!({})),
        ("GET", "/jobs", Viewer, none.clone()),
        ("GET", "/tasks", Viewer, none.clone()),
        ("GET", "/tasks/{id}", Viewer, none.clone()),
        ("GET", "/tasks/{id}/log", Operator, none.clone()),
        ("POST", "/tasks/{id}/cancel", Operator, none.clone()),
        ("POST", "/blobs/missing", Operator, json!({ "items": [] })),
        ("PUT", "/blobs/{sha256}", Operator, none.clone()),
        ("GET", "/hosts", Viewer, none.clone()),
        ("GET", "/hosts/{host}", Viewer, none.clone()),
        ("PATCH", "/hosts/{host}", Operator, json!({ "mode": "cordoned" })),
        ("DELETE", "/hosts/{host}", Operator, none.clone()),
        ("GET", "/mesh", Viewer, none.clone()),
        ("PUT", "/mesh/hosts/{host}", Operator, json!({ "mtu": 1400 })),
        ("GET", "/hosts/{host}/log", Viewer, none.clone()),
        ("GET", "/hosts/{host}/compose-projects", Viewer, none.clone()),
        ("GET", "/projects/{project}/adoption", Viewer, none.clone()),
        ("GET", "/failover", Viewer, none.clone()),
        ("GET", "/hosts/{host}/drain", Viewer, none.clone()),
        ("GET", "/usage", Viewer, none.clone()),
        ("GET", "/hosts/{host}/usage", Viewer, none.clone()),
        ("GET", "/domains/{name}/usage", Viewer, none.clone()),
        ("POST", "/hosts/{host}/rotate-token", Operator, none.clone()),
        ("GET", "/services/{project}/{service}/usage", Viewer, none.clone()),
        ("GET", "/services/{project}/{service}/placement", Viewer, none.clone()),
        ("POST", "/hosts/{host}/drain", Operator, json!({})),
        ("POST", "/hosts/{host}/undrain", Operator, none.clone()),
        ("POST", "/hosts/{host}/failover", Operator, none.clone()),
        ("POST", "/hosts/{host}/fence", Admin, json!({})),
        ("POST", "/hosts/{host}/recover", Admin, json!({})),
        ("GET", "/services/{project}/{service}/stream", Operator, none.clone()),
        ("PUT", "/agent-binaries/{sha256}", Admin, none.clone()),
        ("GET", "/host-upgrades", Viewer, none.clone()),
        ("POST", "/host-upgrades", Admin, json!({})),
        ("GET", "/host-upgrades/{id}", Viewer, none.clone()),
        ("POST", "/host-upgrades/{id}/cancel", Admin, none.clone()),
        ("GET", "/supervisor/install", Viewer, none.clone()),
        ("GET", "/join-tokens", Viewer, none.clone()),
        ("POST", "/join-tokens", Operator, json!({})),
        ("DELETE", "/join-tokens/{id}", Operator, none.clone()),
        ("GET", "/projects", Viewer, none.clone()),
        ("GET", "/projects/{project}", Viewer, none.clone()),
        ("POST", "/projects/{project}/plan", Operator, compose.clone()),
        ("POST", "/projects/{project}/deployments", Operator, compose),
        ("DELETE", "/projects/{project}", Operator, none.clone()),
        ("PUT", "/projects/{project}/kind", Operator, json!({ "kind": "none" })),
        ("GET", "/app-telemetry", Viewer, none.clone()),
        ("PATCH", "/app-telemetry", Admin, json!({})),
        ("GET", "/deployments", Viewer, none.clone()),
        ("GET", "/deployments/{id}", Viewer, none.clone()),
        ("POST", "/deployments/{id}/abort", Operator, json!({})),
        ("POST", "/deployments/{id}/undo", Operator, json!({})),
        ("POST", "/projects/{project}/rollback", Operator, json!({})),
        ("POST", "/projects/{project}/restart", Operator, none.clone()),
        ("POST", "/projects/{project}/stop", Operator, none.clone()),
        ("POST", "/projects/{project}/start", Operator, none.clone()),
        ("POST", "/variables/parse", Operator, json!({ "text": "A=1" })),
        ("GET", "/services", Viewer, none.clone()),
        ("GET", "/services/{project}/{service}", Viewer, none.clone()),
        ("DELETE", "/services/{project}/{service}", Operator, none.clone()),
        ("GET", "/services/{project}/{service}/releases", Viewer, none.clone()),
        ("POST", "/services/{project}/{service}/rollback", Operator, json!({})),
        ("POST", "/services/{project}/{service}/scale", Operator, json!({ "replicas": 2 })),
        ("POST", "/services/{project}/{service}/restart", Operator, none.clone()),
        ("POST", "/services/{project}/{service}/stop", Operator, none.clone()),
        ("POST", "/services/{project}/{service}/start", Operator, none.clone()),
        ("GET", "/services/{project}/{service}/logs", Viewer, none.clone()),
        ("GET", "/projects/{project}/logs", Viewer, none.clone()),
        ("GET", "/projects/{project}/secrets", Viewer, none.clone()),
        ("PUT", "/projects/{project}/secrets/{name}", Operator, json!({ "content": "YQ==" })),
        ("DELETE", "/projects/{project}/secrets/{name}", Operator, none.clone()),
    ]
}

/// Rows for domains and the ingress.
fn ingress() -> Vec<(&'static str, &'static str, RequiredAccess, Value)> {
    let none = Value::Null;
    vec![
        ("GET", "/domains", Viewer, none.clone()),
        ("POST", "/domains", Operator, json!({ "name": "a.test", "project": "a", "service": "a" })),
        ("DELETE", "/domains/{name}", Operator, none.clone()),
        ("GET", "/domains/{name}/access", Viewer, none.clone()),
        ("POST", "/domains/{name}/retry", Operator, none.clone()),
        ("GET", "/ingress", Viewer, none.clone()),
        ("PATCH", "/ingress", Admin, json!({})),
        ("GET", "/ingress/certificates", Viewer, none.clone()),
        ("POST", "/ingress/certificates", Admin, json!({ "chain_pem": "", "key_pem": "" })),
        ("DELETE", "/ingress/certificates/{id}", Admin, none.clone()),
    ]
}

/// Rows for registries, images, volumes and backups.
fn storage() -> Vec<(&'static str, &'static str, RequiredAccess, Value)> {
    let none = Value::Null;
    vec![
        ("GET", "/projects/{project}/rehearsals", Viewer, none.clone()),
        ("GET", "/projects/{project}/rehearsals/{id}", Viewer, none.clone()),
        ("POST", "/projects/{project}/rehearsals/{id}/cancel", Operator, none.clone()),
        ("GET", "/projects/{project}/image-updates", Viewer, none.clone()),
        ("POST", "/projects/{project}/image-updates", Operator, json!({ "digests": {} })),
        ("POST", "/projects/{project}/image-updates/check", Operator, json!({})),
        ("GET", "/registries", Viewer, none.clone()),
        ("GET", "/registry-grants", Viewer, none.clone()),
        ("PATCH", "/registry-grants/{registry}", Admin, json!({})),
        ("PUT", "/registries", Admin, json!({ "registry": "r.example", "username": "a", "password": "b" })),
        ("DELETE", "/registries/{registry}", Admin, none.clone()),
        ("GET", "/images", Viewer, none.clone()),
        ("DELETE", "/images", Operator, none.clone()),
        ("POST", "/images/prune", Admin, json!({})),
        ("GET", "/trash", Viewer, none.clone()),
        ("DELETE", "/trash/{id}", Admin, none.clone()),
        ("POST", "/trash/{id}/restore", Operator, none.clone()),
        ("GET", "/volumes", Viewer, none.clone()),
        ("DELETE", "/volumes/{id}", Admin, none.clone()),
        ("GET", "/backups", Viewer, none.clone()),
        ("POST", "/backups", Operator, json!({ "project": "a", "volume": "b" })),
        ("GET", "/backups/{id}", Viewer, none.clone()),
        ("DELETE", "/backups/{id}", Admin, none.clone()),
        ("PUT", "/backup-schedules", Operator, json!({ "project": "a", "volume": "b", "cron": "@daily" })),
        ("DELETE", "/backup-schedules", Operator, none.clone()),
        ("GET", "/restore-tests", Viewer, none.clone()),
        ("POST", "/restore-tests", Operator, json!({ "project": "a", "volume": "b" })),
        ("GET", "/restore-tests/{id}", Viewer, none.clone()),
        ("POST", "/services/{project}/{service}/move", Operator, json!({})),
        ("GET", "/moves", Viewer, none.clone()),
        ("GET", "/moves/{id}", Viewer, none.clone()),
        ("POST", "/moves/{id}/cancel", Operator, json!({})),
        ("GET", "/restores", Viewer, none.clone()),
        ("POST", "/restores", Operator, json!({})),
        ("GET", "/restores/{id}", Viewer, none.clone()),
        ("POST", "/restores/{id}/cancel", Operator, none.clone()),
        ("POST", "/restores/{id}/undo", Operator, none.clone()),
        ("GET", "/restore-points", Viewer, none.clone()),
        ("POST", "/project-backups", Operator, json!({ "project": "a" })),
        ("GET", "/project-backups/{id}", Viewer, none.clone()),
        ("GET", "/backup-targets", Viewer, none.clone()),
        (
            "PUT",
            "/backup-targets/{name}",
            Admin,
            json!({ "location": "", "access_key_id": "", "secret_access_key": "" }),
        ),
        ("DELETE", "/backup-targets/{name}", Admin, none.clone()),
        ("POST", "/backup-targets/{name}/scan", Operator, none.clone()),
        ("GET", "/server-backup", Admin, none.clone()),
        ("POST", "/backup-key/recovery-file", Admin, none.clone()),
        ("POST", "/backup-key/import", Admin, json!({ "text": "" })),
        ("POST", "/backup-key/export", Admin, none),
    ]
}

/// Rows for the files of backups, and for outside dumps.
fn backup_data() -> Vec<(&'static str, &'static str, RequiredAccess, Value)> {
    let file = json!({ "backup": "a", "path": "a" });
    vec![
        ("GET", "/backups/{id}/files", Operator, Value::Null),
        ("GET", "/backups/{id}/download", Operator, Value::Null),
        ("POST", "/file-restores", Operator, file.clone()),
        ("POST", "/file-restores/plan", Operator, file),
        ("GET", "/file-restores/{id}", Operator, Value::Null),
        ("POST", "/imports", Operator, json!({ "project": "a", "volume": "b" })),
        ("PATCH", "/imports/{id}", Operator, Value::Null),
        ("DELETE", "/imports/{id}", Operator, Value::Null),
        ("POST", "/imports/{id}/finish", Operator, json!({ "size_bytes": 0 })),
    ]
}

/// Rows for alerts.
fn alerts() -> Vec<(&'static str, &'static str, RequiredAccess, Value)> {
    vec![
        ("POST", "/assignments/{id}/retry", Operator, json!({})),
        ("GET", "/status", Viewer, Value::Null),
        ("GET", "/setup", Admin, Value::Null),
        ("PUT", "/setup/{name}", Admin, json!({ "dismissed": true })),
        ("GET", "/holds", Viewer, Value::Null),
        ("POST", "/holds/{id}/release", Operator, json!({ "effects": [] })),
        ("POST", "/holds/{id}/discard", Operator, json!({ "effects": [] })),
        ("GET", "/alerts", Viewer, Value::Null),
        ("GET", "/alerts/history", Viewer, Value::Null),
        ("GET", "/alert-rules", Viewer, Value::Null),
        ("PATCH", "/alert-rules/{name}", Admin, json!({})),
        ("GET", "/alert-silences", Viewer, Value::Null),
        ("POST", "/alert-silences", Operator, json!({ "duration_seconds": 0 })),
        ("DELETE", "/alert-silences/{id}", Operator, Value::Null),
        ("GET", "/alert-channels", Admin, Value::Null),
        ("POST", "/alert-channels", Admin, json!({ "name": "", "kind": "", "destination": {} })),
        ("PATCH", "/alert-channels/{name}", Admin, json!({})),
        ("DELETE", "/alert-channels/{name}", Admin, Value::Null),
        ("POST", "/alert-channels/{name}/test", Admin, Value::Null),
    ]
}

/// Rows for access rules and the DNS provider.
fn domain_rules() -> Vec<(&'static str, &'static str, RequiredAccess, Value)> {
    let domain = json!({ "name": "a.test", "project": "a", "service": "a" });
    let provider = json!({ "kind": "none", "zones": [] });
    vec![
        ("GET", "/domain-rules", Viewer, Value::Null),
        ("POST", "/domain-rules", Operator, json!({ "domain": domain, "rules": {} })),
        ("PATCH", "/domain-rules/{name}", Operator, json!({})),
        ("DELETE", "/domain-rules/{name}", Operator, Value::Null),
        ("GET", "/ingress/dns-provider", Viewer, Value::Null),
        ("PUT", "/ingress/dns-provider", Admin, json!({ "provider": provider, "secret": "" })),
        ("DELETE", "/ingress/dns-provider", Admin, Value::Null),
    ]
}

/// Rows for stored sources and Git sources.
fn sources() -> Vec<(&'static str, &'static str, RequiredAccess, Value)> {
    vec![
        ("POST", "/projects/{project}/additions", Operator, json!({ "volumes": ["/data"] })),
        ("POST", "/projects/{project}/app-files", Operator, json!({ "image": "web:1" })),
        ("GET", "/projects/{project}/source", Operator, Value::Null),
        ("GET", "/projects/{project}/choices", Operator, Value::Null),
        ("GET", "/projects/{project}/variables", Viewer, Value::Null),
        ("PATCH", "/projects/{project}/variables", Operator, json!({ "variables": { "A": "b" } })),
        ("GET", "/previews", Viewer, Value::Null),
        ("POST", "/previews", Operator, json!({ "source": "a", "branch": "b" })),
        ("POST", "/previews/{name}/reset", Operator, Value::Null),
        ("DELETE", "/previews/{name}", Operator, Value::Null),
        ("GET", "/sources", Viewer, Value::Null),
        ("GET", "/sources/{name}", Viewer, Value::Null),
        ("PUT", "/sources/{name}", AdminSession, json!({ "settings": {} })),
        ("DELETE", "/sources/{name}", Admin, Value::Null),
        ("POST", "/sources/{name}/sync", Operator, Value::Null),
        ("POST", "/sources/{name}/pause", Operator, Value::Null),
        ("POST", "/sources/{name}/resume", Operator, Value::Null),
        ("POST", "/sources/{name}/deploy", Operator, json!({ "commit": "0" })),
        ("POST", "/sources/{name}/promote", Operator, json!({ "commit": "0" })),
        ("POST", "/sources/{name}/approve", OperatorSession, json!({ "commit": "0" })),
        ("POST", "/sources/{name}/hook", Public, Value::Null),
        ("POST", "/sources/{name}/domain", AdminSession, json!({ "domain": null })),
        ("POST", "/projects", Operator, json!({ "name": "" })),
        ("POST", "/app-telemetry/token", Admin, json!({})),
    ]
}

/// Rows for the plans of hosting changes, which need the same access as the changes.
fn plans() -> Vec<(&'static str, &'static str, RequiredAccess, Value)> {
    let planned = [
        ("PATCH", "/hosts/{host}/plan"),
        ("DELETE", "/hosts/{host}/plan"),
        ("POST", "/hosts/{host}/drain/plan"),
        ("POST", "/hosts/{host}/undrain/plan"),
        ("POST", "/hosts/{host}/failover/plan"),
        ("POST", "/hosts/{host}/fence/plan"),
        ("POST", "/hosts/{host}/recover/plan"),
        ("DELETE", "/projects/{project}/plan"),
        ("POST", "/projects/{project}/image-updates/plan"),
        ("POST", "/deployments/{id}/abort/plan"),
        ("POST", "/deployments/{id}/undo/plan"),
        ("POST", "/projects/{project}/rollback/plan"),
        ("POST", "/projects/{project}/restart/plan"),
        ("POST", "/projects/{project}/stop/plan"),
        ("POST", "/projects/{project}/start/plan"),
        ("POST", "/deployments/{id}/approve/plan"),
        ("DELETE", "/services/{project}/{service}/plan"),
        ("POST", "/services/{project}/{service}/rollback/plan"),
        ("POST", "/services/{project}/{service}/scale/plan"),
        ("POST", "/services/{project}/{service}/restart/plan"),
        ("POST", "/services/{project}/{service}/stop/plan"),
        ("POST", "/services/{project}/{service}/start/plan"),
        ("DELETE", "/trash/{id}/plan"),
        ("POST", "/trash/{id}/restore/plan"),
        ("DELETE", "/volumes/{id}/plan"),
        ("PUT", "/backup-schedules/plan"),
        ("POST", "/restores/plan"),
        ("POST", "/restores/{id}/cancel/plan"),
        ("POST", "/restores/{id}/undo/plan"),
        ("POST", "/project-backups/plan"),
        ("POST", "/services/{project}/{service}/move/plan"),
        ("POST", "/moves/{id}/cancel/plan"),
    ];
    let changes = [hosting(), ingress(), storage(), table()].concat();
    let row = |(method, path): (&'static str, &'static str)| {
        let change = changes.iter().find(|it| it.0 == method && path.strip_suffix("/plan") == Some(it.1));
        let (_, _, access, body) = change.unwrap_or_else(|| panic!("{method} {path} plans no change"));
        (method, path, *access, body.clone())
    };
    planned.map(row).into()
}

/// Every operation; the one that ends the session comes last.
fn operations() -> Vec<(&'static str, &'static str, RequiredAccess, Value)> {
    hosting()
        .into_iter()
        .chain(ingress())
        .chain(storage())
        .chain(backup_data())
        .chain(plans())
        .chain(offers())
        .chain(trust())
        .chain(sign_in())
        .chain(alerts())
        .chain(sources())
        .chain(domain_rules())
        .chain(table())
        .collect()
}
