-- The parts of an agent that have been compared with the database since it lost changes, and follow it again.
CREATE TABLE agent_recovery (
    agent_id BIGINT NOT NULL REFERENCES agent (id) ON DELETE CASCADE,
    -- 0: the configuration with its layers; -1: the connection settings; otherwise the ID of a package.
    part     BIGINT NOT NULL,
    -- When the loss was noticed. A later loss makes the row obsolete.
    lost_at  BIGINT NOT NULL,
    PRIMARY KEY (agent_id, part)
);
