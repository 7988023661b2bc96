//! Seeded generator of valid Compose projects: a base file with two documents, an override, an extended file, an
//! included project and env files.

use std::collections::BTreeMap;

use fastrand::Rng;

/// Pieces of interpolated text.
#[rustfmt::skip]
const TEMPLATES: &[&str] = &[
    "a", "é", "x y", "=", "#", " #", ":", "$SET.", "${SET}", "${EMPTY}", "${UNSET}", "$$", "$$SET", "5$ ", "$1", "$(x)",
    "${EMPTY:-d}", "${EMPTY-d}", "${UNSET-${SET}}", "${SET:+on}", "${EMPTY+on}", "${SET:?needed}", "${UNSET:-{a}}",
    "${SET:-{a}}", "${UNSET:-{{.Name}}}", "${UNSET:-a:-b}", "${A}", "${B:-none}", "${INNER}", "${COMPOSE_PROJECT_NAME}",
];

/// Value syntaxes for each key. `%t` is a template, `%d` a duration, `%s` a size and `%p` the prefix of a free port.
#[rustfmt::skip]
const KEYS: &[(&str, &[&str])] = &[
    ("environment", &[
        "['A=%t', 'B=%t']", "{A: '%t', C: \"%t\"}", "[SET, A, 'D=']", "{B: , SET: ~}", "{A: 12, B: true, C: yes, D: 1.5}",
        "\n  A: |\n    x%t\n    y\n  B: >-\n    x%t\n    y", "\n  <<: {A: merged, B: 22:22}\n  A:\town", "{\n  A: 'a\nb'\n}",
        "!override {D: '%t'}", "!reset {}", "[A=2, INNER]", "{A: !!str 010, B: \"it\\'s\\u00e9\"}",
    ]),
    ("env_file", &["a.env", "[a.env, b.env]", "[{path: gone.env, required: false}, b.env]", "[{path: raw.env, format: raw}]"]),
    ("labels", &["['a=%t', b]", "{a: '%t', c.d: 1, b: }"]),
    ("label_file", &["[labels]"]),
    ("command", &[
        "run --name 'a b' \"c\\\"d\"", "[\n  run,\n  '%t'\n]", "[\nrun,\n\tfast, -]#comment", "a && b", "a 2> b", "''", "null",
        "sh -c \"a\\nb\" $$(c d) `e f`", ">\n  sh -c 'a &&\n  b'", "\"a\nb\"", "\n- a\n- ''",
    ]),
    ("entrypoint", &["[]", "/bin/sh -c", "!reset null"]),
    ("ports", &[
        "['%p0:80']", "\n  - %p0:22/udp", "['127.0.0.1:%p0-%p2:80-82']", "['[::1]:%p0:80/TCP']", "[81, '82/udp', '127.0.0.1::83']",
        "[{target: 80, published: '%p0'}, {target: 84}]", "!override ['%p0:${UNSET:-80}']", "['0.0.0.0:%p0:80', '%p0:80']",
    ]),
    ("healthcheck", &[
        "{test: 'x%t', interval: %d}", "{test: [CMD, a, 'b c'], timeout: %d, retries: 0x10}", "{interval: %d, retries: '4'}",
        "{test: [CMD-SHELL, a, b], start_period: %d, start_interval: %d}", "{test: [NONE]}", "{disable: true}",
    ]),
    ("volumes", &[
        "['Data.1:/data']", "['./data:/data/:ro']", "[/cache, 'Data.1:/x', 'Data.1:/x:nocopy']", "['/srv//a/:/srv:ro,rslave']",
        "[{type: bind, source: conf/../a, target: /a}]", "[{type: tmpfs, target: /t, tmpfs: {size: %s, mode: 01777}}]",
        "['~/a:/home', '.:/app:cached']", "!reset []",
    ]),
    ("secrets", &["[key]", "[{source: key, target: k, mode: 0440}]", "[{source: key, target: /run/secrets/key, mode: 288}]"]),
    ("networks", &["[Back]", "{Back: {aliases: [x]}, default: }"]),
    ("extra_hosts", &["['a:10.0.0.1', 'b=[::1]']", "{a: 10.0.0.2, c: host-gateway}", "['d=10.0.0.3,10.0.0.4']"]),
    ("logging", &["{driver: none}", "{driver: json-file, options: {max-size: 10m}}", "{driver: json-file, options: {max-file: '2'}}"]),
    ("ulimits", &["{nofile: 1_024}", "{nofile: {soft: 1, hard: '2'}, rttime: -1}"]),
    ("devices", &["[/dev/a]", "['/dev/b:/dev/a:r']"]),
    ("dns", &["10.0.0.1", "[10.0.0.2, 10.0.0.1]"]),
    ("tmpfs", &["/tmp", "['/run:uid=1000']"]),
    ("mem_limit", &["%s"]),
    ("shm_size", &["%s"]),
    ("cpus", &["0.5", "'2'", ".25"]),
    ("cpu_shares", &["512", "'73'", "0100"]),
    ("stop_grace_period", &["%d"]),
    ("read_only", &["true", "'false'", "${UNSET:-yes}", "True"]),
    ("user", &["'1000:1000'", "${EMPTY}", "${UNSET}:${UNSET}"]),
    ("restart", &["no", "on-failure:3", "unless-stopped"]),
];

struct Generator {
    rng: Rng,
    port: u32,
}

/// The files of a project by path. `compose.yaml` and `override.yaml` are the ones to load.
pub(crate) fn project(seed: u64) -> BTreeMap<String, String> {
    let mut generator = Generator { rng: Rng::with_seed(seed), port: 100 };
    let mut base =
        format!("name: {}\ninclude: [sub/compose.yaml]\n", generator.pick(&["shop", "My.Shop", "_a-${SET}"]));
    base += "volumes: {Data.1: }\nnetworks: {Back: }\nsecrets: {key: {file: ./key}}\n";
    base += &generator.services(&["web", "initContainer", "a.b", "plain"]);
    base += &(generator.service("child") + "    extends: {file: lib/base.yaml, service: base}\n---\n");
    base += &generator.services(&["a.b"]);
    // `root` is fixed: Compose 5.5.1 drops a service's own value when it equals the one two links up the chain.
    let library = generator.services(&["base"])
        + "    extends: root\n  root: {environment: [A=root, ROOT=1], volumes: [./root:/data]}\n";
    let mut files = BTreeMap::from(
        [
            ("compose.yaml", base),
            ("override.yaml", generator.services(&["web", "initContainer", "included"])),
            ("lib/base.yaml", library),
            ("sub/compose.yaml", generator.services(&["included", "other"])),
            ("sub/.env", "INNER=inner\nSET=loses\n".to_owned()),
        ]
        .map(|(path, text)| (path.to_owned(), text)),
    );
    for directory in ["", "lib/", "sub/"] {
        files.insert(format!("{directory}a.env"), generator.env_file());
        files.insert(format!("{directory}b.env"), generator.env_file());
        files.insert(format!("{directory}raw.env"), format!("R='{}' # kept\n", generator.template()));
        files.insert(format!("{directory}labels"), format!("a=in {directory}\nfile=${{a}}${{SET}}\n"));
    }
    for text in files.values_mut().filter(|_| generator.rng.u8(..5) == 0) {
        *text = format!("\u{feff}{}", text.replace('\n', "\r\n"));
    }
    files
}

impl Generator {
    fn pick(&mut self, choices: &[&'static str]) -> &'static str {
        choices[self.rng.usize(..choices.len())]
    }

    fn template(&mut self) -> String {
        (0..self.rng.u8(1..4)).map(|_| self.pick(TEMPLATES)).collect()
    }

    fn services(&mut self, names: &[&str]) -> String {
        names.iter().fold("services:\n".to_owned(), |text, name| text + &self.service(name))
    }

    fn service(&mut self, name: &str) -> String {
        let mut text = format!("  {name}:\n    image: app\n");
        for (key, forms) in KEYS {
            if self.rng.bool() {
                continue;
            }
            self.port += 1;
            let value = self
                .pick(forms)
                .replace("%t", &self.template())
                .replace("%d", self.pick(&["90s", "1m30s", "1.5s", "250ms", "0.5h", "1d", "2000us"]))
                .replace(
                    "%s",
                    self.pick(&["64m", "1.1G", "100MB", "8192k", "16777216", "0x1000000", "'32 MiB'"]),
                )
                .replace("%p", &self.port.to_string());
            text += &format!("    {key}: {}\n", value.replace('\n', "\n    "));
        }
        text
    }

    fn env_file(&mut self) -> String {
        let line = |_| {
            let start =
                self.pick(&["A=", "B=", "E=", "export F=", "  G = ", "H: ", "# note\n\nI.j-k=", "SET\nL="]);
            let value = self.pick(&[
                "%t",
                "#%t",
                "%t # c",
                "%t\t#c",
                "'%t\\n\\''",
                "\"%t\\n\\$A\\\"\\q\\0101\" # c",
                "\"%t\nmore\"",
                "",
            ]);
            format!("{start}{}\n", value.replace("%t", &self.template()))
        };
        (0..5).map(line).collect()
    }
}
