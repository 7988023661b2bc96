//! Node servers and the machinery that they share with the other JavaScript stacks.

use serde_json::{Value as Json, json};

use crate::testing::web;
use crate::{DatabaseValue, Engine, MemoryTree, Options, Proposal, Stack, Stop, Value};

type Files<'a> = &'a [(&'a str, &'a str)];

const SERVER: (&str, &str) = ("server.js", "app.listen(process.env.PORT)");

/// An Express app, whose manifest also has `fields`. Later files replace earlier ones.
fn detect_with(fields: &Json, files: Files<'_>, options: &Options) -> Result<Proposal, Stop> {
    let mut manifest = fields.clone();
    manifest["dependencies"]["express"] = json!("^5.1.0");
    let manifest = manifest.to_string();
    crate::detect(
        &MemoryTree::new(&[&[("package.json", manifest.as_str()), SERVER], files].concat()),
        options,
    )
}

#[track_caller]
fn app(fields: &Json, files: Files<'_>) -> Proposal {
    detect_with(fields, files, &Options::default()).unwrap()
}

fn job(proposal: &Proposal) -> Option<String> {
    proposal.app.job.as_ref().map(|job| job.command.to_string())
}

fn value<'a>(proposal: &'a Proposal, name: &str) -> Option<&'a Value> {
    proposal.app.variables.iter().find(|variable| variable.name == name).map(|variable| &variable.value)
}

fn volumes(proposal: &Proposal) -> Vec<&str> {
    proposal.app.volumes.iter().map(|volume| volume.path.as_str()).collect()
}

/// The lines of one stage.
fn stage<'a>(proposal: &'a Proposal, name: &str) -> &'a str {
    let is_named = |stage: &&str| stage.lines().next().unwrap().ends_with(&format!(" AS {name}"));
    proposal.dockerfile.split("\n\n").find(is_named).unwrap()
}

#[test]
fn procfile_gives_the_web_process_a_worker_and_a_job() {
    let scripts = json!({"scripts": {"start": "node server.js", "work": "node worker.js", "migrate": "node migrate.js"}});
    let proposal =
        app(&scripts, &[("Procfile", "web: npm start\nworker: npm run work\nrelease: yarn migrate")]);
    assert_eq!(proposal.summary, "Express 5 on Node 24, from package.json");
    assert_eq!(web(&proposal), "node server.js");
    assert_eq!(proposal.app.workers["worker"].command.0, ["node", "worker.js"]);
    assert_eq!(job(&proposal).unwrap(), "node migrate.js");
    assert!(proposal.dockerfile.ends_with("USER 1000:1000\nCMD [\"node\", \"server.js\"]\n"));
}

#[test]
fn start_scripts_become_commands_for_production() {
    let files = [
        ("ecosystem.config.js", "module.exports = { apps: [{ name: 'api', script: './src/app.js' }] }"),
        (
            "project.json",
            r#"{"targets": {"build": {"options": {"platform": "node", "outputPath": "dist/api"}}}}"#,
        ),
    ];
    for (start, expected) in [
        ("nodemon server.js", "node server.js"),
        ("nodemon -w src -e js,json -r dotenv/config src/app.js", "node -r dotenv/config src/app.js"),
        ("nodemon --exec 'ts-node src/app.ts'", "ts-node src/app.ts"),
        ("nodemon src/app.js --exec babel-node", "babel-node src/app.js"),
        ("cross-env NODE_ENV=development node --watch --env-file=.env server.js", "node server.js"),
        ("set NODE_ENV=production && node --inspect=9229 server.js", "node server.js"),
        ("dotenv -e .env.local -- tsx watch src/app.ts", "tsx src/app.ts"),
        ("bun run --hot src/app.ts", "bun src/app.ts"),
        ("pm2 start ecosystem.config.js --no-daemon", "node ./src/app.js"),
        ("pm2-runtime start server.js --name api", "node server.js"),
        ("nest start --watch", "node dist/main"),
        ("nx serve", "node dist/api/main.js"),
        ("tsc && node dist/app.js", "node dist/app.js"),
        ("TZ=UTC node server.js", "env TZ=UTC node server.js"),
        // These have no equivalent, so the file that listens is run.
        ("concurrently \"npm run api\" \"npm run client\"", "node server.js"),
        ("someframework dev", "node server.js"),
    ] {
        assert_eq!(web(&app(&json!({"scripts": {"start": start}}), &files)), expected, "{start}");
    }
}

#[test]
fn server_without_a_production_command_stops() {
    let hidden = [("server.js", "")];
    let stop = |fields| detect_with(&fields, &hidden, &Options::default()).unwrap_err();
    assert!(matches!(stop(json!({})), Stop::NoStartCommand { .. }));
    assert!(matches!(stop(json!({"scripts": {"start": "tsc-watch"}})), Stop::DevelopmentServer { .. }));
    assert!(matches!(stop(json!({"devDependencies": {"wrangler": "4"}})), Stop::Missing { .. }));
}

#[test]
fn scripts_that_call_each_other_end() {
    let scripts = json!({"scripts": {"start": "npm start && npm start", "prestart": "npm start"}});
    assert!(web(&app(&scripts, &[])).len() < 1000);
}

#[test]
fn site_with_a_development_server_is_no_node_server() {
    for manifest in [
        json!({"scripts": {"start": "vite", "build": "vite build"}, "devDependencies": {"vite": "7"}}),
        json!({"scripts": {"start": "node scripts/start.js", "build": "webpack"}, "dependencies": {"webpack": "5"}}),
        json!({"scripts": {"start": "serve -s ."}, "dependencies": {"serve": "14"}}),
    ] {
        let manifest = manifest.to_string();
        let files =
            [("package.json", manifest.as_str()), ("index.html", "<p>"), ("Procfile", "web: npm start")];
        let stack = crate::testing::try_detect(&files).ok().and_then(|proposal| proposal.choices.stack);
        assert_ne!(stack, Some(Stack::Node), "{manifest}");
    }
}

#[test]
fn bot_is_a_worker_without_a_port() {
    let manifest = r#"{"scripts": {"start": "node bot.js"}, "dependencies": {"discord.js": "14"}}"#;
    let proposal = crate::testing::propose(&[("package.json", manifest), ("bot.js", "client.login()")]);
    assert_eq!(proposal.app.web, None);
    assert_eq!(proposal.app.workers["worker"].command.to_string(), "node bot.js");
    assert!(!proposal.dockerfile.contains("EXPOSE"));
}

#[test]
fn version_is_the_preferred_one_in_the_stated_range() {
    for (range, expected) in [
        (">=12", "24"),
        ("*", "24"),
        ("20.x", "20"),
        ("v20.11.1", "20"),
        ("^18.17.0 || ^20.3.0", "20"),
        (">= 18 < 24", "22"),
        (">=18 <22.5", "22"),
        ("16 - 20", "20"),
        (">24", "26"),
        ("lts/iron", "20"),
        ("lts/*", "24"),
    ] {
        assert_eq!(
            app(&json!({"engines": {"node": range}}), &[]).choices.versions["node"],
            expected,
            "{range}"
        );
    }
    let open = json!({"engines": {"node": ">=20"}});
    for (file, expected) in [
        ((".nvmrc", "\u{feff}v20.1.0\r\n"), "20"),
        ((".tool-versions", "ruby 3\nnodejs 22.1.0"), "22"),
        ((".node-version", "18"), "24"),
    ] {
        assert_eq!(app(&open, &[file]).choices.versions["node"], expected, "{file:?}");
    }
    let old_module = app(&json!({"dependencies": {"better-sqlite3": "^11.8.1"}}), &[]);
    assert!(old_module.dockerfile.starts_with("FROM node:22 AS install"));
    let stop = detect_with(&json!({"engines": {"node": "8.x"}}), &[], &Options::default());
    assert!(matches!(stop, Err(Stop::Version { .. })));
}

#[test]
fn stored_version_holds_until_the_repository_rules_it_out() {
    let mut options = Options::default();
    options.choices.versions.insert("node".to_owned(), "20".to_owned());
    for (range, expected) in [(">=18", "20"), (">=22", "24")] {
        let proposal = detect_with(&json!({"engines": {"node": range}}), &[], &options).unwrap();
        assert_eq!(proposal.choices.versions["node"], expected);
    }
}

#[test]
fn package_manager_follows_the_manifest_and_the_lock_file() {
    for (declared, lock, tool, install) in [
        (None, ("README.md", ""), None, r#""npm", "install""#),
        (None, ("package-lock.json", "{}"), None, r#""npm", "ci""#),
        (None, ("pnpm-lock.yaml", "lockfileVersion: '6.0'"), Some("pnpm@8"), "--frozen-lockfile"),
        (None, ("pnpm-lock.yaml", "lockfileVersion: '9.0'"), Some("pnpm@9"), "--frozen-lockfile"),
        (
            Some("pnpm@10.4.1+sha512.ab"),
            ("package-lock.json", "{}"),
            Some("pnpm@10.4.1"),
            r#""install", "--store"#,
        ),
        (None, ("yarn.lock", "# yarn lockfile v1"), Some("yarn@1"), "--frozen-lockfile"),
        (None, ("yarn.lock", "#\n__metadata:\n  version: 8"), Some("@yarnpkg/cli-dist@4"), "--immutable"),
        (None, ("bun.lockb", "\0\0"), Some("bun@1"), "--frozen-lockfile"),
    ] {
        let proposal = app(&json!({"packageManager": declared}), &[lock]);
        let text = stage(&proposal, "install");
        let installed = text.split_once("\"--force\", \"").and_then(|(_, rest)| rest.split('"').next());
        assert_eq!(installed, tool, "{lock:?}");
        assert!(text.contains(install), "{text}");
    }
}

#[test]
fn source_edit_and_run_time_variable_leave_the_installation_alone() {
    let manifest = json!({
        "scripts": {"build": "tsc", "prepare": "husky", "postinstall": "node setup.js"},
        "devDependencies": {"typescript": "5", "dotenv": "16", "jest": "30"},
    });
    let files = [("server.js", "require('dotenv/config'); app.listen(process.env.PORT)"), (".npmrc", "")];
    let proposal = app(&manifest, &files);
    let copies: Vec<&str> =
        stage(&proposal, "install").lines().filter(|line| line.starts_with("COPY")).collect();
    assert_eq!(copies, ["COPY --chown=1000:1000 package.json .npmrc /app/"]);
    assert!(stage(&proposal, "build").contains("\"postinstall\"]"));
    assert!(!stage(&proposal, "build").contains("prepare"));
    assert!(stage(&proposal, "packages").contains(r#""--", "dotenv", "/app/package.json""#));

    let with = |name: &str| {
        let options = Options { variables: [name.to_owned()].into(), ..Options::default() };
        detect_with(&manifest, &files, &options).unwrap()
    };
    assert_eq!(with("STRIPE_KEY").dockerfile, proposal.dockerfile);
    assert_eq!(with("VITE_TITLE").build_arguments, ["VITE_TITLE"]);
}

#[test]
fn port_is_the_one_that_the_code_fixes() {
    for (code, port) in [
        ("app.listen(8080)", 8080),
        ("const port = 4000;\napp.listen(port, 'localhost', () => {})", 4000),
        ("await app.listen({ port: 5000, host })", 5000),
        ("const port = process.env.PORT || 4000\napp.listen(port)", 3000),
        ("// app.listen(1)\napp.listen(config.port)", 3000),
    ] {
        assert_eq!(app(&json!({}), &[("server.js", code)]).port, port, "{code}");
    }
    assert_eq!(app(&json!({"scripts": {"start": "PORT=4100 node server.js"}}), &[]).port, 4100);
    let named = app(&json!({}), &[("server.js", "app.listen(process.env.API_PORT)")]);
    assert_eq!(value(&named, "API_PORT"), Some(&Value::Fixed("3000".to_owned())));
}

const SCHEMA: (&str, &str) =
    ("prisma/schema.prisma", "datasource db {\n  provider = \"postgresql\"\n  url = env(\"PG_MAIN\")\n}");
const MIGRATION: (&str, &str) = ("prisma/migrations/1/migration.sql", "");

#[test]
fn migrations_run_as_a_job_with_their_tool() {
    let cases: &[(&str, Json, Files<'_>, &str)] = &[
        ("prisma", json!({"migrate": "prisma migrate dev"}), &[SCHEMA, MIGRATION], "prisma migrate deploy"),
        ("prisma", json!({}), &[SCHEMA], "prisma db push --skip-generate"),
        (
            "prisma",
            json!({"start": "prisma migrate reset && node server.js"}),
            &[SCHEMA, MIGRATION],
            "prisma migrate deploy",
        ),
        (
            "drizzle-kit",
            json!({}),
            &[("drizzle.config.ts", ""), ("drizzle/meta/_journal.json", "")],
            "drizzle-kit migrate",
        ),
        ("knex", json!({}), &[("knexfile.js", ""), ("migrations/1.js", "")], "knex migrate:latest"),
        (
            "knex",
            json!({"prestart": "npx knex migrate:up", "start": "node server.js"}),
            &[],
            "knex migrate:up",
        ),
        ("tsx", json!({"db:migrate": "tsx migrate.ts"}), &[], "tsx migrate.ts"),
    ];
    for (tool, scripts, files, expected) in cases {
        let proposal =
            app(&json!({"scripts": scripts, "devDependencies": {*tool: "6", "jest": "30"}}), files);
        assert_eq!(job(&proposal).as_deref(), Some(*expected));
        assert_eq!(web(&proposal), "node server.js");
        assert!(stage(&proposal, "packages").contains(&format!("\"--\", \"{tool}\"")), "{tool}");
    }
}

#[test]
fn prisma_8_migrates_with_its_own_commands() {
    let manifest =
        json!({"dependencies": {"@prisma/orm-postgres": "^8.0.1"}, "devDependencies": {"prisma": "^8.0.2"}});
    for (file, action) in
        [("src/prisma/contract.prisma", "update"), ("migrations/app/1/migration.json", "migrate")]
    {
        let proposal = app(&manifest, &[("prisma.config.ts", ""), (file, "")]);
        assert_eq!(job(&proposal).unwrap(), format!("prisma db {action} --no-advance-ref"));
        assert_eq!(proposal.app.databases[0].variables["DATABASE_URL"], DatabaseValue::Url);
    }
}

#[test]
fn a_push_of_drizzle_passes_only_if_it_says_so() {
    let checked =
        "drizzle-kit push 2>&1 | awk '1; /Changes applied|No changes detected/ { ok = 1 } END { exit !ok }'";
    for scripts in [json!({}), json!({"db:migrate": "npx drizzle-kit push"})] {
        let manifest = json!({"scripts": scripts, "devDependencies": {"drizzle-kit": "0.31", "jest": "30"}});
        let proposal = app(&manifest, &[("drizzle.config.ts", "")]);
        assert_eq!(job(&proposal).unwrap(), checked);
        assert!(stage(&proposal, "packages").contains("\"--\", \"drizzle-kit\""));
    }
}

#[test]
fn build_leaves_its_migration_to_the_job() {
    let manifest =
        json!({"scripts": {"build": "prisma migrate deploy && tsc"}, "devDependencies": {"prisma": "6"}});
    let proposal = app(&manifest, &[SCHEMA, MIGRATION]);
    assert!(stage(&proposal, "build").contains("\"sh\", \"tsc\"]"));
    assert_eq!(job(&proposal).unwrap(), "prisma migrate deploy");
    assert_eq!(proposal.app.databases[0].variables["PG_MAIN"], DatabaseValue::Url);
}

#[test]
fn drivers_name_the_database_and_the_code_its_variables() {
    let cases: &[(&str, &str, Engine, &[&str])] = &[
        ("pg", "", Engine::Postgres, &["DATABASE_URL"]),
        ("mysql2", "const { DB_HOST, DB_USER } = process.env", Engine::Mysql, &["DB_HOST", "DB_USER"]),
        ("mongoose", "mongoose.connect(process.env.ATLAS)", Engine::Mongodb, &["ATLAS"]),
        ("mongoose", "const url = process.env['MONGO_URL']", Engine::Mongodb, &["MONGO_URL"]),
        ("bullmq", "", Engine::Redis, &["REDIS_URL"]),
    ];
    for (driver, code, engine, names) in cases {
        let proposal = app(&json!({"dependencies": {*driver: "1"}}), &[("db.js", code)]);
        let [database] = proposal.app.databases.as_slice() else { panic!("{driver}") };
        assert_eq!(database.engine, *engine);
        assert_eq!(database.variables.keys().collect::<Vec<_>>(), *names);
    }
    let hosted = app(&json!({"dependencies": {"@neondatabase/serverless": "1"}}), &[]);
    assert_eq!(hosted.app.databases, []);
    assert_eq!(value(&hosted, "DATABASE_URL"), Some(&Value::Needed));
    let fixed = [("db.js", "mongoose.connect('mongodb://localhost/app')")];
    let stop = detect_with(&json!({"dependencies": {"mongoose": "8"}}), &fixed, &Options::default());
    assert!(matches!(stop, Err(Stop::Missing { .. })));
}

#[test]
fn example_selects_among_several_drivers() {
    let drivers = json!({"dependencies": {"pg": "8", "mysql2": "3", "sqlite3": "5", "ioredis": "5"}});
    let example = "DB_CLIENT=sqlite3\nDB_FILENAME=db/main\nDB_HOST=localhost\nDB_PORT=5432\nREDIS_ENABLED=false\nREDIS_HOST=localhost";
    let proposal = app(&drivers, &[(".env.example", example)]);
    assert_eq!(proposal.app.databases, []);
    assert_eq!(volumes(&proposal), ["/data"]);
    assert_eq!(value(&proposal, "DB_FILENAME"), Some(&Value::Fixed("/data/main".to_owned())));
}

#[test]
fn sqlite_files_and_uploads_get_volumes() {
    let manifest = json!({"dependencies": {"sqlite3": "5", "multer": "2"}});
    let code = "new Database(path.join(__dirname, '..', 'app.db'))\nmulter({ dest: 'public/uploads/' })\n\
                router.post('/upload', handler)\nconst routes = require('./uploads')";
    let proposal = app(&manifest, &[("src/store.js", code)]);
    assert_eq!(volumes(&proposal), ["/data", "/app/public/uploads"]);
    assert!(proposal.dockerfile.contains("ln -sf /data/app.db /app/app.db"));
    assert!(proposal.dockerfile.contains(r#""sh", "/app", "/data", "/app/public/uploads"]"#));
    let has_code = app(&manifest, &[("a.js", "load('uploads')"), ("uploads/routes.js", "")]);
    assert_eq!(has_code.app.volumes, []);
}

#[test]
fn code_says_which_variables_are_needed() {
    let code = "const schema = z.object({\n  STRIPE_KEY: z.string(),\n  REGION: z\n    .string()\n    .default('eu'),\n  \
                SENTRY_DSN: z.string().optional(),\n  APP_URL: z.url(),\n}).parse(process.env)\n\
                sign(process.env.JWT_SECRET || 'secret')\nif (!process.env.MAPS_KEY) throw new Error()\n\
                function pay() {\n  if (!process.env.PAY_KEY) throw new Error()\n}";
    let proposal = app(&json!({}), &[("env.js", code)]);
    let found: Vec<_> =
        proposal.app.variables.iter().map(|variable| (variable.name.as_str(), &variable.value)).collect();
    assert_eq!(
        found,
        [
            ("APP_URL", &Value::OwnUrl),
            ("JWT_SECRET", &Value::Generated),
            ("MAPS_KEY", &Value::Needed),
            ("STRIPE_KEY", &Value::Needed)
        ]
    );
}

#[test]
fn nested_front_end_is_built_with_its_server() {
    let files = [
        (
            "server.js",
            "app.use(express.static(path.join(__dirname, 'client', 'dist')))\napp.listen(process.env.PORT)",
        ),
        ("client/package.json", r#"{"scripts": {"build": "vite build"}}"#),
    ];
    let proposal = app(&json!({}), &files);
    assert!(stage(&proposal, "build").contains("client/package.json /app/client/"));
    assert!(stage(&proposal, "build").contains("cd /app/client && exec npm run build"));
}

#[test]
fn workspace_has_one_app_or_asks() {
    let api = r#"{"name": "api", "scripts": {"start": "node main.js"}, "dependencies": {"fastify": "5", "db": "workspace:*"}}"#;
    let mut files = vec![
        ("package.json", "{}"),
        (
            "pnpm-workspace.yaml",
            "packages:\n  - 'apps/*' # apps\n  - packages/**\n  - '!**/old/**'\ncatalog:\n  a: 1",
        ),
        ("apps/api/package.json", api),
        (
            "packages/data/db/package.json",
            r#"{"name": "db", "scripts": {"build": "tsc"}, "dependencies": {"pg": "8"}}"#,
        ),
        ("packages/old/api/package.json", api),
    ];
    let proposal = crate::testing::propose(&files);
    assert_eq!(proposal.context, "");
    assert_eq!(proposal.choices.directory.as_deref(), Some("apps/api"));
    assert_eq!(proposal.app.databases[0].engine, Engine::Postgres);
    assert!(stage(&proposal, "build").contains("cd /app/packages/data/db && exec pnpm run build"));
    assert!(stage(&proposal, "app").contains("WORKDIR /app/apps/api"));

    files.push(("apps/docs/package.json", r#"{"name": "docs", "scripts": {"start": "node docs.js"}}"#));
    let directories = vec!["apps/api".to_owned(), "apps/docs".to_owned()];
    assert_eq!(crate::testing::try_detect(&files), Err(Stop::SeveralApps { directories }));
    let stored = Options { choices: proposal.choices.clone(), ..Options::default() };
    assert_eq!(crate::detect(&MemoryTree::new(&files), &stored).unwrap().choices, proposal.choices);
}

#[test]
fn registry_credentials_reach_the_installation_but_not_the_image() {
    for settings in ["//registry.test/:_authToken=abc", "registry=https://me:abc@registry.test/"] {
        let proposal = app(&json!({}), &[(".npmrc", settings)]);
        assert!(stage(&proposal, "install").contains(".npmrc"));
        assert!(!proposal.ignore.iter().any(|line| line.contains(".npmrc")));
        for name in ["build", "packages"] {
            assert!(stage(&proposal, name).contains(r#"RUN ["rm", "-f", "/app/.npmrc"]"#), "{name}");
        }
        let mut copies = stage(&proposal, "app").lines().filter(|line| line.starts_with("COPY"));
        assert!(copies.all(|line| line.starts_with("COPY --from=")));
    }
    let without_node = crate::testing::propose(&[("index.html", "")]);
    assert!(without_node.ignore.contains(&"**/.npmrc".to_owned()));
}

#[test]
fn own_node_options_join_the_preload() {
    let proposal = app(&json!({}), &[]);
    let entrypoint = stage(&proposal, "app").lines().find(|line| line.starts_with("ENTRYPOINT")).unwrap();
    assert!(entrypoint.contains("--require /etc/preload.cjs $NODE_OPTIONS"), "{entrypoint}");
}

#[test]
fn sqlite_file_with_a_computed_path_is_said_not_to_be_kept() {
    let manifest = json!({"dependencies": {"sqlite3": "5"}});
    for (code, is_lost) in [("new Database(locate())", true), ("new Database('app.db')", false)] {
        assert_eq!(app(&manifest, &[("store.js", code)]).app.unkept_data.is_some(), is_lost, "{code}");
    }
}
