//! Collector pipelines and throughput.
