//! Own telemetry in generic mode: the agent's health and starts as metrics, and its output as logs.

use std::sync::Arc;
use std::time::SystemTime;

use opamp_client::OwnTelemetry;
use opamp_client::opentelemetry::logs::{LogRecord as _, Logger as _, LoggerProvider as _};
use opamp_client::opentelemetry::metrics::{Counter, Gauge, MeterProvider as _};

const SCOPE: &str = "muster-supervisor";

pub(super) type LogExporter = Arc<dyn Fn(&str) + Send + Sync>;

pub(super) struct Telemetry {
    pub(super) starts: Counter<u64>,
    pub(super) healthy: Gauge<u64>,
    pub(super) log: LogExporter,
}

impl Telemetry {
    pub(super) fn new(own_telemetry: &OwnTelemetry) -> Self {
        let (meter, logger) =
            (own_telemetry.meter_provider().meter(SCOPE), own_telemetry.logger_provider().logger(SCOPE));
        Self {
            starts: meter.u64_counter("supervisor.agent.starts").build(),
            healthy: meter.u64_gauge("supervisor.agent.health_status").build(),
            log: Arc::new(move |line| {
                let mut record = logger.create_log_record();
                record.set_timestamp(SystemTime::now());
                record.set_body(line.trim_end().to_owned().into());
                logger.emit(record);
            }),
        }
    }
}
