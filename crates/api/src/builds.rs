//! Image builds.
