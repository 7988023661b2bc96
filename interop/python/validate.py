"""Validates JSON values against the definitions in a JSON Schema: `validate.py SCHEMA`.

Reads a list of pairs, a definition's name and a value, from standard input,
and prints a list with each value's error, or null.
"""

import json
import pathlib
import sys

import jsonschema  # type: ignore[import-untyped, import-not-found, unused-ignore]

schema = json.loads(pathlib.Path(sys.argv[1]).read_text())
jsonschema.Draft202012Validator.check_schema(schema)
errors = []
for name, value in json.load(sys.stdin):
    validator = jsonschema.Draft202012Validator({"$ref": f"#/$defs/{name}", "$defs": schema["$defs"]})
    error = jsonschema.exceptions.best_match(validator.iter_errors(value))
    errors.append(error and f"{error.json_path}: {error.message}")
print(json.dumps(errors))
