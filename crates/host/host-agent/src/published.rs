//! Connects the agent to a server of the published wire format. `published_wire` translates at the socket, so the
//! session and everything behind it see only their own messages.

use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;
use std::{fs, io};

use host_proto::upgrade::Upgrade;
use host_proto::{DesiredState, Secret, ToServer};
use published_wire::Codecs;
use published_wire::agent::{AgentEdge, Settings};
use time::OffsetDateTime;
use time::format_description::well_known::Rfc3339;

use crate::handles::LinkHandle;
use crate::identity::{Joined, WireFormat};
use crate::options::Options;
use crate::run::RunError;
use crate::upgrade::Upgrader;

/// The key of the host's own ACME account, in the data directory.
const ACME_KEY_FILE: &str = "acme-account.pem";
const UPGRADE_POLL_INTERVAL: Duration = Duration::from_millis(500);

/// The translation, which each connection takes over from the last one.
#[derive(Debug, Clone)]
pub(crate) struct SharedEdge(Arc<Mutex<AgentEdge>>);

impl SharedEdge {
    /// `None` for a host that joined in Muster's own format.
    pub(crate) fn open(
        options: &Options,
        joined: &Joined,
        cached: Option<&DesiredState>,
    ) -> Result<Option<Self>, RunError> {
        if joined.format != WireFormat::Published {
            return Ok(None);
        }
        let path = options.data_dir.join(ACME_KEY_FILE);
        let settings = Settings {
            host_id: joined.host_id.clone(),
            data_dir: options.data_dir.display().to_string(),
            acme_account: acme_account(&path).map_err(|source| RunError::File { path, source })?,
            codecs: Codecs { format_time, parse_time, expiry: |chain, key| Some(validity(chain, key)?.1) },
            renew_at: |chain, key| {
                validity(chain, key).map(|(start, end)| end - end.saturating_sub(start) / 3)
            },
        };
        Ok(Some(Self(Arc::new(Mutex::new(AgentEdge::new(settings, cached))))))
    }

    pub(crate) fn lock(&self) -> MutexGuard<'_, AgentEdge> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

/// Reports how an upgrade ends, since such a server does not ask again.
pub(crate) async fn follow_upgrade(upgrader: Upgrader, request: Upgrade, link: LinkHandle) {
    loop {
        let status = upgrader.handle(request.clone());
        if status.phase.is_final() {
            return link.send(ToServer::UpgradeStatus(status));
        }
        tokio::time::sleep(UPGRADE_POLL_INTERVAL).await;
    }
}

/// The Unix time in milliseconds.
pub(crate) fn now() -> u64 {
    crate::clock::wall_us() / 1000
}

/// Loads the account's key and computes its thumbprint. A missing or damaged key is replaced.
fn acme_account(path: &std::path::Path) -> io::Result<(Secret, String)> {
    let with_thumbprint = |key: Secret| ingress::acme::thumbprint(&key).map(|it| (key, it));
    if let Some(account) = fs::read_to_string(path).ok().map(Secret::new).and_then(with_thumbprint) {
        return Ok(account);
    }
    let account = ingress::acme::generate_account_key().and_then(with_thumbprint);
    let account = account.ok_or_else(|| io::Error::other("cannot generate a key"))?;
    crate::atomic::replace(path, &[account.0.expose().as_bytes()])?;
    Ok(account)
}

fn format_time(millis: u64) -> String {
    let time = OffsetDateTime::from_unix_timestamp_nanos(i128::from(millis) * 1_000_000).ok();
    time.and_then(|it| it.format(&Rfc3339).ok()).unwrap_or_default()
}

fn parse_time(text: &str) -> Option<u64> {
    u64::try_from(OffsetDateTime::parse(text, &Rfc3339).ok()?.unix_timestamp_nanos() / 1_000_000).ok()
}

/// The start and end of a usable certificate's validity, in Unix milliseconds.
fn validity(chain_pem: &str, key_pem: &Secret) -> Option<(u64, u64)> {
    let now = OffsetDateTime::now_utc().unix_timestamp();
    let valid = ingress::certificate::validate(chain_pem, key_pem.expose(), now).ok()?;
    let millis = |seconds: i64| u64::try_from(seconds).unwrap_or(0) * 1000;
    Some((millis(valid.not_before), millis(valid.not_after)))
}
