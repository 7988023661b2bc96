//! The routes that only `muster dev` serves: the one-time login link and the demo's changes. No setting or stored
//! data turns them on, and they are not part of the published API.

pub mod app;
pub mod demo;

use std::net::Ipv4Addr;
use std::sync::{Arc, Mutex, OnceLock};

use axum::extract::State;
use axum::http::HeaderMap;
use axum::response::{IntoResponse, Response};
use axum::routing::{get, post};
use axum::{Extension, Json, Router, middleware};
use fleet_api::assignments::Assignment;
use hosting_api::services::Deployment;
use model::{Role, TokenHash};
use opamp_proto::InstanceUid;
use serde::{Deserialize, Serialize};
use server_base::auth::{begin_session, is_cross_origin};
use server_base::http::caller::Caller;
use server_base::http::client_address::Client;
use server_base::http::headers::add_security_headers;
use server_base::http::openapi::BASE;
use server_base::http::problem::ApiError;
use server_base::http::request::Body;
use server_base::{Context, lock, random};

use self::demo::DemoError;
use crate::setup::ADMIN;

/// The handle with which `muster dev` controls its server's additional routes.
#[derive(Debug, Clone, Default)]
pub struct Dev(Arc<Shared>);

#[derive(Debug, Default)]
struct Shared {
    /// Set before the server listens.
    context: OnceLock<Context>,
    /// The login link's code, until it is used.
    link: Mutex<Option<TokenHash>>,
    /// The simulated agents of this process.
    fleet: OnceLock<Vec<InstanceUid>>,
    app_host: OnceLock<app::Host>,
    /// Keeps two requests from starting two rollouts.
    rollout: tokio::sync::Mutex<()>,
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct LinkCode {
    code: String,
}

#[derive(Serialize)]
struct Demo {
    /// The number of simulated agents; 0 if there is no demo.
    agents: usize,
    /// Their assignment, unless it was deleted or retargeted.
    assignment: Option<Assignment>,
    /// The change to preview.
    draft: &'static str,
    /// Absent without a host.
    app: Option<DemoApp>,
}

#[derive(Serialize)]
struct DemoApp {
    project: &'static str,
    simulated: bool,
    deployed: bool,
}

impl Dev {
    /// Returns a URL that logs one browser in as `admin`, or `None` if that user cannot log in with a password either.
    pub async fn login_link(&self) -> Option<String> {
        let context = self.0.context.get()?;
        admin(context).await.ok()?;
        let code = random::password().ok()?;
        *lock(&self.0.link) = Some(TokenHash::of(&code));
        // A fragment is not sent to the server, so it reaches no log, and a link preview does not use it up.
        Some(format!("{}/login#{code}", context.info.public_url))
    }

    /// Starts a session of `admin` and returns its bearer token, on the same condition.
    pub async fn admin_token(&self) -> Option<String> {
        let context = self.0.context.get()?;
        let client = Client { address: (Ipv4Addr::LOCALHOST, 0).into(), secure: false };
        begin_session(context, client, admin(context).await.ok()?, true).await.ok()?.1.token
    }

    /// Offers the bad rollout, for these agents only.
    pub fn offer_demo(&self, agents: Vec<InstanceUid>) {
        let _ = self.0.fleet.set(agents);
    }

    /// Offers the app.
    pub fn offer_app(&self, host: app::Host) {
        let _ = self.0.app_host.set(host);
    }

    pub(crate) fn router(&self, context: &Context) -> Router {
        let _ = self.0.context.set(context.clone());
        Router::new()
            .route(&format!("{BASE}/dev/login"), post(log_in))
            .route(&format!("{BASE}/dev/demo"), get(show_demo))
            .route(&format!("{BASE}/dev/demo/app"), post(deploy_app))
            .route(&format!("{BASE}{}", demo::BAD_ROLLOUT_PATH), post(roll_out))
            .layer(Extension(self.clone()))
            .layer(middleware::from_fn(add_security_headers))
            .with_state(context.clone())
    }
}

async fn admin(context: &Context) -> Result<model::User, ApiError> {
    let has_passwords = context.store.password_login().await?;
    let user = context.store.user_by_name(ADMIN).await?;
    user.filter(|user| has_passwords && user.is_local() && user.disabled_at.is_none())
        .ok_or_else(|| ApiError::forbidden("the user admin cannot log in"))
}

async fn log_in(
    State(context): State<Context>,
    Extension(dev): Extension<Dev>,
    client: Client,
    headers: HeaderMap,
    Body(LinkCode { code }): Body<LinkCode>,
) -> Result<Response, ApiError> {
    if is_cross_origin(&headers, &context.info.public_url) {
        return Err(ApiError::cross_origin());
    }
    let is_valid = lock(&dev.0.link).take_if(|hash| *hash == TokenHash::of(&code)).is_some();
    if !is_valid {
        let detail = "this link is wrong or was already used; restart muster dev for a new one";
        return Err(ApiError::unauthorized("sign-in-failed", detail));
    }
    let (cookie, session) = begin_session(&context, client, admin(&context).await?, false).await?;
    Ok((cookie, Json(session)).into_response())
}

async fn show_demo(
    State(context): State<Context>,
    Extension(dev): Extension<Dev>,
    caller: Caller,
) -> Result<Json<Demo>, ApiError> {
    let agents = dev.0.fleet.get().map_or(0, Vec::len);
    let client: fleet_api::Client = client_of(&context, &caller)?;
    let assignment = demo::FLEET.assignment(&client).await.map_err(DemoError::from)?;
    let deployed = app::is_deployed(&client_of::<hosting_api::Client>(&context, &caller)?)
        .await
        .map_err(DemoError::from)?;
    let app = dev.0.app_host.get().map(|host| DemoApp {
        project: app::PROJECT,
        simulated: matches!(host, app::Host::Simulated),
        deployed,
    });
    Ok(Json(Demo { agents, assignment, draft: demo::DRAFT, app }))
}

async fn deploy_app(
    State(context): State<Context>,
    Extension(dev): Extension<Dev>,
    caller: Caller,
) -> Result<Json<Option<Deployment>>, ApiError> {
    caller.require(Role::Operator)?;
    let host = dev.0.app_host.get().ok_or_else(|| ApiError::conflict("this server has no demo host"))?;
    host.load_image()
        .await
        .map_err(|reason| ApiError::conflict(format!("cannot create the app's image: {reason}")))?;
    Ok(Json(
        app::deploy_next(&client_of::<hosting_api::Client>(&context, &caller)?)
            .await
            .map_err(DemoError::from)?,
    ))
}

async fn roll_out(
    State(context): State<Context>,
    Extension(dev): Extension<Dev>,
    caller: Caller,
) -> Result<Json<Assignment>, ApiError> {
    caller.require(Role::Operator)?;
    let Some(agents) = dev.0.fleet.get() else {
        return Err(ApiError::conflict("this server has no demo fleet; start muster dev without --no-demo"));
    };
    let client: fleet_api::Client = client_of(&context, &caller)?;
    let _guard = dev.0.rollout.lock().await;
    Ok(Json(demo::roll_out_bad_revision(&client, agents).await?))
}

/// The demo uses the ordinary routes as the caller, so that plans, gates and the audit log treat it like any change.
fn client_of<C: From<api_base::Client>>(context: &Context, caller: &Caller) -> Result<C, DemoError> {
    let token = caller.presented().secret().as_str().to_owned();
    Ok(api_base::Client::new(&context.info.public_url, &api_base::Trust::System, Some(token))?.into())
}

impl From<DemoError> for ApiError {
    fn from(error: DemoError) -> Self {
        Self::conflict(error.to_string())
    }
}
