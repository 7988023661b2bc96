-- The log that keeps hosting's cache current. Triggers fill it, so it covers every writer.

-- subject is a project's ID, a host's ID for the networks on it, 'hosts' or 'domains'. The nonce tells a row from one
-- that got the same ID after the database lost commits.
CREATE TABLE hosting_change (
    id      INTEGER PRIMARY KEY,
    subject TEXT NOT NULL,
    nonce   TEXT NOT NULL DEFAULT ('' || random())
);

-- A reader that is further behind drops its whole cache.
CREATE TRIGGER hosting_change_inserted AFTER INSERT ON hosting_change BEGIN
    DELETE FROM hosting_change WHERE id <= NEW.id - 4096; END;

CREATE TRIGGER project_inserted AFTER INSERT ON project BEGIN
    INSERT INTO hosting_change (subject) SELECT NEW.id; END;
CREATE TRIGGER project_updated AFTER UPDATE ON project BEGIN
    INSERT INTO hosting_change (subject) SELECT OLD.id UNION SELECT NEW.id; END;
CREATE TRIGGER project_deleted AFTER DELETE ON project BEGIN
    INSERT INTO hosting_change (subject) SELECT OLD.id; END;

CREATE TRIGGER service_inserted AFTER INSERT ON service BEGIN
    INSERT INTO hosting_change (subject) SELECT NEW.project_id; END;
CREATE TRIGGER service_updated AFTER UPDATE ON service BEGIN
    INSERT INTO hosting_change (subject) SELECT OLD.project_id UNION SELECT NEW.project_id; END;
CREATE TRIGGER service_deleted AFTER DELETE ON service BEGIN
    INSERT INTO hosting_change (subject) SELECT OLD.project_id; END;

CREATE TRIGGER replica_inserted AFTER INSERT ON replica BEGIN
    INSERT INTO hosting_change (subject) SELECT NEW.project_id; END;
CREATE TRIGGER replica_updated AFTER UPDATE ON replica BEGIN
    INSERT INTO hosting_change (subject) SELECT OLD.project_id UNION SELECT NEW.project_id; END;
CREATE TRIGGER replica_deleted AFTER DELETE ON replica BEGIN
    INSERT INTO hosting_change (subject) SELECT OLD.project_id; END;

CREATE TRIGGER network_place_inserted AFTER INSERT ON network_place BEGIN
    INSERT INTO hosting_change (subject) SELECT NEW.project_id; END;
CREATE TRIGGER network_place_updated AFTER UPDATE ON network_place BEGIN
    INSERT INTO hosting_change (subject) SELECT OLD.project_id UNION SELECT NEW.project_id; END;
CREATE TRIGGER network_place_deleted AFTER DELETE ON network_place BEGIN
    INSERT INTO hosting_change (subject) SELECT OLD.project_id; END;

CREATE TRIGGER volume_place_inserted AFTER INSERT ON volume_place BEGIN
    INSERT INTO hosting_change (subject) SELECT NEW.project_id; END;
CREATE TRIGGER volume_place_updated AFTER UPDATE ON volume_place BEGIN
    INSERT INTO hosting_change (subject) SELECT OLD.project_id UNION SELECT NEW.project_id; END;
CREATE TRIGGER volume_place_deleted AFTER DELETE ON volume_place BEGIN
    INSERT INTO hosting_change (subject) SELECT OLD.project_id; END;

CREATE TRIGGER deployment_inserted AFTER INSERT ON deployment BEGIN
    INSERT INTO hosting_change (subject) SELECT NEW.project_id; END;
CREATE TRIGGER deployment_updated AFTER UPDATE ON deployment BEGIN
    INSERT INTO hosting_change (subject) SELECT OLD.project_id UNION SELECT NEW.project_id; END;
CREATE TRIGGER deployment_deleted AFTER DELETE ON deployment BEGIN
    INSERT INTO hosting_change (subject) SELECT OLD.project_id; END;

CREATE TRIGGER adoption_inserted AFTER INSERT ON adoption BEGIN
    INSERT INTO hosting_change (subject) SELECT NEW.project_id; END;
CREATE TRIGGER adoption_updated AFTER UPDATE ON adoption BEGIN
    INSERT INTO hosting_change (subject) SELECT OLD.project_id UNION SELECT NEW.project_id; END;
CREATE TRIGGER adoption_deleted AFTER DELETE ON adoption BEGIN
    INSERT INTO hosting_change (subject) SELECT OLD.project_id; END;

CREATE TRIGGER service_release_inserted AFTER INSERT ON service_release BEGIN
    INSERT INTO hosting_change (subject) SELECT project_id FROM service WHERE id = NEW.service_id; END;
CREATE TRIGGER service_release_updated AFTER UPDATE ON service_release BEGIN
    INSERT INTO hosting_change (subject) SELECT project_id FROM service WHERE id = OLD.service_id
    UNION SELECT project_id FROM service WHERE id = NEW.service_id; END;
CREATE TRIGGER service_release_deleted AFTER DELETE ON service_release BEGIN
    INSERT INTO hosting_change (subject) SELECT project_id FROM service WHERE id = OLD.service_id; END;

CREATE TRIGGER deployment_item_inserted AFTER INSERT ON deployment_item BEGIN
    INSERT INTO hosting_change (subject) SELECT project_id FROM deployment WHERE id = NEW.deployment_id; END;
CREATE TRIGGER deployment_item_updated AFTER UPDATE ON deployment_item BEGIN
    INSERT INTO hosting_change (subject) SELECT project_id FROM deployment WHERE id = OLD.deployment_id
    UNION SELECT project_id FROM deployment WHERE id = NEW.deployment_id; END;
CREATE TRIGGER deployment_item_deleted AFTER DELETE ON deployment_item BEGIN
    INSERT INTO hosting_change (subject) SELECT project_id FROM deployment WHERE id = OLD.deployment_id; END;

CREATE TRIGGER host_network_inserted AFTER INSERT ON network_place BEGIN
    INSERT INTO hosting_change (subject) SELECT NEW.host_id; END;
CREATE TRIGGER host_network_updated AFTER UPDATE OF id, project_id, host_id, spec, subnet ON network_place BEGIN
    INSERT INTO hosting_change (subject) SELECT OLD.host_id UNION SELECT NEW.host_id; END;
CREATE TRIGGER host_network_deleted AFTER DELETE ON network_place BEGIN
    INSERT INTO hosting_change (subject) SELECT OLD.host_id; END;
CREATE TRIGGER host_network_renamed AFTER UPDATE OF name, networks ON project BEGIN
    INSERT INTO hosting_change (subject) SELECT host_id FROM network_place
    WHERE project_id = NEW.id AND (OLD.name <> NEW.name OR OLD.networks <> NEW.networks); END;

-- Generations and heartbeats are not cached.
CREATE TRIGGER host_inserted AFTER INSERT ON host BEGIN
    INSERT INTO hosting_change (subject) VALUES ('hosts'); END;
CREATE TRIGGER host_updated AFTER UPDATE OF id, name, machine_id, instance_id, wg_public_key, mesh_ip, labels, facts,
    agent_version, mode, allowed_paths, adopting, joined_at, version, epoch, maintenance_since ON host BEGIN
    INSERT INTO hosting_change (subject) VALUES ('hosts'); END;
CREATE TRIGGER host_deleted AFTER DELETE ON host BEGIN
    INSERT INTO hosting_change (subject) VALUES ('hosts'); END;

CREATE TRIGGER ingress_project_inserted AFTER INSERT ON ingress_project BEGIN
    INSERT INTO hosting_change (subject) VALUES ('domains'); END;
CREATE TRIGGER ingress_project_updated AFTER UPDATE ON ingress_project BEGIN
    INSERT INTO hosting_change (subject) VALUES ('domains'); END;
CREATE TRIGGER ingress_project_deleted AFTER DELETE ON ingress_project BEGIN
    INSERT INTO hosting_change (subject) VALUES ('domains'); END;

CREATE TRIGGER manual_domain_inserted AFTER INSERT ON manual_domain BEGIN
    INSERT INTO hosting_change (subject) VALUES ('domains'); END;
CREATE TRIGGER manual_domain_updated AFTER UPDATE ON manual_domain BEGIN
    INSERT INTO hosting_change (subject) VALUES ('domains'); END;
CREATE TRIGGER manual_domain_deleted AFTER DELETE ON manual_domain BEGIN
    INSERT INTO hosting_change (subject) VALUES ('domains'); END;

-- These keep the reads of one update independent of its project's history and of other hosts.
CREATE INDEX deployment_by_state ON deployment (project_id, state, id);
CREATE INDEX deployment_item_by_target ON deployment_item (to_release) WHERE from_release IS NULL OR from_release <> to_release;
CREATE INDEX service_release_by_container ON service_release (service_id, container_hash);
CREATE INDEX volume_place_by_host ON volume_place (host_id);
