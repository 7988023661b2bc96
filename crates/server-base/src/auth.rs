//! People: passwords, sessions, the CSRF token that goes with a cookie, and how often one may try.
//! Agents' credentials are not here: see `opamp::credentials`.

mod access;
mod origin;
mod password;
pub(crate) mod routes;
mod session;
pub(crate) mod sign_in;
pub(crate) mod task;
mod throttle;

pub use access::Access;
pub use origin::is_foreign;
pub use password::{HashError, Hashing, Passwords, Verdict, hash as hash_password};
pub use routes::scope::{scope_from_api, scope_to_api};
pub use session::{COOKIE, CSRF_HEADER, Presented, SessionSecret};
pub use throttle::LoginThrottle;
