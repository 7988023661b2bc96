-- Until when the new releases of a finished deployment are watched for failures.
ALTER TABLE deployment ADD COLUMN watch_until INTEGER;
-- JSON: by service, until when its failures are blamed on a host, a backup or a dependency.
ALTER TABLE deployment ADD COLUMN excused TEXT;
CREATE INDEX deployment_by_watch ON deployment (project_id, watch_until);

-- JSON: when the replica's reported state last changed, and when it was last restarted.
ALTER TABLE replica ADD COLUMN history TEXT;
