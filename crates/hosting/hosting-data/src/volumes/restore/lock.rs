//! Locks the project that a restore brings production's data into, unless it is production, and holds the restore back
//! until hosts enforce that lock.

use std::time::Duration;

use hosting_core::services::kinds::require_lockable;
use hosting_model::hosting::{Project, ProjectKind, ProjectSnapshot};
use model::RunningTime;
use scheduler::copy::lock::EFFECTS;
use server_base::clock;
use server_base::http::problem::ApiError;
use store::AuditEntry;

use super::steps;
use crate::Context;
use crate::volumes::invalid;
use crate::volumes::records::{BackupRecord, RestoreRecord, RestoreState};

/// How long hosts have to confirm a lock.
const TIMEOUT: Duration = Duration::from_mins(5);

/// What a restore changes about the project that it goes into.
#[derive(Debug, Default, PartialEq, Eq)]
pub(super) struct Arrival {
    /// The kind that the request states for the first time.
    new_kind: Option<ProjectKind>,
    /// The project that the backups are of.
    origin: String,
    brings_production_data: bool,
    is_locked: bool,
}

/// Where backups come from.
struct Origin<'a> {
    name: &'a str,
    /// `None` if it no longer exists.
    project: Option<&'a Project>,
    oldest_backup_at: RunningTime,
}

impl Origin<'_> {
    fn brings_production_data(&self, target: &Project, kind: ProjectKind) -> bool {
        // A backup from before a project was created is that of an earlier one with its name.
        let known = self.project.filter(|project| project.created_at <= self.oldest_backup_at);
        let is_own = self.name == target.name;
        match known {
            Some(_) if is_own => false,
            Some(project) => project.classification.has_production_data(),
            None => !is_own || kind != ProjectKind::Production,
        }
    }
}

impl Arrival {
    /// `origin` is the project that has the name of the backups' project.
    pub(super) fn plan(
        target: &ProjectSnapshot,
        origin: Option<&ProjectSnapshot>,
        backups: &[BackupRecord],
        requested: Option<&str>,
    ) -> Result<Self, ApiError> {
        let Some(oldest) = backups.iter().min_by_key(|backup| backup.created_at) else {
            return Ok(Self::default());
        };
        let origin = Origin {
            name: &oldest.project,
            project: origin.map(|snapshot| &snapshot.project),
            oldest_backup_at: clock::from_wall(oldest.created_at),
        };
        let arrival = Self::decide(&target.project, &origin, requested)?;
        if arrival.is_locked && !target.project.is_locked() {
            require_lockable(target)?;
        }
        Ok(arrival)
    }

    fn decide(target: &Project, origin: &Origin<'_>, requested: Option<&str>) -> Result<Self, ApiError> {
        // A copy is isolated from the start.
        if target.is_copy() {
            return Ok(Self::default());
        }
        let kind = kind_of(target, origin, requested)?;
        let brings_production_data = origin.brings_production_data(target, kind);
        let has_production_data = brings_production_data || target.classification.password_hash.is_some();
        Ok(Self {
            new_kind: requested.and(Some(kind)).filter(|_| target.classification.stated.is_none()),
            origin: origin.name.to_owned(),
            brings_production_data,
            is_locked: has_production_data && kind != ProjectKind::Production,
        })
    }

    /// Lines for the plan.
    pub(super) fn describe(&self, project: &str) -> Vec<String> {
        let mut lines = Vec::new();
        match self.new_kind {
            Some(ProjectKind::Production) => lines.push(format!("= {project} is production, and stays open")),
            Some(kind) => lines.push(format!("~ {project} becomes a {}", kind.as_str())),
            None => {}
        }
        if self.is_locked {
            lines.push(format!("~ {project} is locked, because it holds production's data: {EFFECTS}"));
        }
        lines
    }

    /// Must succeed before the restore is stored.
    pub(super) async fn apply(
        &self,
        context: &Context,
        project: &str,
        entry: &AuditEntry,
    ) -> Result<(), ApiError> {
        if let Some(kind) = self.new_kind {
            context.services.set_kind(project, kind, Some(&self.origin), entry).await?;
        }
        if self.brings_production_data {
            context.services.lock_project(project, entry).await?;
        }
        Ok(())
    }
}

fn kind_of(target: &Project, origin: &Origin<'_>, requested: Option<&str>) -> Result<ProjectKind, ApiError> {
    let name = &target.name;
    let Some(requested) = requested else {
        let is_origins_production = origin.project.and_then(Project::production) == Some(name.as_str());
        if target.classification.stated.is_some() || origin.name == name || is_origins_production {
            return Ok(target.kind());
        }
        let question = format!(
            "is {name} production or a staging? With the data of {}, a staging is locked: {EFFECTS}. Pass --kind \
             staging or --kind production",
            origin.name
        );
        return Err(invalid("kind", question));
    };
    let Some(kind) = ProjectKind::of(requested).filter(|kind| kind.is_settable()) else {
        return Err(invalid("kind", "the kind must be production or staging".to_owned()));
    };
    match target.classification.stated {
        Some(stated) if stated != kind => Err(ApiError::conflict(format!(
            "the kind of {name} is {}; leave out --kind, or change it with muster projects set",
            stated.as_str()
        ))),
        _ => Ok(kind),
    }
}

/// Takes the next step of a restore, unless its first must wait for a lock.
pub(crate) async fn advance(context: &Context, id: &str) -> Result<(), ApiError> {
    // A step writes the whole record, which would drop a cancellation that came after the record was read.
    let _steps = context.backups.restores.steps.lock().await;
    let Some(mut restore) = context.store.record::<RestoreRecord>(id).await? else { return Ok(()) };
    let Some(host) = awaited_host(context, &restore).await? else {
        return steps::advance(context, restore).await;
    };
    let now = clock::now();
    // After a restart, hosts confirm everything anew.
    if now.since(restore.since).min(context.services.live.uptime()) < TIMEOUT {
        return Ok(());
    }
    let reason = format!("{host} has not confirmed the lock of {}, so no data was restored", restore.project);
    let entry = steps::fail(&mut restore, reason);
    context.store.put_record(restore.clone(), Vec::new(), Some(entry), now).await?;
    crate::volumes::notify_changed(context, &restore.project);
    Ok(())
}

async fn awaited_host(context: &Context, restore: &RestoreRecord) -> Result<Option<String>, ApiError> {
    // A deployment reloads only the project's own data.
    if restore.state != RestoreState::Copying || restore.task.is_some() || restore.deployment.is_some() {
        return Ok(None);
    }
    if restore.is_cancelled {
        return Ok(None);
    }
    let Some(snapshot) = context.store.project(&restore.project).await? else { return Ok(None) };
    let has_begun = snapshot.volumes.iter().any(|volume| restore.fills(&volume.id));
    if has_begun || !snapshot.project.is_locked() {
        return Ok(None);
    }
    Ok(context.services.host_without_lock(&snapshot).await?)
}

#[cfg(test)]
mod tests {
    use hosting_model::hosting::Classification;

    use super::*;

    /// `state` is a kind, with `+data` once it has received production's.
    fn project(name: &str, state: &str) -> Project {
        let kind = state.trim_end_matches("+data");
        let password_hash = (kind != state).then(|| "hash".to_owned());
        Project {
            id: "prj_1".parse().unwrap(),
            name: name.to_owned(),
            networks: Vec::new(),
            volumes: Vec::new(),
            created_at: RunningTime(10),
            version: 1,
            classification: Classification {
                stated: ProjectKind::of(kind),
                password_hash,
                ..Default::default()
            },
        }
    }

    fn is_locked(origin: &Project, backup_at: i64, target: &Project) -> bool {
        let origin =
            Origin { name: &origin.name, project: Some(origin), oldest_backup_at: RunningTime(backup_at) };
        Arrival::decide(target, &origin, None).unwrap().is_locked
    }

    #[test]
    fn productions_data_locks_every_other_kind_also_at_second_hand() {
        for (origin, target, expected) in [
            ("", "staging", true),
            ("production", "preview", true),
            ("copy", "preview", true),
            ("staging+data", "staging", true),
            ("staging", "staging", false),
            ("staging", "staging+data", true),
            ("production", "production", false),
            ("staging+data", "production", false),
        ] {
            let found = is_locked(&project("one", origin), 20, &project("other", target));
            assert_eq!(found, expected, "{origin} into {target}");
        }
    }

    #[test]
    fn a_backup_of_an_earlier_project_with_the_same_name_may_have_productions_data() {
        let staging = project("next", "staging");
        assert!(!is_locked(&staging, 20, &staging));
        assert!(is_locked(&staging, 5, &staging));
        assert!(is_locked(&staging, 5, &project("other", "staging")));
        let production = project("shop", "");
        assert!(!is_locked(&production, 5, &production));
    }
}
