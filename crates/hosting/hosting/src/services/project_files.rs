//! Routes for project secrets and registry credentials. Their contents are write-only.

use api_base::secrets::SetSecret;
use axum::Json;
use axum::extract::State;
use axum::http::StatusCode;
use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use host_proto::id::ProjectId;
use hosting_api::services::{Registry, RegistryList, Secret as SecretJson, SecretList, SetRegistry};
use hosting_core::services::allocate::{random, unsigned_millis};
use hosting_core::services::files::{Content, MAX_FILE_BYTES, registry_sealed_as};
use hosting_model::hosting::{FileKind, RegistryCredential};
use hosting_model::service::is_registry;
use model::Role;
use server_base::clock;
use server_base::clock::rfc3339;
use server_base::http::caller::Caller;
use server_base::http::problem::ApiError;
use server_base::http::request::{Body, LargeBody, PathParam, PathParams};

use super::projects::{find, project_name};
use crate::context::Context;

/// Lists the secrets of a project, without their contents.
#[utoipa::path(get, path = "/projects/{project}/secrets", operation_id = "list_secrets", tag = "services",
    params(("project" = String, Path, description = "The project's name.")),
    responses((status = OK, description = "The results, sorted by name.", body = SecretList)))]
pub(super) async fn list(
    State(context): State<Context>,
    _: Caller,
    PathParam(project): PathParam,
) -> Result<Json<SecretList>, ApiError> {
    let snapshot = find(&context, &project).await?;
    let files = context.store.files_of(snapshot.project.id.clone()).await?;
    let items = files.into_iter().filter(|file| file.kind == FileKind::Secret).map(|file| {
        let key = (file.kind, file.name.clone());
        let mut used_by = Vec::new();
        let mut outdated_in = Vec::new();
        for service in &snapshot.services {
            let current = service.current.as_ref().and_then(|id| snapshot.releases.get(id));
            let mut releases = snapshot.desired(service).release.into_iter().chain(current);
            let Some(mounted) = releases.find_map(|release| release.files.get(&key)) else { continue };
            used_by.push(service.name.clone());
            if *mounted != file.id {
                outdated_in.push(service.name.clone());
            }
        }
        SecretJson {
            used_by,
            outdated_in,
            name: file.name.clone(),
            version: file.number,
            size_bytes: file.size_bytes,
            created_by: file.created_by.clone(),
            created_at: rfc3339(file.created_at),
        }
    });
    Ok(Json(SecretList { items: items.collect() }))
}

/// Sets a project secret; running services get it on their next deployment. Requires the operator role.
#[utoipa::path(put, path = "/projects/{project}/secrets/{name}", operation_id = "set_secret", tag = "services",
    request_body = SetSecret,
    params(("project" = String, Path, description = "The project's name; it need not be deployed yet."),
        ("name" = String, Path, description = "The secret's name.")),
    responses((status = NO_CONTENT, description = "Saved.")))]
pub(super) async fn set(
    State(context): State<Context>,
    caller: Caller,
    PathParams((project, name)): PathParams<(String, String)>,
    LargeBody(body): LargeBody<SetSecret>,
) -> Result<StatusCode, ApiError> {
    caller.require(Role::Operator)?;
    let project = project_name(&project)?;
    let field = |text: String| ApiError::unprocessable(Some("content".to_owned()), text);
    if !hosting_model::service::is_resource_name(&name) {
        let text = "invalid secret name; use up to 100 letters, digits, dots, underscores and hyphens";
        return Err(ApiError::parameter("name", text));
    }
    let bytes = STANDARD.decode(&body.content).map_err(|_| field("content must be base64".to_owned()))?;
    if bytes.len() > MAX_FILE_BYTES {
        return Err(field(format!("a secret must be at most {MAX_FILE_BYTES} bytes")));
    }
    let now = clock::now();
    let id = ProjectId::generate(unsigned_millis(now), random()?);
    let id = context.store.reserve_project(id, project.clone(), now).await?;
    let author = caller.name();
    let content =
        Content { project: &id, kind: FileKind::Secret, name: &name, bytes: &bytes, author: &author };
    let entry = caller.entry("secret.set", format!("secret/{project}/{name}"));
    context.services.store_file(content, entry).await.map_err(|error| ApiError::internal(&error))?;
    // Previews take their secrets as they take their variables.
    context.services.variable_changes.send_replace(());
    context.hub.projects_changed([project]);
    Ok(StatusCode::NO_CONTENT)
}

/// Removes a secret; replicas that have it keep it until they are replaced. Requires the operator role.
#[utoipa::path(delete, path = "/projects/{project}/secrets/{name}", operation_id = "remove_secret", tag = "services",
    params(("project" = String, Path, description = "The project's name."),
        ("name" = String, Path, description = "The secret's name.")),
    responses((status = NO_CONTENT, description = "Deleted. New deployments cannot reference it.")))]
pub(super) async fn remove(
    State(context): State<Context>,
    caller: Caller,
    PathParams((project, name)): PathParams<(String, String)>,
) -> Result<StatusCode, ApiError> {
    caller.require(Role::Operator)?;
    let snapshot = find(&context, &project).await?;
    let entry = caller.entry("secret.remove", format!("secret/{project}/{name}"));
    let removed = context
        .store
        .remove_file(snapshot.project.id, FileKind::Secret, name.clone(), clock::now(), entry)
        .await?;
    if !removed {
        return Err(ApiError::not_found(format!("there is no secret {project}/{name}")));
    }
    context.services.variable_changes.send_replace(());
    context.hub.projects_changed([project]);
    Ok(StatusCode::NO_CONTENT)
}

/// Lists credentials for registries, without their passwords.
#[utoipa::path(get, path = "/registries", operation_id = "list_registries", tag = "services",
    responses((status = OK, description = "The credentials, sorted by registry.", body = RegistryList)))]
pub(super) async fn registries(
    State(context): State<Context>,
    _: Caller,
) -> Result<Json<RegistryList>, ApiError> {
    let all = context.store.registries().await?;
    let items = all.into_iter().map(|(credential, _)| Registry {
        registry: credential.registry,
        username: credential.username,
        created_by: credential.created_by,
        created_at: rfc3339(credential.created_at),
    });
    Ok(Json(RegistryList { items: items.collect() }))
}

/// Sets the credential for a registry. Requires the admin role.
#[utoipa::path(put, path = "/registries", operation_id = "set_registry", tag = "services",
    request_body = SetRegistry, responses((status = NO_CONTENT, description = "Saved. Hosts use it for \
         future pulls.")))]
pub(super) async fn set_registry(
    State(context): State<Context>,
    caller: Caller,
    Body(body): Body<SetRegistry>,
) -> Result<StatusCode, ApiError> {
    caller.require(Role::Admin)?;
    let SetRegistry { registry, username, password } = body;
    if registry.len() > 255 || !is_registry(&registry) {
        let text = "registry must be a hostname with an optional port, such as registry.example:5000";
        return Err(ApiError::unprocessable(Some("registry".to_owned()), text));
    }
    if username.is_empty() || username.len() > 255 || username.chars().any(char::is_control) {
        let text = "username must be 1 to 255 printable characters";
        return Err(ApiError::unprocessable(Some("username".to_owned()), text));
    }
    if password.is_empty() {
        let text = "the password is empty; a public registry needs no credential";
        return Err(ApiError::unprocessable(Some("password".to_owned()), text));
    }
    let sealed = context.sealer.seal(&registry_sealed_as(&registry), password.as_bytes());
    let sealed = sealed.map_err(|error| ApiError::internal(&error))?;
    let entry = caller.entry("registry.set", format!("registry/{registry}"));
    let credential =
        RegistryCredential { registry, username, created_by: caller.name(), created_at: clock::now() };
    context.store.put_registry(credential, sealed, entry).await?;
    context.services.live.connected().iter().for_each(|host| context.services.live.state_changed(host));
    Ok(StatusCode::NO_CONTENT)
}

/// Removes the credential for a registry. Requires the admin role.
#[utoipa::path(delete, path = "/registries/{registry}", operation_id = "remove_registry", tag = "services",
    params(("registry" = String, Path, description = "Host and port.")),
    responses((status = NO_CONTENT, description = "Deleted. Hosts no longer use it for pulls.")))]
pub(super) async fn remove_registry(
    State(context): State<Context>,
    caller: Caller,
    PathParam(registry): PathParam,
) -> Result<StatusCode, ApiError> {
    caller.require(Role::Admin)?;
    let entry = caller.entry("registry.remove", format!("registry/{registry}"));
    if !context.store.remove_registry(registry.clone(), entry).await? {
        return Err(ApiError::not_found(format!("no credential found for {registry}")));
    }
    context.services.live.connected().iter().for_each(|host| context.services.live.state_changed(host));
    Ok(StatusCode::NO_CONTENT)
}
