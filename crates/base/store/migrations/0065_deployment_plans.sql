-- JSON: what the deployment's plan said. Earlier rows have none.
ALTER TABLE deployment ADD COLUMN plan TEXT;
