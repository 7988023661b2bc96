//! OpAMP supervisor for the OpenTelemetry Collector and for programs without OpAMP.
