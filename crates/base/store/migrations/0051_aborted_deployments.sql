-- Whether an operator aborted a deployment, as opposed to an automatic rollback.
ALTER TABLE deployment ADD COLUMN aborted INTEGER NOT NULL DEFAULT 0;

UPDATE deployment SET aborted = 1 WHERE reason LIKE 'aborted by %';
