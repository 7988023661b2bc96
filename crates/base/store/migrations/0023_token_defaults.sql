-- What an enrolment token gives to its agents: labels, as a JSON object, and how many milliseconds a disconnected one is kept.
ALTER TABLE credential ADD COLUMN agent_labels TEXT NOT NULL DEFAULT '{}';
ALTER TABLE credential ADD COLUMN agent_expiry BIGINT;
