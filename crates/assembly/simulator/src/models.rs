//! Models of hosts and agents. They run the real protocol sessions and the real reconciler, and know the ground truth.
//! They are not in `testkit`, because every product's tests would then depend on the other product.

pub mod agent;
pub mod collector;
pub mod host;
