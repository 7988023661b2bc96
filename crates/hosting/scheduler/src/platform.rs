//! Which hosts can run an image, by CPU architecture.

use host_proto::task::BUILT_IN_REGISTRY;
use hosting_model::ImageRef;
use hosting_model::hosting::{Host, ProjectSnapshot, Release};
use hosting_model::service::ContainerSpec;

use crate::host_view::{HostView, find_view};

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
    normalized(&platform.split('/').find(|part| *part != "linux").unwrap_or_default().to_ascii_lowercase())
        .to_owned()
}

/// The platform among these that a host runs natively, its own if possible.
pub fn best<'a>(host: &Host, platforms: impl IntoIterator<Item = &'a String>) -> Option<&'a String> {
    let native = platforms.into_iter().filter(|platform| is_native(host, platform));
    native.min_by_key(|platform| architecture(platform) != normalized(&host.facts.arch))
}

/// The image that a container runs on a host.
pub(crate) fn image_on<'a>(container: &'a ContainerSpec, host: &Host) -> &'a ImageRef {
    let images = &container.platform_images;
    best(host, images.keys()).and_then(|platform| images.get(platform)).unwrap_or(&container.image)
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
    if !container.platform_images.is_empty() {
        return None;
    }
    for replica in snapshot.replicas_of(&release.service_id).filter(|replica| !replica.is_pending()) {
        let Some(own) = snapshot.release_of(replica) else { continue };
        if !own.spec.container.images().eq([&container.image]) {
            continue;
        }
        if let Some(platform) = find_view(hosts, &replica.host_id).and_then(|view| host_platform(&view.host))
        {
            return Some(platform);
        }
    }
    None
}

/// The platform that a release needs and a host lacks.
pub(crate) fn missing_platform(
    snapshot: &ProjectSnapshot,
    release: &Release,
    view: &HostView,
    hosts: &[HostView],
) -> Option<String> {
    let container = &release.spec.container;
    if !container.platform_images.is_empty() {
        if best(&view.host, container.platform_images.keys()).is_some() {
            return None;
        }
        let built: Vec<&str> = container.platform_images.keys().map(String::as_str).collect();
        return Some(built.join(" or "));
    }
    let needed = match &container.engine.platform {
        Some(declared) => declared.clone(),
        // A build has one platform.
        None if container.image.registry() == BUILT_IN_REGISTRY => proven_platform(snapshot, release, hosts)?,
        None => return None,
    };
    if may_emulate(snapshot, release, &view.host) || is_native(&view.host, &needed) {
        return None;
    }
    Some(needed)
}

/// Emulation is assumed only on a host that the service names, or on which it has served with this platform.
fn may_emulate(snapshot: &ProjectSnapshot, release: &Release, host: &Host) -> bool {
    if release.spec.placement.host.is_some() {
        return true;
    }
    let served = snapshot
        .replicas_of(&release.service_id)
        .filter(|replica| replica.host_id == host.id && !replica.is_pending());
    let mut releases = served.filter_map(|replica| snapshot.release_of(replica));
    releases.any(|own| own.spec.container.engine.platform == release.spec.container.engine.platform)
}
