//! End-to-end tests of the `muster` binary: started as a process, called over its ports, and killed.

#![allow(clippy::unwrap_used, clippy::expect_used, reason = "a test that cannot go on has failed")]

mod access;
mod assignments;
mod backup;
mod backup_data;
mod bench;
mod cli;
mod complete;
mod compose_oracle;
mod configs;
mod contexts;
mod crash;
mod deployments;
mod dev;
mod first_start;
mod flags;
#[cfg(target_os = "linux")]
mod host_protocol;
mod hosting;
mod init;
#[cfg(target_os = "linux")]
mod install_scripts;
mod older_server;
mod operations;
mod operator;
mod pasted_input;
mod postgres;
mod process;
mod rollout;
mod secrets;
mod store_failure;
