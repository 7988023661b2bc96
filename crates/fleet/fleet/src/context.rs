//! Shared state of the fleet routes.

use std::ops::Deref;
use std::sync::Arc;

use fleet_core::agents::Fleet;
use fleet_core::configs::Configs;
use fleet_core::enrolment::Credentials;
use fleet_core::opamp::Endpoint;
use model::selector::Predicate;
use model::{Role, Selector};
use opamp_proto::InstanceUid;
use opamp_server::Server;
use redact::{names, redact_message};
use server_base::blobs::files::FileBlobs;
use server_base::http::caller::Caller;
use server_base::http::problem::ApiError;

use crate::Runtime;

/// Fleet state. Dereferences to the server's shared context. Cheap to clone.
#[derive(Debug, Clone)]
pub struct Context {
    pub(crate) base: server_base::Context,
    pub(crate) store: fleet_store::Store,
    pub(crate) blobs: FileBlobs,
    pub(crate) fleet: Arc<Fleet>,
    pub(crate) server: Server<Endpoint>,
    pub(crate) credentials: Arc<Credentials>,
    pub(crate) configs: Arc<Configs>,
    pub(crate) usage: fleet_core::usage::Usage,
    pub(crate) replays: Arc<crate::plans::Replays>,
    pub(crate) local_effects: Arc<crate::plans::LocalEffects>,
}

impl Deref for Context {
    type Target = server_base::Context;

    fn deref(&self) -> &Self::Target {
        &self.base
    }
}

impl AsRef<server_base::Context> for Context {
    fn as_ref(&self) -> &server_base::Context {
        &self.base
    }
}

/// Parses the `uid` path parameter.
pub(crate) fn instance_uid(text: &str) -> Result<InstanceUid, ApiError> {
    text.parse().map_err(|error: opamp_proto::uid::InvalidUid| ApiError::parameter("uid", error.to_string()))
}

/// Refuses a viewer's selector that compares an attribute with a value that would be masked: a match confirms it.
pub(crate) fn check_selector(caller: &Caller, selector: &Selector) -> Result<(), ApiError> {
    for requirement in selector.requirements().iter().filter(|_| caller.role() < Role::Operator) {
        let values = match requirement.predicate() {
            Predicate::Is(value) | Predicate::IsNot(value) => std::slice::from_ref(value),
            Predicate::In(values) | Predicate::NotIn(values) => values,
            Predicate::Compare(comparison) => &[comparison.bound.as_str().to_owned()][..],
            Predicate::Exists | Predicate::Missing => continue,
        };
        let key = requirement.key();
        // In a list of arguments, a flag masks the item after it.
        if names::is_secret(key) || key.ends_with("args") || values.iter().any(|it| redact_message(it) != *it)
        {
            return Err(ApiError::forbidden(format!(
                "selecting by a masked value of {key} requires the operator role"
            )));
        }
    }
    Ok(())
}

impl Context {
    /// The state for the routes of [`crate::api`].
    pub fn new(runtime: &Runtime, base: server_base::Context) -> Self {
        let Runtime { store, server, credentials, configs, usage, .. } = runtime.clone();
        let fleet = Arc::new(Fleet::new(store.clone(), server.clone(), configs.clone()));
        let blobs = runtime.settings.blobs.clone();
        Self {
            base,
            store,
            blobs,
            fleet,
            server,
            credentials,
            configs,
            usage,
            replays: Arc::default(),
            local_effects: Arc::default(),
        }
    }
}
