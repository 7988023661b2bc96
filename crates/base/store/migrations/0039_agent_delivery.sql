-- What the server that holds an agent has found out by watching it. A row is written only when a finding changes.
CREATE TABLE agent_finding (
    agent_id        BIGINT NOT NULL PRIMARY KEY REFERENCES agent (id) ON DELETE CASCADE,
    -- JSON: whether its exporters deliver. NULL: its own metrics do not say.
    delivery        TEXT,
    -- Since when it has had an offer that it has not applied, once that is overdue.
    unapplied_since BIGINT,
    -- 1 if a finding makes a condition false or unknown.
    is_adverse      BIGINT NOT NULL
);

CREATE INDEX agent_finding_adverse ON agent_finding (agent_id) WHERE is_adverse = 1;
-- 6 is "not configurable".
CREATE INDEX agent_slot_refused ON agent_slot (agent_id) WHERE state = 6;
