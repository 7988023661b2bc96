//! Image updates: tags that point to a newer digest than the one deployed.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

use crate::states;

/// Response of `GET /projects/{project}/image-updates`.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[non_exhaustive]
pub struct ImageUpdateList {
    /// Sorted by service.
    pub items: Vec<ImageUpdate>,
}

/// A service's image, compared with its tag.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[non_exhaustive]
pub struct ImageUpdate {
    /// The service's name.
    pub service: String,
    /// Its image.
    pub image: String,
    /// Its `x-muster.image_updates`.
    #[schema(value_type = states::ImageUpdateAction)]
    pub action: String,
    /// The result of the comparison.
    #[schema(value_type = states::ImageUpdateState)]
    pub state: String,
    /// The registry digest that it runs.
    #[schema(required)]
    pub running: Option<String>,
    /// The digest that the tag has moved to.
    #[schema(required)]
    pub available: Option<String>,
    /// Why the check failed.
    #[schema(required)]
    pub error: Option<String>,
    /// RFC 3339.
    #[schema(required)]
    pub checked_at: Option<String>,
}

/// Body of `POST /projects/{project}/image-updates`.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[non_exhaustive]
#[serde(deny_unknown_fields)]
pub struct UpdateImages {
    /// The services to update, each with its `available` digest.
    pub digests: BTreeMap<String, String>,
}
