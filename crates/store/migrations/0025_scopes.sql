-- Roles that are limited to a scope, as JSON. NULL: everywhere.
ALTER TABLE account ADD COLUMN scope TEXT;
ALTER TABLE api_token ADD COLUMN scope TEXT;
