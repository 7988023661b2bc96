//! Enrolment tokens: the credentials that agents connect with.

pub(crate) mod credentials;
pub(crate) mod routes;

pub(crate) use credentials::Credentials;
