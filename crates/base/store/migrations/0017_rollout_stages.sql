-- Rollout strategies, automatic rollback and the samples behind a rollout's chart.

-- Both strategies are JSON: the assignment's default, and that of its current or last rollout.
ALTER TABLE assignment ADD COLUMN strategy TEXT NOT NULL DEFAULT '{}';
ALTER TABLE assignment ADD COLUMN rollout_strategy TEXT NOT NULL DEFAULT '{}';
ALTER TABLE assignment ADD COLUMN rollout_started_at BIGINT NOT NULL DEFAULT 0;
-- Of the stage after the last released one. NULL: not asked; FALSE: pending; TRUE: given.
ALTER TABLE assignment ADD COLUMN approved BOOLEAN;

-- A rollout that started without soak times continues without them.
UPDATE assignment SET rollout_strategy = '{"soak_seconds":0}', rollout_started_at = updated_at;

-- What a rollback gives the agent: a revision, nothing at all (previous_empty), or neither if that is unknown.
ALTER TABLE assignment_grant ADD COLUMN previous_revision BIGINT REFERENCES config_revision (id);
ALTER TABLE assignment_grant ADD COLUMN previous_empty BOOLEAN NOT NULL DEFAULT FALSE;
ALTER TABLE assignment_grant ADD COLUMN reverted BOOLEAN NOT NULL DEFAULT FALSE;
-- The gate that the agent failed.
ALTER TABLE assignment_grant ADD COLUMN failure TEXT;
-- How it delivered telemetry before, as JSON.
ALTER TABLE assignment_grant ADD COLUMN baseline TEXT;

CREATE TABLE rollout_sample (
    assignment_id BIGINT  NOT NULL REFERENCES assignment (id) ON DELETE CASCADE,
    at            BIGINT  NOT NULL,
    state         TEXT    NOT NULL,
    stage         INTEGER NOT NULL,
    released      BIGINT  NOT NULL,
    healthy       BIGINT  NOT NULL,
    failed        BIGINT  NOT NULL,
    reverted      BIGINT  NOT NULL,
    updated_rate  DOUBLE PRECISION,
    others_rate   DOUBLE PRECISION,
    PRIMARY KEY (assignment_id, at)
);
