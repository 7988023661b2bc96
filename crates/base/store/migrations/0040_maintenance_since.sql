-- When a host entered maintenance, which limits how long that suppresses alerts. NULL in every other mode.
ALTER TABLE host ADD COLUMN maintenance_since INTEGER;

UPDATE host SET maintenance_since = coalesce(last_seen, joined_at) WHERE mode = 'maintenance';

-- Set on a rolled-back deployment once a later request has asked for what runs.
ALTER TABLE deployment ADD COLUMN dismissed INTEGER NOT NULL DEFAULT 0;
