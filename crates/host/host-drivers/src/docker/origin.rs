//! Determines whether an image is available from a registry or exists only on this host (R44).

use std::sync::PoisonError;

use host_proto::desired::registry_of;
use host_proto::report::{ResolvedImage, VERSION_VARIABLES};
use reconcile::images::Reference;

use super::connect::versioned;
use super::errors::with_timeout;
use super::pull::INSPECT_TIMEOUT;
use super::{ApiVersion, Engine};

impl Engine {
    /// The digest of an image in the repository of `reference`, or its id if it has none there.
    pub(super) async fn resolve_image(&self, id: &str, reference: &str) -> Option<ResolvedImage> {
        let image =
            with_timeout(INSPECT_TIMEOUT, "inspect image", self.docker.inspect_image(id)).await.ok()?;
        let reference = Reference::parse(&self.engine_name(reference));
        let repository = short_name(&reference.name);
        let listed = image.repo_digests.unwrap_or_default();
        let pulled = self.pulled.lock().unwrap_or_else(PoisonError::into_inner).clone();
        let mut digest = current_digest(&listed, repository, &pulled);
        // In the containerd image store the id is the digest, and every tag makes it a repository digest.
        if digest == Some(id) && !self.is_in_repository(id, repository).await {
            digest = None;
        }
        let variables = image.config.and_then(|config| config.env).unwrap_or_default();
        let versions = variables
            .iter()
            .filter_map(|variable| variable.split_once('='))
            .filter(|(name, _)| VERSION_VARIABLES.contains(name))
            .map(|(name, value)| (name.to_owned(), value.to_owned()))
            .collect();
        Some(ResolvedImage { digest: digest.unwrap_or(id).to_owned(), local: digest.is_none(), versions })
    }

    pub(super) fn record_pull(&self, repository: &str, digest: &str) {
        let mut pulled = self.pulled.lock().unwrap_or_else(PoisonError::into_inner);
        let latest = (short_name(repository).to_owned(), digest.to_owned());
        pulled.retain(|earlier| *earlier != latest);
        pulled.push(latest);
    }

    /// An engine without the image identity API rejects the request. The image then counts as local, unless this agent
    /// pulled it.
    async fn is_in_repository(&self, id: &str, repository: &str) -> bool {
        let key = (repository.to_owned(), id.to_owned());
        if self.pulled.lock().unwrap_or_else(PoisonError::into_inner).contains(&key) {
            return true;
        }
        let docker =
            self.docker.clone().with_request_modifier(|it| versioned(it, ApiVersion::IMAGE_IDENTITY));
        let image = with_timeout(INSPECT_TIMEOUT, "inspect image", docker.inspect_image(id)).await.ok();
        let sources = image.and_then(|it| it.identity?.pull).into_iter().flatten();
        // containerd records a registry without its port.
        let port = registry_of(repository).rsplit_once(':').map(|(_, port)| format!(":{port}/"));
        let expected = port.map_or_else(|| repository.to_owned(), |port| repository.replacen(&port, "/", 1));
        sources.filter_map(|it| it.repository).any(|it| short_name(&it) == expected)
    }
}

/// An image gains a digest whenever its tag's index is published again, as for another platform. The engine sorts them
/// by text, so only the order of the pulls tells which one the tag has.
fn current_digest<'a>(
    listed: &'a [String],
    repository: &str,
    pulled: &[(String, String)],
) -> Option<&'a str> {
    let named = listed.iter().filter_map(|entry| entry.split_once('@'));
    let own = named.filter(|(name, _)| short_name(name) == repository).map(|(_, digest)| digest);
    let pull_order =
        |digest: &&str| pulled.iter().position(|(name, other)| name == repository && other == digest);
    own.rev().max_by_key(pull_order)
}

/// The engine lists Docker Hub's repositories by their short names.
fn short_name(name: &str) -> &str {
    name.trim_start_matches("docker.io/").trim_start_matches("library/")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_image_with_several_digests_has_the_one_that_was_pulled_last() {
        let listed = ["mirror.test/redis@0", "redis@a", "redis@b", "redis@c"].map(str::to_owned);
        let pulled = ["c", "b", "d"].map(|digest| ("redis".to_owned(), digest.to_owned()));
        assert_eq!(current_digest(&listed, "redis", &pulled), Some("b"));
        assert_eq!(current_digest(&listed, "redis", &[]), Some("a"));
        assert_eq!(current_digest(&listed, "valkey", &pulled), None);
    }
}
