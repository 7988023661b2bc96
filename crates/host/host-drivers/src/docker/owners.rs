//! Gives an empty volume to the user that its container runs as. The engine leaves it to root, unless the image has the
//! directory with another owner. A volume that has any file keeps its owners.

use std::fs;
use std::io::{self, Read as _};
use std::os::unix::fs::{MetadataExt as _, fchown, lchown};
use std::path::{Path, PathBuf};
use std::pin::pin;
use std::time::Duration;

use bollard::models::ImageConfig;
use bollard::query_parameters::DownloadFromContainerOptions;
use futures_util::TryStreamExt as _;
use host_proto::DesiredState;
use host_proto::desired::{Mount, MountSource, ReplicaSpec, Volume, VolumeOrigin};

use super::Engine;
use super::errors::with_timeout;
use crate::uploads::tree::Dir;

const TIMEOUT: Duration = Duration::from_secs(30);
const ROOT: u32 = 0;
/// How much of an image's `/etc/passwd` is read.
const MAX_PASSWD_BYTES: usize = 1 << 20;
/// Deeper directories keep their owners. Each level has a file open.
const MAX_DEPTH: usize = 64;

/// The volumes that were empty just before a container was created.
pub(super) struct NewVolumes {
    /// A name or a number, without the group.
    user: String,
    directories: Vec<PathBuf>,
}

impl Engine {
    /// Returns `None` if the container runs as root, or writes to no empty volume.
    pub(super) async fn new_volumes(
        &self,
        desired: &DesiredState,
        spec: &ReplicaSpec,
        image: &ImageConfig,
    ) -> Option<NewVolumes> {
        let user = user_of(spec.user.as_deref(), image.user.as_deref())?.to_owned();
        let mut directories = Vec::new();
        for mount in &spec.mounts {
            let Some(volume) = own_volume(desired, spec, mount) else { continue };
            // A share or a host path has the owners that its administrator gave it.
            let Ok((directory, _)) = self.volume_directory(&volume.name).await else { continue };
            if fs::read_dir(&directory).is_ok_and(|mut entries| entries.next().is_none()) {
                directories.push(directory);
            }
        }
        (!directories.is_empty()).then_some(NewVolumes { user, directories })
    }

    /// Call this after the container is created, and before it starts.
    pub(super) async fn give_to_user(&self, container: &str, volumes: NewVolumes) -> io::Result<()> {
        let NewVolumes { user, directories } = volumes;
        let uid = match user.parse::<u32>() {
            Ok(uid) => uid,
            Err(_) => find_uid(&self.read_passwd(container).await?, &user)
                .ok_or_else(|| io::Error::other(format!("the image's /etc/passwd has no user {user}")))?,
        };
        let give_all = move || directories.iter().try_for_each(|directory| give_volume(directory, uid));
        tokio::task::spawn_blocking(give_all).await?
    }

    async fn read_passwd(&self, container: &str) -> io::Result<String> {
        let download = async {
            let options = DownloadFromContainerOptions { path: "/etc/passwd".to_owned() };
            let mut chunks = pin!(self.docker.download_from_container(container, Some(options)));
            let mut archive = Vec::new();
            while archive.len() < MAX_PASSWD_BYTES
                && let Some(chunk) = chunks.try_next().await?
            {
                archive.extend_from_slice(&chunk);
            }
            Ok::<_, bollard::errors::Error>(archive)
        };
        let archive = with_timeout(TIMEOUT, "read /etc/passwd", download).await;
        let archive = archive.map_err(|error| io::Error::other(error.text))?;
        let mut archive = tar::Archive::new(archive.as_slice());
        let mut passwd = Vec::new();
        if let Some(entry) = archive.entries()?.next() {
            entry?.read_to_end(&mut passwd)?;
        }
        Ok(String::from_utf8_lossy(&passwd).into_owned())
    }
}

/// The user that a container runs as, unless that is root.
fn user_of<'a>(of_service: Option<&'a str>, of_image: Option<&'a str>) -> Option<&'a str> {
    let user = of_service.filter(|user| !user.is_empty()).or(of_image)?.split(':').next()?;
    (!matches!(user, "" | "0" | "root")).then_some(user)
}

fn find_uid(passwd: &str, user: &str) -> Option<u32> {
    let fields = passwd.lines().find_map(|line| line.strip_prefix(user)?.strip_prefix(':'))?;
    fields.split(':').nth(1)?.parse().ok()
}

/// The volume of a mount, if the replica's user may have it.
fn own_volume<'a>(desired: &'a DesiredState, spec: &ReplicaSpec, mount: &Mount) -> Option<&'a Volume> {
    let MountSource::Volume { volume_id } = &mount.source else { return None };
    // Uploaded directories bring their owners with them.
    if mount.read_only || mount.options.subpath.is_some() {
        return None;
    }
    // Root can write to another user's directory, but not once it has dropped its capabilities.
    let could_lose_access = |other: &ReplicaSpec| {
        let is_alike =
            other.service_id == spec.service_id || (other.image == spec.image && other.user == spec.user);
        let writes = other.mounts.iter().any(|its| its.source == mount.source && !its.read_only);
        writes && !is_alike && !other.security.cap_drop.is_empty()
    };
    if desired.replicas.iter().any(could_lose_access) {
        return None;
    }
    desired.volume(volume_id).filter(|volume| volume.origin != Some(VolumeOrigin::External))
}

fn give_volume(directory: &Path, uid: u32) -> io::Result<()> {
    let root = Dir::open(directory)?;
    // The image has chosen an owner, or another service was first.
    if root.0.metadata()?.uid() != ROOT {
        return Ok(());
    }
    give_tree(&root, uid, MAX_DEPTH)
}

/// Gives a user a directory, and what root has in it: the files that the engine has copied from the image.
fn give_tree(directory: &Dir, uid: u32, depth: usize) -> io::Result<()> {
    for entry in fs::read_dir(directory.entry("."))? {
        let path = directory.entry(entry?.file_name());
        let metadata = path.symlink_metadata()?;
        if metadata.uid() != ROOT {
            continue;
        }
        if metadata.is_dir() && depth > 0 {
            give_tree(&Dir::open(&path)?, uid, depth - 1)?;
        } else {
            lchown(&path, Some(uid), None)?;
        }
    }
    fchown(&directory.0, Some(uid), None)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_services_user_replaces_the_images_and_root_needs_nothing() {
        for (of_service, of_image, expected) in [
            (None, Some("node"), Some("node")),
            (Some(""), Some("1000:1000"), Some("1000")),
            (Some("app:staff"), Some("node"), Some("app")),
            (Some("0:1000"), Some("node"), None),
            (None, Some("root"), None),
            (None, Some(""), None),
            (None, None, None),
        ] {
            assert_eq!(user_of(of_service, of_image), expected, "{of_service:?} {of_image:?}");
        }
    }

    #[test]
    fn a_user_is_found_by_its_whole_name() {
        let passwd =
            "root:x:0:0::/root:/bin/sh\nnodejs:x:999:999::/:\nnode:x:1000:1001::/home/node:/bin/sh\n";
        assert_eq!(["node", "no"].map(|user| find_uid(passwd, user)), [Some(1000), None]);
    }
}
