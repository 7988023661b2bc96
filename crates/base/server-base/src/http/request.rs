//! Extractors for a request's client address, body and parameters; see `caller` for authentication. Rejections are
//! problem details.

use axum::body::Bytes;
use axum::extract::rejection::{BytesRejection, FailedToBufferBody};
use axum::extract::{ConnectInfo, FromRequest, FromRequestParts, Request};
use axum::http::{header, request::Parts};
use serde::de::DeserializeOwned;

use super::client_address::Client;
use super::client_address::PeerAddress;
use super::context::Context;
use super::problem::ApiError;

/// Default body size limit.
pub const MAX_BODY: usize = 64 * 1024;
/// Size limit for bodies with configuration files, which total up to 1 MiB before JSON escaping.
const MAX_LARGE_BODY: usize = 4 * 1024 * 1024;

impl<S: AsRef<Context> + Sync> FromRequestParts<S> for Client {
    type Rejection = ApiError;

    async fn from_request_parts(parts: &mut Parts, state: &S) -> Result<Self, ApiError> {
        // Another server forwarded the request and has already resolved its client.
        if let Some(client) = parts.extensions.get::<Self>() {
            return Ok(*client);
        }
        let context = state.as_ref();
        let peer = parts.extensions.get::<ConnectInfo<PeerAddress>>().map(|info| info.0.0);
        let peer = peer.unwrap_or_else(|| ([0, 0, 0, 0], 0).into());
        Ok(context.proxies.client(peer, &parts.headers))
    }
}

/// A single path parameter.
pub struct PathParam(pub String);

impl<S: Send + Sync> FromRequestParts<S> for PathParam {
    type Rejection = ApiError;

    async fn from_request_parts(parts: &mut Parts, state: &S) -> Result<Self, ApiError> {
        match axum::extract::Path::from_request_parts(parts, state).await {
            Ok(axum::extract::Path(part)) => Ok(Self(part)),
            Err(rejection) => Err(ApiError::parameter("path", rejection.body_text())),
        }
    }
}

/// Several path parameters.
pub struct PathParams<T>(pub T);

impl<T: DeserializeOwned + Send, S: Send + Sync> FromRequestParts<S> for PathParams<T> {
    type Rejection = ApiError;

    async fn from_request_parts(parts: &mut Parts, state: &S) -> Result<Self, ApiError> {
        match axum::extract::Path::from_request_parts(parts, state).await {
            Ok(axum::extract::Path(parts)) => Ok(Self(parts)),
            Err(rejection) => Err(ApiError::parameter("path", rejection.body_text())),
        }
    }
}

/// A JSON body that contains files.
pub struct LargeBody<T>(pub T);

impl<T: DeserializeOwned, S: Send + Sync> FromRequest<S> for LargeBody<T> {
    type Rejection = ApiError;

    async fn from_request(request: Request, _: &S) -> Result<Self, ApiError> {
        require_json(&request)?;
        let bytes = axum::body::to_bytes(request.into_body(), MAX_LARGE_BODY).await;
        let bytes = bytes.map_err(|_| ApiError::too_large(MAX_LARGE_BODY))?;
        parse_json(&bytes).map(Self)
    }
}

/// Size limit for bodies with Compose files, secrets and configs.
const MAX_HUGE_BODY: usize = 16 * 1024 * 1024;

/// A JSON body that contains a whole project.
pub struct HugeBody<T>(pub T);

impl<T: DeserializeOwned, S: Send + Sync> FromRequest<S> for HugeBody<T> {
    type Rejection = ApiError;

    async fn from_request(request: Request, _: &S) -> Result<Self, ApiError> {
        require_json(&request)?;
        let bytes = axum::body::to_bytes(request.into_body(), MAX_HUGE_BODY).await;
        let bytes = bytes.map_err(|_| ApiError::too_large(MAX_HUGE_BODY))?;
        parse_json(&bytes).map(Self)
    }
}

fn require_json(request: &Request) -> Result<(), ApiError> {
    let media = request.headers().get(header::CONTENT_TYPE).and_then(|value| value.to_str().ok());
    let media = media.and_then(|value| value.split(';').next()).unwrap_or_default().trim();
    match media.eq_ignore_ascii_case("application/json") {
        true => Ok(()),
        false => Err(ApiError::not_json()),
    }
}

/// A JSON body.
pub struct Body<T>(pub T);

impl<T: DeserializeOwned, S: Send + Sync> FromRequest<S> for Body<T> {
    type Rejection = ApiError;

    async fn from_request(request: Request, state: &S) -> Result<Self, ApiError> {
        require_json(&request)?;
        let bytes = Bytes::from_request(request, state).await.map_err(|rejection| match rejection {
            BytesRejection::FailedToBufferBody(FailedToBufferBody::LengthLimitError(_)) => {
                ApiError::too_large(MAX_BODY)
            }
            other => ApiError::malformed(format!("cannot read the request body: {other}")),
        })?;
        parse_json(&bytes).map(Self)
    }
}

/// Parses a JSON body. An error names the key, and omits the value, which may be a secret.
pub fn parse_json<T: DeserializeOwned>(bytes: &[u8]) -> Result<T, ApiError> {
    let mut reader = serde_json::Deserializer::from_slice(bytes);
    let value = serde_path_to_error::deserialize(&mut reader).map_err(|error| {
        let path = error.path().iter().next().map(|_| error.path().to_string());
        json_error(error.inner(), path)
    })?;
    reader.end().map_err(|error| json_error(&error, None))?;
    Ok(value)
}

fn json_error(error: &serde_json::Error, path: Option<String>) -> ApiError {
    let text = error.to_string();
    if !error.is_data() {
        return ApiError::malformed(format!("invalid JSON body: {text}"));
    }
    let reason = text.rsplit_once(" at line ").map_or(text.as_str(), |(reason, _)| reason);
    let reason = match reason.rsplit_once(", expected ").filter(|_| reason.starts_with("invalid ")) {
        Some((_, expected)) => format!("expected {}", model::document::typed::describe_expected(expected)),
        None => reason.to_owned(),
    };
    let key = path.as_ref().map(|path| format!("{path}: ")).unwrap_or_default();
    let detail = format!("{key}{reason} at line {} column {}", error.line(), error.column());
    ApiError::unprocessable(named_field(&text).or(path), detail)
}

/// serde names a field in backticks where one is missing or unknown.
fn named_field(text: &str) -> Option<String> {
    let names_field = text.starts_with("missing field") || text.starts_with("unknown field");
    names_field.then(|| text.split('`').nth(1).map(str::to_owned)).flatten()
}

/// Maximum label length, in characters.
const MAX_LABEL: usize = 100;

/// Validates a user-supplied label in the body field `field`; see `model::name::label`.
pub fn label(field: &str, text: &str) -> Result<String, ApiError> {
    let to_error = |error: model::name::InvalidLabel| {
        ApiError::unprocessable(Some(field.to_owned()), format!("{field} {error}"))
    };
    model::name::label(text, MAX_LABEL).map(str::to_owned).map_err(to_error)
}

/// Query parameters as name-value pairs. Call `only` to reject unknown and duplicate ones.
pub struct Parameters(Vec<(String, String)>);

impl<S: Send + Sync> FromRequestParts<S> for Parameters {
    type Rejection = ApiError;

    async fn from_request_parts(parts: &mut Parts, _: &S) -> Result<Self, ApiError> {
        let pairs = axum::extract::Query::<Vec<(String, String)>>::try_from_uri(&parts.uri);
        let pairs = pairs.map_err(|error| ApiError::parameter("query", error.to_string()))?;
        Ok(Self(pairs.0))
    }
}

impl Parameters {
    /// Rejects parameters that are not in `known`, and duplicates.
    pub fn only(self, known: &[&str]) -> Result<Self, ApiError> {
        for (index, (name, _)) in self.0.iter().enumerate() {
            if !known.contains(&name.as_str()) {
                let name: String = name.chars().take(64).collect();
                let detail = format!("unknown parameter {name:?}; expected one of: {}", known.join(", "));
                return Err(ApiError::parameter(name, detail));
            }
            if self.0[..index].iter().any(|(earlier, _)| earlier == name) {
                return Err(ApiError::parameter(name, format!("duplicate parameter {name}")));
            }
        }
        Ok(self)
    }

    /// Returns a parameter's value. An empty value counts as absent.
    pub fn get(&self, name: &str) -> Option<&str> {
        let (_, value) = self.0.iter().find(|(candidate, _)| candidate == name)?;
        (!value.is_empty()).then_some(value)
    }

    /// Parses the page size.
    pub fn limit(&self) -> Result<u32, ApiError> {
        let read = |text: &str| text.parse().ok().filter(|limit| (1..=500).contains(limit));
        Ok(self.parse("limit", "a number from 1 to 500", read)?.unwrap_or(100))
    }

    /// Parses a parameter. `expected` describes valid values for the error message.
    pub fn parse<T>(
        &self,
        name: &str,
        expected: &str,
        read: impl FnOnce(&str) -> Option<T>,
    ) -> Result<Option<T>, ApiError> {
        let Some(text) = self.get(name) else { return Ok(None) };
        let invalid_value = || {
            let text: String = text.chars().take(64).collect();
            ApiError::parameter(name, format!("invalid {name} {text:?}; it must be {expected}"))
        };
        read(text).map(Some).ok_or_else(invalid_value)
    }
}
