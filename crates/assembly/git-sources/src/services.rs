//! What the last applied commit said about each service, which tells the services that the next one changes.

use std::collections::{BTreeMap, BTreeSet};

use hosting_api::services::Deploy;
use hosting_core::services::deploy::ValidatedDeployment;
use serde::{Deserialize, Serialize};
use server_base::secrets::Sealer;

use super::SyncError;
use super::calls::temporary;

const SEALED_AS: &str = "git-source-variables";

type Variables = BTreeMap<String, String>;

#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
pub(super) struct AppliedServices {
    pub(super) commit: Option<String>,
    /// The newest commit that was passed over, because it has the same services and their deployment did not succeed.
    pub(super) same_as: Option<String>,
    fingerprints: BTreeMap<String, String>,
    /// The values that the fingerprints were made with, sealed, in hex.
    variables: String,
    /// The services that the commit changed, and the deployment that it started.
    pub(super) changed: BTreeSet<String>,
    pub(super) deployment: Option<String>,
    /// A keyed hash of the project's variables, which services can get without naming them.
    pub(super) project_variables: Option<String>,
    /// The services that were overridden before that deployment.
    pub(super) overridden: BTreeSet<String>,
}

/// How a commit differs from the last applied one.
pub(super) struct Comparison {
    pub(super) changed: BTreeSet<String>,
    /// Whether its files and the variables are the same as before.
    pub(super) is_same: bool,
}

impl AppliedServices {
    /// Describes a request that has been carried out.
    pub(super) fn new(
        sealer: &Sealer,
        project: &str,
        request: &Deploy,
        deployment: Option<String>,
    ) -> Result<Self, SyncError> {
        let variables = serde_json::to_vec(&request.variables).map_err(temporary)?;
        Ok(Self {
            commit: request.push.as_ref().map(|push| push.commit.id.clone()),
            fingerprints: fingerprints(sealer, project, request),
            variables: hex::encode(sealer.seal(SEALED_AS, &variables).map_err(temporary)?.ciphertext),
            changed: request.push.iter().flat_map(|push| &push.changed | &push.rolled_back).collect(),
            deployment,
            ..Self::default()
        })
    }

    /// Whether it describes no commit, so that the next one deploys everything.
    pub(super) fn is_empty(&self) -> bool {
        self.fingerprints.is_empty()
    }

    /// `stored` are the project's variables. A new value among them is not a change by the commit.
    pub(super) fn compare(
        &self,
        sealer: &Sealer,
        project: &str,
        request: &Deploy,
        stored: &Variables,
    ) -> Comparison {
        let current = fingerprints(sealer, project, request);
        let sealed = hex::decode(&self.variables).unwrap_or_default();
        let old = sealer.open_ciphertext(SEALED_AS, sealed).ok();
        let old: Variables = old.and_then(|bytes| serde_json::from_slice(&bytes).ok()).unwrap_or_default();
        let mut with_old_values = request.clone();
        with_old_values.variables.retain(|name, _| !stored.contains_key(name));
        with_old_values.variables.extend(old.into_iter().filter(|(name, _)| stored.contains_key(name)));
        let with_old_values = fingerprints(sealer, project, &with_old_values);
        let is_changed = |name: &&String| {
            let before = self.fingerprints.get(*name);
            before.is_none()
                || [&current, &with_old_values].iter().all(|fingerprints| fingerprints.get(*name) != before)
        };
        let changed = current.keys().chain(self.fingerprints.keys()).filter(is_changed).cloned().collect();
        Comparison { changed, is_same: current == self.fingerprints }
    }
}

/// Empty for an invalid request, whose errors the plan reports.
fn fingerprints(sealer: &Sealer, project: &str, request: &Deploy) -> BTreeMap<String, String> {
    let request = Deploy { allow_host_access: false, ..request.clone() };
    let all = ValidatedDeployment::fingerprints(sealer, project, &request).unwrap_or_default();
    all.into_iter().map(|(name, hash)| (name, hex::encode(hash))).collect()
}
