-- Schema 7: secrets that configurations reference, offers that agents rejected, and the batch size of a rollout.

-- Replaced and removed versions are retired and kept: agents may still report their values, which must be recognised.
CREATE TABLE config_secret (
    name       TEXT    NOT NULL,
    version    INTEGER NOT NULL,
    sealed_as  TEXT    NOT NULL REFERENCES secret (name),
    created_by TEXT    NOT NULL,
    created_at BIGINT  NOT NULL,
    retired_at BIGINT,
    PRIMARY KEY (name, version)
);

-- The offer that an agent reported as FAILED. It is not sent again after the agent rolls itself back.
CREATE TABLE config_rejection (
    agent_id      BIGINT PRIMARY KEY REFERENCES agent (id) ON DELETE CASCADE,
    assignment_id BIGINT,
    hash          BLOB   NOT NULL,
    error         TEXT   NOT NULL
);

-- NULL: batch_percent.
ALTER TABLE assignment ADD COLUMN rollout_percent INTEGER;
