//! Client calls: jobs.
