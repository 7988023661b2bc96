//! Errors as problem details (RFC 9457). Every API error has this format.

use std::time::Duration;

use api_base::problem::{CONTENT_TYPE, ConfigProblem, Problem};
use axum::http::{HeaderValue, StatusCode, header};
use axum::response::{IntoResponse, Response};
use store::StoreError;

/// An API error response.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ApiError {
    status: StatusCode,
    kind: &'static str,
    detail: String,
    field: Option<String>,
    retry_after: Option<Duration>,
    problems: Vec<ConfigProblem>,
}

impl ApiError {
    const fn new(status: StatusCode, kind: &'static str, detail: String) -> Self {
        Self { status, kind, detail, field: None, retry_after: None, problems: Vec::new() }
    }

    pub const fn status(&self) -> StatusCode {
        self.status
    }

    /// The error message.
    pub fn detail(&self) -> &str {
        &self.detail
    }

    /// 400: invalid query or path parameter.
    pub fn parameter(field: impl Into<String>, detail: impl Into<String>) -> Self {
        let error = Self::new(StatusCode::BAD_REQUEST, "bad-parameter", detail.into());
        Self { field: Some(field.into()), ..error }
    }

    /// 400: the body is not valid JSON.
    pub fn malformed(detail: impl Into<String>) -> Self {
        Self::new(StatusCode::BAD_REQUEST, "malformed-body", detail.into())
    }

    /// 401: not authenticated.
    pub fn not_logged_in() -> Self {
        let detail = "log in first: the session is missing, expired or revoked";
        Self::new(StatusCode::UNAUTHORIZED, "not-logged-in", detail.to_owned())
    }

    /// 401: the host token is missing or invalid (CONNECT-8).
    pub fn invalid_host_token() -> Self {
        let detail = "the host token is missing, unknown, revoked or expired; join the machine again";
        Self::new(StatusCode::UNAUTHORIZED, "not-a-host", detail.to_owned())
    }

    /// 401: failed login.
    pub fn invalid_credentials() -> Self {
        let detail = "incorrect username or password";
        Self::new(StatusCode::UNAUTHORIZED, "wrong-login", detail.to_owned())
    }

    /// 401: a second factor, an identity provider's response or a CI job's token is missing or invalid.
    pub fn unauthorized(kind: &'static str, detail: impl Into<String>) -> Self {
        Self::new(StatusCode::UNAUTHORIZED, kind, detail.into())
    }

    /// Converts `invalid_credentials` to a 422 on `field`, for a logged-in caller who sent an incorrect password.
    pub fn or_wrong_password(self, field: &str) -> Self {
        match self.kind {
            "wrong-login" => Self::unprocessable(Some(field.to_owned()), "incorrect password"),
            _ => self,
        }
    }

    /// 403: a write with a cookie and without its CSRF token.
    pub fn csrf() -> Self {
        let detail = "cookie-authenticated writes require the session's token in the x-csrf-token header";
        Self::new(StatusCode::FORBIDDEN, "csrf", detail.to_owned())
    }

    /// 403: a cross-origin write.
    pub fn cross_origin() -> Self {
        let detail = "cookie-authenticated writes must come from the console's origin; if a proxy \
             rewrites Host, start the server with --public-url";
        Self::new(StatusCode::FORBIDDEN, "csrf", detail.to_owned())
    }

    /// 403: the role does not allow it.
    pub fn forbidden(detail: impl Into<String>) -> Self {
        Self::new(StatusCode::FORBIDDEN, "forbidden", detail.into())
    }

    /// 404.
    pub fn not_found(detail: impl Into<String>) -> Self {
        Self::new(StatusCode::NOT_FOUND, "not-found", detail.into())
    }

    /// 404, for something that can be restored from the trash.
    pub fn in_trash(detail: impl Into<String>) -> Self {
        Self::new(StatusCode::NOT_FOUND, "in-trash", detail.into())
    }

    /// 405.
    pub fn method_not_allowed() -> Self {
        let detail = "method not allowed for this resource";
        Self::new(StatusCode::METHOD_NOT_ALLOWED, "method-not-allowed", detail.to_owned())
    }

    /// 409.
    pub fn conflict(detail: impl Into<String>) -> Self {
        Self::new(StatusCode::CONFLICT, "conflict", detail.into())
    }

    /// 409: the change is based on an outdated version.
    pub fn outdated(detail: impl Into<String>) -> Self {
        Self::new(StatusCode::CONFLICT, "changed-meanwhile", detail.into())
    }

    /// 409: an identical request is still in progress.
    pub fn in_progress() -> Self {
        let detail = "the same request is still in progress; retry to get its response".to_owned();
        let error = Self::new(StatusCode::CONFLICT, "in-progress", detail);
        Self { retry_after: Some(Duration::from_secs(1)), ..error }
    }

    /// 422: an idempotency key that belongs to another request.
    pub fn key_reused() -> Self {
        let detail = "this idempotency-key was used for a different request; use a new key".to_owned();
        let error = Self::new(StatusCode::UNPROCESSABLE_ENTITY, "idempotency-key-reused", detail);
        Self { field: Some("idempotency-key".to_owned()), ..error }
    }

    /// 412: `If-Match` names another version.
    pub fn changed(detail: impl Into<String>) -> Self {
        Self::new(StatusCode::PRECONDITION_FAILED, "changed-meanwhile", detail.into())
    }

    /// 412: the route cannot check the condition in this header.
    pub fn unsupported_condition(header: &str) -> Self {
        let detail = format!("this route does not support {header}; remove the header");
        Self::new(StatusCode::PRECONDITION_FAILED, "unsupported-condition", detail)
    }

    /// 412: a request that only creates names a resource that exists.
    pub fn exists(field: &str, noun: &str) -> Self {
        let detail = format!("That name exists; choose another, or edit the existing {noun}");
        let error = Self::new(StatusCode::PRECONDITION_FAILED, "exists", detail);
        Self { field: Some(field.to_owned()), ..error }
    }

    /// 413.
    pub fn too_large(limit: usize) -> Self {
        let detail = format!("the request body exceeds {limit} bytes");
        Self::new(StatusCode::PAYLOAD_TOO_LARGE, "too-large", detail)
    }

    /// 415.
    pub fn not_json() -> Self {
        let detail = "the body must be JSON, with content-type: application/json";
        Self::new(StatusCode::UNSUPPORTED_MEDIA_TYPE, "not-json", detail.to_owned())
    }

    /// 422: valid JSON with invalid content.
    pub fn unprocessable(field: Option<String>, detail: impl Into<String>) -> Self {
        let error = Self::new(StatusCode::UNPROCESSABLE_ENTITY, "invalid-body", detail.into());
        Self { field, ..error }
    }

    /// Attaches per-file problems.
    #[must_use]
    pub fn with_problems(self, problems: Vec<ConfigProblem>) -> Self {
        Self { problems, ..self }
    }

    /// 429.
    pub fn too_many_attempts(wait: Duration) -> Self {
        let detail = format!("too many attempts, try again in {} s", seconds(wait));
        let error = Self::new(StatusCode::TOO_MANY_REQUESTS, "too-many-attempts", detail);
        Self { retry_after: Some(wait), ..error }
    }

    /// 503.
    pub fn unavailable(detail: impl Into<String>, wait: Duration) -> Self {
        let error = Self::new(StatusCode::SERVICE_UNAVAILABLE, "unavailable", detail.into());
        Self { retry_after: Some(wait), ..error }
    }

    /// 500: internal error. The cause is logged, not returned.
    pub fn internal(error: &(dyn std::error::Error + 'static)) -> Self {
        tracing::error!(error, "API request failed");
        let detail = "internal server error; see the server log".to_owned();
        Self::new(StatusCode::INTERNAL_SERVER_ERROR, "internal", detail)
    }
}

impl From<StoreError> for ApiError {
    fn from(error: StoreError) -> Self {
        match error {
            StoreError::Cursor => Self::parameter(
                "cursor",
                "the cursor does not belong to this list; start from the first page",
            ),
            StoreError::Changed(_) => Self::changed(error.to_string()),
            StoreError::Missing(_) => Self::not_found(error.to_string()),
            StoreError::Exists(_) | StoreError::LastAdmin => Self::conflict(error.to_string()),
            error if error.is_retryable() => {
                tracing::error!(error = &error as &dyn std::error::Error, "the database is not responding");
                Self::unavailable(format!("the database is not responding: {error}"), Duration::from_secs(5))
            }
            StoreError::Closed => Self::unavailable("the server is shutting down", Duration::from_secs(5)),
            error => Self::internal(&error),
        }
    }
}

/// Rounded up, so that clients do not retry too early.
fn seconds(wait: Duration) -> u64 {
    u64::try_from(wait.as_millis().div_ceil(1000)).unwrap_or(u64::MAX).max(1)
}

impl IntoResponse for ApiError {
    fn into_response(self) -> Response {
        let problem = Problem {
            kind: format!("urn:muster:problem:{}", self.kind),
            title: self.status.canonical_reason().unwrap_or("Error").to_owned(),
            status: self.status.as_u16(),
            detail: self.detail,
            field: self.field,
            problems: self.problems,
        };
        let mut response = (self.status, axum::Json(problem)).into_response();
        let headers = response.headers_mut();
        headers.insert(header::CONTENT_TYPE, HeaderValue::from_static(CONTENT_TYPE));
        if let Some(wait) = self.retry_after {
            headers.insert(header::RETRY_AFTER, HeaderValue::from(seconds(wait)));
        }
        response
    }
}
