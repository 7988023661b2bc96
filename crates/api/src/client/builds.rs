//! Client calls: image builds.
