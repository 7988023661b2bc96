//! Says who could reach a domain that is added without rules of its own. Rules outlive their domain, so it may not be
//! public.

use axum::Json;
use axum::extract::State;
use hosting_api::ingress::DomainAccess;
use hosting_model::hosting::ingress::Rules;
use hosting_model::service::domain::Domain;
use hosting_store::ingress::IngressRows;
use scheduler::access::{at_domain, guard_to_follow, restricts, rules_moved};
use server_base::http::caller::Caller;
use server_base::http::problem::ApiError;
use server_base::http::request::{Parameters, PathParam};
use server_base::routes;
use utoipa_axum::router::OpenApiRouter;

use super::rules::{authorize, view};
use crate::context::Context;
use crate::context::scope::domain_refusal;

pub(super) fn router() -> OpenApiRouter<Context> {
    OpenApiRouter::new().routes(routes!(show))
}

/// Shows the access rules that a domain would get if it were added without any. Changes nothing.
#[utoipa::path(get, path = "/domains/{name}/access", operation_id = "show_domain_access", tag = "ingress",
    params(("name" = String, Path, description = "The DNS name, which need not be a domain yet."),
        ("path" = Option<String>, Query, description = "The path prefix."),
        ("project" = Option<String>, Query, description = "The project that would serve it."),
        ("service" = Option<String>, Query, description = "The service, if it exists."),
        ("port" = Option<u16>, Query, description = "The container port; by default that of the service's domains.")),
    responses((status = OK, description = "The rules. A name that cannot be added has none.", body = DomainAccess)))]
async fn show(
    State(context): State<Context>,
    caller: Caller,
    PathParam(name): PathParam,
    query: Parameters,
) -> Result<Json<DomainAccess>, ApiError> {
    let query = query.only(&["path", "project", "service", "port"])?;
    let port = query.parse("port", "a port number", |text| text.parse::<u16>().ok())?;
    let project = query.get("project").unwrap_or_default();
    if !caller.can_access_project(project) {
        caller.require_unscoped("asking about a domain without naming one of your projects")?;
    }
    let snapshot = context.services.ingress.snapshot().await?;
    let new = super::parse(&name, query.get("path")).ok();
    let Some(new) = new.filter(|new| may_add(&caller, &snapshot.rows, new)) else {
        return Ok(Json(DomainAccess::default()));
    };
    Ok(Json(access(&snapshot.rows, (project, query.get("service"), port), new)))
}

fn may_add(caller: &Caller, rows: &IngressRows, new: &Domain) -> bool {
    let Some(scope) = caller.scope() else { return true };
    authorize(caller, rows, &new.name, true).is_ok()
        && domain_refusal(scope, &rows.domains.claims(), new).is_none()
}

fn access(
    rows: &IngressRows,
    (project, service, port): (&str, Option<&str>, Option<u16>),
    mut new: Domain,
) -> DomainAccess {
    let claims = rows.domains.claims();
    let sibling = claims
        .iter()
        .find(|claim| claim.project.project.name == project && Some(claim.service.name.as_str()) == service);
    let mut guarded = None;
    if let Some(sibling) = sibling {
        new.port = port.unwrap_or(sibling.domain.port);
        guarded = guard_to_follow(&sibling.service.id, &new, &claims, &rows.rules);
    }
    let access = match guarded {
        Some(guarded) => {
            rules_moved(project, guarded, &new, &rows.rules).into_iter().next().unwrap_or_default()
        }
        None => at_domain(project, &new, &rows.rules),
    };
    if !restricts(&access) && access.redirect.is_none() {
        return DomainAccess::default();
    }
    DomainAccess {
        rules: Some(view(&Rules { access, ..Rules::none(&new) })),
        copied_from: guarded.map(ToString::to_string),
    }
}
