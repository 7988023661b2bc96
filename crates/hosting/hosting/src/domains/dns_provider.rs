//! Routes for the DNS provider. Every change needs the secret, so a stored one cannot be sent to another endpoint.

use axum::Json;
use axum::extract::State;
use axum::http::StatusCode;
use host_proto::Secret;
use hosting_api::ingress::{DnsProviderState, NewDnsProvider};
use hosting_model::hosting::ingress::{DnsKind, DnsProvider, Settings, secret_in_dns_credentials};
use hosting_model::service::domain;
use hosting_store::ingress::{IngressRows, IngressWrite};
use ingress::acme::dns::parse_name_server;
use model::Role;
use model::text::{ascii_domain, trim};
use serde_json::{from_value, json};
use server_base::clock;
use server_base::http::caller::Caller;
use server_base::http::problem::ApiError;
use server_base::http::request::Body;
use server_base::routes;
use store::SealedSecret;
use url::Url;
use utoipa_axum::router::OpenApiRouter;

use crate::context::Context;

const MAX_ZONES: usize = 100;
const MAX_NAME_SERVERS: usize = 16;

pub(crate) fn router() -> OpenApiRouter<Context> {
    OpenApiRouter::new().routes(routes!(show, set, remove))
}

/// Shows the DNS provider, without its secret.
#[utoipa::path(get, path = "/ingress/dns-provider", operation_id = "show_dns_provider", tag = "ingress",
    responses((status = OK, description = "The provider, if there is one.", body = DnsProviderState)))]
async fn show(State(context): State<Context>, _: Caller) -> Result<Json<DnsProviderState>, ApiError> {
    let snapshot = context.services.ingress.snapshot().await?;
    let provider =
        from_value(json!(snapshot.rows.settings.dns)).map_err(|error| ApiError::internal(&error))?;
    Ok(Json(DnsProviderState { provider }))
}

/// Sets the DNS provider, and restarts the orders in its zones. Requires the admin role.
#[utoipa::path(put, path = "/ingress/dns-provider", operation_id = "set_dns_provider", tag = "ingress",
    request_body = NewDnsProvider, responses((status = OK, description = "The provider.", body = DnsProviderState)))]
async fn set(
    State(context): State<Context>,
    caller: Caller,
    Body(body): Body<NewDnsProvider>,
) -> Result<Json<DnsProviderState>, ApiError> {
    caller.require(Role::Admin)?;
    let secret = Secret::new(secret_in_dns_credentials(&body.secret).unwrap_or(trim(&body.secret)));
    let provider =
        validate_provider(body.provider, &secret).map_err(|reason| ApiError::unprocessable(None, reason))?;
    let sealed = context.sealer.seal(DnsProvider::SEALED_AS, secret.expose().as_bytes());
    let sealed = sealed.map_err(|error| ApiError::internal(&error))?;
    replace(&context, &caller, "dns-provider.set", Some((provider, sealed))).await?;
    show(State(context), caller).await
}

/// Removes the DNS provider and its secret. Wildcard certificates are no longer renewed. Requires the admin role.
#[utoipa::path(delete, path = "/ingress/dns-provider", operation_id = "remove_dns_provider", tag = "ingress",
    responses((status = NO_CONTENT, description = "All names use HTTP-01.")))]
async fn remove(State(context): State<Context>, caller: Caller) -> Result<StatusCode, ApiError> {
    caller.require(Role::Admin)?;
    replace(&context, &caller, "dns-provider.remove", None).await?;
    Ok(StatusCode::NO_CONTENT)
}

async fn replace(
    context: &Context,
    caller: &Caller,
    action: &'static str,
    new: Option<(DnsProvider, SealedSecret)>,
) -> Result<(), ApiError> {
    let (dns, secret) = new.unzip();
    let decide = |rows: &IngressRows| {
        let old = &rows.settings.dns;
        let entry = caller.entry(action, "ingress/dns-provider").with(Some(json!(old)), Some(json!(dns)));
        let is_affected = |name: &str| old.iter().chain(&dns).any(|it| it.zone_of(name).is_some());
        let restarted = rows.orders.iter().filter(|it| is_affected(&it.name));
        let mut writes: Vec<_> = restarted.map(|it| IngressWrite::RemoveOrder(it.name.clone())).collect();
        writes.push(IngressWrite::DnsSecret(secret, clock::now()));
        writes.push(IngressWrite::Settings(Settings { dns, ..rows.settings.clone() }));
        Ok((writes, Some(entry)))
    };
    context.services.ingress.update(decide).await
}

fn validate_provider(
    mut new: hosting_api::ingress::DnsProvider,
    secret: &Secret,
) -> Result<DnsProvider, String> {
    new.name_servers = new.name_servers.iter().map(|server| ascii_domain(server)).collect();
    let kind: DnsKind =
        from_value(json!(new.kind)).map_err(|_| "the provider must be rfc2136, cloudflare or hook")?;
    if !(1..=MAX_ZONES).contains(&new.zones.len()) {
        return Err(format!("give 1 to {MAX_ZONES} zones of the provider, such as example.com"));
    }
    let zone = |text: &String| match domain::parse(text)? {
        zone if zone.path.is_empty() && !zone.name.starts_with('*') => Ok(zone.name),
        _ => Err(format!("{text:?} is not a zone such as example.com")),
    };
    let is_server = |text: &String| text.len() <= 260 && parse_name_server(text).is_some();
    if new.name_servers.len() > MAX_NAME_SERVERS || !new.name_servers.iter().all(is_server) {
        return Err(format!("give at most {MAX_NAME_SERVERS} name servers, each as HOST or HOST:PORT"));
    }
    let (text, key_name) = (secret.expose(), new.key_name);
    let is_token = text.bytes().all(|byte| byte.is_ascii_alphanumeric() || b"-_.".contains(&byte));
    if matches!(kind, DnsKind::Cloudflare) && !is_token {
        let expected = "only the API token, or a credentials file with dns_cloudflare_api_token";
        return Err(format!("the secret must be {expected}; a Global API Key does not work"));
    }
    if !(1..=4096).contains(&text.len())
        || key_name.len() > 300
        || format!("{text}{key_name}").contains(char::is_control)
    {
        return Err("the secret is required, and it and the key name must be one line".to_owned());
    }
    let endpoint = match kind {
        DnsKind::Rfc2136 if is_server(&ascii_domain(&new.endpoint)) => ascii_domain(&new.endpoint),
        DnsKind::Rfc2136 => {
            return Err("the endpoint must be the primary name server, as HOST or HOST:PORT".to_owned());
        }
        DnsKind::Cloudflare if new.endpoint.is_empty() => new.endpoint,
        DnsKind::Cloudflare | DnsKind::Hook => base_url(&new.endpoint).ok_or(
            "the endpoint must be an http(s) URL without credentials or query; Muster runs no commands",
        )?,
    };
    let zones = new.zones.iter().map(zone).collect::<Result<_, _>>()?;
    let provider = DnsProvider { kind, zones, endpoint, key_name, name_servers: new.name_servers };
    hosting_core::domains::dns01::connect(&provider, secret.clone())?;
    Ok(provider)
}

fn base_url(text: &str) -> Option<String> {
    let url = Url::parse(text).ok().filter(|it| matches!(it.scheme(), "http" | "https"))?;
    (text.len() <= 1024 && !text.contains(['@', '?', '#']))
        .then(|| url.as_str().trim_end_matches('/').to_owned())
}
