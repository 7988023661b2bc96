//! The registry's contents and their use by releases. Garbage collection is computed here, without I/O.

use std::collections::{BTreeMap, BTreeSet};

use model::RunningTime;

/// A repository and a manifest digest.
pub type ManifestKey = (String, String);

/// A manifest without its content.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct CatalogManifest {
    pub tags: Vec<String>,
    /// Whether a user, rather than a build, pushed one of the tags.
    pub user_tagged: bool,
    /// The digests of its layers and configuration, or of an index's manifests.
    pub children: Vec<String>,
    pub pushed_by: String,
    pub pushed_at: RunningTime,
    /// When it was last pushed or reused.
    pub touched_at: RunningTime,
    /// The releases that reference it.
    pub releases: Vec<ImageUse>,
}

/// A release that references an image.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ImageUse {
    /// `PROJECT/SERVICE#NUMBER`.
    pub release: String,
    /// How many newer releases its service has.
    pub newer: u32,
    /// Whether it is current, has a replica, or is part of an unfinished deployment.
    pub active: bool,
    /// The tag that it needs, if it is not pinned to a digest.
    pub tag: Option<String>,
}

/// The whole registry.
#[derive(Debug, Clone, Default)]
pub struct Catalog {
    pub manifests: BTreeMap<ManifestKey, CatalogManifest>,
    /// Size and last use of each blob, by digest.
    pub blobs: BTreeMap<String, (u64, RunningTime)>,
}

/// What garbage collection keeps, besides the tags that users pushed.
#[derive(Debug, Clone, Copy)]
pub struct RetentionPolicy {
    /// Anything pushed or reused after this time.
    pub since: RunningTime,
    /// Keeps the images of this many releases per service, and of every active release. `None` keeps all.
    pub releases: Option<u32>,
}

/// Unreferenced manifests and blobs.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Garbage {
    pub manifests: Vec<ManifestKey>,
    /// Blob digests.
    pub blobs: Vec<String>,
    /// Their total size.
    pub size_bytes: u64,
}

impl Catalog {
    /// The manifests and blobs that can be reached from `roots`.
    fn reachable(&self, mut roots: Vec<ManifestKey>) -> (BTreeSet<ManifestKey>, BTreeSet<&str>) {
        let (mut manifests, mut blobs) = (BTreeSet::new(), BTreeSet::new());
        while let Some(key) = roots.pop() {
            let Some(manifest) = self.manifests.get(&key).filter(|_| !manifests.contains(&key)) else {
                continue;
            };
            for child in &manifest.children {
                blobs.insert(child.as_str());
                roots.push((key.0.clone(), child.clone()));
            }
            manifests.insert(key);
        }
        (manifests, blobs)
    }

    /// The size of an image's blobs.
    pub fn size_of(&self, key: &ManifestKey) -> u64 {
        let (_, blobs) = self.reachable(vec![key.clone()]);
        blobs.into_iter().filter_map(|digest| self.blobs.get(digest)).map(|(size, _)| size).sum()
    }

    /// Finds unreferenced manifests and blobs by mark and sweep.
    pub fn garbage(&self, keep: RetentionPolicy) -> Garbage {
        let retained =
            |usage: &ImageUse| usage.active || keep.releases.is_none_or(|count| usage.newer < count);
        let roots = self.manifests.iter().filter(|(_, manifest)| {
            manifest.user_tagged || manifest.touched_at > keep.since || manifest.releases.iter().any(retained)
        });
        let (manifests, blobs) = self.reachable(roots.map(|(key, _)| key.clone()).collect());
        let mut garbage = Garbage::default();
        garbage.manifests.extend(self.manifests.keys().filter(|key| !manifests.contains(*key)).cloned());
        for (digest, (size, touched_at)) in &self.blobs {
            if *touched_at <= keep.since && !blobs.contains(digest.as_str()) {
                garbage.blobs.push(digest.clone());
                garbage.size_bytes += size;
            }
        }
        garbage
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn garbage_collection_keeps_releases_user_tags_and_recent_uploads() {
        let mut catalog = Catalog::default();
        let used = |newer, active| vec![ImageUse { release: String::new(), newer, active, tag: None }];
        let image = CatalogManifest::default;
        for (digest, children, manifest) in [
            ("index", vec!["arm"], CatalogManifest { user_tagged: true, ..image() }),
            ("arm", vec!["shared"], image()),
            ("running", vec!["a"], CatalogManifest { releases: used(9, true), ..image() }),
            ("past", vec!["b"], CatalogManifest { releases: used(2, false), ..image() }),
            ("recent", vec!["c"], CatalogManifest { touched_at: RunningTime(11), ..image() }),
            ("unused", vec!["shared", "d"], CatalogManifest { tags: vec!["build".into()], ..image() }),
        ] {
            let children = children.into_iter().map(str::to_owned).collect();
            catalog.manifests.insert(("r".into(), digest.into()), CatalogManifest { children, ..manifest });
        }
        for (digest, at) in [("shared", 0), ("a", 0), ("b", 0), ("c", 0), ("d", 0), ("uploading", 11)] {
            catalog.blobs.insert(digest.into(), (5, RunningTime(at)));
        }
        let collected = |releases| {
            let garbage = catalog.garbage(RetentionPolicy { since: RunningTime(10), releases });
            let manifests = garbage.manifests.into_iter().map(|(_, digest)| digest);
            (manifests.chain(garbage.blobs).collect::<Vec<_>>().join(" "), garbage.size_bytes)
        };
        assert_eq!(collected(None), ("unused d".into(), 5));
        assert_eq!(collected(Some(3)), ("unused d".into(), 5));
        assert_eq!(collected(Some(2)), ("past unused b d".into(), 10));
    }
}
