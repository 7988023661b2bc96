//! Matches registry credentials to images.

use super::{Image, RegistryAuth};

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
        let canonical = match self.registry.as_str() {
            "index.docker.io" | "registry-1.docker.io" | "https://index.docker.io/v1/" => "docker.io",
            other => other,
        };
        canonical == registry
    }
}
