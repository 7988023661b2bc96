//! What the format leaves to an agent: generations, the trash, maintenance, certificates, results and refusals.

use host_proto::desired::{DesiredRun, VolumeState};
use host_proto::{DesiredState, ToAgent, ToServer};
use published_wire::agent::AgentEdge;
use published_wire::{Data, Edge as _};
use serde_json::{Value, json};

use crate::fixture::{NOW, agent_edge, connect, for_peer, for_session, from, send};

const HOUR: u64 = 3_600_000;

struct Host {
    edge: AgentEdge,
    now: u64,
    /// The session's last state, and its other messages.
    state: DesiredState,
    requests: Vec<ToAgent>,
}

impl Host {
    fn new(cached: Option<&DesiredState>) -> Self {
        let state = cached.cloned().unwrap_or_else(|| DesiredState::empty("", 0));
        let mut host = Self { edge: agent_edge(cached), now: NOW, state, requests: Vec::new() };
        host.connect();
        host
    }

    fn connect(&mut self) -> Vec<Value> {
        connect(&mut self.edge, &[]);
        self.receive("hello_ack", json!({}))
    }

    /// Returns the messages for the server.
    fn collect(&mut self) -> Vec<Value> {
        for message in for_session(&mut self.edge) {
            match message {
                ToAgent::DesiredState(state) => self.state = *state,
                other => self.requests.push(other),
            }
        }
        let text = |data| if let Data::Text(text) = data { serde_json::from_str(&text).ok() } else { None };
        for_peer(&mut self.edge).into_iter().filter_map(text).collect()
    }

    fn receive(&mut self, kind: &str, data: Value) -> Vec<Value> {
        self.edge.receive(self.now, &Data::Text(json!({ "t": kind, "id": "r1", "d": data }).to_string()));
        self.collect()
    }

    fn send(&mut self, body: ToServer) -> Vec<Value> {
        send(&mut self.edge, self.now, body);
        self.collect()
    }

    fn ping(&mut self, after: u64) -> Vec<Value> {
        self.now += after;
        let sent = self.send(ToServer::Ping(from(json!({}))));
        self.edge.receive(self.now, &Data::Ping);
        sent
    }

    fn report(&mut self, id: &str, state: &str) -> Vec<Value> {
        let report = json!({
            "replica_id": id, "service_id": "svc_1", "release_id": "rel_1", "spec_hash": "", "state": state,
            "container_id": "container",
        });
        self.send(ToServer::ReplicaStatus(from(json!({ "replicas": [report] }))))
    }

    fn applied(&mut self) -> Value {
        let applied =
            json!({ "epoch": self.state.epoch, "generation": self.state.generation, "result": "applied" });
        self.send(ToServer::StateApplied(from(applied)))[0]["d"].clone()
    }

    fn running(&self) -> Vec<&str> {
        let running = self.state.replicas.iter().filter(|it| it.desired == DesiredRun::Running);
        running.map(|it| it.replica_id.as_str()).collect()
    }
}

#[test]
fn state_6_a_lower_generation_and_a_malformed_state_are_refused_also_after_a_restart() {
    let mut host = Host::new(None);
    host.receive(
        "desired_state",
        json!({ "epoch": "a", "generation": 70, "replicas": [{ "id": "rep_1" }], "dns": null }),
    );
    assert_eq!(host.applied(), json!({ "epoch": "a", "generation": 70 }));
    let mut host = Host::new(Some(&host.state));
    assert_eq!(host.connect()[0]["d"]["applied"], 70);
    for (state, reason) in [
        (json!({ "epoch": "a", "generation": 69 }), "generation 69 is lower"),
        (json!({ "epoch": "a", "generation": 71, "replicas": [{ "env": "hunter2" }] }), "replicas[0].env"),
        (json!({ "epoch": "a", "generation": 71, "volumes": [{ "name": "/etc" }] }), "volume's name"),
    ] {
        let answer = host.receive("desired_state", state)[0].to_string();
        assert!(answer.contains(reason) && answer.contains(":70") && !answer.contains("hunter2"), "{answer}");
        assert_eq!(host.running(), ["rep_1"]);
    }
    host.receive("desired_state", json!({ "epoch": "b", "generation": 1 }));
    assert!(host.running().is_empty());
}

#[test]
fn state_5_nothing_changes_the_cached_state_before_a_fresh_one() {
    let mut host = Host::new(None);
    let state = json!({ "replicas": [{ "id": "rep_1" }], "volumes": [{ "name": "old", "trash": true }] });
    host.receive("desired_state", state);
    let before = host.state.clone();
    host.connect();
    assert!(host.receive("maintenance", json!({ "on": true })).is_empty());
    host.receive("job", json!({ "jobId": "j", "image": "busybox" }));
    host.ping(49 * HOUR);
    assert_eq!(host.state, before);
}

#[test]
fn a_volume_is_deleted_after_48_hours_in_the_trash_unless_it_is_listed_again() {
    let mut host = Host::new(None);
    let trash = json!([{ "name": "old", "trash": true }, { "name": "restored", "trash": true }]);
    host.receive("desired_state", json!({ "volumes": trash }));
    let mut host = Host::new(Some(&host.state));
    host.receive("desired_state", json!({ "volumes": [{ "name": "restored" }] }));
    let deleted = |host: &Host| -> Vec<String> {
        host.state
            .volumes
            .iter()
            .filter(|it| it.state == VolumeState::Delete)
            .map(|it| it.name.clone())
            .collect()
    };
    host.ping(48 * HOUR - 1);
    assert!(deleted(&host).is_empty());
    host.ping(1);
    assert_eq!(deleted(&host), ["old"]);
}

#[test]
fn req_7_maintenance_stops_and_starts_replicas_in_order_and_is_acknowledged_at_the_end() {
    let mut host = Host::new(None);
    let once = json!({ "id": "rep_db", "restart": { "policy": "on_failure", "maxRetries": 3 } });
    host.receive("desired_state", json!({ "replicas": [once, { "id": "rep_web" }] }));
    host.report("rep_db", "running");
    host.report("rep_web", "running");
    assert!(host.receive("maintenance", json!({ "on": true, "order": ["rep_web", "rep_db"] })).is_empty());
    assert_eq!(host.running(), ["rep_db"]);
    let hash = host.state.replicas[0].spec_hash.clone();
    assert_eq!(host.report("rep_web", "exited")[0]["d"]["state"], "stopped");
    assert!(host.running().is_empty());
    assert_ne!(host.state.replicas[0].spec_hash, hash, "the old container would not be started again");
    let ack = json!({ "t": "ack", "ref": "r1", "d": { "ok": true } });
    assert_eq!(host.report("rep_db", "creating").last(), Some(&ack));

    assert!(host.receive("maintenance", json!({ "on": false, "order": ["rep_db", "rep_web"] })).is_empty());
    assert_eq!(host.running(), ["rep_db"]);
    host.report("rep_db", "running");
    assert_eq!(host.running(), ["rep_db", "rep_web"]);
    assert_eq!(host.report("rep_web", "running").last(), Some(&ack));
}

#[test]
fn req_10_the_primary_orders_a_certificate_once_and_pauses_after_a_failure() {
    let mut host = Host::new(None);
    let ingress = json!({ "acmePrimary": true, "routes": [{ "domain": "a.test", "tls": "acme" }] });
    let status = |sent: &[Value]| sent.last().unwrap()["d"]["domains"]["a.test"]["status"].clone();
    let orders = |host: &Host| host.state.ingress.clone().unwrap().acme.unwrap().orders;
    assert_eq!(status(&host.receive("desired_state", json!({ "ingress": ingress }))), "issuing");
    assert!(orders(&host).is_empty(), "the proxy does not listen yet");
    host.applied();
    let failed = json!({ "cert_id": orders(&host)[0].cert_id, "code": "ca_error", "message": "no" });
    assert_eq!(status(&host.send(ToServer::CertFailed(from(failed)))), "error");
    host.ping(59_000);
    assert!(orders(&host).is_empty());
    host.ping(HOUR);
    let chain = (NOW + 9 * HOUR).to_string();
    let issued = json!({ "cert_id": orders(&host)[0].cert_id, "chain_pem": chain, "key_pem": "key" });
    let sent = host.send(ToServer::CertIssued(from(issued)));
    assert_eq!((&sent[0]["t"], status(&sent)), (&json!("cert_issued"), json!("active")));
    assert_eq!((orders(&host).len(), &host.state.certificates[0].chain_pem), (0, &chain));
    assert!(host.connect().contains(&sent[0]), "the server has not shown that it has the certificate");
    host.now += 9 * HOUR;
    assert_eq!(status(&host.receive("desired_state", json!({ "ingress": ingress }))), "issuing");
}

#[test]
fn req_1_a_job_survives_a_restart_and_its_result_is_repeated_until_it_has_arrived() {
    let mut host = Host::new(None);
    host.receive("desired_state", json!({}));
    let file = json!({ "path": "/script", "content": "ZWNobw==" });
    host.receive("job", json!({ "jobId": "job 1", "image": "busybox", "files": [file] }));
    let mut host = Host::new(Some(&host.state));
    host.receive("desired_state", json!({}));
    assert_eq!((host.state.replicas.len(), host.state.files.len()), (1, 1));
    let container = host.state.replicas[0].replica_id.to_string();
    assert!(host.report(&container, "creating").is_empty(), "the server knows no such replica");
    let Some(ToAgent::Job(job)) = host.requests.pop() else { panic!("{:?}", host.requests) };
    let result = json!({ "id": job.id, "log_size": 0, "status": "failed", "exit_code": 3 });
    let sent = host.send(ToServer::JobResult(from(result)));
    let expected = json!({ "jobId": "job 1", "exitCode": 3, "timedOut": false, "durationMs": 0 });
    assert_eq!(sent, [json!({ "t": "job_result", "ref": "r1", "d": expected })]);
    assert!(host.state.replicas.is_empty());
    assert!(host.connect().contains(&sent[0]));
    (0..3).for_each(|_| drop(host.ping(20_000)));
    assert!(!host.connect().contains(&sent[0]));
}

#[test]
fn what_the_agent_cannot_do_is_named_in_the_answer() {
    let mut host = Host::new(None);
    let tool = json!({ "id": "rep_1", "mounts": [{ "kind": "tool", "source": "/", "target": "/host" }] });
    let sent = host
        .receive("desired_state", json!({ "replicas": [tool, { "id": "rep_2", "probe": ["pg_isready"] }] }));
    assert_eq!((&sent[0]["d"]["state"], host.running()), (&json!("crashed"), vec!["rep_2"]));
    let errors = host.applied()["errors"].to_string();
    assert!(errors.contains("rep_1: mounts.kind") && errors.contains("database probes"), "{errors}");
    for (kind, request, answer, reason) in [
        (
            "build",
            json!({ "buildId": "b", "builder": "railpack", "tarballUrl": "/a" }),
            "build_result",
            "Railpack",
        ),
        ("job", json!({ "jobId": "j", "stdin": "aGk=" }), "job_result", "stdin"),
        ("logs_query", json!({ "streams": ["http"] }), "ack", "stdout and stderr"),
        ("tcp_open", json!({ "streamId": 1, "target": "127.0.0.1:22" }), "tcp_close", "this host's replicas"),
        ("exec_open", json!({ "cols": "wide" }), "ack", "cols"),
        ("later", json!({}), "ack", "does not know"),
    ] {
        let sent = host.receive(kind, request).pop().unwrap();
        assert!(sent["t"] == answer && sent["ref"] == "r1" && sent.to_string().contains(reason), "{sent}");
    }
}

/// Another hash would make an upgraded agent replace every container.
#[test]
fn a_replicas_hash_depends_only_on_what_the_server_sent() {
    let mut host = Host::new(None);
    for (epoch, desired) in [("a", "running"), ("b", "stopped")] {
        let replica = json!({ "id": "rep_1", "desired": desired });
        host.receive("desired_state", json!({ "epoch": epoch, "replicas": [replica] }));
        assert_eq!(
            host.state.replicas[0].spec_hash,
            "dd1dad3ca247f7ebb9b3454a8c0b713b610fcf2f254ff4cb0c96d6bc5df0acb6"
        );
    }
}

#[test]
fn the_agent_reads_and_writes_values_as_they_are_published() {
    let mut host = Host::new(None);
    let replicas =
        json!([{ "id": "rep_1", "port": 80 }, { "id": "rep_2", "port": 80, "health": { "graceSec": 30 } }]);
    for (ca, url) in
        [("production", "//acme-v02."), ("staging", "//acme-staging-v02."), ("https://ca.test", "//ca.test")]
    {
        let ingress = json!({ "acmePrimary": true, "acmeCa": ca });
        host.receive(
            "desired_state",
            json!({ "epoch": "a", "generation": 1, "replicas": replicas, "ingress": ingress }),
        );
        assert!(host.state.ingress.clone().unwrap().acme.unwrap().directory_url.contains(url), "{ca}");
    }
    let waits = host.state.replicas.iter().map(|it| (it.health.start_period_ms, it.health.success_threshold));
    assert_eq!(waits.collect::<Vec<_>>(), [(0, 6), (0, 31)]);
    assert_eq!(host.report("rep_1", "running")[0]["d"].get("exitCode"), None);
    assert_eq!(host.report("rep_1", "exited")[0]["d"]["exitCode"], 0);
}

#[test]
fn a_filtered_query_reads_back_until_it_has_its_lines() {
    let mut host = Host::new(None);
    host.receive("logs_query", json!({ "serviceIds": ["svc_1"], "filter": "DISK -ok", "limit": 1 }));
    let mut answer = |texts: &[&str]| {
        let Some(ToAgent::LogsQuery(query)) = host.requests.pop() else { panic!("no query") };
        let line = |text| json!({ "ts_us": 1000, "replica_id": "rep_1", "stream": "out", "text": text });
        let mut sent = Vec::new();
        for (seq, batch) in texts.chunks(100).chain([&[][..]]).enumerate() {
            let lines: Vec<_> = batch.iter().map(line).collect();
            let result =
                json!({ "query_id": query.query_id, "seq": seq, "lines": lines, "eof": batch.is_empty() });
            sent.extend(host.send(ToServer::LogsResult(from(result))));
        }
        (query.until_us, sent)
    };
    assert_eq!(answer(&vec!["disk ok"; 5000]), (None, Vec::new()));
    let (until_us, sent) = answer(&["disk slow", "disk full", "disk ok"]);
    assert_eq!((until_us, &sent[0]["d"]["lines"][0]["msg"]), (Some(999), &json!("disk full")));
}
