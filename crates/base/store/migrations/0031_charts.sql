-- The recent history of the usage and throughput charts.
CREATE TABLE chart_batch (
    chart  TEXT   NOT NULL,
    at     BIGINT NOT NULL,
    -- JSON: the points of every series since the previous batch.
    points TEXT   NOT NULL,
    PRIMARY KEY (chart, at)
);
