//! Loss from a simulated Collector to the figures and the alert.
