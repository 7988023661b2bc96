//! The OpenAPI 3.1 document. It is generated from the router's handlers and types, so it cannot drift from them. A test
//! keeps the copy in docs/api/openapi.json up to date.

use api_base::Problem;
use axum::Extension;
use axum::body::Bytes;
use axum::http::header;
use axum::response::IntoResponse;
use utoipa::openapi::path::{HttpMethod, Operation, Parameter, ParameterBuilder, ParameterIn, PathItem};
use utoipa::openapi::schema::{ObjectBuilder, Schema, Type};
use utoipa::openapi::security::{ApiKey, ApiKeyValue, HttpAuthScheme, HttpBuilder, SecurityScheme};
use utoipa::openapi::{
    ContentBuilder, Header, OpenApi as Document, Ref, RefOr, ResponseBuilder, SecurityRequirement,
};
use utoipa::{OpenApi, ToSchema};

use super::editable::Resource;
use super::idempotency::KEY;
use super::preconditions::VERSIONED;
use crate::auth::{COOKIE, CSRF_HEADER};

/// The API's base path.
pub const BASE: &str = "/api/v1";

#[derive(OpenApi)]
#[openapi(
    info(
        title = "Muster",
        version = "1",
        description = "The control plane API. Timestamps are RFC 3339 in UTC with milliseconds. Errors \
             are problem details (RFC 9457). Fields may be added but are never renamed.",
        license(name = "Apache-2.0", identifier = "Apache-2.0")
    ),
    components(schemas(Problem)),
    tags(
        (name = "access", description = "Access control: sessions and enrolment tokens."),
        (name = "agents", description = "Agent inventory."),
        (name = "server", description = "Server information.")
    )
)]
struct BaseDocument;

/// Returns the document without any routes.
pub fn base_document() -> Document {
    let mut document = BaseDocument::openapi();
    let components = document.components.get_or_insert_default();
    let bearer = HttpBuilder::new().scheme(HttpAuthScheme::Bearer);
    let bearer = bearer.description(Some("A session token (muster login) or an API token."));
    components.add_security_scheme("bearer", SecurityScheme::Http(bearer.build()));
    let cookie = format!("The console's session cookie. Writes also require the {CSRF_HEADER} header.");
    let cookie = ApiKey::Cookie(ApiKeyValue::with_description(COOKIE, &cookie));
    components.add_security_scheme("cookie", SecurityScheme::ApiKey(cookie));
    let requirement = |name| SecurityRequirement::new::<_, [&str; 0], &str>(name, []);
    document.security = Some(vec![requirement("bearer"), requirement("cookie")]);
    document
}

/// Adds the parameters and error response that operations share.
pub fn add_common_definitions(mut document: Document, editable: &[Resource]) -> Document {
    for listing in editable.iter().filter_map(|resource| resource.listing) {
        let schema = document.components.as_mut().and_then(|all| all.schemas.get_mut(listing.schema));
        if let Some(RefOr::T(Schema::Object(item))) = schema {
            let description =
                "The version of what can be edited, for `If-Match`. Present where the item is listed.";
            let etag = ObjectBuilder::new().schema_type(Type::String).description(Some(description));
            item.properties.insert("etag".to_owned(), RefOr::T(Schema::Object(etag.build())));
        }
    }
    for (path, item) in &mut document.paths.paths {
        for (method, operation) in operations(item) {
            add_preconditions(operation, &route_name(&method, path), editable);
            // A login has no caller yet to scope the key to.
            if method == HttpMethod::Post && operation.operation_id.as_deref() != Some("log_in") {
                operation.parameters.get_or_insert_default().push(idempotency_key_parameter().into());
            }
            let content = ContentBuilder::new().schema(Some(Ref::from_schema_name(Problem::name())));
            let problem = ResponseBuilder::new()
                .description("Problem details.")
                .content(api_base::problem::CONTENT_TYPE, content.build());
            operation.responses.responses.insert("default".to_owned(), problem.build().into());
        }
    }
    document
}

fn add_preconditions(operation: &mut Operation, route: &str, editable: &[Resource]) {
    let written = editable.iter().find(|resource| resource.writes.contains(&route));
    if written.is_some() || operation.operation_id.as_deref().is_some_and(|id| VERSIONED.contains(&id)) {
        let description = "ETag of the version to modify. Returns 412 if the current version differs.";
        operation.parameters.get_or_insert_default().push(header_parameter("if-match", description).into());
    }
    if let Some(resource) = written.filter(|_| !route.starts_with("DELETE")) {
        let description = format!("`*` to create only. Returns 412 if the {} exists.", resource.noun);
        operation
            .parameters
            .get_or_insert_default()
            .push(header_parameter("if-none-match", &description).into());
    }
    let Some(path) = route.strip_prefix("GET ") else { return };
    let Some(resource) = editable.iter().find(|resource| resource.read == Some(path)) else { return };
    if let Some(RefOr::T(response)) = operation.responses.responses.get_mut("200") {
        let mut etag = Header::default();
        etag.description = Some(format!("The version of the {}, for `If-Match`.", resource.noun));
        response.headers.insert("etag".to_owned(), etag.into());
    }
}

/// A method and a path of the document, such as `PUT /sources/{name}`.
pub fn route_name(method: &HttpMethod, path: &str) -> String {
    let method = match method {
        HttpMethod::Put => "PUT",
        HttpMethod::Post => "POST",
        HttpMethod::Patch => "PATCH",
        HttpMethod::Delete => "DELETE",
        _ => "GET",
    };
    format!("{method} {}", path.strip_prefix(BASE).unwrap_or(path))
}

fn header_parameter(name: &str, description: &str) -> Parameter {
    let text = ObjectBuilder::new().schema_type(Type::String);
    ParameterBuilder::new()
        .name(name)
        .parameter_in(ParameterIn::Header)
        .description(Some(description))
        .schema(Some(text.build()))
        .build()
}

fn idempotency_key_parameter() -> Parameter {
    let text = ObjectBuilder::new().schema_type(Type::String).min_length(Some(1)).max_length(Some(128));
    ParameterBuilder::new()
        .name(KEY)
        .parameter_in(ParameterIn::Header)
        .description(Some("A retry with the same key within 24 hours returns the original response."))
        .schema(Some(text.build()))
        .build()
}

/// The operations of a path, each with its method.
pub fn operations(item: &mut PathItem) -> impl Iterator<Item = (HttpMethod, &mut Operation)> {
    let all = [
        (HttpMethod::Get, &mut item.get),
        (HttpMethod::Put, &mut item.put),
        (HttpMethod::Post, &mut item.post),
        (HttpMethod::Patch, &mut item.patch),
        (HttpMethod::Delete, &mut item.delete),
    ];
    all.into_iter().filter_map(|(method, operation)| Some((method, operation.as_mut()?)))
}

/// Returns this OpenAPI document.
#[utoipa::path(get, path = "/openapi.json", operation_id = "describe_api", tag = "server", security(()),
    responses((status = OK, description = "This document.", body = serde_json::Value)))]
pub async fn show(
    Extension(SerializedDocument(document)): Extension<SerializedDocument>,
) -> impl IntoResponse {
    ([(header::CONTENT_TYPE, "application/json")], document)
}

/// The serialized document.
#[derive(Debug, Clone)]
pub struct SerializedDocument(Bytes);

impl SerializedDocument {
    pub fn new(document: &Document) -> Self {
        // Serializing plain structs with string keys cannot fail.
        Self(serde_json::to_vec(document).unwrap_or_default().into())
    }
}
