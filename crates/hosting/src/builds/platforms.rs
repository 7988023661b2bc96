//! Which platforms an image is built for.

use std::cmp::Reverse;
use std::collections::BTreeMap;

use compose::{Build, Service};
use model::hosting::{Host, ProjectWorld};
use scheduler::{place, platform};

/// What decides about the platforms of a project's builds.
pub(super) struct Fleet {
    /// Every host, with whether it takes replicas now.
    pub(super) hosts: Vec<(Host, bool)>,
    pub(super) world: Option<ProjectWorld>,
    /// The host that `x-muster.build` names.
    pub(super) builder: Option<String>,
}

impl Fleet {
    /// The platforms for the services that run a build's image, each with whether it must be built. One that is not
    /// required has no host to build it now, and is used only if it exists. `None` is the platform of a fleet that has
    /// only amd64 hosts, whose fingerprints name none.
    pub(super) fn platforms<'a>(
        &self,
        build: &Build,
        services: impl Iterator<Item = &'a Service>,
    ) -> BTreeMap<Option<String>, bool> {
        let mut platforms = BTreeMap::new();
        let is_mixed = !self.hosts.iter().all(|(host, _)| platform::is_native(host, "linux/amd64"));
        for (name, is_required) in services.filter(|_| is_mixed).flat_map(|it| self.of_service(build, it)) {
            *platforms.entry(Some(name)).or_default() |= is_required;
        }
        if platforms.is_empty() {
            platforms.insert(None, true);
        }
        platforms
    }

    /// The platform of the host that a service is most likely to run on. Unless data ties it to that host, also those
    /// of the others that it may spread or fail over to.
    fn of_service(&self, build: &Build, service: &Service) -> Vec<(String, bool)> {
        let spec = &service.spec;
        if let Some(fixed) = build.recipe.platform.as_ref().or(spec.container.engine.platform.as_ref()) {
            return vec![(fixed.clone(), true)];
        }
        let of_host = |host: &Host| match build.platforms.is_empty() {
            true => platform::of_host(host),
            false => platform::best(host, &build.platforms).cloned(),
        };
        let allowed = self.hosts.iter().filter(|(host, _)| place::admits(&spec.placement, host));
        let allowed: Vec<_> =
            allowed.filter_map(|(host, is_available)| Some((host, *is_available, of_host(host)?))).collect();
        let (world, has_data) = (self.world.as_ref(), !spec.shared_data_volumes().is_empty());
        let home = world.map(ProjectWorld::hosts).unwrap_or_default();
        let own = world.and_then(|it| Some(it.replicas_of(&it.service(&service.name)?.id)));
        let own: Vec<_> = own.into_iter().flatten().map(|it| &it.host_id).collect();
        let is_builder = |host: &Host| self.builder.as_ref() == Some(&host.name);
        let likeliest = allowed.iter().max_by_key(|(host, is_available, _)| {
            let (id, runs) = (&host.id, own.contains(&&host.id));
            (has_data && runs, *is_available, runs, home.contains(id), is_builder(host), Reverse(id))
        });
        let first = likeliest.map(|(.., name)| name).or(build.platforms.first());
        // A named builder may be unable to emulate other platforms, so it builds only those that are listed.
        let builds = |name: &str| {
            let mut builders = self.hosts.iter().filter(|(host, _)| is_builder(host));
            !build.platforms.is_empty() || builders.all(|(host, _)| platform::is_native(host, name))
        };
        let others =
            allowed.iter().filter(|(host, _, name)| (!has_data || own.contains(&&host.id)) && builds(name));
        let others = others.map(|(_, is_available, name)| (name.clone(), *is_available));
        first.map(|it| (it.clone(), true)).into_iter().chain(others).collect()
    }
}
