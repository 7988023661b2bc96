//! Resolves an image tag to a digest on a host. The host queries its engine, which has the registry's mirrors, CA and
//! credentials.

use serde::{Deserialize, Serialize};

use crate::desired::is_sha256;
use crate::trim::{Trim, sanitize_line};

/// The feature in `hello` of a host that answers `image_check`.
pub const FEATURE: &str = "image_check";
/// Maximum length of an image name or error, in characters.
const MAX_TEXT: usize = 1_000;

/// Look a tag up in its registry, without pulling it.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(utoipa::ToSchema))]
pub struct ImageCheck {
    /// The image with its tag.
    pub image: String,
}

/// Response to `ImageCheck`: a digest or an error.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize)]
#[cfg_attr(test, derive(utoipa::ToSchema))]
#[serde(default)]
pub struct ImageChecked {
    /// The requested image.
    pub image: String,
    /// The digest of its manifest or index.
    pub digest: Option<String>,
    /// Why the lookup failed.
    pub error: String,
}

impl Trim for ImageChecked {
    fn trim(&mut self) {
        sanitize_line(&mut self.image, MAX_TEXT);
        sanitize_line(&mut self.error, MAX_TEXT);
        self.digest.take_if(|it| !it.strip_prefix("sha256:").is_some_and(is_sha256));
    }
}
