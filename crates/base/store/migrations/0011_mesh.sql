-- The address that a host last connected from, and an operator's overrides as JSON.
ALTER TABLE host ADD COLUMN mesh_observed_ip TEXT;
ALTER TABLE host ADD COLUMN mesh_settings TEXT NOT NULL DEFAULT '{}';

-- The /24 that other hosts use for a network whose own subnet is not unique.
ALTER TABLE network_place ADD COLUMN mesh_alias TEXT;
