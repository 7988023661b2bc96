//! Driver tests against a real Docker engine. `MUSTER_TEST_DOCKER` is the path of its socket, and it must have the
//! image `bb:1` (busybox). tests/lab/test_drivers.py runs them on a lab host for each engine.

#![allow(clippy::unwrap_used, clippy::expect_used, reason = "a test that cannot go on has failed")]

mod early_check;
mod lifecycle;
mod logs;
mod test_host;
