//! All package builds, held in the plan so that offers and downloads never wait for the database.

use std::collections::HashMap;

use bytes::Bytes;
use fleet_store::{PackageRow, Store};
use model::{RevisionId, Selector, TokenHash, WallTime};
use opamp_proto::server::PackagesOffer;
use opamp_proto::wire;
use server_base::secrets::Sealer;
use store::StoreError;

/// The platform of a file that suits every agent.
pub const ANY_PLATFORM: &str = "any";
/// Path prefix for downloads, relative to the OpAMP endpoint.
pub const DOWNLOADS: &str = "/packages/";
/// How long the credential for a check is valid, in milliseconds.
const CHECK_LIFETIME: i64 = 30 * 60 * 1000;

/// Names from Go, Rust, Node.js and uname that agents report, and their spelling in the semantic conventions.
const ALIASES: [(&str, &str); 7] = [
    ("macos", "darwin"),
    ("x86_64", "amd64"),
    ("x64", "amd64"),
    ("aarch64", "arm64"),
    ("386", "x86"),
    ("i686", "x86"),
    ("arm", "arm32"),
];

/// `os/arch` in the spelling of the OpenTelemetry semantic conventions.
pub fn platform(os: &str, arch: &str) -> String {
    [os, arch]
        .map(|name| ALIASES.iter().find(|(alias, _)| *alias == name).map_or(name, |(_, to)| to))
        .join("/")
}

/// The Authorization header for downloading the build with this package hash.
fn authorization(sealer: &Sealer, hash: &[u8; 32]) -> String {
    format!("Bearer {}", hex::encode(sealer.fingerprint("package-download", hash)))
}

/// Whether any server of the cluster could have issued this header for the package hash.
pub fn is_authentic(plan: &super::Plan, hash: &[u8; 32], presented: &str) -> bool {
    // Comparing hashes reveals nothing about the credential through timing.
    TokenHash::of(presented) == TokenHash::of(&authorization(&plan.secrets.sealer, hash))
}

/// The Authorization header with which an agent downloads a build for a check, although it is not assigned.
fn check_authorization(sealer: &Sealer, hash: &[u8; 32], expires: i64) -> String {
    let signed = [&hash[..], &expires.to_be_bytes()[..]].concat();
    format!("Bearer {}.{expires}", hex::encode(sealer.fingerprint("package-check", &signed)))
}

/// Whether a server issued this header for a check of the build, and it has not expired.
pub fn is_for_check(plan: &super::Plan, hash: &[u8; 32], presented: &str, now: WallTime) -> bool {
    let Some(expires) = presented.rsplit('.').next().and_then(|text| text.parse::<i64>().ok()) else {
        return false;
    };
    let expected = check_authorization(&plan.secrets.sealer, hash, expires);
    now.0 < expires && TokenHash::of(presented) == TokenHash::of(&expected)
}

/// One version of a package for one platform.
pub struct Build {
    pub row: PackageRow,
    /// The package hash that agents report.
    pub hash: [u8; 32],
    /// The Authorization header for downloading this file and no other.
    authorization: String,
}

impl std::fmt::Debug for Build {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Build").field("row", &self.row).finish_non_exhaustive()
    }
}

impl Build {
    fn new(row: PackageRow, sealer: &Sealer) -> Self {
        let mut build = Self { row, hash: [0; 32], authorization: String::new() };
        let hash = PackagesOffer::package_hash(&build.row.file.name, &build.available("", false));
        build.hash.copy_from_slice(&hash);
        build.authorization = authorization(sealer, &build.hash);
        build
    }

    /// The entry with which an agent downloads it for a check.
    pub fn for_check(&self, endpoint: &str, sealer: &Sealer, now: WallTime) -> wire::PackageAvailable {
        let value = check_authorization(sealer, &self.hash, now.0 + CHECK_LIFETIME);
        let mut entry = self.available(endpoint, false);
        if let Some(file) = &mut entry.file {
            file.headers =
                Some(wire::Headers { headers: vec![wire::Header { key: "Authorization".into(), value }] });
        }
        entry
    }

    /// Returns the offer entry for an agent that uses `endpoint`. The download credential is included only if
    /// `assigned`.
    pub fn available(&self, endpoint: &str, assigned: bool) -> wire::PackageAvailable {
        let file = &self.row.file;
        let header = wire::Header { key: "Authorization".into(), value: self.authorization.clone() };
        wire::PackageAvailable {
            r#type: if file.addon { wire::PackageType::Addon } else { wire::PackageType::TopLevel }.into(),
            version: file.version.clone(),
            hash: Bytes::copy_from_slice(&self.hash),
            file: Some(wire::DownloadableFile {
                download_url: format!("{endpoint}{DOWNLOADS}{}", hex::encode(self.hash)),
                content_hash: hex::decode(&file.sha256).unwrap_or_default().into(),
                signature: file.signature.clone().into(),
                headers: assigned.then(|| wire::Headers { headers: vec![header] }),
            }),
        }
    }
}

/// The builds, by package name and newest version first.
#[derive(Debug, Default)]
pub struct Catalogue {
    pub builds: Vec<Build>,
    by_hash: HashMap<[u8; 32], usize>,
    by_revision: HashMap<RevisionId, Vec<usize>>,
}

impl Catalogue {
    pub(crate) async fn load(store: &Store, sealer: &Sealer) -> Result<Self, StoreError> {
        let mut catalogue = Self::default();
        for (index, row) in store.package_files().await?.into_iter().enumerate() {
            let build = Build::new(row, sealer);
            catalogue.by_hash.insert(build.hash, index);
            catalogue.by_revision.entry(build.row.revision).or_default().push(index);
            catalogue.builds.push(build);
        }
        Ok(catalogue)
    }

    /// The build with this package hash.
    pub fn by_hash(&self, hash: &[u8; 32]) -> Option<&Build> {
        self.builds.get(*self.by_hash.get(hash)?)
    }

    /// The build of a version for a platform.
    pub fn build(&self, revision: RevisionId, platform: &str) -> Option<&Build> {
        let mut builds = self.by_revision.get(&revision)?.iter().map(|index| &self.builds[*index]);
        builds.find(|build| [platform, ANY_PLATFORM].contains(&build.row.file.platform.as_str()))
    }

    /// For each platform of a version, a selector for its agents. Empty if the revision suits every agent.
    pub fn platform_selectors(&self, revision: RevisionId) -> Vec<Selector> {
        let spellings = |name: &str| {
            let aliases = ALIASES.iter().filter(|(_, to)| *to == name).map(|(alias, _)| *alias);
            aliases.chain([name]).collect::<Vec<_>>().join(",")
        };
        let selector = |index: &usize| {
            let (os, arch) = self.builds[*index].row.file.platform.split_once('/')?;
            Selector::parse(&format!("os.type in ({}),host.arch in ({})", spellings(os), spellings(arch)))
                .ok()
        };
        self.by_revision.get(&revision).into_iter().flatten().filter_map(selector).collect()
    }

    /// The rows of one package.
    pub fn package(&self, name: &str) -> impl Iterator<Item = &PackageRow> {
        self.builds.iter().map(|build| &build.row).filter(move |row| row.file.name == name)
    }
}
