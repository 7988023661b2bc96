//! Routes for domains, ingress settings and certificates. No response contains a private key.

mod access;
pub(crate) mod dns_provider;
mod port;
pub(crate) mod rules;
mod settings;
mod views;

use axum::Json;
use axum::extract::State;
use axum::http::StatusCode;
use axum::response::{IntoResponse as _, Response};
use hosting_api::ingress::{
    CertificateUpload, Domain, DomainCertificate, DomainCertificateList, DomainList, Ingress, IngressChange,
    NewDomain, RemovedDomain,
};
use hosting_core::domains::conflicts::IngressConflict;
use hosting_core::domains::{Changes, certificates, conflicts};
use hosting_core::services::deploy::render;
use hosting_model::hosting::ingress::Rules;
use hosting_model::hosting::ingress::{Order, Settings};
use hosting_model::hosting::{ProjectSnapshot, Service};
use hosting_model::service::domain::MAX_DOMAINS;
use hosting_model::service::{ServiceSpec, domain};
use hosting_store::ingress::{IngressRows, IngressWrite};
use model::Role;
use scheduler::access::{guard_to_follow, rules_moved};
use scheduler::certificates::lacks_wildcard;
use serde_json::json;
use server_base::clock;
use server_base::http::caller::Caller;
use server_base::http::problem::ApiError;
use server_base::http::request::{Body, LargeBody, Parameters, PathParam};
use server_base::routes;
use utoipa_axum::router::OpenApiRouter;
pub(crate) use views::subjects;

use crate::context::Context;
use crate::services::addresses::follow_domains;

pub(crate) fn router() -> OpenApiRouter<Context> {
    OpenApiRouter::new()
        .routes(routes!(list, add))
        .routes(routes!(remove))
        .routes(routes!(retry))
        .routes(routes!(show, change))
        .routes(routes!(list_certificates, upload))
        .routes(routes!(remove_certificate))
        .merge(access::router())
        .merge(rules::router())
        .merge(dns_provider::router())
}

fn invalid(reason: impl Into<String>) -> ApiError {
    ApiError::unprocessable(None, reason)
}

fn domain_not_found(name: &str) -> ApiError {
    ApiError::not_found(format!("domain {name:?} not found; see `muster domains list`"))
}

/// Lists domains with the state of their certificates.
#[utoipa::path(get, path = "/domains", operation_id = "list_domains", tag = "ingress",
    responses((status = OK, description = "By name and path.", body = DomainList)))]
async fn list(State(context): State<Context>, caller: Caller) -> Result<Json<DomainList>, ApiError> {
    let snapshot = context.services.ingress.snapshot().await?;
    let mut items = views::domains(&context, &snapshot);
    items.retain(|item| caller.can_access_project(&item.project));
    Ok(Json(DomainList { items }))
}

/// Adds a domain to a service. Later deployments keep it. A project whose variables refer to the service's address is
/// redeployed. Requires the operator role.
#[utoipa::path(post, path = "/domains", operation_id = "add_domain", tag = "ingress", request_body = NewDomain,
    responses((status = CREATED, description = "The domain.", body = Domain)))]
async fn add(
    State(context): State<Context>,
    caller: Caller,
    Body(body): Body<NewDomain>,
) -> Result<(StatusCode, Json<Domain>), ApiError> {
    caller.require(Role::Operator)?;
    // A second name must not open what the first guards.
    let follow_guard = |rows: &IngressRows, new: &domain::Domain, (mut writes, entry): Changes| {
        let claims = rows.domains.claims();
        let own = claims.iter().find(|claim| claim.owner() == format!("{}/{}", body.project, body.service));
        if let Some(guarded) = own.and_then(|own| guard_to_follow(&own.service.id, new, &claims, &rows.rules))
        {
            for access in rules_moved(&body.project, guarded, new, &rows.rules) {
                let scope = caller.scope().cloned();
                writes.push(IngressWrite::Rules(Rules {
                    name: new.name.clone(),
                    inherit: false,
                    access,
                    scope,
                }));
            }
        }
        Ok((writes, entry))
    };
    add_domain(&context, &caller, &body, follow_guard).await
}

/// Adds a domain. `extend_changes` can add writes to the same transaction.
pub(super) async fn add_domain(
    context: &Context,
    caller: &Caller,
    body: &NewDomain,
    extend_changes: impl FnOnce(&IngressRows, &domain::Domain, Changes) -> Result<Changes, ApiError>,
) -> Result<(StatusCode, Json<Domain>), ApiError> {
    let owner = format!("{}/{}", body.project, body.service);
    let missing = || ApiError::not_found(format!("service {owner:?} not found; see `muster services list`"));
    let project = context
        .store
        .project(body.project.as_str())
        .await?
        .filter(|_| caller.can_access_project(&body.project))
        .ok_or_else(missing)?;
    let service = project.service(&body.service).ok_or_else(missing)?;
    let spec = &project.desired(service).release.ok_or_else(missing)?.spec;
    let listeners = port::Listeners::of(&project, service);
    let new = domain_from_request(body, body.port.or(listeners.only_port()), spec).map_err(invalid)?;
    if let Some(reason) = listeners.refusal(&owner, new.port) {
        return Err(invalid(reason));
    }
    check_hosts(context, &project, service, &new).await?;
    let entry = caller
        .entry("domain.add", format!("domain/{new}"))
        .with(None, Some(json!({"service": owner, "domain": new})));
    let decide = |rows: &IngressRows| {
        let claims = rows.domains.claims();
        if let Some(reason) =
            caller.scope().and_then(|scope| crate::context::scope::domain_refusal(scope, &claims, &new))
        {
            return Err(ApiError::conflict(reason.to_string()));
        }
        if let Some(other) = claims.iter().find(|claim| claim.domain.key() == new.key()) {
            return Err(ApiError::conflict(format!("domain {new} is already used by {}", other.owner())));
        }
        if claims.iter().filter(|claim| claim.service.id == service.id).count() >= MAX_DOMAINS {
            return Err(invalid(format!("a service can have at most {MAX_DOMAINS} domains")));
        }
        if let Some(reason) =
            lacks_wildcard(&new, &rows.certificates, rows.settings.dns.as_ref(), clock::wall())
        {
            return Err(invalid(reason.to_string()));
        }
        extend_changes(rows, &new, (vec![IngressWrite::AddDomain(service.clone(), new.clone())], Some(entry)))
    };
    context.services.ingress.update(decide).await?;
    let warning = follow_domains(context, caller, &body.project).await;
    let snapshot = context.services.ingress.snapshot().await?;
    let added = views::domains(context, &snapshot).into_iter().find(|item| item.id() == new.to_string());
    Ok((StatusCode::CREATED, Json(Domain { warning, ..added.ok_or_else(missing)? })))
}

async fn check_hosts(
    context: &Context,
    project: &ProjectSnapshot,
    service: &Service,
    new: &domain::Domain,
) -> Result<(), ApiError> {
    let snapshot = context.services.ingress.snapshot().await?;
    let mut refusals =
        conflicts::host_conflicts(&context.store, &context.services.live, &snapshot.rows.settings, None)
            .await?;
    let hosts = context.store.hosts().await?;
    if let Some(reason) = scheduler::published::domain_refusal(new, &scheduler::ingress::hosts(&hosts)) {
        refusals.push(IngressConflict::Unservable(reason));
    }
    for host in hosts {
        if host.has_outdated_agent()
            && project.replicas_of(&service.id).any(|replica| replica.host_id == host.id)
        {
            refusals.push(IngressConflict::OutdatedBackend { host: host.name });
        }
    }
    if refusals.is_empty() { Ok(()) } else { Err(ApiError::conflict(render(&refusals).join("; "))) }
}

pub(super) fn parse(name: &str, path: Option<&str>) -> Result<domain::Domain, String> {
    match path {
        Some(path) => domain::parse(&format!("{name}/{}", path.trim_start_matches('/'))),
        None => domain::parse(name),
    }
}

fn domain_from_request(
    body: &NewDomain,
    port: Option<u16>,
    spec: &ServiceSpec,
) -> Result<domain::Domain, String> {
    let mut new = parse(&body.name, body.path.as_deref())?;
    new.https = body.https.unwrap_or(new.https);
    new.h2c = body.protocol.as_deref().map_or(Ok(false), domain::is_h2c)?;
    new.strip_path = body.strip_path.unwrap_or(new.strip_path);
    new.timeout_ms = body.timeout_ms.unwrap_or(new.timeout_ms);
    new.max_body_bytes = body.max_body_bytes.unwrap_or(new.max_body_bytes);
    new.probe = body.probe.as_deref().map(domain::probe_path).transpose()?;
    domain::bind(new, port, spec)
}

/// Removes a domain that was added through the API. Requires the operator role.
#[utoipa::path(delete, path = "/domains/{name}", operation_id = "remove_domain", tag = "ingress",
    params(("name" = String, Path, description = "The DNS name."),
        ("path" = Option<String>, Query, description = "The path prefix, if the domain has one.")),
    responses((status = NO_CONTENT, description = "Removed. Its certificate is kept until it expires."),
        (status = OK, description = "Removed, but variables still refer to it.", body = RemovedDomain)))]
async fn remove(
    State(context): State<Context>,
    caller: Caller,
    PathParam(name): PathParam,
    query: Parameters,
) -> Result<Response, ApiError> {
    caller.require(Role::Operator)?;
    let old = parse(&name, query.only(&["path"])?.get("path")).map_err(|_| domain_not_found(&name))?;
    let mut project = None;
    let decide = |rows: &IngressRows| {
        let claims = rows.domains.claims().into_iter().filter(|claim| claim.domain.key() == old.key());
        let claim =
            claims.max_by_key(|claim| claim.manual).ok_or_else(|| domain_not_found(&old.to_string()))?;
        let owner = claim.owner();
        if !claim.manual {
            return Err(ApiError::conflict(format!(
                "{old} is in the Compose file of {owner}; remove it there and deploy"
            )));
        }
        project = Some(claim.project.project.name.clone());
        let entry = caller
            .entry("domain.remove", format!("domain/{old}"))
            .with(Some(json!({"service": owner, "domain": claim.domain})), None);
        Ok((vec![IngressWrite::RemoveDomain(old.clone())], Some(entry)))
    };
    context.services.ingress.update(decide).await?;
    if let Some(project) = project
        && let Some(warning) = follow_domains(&context, &caller, &project).await
    {
        return Ok(Json(RemovedDomain { warning }).into_response());
    }
    Ok(StatusCode::NO_CONTENT.into_response())
}

/// Retries a failed certificate order now, if the CA's rate limits allow. Requires the operator role.
#[utoipa::path(post, path = "/domains/{name}/retry", operation_id = "retry_domain", tag = "ingress",
    params(("name" = String, Path, description = "The DNS name.")),
    responses((status = NO_CONTENT, description = "An attempt is under way.")))]
async fn retry(
    State(context): State<Context>,
    caller: Caller,
    PathParam(name): PathParam,
) -> Result<StatusCode, ApiError> {
    caller.require(Role::Operator)?;
    let (name, now) = (domain::parse(&name).map_err(|_| domain_not_found(&name))?.name, clock::now());
    let decide = |rows: &IngressRows| match rows.orders.iter().find(|order| order.name == name) {
        _ if !rows.domains.claims().iter().any(|claim| claim.domain.name == name) => {
            Err(domain_not_found(&name))
        }
        None => Err(ApiError::conflict(format!("{name} has no failed order; see `muster domains list`"))),
        Some(order) if now < order.limited_until => {
            let until = clock::rfc3339(order.limited_until);
            Err(ApiError::conflict(format!(
                "another attempt could exceed the CA's rate limits; retry after {until}"
            )))
        }
        Some(order) => {
            let due_at = if order.attempt.is_some() { order.due_at } else { now };
            let order = Order { due_at, error: None, check_failures: 0, ..order.clone() };
            Ok((
                vec![IngressWrite::PutOrder(order)],
                Some(caller.entry("domain.retry", format!("domain/{name}"))),
            ))
        }
    };
    context.services.ingress.update(decide).await?;
    Ok(StatusCode::NO_CONTENT)
}

/// Shows the ingress settings, hosts and request counts.
#[utoipa::path(get, path = "/ingress", operation_id = "show_ingress", tag = "ingress",
    responses((status = OK, description = "The ingress.", body = Ingress)))]
async fn show(State(context): State<Context>, _: Caller) -> Result<Json<Ingress>, ApiError> {
    let snapshot = context.services.ingress.snapshot().await?;
    Ok(Json(views::ingress(&snapshot, &context.store.mesh_hosts().await?, &context.services.live)))
}

/// Changes ingress settings. A change of the ACME settings restarts all orders. Requires the admin role.
#[utoipa::path(patch, path = "/ingress", operation_id = "change_ingress", tag = "ingress", request_body = IngressChange,
    responses((status = OK, description = "The ingress.", body = Ingress)))]
async fn change(
    State(context): State<Context>,
    caller: Caller,
    Body(body): Body<IngressChange>,
) -> Result<Json<Ingress>, ApiError> {
    caller.require(Role::Admin)?;
    let decide = |rows: &IngressRows| {
        let new = settings::apply_change(rows.settings.clone(), body, context.services.networks)?;
        let entry = caller
            .entry("ingress.change", "ingress/settings")
            .with(Some(json!(rows.settings)), Some(json!(new)));
        let account = |settings: &Settings| {
            [&settings.acme_directory, &settings.acme_email, &settings.acme_ca_pem].map(String::clone)
        };
        let restarted = if account(&new) == account(&rows.settings) { &[] } else { rows.orders.as_slice() };
        let writes = restarted.iter().map(|order| IngressWrite::RemoveOrder(order.name.clone()));
        Ok::<_, ApiError>((writes.chain([IngressWrite::Settings(new)]).collect(), Some(entry)))
    };
    context.services.ingress.update(decide).await?;
    show(State(context), caller).await
}

/// Lists issued and uploaded certificates.
#[utoipa::path(get, path = "/ingress/certificates", operation_id = "list_domain_certificates", tag = "ingress",
    responses((status = OK, description = "Oldest first.", body = DomainCertificateList)))]
async fn list_certificates(
    State(context): State<Context>,
    _: Caller,
) -> Result<Json<DomainCertificateList>, ApiError> {
    let snapshot = context.services.ingress.snapshot().await?;
    Ok(Json(DomainCertificateList {
        items: snapshot.rows.certificates.iter().map(views::certificate).collect(),
    }))
}

/// Uploads a certificate, which is served for every domain that it covers. Requires the admin role.
#[utoipa::path(post, path = "/ingress/certificates", operation_id = "upload_domain_certificate", tag = "ingress",
    request_body = CertificateUpload, responses((status = CREATED, description = "The certificate.", body = DomainCertificate)))]
async fn upload(
    State(context): State<Context>,
    caller: Caller,
    LargeBody(body): LargeBody<CertificateUpload>,
) -> Result<(StatusCode, Json<DomainCertificate>), ApiError> {
    caller.require(Role::Admin)?;
    let (new, key) =
        certificates::seal(&context.sealer, certificates::new_id(), &body.chain_pem, &body.key_pem)
            .map_err(invalid)?;
    let snapshot = context.services.ingress.snapshot().await?;
    let known = snapshot.rows.certificates.iter().map(|stored| stored.chain_pem.as_str());
    if ingress::certificate::lacks_intermediate(&new.chain_pem, known) {
        return Err(invalid(format!(
            "the chain lacks the intermediate certificate {}, so clients would reject it; upload the full chain, \
             such as fullchain.pem instead of cert.pem",
            new.issuer
        )));
    }
    let (view, entry) =
        (views::certificate(&new), caller.entry("ingress-certificate.upload", new.sealed_as()));
    context
        .services
        .ingress
        .update::<ApiError>(|rows| Ok(certificates::replace(rows, new, key, &entry)))
        .await?;
    Ok((StatusCode::CREATED, Json(view)))
}

/// Deletes a certificate and its key. Its domains get new ones by ACME. Requires the admin role.
#[utoipa::path(delete, path = "/ingress/certificates/{id}", operation_id = "remove_domain_certificate", tag = "ingress",
    params(("id" = String, Path, description = "The certificate.")),
    responses((status = NO_CONTENT, description = "Deleted, but not revoked.")))]
async fn remove_certificate(
    State(context): State<Context>,
    caller: Caller,
    PathParam(id): PathParam,
) -> Result<StatusCode, ApiError> {
    caller.require(Role::Admin)?;
    let decide = |rows: &IngressRows| {
        let Some(old) = rows.certificates.iter().find(|certificate| certificate.id.as_str() == id) else {
            return Err(ApiError::not_found(format!("certificate {id:?} not found")));
        };
        let entry = caller
            .entry("ingress-certificate.remove", old.sealed_as())
            .with(Some(json!({"names": old.names})), None);
        Ok((vec![IngressWrite::RemoveCertificate(old.id.clone())], Some(entry)))
    };
    context.services.ingress.update(decide).await?;
    Ok(StatusCode::NO_CONTENT)
}
