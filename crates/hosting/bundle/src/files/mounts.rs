//! What a project's files say about its mounts: which will be empty, and who must own the others.

use std::collections::{BTreeMap, BTreeSet};

use hosting_model::service::bind;

use super::ProjectReader;
use crate::uploads::Owner;
use crate::{Origin, build_context};

impl ProjectReader<'_> {
    /// The read-only bind mounts that a checkout lacks and no service fills, such as that of an ignored `.env`.
    pub(super) fn ignored_mounts(&self, services: &[compose::Service]) -> Vec<String> {
        let origin = self.texts.origin;
        let mounts = || services.iter().flat_map(|service| &service.spec.container.mounts);
        let is_written = |path: &str| {
            let mut written =
                mounts().filter(|mount| !mount.read_only).filter_map(|mount| mount.bind_subpath());
            written.any(|other| bind::overlaps(other, path))
        };
        let read = mounts().filter_map(|mount| mount.bind_subpath()).filter(|path| !is_written(path));
        let mut missing: BTreeSet<_> = read.map(bind::relative_path).collect();
        missing
            .retain(|path| matches!(origin, Origin::Checkout(..)) && !origin.exists(&self.texts.path(path)));
        let describe = |path| {
            format!(
                "{path} is not in the repository, so it is mounted as an empty directory unless the host has it; commit \
                 it, or make it a secret"
            )
        };
        missing.into_iter().map(describe).collect()
    }

    pub(super) fn owners(&self, services: &[compose::Service]) -> BTreeMap<String, Owner> {
        let mut owners = BTreeMap::new();
        let origin = self.texts.origin;
        for service in services.iter().filter(|_| matches!(origin, Origin::Checkout(..))) {
            let container = &service.spec.container;
            let user = container.user.clone();
            let user =
                user.or_else(|| build_context::dockerfile_of(origin, self.texts.directory, service)?.user);
            let Some(owner) = user.as_deref().and_then(Owner::parse) else { continue };
            let written = container
                .mounts
                .iter()
                .filter(|mount| !mount.read_only)
                .filter_map(|mount| mount.bind_subpath());
            owners.extend(written.map(|path| (bind::relative_path(path), owner)));
        }
        owners
    }
}
