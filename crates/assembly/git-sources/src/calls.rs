//! Calls the API in this process, on behalf of a source.

use api_base::Problem;
use axum::Router;
use axum::body::Body;
use hosting_model::hosting::{Risk, RiskKind};
use http::{Method, Request, StatusCode, header};
use model::Scope;
use serde::Serialize;
use serde::de::DeserializeOwned;
use server_base::http::caller::Caller;
use server_base::http::openapi::BASE;
use tower::ServiceExt as _;

use super::SyncError;

pub(super) type Server = (Router, hosting_data::Context);

#[derive(Clone)]
pub(super) struct LocalApi {
    router: Router,
    pub(super) hosting: hosting_data::Context,
    pub(super) caller: Caller,
}

impl LocalApi {
    /// Calls as a source, without a scope and without approval of any effect.
    pub(super) fn new((router, hosting): Server, source: &str) -> std::io::Result<Self> {
        let caller = Caller::unattended(format!("source/{source}"), None, Vec::new())?;
        Ok(Self { router, hosting, caller })
    }

    pub(super) fn with_rights(&self, scope: Option<Scope>, approved: &[Risk]) -> Result<Self, SyncError> {
        let effects =
            approved.iter().filter(|risk| risk.kind == RiskKind::Telemetry).map(|risk| risk.subject.concat());
        let caller = Caller::unattended(self.caller.name(), scope, effects.collect()).map_err(temporary)?;
        Ok(Self { caller, ..self.clone() })
    }

    /// Returns `None` on 404.
    pub(super) async fn get<T: DeserializeOwned>(&self, path: &str) -> Result<Option<T>, SyncError> {
        self.call(Method::GET, path, Vec::new()).await
    }

    /// A response without content is read as `null`.
    pub(super) async fn send<T: DeserializeOwned>(
        &self,
        method: Method,
        path: &str,
        body: &(impl Serialize + Sync),
    ) -> Result<T, SyncError> {
        self.call(method, path, serde_json::to_vec(body).map_err(temporary)?).await
    }

    pub(super) async fn post<T: DeserializeOwned>(
        &self,
        path: &str,
        body: &(impl Serialize + Sync),
    ) -> Result<T, SyncError> {
        self.send(Method::POST, path, body).await
    }

    pub(super) async fn call<T: DeserializeOwned>(
        &self,
        method: Method,
        path: &str,
        body: Vec<u8>,
    ) -> Result<T, SyncError> {
        let request = Request::builder()
            .method(method.clone())
            .uri(format!("{BASE}{path}"))
            .header(header::CONTENT_TYPE, "application/json")
            .extension(self.caller.clone());
        let Ok(response) =
            self.router.clone().oneshot(request.body(Body::from(body)).map_err(temporary)?).await;
        let status = response.status();
        let bytes = axum::body::to_bytes(response.into_body(), usize::MAX).await.map_err(temporary)?;
        if status == StatusCode::NO_CONTENT || (status == StatusCode::NOT_FOUND && method == Method::GET) {
            return serde_json::from_str("null").map_err(temporary);
        }
        if status.is_success() {
            return serde_json::from_slice(&bytes).map_err(temporary);
        }
        let detail = serde_json::from_slice::<Problem>(&bytes)
            .map_or_else(|_| status.to_string(), |problem| problem.detail);
        let is_transient = status.is_server_error() || matches!(status.as_u16(), 409 | 412);
        Err(if is_transient { SyncError::Temporary(detail) } else { SyncError::Permanent(detail) })
    }
}

pub(super) fn temporary(error: impl std::fmt::Display) -> SyncError {
    SyncError::Temporary(error.to_string())
}
