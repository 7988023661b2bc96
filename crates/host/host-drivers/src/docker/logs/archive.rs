//! Keeps the logs of removed containers, each in a file of JSON lines named `REPLICA.CONTAINER`. A file expires by its
//! modification time, and the oldest ones make room when the archive is full.

use std::collections::VecDeque;
use std::io::{self, BufRead, Seek, Write};
use std::os::unix::fs::DirBuilderExt;
use std::path::PathBuf;
use std::time::{Duration, SystemTime, UNIX_EPOCH};

use bollard::errors::Error;
use bollard::query_parameters::InspectContainerOptions;
use futures_util::StreamExt;
use host_proto::id::ReplicaId;
use host_proto::message::{Direction, LOG_ARCHIVE_PERIOD, LogLine, LogStream, LogsQuery};

use super::{Filter, LineBuffer, frame, is_in_period};
use crate::docker::{Engine, labels};

/// The size of the archive, on a disk that has room for it.
const MAX_BYTES: u64 = 256 << 20;
/// The archive holds at least this many files, so that one container cannot displace all the others.
const MIN_FILES: u64 = 16;
/// The numbers of last lines to read, in turn. The short read leaves something if the long one times out.
const TAILS: [usize; 2] = [1_000, 200_000];
/// How long each call to the engine may delay a removal.
const TIMEOUT: Duration = Duration::from_secs(10);

/// A line in a file: time, stream, text, base64 and whether it continues.
type Record = (u64, LogStream, Option<String>, Option<String>, bool);

/// The logs of a host's removed containers. Its methods block.
#[derive(Debug, Clone)]
pub struct LogArchive {
    directory: PathBuf,
    max_bytes: u64,
}

struct File {
    path: PathBuf,
    name: String,
    modified: SystemTime,
    size: u64,
}

impl File {
    fn is_expired(&self) -> bool {
        self.modified.elapsed().is_ok_and(|age| age > LOG_ARCHIVE_PERIOD)
    }
}

/// The log of a removed container, and a position in it. It keeps no file open.
#[derive(Clone)]
pub(super) struct ArchivedLog {
    path: PathBuf,
    replica: ReplicaId,
    modified: SystemTime,
    offset: u64,
}

impl ArchivedLog {
    /// No line is newer than its file, give or take the resolution of file times.
    pub(super) fn may_have_lines_since(&self, since_us: u64) -> bool {
        let newest = self.modified.duration_since(UNIX_EPOCH).unwrap_or_default() + Duration::from_secs(1);
        newest >= Duration::from_micros(since_us)
    }

    /// Moves to the start of the last `count` lines.
    pub(super) fn skip_to_last(&mut self, count: usize) -> io::Result<()> {
        let bytes = std::fs::read(&self.path)?;
        self.offset = memchr::memrchr_iter(b'\n', &bytes).nth(count).map_or(0, |end| end as u64 + 1);
        Ok(())
    }

    /// Passes the next lines to `take`, until it returns `false`.
    pub(super) fn read(&mut self, mut take: impl FnMut(LogLine) -> bool) -> io::Result<()> {
        let mut file = std::fs::File::open(&self.path)?;
        file.seek(io::SeekFrom::Start(self.offset))?;
        let mut reader = io::BufReader::new(file);
        let mut record = Vec::new();
        while reader.read_until(b'\n', &mut record)? > 0 {
            self.offset += record.len() as u64;
            // A file is not synced, so a power cut can leave it damaged.
            if let Ok((ts_us, stream, text, b64, partial)) = serde_json::from_slice::<Record>(&record)
                && !take(LogLine { ts_us, replica_id: self.replica.clone(), stream, text, b64, partial })
            {
                break;
            }
            record.clear();
        }
        Ok(())
    }
}

impl LogArchive {
    pub const fn new(directory: PathBuf) -> Self {
        Self { directory, max_bytes: MAX_BYTES }
    }

    /// Lists the files, newest first.
    fn files(&self) -> Vec<File> {
        let file = |entry: std::fs::DirEntry| {
            let (metadata, name) = (entry.metadata().ok()?, entry.file_name().into_string().ok()?);
            // A small file takes up a whole block.
            let size = metadata.len().next_multiple_of(4096);
            Some(File { path: entry.path(), name, modified: metadata.modified().ok()?, size })
        };
        let mut files: Vec<_> =
            self.directory.read_dir().into_iter().flatten().flatten().filter_map(file).collect();
        files.sort_by_key(|it| std::cmp::Reverse(it.modified));
        files
    }

    /// The agent's state is on the same disk, so the archive takes at most a quarter of the space that is left for it.
    fn capacity(&self, files: &[File]) -> u64 {
        let free = self.directory.ancestors().find_map(crate::facts::free_bytes).unwrap_or(u64::MAX);
        self.max_bytes.min(free.saturating_add(files.iter().map(|it| it.size).sum()) / 4)
    }

    /// Deletes the files that have expired or do not fit.
    pub fn prune(&self) {
        let files = self.files();
        let (capacity, mut total) = (self.capacity(&files), 0);
        for file in files {
            total += file.size;
            if total > capacity || file.is_expired() {
                let _ = std::fs::remove_file(file.path);
            }
        }
    }

    fn write(&self, replica: &ReplicaId, container: &str, records: &VecDeque<Vec<u8>>) -> io::Result<()> {
        std::fs::DirBuilder::new().recursive(true).mode(0o700).create(&self.directory)?;
        let file = tempfile::NamedTempFile::new_in(&self.directory)?;
        let mut writer = io::BufWriter::new(file.as_file());
        records.iter().try_for_each(|it| writer.write_all(it))?;
        writer.flush()?;
        drop(writer);
        file.persist(self.directory.join(format!("{replica}.{container}")))?;
        self.prune();
        Ok(())
    }

    /// The logs of these replicas, newest first. `skipped` are containers that still exist and were read.
    pub(super) fn logs(&self, replicas: &[ReplicaId], skipped: &[String]) -> Vec<ArchivedLog> {
        let mut logs = Vec::new();
        for file in self.files().into_iter().filter(|it| !it.is_expired()) {
            let Some((replica, container)) = file.name.split_once('.') else { continue };
            let Some(replica) = replicas.iter().find(|it| it.as_str() == replica).cloned() else { continue };
            if !skipped.iter().any(|it| it == container) {
                logs.push(ArchivedLog { path: file.path, replica, modified: file.modified, offset: 0 });
            }
        }
        logs
    }

    /// Answers a query, in chronological order. `skipped` are containers that still exist and were read.
    pub fn read(&self, query: &LogsQuery, skipped: &[String]) -> Vec<LogLine> {
        let filter = Filter { contains: query.contains.clone(), streams: query.streams.clone() };
        let mut found = LineBuffer::new(query);
        for mut log in self.logs(&query.replica_ids, skipped) {
            let is_full = query.direction != Direction::Forward && found.lines.len() >= found.limit;
            let oldest_wanted = found.lines.front().filter(|_| is_full).map(|it| it.ts_us).or(query.since_us);
            if oldest_wanted.is_some_and(|since_us| !log.may_have_lines_since(since_us)) {
                break;
            }
            let mut own = LineBuffer::new(query);
            // The file may have been pruned since it was listed.
            let _ = log.read(|line| {
                let is_wanted = is_in_period(query.since_us, query.until_us, &line) && filter.matches(&line);
                !is_wanted || own.push(line)
            });
            let mut all: Vec<_> = own.lines.into_iter().chain(found.lines).collect();
            all.sort_by_key(|it| it.ts_us);
            found = LineBuffer::collect(query, all);
        }
        found.lines.into()
    }
}

impl Engine {
    /// Makes the engine keep the logs of the containers that it removes.
    #[must_use]
    pub fn with_log_archive(self, archive: LogArchive) -> Self {
        Self { log_archive: Some(archive), ..self }
    }

    /// Copies the end of a container's log into the archive. A failure must not keep it from being removed.
    pub(in crate::docker) async fn archive_logs(&self, container: &str) {
        let Some(archive) = self.log_archive.clone() else { return };
        let inspect = self.docker.inspect_container(container, None::<InspectContainerOptions>);
        let Ok(Ok(found)) = tokio::time::timeout(TIMEOUT, inspect).await else { return };
        let labels = found.config.and_then(|it| it.labels).unwrap_or_default();
        // The server stores the output of job runs.
        let is_job = labels.get(labels::SERVICE).is_some_and(|it| it.ends_with("-jobs"));
        let replica = labels.get(labels::REPLICA).filter(|_| !is_job).and_then(|it| it.parse().ok());
        let Some((replica, id)) = replica.zip(found.id) else { return };
        let measured = archive.clone();
        let capacity = tokio::task::spawn_blocking(move || measured.capacity(&measured.files())).await;
        let max_bytes = usize::try_from(capacity.unwrap_or_default() / MIN_FILES).unwrap_or_default();
        let mut records = VecDeque::new();
        for tail in TAILS {
            let Ok(Ok(read)) =
                tokio::time::timeout(TIMEOUT, self.read_records(&replica, &id, tail, max_bytes)).await
            else {
                break;
            };
            records = read;
            if records.len() < tail {
                break;
            }
        }
        if !records.is_empty()
            && let Ok(Err(error)) =
                tokio::task::spawn_blocking(move || archive.write(&replica, &id, &records)).await
        {
            tracing::warn!("cannot keep the logs of container {container}: {error}");
        }
    }

    async fn read_records(
        &self,
        replica: &ReplicaId,
        container: &str,
        tail: usize,
        max_bytes: usize,
    ) -> Result<VecDeque<Vec<u8>>, Error> {
        let mut frames = self.frames(container, &Filter::default(), false, None, &tail.to_string());
        let (mut records, mut bytes) = (VecDeque::new(), 0);
        while let Some(frame) = frames.next().await {
            for record in frame::lines(replica, frame?).into_iter().map(encode) {
                bytes += record.len();
                records.push_back(record);
                while bytes > max_bytes {
                    bytes -= records.pop_front().map_or(bytes, |it| it.len());
                }
            }
        }
        Ok(records)
    }
}

fn encode(line: LogLine) -> Vec<u8> {
    let record: Record = (line.ts_us, line.stream, line.text, line.b64, line.partial);
    let mut bytes = serde_json::to_vec(&record).unwrap_or_default();
    bytes.push(b'\n');
    bytes
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Stores the log of a container that was removed `age` ago, with one line per text.
    fn keep(archive: &LogArchive, replica: &str, age: Duration, texts: &[&str]) {
        let (replica_id, at): (ReplicaId, _) = (replica.parse().unwrap(), SystemTime::now() - age);
        let ts_us = u64::try_from(at.duration_since(UNIX_EPOCH).unwrap().as_micros()).unwrap();
        let line = |text: &&str| {
            let text = Some((*text).to_owned());
            encode(LogLine {
                ts_us,
                replica_id: replica_id.clone(),
                stream: LogStream::Out,
                text,
                b64: None,
                partial: false,
            })
        };
        archive.write(&replica_id, &format!("c-{replica}"), &texts.iter().map(line).collect()).unwrap();
        let file = std::fs::File::open(archive.directory.join(format!("{replica}.c-{replica}"))).unwrap();
        file.set_modified(at).unwrap();
    }

    fn read(archive: &LogArchive, limit: u32, contains: Option<&str>, skipped: &[String]) -> Vec<String> {
        let query = LogsQuery {
            query_id: "qry_1".parse().unwrap(),
            replica_ids: ["rep_1", "rep_2", "rep_3"].map(|it| it.parse().unwrap()).into(),
            since_us: None,
            until_us: None,
            direction: Direction::Backward,
            limit,
            contains: contains.map(str::to_owned),
            streams: Vec::new(),
        };
        archive.read(&query, skipped).into_iter().filter_map(|it| it.text).collect()
    }

    #[test]
    fn a_query_merges_the_files_of_its_replicas() {
        let directory = tempfile::tempdir().unwrap();
        let archive = LogArchive::new(directory.path().join("logs"));
        keep(&archive, "rep_1", Duration::from_hours(2), &["start", "panic: old"]);
        keep(&archive, "rep_2", Duration::from_hours(1), &["start", "panic: new"]);
        keep(&archive, "rep_9", Duration::ZERO, &["panic: another project's"]);
        assert_eq!(read(&archive, 3, None, &[]), ["panic: old", "start", "panic: new"]);
        assert_eq!(read(&archive, 9, Some("panic"), &[]), ["panic: old", "panic: new"]);
        assert_eq!(read(&archive, 1, None, &["c-rep_2".to_owned()]), ["panic: old"]);
    }

    #[test]
    fn a_kept_log_is_read_in_parts_from_its_last_lines() {
        let directory = tempfile::tempdir().unwrap();
        let archive = LogArchive::new(directory.path().join("logs"));
        keep(&archive, "rep_1", Duration::ZERO, &["a", "b", "c"]);
        for (count, expected) in [(0, ""), (2, "bc"), (3, "abc"), (9, "abc")] {
            let mut log = archive.logs(&["rep_1".parse().unwrap()], &[]).remove(0);
            log.skip_to_last(count).unwrap();
            let mut texts = String::new();
            for _ in 0..4 {
                log.read(|line| {
                    texts.push_str(&line.text.unwrap());
                    false
                })
                .unwrap();
            }
            assert_eq!(texts, expected);
        }
    }

    #[test]
    fn files_go_after_seven_days_or_when_the_archive_is_full() {
        let directory = tempfile::tempdir().unwrap();
        let archive = LogArchive { directory: directory.path().to_owned(), max_bytes: 2 * 4096 };
        keep(&archive, "rep_1", Duration::from_hours(7 * 24 + 1), &["expired"]);
        assert!(read(&archive, 9, None, &[]).is_empty());
        archive.prune();
        assert!(archive.files().is_empty());
        for (replica, hours) in [("rep_1", 7 * 24 - 1), ("rep_2", 2), ("rep_3", 1)] {
            keep(&archive, replica, Duration::from_hours(hours), &[replica]);
            assert_eq!(read(&archive, 1, None, &[]), [replica]);
        }
        assert_eq!(read(&archive, 9, None, &[]), ["rep_2", "rep_3"]);
    }
}
