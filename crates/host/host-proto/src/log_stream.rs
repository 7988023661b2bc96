//! Past log lines on a [`stream`](crate::stream), whose credit window lets a log of any length be read in one pass.
//!
//! After `Opened`, the host sends records in time order, and then `Exit` if it has read everything or else `Reset`.
//! A record is `[ts_us: u64][replica: u32][length: u32][flags: u8][text]`, big-endian, and may span frames.

mod merge;

pub use merge::{Merge, Source};
use serde::{Deserialize, Serialize};

use crate::id::ReplicaId;
use crate::limits::MAX_LOG_LINE_BYTES;
use crate::message::{LogLine, LogStream};

/// The feature of an agent that serves `logs_open`.
pub const FEATURE: &str = "log_streams";

const HEADER_LEN: usize = 17;
/// The length of the longest line in base64.
const MAX_TEXT_LEN: usize = MAX_LOG_LINE_BYTES.div_ceil(3) * 4;
const STDERR: u8 = 1;
const PARTIAL: u8 = 2;
const BASE64: u8 = 4;

/// Opens a stream with the past log lines of replicas, including those of their removed containers.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(utoipa::ToSchema))]
pub struct LogsOpen {
    /// Higher than every earlier one on this connection.
    pub stream_id: u32,
    /// A record names its replica by its position here.
    pub replica_ids: Vec<ReplicaId>,
    /// Inclusive lower time bound.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub since_us: Option<u64>,
    /// Inclusive upper time bound.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub until_us: Option<u64>,
    /// Only lines with this text, in any case.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub contains: Option<String>,
    /// The host may leave out all but this many last matching lines of each container.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub tail: Option<u32>,
}

impl LogsOpen {
    /// Appends the record of a line. A line of a replica that was not requested has none.
    pub fn encode(&self, line: &LogLine, records: &mut Vec<u8>) {
        let Some(replica) = self.replica_ids.iter().position(|id| *id == line.replica_id) else { return };
        let text = line.text.as_deref().or(line.b64.as_deref()).unwrap_or_default();
        let flag = |is_set: bool, flag: u8| if is_set { flag } else { 0 };
        let flags = flag(line.stream == LogStream::Err, STDERR)
            | flag(line.partial, PARTIAL)
            | flag(line.text.is_none(), BASE64);
        records.extend_from_slice(&line.ts_us.to_be_bytes());
        records.extend_from_slice(&(replica as u32).to_be_bytes());
        records.extend_from_slice(&(text.len() as u32).to_be_bytes());
        records.push(flags);
        records.extend_from_slice(text.as_bytes());
    }
}

/// A record with an unknown replica, an overlong text or invalid UTF-8, or one that the stream ends in.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
#[error("malformed log record")]
pub struct MalformedRecord;

/// Turns a stream's data into lines. It buffers at most one record.
#[derive(Debug)]
pub struct Decoder {
    replicas: Vec<ReplicaId>,
    buffer: Vec<u8>,
}

impl Decoder {
    /// `replicas` are those of the request.
    pub const fn new(replicas: Vec<ReplicaId>) -> Self {
        Self { replicas, buffer: Vec::new() }
    }

    /// Returns the lines that `data` completes.
    pub fn decode(&mut self, data: &[u8]) -> Result<Vec<LogLine>, MalformedRecord> {
        self.buffer.extend_from_slice(data);
        let mut lines = Vec::new();
        let mut consumed = 0;
        while let Some((line, length)) = self.record(&self.buffer[consumed..])? {
            lines.push(line);
            consumed += length;
        }
        self.buffer.drain(..consumed);
        Ok(lines)
    }

    /// Fails if the data has ended within a record.
    pub fn finish(&self) -> Result<(), MalformedRecord> {
        if self.buffer.is_empty() { Ok(()) } else { Err(MalformedRecord) }
    }

    /// The first record and its length, unless it is incomplete.
    fn record(&self, bytes: &[u8]) -> Result<Option<(LogLine, usize)>, MalformedRecord> {
        let Some((header, rest)) = bytes.split_first_chunk::<HEADER_LEN>() else { return Ok(None) };
        let [time @ .., r0, r1, r2, r3, l0, l1, l2, l3, flags] = *header;
        let replica = u32::from_be_bytes([r0, r1, r2, r3]) as usize;
        let length = u32::from_be_bytes([l0, l1, l2, l3]) as usize;
        if length > MAX_TEXT_LEN {
            return Err(MalformedRecord);
        }
        let Some(text) = rest.get(..length) else { return Ok(None) };
        let text = std::str::from_utf8(text).map_err(|_| MalformedRecord)?.to_owned();
        let (text, b64) = if flags & BASE64 == 0 { (Some(text), None) } else { (None, Some(text)) };
        let line = LogLine {
            ts_us: u64::from_be_bytes(time),
            replica_id: self.replicas.get(replica).ok_or(MalformedRecord)?.clone(),
            stream: if flags & STDERR == 0 { LogStream::Out } else { LogStream::Err },
            text,
            b64,
            partial: flags & PARTIAL != 0,
        };
        Ok(Some((line, HEADER_LEN + length)))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn request() -> LogsOpen {
        LogsOpen {
            stream_id: 1,
            replica_ids: vec!["rep_1".parse().unwrap(), "rep_2".parse().unwrap()],
            since_us: None,
            until_us: None,
            contains: None,
            tail: None,
        }
    }

    pub(super) fn line(ts_us: u64, text: &str) -> LogLine {
        LogLine {
            ts_us,
            replica_id: "rep_2".parse().unwrap(),
            stream: LogStream::Out,
            text: Some(text.to_owned()),
            b64: None,
            partial: false,
        }
    }

    fn encode(lines: &[LogLine]) -> Vec<u8> {
        let mut records = Vec::new();
        lines.iter().for_each(|line| request().encode(line, &mut records));
        records
    }

    #[test]
    fn log_records_survive_any_split_into_frames() {
        let lines = [
            line(1 << 50, "é"),
            LogLine { replica_id: "rep_1".parse().unwrap(), stream: LogStream::Err, ..line(2, "") },
            LogLine { text: None, b64: Some("//4=".to_owned()), partial: true, ..line(3, "") },
        ];
        let records = encode(&lines);
        for size in 1..=records.len() {
            let mut decoder = Decoder::new(request().replica_ids);
            let decoded: Vec<_> =
                records.chunks(size).flat_map(|frame| decoder.decode(frame).unwrap()).collect();
            assert_eq!(decoded, lines);
            assert_eq!(decoder.finish(), Ok(()));
        }
    }

    #[test]
    fn malformed_and_unfinished_log_records_are_errors() {
        let records = encode(&[line(1, "text")]);
        // The replica, the length and the text.
        for position in [11, 13, HEADER_LEN] {
            let mut damaged = records.clone();
            damaged[position] = 0xff;
            assert_eq!(Decoder::new(request().replica_ids).decode(&damaged), Err(MalformedRecord));
        }
        let mut decoder = Decoder::new(request().replica_ids);
        assert_eq!(decoder.decode(&records[..records.len() - 1]), Ok(Vec::new()));
        assert_eq!(decoder.finish(), Err(MalformedRecord));
    }
}
