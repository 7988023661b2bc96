-- The latest changes of each agent between healthy and unhealthy.
CREATE TABLE agent_health_change (
    agent_id BIGINT NOT NULL REFERENCES agent (id) ON DELETE CASCADE,
    at       BIGINT NOT NULL,
    -- The reported cause, with secrets masked; NULL for a recovery.
    error    TEXT,
    PRIMARY KEY (agent_id, at)
);
