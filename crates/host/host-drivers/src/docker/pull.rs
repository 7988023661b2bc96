//! Images: lookup by the name in the desired state, pull by digest (R44) with the registry's credentials, and removal.

use std::sync::Arc;
use std::time::Duration;

use bollard::auth::DockerCredentials;
use bollard::models::CreateImageInfo;
use bollard::query_parameters::{CreateImageOptions, RemoveImageOptions};
use futures_util::StreamExt;
use host_proto::desired::{Image, Registry, RegistryAuth};
use host_proto::task::BUILT_IN_REGISTRY;
use reconcile::StepError;
use reconcile::images::{Reference, pull_name};

use super::errors::{classify, retryable, status_of, with_timeout};
use super::{Engine, credential_helper};

pub(super) const INSPECT_TIMEOUT: Duration = Duration::from_secs(10);
const REMOVE_TIMEOUT: Duration = Duration::from_secs(60);
/// A pull without progress for this long has stalled. A hung registry must not block an image forever.
const STALL_TIMEOUT: Duration = Duration::from_secs(120);
/// Timeout for a whole pull, enough for several gigabytes over a slow link.
const PULL_TIMEOUT: Duration = Duration::from_secs(3600);

/// The server's built-in registry.
pub trait BuiltInRegistry: std::fmt::Debug + Send + Sync {
    /// Returns the registry's address and the host's credential for it.
    fn credential(&self) -> std::io::Result<RegistryAuth>;
    /// Makes the engine trust its certificate.
    fn trust(&self) -> std::io::Result<()>;
    /// Whether a credential that the server sends for this registry takes precedence over the host's own.
    fn is_fallback(&self) -> bool;
}

impl Engine {
    /// Enables access to the built-in registry.
    pub fn with_registry(self, registry: Arc<dyn BuiltInRegistry>) -> Self {
        Self { registry: Some(registry), ..self }
    }

    /// Replaces the built-in registry's placeholder in an image name with its real address.
    pub(super) fn engine_name(&self, name: &str) -> String {
        let path = name.strip_prefix(BUILT_IN_REGISTRY).filter(|it| it.starts_with('/'));
        let real = path.and_then(|path| Some(self.registry.as_ref()?.credential().ok()?.registry + path));
        real.unwrap_or_else(|| name.to_owned())
    }

    /// Returns the state's credentials, with the host's own if `registry_host` is the built-in registry.
    fn with_own_credential(&self, registry: &Registry, registry_host: &str) -> Result<Registry, StepError> {
        let mut registry = registry.clone();
        if let Some(built_in) = &self.registry
            && let Some(credential) = built_in.credential().ok().filter(|it| it.is_for(registry_host))
        {
            built_in.trust().map_err(|error| retryable(format!("pull: {error}")))?;
            let position = if built_in.is_fallback() { registry.auth.len() } else { 0 };
            registry.auth.insert(position, credential);
        }
        Ok(registry)
    }

    /// Returns an image's local name, which is its name with the digest, or its id if it was built here. Returns `None`
    /// if it is missing.
    pub(super) async fn find_image(&self, image: &Image) -> Option<super::LocalImage> {
        for name in [self.engine_name(&pull_name(image))].into_iter().chain(image.digest.clone()) {
            if let Ok(found) =
                with_timeout(INSPECT_TIMEOUT, "inspect image", self.docker.inspect_image(&name)).await
            {
                return Some((name, found.config.unwrap_or_default()));
            }
        }
        None
    }

    /// Returns the stored credential for a registry, or queries its credential helper. The inner error is a helper
    /// failure.
    async fn find_credentials(
        &self,
        registry: &Registry,
        registry_host: &str,
    ) -> Result<Result<Option<DockerCredentials>, String>, StepError> {
        Ok(match credentials(&self.with_own_credential(registry, registry_host)?, registry_host) {
            Some(stored) => Ok(Some(stored)),
            None => credential_helper::credentials(registry_host).await,
        })
    }

    /// The digest that a tag has in its registry.
    pub async fn remote_digest(&self, name: &str, registry: &Registry) -> Result<String, StepError> {
        let name = self.engine_name(name);
        let found = self.find_credentials(registry, &Reference::parse(&name).registry).await?;
        let lookup = self.docker.inspect_registry_image(&name, found.unwrap_or_default());
        let digest = with_timeout(INSPECT_TIMEOUT, "look up image", lookup).await?.descriptor.digest;
        digest.ok_or_else(|| retryable("look up image: the registry returned no digest".to_owned()))
    }

    /// Pulls an image, passing each status line from the engine to `progress`.
    pub async fn pull(
        &self,
        name: &str,
        registry: &Registry,
        platform: Option<&str>,
        mut progress: impl FnMut(&str) + Send,
    ) -> Result<(), StepError> {
        let reference = Reference::parse(&self.engine_name(name));
        let tag =
            reference.digest.clone().or_else(|| reference.tag.clone()).unwrap_or_else(|| "latest".to_owned());
        let options = CreateImageOptions {
            from_image: Some(reference.name.clone()),
            tag: Some(tag),
            platform: platform.unwrap_or_default().to_owned(),
            ..CreateImageOptions::default()
        };
        let found = self.find_credentials(registry, &reference.registry).await?;
        // A broken helper must not stop the pull of a public image.
        let credentials = found.clone().unwrap_or_default();
        let mut lines = Box::pin(self.docker.create_image(Some(options), None, credentials));
        let mut progress = |line: &str| {
            if let Some(digest) = line.strip_prefix("Digest: ").filter(|_| reference.digest.is_none()) {
                self.record_pull(&reference.name, digest);
            }
            progress(line);
        };
        let all = async {
            loop {
                match tokio::time::timeout(STALL_TIMEOUT, lines.next()).await {
                    Ok(Some(line)) => {
                        report_progress(line.map_err(|error| classify("pull", error))?, &mut progress)
                    }
                    Ok(None) => return Ok(()),
                    Err(_) => {
                        return Err(retryable(format!(
                            "pull: no progress for {} s",
                            STALL_TIMEOUT.as_secs()
                        )));
                    }
                }
            }
        };
        match tokio::time::timeout(PULL_TIMEOUT, all).await {
            Ok(outcome) => outcome.map_err(|pull_error| match found {
                Err(helper) => StepError { text: format!("{}; {helper}", pull_error.text), ..pull_error },
                Ok(_) => pull_error,
            }),
            Err(_) => Err(retryable(format!("pull: timed out after {} s", PULL_TIMEOUT.as_secs()))),
        }
    }

    /// Removes an unused image. Fails if it is in use.
    pub async fn remove_image(&self, name: &str) -> Result<(), StepError> {
        let name = self.engine_name(name);
        let call = self.docker.remove_image(&name, None::<RemoveImageOptions>, None);
        match tokio::time::timeout(REMOVE_TIMEOUT, call).await {
            Ok(Ok(_)) => Ok(()),
            Ok(Err(error)) if status_of(&error) == Some(404) => Ok(()),
            Ok(Err(error)) => Err(classify("remove image", error)),
            Err(_) => Err(retryable("remove image: timed out".to_owned())),
        }
    }
}

/// Reports a status line, skipping the layers' progress bars, which would be hundreds of lines.
fn report_progress(line: CreateImageInfo, progress: &mut impl FnMut(&str)) {
    let is_progress_bar = line.progress_detail.is_some_and(|detail| detail.total.is_some());
    if let Some(status) = line.status.filter(|_| !is_progress_bar) {
        match line.id {
            Some(layer) => progress(&format!("{layer}: {status}")),
            None => progress(&status),
        }
    }
}

/// The credential for a registry.
fn credentials(registry: &Registry, registry_host: &str) -> Option<DockerCredentials> {
    let auth = registry.auth.iter().find(|auth| auth.is_for(registry_host))?;
    Some(DockerCredentials {
        username: Some(auth.username.clone()),
        password: Some(auth.password.expose().to_owned()),
        serveraddress: Some(auth.registry.clone()),
        ..DockerCredentials::default()
    })
}

#[cfg(test)]
mod tests {
    use host_proto::Secret;

    use super::*;

    #[test]
    fn each_registry_gets_its_own_credential_and_no_other() {
        let auth = |registry: &str| RegistryAuth {
            registry: registry.to_owned(),
            username: format!("user of {registry}"),
            password: Secret::new("pw"),
        };
        let registry =
            Registry { address: None, auth: vec![auth("r.example:5000"), auth("index.docker.io")] };
        let user = |name: &str| credentials(&registry, name).and_then(|found| found.username);
        assert_eq!(user("r.example:5000").as_deref(), Some("user of r.example:5000"));
        assert_eq!(user("docker.io").as_deref(), Some("user of index.docker.io"));
        assert_eq!(user("r.example"), None);
    }
}
