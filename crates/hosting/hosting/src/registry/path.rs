//! Paths under /v2/. Repository names contain slashes, so paths are split from the end.

use hosting_model::ImageRef;

pub(super) const UPLOADS: &str = "blobs/uploads";

/// Splits a path into repository, resource kind and last segment.
pub(super) fn split(path: &str) -> Option<(&str, &'static str, &str)> {
    let (rest, last) = path.rsplit_once('/')?;
    [UPLOADS, "blobs", "manifests", "tags"]
        .into_iter()
        .find_map(|kind| Some((rest.strip_suffix(kind)?.strip_suffix('/')?, kind, last)))
}

/// Parses `REPOSITORY[:TAG][@DIGEST]`.
pub(super) fn parse(reference: &str) -> Option<ImageRef> {
    format!("registry.invalid/{reference}").parse().ok()
}

pub(super) fn is_repository(name: &str) -> bool {
    parse(name).is_some_and(|it| it.repository() == name)
}
