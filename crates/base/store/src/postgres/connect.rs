//! Establishes a connection: tries each host and address in turn, then applies the settings of the session's role.

use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;
use std::time::Duration;

use tokio::sync::Notify;
use tokio::task::JoinHandle;
use tokio::time::timeout;
use tokio_postgres::config::SslMode;
use tokio_postgres::{AsyncMessage, Client, Config, SimpleQueryMessage};

use super::{ErrorKind, PostgresError, Target};

/// Timeout for name resolution and for each address, unless the URL sets `connect_timeout`.
const CONNECT_TIMEOUT: Duration = Duration::from_secs(4);

/// What a session is used for.
pub(crate) enum SessionRole {
    /// The writer of this server epoch.
    Write(u64),
    Read,
    /// Leases and notices, which must not wait for other work.
    Lease,
    /// Signals each NOTIFY and each new connection.
    Listen(Arc<Notify>),
    /// Startup, backup and import.
    Maintenance,
}

impl SessionRole {
    /// Returns the statement timeout.
    pub(super) const fn timeout(&self) -> Duration {
        Duration::from_secs(match self {
            Self::Lease | Self::Listen(_) => 4,
            Self::Write(_) | Self::Read => 20,
            Self::Maintenance => 6 * 3600,
        })
    }

    /// The `application_name` by which other servers find the writer of an epoch.
    pub(crate) fn writer_name(epoch: u64) -> String {
        format!("muster writer {epoch}")
    }

    fn settings(&self) -> String {
        let role_settings = match self {
            // A frozen server must not keep the write lock. The other settings make batches look up each row by index,
            // also while a table is small.
            Self::Write(epoch) => format!(
                "SET idle_in_transaction_session_timeout = '4s'; SET lock_timeout = '10s'; SET enable_seqscan = off;
                 SET enable_hashjoin = off; SET enable_mergejoin = off; SET enable_material = off;
                 SET random_page_cost = 0.1; SET plan_cache_mode = force_generic_plan;
                 SET application_name = '{}'",
                Self::writer_name(*epoch)
            ),
            Self::Read => "SET default_transaction_read_only = on; SET idle_in_transaction_session_timeout = '60s';
                 SET work_mem = '64MB'"
                .to_owned(),
            Self::Lease => "SET default_transaction_isolation = 'read committed'".to_owned(),
            Self::Listen(_) => "LISTEN muster".to_owned(),
            Self::Maintenance => "SET idle_in_transaction_session_timeout = '10min'".to_owned(),
        };
        format!(
            "SET statement_timeout = {}; SET jit = off; SET standard_conforming_strings = on;
             SET client_min_messages = warning;
             SELECT set_config('synchronous_commit', 'on', false) WHERE current_setting('synchronous_commit') = 'off';
             {role_settings}",
            self.timeout().as_millis()
        )
    }
}

type ConnectResult = Result<(Client, JoinHandle<()>), PostgresError>;

pub(super) async fn connect(target: &Target, role: &SessionRole) -> ConnectResult {
    let connect_timeout = target.config.get_connect_timeout().copied().unwrap_or(CONNECT_TIMEOUT);
    let timed_out = || PostgresError::new(ErrorKind::Unavailable, "connection timed out");
    let (mut failures, mut refused) = (Vec::new(), false);
    for (host, port) in &target.hosts {
        let mut failure = timed_out();
        let configs = match timeout(connect_timeout, configs(target, host, *port)).await {
            Ok(Ok(configs)) => configs,
            Ok(Err(error)) => {
                failure.message = error.to_string();
                Vec::new()
            }
            Err(_) => Vec::new(),
        };
        for config in configs {
            match timeout(connect_timeout, connect_to(&config, target, role))
                .await
                .unwrap_or_else(|_| Err(timed_out()))
            {
                Ok(connected) => return Ok(connected),
                Err(error) if failure.is_transient() => failure = error,
                Err(_) => {}
            }
        }
        refused |= !failure.is_transient();
        failures.push(format!("{host}:{port}: {failure}"));
    }
    // Settings that worked at startup are not treated as misconfigured later.
    let is_final = refused && matches!(role, SessionRole::Maintenance);
    Err(PostgresError::new(
        if is_final { ErrorKind::Refused } else { ErrorKind::Unavailable },
        failures.join("; "),
    ))
}

/// One configuration per address. The driver's own name resolution would call libc, which a static binary must not.
async fn configs(target: &Target, host: &str, port: u16) -> std::io::Result<Vec<Config>> {
    let mut config = target.config_for(host, port);
    if host.starts_with('/') {
        config.ssl_mode(SslMode::Disable);
        return Ok(vec![config]);
    }
    let addresses = outbound::dns::addresses(host).await?;
    Ok(addresses.into_iter().map(|address| config.clone().hostaddr(address).clone()).collect())
}

async fn connect_to(config: &Config, target: &Target, role: &SessionRole) -> ConnectResult {
    let (client, mut connection) = config.connect(target.tls.clone()).await?;
    let wake = if let SessionRole::Listen(wake) = role { Some(Arc::clone(wake)) } else { None };
    let notified = wake.clone();
    let driver = tokio::spawn(async move {
        while let Some(Ok(message)) = std::future::poll_fn(|cx| connection.poll_message(cx)).await {
            if let (AsyncMessage::Notification(_), Some(wake)) = (message, &notified) {
                wake.notify_one();
            }
        }
    });
    if !target.keeps_sessions.load(Relaxed) {
        require_sessions(&client, config, target).await?;
        target.keeps_sessions.store(true, Relaxed);
    }
    client.batch_execute(&role.settings()).await?;
    // Notifications sent while there was no connection are lost.
    if let Some(wake) = wake {
        wake.notify_one();
    }
    Ok((client, driver))
}

/// Refuses a pooler in transaction or statement mode, where our settings would leak to its other clients. There, two
/// clients share a backend or one changes backends. The probe leaves nothing behind, not even a prepared statement.
async fn require_sessions(first: &Client, config: &Config, target: &Target) -> Result<(), PostgresError> {
    let (second, connection) = config.connect(target.tls.clone()).await?;
    let probe = async move {
        let mut backends = [Vec::new(), Vec::new()];
        for turn in [0, 0, 1, 1, 0, 1, 0, 1] {
            for message in [first, &second][turn].simple_query("SELECT pg_backend_pid()").await? {
                if let SimpleQueryMessage::Row(row) = message {
                    backends[turn].push(row.try_get(0)?.map(str::to_owned));
                    backends[turn].dedup();
                }
            }
        }
        Ok::<_, PostgresError>(backends)
    };
    let [one, other] = tokio::join!(probe, connection).0?;
    if one.len() == 1 && other.len() == 1 && one != other {
        return Ok(());
    }
    let message = "this is a connection pooler in transaction or statement mode; connect to PostgreSQL directly, \
        or use session mode (PgBouncer: pool_mode = session)";
    Err(PostgresError::new(ErrorKind::Refused, message))
}
