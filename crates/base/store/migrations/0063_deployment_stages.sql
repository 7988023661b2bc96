-- Which part of the scheduler decides about the deployment.
ALTER TABLE deployment ADD COLUMN stage TEXT NOT NULL DEFAULT 'ended';
-- JSON: why it failed or was rolled back. Earlier rows have only the text in `reason`.
ALTER TABLE deployment ADD COLUMN failure TEXT;

UPDATE deployment SET stage = CASE
    WHEN state = 'rolling back' THEN 'rolling back'
    WHEN state <> 'failed' AND id IN (SELECT deployment_id FROM deployment_item WHERE outcome = 'failed') THEN 'examining'
    WHEN state <> 'running' THEN 'watching'
    WHEN json_extract(data, '$.stage') NOT IN ('switched', 'done') THEN 'data'
    ELSE 'updating' END
WHERE state IN ('running', 'rolling back', 'done', 'failed');
