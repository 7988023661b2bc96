"""Validates JSON values against a definition in a JSON Schema: `validate.py SCHEMA NAME`.

Reads a list of values from standard input, and prints a list with each one's error, or null.
"""

import json
import pathlib
import sys

import jsonschema  # type: ignore[import-untyped, import-not-found, unused-ignore]

schema = json.loads(pathlib.Path(sys.argv[1]).read_text())
jsonschema.Draft202012Validator.check_schema(schema)
validator = jsonschema.Draft202012Validator({"$ref": f"#/$defs/{sys.argv[2]}", "$defs": schema["$defs"]})
errors = [jsonschema.exceptions.best_match(validator.iter_errors(value)) for value in json.load(sys.stdin)]
print(json.dumps([error and f"{error.json_path}: {error.message}" for error in errors]))
