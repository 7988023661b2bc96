-- A layer adds its configuration to what an agent otherwise gets. Its agents' states are rows of agent_slot.
ALTER TABLE assignment ADD COLUMN is_layer BOOLEAN NOT NULL DEFAULT FALSE;
