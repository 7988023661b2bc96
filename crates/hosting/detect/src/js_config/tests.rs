//! Settings as configuration files write them.

use super::{Config, Setting};
use crate::repo::Repo;
use crate::{MemoryTree, Options};

fn read(source: &str) -> Config {
    let manifest = r#"{"scripts": {"build": "IN_SCRIPT=1 vite build"}}"#;
    let tree = MemoryTree::new(&[("a.config.ts", source), ("package.json", manifest)]);
    let options = Options { variables: ["IN_PROJECT".to_owned()].into(), ..Options::default() };
    Config::read(&Repo::open(&tree, &options).unwrap(), &["a.config"])
}

#[test]
fn a_setting_has_the_value_of_a_production_build() {
    let text = |text: &str| Setting::Text(text.to_owned());
    for (source, expected) in [
        ("export default { out: 'a' }", text("a")),
        ("\u{feff}module.exports = {\r\n  \"out\": `a`,\r\n}", text("a")),
        ("const config: Config = wrap({ b: [1, { out: 'no' }], out: 'a' as const })", text("a")),
        ("x = { // out: 'no',\n /* out: 'no', */ url: 'http://x/*', test: /[/'{]/, out: 'a' }", text("a")),
        ("x = { b: { out: 'no' } }", Setting::Unset),
        ("x = { out: false }", Setting::Flag(false)),
        ("const out = 'a'\nconst b = 1\nx = { out, b }", text("a")),
        ("const out = process.env.EXPORT ? 'a' : undefined\nmodule.exports = { out }", Setting::Unset),
        ("const live = process.env.NODE_ENV === 'production'; x = { out: live ? 'a' : 'b' }", text("a")),
        ("x = ({ mode }) => ({ out: mode !== 'production' ? 'b' : 'a' })", text("a")),
        ("x = { out: !process.env.PAGES ? 'a' : 'b' }", text("a")),
        ("x = { out: process.env.OUT || 'a' }", text("a")),
        ("x = { out: process.env.IN_PROJECT || 'a' }", Setting::Computed),
        ("x = { out: process.env.IN_SCRIPT ? 'a' : 'b' }", Setting::Computed),
        ("x = { out: path.resolve(import.meta.dirname, 'a', 'b') }", text("a/b")),
        ("x = { out: `${root}/a` }", Setting::Computed),
        ("x = { out: 'a' + b }", Setting::Computed),
        ("const a = b; const b = a; x = { out: a }", Setting::Computed),
        ("}}) x = { out: 'a", text("a")),
    ] {
        assert_eq!(read(source).get("out"), expected, "{source}");
    }
}

#[test]
fn a_path_names_the_outer_keys_or_leaves_them_open() {
    let config = read("x = { kit: { adapter: node({ out: 'a' }), paths: {} } }");
    assert!(config.get("kit.adapter.out").is("a"));
    assert!(config.get("*.adapter.out").is("a"));
    assert_eq!(config.get("adapter.out"), Setting::Unset);
}

#[test]
fn an_import_in_a_comment_does_not_count() {
    let config = read("// import a from 'old'\nimport b from 'new/static'");
    assert_eq!(["old", "new", "ne"].map(|package| config.imports(package)), [false, true, false]);
}

#[test]
fn any_sequence_of_tokens_is_read_to_its_end() {
    let pieces =
        ["{", "}", "(", ")", ",", ":", "?", "out", "const", "=", "'", "`", "/", "*", "\\", "é", " ", "||"];
    let mut random = fastrand::Rng::with_seed(1);
    for _ in 0..500 {
        let noise: String = (0..40).map(|_| pieces[random.usize(..pieces.len())]).collect();
        let config = read(&format!("x = {{ first: 'a', out: {noise}"));
        config.get("*.out");
        assert!(config.get("first").is("a"), "{noise}");
    }
}
