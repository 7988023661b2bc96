//! Heroku's `app.json`: add-ons, variables, and processes that are scaled to zero.

use serde_json::Value as Json;

use crate::repo::Repo;
use crate::{App, DatabaseValue, Engine, Reason, Value, variables};

const FILE: &str = "app.json";
/// Each add-on that is a database, and the variable that it sets.
const ADD_ONS: &[(&str, Engine, &str)] = &[
    ("heroku-postgresql", Engine::Postgres, "DATABASE_URL"),
    ("heroku-redis", Engine::Redis, "REDIS_URL"),
    ("rediscloud", Engine::Redis, "REDISCLOUD_URL"),
    ("redistogo", Engine::Redis, "REDISTOGO_URL"),
    ("jawsdb", Engine::Mysql, "JAWSDB_URL"),
    ("jawsdb-maria", Engine::Mysql, "JAWSDB_MARIA_URL"),
    ("cleardb", Engine::Mysql, "CLEARDB_DATABASE_URL"),
    ("mongolab", Engine::Mongodb, "MONGODB_URI"),
    ("ormongo", Engine::Mongodb, "ORMONGO_URL"),
];

pub(crate) fn add_to(repo: &Repo<'_>, app: &mut App) {
    // Other tools have a file of this name, so an invalid one is not an error.
    let Ok(Some(json)) = repo.json(FILE) else { return };
    let reason = Reason::file(repo.path(FILE));
    for add_on in json["addons"].as_array().into_iter().flatten() {
        let plan = add_on.as_str().or(add_on["plan"].as_str()).unwrap_or_default();
        let service = plan.split(':').next().unwrap_or_default();
        let Some((_, engine, variable)) = ADD_ONS.iter().find(|(name, ..)| *name == service) else {
            continue;
        };
        let variable =
            add_on["as"].as_str().map_or_else(|| (*variable).to_owned(), |name| format!("{name}_URL"));
        app.add_database(*engine, reason.clone());
        app.connect(*engine, &variable, DatabaseValue::Url);
    }
    for (name, definition) in json["env"].as_object().into_iter().flatten().take(variables::MAX_VARIABLES) {
        if !variables::is_reserved(name) {
            app.add_variable(name, value_of(name, definition), reason.clone());
        }
    }
    app.workers.retain(|name, _| json["formation"][name]["quantity"] != 0);
}

fn value_of(name: &str, definition: &Json) -> Value {
    if definition["generator"] == "secret" || variables::is_own_secret(name) {
        return Value::Generated;
    }
    if let Some(address) = variables::own_address(name) {
        return address;
    }
    match if definition.is_object() { &definition["value"] } else { definition } {
        Json::String(text) if !text.is_empty() => Value::Fixed(text.clone()),
        other @ (Json::Number(_) | Json::Bool(_)) => Value::Fixed(other.to_string()),
        _ if definition["required"] == false => Value::Optional,
        _ => Value::Needed,
    }
}
