//! The CLI chooses Compose files, env files, profiles and the project name as Docker Compose does.

use serde_json::Value;

use crate::hosting::logged_in_server;
use crate::process::{Sandbox, text};

const FILES: [(&str, &str); 12] = [
    (
        "App/compose.yaml",
        "services: {web: {image: 'web:${TAG:-none}'}, debug: {image: 'd:1', profiles: [d]}}",
    ),
    ("App/compose.override.yaml", "include: [db/db.yaml]"),
    ("App/prod.yaml", "name: Prod.1\nservices: {job: {image: 'job:${COMPOSE_PROJECT_NAME}'}}"),
    ("App/.env", "TAG=dev"),
    ("App/prod.env", "TAG=prod\nCOMPOSE_PROFILES=d"),
    ("App/eu.env", "TAG=${TAG}-eu\nCOMPOSE_PROJECT_NAME=eu_"),
    ("App/files.env", "COMPOSE_FILE=compose.yaml:prod.yaml"),
    ("App/db/db.yaml", "services: {Db.1: {extends: {file: base.yaml, service: base}}}"),
    ("App/db/base.yaml", "services: {base: {image: 'db:${DB}-${TAG}', env_file: .env}}"),
    ("App/db/.env", "DB=17\nTAG=inner"),
    ("App/empty/.keep", ""),
    ("elsewhere/.env", "COMPOSE_FILE=../App/compose.yaml"),
];

#[test]
#[ignore = "needs Docker Compose"]
fn predefined_variables_work_as_in_docker_compose() {
    let (sandbox, root) = (
        Sandbox::new(),
        super::directory(&FILES.map(|(path, text)| (path.to_owned(), text.to_owned())).into()),
    );
    let server = logged_in_server(&sandbox, &[]);
    for (directory, env, args) in [
        ("App", "", ""),
        ("App", "COMPOSE_ENV_FILES=prod.env", ""),
        ("App", "COMPOSE_ENV_FILES=prod.env,eu.env", ""),
        ("App", "COMPOSE_ENV_FILES=prod.env", "--env-file files.env"),
        ("App", "COMPOSE_DISABLE_ENV_FILE=1 COMPOSE_PROFILES=d", ""),
        ("App", "COMPOSE_FILE=compose.yaml;prod.yaml COMPOSE_PATH_SEPARATOR=; TAG=shell", ""),
        ("App", "COMPOSE_FILE=prod.yaml COMPOSE_PROJECT_NAME=a", "-p b"),
        ("App", "COMPOSE_FILE=prod.yaml", "-f db/db.yaml"),
        ("App", "COMPOSE_FILE=db/db.yaml", ""),
        ("App/db", "", ""),
        ("App/empty", "", ""),
        ("elsewhere", "", ""),
    ] {
        let case = format!("in {directory}: {env} {args}");
        let directory = root.path().join(directory);
        let env: Vec<_> = env.split(' ').filter_map(|pair| pair.split_once('=')).collect();
        let args: Vec<_> = args.split_whitespace().collect();
        let expected = super::config(&directory, &args, &env).expect(&case);
        let output = sandbox
            .command(&["diff", "-o", "json"])
            .args(args)
            .envs(env)
            .current_dir(directory)
            .output()
            .unwrap();
        let plan: Value = serde_json::from_slice(&output.stdout)
            .unwrap_or_else(|_| panic!("{case}: {}", text(&output.stderr)));
        let services = expected["services"].as_object().unwrap();
        assert_eq!(plan["project"], expected["name"], "{case}");
        assert_eq!(plan["services"].as_array().unwrap().len(), services.len(), "{case}");
        let lines = plan["text"].to_string();
        for image in services.values().map(|service| &service["image"]) {
            assert!(lines.split([' ', '"', ',']).any(|word| image == word), "{case}: no {image} in {lines}");
        }
    }
    server.stop();
}
