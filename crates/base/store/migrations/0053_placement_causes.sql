-- What decisions read of a placement's reason. An agent's next report fills in the other causes.
ALTER TABLE agent_config ADD COLUMN cause TEXT NOT NULL DEFAULT '';
ALTER TABLE agent_slot ADD COLUMN cause TEXT NOT NULL DEFAULT '';

UPDATE agent_config SET cause = 'kept' WHERE reason LIKE 'it keeps what it runs, because the database lost%';
UPDATE agent_slot SET cause = 'kept' WHERE reason LIKE 'it keeps what it runs, because the database lost%';

-- An upgraded installation reports what a rollout does to the data, and stops for it only once an admin says so.
INSERT INTO setting (name, value) SELECT 'on_findings', 'report' WHERE EXISTS (SELECT 1 FROM server_start);
