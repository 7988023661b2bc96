//! Combines the routes of the products and wraps them in the shared middleware.

use std::sync::Arc;
use std::time::Duration;

use axum::body::Body;
use axum::extract::{DefaultBodyLimit, Request};
use axum::middleware::{self, Next};
use axum::response::{IntoResponse, Response};
use axum::routing::get;
use axum::{Extension, Router};
use http_body_util::BodyExt as _;
use server_base::http::editable::{Editable, Resource};
use server_base::http::preconditions::Preconditions;
use server_base::http::problem::ApiError;
use server_base::http::request::MAX_BODY;
use server_base::http::{headers, idempotency, openapi, preconditions};
use tower_http::compression::CompressionLayer;
use tower_http::compression::predicate::{DefaultPredicate, NotForContentType, Predicate};
use utoipa::openapi::OpenApi;
use utoipa_axum::router::OpenApiRouter;

use super::forms::{self, Forms};
use super::{Context, console, health, metrics, scopes};

/// Request timeout. It does not limit streamed response bodies.
const TIMEOUT: Duration = Duration::from_secs(60);

/// The document that `GET /api/v1/openapi.json` returns.
pub fn openapi_document() -> OpenApi {
    let resources = server_base::api().into_openapi().merge_from(fleet::api().into_openapi());
    let resources = resources.merge_from(git_sources::router().into_openapi());
    let resources = resources.merge_from(crate::holds::router().into_openapi());
    let resources = resources.merge_from(crate::status::setup_list::router().into_openapi());
    let resources = resources.merge_from(hosting_data::api().into_openapi());
    describe(resources.merge_from(hosting::api().into_openapi()))
}

fn describe(resources: OpenApi) -> OpenApi {
    fn described<S>(editable: Vec<Editable<S>>) -> Vec<Resource> {
        editable.into_iter().map(|one| one.resource).collect()
    }
    let editable = [
        described(server_base::editable()),
        described(fleet::editable()),
        described(hosting::editable::editable()),
        described(hosting_data::editable()),
    ];
    let resources = resources.merge_from(forms::router().into_openapi());
    openapi::add_common_definitions(
        openapi::base_document().nest(openapi::BASE, resources),
        &editable.concat(),
    )
}

fn preconditions(context: &Context, document: &OpenApi) -> Arc<Preconditions> {
    let base = &context.base;
    let mut all = Preconditions::new(base.clone(), document);
    all.add(base, server_base::editable());
    all.add(&fleet::Context::new(&context.fleet, base.clone()), fleet::editable());
    if let Some(runtime) = &context.hosting {
        all.add(&runtime.context(base.clone()), hosting::editable::editable());
        all.add(&runtime.data_context(base.clone()), hosting_data::editable());
    }
    Arc::new(all)
}

/// The API's router, and the document that describes it.
fn api(context: &Context) -> (Router<Context>, OpenApi) {
    let base = &context.base;
    let hosting = context.hosting.as_ref().map(|it| {
        let data = hosting_data::api().with_state(it.data_context(base.clone()));
        hosting::api().with_state(it.context(base.clone())).merge(data)
    });
    let (mut resources, document) = OpenApiRouter::new()
        .merge(server_base::api().with_state(base.clone()))
        .merge(fleet::api().with_state(fleet::Context::new(&context.fleet, base.clone())))
        .merge(hosting.unwrap_or_default())
        .merge(git_sources::router().with_state(context.sources.clone()))
        .merge(crate::holds::router())
        .merge(crate::status::setup_list::router())
        .layer(middleware::from_fn(with_timeout))
        .layer(DefaultBodyLimit::max(MAX_BODY))
        .split_for_parts();
    let document = describe(document);
    let preconditions = preconditions(context, &document);
    if let Some(runtime) = &context.hosting {
        let state = Forms {
            routes: resources.clone().with_state(context.clone()),
            hosting: runtime.context(base.clone()),
            preconditions: preconditions.clone(),
        };
        // Each step of a form has its own timeout, so that none keeps the form from undoing the others.
        let (forms, _) = forms::router().layer(DefaultBodyLimit::max(MAX_BODY)).split_for_parts();
        resources = resources.merge(forms.with_state::<Context>(state));
    }
    let router = Router::new().nest(openapi::BASE, resources).method_not_allowed_fallback(method_not_allowed);
    (router.layer(middleware::from_fn_with_state(preconditions, preconditions::middleware)), document)
}

/// The router for the API and console.
pub(crate) fn router(context: Context) -> Router {
    // Compression would buffer event and log streams.
    let not_ndjson = NotForContentType::const_new("application/x-ndjson");
    let compressible = DefaultPredicate::new().and(NotForContentType::SSE).and(not_ndjson);
    let (api, document) = api(&context);
    let leader_only = |routes: Router<hosting::Context>| match &context.hosting {
        Some(hosting) => routes.with_state(hosting.context(context.base.clone())),
        None => Router::new(),
    };
    let backups = context.hosting.as_ref().map(|it| it.data_context(context.base.clone()));
    let backups = backups.map(|it| hosting_data::backup_endpoint().with_state(it));
    api.layer(middleware::from_fn_with_state(context.base.clone(), idempotency::middleware))
        .layer(Extension(openapi::SerializedDocument::new(&document)))
        .merge(leader_only(hosting::host_endpoint()))
        .route("/healthz", get(health::healthz))
        .route("/readyz", get(health::readyz))
        .route("/metrics", get(metrics::show))
        .method_not_allowed_fallback(method_not_allowed)
        .fallback(console::serve)
        .layer(middleware::map_response(fuse_body))
        .layer(CompressionLayer::new().compress_when(compressible))
        // Layers and backups are compressed already.
        .merge(leader_only(hosting::registry_endpoint()))
        .merge(backups.unwrap_or_default())
        .layer(middleware::from_fn_with_state(context.clone(), scopes::enforce))
        .layer(middleware::from_fn(headers::add_security_headers))
        .with_state(context)
}

/// The compression layer polls a body again after its end, which a stream need not allow.
async fn fuse_body(response: Response) -> Response {
    response.map(|body| Body::new(body.fuse()))
}

async fn method_not_allowed() -> ApiError {
    ApiError::method_not_allowed()
}

async fn with_timeout(request: Request, next: Next) -> Response {
    // A file upload takes as long as it needs; the blob store ends one that stalls.
    if request.method() == axum::http::Method::PUT
        && ["/packages/", "/agent-binaries/"].iter().any(|it| request.uri().path().starts_with(it))
    {
        return next.run(request).await;
    }
    match tokio::time::timeout(TIMEOUT, next.run(request)).await {
        Ok(response) => response,
        Err(_) => ApiError::unavailable("the request timed out", Duration::from_secs(5)).into_response(),
    }
}
