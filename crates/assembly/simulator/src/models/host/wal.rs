//! A model of PostgreSQL's write-ahead log. Each restore point adds a line with all the rows that the database has.

use std::time::Duration;

use host_proto::stream::{Channel, ExecOpen, MAX_DATA, Payload};
use host_proto::task::backup::BackupLocation;
use hosting_model::wal::{GONE, Mark, OTHER_DATA};
use tokio::time::Instant;

use super::engine::Engine;
use super::link::Link;

/// How long the database needs to write more than `max_log`.
const KEPT_FOR: Duration = Duration::from_mins(4);

#[derive(Debug, Clone, Default)]
pub(super) struct Log {
    bytes: Vec<u8>,
    /// When each position was last the end.
    marks: Vec<(usize, Instant)>,
}

/// The end of a volume's log, as the commands print it.
pub(super) fn mark(engine: &mut Engine, volume: &str) -> String {
    let at = server_base::clock::parse(&(engine.wall_clock)()).unwrap();
    let image =
        engine.active().find(|it| it.volume.as_deref() == Some(volume)).map(|it| &it.spec.image.reference);
    let major = image.and_then(|it| it.rsplit(':').next()?.parse().ok()).unwrap_or_default();
    let log = engine.logs.entry(volume.to_owned()).or_default();
    log.marks.push((log.bytes.len(), Instant::now()));
    serde_json::to_string(&Mark { system: volume.to_owned(), major, at, position: log.bytes.len() as u64 })
        .unwrap()
}

/// The function of `wal.sh` that a command calls, with its arguments.
pub(super) fn call(command: &str) -> Vec<&str> {
    let line = command.split_once("; identify; ").and_then(|it| it.1.lines().next()).unwrap_or_default();
    line.split([' ', '\'', '"', '\\']).filter(|it| !it.is_empty()).collect()
}

/// All that the host sends on the stream of a command.
pub(super) fn answer(engine: &mut Engine, link: &Link, open: &ExecOpen) -> Vec<Payload> {
    let (output, code) = run(engine, link, open).map_or_else(|code| (Vec::new(), code), |output| (output, 0));
    let data = output.chunks(MAX_DATA).map(|it| Payload::Data(Channel::Out, it.to_vec()));
    [Payload::Opened].into_iter().chain(data).chain([Payload::Eof, Payload::Exit(code)]).collect()
}

fn run(engine: &mut Engine, link: &Link, open: &ExecOpen) -> Result<Vec<u8>, i32> {
    let location =
        BackupLocation::Command { replica_id: open.replica_id.clone(), command: host_proto::Secret::new("") };
    let volume = engine.volume_at(&location).ok_or(1)?;
    let line = link.rows_to_json(&engine.rows.get(&volume).cloned().unwrap_or_default());
    let log = engine.logs.entry(volume.clone()).or_default();
    match call(&open.command.concat())[..] {
        ["mark", ..] => {
            log.bytes.push(b'\n');
            log.bytes.extend(line);
            Ok(mark(engine, &volume).into_bytes())
        }
        ["read_log", system, from, to, ..] => {
            let [from, to] = [from, to].map(|it| it.parse::<usize>().unwrap());
            let part = log.bytes.get(from..to).filter(|_| system == volume).ok_or(OTHER_DATA)?;
            let is_kept = log.marks.iter().rfind(|it| it.0 < to).is_some_and(|it| it.1.elapsed() < KEPT_FOR);
            is_kept.then(|| part.to_vec()).ok_or(GONE)
        }
        _ => Ok(Vec::new()),
    }
}
