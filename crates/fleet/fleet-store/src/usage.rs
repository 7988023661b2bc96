//! What sources send: frames and receipts in the store of the charts, and the records that name their series.

use std::ops::Range;

use fleet_model::usage::loss::Shard;
use fleet_model::usage::{Batch, Dimension, Record, TIERS};
use model::chart::Tier;
use model::{RunningTime, WallTime};
use store::charts::{self, ChunkKey};
use store::error::StoreError;
use store::sql::Connection;
use store::writer::Durability;

use crate::Store;

/// One chunk, which lasts as long as the oldest counts.
const RECEIPTS: ChunkKey<'static> =
    ChunkKey { series: "telemetry receipts", tier: TIERS[TIERS.len() - 1], starts_at: WallTime(0) };

const fn series(dimension: Dimension) -> &'static str {
    match dimension {
        Dimension::Sources => "telemetry by source",
        Dimension::Hosts => "telemetry by host",
        Dimension::Exporters => "telemetry by exporter",
        Dimension::Inputs => "telemetry by receiver",
    }
}

fn flow_series(shard: Shard) -> String {
    format!("telemetry by collector {shard}")
}

impl Store {
    /// Stores a batch in one transaction. Durable, because agents forget what is acknowledged.
    pub async fn store_usage(&self, batch: Batch, now: RunningTime) -> Result<(), StoreError> {
        self.write(Durability::Durable, 1 + batch.records.len(), move |db| write(db.conn, &batch, now)).await
    }

    /// The stored frames that begin in a range, oldest first.
    pub async fn usage_frames(
        &self,
        dimension: Dimension,
        tier: Tier,
        range: Range<WallTime>,
    ) -> Result<Vec<(WallTime, Vec<u8>)>, StoreError> {
        self.chart_chunks(series(dimension).to_owned(), tier, range.start..=WallTime(range.end.0 - 1)).await
    }

    /// The stored figures of one shard of Collectors that begin in a range, oldest first.
    pub async fn flow_frames(
        &self,
        shard: Shard,
        tier: Tier,
        range: Range<WallTime>,
    ) -> Result<Vec<(WallTime, Vec<u8>)>, StoreError> {
        self.chart_chunks(flow_series(shard), tier, range.start..=WallTime(range.end.0 - 1)).await
    }

    pub async fn usage_receipts(&self) -> Result<Vec<u8>, StoreError> {
        let ChunkKey { series, tier, starts_at } = RECEIPTS;
        let mut chunks = self.chart_chunks(series.to_owned(), tier, starts_at..=starts_at).await?;
        Ok(chunks.pop().map(|(_, bytes)| bytes).unwrap_or_default())
    }

    /// All records, each with its ID.
    pub async fn usage_records(&self) -> Result<Vec<(u32, Record)>, StoreError> {
        self.read(|reader| {
            let mut select = reader.conn.prepare_cached("SELECT id, body FROM usage_record")?;
            let records = select.query_and_then([], |row| {
                let record = serde_json::from_str(&row.get::<_, String>(1)?);
                Ok((row.get(0)?, record.map_err(|_| StoreError::Corrupt("usage record"))?))
            })?;
            records.collect()
        })
        .await
    }
}

fn write(conn: &Connection, batch: &Batch, now: RunningTime) -> Result<(), StoreError> {
    let frames = batch.frames.iter().map(|(&(dimension, tier, starts_at), frame)| {
        (ChunkKey { series: series(dimension), tier, starts_at }, frame)
    });
    charts::update_chunks(conn, &Vec::from_iter(frames), now, |_, frame, stored| frame.added_to(stored))?;
    let names: Vec<_> = batch.flows.keys().map(|(shard, ..)| flow_series(*shard)).collect();
    let flows = batch.flows.iter().zip(&names).map(|((&(_, tier, starts_at), frame), name)| {
        (ChunkKey { series: name.as_str(), tier, starts_at }, frame)
    });
    charts::update_chunks(conn, &Vec::from_iter(flows), now, |_, frame, stored| frame.added_to(stored))?;
    if let Some(receipts) = &batch.receipts {
        charts::update_chunks(conn, &[(RECEIPTS, receipts)], now, |_, receipts, _| receipts.to_vec())?;
    }
    let mut delete = conn.prepare_cached("DELETE FROM usage_record WHERE kind = ?1 AND id = ?2")?;
    let mut upsert = conn.prepare_cached(
        "INSERT INTO usage_record (kind, id, body) VALUES (?1, ?2, ?3)
         ON CONFLICT (kind, id) DO UPDATE SET body = excluded.body",
    )?;
    for ((kind, id), record) in &batch.records {
        match record.as_ref().map(serde_json::to_string) {
            Some(body) => {
                upsert.submit((*kind, *id, body.map_err(|_| StoreError::Corrupt("usage record"))?))?
            }
            None => delete.submit((*kind, *id))?,
        }
    }
    charts::prune_chunks(conn, now)
}
