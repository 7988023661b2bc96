-- Builds, job runs, backups and restores. `request` is the sealed message for the host, kept while the task runs.
CREATE TABLE task (
    id          TEXT    PRIMARY KEY,
    kind        TEXT    NOT NULL,
    project     TEXT    NOT NULL,
    service     TEXT    NOT NULL,
    name        TEXT    NOT NULL,
    host_id     TEXT,
    details     TEXT    NOT NULL,
    cancelling  BOOLEAN NOT NULL,
    created_by  TEXT    NOT NULL,
    created_at  BIGINT  NOT NULL,
    started_at  BIGINT,
    finished_at BIGINT,
    outcome     TEXT,
    log_size    BIGINT  NOT NULL,
    key_id      TEXT,
    request     BYTEA
);

CREATE INDEX task_by_project ON task (project, id);
CREATE INDEX task_unfinished ON task (project) WHERE finished_at IS NULL;

CREATE TABLE task_log (
    task_id TEXT   NOT NULL REFERENCES task (id) ON DELETE CASCADE,
    start   BIGINT NOT NULL,
    bytes   BYTEA  NOT NULL,
    PRIMARY KEY (task_id, start)
);

-- The blobs that the host of an unfinished task may download.
CREATE TABLE task_blob (
    sha256  TEXT NOT NULL,
    task_id TEXT NOT NULL REFERENCES task (id) ON DELETE CASCADE,
    PRIMARY KEY (sha256, task_id)
);

-- How far each cron job has been evaluated, and for which schedule.
CREATE TABLE job_schedule (
    service_id TEXT   NOT NULL REFERENCES service (id) ON DELETE CASCADE,
    name       TEXT   NOT NULL,
    schedule   TEXT   NOT NULL,
    checked_at BIGINT NOT NULL,
    PRIMARY KEY (service_id, name)
);

-- For the container of a job run: its task and command.
ALTER TABLE replica ADD COLUMN job TEXT;
