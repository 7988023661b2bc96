//! Finds the plain files that an app keeps its data in, such as a `data.json` that a request rewrites.

use std::collections::BTreeSet;

use super::literals;
use super::storage::plain_path;

/// Without one of these, a file may be a script whose output belongs to each commit.
const HANDLER_SIGNS: &[&str] =
    &["ResponseWriter", "gin.Context", "echo.Context", "fiber.Ctx", ".post(", ".route(", "#[post("];
const WRITE_CALLS: &[&str] = &[
    "WriteFile(",
    "writeFile(",
    "writeFileSync(",
    "appendFile(",
    "appendFileSync(",
    "os.Create(",
    "fs::write(",
    "File::create(",
];
/// Python's and Go's calls that write only in some modes, and what marks those.
const OPEN_CALLS: &[&str] = &[" open(", "os.OpenFile("];
const WRITE_MODES: &[&str] = &["\"w", "'w", "\"a\"", "'a'", "O_WRONLY", "O_RDWR"];
const DATA_ENDINGS: &[&str] = &[".json", ".jsonl", ".csv", ".txt", ".pkl", ".gob"];

/// The files that one source file writes, relative to the working directory.
pub(crate) fn files(text: &str) -> BTreeSet<String> {
    if !HANDLER_SIGNS.iter().any(|sign| text.contains(sign)) {
        return BTreeSet::new();
    }
    let paths = text.lines().filter_map(written_path).filter_map(|path| value_of(path, text));
    paths
        .filter(|path| DATA_ENDINGS.iter().any(|ending| path.ends_with(ending)))
        .filter_map(plain_path)
        .collect()
}

/// The first argument of a call that writes.
fn written_path(line: &str) -> Option<&str> {
    let arguments =
        |calls: &[&str]| calls.iter().find_map(|call| line.split_once(call)).map(|(_, rest)| rest);
    let writes = |arguments: &&str| {
        arguments.split_once(',').is_some_and(|(_, mode)| WRITE_MODES.iter().any(|sign| mode.contains(sign)))
    };
    let arguments = arguments(WRITE_CALLS).or_else(|| arguments(OPEN_CALLS).filter(writes))?;
    arguments.split([',', ')']).next().map(str::trim)
}

/// The text of a literal, or of a name that is assigned one.
fn value_of<'a>(expression: &'a str, text: &'a str) -> Option<&'a str> {
    let assigned = text.lines().filter_map(|line| line.split_once('=')).find(|(target, _)| {
        target.split([' ', '\t', ':']).any(|word| !word.is_empty() && word == expression)
    });
    let expression = assigned.map_or(expression, |(_, value)| value.trim().trim_end_matches(';'));
    literals(expression).into_iter().find(|literal| literal.len() + 2 == expression.len())
}

#[cfg(test)]
mod tests {
    use crate::testing::propose;

    #[test]
    fn a_file_that_requests_write_is_on_a_volume() {
        let go = "package main\nfunc main() { http.ListenAndServe(\":80\", nil) }\n\
                  func save(w http.ResponseWriter) { os.WriteFile(\"notes.json\", data, 0644) }";
        let node =
            "const FILE = './notes.json';\napp.post('/', () => fs.writeFileSync(FILE, data)).listen(80);";
        let flask =
            "app = Flask(__name__)\n@app.route('/')\ndef save():\n    with open('notes.json', 'w') as file:";
        let package = ("package.json", r#"{"dependencies": {"express": "5"}}"#);
        let requirements = ("requirements.txt", "flask");
        let apps = [
            [("go.mod", "module shop"), ("main.go", go)],
            [package, ("server.js", node)],
            [requirements, ("app.py", flask)],
        ];
        for files in apps {
            let proposal = propose(&files);
            assert_eq!(proposal.app.volumes[0].path, "/data");
            assert!(proposal.dockerfile.contains("/data/notes.json"), "{}", proposal.dockerfile);
        }
        let (reads, script) = (flask.replace(", 'w'", ""), "with open('notes.json', 'w') as file:");
        assert!(propose(&[requirements, ("app.py", &reads), ("export.py", script)]).app.volumes.is_empty());
    }
}
