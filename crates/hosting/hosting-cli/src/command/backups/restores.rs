//! `muster backups restore`, `cancel` and `undo`, which follow a restore to its end.

use std::time::{Duration, SystemTime};

use cli_base::args::Format;
use cli_base::failure::{Failure, Kind};
use cli_base::output;
use cli_base::output::{bytes, sanitize};
use cli_base::time_flag::{self, ResolvedTime};
use hosting_api::Client;
use hosting_api::client::plans::Change;
use hosting_api::volumes::{NewRestore, Restore, StartedRestore};

use super::names;
use super::transfers::{find, follow, limit};
use crate::args::backups::{BackupsRestore, RestoreChange};
use crate::command::plans;
use crate::command::projects::kind as kinds;
use crate::command::target::{has_project, project_or_local};

/// Resolves `--at` once, so that the restore goes to the time that its plan showed.
fn absolute_time(text: &str) -> Result<ResolvedTime, Failure> {
    time_flag::resolve(text, SystemTime::now()).ok_or_else(|| {
        Failure::usage(format!("--at: invalid or ambiguous time {text:?}")).hint(format!(
            "Write {}. If the clocks changed at that time, or this machine has no time zone, add the offset: \
             '2027-01-31 14:05+01'.",
            time_flag::EXAMPLES
        ))
    })
}

/// A request for a whole project, or for backups and the latest ones of volumes.
async fn request_for(client: &Client, typed: &[String]) -> Result<NewRestore, Failure> {
    if let [name] = typed
        && !name.contains('/')
        && !name.starts_with("bak_")
        && has_project(client, name).await?
    {
        return Ok(NewRestore { all_of: Some(name.clone()), ..NewRestore::default() });
    }
    let mut backups = Vec::new();
    for name in typed {
        backups.push(find(client, &names::volume(client, name).await?).await?.id);
    }
    Ok(NewRestore { backups, ..NewRestore::default() })
}

pub(super) async fn restore(client: &Client, args: BackupsRestore) -> Result<(), Failure> {
    let target = args.at.as_deref().map(absolute_time).transpose()?;
    let limit = limit(&args.wait)?;
    let mut request = NewRestore {
        at: target.as_ref().map(|target| target.utc.clone()),
        host: args.host,
        project: args.project,
        kind: args.kind,
        empty_volumes: args.empty_volumes,
        restore_command: args.restore_command,
        ignore_space: args.ignore_space,
        dry_run: true,
        ..request_for(client, &args.backups).await?
    };
    let planned: Restore = match client.apply(&Change::restore(&request)).await {
        Err(error) if request.kind.is_none() && !args.confirmation.yes && kinds::is_question(&error) => {
            request.kind = Some(kinds::ask(error)?);
            client.apply(&Change::restore(&request)).await?
        }
        planned => planned?,
    };
    // The server must not choose differently once the plan is confirmed.
    if request.all_of.is_some() {
        request.backups.clone_from(&planned.backups);
    } else {
        request.host = Some(planned.host.clone());
    }
    let change = Change::restore(&NewRestore { dry_run: false, ..request });
    let mut plan = plans::fetch(client, &change).await?;
    if let Some(ResolvedTime { utc, local: Some(local) }) = target {
        plan.text.push(format!("{utc} is {local} on this machine."));
    }
    if !plans::confirm(args.confirmation, args.output.format, &planned, &plans::text(&plan))? {
        return Ok(());
    }
    let StartedRestore { restore: started, lock } = client.apply(&change).await?;
    if let Some(lock) = &lock {
        output::note(&format!(
            "project/{} is locked; its login: {}",
            sanitize(&started.project),
            kinds::login(lock)
        ));
    }
    finish(client, started, limit, args.output.format).await
}

/// The restore with this ID, or else the newest one of a project that `is_meant`.
async fn find_restore(
    client: &Client,
    typed: Option<&str>,
    is_meant: fn(&Restore) -> bool,
    verb: &str,
) -> Result<Restore, Failure> {
    let name = project_or_local(typed)?;
    if name.starts_with("rst_") {
        return Ok(client.restore(name).await?);
    }
    let newest = client.restores(Some(name)).await?.items.into_iter().find(is_meant);
    newest.ok_or_else(|| Failure::new(Kind::NotFound, format!("{name:?} has no restore to {verb}")))
}

pub(super) async fn cancel(client: &Client, args: RestoreChange) -> Result<(), Failure> {
    let limit = limit(&args.wait)?;
    let is_active = |restore: &Restore| restore.finished_at.is_none();
    let id = find_restore(client, args.restore.as_deref(), is_active, "cancel").await?.id;
    let change = Change::cancel_restore(&id);
    if !plans::confirm_change(client, &change, args.confirmation, args.output.format).await? {
        return Ok(());
    }
    let cancelled: Restore = client.apply(&change).await?;
    let restore = follow(cancelled, limit, async || client.restore(&id).await, progress).await?;
    let summary = match &restore.error {
        Some(reason) => format!("restore/{id} has ended: {reason}"),
        None => format!("restore/{id} is being cancelled"),
    };
    output::value(args.output.format, &restore, || sanitize(&summary), || vec![id.clone()])
}

pub(super) async fn undo(client: &Client, args: RestoreChange) -> Result<(), Failure> {
    let limit = limit(&args.wait)?;
    let has_effect = |restore: &Restore| restore.undoable || restore.finished_at.is_none();
    let Restore { id, undoes, .. } =
        find_restore(client, args.restore.as_deref(), has_effect, "undo").await?;
    // A command that is typed twice must not bring the restored data back.
    if let Some(undone) = undoes.filter(|_| args.restore.as_ref() != Some(&id)) {
        let text = sanitize(&format!("restore {undone} has been undone by {id}"));
        let hint = sanitize(&format!("To return to the restored data: muster backups undo {id}"));
        return Err(Failure::new(Kind::Conflict, text).hint(hint));
    }
    let change = Change::undo_restore(&id);
    if !plans::confirm_change(client, &change, args.confirmation, args.output.format).await? {
        return Ok(());
    }
    finish(client, client.apply(&change).await?, limit, args.output.format).await
}

/// What a restore is doing. `None` once it has ended.
fn progress(restore: &Restore) -> Option<String> {
    if restore.finished_at.is_some() {
        return None;
    }
    let Restore { id, state, host, .. } = restore;
    if let Some(host) = &restore.awaited_host {
        return Some(format!("restore/{id}: waiting for {host} to say which volume is in use"));
    }
    let mut text = format!("restore/{id}: {state} on {host}");
    let Some(read) = restore.progress else { return Some(text) };
    if let Some(percent) = read.done_bytes.saturating_mul(100).checked_div(read.total_bytes) {
        text.push_str(&format!(", {percent}% of {}", bytes(read.total_bytes)));
    }
    if read.stalled_seconds.is_some() {
        text.push_str(&format!("; its target does not answer (to cancel: muster backups cancel {id})"));
    }
    Some(text)
}

/// Follows a restore that has started, and prints how it ends.
pub(super) async fn finish(
    client: &Client,
    started: Restore,
    limit: Option<Duration>,
    format: Format,
) -> Result<(), Failure> {
    let id = started.id.clone();
    let restore = follow(started, limit, async || client.restore(&id).await, progress).await?;
    let way_back = sanitize(&format!("To undo it: muster backups undo {id}"));
    if let Some(error) = &restore.error {
        let failure = Failure::new(Kind::Failed, format!("restore {id} failed: {}", sanitize(error)));
        return Err(if restore.undoable { failure.hint(way_back) } else { failure });
    }
    let summary = match restore.finished_at {
        Some(_) => format!("restore/{id} succeeded: {} on {}", restore.volumes.join(", "), restore.host),
        None => format!("restore/{id} started"),
    };
    output::value(format, &restore, || sanitize(&summary), || vec![id.clone()])?;
    if restore.undoable {
        output::note(&way_back);
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use hosting_api::volumes::RestoreProgress;

    use super::*;

    #[test]
    fn progress_has_the_share_that_is_read_and_names_a_silent_target() {
        let read = RestoreProgress { done_bytes: 250, total_bytes: 1000, stalled_seconds: None };
        let mut restore = Restore { id: "rst_1".to_owned(), progress: Some(read), ..Restore::default() };
        assert!(progress(&restore).unwrap().contains(", 25% of "));
        restore.progress = Some(RestoreProgress { total_bytes: 0, stalled_seconds: Some(9), ..read });
        let text = progress(&restore).unwrap();
        assert!(text.contains("muster backups cancel rst_1") && !text.contains('%'), "{text}");
    }
}
