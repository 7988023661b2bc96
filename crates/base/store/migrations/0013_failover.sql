-- Hosts whose stateless replicas run elsewhere. A server restart must not put them back into routes and DNS.
CREATE TABLE host_failover (
    host_id TEXT PRIMARY KEY REFERENCES host (id) ON DELETE CASCADE
);
