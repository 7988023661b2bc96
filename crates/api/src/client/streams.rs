//! Client calls: exec sessions and tunnels.
