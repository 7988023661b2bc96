//! Which hosts can run an image, by CPU architecture.

use model::hosting::{Host, ProjectWorld, Release};
use model::service::BUILT_IN_REGISTRY;

use crate::world::HostView;

/// A host's platform as Docker names it, such as `linux/arm64`; `None` if it has not reported one.
pub fn of_host(host: &Host) -> Option<String> {
    (!host.facts.arch.is_empty()).then(|| format!("linux/{}", normalized(&host.facts.arch)))
}

/// Whether a host runs images of a platform without emulation. What is unknown counts as a match.
pub fn is_native(host: &Host, platform: &str) -> bool {
    let wanted = platform.split('/').find(|it| *it != "linux").unwrap_or_default().to_ascii_lowercase();
    match (normalized(&host.facts.arch), normalized(&wanted)) {
        ("", _) | (_, "") | ("amd64", "386") | ("arm64", "arm") => true,
        (has, wanted) => has == wanted,
    }
}

fn normalized(architecture: &str) -> &str {
    match architecture {
        "x86_64" | "x86-64" => "amd64",
        "aarch64" => "arm64",
        "x86" | "i386" => "386",
        "armhf" | "armel" => "arm",
        other => other,
    }
}

/// The platform of a host on which this release's image has served.
pub(crate) fn proven(world: &ProjectWorld, release: &Release, hosts: &[HostView]) -> Option<String> {
    let same_image = |it: &Release| it.spec.container.image == release.spec.container.image;
    let mut started = world
        .replicas_of(&release.service_id)
        .filter(|it| !it.is_coming() && world.release_of(it).is_some_and(same_image));
    started.find_map(|replica| of_host(&hosts.iter().find(|view| view.host.id == replica.host_id)?.host))
}

/// The platform that a release needs and a host lacks. A host that the service names or already runs on may emulate it.
pub(crate) fn missing(
    world: &ProjectWorld,
    release: &Release,
    view: &HostView,
    hosts: &[HostView],
) -> Option<String> {
    let container = &release.spec.container;
    // Our builds have one platform.
    let is_built = container.image.to_string().starts_with(BUILT_IN_REGISTRY);
    let needed =
        container.engine.platform.clone().or_else(|| is_built.then(|| proven(world, release, hosts))?)?;
    let same_platform = |it: &Release| it.spec.container.engine.platform == container.engine.platform;
    let emulates = release.spec.placement.host.is_some()
        || world.replicas_of(&release.service_id).any(|it| {
            it.host_id == view.host.id && !it.is_coming() && world.release_of(it).is_some_and(same_platform)
        });
    (!emulates && !is_native(&view.host, &needed)).then_some(needed)
}
