//! Repositories: any files give a proposal or a stop, and their text adds no instruction to the Dockerfile.

#![no_main]

use detect::{MemoryTree, Options};
use libfuzzer_sys::fuzz_target;

/// Files by index, with a beginning that gets the fuzzer past their syntax.
const FILES: &[(&str, &str)] = &[
    ("package.json", ""),
    (
        "package.json",
        r#"{"dependencies": {"express": "5", "prisma": "6", "sqlite3": "5"}, "scripts": {"start": ""#,
    ),
    ("package.json", r#"{"dependencies": {"next": "15"}}"#),
    ("package.json", r#"{"devDependencies": {"vite": "7"}}"#),
    ("apps/api/package.json", ""),
    ("pnpm-workspace.yaml", "packages:\n"),
    (".nvmrc", ""),
    ("server.js", "app.listen("),
    ("prisma/schema.prisma", "datasource db {\n"),
    ("next.config.js", ""),
    ("app/page.js", ""),
    ("vite.config.js", ""),
    ("index.html", ""),
    ("Procfile", "web: "),
    ("app.json", ""),
    (".env.example", ""),
    ("requirements.txt", "django\nflask\n"),
    ("pyproject.toml", ""),
    ("manage.py", "os.environ.setdefault('DJANGO_SETTINGS_MODULE', 'shop.settings')\n"),
    ("shop/settings.py", ""),
    ("app.py", ""),
    ("go.mod", "module shop\n"),
    ("main.go", "package main\n"),
    ("pom.xml", "spring-boot"),
    ("Cargo.toml", "[package]\n"),
    ("src/main.rs", ""),
];

fuzz_target!(|files: Vec<(u8, &[u8])>| {
    let file = |(index, bytes): (u8, &[u8])| {
        let (path, start) = FILES[usize::from(index) % FILES.len()];
        let end = if start.ends_with(": \"") { "\"}}" } else { "" };
        (path.to_owned(), [start.as_bytes(), bytes, end.as_bytes()].concat())
    };
    let tree = MemoryTree(files.into_iter().map(file).collect());
    let Ok(proposal) = detect::detect(&tree, &Options::default()) else { return };
    let text = proposal.dockerfile.replace("\\\n", "");
    let known = [
        "",
        "#",
        "FROM",
        "RUN",
        "COPY",
        "ENV",
        "ARG",
        "WORKDIR",
        "STOPSIGNAL",
        "EXPOSE",
        "USER",
        "ENTRYPOINT",
        "CMD",
    ];
    let instructions: Vec<&str> = text.lines().filter_map(|line| line.split(' ').next()).collect();
    assert!(instructions.iter().all(|instruction| known.contains(instruction)), "{text}");
    assert_eq!(
        instructions.iter().position(|instruction| *instruction == "USER"),
        Some(instructions.len() - 2)
    );
});
