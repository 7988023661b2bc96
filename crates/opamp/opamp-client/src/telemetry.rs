//! Own telemetry: OpenTelemetry providers that export over OTLP/HTTP to the destinations that the server offers.

mod exporter;
mod process;

use std::sync::Arc;
use std::time::Duration;

use opamp_proto::Part;
use opamp_proto::agent::AgentSession;
use opentelemetry::metrics::MeterProvider as _;
use opentelemetry_otlp::{
    ExporterBuildError, LogExporter, MetricExporter, Protocol, SpanExporter, WithExportConfig, WithHttpConfig,
};
use opentelemetry_sdk::logs::SdkLoggerProvider;
use opentelemetry_sdk::metrics::{PeriodicReader, SdkMeterProvider};
use opentelemetry_sdk::trace::SdkTracerProvider;
use tokio::sync::watch;

use crate::connections::routes::Routes;
use exporter::{Exporter, Target};

/// How long a stopping client waits for the last export.
const FLUSH_TIMEOUT: Duration = Duration::from_secs(2);

/// Providers for the agent's own metrics, traces and logs; see [`crate::Builder::own_telemetry`].
///
/// Instruments stay valid when the destination changes. A signal without a destination is discarded.
#[derive(Clone)]
pub struct OwnTelemetry {
    meters: SdkMeterProvider,
    tracers: SdkTracerProvider,
    loggers: SdkLoggerProvider,
    target: watch::Sender<Option<Target>>,
}

/// An exporter cannot be created, usually because of an `OTEL_EXPORTER_OTLP_*` variable.
#[derive(Debug, thiserror::Error)]
#[error("cannot set up own telemetry: {0}")]
pub struct TelemetryError(ExporterBuildError);

impl OwnTelemetry {
    /// Exports metrics every 10 seconds and gives each export 10 seconds.
    pub fn new() -> Result<Self, TelemetryError> {
        Self::with_timing(Duration::from_secs(10), Duration::from_secs(10))
    }

    /// Exports metrics every `interval` and abandons an export after `timeout`.
    pub fn with_timing(interval: Duration, timeout: Duration) -> Result<Self, TelemetryError> {
        let target = watch::Sender::new(None);
        let exporter = |signal| Exporter { signal, timeout, target: target.subscribe() };
        let metrics =
            configure(MetricExporter::builder().with_http(), exporter(0)).build().map_err(TelemetryError)?;
        let spans =
            configure(SpanExporter::builder().with_http(), exporter(1)).build().map_err(TelemetryError)?;
        let logs =
            configure(LogExporter::builder().with_http(), exporter(2)).build().map_err(TelemetryError)?;
        let reader = PeriodicReader::builder(metrics).with_interval(interval).build();
        let meters = SdkMeterProvider::builder().with_reader(reader).build();
        process::register(&meters.meter("opamp-client"));
        Ok(Self {
            meters,
            tracers: SdkTracerProvider::builder().with_batch_exporter(spans).build(),
            loggers: SdkLoggerProvider::builder().with_batch_exporter(logs).build(),
            target,
        })
    }

    /// The provider for `own_metrics`. On Linux it already reports process metrics.
    pub fn meter_provider(&self) -> &SdkMeterProvider {
        &self.meters
    }

    /// The provider for `own_traces`.
    pub fn tracer_provider(&self) -> &SdkTracerProvider {
        &self.tracers
    }

    /// The provider for `own_logs`.
    pub fn logger_provider(&self) -> &SdkLoggerProvider {
        &self.loggers
    }

    /// Exports what is buffered. Failures are logged.
    pub async fn flush(&self) {
        let this = self.clone();
        let flush =
            move || [this.loggers.force_flush(), this.tracers.force_flush(), this.meters.force_flush()];
        let _ = tokio::task::spawn_blocking(flush).await;
    }

    /// Follows the accepted destinations and the agent's identity.
    pub(crate) fn update(&self, routes: Arc<Routes>, session: &AgentSession) {
        self.target.send_replace(Some(Target {
            routes,
            description: session.part(Part::Description).cloned().unwrap_or_default(),
            uid: session.instance_uid(),
            runtime: tokio::runtime::Handle::current(),
        }));
    }

    pub(crate) async fn stop(&self) {
        let _ = tokio::time::timeout(FLUSH_TIMEOUT, self.flush()).await;
        self.target.send_replace(None);
    }
}

/// The endpoint is a placeholder that keeps the SDK from reading one from the environment; it is never dialled.
fn configure<B: WithExportConfig + WithHttpConfig>(builder: B, exporter: Exporter) -> B {
    builder
        .with_endpoint("http://offered.invalid")
        .with_protocol(Protocol::HttpBinary)
        .with_timeout(exporter.timeout)
        .with_http_client(exporter)
}
