//! Commands shared by fleet management and hosting.

pub mod alerts;
pub mod api_tokens;
pub mod audit;
pub mod cluster;
pub mod contexts;
pub mod holds;
pub mod login;
pub mod sign_in;
pub mod status;
pub mod users;
pub mod webhooks;

pub use alerts::alerts;
pub use api_tokens::api_tokens;
pub use audit::audit;
pub use cluster::cluster;
pub use contexts::contexts;
pub use holds::holds;
pub use login::{login, logout, whoami};
pub use sign_in::sign_in;
pub use status::status;
pub use users::{passwd, users};
pub use webhooks::webhooks;
