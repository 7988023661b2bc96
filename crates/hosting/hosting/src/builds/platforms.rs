//! Selects the platforms that an image is built for.

use std::cmp::Reverse;
use std::collections::BTreeMap;

use compose::{Build, Service};
use hosting_model::hosting::{Host, ProjectSnapshot};
use scheduler::{place, platform};

/// Inputs for selecting the platforms of a project's builds.
pub(super) struct Fleet {
    /// All hosts, each with whether it currently accepts replicas.
    pub(super) hosts: Vec<(Host, bool)>,
    pub(super) snapshot: Option<ProjectSnapshot>,
    /// The host set in `x-muster.build`.
    pub(super) builder: Option<String>,
}

impl Fleet {
    /// Returns the platforms needed by the services that run a build's image, each with whether it must be built. An
    /// optional platform has no available host and is used only if its image exists. `None` represents an amd64-only
    /// fleet, whose fingerprints include no platform.
    pub(super) fn platforms<'a>(
        &self,
        build: &Build,
        services: impl Iterator<Item = &'a Service>,
    ) -> BTreeMap<Option<String>, bool> {
        let mut platforms = BTreeMap::new();
        let is_mixed = !self.hosts.iter().all(|(host, _)| platform::is_native(host, "linux/amd64"));
        for (name, is_required) in
            services.filter(|_| is_mixed).flat_map(|service| self.service_platforms(build, service))
        {
            *platforms.entry(Some(name)).or_default() |= is_required;
        }
        if platforms.is_empty() {
            platforms.insert(None, true);
        }
        platforms
    }

    /// Returns the platform of the service's most likely host. Unless data pins the service to that host, also returns
    /// the platforms of hosts that it may spread or fail over to.
    fn service_platforms(&self, build: &Build, service: &Service) -> Vec<(String, bool)> {
        let spec = &service.spec;
        if let Some(fixed) = build.recipe.platform.as_ref().or(spec.container.engine.platform.as_ref()) {
            return vec![(fixed.clone(), true)];
        }
        let platform_of = |host: &Host| match build.platforms.is_empty() {
            true => platform::host_platform(host),
            false => platform::best(host, &build.platforms).cloned(),
        };
        let allowed = self.hosts.iter().filter(|(host, _)| place::admits(&spec.placement, host));
        let allowed: Vec<_> = allowed
            .filter_map(|(host, is_available)| Some((host, *is_available, platform_of(host)?)))
            .collect();
        let (snapshot, has_data) = (self.snapshot.as_ref(), !spec.shared_data_volumes().is_empty());
        let project_hosts = snapshot.map(ProjectSnapshot::hosts).unwrap_or_default();
        let service_hosts =
            snapshot.and_then(|snapshot| Some(snapshot.replicas_of(&snapshot.service(&service.name)?.id)));
        let service_hosts: Vec<_> =
            service_hosts.into_iter().flatten().map(|replica| &replica.host_id).collect();
        let is_builder = |host: &Host| self.builder.as_ref() == Some(&host.name);
        let most_likely = allowed.iter().max_by_key(|(host, is_available, _)| {
            let (id, runs) = (&host.id, service_hosts.contains(&&host.id));
            (has_data && runs, *is_available, runs, project_hosts.contains(id), is_builder(host), Reverse(id))
        });
        let first = most_likely.map(|(.., name)| name).or(build.platforms.first());
        // A named builder may be unable to emulate other platforms, so it builds only those that are listed.
        let can_build = |name: &str| {
            let mut builders = self.hosts.iter().filter(|(host, _)| is_builder(host));
            !build.platforms.is_empty() || builders.all(|(host, _)| platform::is_native(host, name))
        };
        let others = allowed
            .iter()
            .filter(|(host, _, name)| (!has_data || service_hosts.contains(&&host.id)) && can_build(name));
        let others = others.map(|(_, is_available, name)| (name.clone(), *is_available));
        first.map(|platform| (platform.clone(), true)).into_iter().chain(others).collect()
    }
}
