//! The editable resources of the hosting routes and of Git sources; see `server_base::http::editable`.

use hosting_core::services::deploy::{DeployError, current_request};
use hosting_model::hosting::FileKind;
use model::Role::{Admin, Operator};
use serde_json::json;
use server_base::http::editable::{Editable, Fields, Lookup, Resource, States, only, same_as};
use server_base::http::problem::ApiError;

use crate::context::Context;
use crate::{domains, telemetry};

pub const DEPLOY: &str = "POST /projects/{project}/deployments";
pub const SET_SOURCE: &str = "PUT /sources/{name}";
pub const SET_SECRET: &str = "PUT /projects/{project}/secrets/{name}";
const SECRET_WRITES: &[&str] = &[SET_SECRET, "DELETE /projects/{project}/secrets/{name}"];

pub fn editable() -> Vec<Editable<Context>> {
    vec![
        Resource::named(
            "Git source",
            Admin,
            &[SET_SOURCE, "POST /sources/{name}/domain", "DELETE /sources/{name}"],
        )
        .read_at("/sources/{name}")
        .listed_at("/sources", "/items", "Source")
        .loaded_by(|context, lookup| Box::pin(sources(context, lookup))),
        Resource::setting("project", Operator, &[DEPLOY])
            .read_at("/projects/{project}/source")
            .loaded_by(|context, lookup| Box::pin(files(context, lookup))),
        Resource::setting("list of variables", Operator, &["PATCH /projects/{project}/variables", DEPLOY])
            .read_at("/projects/{project}/variables")
            .loaded_by(|context, lookup| Box::pin(variables(context, lookup))),
        Resource::setting("project's kind", Operator, &["PUT /projects/{project}/kind"])
            .read_at("/projects/{project}")
            .loaded_by(|context, lookup| Box::pin(kind(context, lookup))),
        Resource::named("secret", Operator, SECRET_WRITES)
            .listed_at("/projects/{project}/secrets", "/items", "Secret")
            .loaded_by(|context, lookup| Box::pin(secrets(context, lookup))),
        Resource::setting(
            "registry credential",
            Admin,
            &["PUT /registries", "DELETE /registries/{registry}"],
        )
        .named_by("registry")
        .listed_at("/registries", "/items", "Registry")
        .loaded_by(|context, _| Box::pin(registries(context))),
        Resource::setting("registry grant", Admin, &["PATCH /registry-grants/{registry}"])
            .named_by("registry")
            .listed_at("/registry-grants", "/items", "RegistryGrant")
            .loaded_by(|context, _| Box::pin(grants(context))),
        Resource::named(
            "access policy",
            Operator,
            &["PATCH /domain-rules/{name}", "DELETE /domain-rules/{name}"],
        )
        .keyed_by(domain_key)
        .listed_at("/domain-rules", "/items", "DomainRules")
        .loaded_by(|context, lookup| Box::pin(domain_rules(context, lookup))),
        Resource::setting("ingress configuration", Admin, &["PATCH /ingress"])
            .read_at("/ingress")
            .loaded_by(|context, _| Box::pin(ingress(context))),
        Resource::setting(
            "DNS provider",
            Admin,
            &["PUT /ingress/dns-provider", "DELETE /ingress/dns-provider"],
        )
        .read_at("/ingress/dns-provider")
        .loaded_by(|context, _| Box::pin(dns_provider(context))),
        Resource::setting("host's mesh configuration", Operator, &["PUT /mesh/hosts/{host}"])
            .keyed_by(host_key)
            .listed_at("/mesh", "/hosts", "MeshHost")
            .loaded_by(|context, _| Box::pin(mesh(context))),
        Resource::setting("telemetry backend", Admin, &["PATCH /app-telemetry", "POST /app-telemetry/token"])
            .read_at("/app-telemetry")
            .loaded_by(|context, _| Box::pin(app_telemetry(context))),
    ]
}

async fn sources(context: Context, lookup: Lookup) -> Result<States, ApiError> {
    let name = Some(lookup.fields.get("name").to_owned()).filter(|name| !name.is_empty());
    let rows = context.store.git_sources(name).await?;
    Ok(rows
        .into_iter()
        .map(|row| (row.name, json!([row.settings, row.scope, row.sealed.ciphertext])))
        .collect())
}

async fn files(context: Context, lookup: Lookup) -> Result<States, ApiError> {
    match current_request(&context.store, lookup.fields.get("project")).await {
        Ok(request) => Ok(only(Some(json!([request.files, request.profiles, request.env_files])))),
        Err(DeployError::Store(error)) => Err(error.into()),
        // It has not been deployed.
        Err(_) => Ok(States::new()),
    }
}

async fn variables(context: Context, lookup: Lookup) -> Result<States, ApiError> {
    let stored = context.store.project_variables(lookup.fields.get("project").to_owned()).await?;
    let pairs: Vec<_> = stored.into_iter().map(|variable| (variable.name, variable.value)).collect();
    Ok(only((!pairs.is_empty()).then(|| json!(pairs))))
}

async fn kind(context: Context, lookup: Lookup) -> Result<States, ApiError> {
    let classification = context.store.classification(lookup.fields.get("project")).await?;
    Ok(only(Some(json!([classification.kind().as_str(), classification.production]))))
}

async fn secrets(context: Context, lookup: Lookup) -> Result<States, ApiError> {
    let Some(snapshot) = context.store.project(lookup.fields.get("project")).await? else {
        return Ok(States::new());
    };
    let files = context.store.files_of(snapshot.project.id.clone()).await?;
    let secrets = files.into_iter().filter(|file| file.kind == FileKind::Secret);
    Ok(secrets.map(|file| (file.name, json!(file.id.as_str()))).collect())
}

async fn registries(context: Context) -> Result<States, ApiError> {
    let mut states = States::new();
    for (credential, password) in context.store.registries().await? {
        states.insert(credential.registry, json!([credential.username, password.ciphertext]));
    }
    Ok(states)
}

async fn grants(context: Context) -> Result<States, ApiError> {
    let grants = context.store.registry_grants().await?.grants;
    Ok(grants.into_iter().map(|(registry, grant)| (registry, json!([grant.hosts, grant.projects]))).collect())
}

/// All spellings of a name and path have one key.
fn domain_key(fields: &Fields) -> String {
    let path = Some(fields.get("path")).filter(|path| !path.is_empty());
    let domain = domains::parse(fields.get("name"), path);
    domain.map(|domain| format!("{}{}", domain.name, domain.path)).unwrap_or_default()
}

async fn domain_rules(context: Context, lookup: Lookup) -> Result<States, ApiError> {
    let snapshot = context.services.ingress.snapshot().await?;
    let claims = snapshot.rows.domains.claims();
    let mut states = States::new();
    for rules in &snapshot.rows.rules {
        if domains::rules::is_visible(&lookup.caller, &claims, rules) {
            states.insert(format!("{}{}", rules.name, rules.access.path), json!(rules));
        }
    }
    Ok(states)
}

async fn ingress(context: Context) -> Result<States, ApiError> {
    let mut settings = context.services.ingress.snapshot().await?.rows.settings.clone();
    // The provider has its own routes.
    settings.dns = None;
    Ok(only(Some(json!(settings))))
}

async fn dns_provider(context: Context) -> Result<States, ApiError> {
    let snapshot = context.services.ingress.snapshot().await?;
    let secret = snapshot.rows.dns_secret.as_ref().map(|sealed| &sealed.ciphertext);
    Ok(only(snapshot.rows.settings.dns.as_ref().map(|provider| json!([provider, secret]))))
}

/// A request has the parameter `host`, and a list item the field `name`.
fn host_key(fields: &Fields) -> String {
    match fields.get("host") {
        "" => fields.get("name").to_owned(),
        host => host.to_owned(),
    }
}

async fn mesh(context: Context) -> Result<States, ApiError> {
    let mut states = States::new();
    for member in context.store.mesh_hosts().await? {
        // A route takes a host's ID in place of its name.
        states.insert(member.host.id.to_string(), same_as(&member.host.name));
        states.insert(member.host.name, json!(member.settings));
    }
    Ok(states)
}

async fn app_telemetry(context: Context) -> Result<States, ApiError> {
    let mut sealed = Vec::new();
    for name in [telemetry::SEALED_AS, telemetry::OWN_SEALED_AS] {
        sealed.extend(context.store.secret(name).await?.map(|secret| secret.ciphertext));
    }
    Ok(only((!sealed.is_empty()).then(|| json!(sealed))))
}
