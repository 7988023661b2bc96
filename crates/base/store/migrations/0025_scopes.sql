-- Roles that are limited to a scope, as JSON. NULL: everywhere.
ALTER TABLE account ADD COLUMN scope TEXT;
ALTER TABLE api_token ADD COLUMN scope TEXT;

-- Labels get rows of their own in agent_attribute. The server writes those of existing labels when it starts.
INSERT INTO setting (name, value) SELECT 'labels_unindexed', '0' WHERE EXISTS (SELECT 1 FROM agent_label);
