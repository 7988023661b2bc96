//! Which hosts can run an image, by CPU architecture.

use host_proto::task::BUILT_IN_REGISTRY;
use hosting_model::ImageRef;
use hosting_model::hosting::{Host, ProjectSnapshot, Release};
use hosting_model::service::ContainerSpec;

use crate::host_view::HostView;

/// A host's platform as Docker names it, such as `linux/arm64`; `None` if it has not reported one.
pub fn host_platform(host: &Host) -> Option<String> {
    (!host.facts.arch.is_empty()).then(|| format!("linux/{}", normalized(&host.facts.arch)))
}

/// Whether a host runs images of a platform without emulation. An unknown architecture counts as a match.
pub fn is_native(host: &Host, platform: &str) -> bool {
    match (normalized(&host.facts.arch), architecture(platform).as_str()) {
        ("", _) | (_, "") | ("amd64", "386") | ("arm64", "arm") => true,
        (has, wanted) => has == wanted,
    }
}

/// The architecture that a platform names, such as `arm64` for `linux/aarch64/v8`.
pub fn architecture(platform: &str) -> String {
    normalized(&platform.split('/').find(|it| *it != "linux").unwrap_or_default().to_ascii_lowercase())
        .to_owned()
}

/// The platform among these that a host runs natively, its own if possible.
pub fn best<'a>(host: &Host, platforms: impl IntoIterator<Item = &'a String>) -> Option<&'a String> {
    let native = platforms.into_iter().filter(|it| is_native(host, it));
    native.min_by_key(|it| architecture(it) != normalized(&host.facts.arch))
}

/// The image that a container runs on a host.
pub(crate) fn image_on<'a>(container: &'a ContainerSpec, host: &Host) -> &'a ImageRef {
    let images = &container.platform_images;
    best(host, images.keys()).and_then(|it| images.get(it)).unwrap_or(&container.image)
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

/// Returns the platform of a host on which this release's image has served, unless the image is known to be
/// multi-platform.
pub(crate) fn proven_platform(
    snapshot: &ProjectSnapshot,
    release: &Release,
    hosts: &[HostView],
) -> Option<String> {
    let container = &release.spec.container;
    let same_image = |it: &Release| {
        it.spec.container.images().eq([&container.image]) && container.platform_images.is_empty()
    };
    let mut started = snapshot
        .replicas_of(&release.service_id)
        .filter(|it| !it.is_pending() && snapshot.release_of(it).is_some_and(same_image));
    started
        .find_map(|replica| host_platform(&hosts.iter().find(|view| view.host.id == replica.host_id)?.host))
}

/// The platform that a release needs and a host lacks. A host that the service names or already runs on may emulate it.
pub(crate) fn missing_platform(
    snapshot: &ProjectSnapshot,
    release: &Release,
    view: &HostView,
    hosts: &[HostView],
) -> Option<String> {
    let container = &release.spec.container;
    if !container.platform_images.is_empty() {
        let built = || container.platform_images.keys();
        return best(&view.host, built())
            .is_none()
            .then(|| built().cloned().collect::<Vec<_>>().join(" or "));
    }
    // A build has one platform.
    let is_built = container.image.registry() == BUILT_IN_REGISTRY;
    let needed = container
        .engine
        .platform
        .clone()
        .or_else(|| is_built.then(|| proven_platform(snapshot, release, hosts))?)?;
    let same_platform = |it: &Release| it.spec.container.engine.platform == container.engine.platform;
    let emulates = release.spec.placement.host.is_some()
        || snapshot.replicas_of(&release.service_id).any(|it| {
            it.host_id == view.host.id
                && !it.is_pending()
                && snapshot.release_of(it).is_some_and(same_platform)
        });
    (!emulates && !is_native(&view.host, &needed)).then_some(needed)
}
