//! Client calls: collector pipelines and throughput.
