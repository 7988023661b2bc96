-- The ID of the command, if the agent reports its result, and the error that it reported.
ALTER TABLE restart_agent ADD COLUMN command_id BLOB;
ALTER TABLE restart_agent ADD COLUMN error TEXT;
CREATE INDEX restart_agent_by_command ON restart_agent (command_id);
