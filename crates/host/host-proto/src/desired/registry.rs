//! Matches registry credentials to images.

use super::{Image, RegistryAuth};

const DOCKER_HUB_ALIASES: [&str; 5] = [
    "index.docker.io",
    "registry-1.docker.io",
    "hub.docker.com",
    "registry.hub.docker.com",
    "https://index.docker.io/v1/",
];

/// Returns the registry host and port of an image reference, or `docker.io` if it has none.
pub fn registry_of(reference: &str) -> &str {
    let first = reference.split_once('/').map(|(first, _)| first);
    first.filter(|first| first.contains(['.', ':']) || *first == "localhost").unwrap_or("docker.io")
}

impl Image {
    /// Returns the registry host and port.
    pub fn registry(&self) -> &str {
        registry_of(&self.reference)
    }
}

impl RegistryAuth {
    /// Whether the credential applies to `registry`. Docker Hub has several aliases.
    pub fn is_for(&self, registry: &str) -> bool {
        canonical(&self.registry) == canonical(registry)
    }
}

fn canonical(registry: &str) -> String {
    let registry = registry.to_ascii_lowercase();
    if DOCKER_HUB_ALIASES.contains(&registry.as_str()) { "docker.io".to_owned() } else { registry }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_registry_is_matched_in_any_case_and_docker_hub_by_any_alias() {
        assert_eq!(canonical("GHCR.io"), canonical(registry_of("ghcr.io/acme/shop")));
        assert_eq!(canonical("hub.docker.com"), canonical(registry_of("acme/shop")));
        assert_eq!(canonical("docker.io"), canonical(registry_of("registry-1.docker.io/acme/shop")));
        assert_ne!(canonical("docker.io"), canonical("docker.io.example"));
    }
}
