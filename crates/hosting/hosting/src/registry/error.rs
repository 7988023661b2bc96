//! Errors in the format of the OCI distribution specification.

use axum::http::{HeaderValue, StatusCode, header};
use axum::response::{IntoResponse, Response};
use server_base::http::problem::ApiError;
use store::StoreError;

/// A refused registry request.
#[derive(Debug)]
pub(super) enum Error {
    /// A status, one of the specification's codes, and a message.
    Registry(StatusCode, &'static str, String),
    /// An error from code shared with the REST API.
    Api(ApiError),
}

impl Error {
    pub(super) fn invalid(code: &'static str, message: impl Into<String>) -> Self {
        Self::Registry(StatusCode::BAD_REQUEST, code, message.into())
    }

    pub(super) fn not_found(code: &'static str, message: impl Into<String>) -> Self {
        Self::Registry(StatusCode::NOT_FOUND, code, message.into())
    }

    pub(super) fn denied(message: impl Into<String>) -> Self {
        Self::Registry(StatusCode::FORBIDDEN, "DENIED", message.into())
    }

    pub(super) fn unauthorized() -> Self {
        let message = "log in with any username and an API token as the password (muster api-tokens create)";
        Self::Registry(StatusCode::UNAUTHORIZED, "UNAUTHORIZED", message.to_owned())
    }

    pub(super) async fn respond(self) -> Response {
        let (status, code, message) = match self {
            Self::Registry(status, code, message) => (status, code, message),
            Self::Api(error) => {
                let (parts, body) = error.into_response().into_parts();
                let body = axum::body::to_bytes(body, usize::MAX).await.unwrap_or_default();
                let detail = serde_json::from_slice::<api_base::Problem>(&body).map(|it| it.detail);
                let code = match parts.status {
                    StatusCode::FORBIDDEN | StatusCode::CONFLICT => "DENIED",
                    StatusCode::NOT_FOUND => "MANIFEST_UNKNOWN",
                    StatusCode::PAYLOAD_TOO_LARGE => "SIZE_INVALID",
                    StatusCode::BAD_REQUEST => "BLOB_UPLOAD_INVALID",
                    StatusCode::METHOD_NOT_ALLOWED => "UNSUPPORTED",
                    _ => "UNKNOWN",
                };
                (parts.status, code, detail.unwrap_or_default())
            }
        };
        let body = serde_json::json!({ "errors": [{ "code": code, "message": message }] });
        let mut response = (status, axum::Json(body)).into_response();
        if status == StatusCode::UNAUTHORIZED {
            let challenge = HeaderValue::from_static("Basic realm=\"Muster\"");
            response.headers_mut().insert(header::WWW_AUTHENTICATE, challenge);
        }
        response
    }
}

impl From<ApiError> for Error {
    fn from(error: ApiError) -> Self {
        Self::Api(error)
    }
}

impl From<StoreError> for Error {
    fn from(error: StoreError) -> Self {
        Self::Api(error.into())
    }
}
