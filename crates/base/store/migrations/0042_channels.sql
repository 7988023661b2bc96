-- The health of channels and webhooks, pauses, and mail that reached some of its recipients.

-- Since when attempts fail, and the latest error.
ALTER TABLE webhook ADD COLUMN failing_since BIGINT;
ALTER TABLE webhook ADD COLUMN error TEXT;
-- Nothing is sent before this time.
ALTER TABLE webhook ADD COLUMN paused_until BIGINT;
-- The mail addresses that have the message, as a JSON array.
ALTER TABLE webhook_delivery ADD COLUMN accepted TEXT;

-- Only a message that still waits counts: an attempt that was given up may be months old.
UPDATE webhook SET error = (
    SELECT d.error FROM webhook_delivery d WHERE d.webhook = webhook.name AND d.error IS NOT NULL AND d.due_at IS NOT NULL
    ORDER BY d.attempted_at DESC, d.number DESC LIMIT 1);
UPDATE webhook SET failing_since = (SELECT max(d.attempted_at) FROM webhook_delivery d WHERE d.webhook = webhook.name)
WHERE error IS NOT NULL;

-- An alert whose message was given up has not been sent. A quantity of 0 makes it due again.
UPDATE alert_sent SET quantity = 0 WHERE EXISTS (
    SELECT 1 FROM webhook_delivery d
    WHERE d.webhook = alert_sent.webhook AND d.event = 'alert.firing' AND d.due_at IS NULL AND d.error IS NOT NULL
        AND d.data LIKE '%"' || alert_sent.thread || '"%');
