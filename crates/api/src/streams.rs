//! Exec sessions and tunnels.
