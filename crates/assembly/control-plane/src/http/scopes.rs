//! Scope middleware for every request. It looks up the route's rule and admits scoped callers only as the rule allows.
//! `Caller` rejects them without that admission, so a route without a rule is closed to them.

mod fleet_rules;
mod hosting_rules;
mod objects;
mod rules;

use axum::extract::{FromRequestParts, MatchedPath, RawPathParams, Request, State};
use axum::http::Method;
use axum::http::request::Parts;
use axum::middleware::Next;
use axum::response::Response;
use server_base::http::caller::{AllowScopedCallers, Caller};
use server_base::http::openapi::BASE;
use server_base::http::problem::ApiError;
use server_base::http::request::Parameters;

use super::Context;
use objects::Object;

/// What a scoped caller may do on a route. The handler always checks the role too.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Rule {
    /// Forbidden: the route concerns the whole installation.
    Unscoped,
    /// Allowed: the route concerns only the caller, or no stored data.
    Open,
    /// The first path parameter names an object, which must be in the scope. Others are reported as not found.
    InScope(Object),
    /// The handler filters its response and checks its request with `Caller::scope`.
    Filtered,
    /// Like `Filtered`, and the query parameter `project` must be in the scope.
    ByProject,
}

fn rule(method: &str, route: &str) -> Option<Rule> {
    let route = route.strip_prefix(BASE).unwrap_or(route);
    let applies = |methods: &str| methods.split(' ').any(|it| it == method);
    let find = |route: &str| {
        let mut all = [fleet_rules::RULES, hosting_rules::RULES, rules::RULES].into_iter().flatten();
        all.find(|(methods, path, _)| *path == route && applies(methods)).map(|(.., rule)| *rule)
    };
    // The plan of a change has the rule of that change.
    find(route).or_else(|| find(route.strip_suffix("/plan")?))
}

/// Whether a route, written as in the OpenAPI document, has a rule for callers that have a scope.
pub fn has_scope_rule(method: &str, route: &str) -> bool {
    rule(method, route).is_some()
}

pub(super) async fn enforce(
    State(context): State<Context>,
    request: Request,
    next: Next,
) -> Result<Response, ApiError> {
    let (mut parts, body) = request.into_parts();
    let method = if parts.method == Method::HEAD { "GET" } else { parts.method.as_str() };
    let route = parts.extensions.get::<MatchedPath>();
    let rule = route.and_then(|route| rule(method, route.as_str())).unwrap_or(Rule::Unscoped);
    if rule != Rule::Unscoped {
        parts.extensions.insert(AllowScopedCallers);
    }
    match rule {
        Rule::InScope(object) => {
            let parameters = RawPathParams::from_request_parts(&mut parts, &()).await.ok();
            let name = parameters.as_ref().and_then(|it| it.iter().next()).map_or("", |(_, value)| value);
            require_in_scope(&context, &mut parts, object, name).await?;
        }
        Rule::ByProject => {
            if let Some(name) = Parameters::from_request_parts(&mut parts, &()).await?.get("project") {
                require_in_scope(&context, &mut parts, Object::Project, name).await?;
            }
        }
        Rule::Unscoped | Rule::Open | Rule::Filtered => {}
    }
    Ok(next.run(Request::from_parts(parts, body)).await)
}

async fn require_in_scope(
    context: &Context,
    parts: &mut Parts,
    object: Object,
    name: &str,
) -> Result<(), ApiError> {
    let caller = Caller::from_request_parts(parts, &context.base).await?;
    let Some(scope) = caller.scope() else { return Ok(()) };
    if object.is_in(scope, name, context).await? {
        return Ok(());
    }
    let name: String = name.chars().take(128).collect();
    Err(ApiError::not_found(format!("there is no {} {name} in your scope", object.noun())))
}
