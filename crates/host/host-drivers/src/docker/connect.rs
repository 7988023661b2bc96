//! Connects to the engine, negotiating the API version each time because the engine may have been replaced (R36).

use std::fmt;
use std::str::FromStr;
use std::sync::Mutex;
use std::time::Duration;

use bollard::models::SystemInfo;
use bollard::{API_DEFAULT_VERSION, BollardRequest, Docker};
use host_proto::message::DockerFacts;
use reconcile::{StepError, StepErrorKind};

use super::errors::with_timeout;
use super::{Engine, EngineOptions};

/// Timeout for `/version` and `/info`.
const INFO_TIMEOUT: Duration = Duration::from_secs(10);
/// The client library's timeout for response headers. The per-call timeouts are shorter.
const CLIENT_TIMEOUT_S: u64 = 3600;

/// A version of the engine's API.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct ApiVersion {
    pub major: u16,
    pub minor: u16,
}

impl ApiVersion {
    /// The oldest supported version: Docker 20.10.
    pub const OLDEST: Self = Self { major: 1, minor: 41 };
    /// The newest version whose changes were reviewed.
    pub const NEWEST: Self = Self { major: 1, minor: 52 };
    /// A subpath of a volume can be mounted: Docker 26.
    pub(crate) const VOLUME_SUBPATH: Self = Self { major: 1, minor: 45 };
    /// Adds gateway priorities. Direct routing is blocked unless explicitly allowed.
    pub(crate) const GATEWAY_PRIORITY: Self = Self { major: 1, minor: 48 };
    /// Adds trusted interfaces for direct routing.
    pub(crate) const TRUSTED_INTERFACES: Self = Self { major: 1, minor: 50 };

    /// The containerd image store reports which repositories an image was pulled from or pushed to.
    pub(crate) const IMAGE_IDENTITY: Self = Self { major: 1, minor: 53 };

    /// Chooses the version to use with an engine that supports `oldest` to `newest`.
    fn negotiate(oldest: Self, newest: Self) -> Result<Self, String> {
        let chosen = newest.min(Self::NEWEST);
        if newest < Self::OLDEST {
            Err(format!(
                "the engine supports API {newest}; {} (Docker 20.10) or newer is required",
                Self::OLDEST
            ))
        } else if oldest > chosen {
            Err(format!(
                "the engine requires API {oldest} or newer; this version of Muster supports up to {}",
                Self::NEWEST
            ))
        } else {
            Ok(chosen)
        }
    }
}

impl fmt::Display for ApiVersion {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}.{}", self.major, self.minor)
    }
}

impl FromStr for ApiVersion {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        let bad = || format!("invalid engine API version `{text}`");
        let (major, minor) = text.split_once('.').ok_or_else(bad)?;
        let (major, minor) = (major.parse().map_err(|_| bad())?, minor.parse().map_err(|_| bad())?);
        Ok(Self { major, minor })
    }
}

/// Information about the engine.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct EngineInfo {
    /// Facts reported in `hello`.
    pub facts: DockerFacts,
    /// Number of containers, including foreign ones.
    pub containers: u64,
    /// Such as `name=rootless` and `name=selinux`.
    pub security_options: Vec<String>,
    /// The resource limits that the kernel cannot enforce.
    pub unsupported_limits: Vec<&'static str>,
}

impl EngineInfo {
    /// Converts the engine's `/info` response.
    pub fn from_system_info(info: SystemInfo) -> Self {
        let limits =
            [("memory", info.memory_limit), ("CPU", info.cpu_cfs_quota), ("process", info.pids_limit)];
        let facts = DockerFacts {
            storage_driver: info.driver.unwrap_or_default(),
            firewall_backend: info
                .firewall_backend
                .and_then(|backend| backend.driver)
                .unwrap_or_else(|| "iptables".to_owned()),
            cgroup_version: info.cgroup_version.map(|version| version.to_string()).unwrap_or_default(),
            live_restore: info.live_restore_enabled.unwrap_or_default(),
            root_dir: info.docker_root_dir.unwrap_or_default(),
            ..DockerFacts::default()
        };
        Self {
            facts,
            containers: info.containers.and_then(|count| u64::try_from(count).ok()).unwrap_or_default(),
            security_options: info.security_options.unwrap_or_default(),
            unsupported_limits: limits.iter().filter(|it| it.1 == Some(false)).map(|it| it.0).collect(),
        }
    }
}

impl Engine {
    /// Connects and negotiates the API version.
    ///
    /// # Errors
    /// `Unavailable` if the engine does not respond, `Refused` if there is no common version.
    pub async fn connect(options: EngineOptions) -> Result<Self, StepError> {
        let socket = options.socket.to_string_lossy().into_owned();
        let docker = Docker::connect_with_unix(&socket, CLIENT_TIMEOUT_S, API_DEFAULT_VERSION)
            .map_err(|error| super::errors::classify("connect", error))?;
        // Every engine answers this request without a version in the path.
        let version = with_timeout(INFO_TIMEOUT, "version", docker.version()).await?;
        let newest = version.api_version.unwrap_or_default();
        let oldest = version.min_api_version.unwrap_or_else(|| newest.clone());
        let api = oldest
            .parse()
            .and_then(|oldest| ApiVersion::negotiate(oldest, newest.parse()?))
            .map_err(|text| StepError { text, kind: StepErrorKind::Refused })?;
        let docker = docker.with_request_modifier(move |request| url_safe_auth(versioned(request, api)));
        Ok(Self {
            docker,
            api,
            options,
            registry: None,
            log_archive: None,
            markers: super::Markers::default(),
            images: Mutex::default(),
            started: Mutex::default(),
            stopped_for_backup: Mutex::default(),
            restart_policies: Default::default(),
            resumed: Default::default(),
            pulled: Mutex::default(),
            warnings: Mutex::default(),
        })
    }

    /// Queries the engine's version and system information.
    pub async fn info(&self) -> Result<EngineInfo, StepError> {
        let version = with_timeout(INFO_TIMEOUT, "version", self.docker.version()).await?;
        let info = with_timeout(INFO_TIMEOUT, "info", self.docker.info()).await?;
        let containerd_root = super::storage::containerd_root(&info).await;
        let info = EngineInfo::from_system_info(info);
        let facts = DockerFacts {
            version: version.version.unwrap_or_default(),
            api_min: version.min_api_version.unwrap_or_default(),
            api_max: version.api_version.unwrap_or_default(),
            api: self.api.to_string(),
            containerd_root: containerd_root.map(|it| it.to_string_lossy().into_owned()),
            ..info.facts
        };
        Ok(EngineInfo { facts, ..info })
    }
}

/// The library encodes credentials in standard base64. The engine decodes the URL-safe alphabet, and pulls anonymously
/// when that fails.
fn url_safe_auth(mut request: BollardRequest) -> BollardRequest {
    if let Some(value) = request.headers_mut().get_mut("x-registry-auth")
        && let Ok(Ok(fixed)) = value.to_str().map(|text| text.replace('+', "-").replace('/', "_").parse())
    {
        *value = fixed;
    }
    request
}

/// Puts the version into the path. The library leaves it out, and without it the engine's own default decides how it
/// behaves.
pub(super) fn versioned(mut request: BollardRequest, api: ApiVersion) -> BollardRequest {
    let mut parts = request.uri().clone().into_parts();
    let path = parts.path_and_query.as_ref().map_or("/", |path| path.as_str());
    if path.starts_with("/v1.") {
        return request;
    }
    let Ok(path) = format!("/v{api}{path}").parse() else { return request };
    parts.path_and_query = Some(path);
    if let Ok(uri) = parts.try_into() {
        *request.uri_mut() = uri;
    }
    request
}

#[cfg(test)]
mod tests {
    use super::*;

    fn api(text: &str) -> ApiVersion {
        text.parse().unwrap()
    }

    #[test]
    fn r36_negotiates_the_newest_common_version() {
        assert_eq!(ApiVersion::negotiate(api("1.12"), api("1.41")), Ok(api("1.41")));
        assert_eq!(ApiVersion::negotiate(api("1.44"), api("1.51")), Ok(api("1.51")));
        assert_eq!(ApiVersion::negotiate(api("1.44"), api("1.99")), Ok(ApiVersion::NEWEST));
        assert!(ApiVersion::negotiate(api("1.12"), api("1.40")).unwrap_err().contains("1.41"));
        assert!(ApiVersion::negotiate(api("1.90"), api("1.99")).unwrap_err().contains("1.90"));
        assert!("1".parse::<ApiVersion>().is_err());
    }
}
