-- What an agent ran before a rollout, where that is no revision of a configuration. A rollback offers it again.
CREATE TABLE agent_baseline (
    assignment_id      BIGINT NOT NULL REFERENCES assignment (id) ON DELETE CASCADE,
    agent_id           BIGINT NOT NULL REFERENCES agent (id) ON DELETE CASCADE,
    -- For an OpAMP Bridge, the revision that replaced these resources. 0: the agent's whole configuration.
    revision_id        BIGINT NOT NULL,
    -- The config_hash of that revision, or for 0 the one to offer the files with.
    hash               BLOB   NOT NULL,
    rollout_started_at BIGINT NOT NULL,
    -- An encoded AgentConfigMap, sealed with the master key.
    sealed             BLOB   NOT NULL,
    PRIMARY KEY (assignment_id, agent_id, revision_id)
);

CREATE INDEX agent_baseline_by_agent ON agent_baseline (agent_id);
