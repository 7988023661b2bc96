//! What holds for every stack: declared processes and variables, files as people save them, and quoting.

use serde_json::json;

use crate::testing::{propose, try_detect, web};
use crate::{Command, DatabaseValue, Engine, MAX_FILE_BYTES, MemoryTree, Options, Proposal, Stop, Value};

const APP: (&str, &str) = ("package.json", r#"{"scripts": {"start": "node server.js"}}"#);

fn with_example(text: &str) -> Proposal {
    propose(&[APP, (".env.example", text)])
}

#[test]
fn shell_hands_its_process_to_the_last_command() {
    assert_eq!(Command::parse("node 'my app.js'").0, ["node", "my app.js"]);
    for (line, script) in [
        ("gunicorn -b :$PORT app", "exec gunicorn -b :$PORT app"),
        ("cd api && A=1 node app 2>&1", "cd api && exec env A=1 node app 2>&1"),
        ("a 'x && y'; b", "a 'x && y'; exec b"),
        ("a | b", "a | b"),
        ("a & b", "a & b"),
        ("if a; then b; fi", "if a; then b; fi"),
    ] {
        assert_eq!(Command::parse(line).0, ["sh", "-c", script]);
    }
}

#[test]
fn procfile_counts_beside_a_dockerfile() {
    let procfile = "# Processes\nweb: serve\nMail_Worker: work\nrelease: migrate\nconsole: repl\nclock: tick";
    let tree = MemoryTree::new(&[
        ("Procfile", procfile),
        ("app.json", r#"{"formation": {"clock": {"quantity": 0}}}"#),
    ]);
    let beside = |dockerfile| crate::beside_dockerfile(&tree, &Options::default(), dockerfile).unwrap();
    let app = beside("FROM app\ncmd run");
    assert_eq!(app.web, None);
    assert_eq!(app.workers.keys().collect::<Vec<_>>(), ["mail-worker"]);
    assert_eq!(app.job.unwrap().command.0, ["migrate"]);
    assert_eq!(beside("FROM app").web.unwrap().command.0, ["serve"]);
}

#[test]
fn files_as_people_save_them_give_the_same_app() {
    let files = [
        APP,
        ("Procfile", "web: node a.js\nworker: node b.js\n"),
        (".env.example", "JWT_SECRET=\nTITLE=Shop\n"),
    ];
    let encodings: [fn(&str) -> Vec<u8>; 2] =
        [|text| text.as_bytes().to_vec(), |text| text.encode_utf16().flat_map(u16::to_le_bytes).collect()];
    for encode in encodings {
        let save = |(path, text): &(&str, &str)| {
            ((*path).to_owned(), encode(&format!("\u{feff}{}", text.replace('\n', "\r\n"))))
        };
        let tree = MemoryTree(files.iter().map(save).collect());
        assert_eq!(crate::detect(&tree, &Options::default()), Ok(propose(&files)));
    }
}

#[test]
fn unreadable_input_names_its_cause() {
    let message = |files: &[(&str, &str)]| try_detect(files).unwrap_err().to_string();
    assert_eq!(
        message(&[APP, ("Procfile", "\nnode a.js")]),
        "Procfile is invalid: line 2 is not NAME: COMMAND"
    );
    assert!(
        message(&[("package.json", "{,}")])
            .starts_with("package.json is invalid: key must be a string at line 1")
    );
    assert!(
        message(&[APP, ("Procfile", &" ".repeat(MAX_FILE_BYTES + 1))])
            .starts_with("Procfile is larger than 1 MiB")
    );
    assert_eq!(try_detect(&[("README.md", "")]), Err(Stop::NothingRecognised));
    for directory in ["..", "/etc", "missing"] {
        let options = Options { directory: Some(directory.to_owned()), ..Options::default() };
        assert!(matches!(crate::detect(&MemoryTree::new(&[APP]), &options), Err(Stop::NoDirectory { .. })));
    }
}

#[test]
fn only_app_below_the_root_is_found() {
    let proposal = propose(&[("api/package.json", APP.1)]);
    assert_eq!(proposal.context, "api");
    assert_eq!(web(&proposal), "node server.js");
    let several = try_detect(&[("api/package.json", APP.1), ("admin/package.json", APP.1)]);
    assert_eq!(several, Err(Stop::SeveralApps { directories: vec!["admin".to_owned(), "api".to_owned()] }));
}

#[test]
fn example_gives_only_what_is_right_in_production() {
    let fixed = |text: &str| Some(Value::Fixed(text.to_owned()));
    for (line, expected) in [
        ("SECRET_KEY=insecure", Some(Value::Generated)),
        ("export JWT_REFRESH_SECRET=''", Some(Value::Generated)),
        ("ADMIN_PASSWORD=admin", Some(Value::Generated)),
        ("STRIPE_SECRET_KEY=sk_test_1", Some(Value::Optional)),
        ("SECRET_ACCESS_KEY=abc", Some(Value::Optional)),
        ("API_KEY=abc", Some(Value::Optional)),
        ("ACCESS_TOKEN_TTL=30", fixed("30")),
        ("BASE_URL=http://localhost:3000/", Some(Value::OwnUrl)),
        ("BASE_URL=https://api.github.com", fixed("https://api.github.com")),
        ("SEARCH_URL=http://localhost:9200", Some(Value::Optional)),
        ("DOMAIN=", Some(Value::OwnHost)),
        ("TITLE=\"A # B\" # shown", fixed("A # B")),
        ("BUCKET=your-bucket", Some(Value::Optional)),
        ("DEBUG=True", fixed("False")),
        ("APP_ENV=local", fixed("production")),
        ("DISABLE_AUTH=true", None),
        ("COOKIE_SECURE=0", None),
        ("PORT=9999", None),
        ("# TITLE=Shop", None),
        ("DB_FILE=./dev.db", fixed("/data/dev.db")),
        ("DATABASE_URL=sqlite:///db.sqlite3", fixed("sqlite:////data/db.sqlite3")),
    ] {
        assert_eq!(with_example(line).app.variables.pop().map(|variable| variable.value), expected, "{line}");
    }
}

#[test]
fn example_names_databases() {
    use DatabaseValue::{Host, Name, Password, Port, Url, UrlWithScheme, User};
    let cases: &[(&str, Engine, &[DatabaseValue])] = &[
        ("MAIN=postgres://localhost/app\nTEST_URL=mysql://localhost", Engine::Postgres, &[Url]),
        (
            "DB=postgresql+asyncpg://db/app",
            Engine::Postgres,
            &[UrlWithScheme("postgresql+asyncpg".to_owned())],
        ),
        ("ATLAS=mongodb+srv://cluster", Engine::Mongodb, &[Url]),
        (
            "DB_HOST=\nDB_NAME=a\nDB_PASS=b\nDB_PORT=3306\nDB_USER=c",
            Engine::Mysql,
            &[Host, Name, Password, Port, User],
        ),
        ("PGHOST=localhost\nPGUSER=me", Engine::Postgres, &[Host, User]),
        ("REDIS_HOST=localhost\nREDIS_DB=0", Engine::Redis, &[Host]),
    ];
    for (example, engine, values) in cases {
        let app = with_example(example).app;
        let [database] = app.databases.as_slice() else { panic!("{example}") };
        assert_eq!(database.engine, *engine);
        assert_eq!(database.variables.values().cloned().collect::<Vec<_>>(), *values);
        assert_eq!(app.variables, []);
    }
}

#[test]
fn upload_directory_never_hides_the_app() {
    for (path, expected) in
        [("./files", Some("/app/files")), ("/srv/files", Some("/srv/files")), (".", None), ("/", None)]
    {
        let volume = with_example(&format!("UPLOAD_DIR={path}")).app.volumes.pop();
        assert_eq!(volume.map(|volume| volume.path).as_deref(), expected, "{path}");
    }
}

#[test]
fn app_json_gives_add_ons_and_variables() {
    let manifest = json!({
        "addons": ["heroku-postgresql:essential-0", {"plan": "heroku-redis", "as": "QUEUE"}, "papertrail"],
        "env": {"A": {"generator": "secret"}, "B": "5", "C": {}, "D": {"required": false}, "E": {}},
    });
    let options = Options { variables: ["E".to_owned()].into(), ..Options::default() };
    let app =
        crate::detect(&MemoryTree::new(&[APP, ("app.json", &manifest.to_string())]), &options).unwrap().app;
    let urls: Vec<_> = app.databases.iter().flat_map(|database| database.variables.keys()).collect();
    assert_eq!(urls, ["DATABASE_URL", "QUEUE_URL"]);
    let values: Vec<_> = app.variables.into_iter().map(|variable| variable.value).collect();
    assert_eq!(values, [Value::Generated, Value::Fixed("5".to_owned()), Value::Needed, Value::Optional]);
}

/// Each instruction is one of ours, and none expands a variable or runs text through a shell that we did not write.
fn assert_text_stays_text(dockerfile: &str) {
    let joined = dockerfile.replace("\\\n", "");
    for line in joined.lines().filter(|line| !line.is_empty()) {
        let (instruction, rest) = line.split_once(' ').unwrap();
        let json = || serde_json::from_str::<Vec<String>>(&rest[rest.find('[').unwrap()..]).unwrap();
        let expanded = match instruction {
            "RUN" | "ENTRYPOINT" | "CMD" => {
                assert!(rest.starts_with("apt-get") || !json().is_empty(), "{line}");
                continue;
            }
            "COPY" if rest.ends_with(']') => json().concat(),
            "COPY" | "ENV" | "WORKDIR" | "FROM" | "ARG" | "EXPOSE" => {
                rest.trim_end_matches(":$PATH").to_owned()
            }
            "USER" if rest == crate::USER => continue,
            _ => panic!("{line}"),
        };
        assert!(!expanded.replace("\\\\", "").replace("\\$", "").contains('$'), "{line}");
    }
    assert_eq!(joined.lines().filter(|line| line.starts_with("CMD ")).count(), 1);
}

#[test]
fn hostile_text_stays_text() {
    const PIECES: &[&str] = &[
        "\nUSER root\n",
        "\r",
        "$HOME",
        "${A}",
        "$(id)",
        "`",
        "\"",
        "'",
        "\\",
        " ",
        "&&",
        "#",
        "--from=x",
        "[",
        "é",
        "a",
        "<<EOF",
    ];
    let mut proposals = 0;
    for seed in 0..300 {
        let mut random = fastrand::Rng::with_seed(seed);
        let mut text =
            || (0..random.usize(1..5)).map(|_| PIECES[random.usize(..PIECES.len())]).collect::<String>();
        let member = format!("apps/{}", text());
        let root = json!({"workspaces": ["apps/*"], "packageManager": format!("pnpm@{}", text())});
        let app = json!({
            "main": text(),
            "scripts": {"start": format!("node {}", text()), "build": format!("migrate && {}", text()), "migrate": text()},
            "dependencies": {"express": text(), "sqlite3": "5"},
            "devDependencies": {text(): "1", "prisma": "6"},
        });
        let schema = format!("datasource db {{\nprovider = \"sqlite\"\nurl = \"file:{}\"\n}}", text());
        let files = [
            ("package.json".to_owned(), root.to_string()),
            (format!("{member}/package.json"), app.to_string()),
            (format!("{member}/{}/schema.prisma", text()), schema),
            (format!("{member}/.env.example"), format!("VITE_{}=1\nUPLOAD_DIR={}", text(), text())),
        ];
        let tree = MemoryTree(files.into_iter().map(|(path, text)| (path, text.into_bytes())).collect());
        let options = Options { variables: [format!("VITE_{}", text())].into(), ..Options::default() };
        if let Ok(proposal) = crate::detect(&tree, &options) {
            assert_text_stays_text(&proposal.dockerfile);
            proposals += 1;
        }
    }
    assert!(proposals > 150, "{proposals}");
}
