//! User authentication: passwords, sessions, CSRF tokens and login throttling. For agent credentials, see
//! `fleet_core::enrolment::credentials`.

mod access;
mod origin;
mod password;
pub(crate) mod routes;
mod session;
pub(crate) mod sign_in;
pub(crate) mod task;
mod throttle;

pub use access::Access;
pub use origin::is_cross_origin;
pub use password::{HashError, HashOutcome, PasswordCheck, Passwords, hash as hash_password};
pub use routes::scope::{scope_from_api, scope_to_api};
pub use routes::session::begin_session;
pub use session::{COOKIE, CSRF_HEADER, PresentedSecret, SessionSecret};
pub use throttle::LoginThrottle;
