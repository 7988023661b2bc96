-- The running time at which an entry's retention period began. The server sets it for older entries, from their age_ms:
-- their deleted_at can be wall time, which includes downtime.
ALTER TABLE trash ADD COLUMN kept_since BIGINT;
