"""Keeps a release's previews and usage counts from expiring, however old its fixtures are."""

import contextlib
import pathlib
import re
import sqlite3
import time

# The table, the JSON column and the field of each time from which an expiry counts.
TIMES = (("git_source", "settings", "pushed_at"), ("preview", "document", "pushed_at"), ("usage_record", "body", "seen_at"))
FRAMES = "series LIKE 'telemetry by %'"


def renewal(released: pathlib.Path) -> str:
    """SQL for SQLite and PostgreSQL that dates them to now. `released` is the release's SQLite database."""
    now, statements = int(time.time() * 1000), []
    with contextlib.closing(sqlite3.connect(released)) as database:
        tables = {name for (name,) in database.execute("SELECT name FROM sqlite_master")}
        for table, column, field in (it for it in TIMES if it[0] in tables):
            texts = "".join(text for (text,) in database.execute(f"SELECT {column} FROM {table}"))
            for old in set(re.findall(rf'"{field}":\d+', texts)):
                statements.append(f"""UPDATE {table} SET {column} = replace({column}, '{old}', '"{field}":{now}')""")
        (last,) = database.execute(f"SELECT max(starts_at) FROM usage_chunk WHERE {FRAMES}").fetchone()
    age = now - last
    # Frames move by whole steps. The detour through negative times keeps the primary key unique.
    statements.append(f"UPDATE usage_chunk SET starts_at = -(starts_at + {age} / step * step), expires_at = expires_at + {age} WHERE {FRAMES}")
    statements.append(f"UPDATE usage_chunk SET starts_at = -starts_at WHERE {FRAMES}")
    return ";\n".join(statements)


def run(file: pathlib.Path, sql: str) -> None:
    with contextlib.closing(sqlite3.connect(file, isolation_level=None)) as database:
        database.executescript(sql)
