//! Which services can have `backup: continuous`, and what the state of their log means.

use std::time::Duration;

use hosting_model::hosting::ProjectSnapshot;
use hosting_model::service::backup::Engine;
use hosting_model::wal::format_time;
use model::alert::Rule;
use model::condition::Condition;
use model::{RunningTime, WallTime};

use super::database::Database;
use super::declared::{data_volumes, database_in, database_volume};

/// How old the last stored restore point may be. One is due every 30 s.
const MAX_LAG: Duration = Duration::from_secs(90);
/// How long a new base may take after the data was replaced.
const BASE_TIME: Duration = Duration::from_hours(1);

/// Why a service's log cannot be streamed, or could not be restored.
pub fn refusal(snapshot: &ProjectSnapshot, service: &str) -> Option<String> {
    let release = snapshot.desired(snapshot.service(service)?).release?;
    let Some(database) = Database::of(&release.spec.container).filter(|it| it.engine == Engine::Postgres)
    else {
        return Some("continuous backups are for PostgreSQL; this service supports hourly, daily, weekly, monthly or a cron expression".to_owned());
    };
    let is_whole =
        |volume: String| database_in(snapshot, &volume).is_some_and(|it| !it.1.subpaths.contains_key(it.2));
    let cause = if database.major.is_some_and(|it| it < 13) {
        "PostgreSQL 13 or newer"
    } else if !database.is_stock_image && data_volumes(snapshot, service).len() > 1 {
        "a container that runs only PostgreSQL"
    } else if !database_volume(snapshot, service).is_none_or(is_whole) {
        "a database that Muster can dump, alone in a whole volume or directory"
    } else {
        return None;
    };
    Some(format!("continuous backups need {cause}; use backup: daily"))
}

/// The state of a volume's newest log.
#[derive(Debug, Clone)]
pub struct LogStatus {
    pub flow: Flow,
    /// The last time that can be restored, by the database's clock and by the server's.
    pub until: WallTime,
    pub saved_at: RunningTime,
    pub error: Option<String>,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Flow {
    Open,
    /// PostgreSQL has deleted log that was not stored yet.
    Overrun,
    /// It has ended for an ordinary reason, such as a restore.
    Ended,
}

impl LogStatus {
    /// `BackedUp` of a volume whose database should run. Even a true one says what would be lost.
    pub fn condition(&self, name: &str, now: RunningTime) -> Condition {
        let (rule, lag) = (Rule::BackupOverdue, now.since(self.saved_at));
        let loss =
            format!("Losing its host now would lose the writes since {:.19}Z.", format_time(self.until));
        let message = |state: &str| format!("The continuous backup of volume {name} {state}. {loss}");
        let condition = match self.flow {
            Flow::Open if lag <= MAX_LAG => {
                return Condition { message: loss.clone(), ..Condition::met(rule) };
            }
            Flow::Open => Condition::unmet(rule, "log_behind", message("is behind")),
            Flow::Overrun => Condition::unmet(
                rule,
                "log_gap",
                message("has a gap, because it fell behind by more than max_log"),
            ),
            Flow::Ended if lag <= BASE_TIME => {
                Condition::unknown(rule, "awaiting_backup", message("awaits a new base")).expected()
            }
            Flow::Ended => Condition::unmet(rule, "overdue", message("has no new base")),
        };
        condition
            .detail(self.error.clone().unwrap_or_default())
            .next_step(format!("muster volumes backups {name}"))
    }
}
