//! telemetry_gate.
