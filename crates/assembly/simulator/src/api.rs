//! The users of a run and their calls. Every call is traced and counted, and an internal error is a violation.

use std::cell::RefCell;
use std::collections::BTreeSet;
use std::net::SocketAddr;
use std::rc::Rc;
use std::time::Duration;

use serde_json::{Value, json};
use testkit::Operator;

use crate::run::trace;
use crate::scramble;
use crate::violation::{Invariant, Violations};

/// Team `a` owns the projects and configurations named `a-*`, and the hosts and agents labelled `team=a`.
pub(crate) const TEAMS: [&str; 2] = ["a", "b"];
const PASSWORD: &str = "correct horse battery";
/// Longer than the 40 s for which the server waits for an agent's answer.
const VALIDATION_TIMEOUT: Duration = Duration::from_secs(45);

/// What a team may see and change.
pub(crate) fn scope(team: &str) -> Value {
    let (names, label) = ([format!("{team}-*")], [format!("team={team}")]);
    json!({ "projects": names, "configs": names, "hosts": label, "agents": label })
}

/// An object's state and conditions, without the messages that say nothing is wrong.
pub(crate) fn describe(object: &Value) -> String {
    let conditions =
        object["conditions"].as_array().into_iter().flatten().map(|it| match text(&it["message"]) {
            "" => text(&it["type"]).to_owned(),
            message => format!("{} is {}: {message}", text(&it["type"]), text(&it["health"])),
        });
    let fields = ["config", "revision", "state"].map(|key| object[key].to_string());
    let parts: Vec<_> = fields.into_iter().filter(|it| it != "null").chain(conditions).collect();
    parts.join(", ").replace('"', "")
}

pub(crate) fn text(value: &Value) -> &str {
    value.as_str().unwrap_or_default()
}

/// Calls the API as `admin`, or as the operator of team `a` or `b`. Clones share the record of calls.
#[derive(Clone)]
pub(crate) struct Api {
    console: SocketAddr,
    admin_password: String,
    sessions: Rc<RefCell<Vec<(&'static str, Operator)>>>,
    violations: Violations,
    /// The method and path of each write that succeeded.
    pub(crate) writes: Rc<RefCell<BTreeSet<(String, String)>>>,
    /// Each write with its answer, for a replay.
    pub(crate) calls: Rc<RefCell<Vec<Value>>>,
}

impl Api {
    pub(crate) fn as_admin(console: SocketAddr, admin_password: String, violations: Violations) -> Self {
        Self {
            console,
            admin_password,
            sessions: Rc::default(),
            violations,
            writes: Rc::default(),
            calls: Rc::default(),
        }
    }

    pub(crate) async fn create_users(
        console: SocketAddr,
        admin_password: String,
        violations: Violations,
    ) -> Self {
        let api = Self::as_admin(console, admin_password, violations);
        for team in TEAMS {
            let user =
                json!({ "name": team, "role": "operator", "password": PASSWORD, "scope": scope(team) });
            api.call_ok("admin", "POST", "/users", user).await;
        }
        api
    }

    /// The same users on another server.
    pub(crate) fn at(&self, console: SocketAddr) -> Self {
        Self { console, sessions: Rc::default(), ..self.clone() }
    }

    async fn session(&self, user: &'static str) -> Operator {
        let known = self.sessions.borrow().iter().find(|(name, _)| *name == user).map(|(_, it)| it.clone());
        if let Some(session) = known {
            return session;
        }
        let password = if user == "admin" { &self.admin_password } else { PASSWORD };
        let session = Operator::log_in(self.console, user, password).await;
        self.sessions.borrow_mut().push((user, session.clone()));
        session
    }

    /// Returns the status and the body. A write to a path that has an ETag sends the current one, as the CLI does.
    pub(crate) async fn call(
        &self,
        user: &'static str,
        method: &str,
        path: &str,
        mut body: Value,
    ) -> (u16, Value) {
        scramble::quote_effects(&mut body);
        let send = async || {
            let mut session = self.session(user).await;
            if path == "/agents/validate-config" {
                session.timeout = VALIDATION_TIMEOUT;
            }
            session.call(method, path, body.clone()).await
        };
        let mut response = send().await;
        if response.0 == 401 {
            self.sessions.borrow_mut().retain(|(name, _)| *name != user);
            response = send().await;
        }
        if response.0 == 428 {
            let session = self.session(user).await;
            let object = path.strip_suffix("/resume").unwrap_or(path).split('?').next().unwrap();
            let (_, etag, _) = session.call_with_etag("GET", object, None, Value::Null).await;
            let (status, _, json) = session.call_with_etag(method, path, Some(&etag), body.clone()).await;
            response = (status, json);
        }
        scramble::read_response(&mut response.1);
        let (status, json) = &response;
        if method != "GET" {
            trace(format_args!(
                "{user}: {method} {path}: {status} {}",
                json["detail"].as_str().unwrap_or_default()
            ));
            let call = json!({ "user": user, "method": method, "path": path, "body": body, "status": status, "answer": json });
            self.calls.borrow_mut().push(call);
            self.writes.borrow_mut().extend((*status < 300).then(|| (method.to_owned(), path.to_owned())));
        }
        if *status == 500 {
            self.violations.report(Invariant::NoCrash, "internal error", format!("{method} {path}: {json}"));
        }
        response
    }

    /// For calls that must succeed.
    pub(crate) async fn call_ok(&self, user: &'static str, method: &str, path: &str, body: Value) -> Value {
        let (status, json) = self.call(user, method, path, body).await;
        assert!(status < 300, "{user}: {method} {path}: {status} {json}");
        json
    }

    /// Reads a path as the admin; `None` if it does not exist.
    pub(crate) async fn get(&self, path: &str) -> Option<Value> {
        let (status, json) = self.call("admin", "GET", path, Value::Null).await;
        (status == 200).then_some(json)
    }

    /// Reads a list as the admin.
    pub(crate) async fn items(&self, path: &str) -> Vec<Value> {
        self.call_ok("admin", "GET", path, Value::Null).await["items"].as_array().unwrap().clone()
    }
}
