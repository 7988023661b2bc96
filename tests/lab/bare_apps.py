"""Repositories without a Dockerfile or a Compose file, and what their builds need in a lab.

The Node app and the Django app do the same. `POST /notes/TEXT` saves an upload and a row, which the worker turns into
capitals. `/` has the release and all uploads, and `/state` the rows, the migrations, the user, and the time at which the
dependencies were installed.
"""

import json
import pathlib
import shutil
import tempfile
from collections.abc import Mapping

import base_images
from package_store import Store
from plane import Plane

NODE_PACKAGE = {"name": "notes", "type": "module", "engines": {"node": "24"}, "dependencies": {"postgres": "3.4.7"}}
POSTGRES_INTEGRITY = "sha512-Jtc2612XINuBjIl/QTWsV5UvE8UHuNblcO3vVADSrKsrc6RqGX6lOW1cEo3CM2v0XG4Nat8nI+YM7/f26VxXLw=="
NODE = {
    "package.json": json.dumps({**NODE_PACKAGE, "scripts": {"start": "node server.js"}}),
    "package-lock.json": json.dumps({
        "name": "notes", "lockfileVersion": 3,
        "packages": {"": NODE_PACKAGE, "node_modules/postgres": {"version": "3.4.7", "integrity": POSTGRES_INTEGRITY}},
    }),
    "Procfile": "web: npm start\nworker: node worker.js\nrelease: node migrate.js\n",
    ".env.example": "DATABASE_URL=postgres://localhost/notes\nUPLOAD_DIR=./uploads\n",
    ".gitignore": "node_modules\nuploads\n",
    "release.txt": "v1",
    "db.js": "import postgres from 'postgres';\nexport const sql = postgres(process.env.DATABASE_URL);\n",
    "migrations/0001.sql": "CREATE TABLE notes (body text, done boolean DEFAULT false)",
    "migrate.js": """import fs from 'node:fs';
import { sql } from './db.js';
await sql`CREATE TABLE IF NOT EXISTS migrations (name text PRIMARY KEY)`;
for (const name of fs.readdirSync('migrations').sort()) {
  const { count } = await sql`INSERT INTO migrations VALUES (${name}) ON CONFLICT DO NOTHING`;
  if (count) await sql.file(`migrations/${name}`);
}
await sql.end();
""",
    "worker.js": """import { sql } from './db.js';
setInterval(async () => await sql`UPDATE notes SET body = upper(body), done = true WHERE NOT done`, 300);
""",
    "server.js": """import fs from 'node:fs';
import http from 'node:http';
import { sql } from './db.js';
const uploads = process.env.UPLOAD_DIR ?? 'uploads';
fs.mkdirSync(uploads, { recursive: true });

async function answer({ method, url }) {
  if (method === 'POST') {
    const text = url.split('/').pop();
    fs.writeFileSync(`${uploads}/${text}`, text);
    await sql`INSERT INTO notes (body) VALUES (${text})`;
    return 'saved';
  }
  if (url !== '/state') return [fs.readFileSync('release.txt'), ...fs.readdirSync(uploads)].join(' ');
  return JSON.stringify({
    notes: (await sql`SELECT body FROM notes`).map((row) => row.body),
    migrations: (await sql`SELECT name FROM migrations`).count,
    user: process.getuid(),
    installed: Math.floor(fs.statSync('node_modules/postgres/package.json').mtimeMs / 1000),
  });
}
http.createServer(async (request, response) => response.end(await answer(request))).listen(process.env.PORT);
""",
}
NODE_V2 = {"release.txt": "v2", "migrations/0002.sql": "ALTER TABLE notes ADD author text"}

MIGRATION = """from django.db import migrations

class Migration(migrations.Migration):
    dependencies = {after}
    operations = [migrations.RunSQL({sql!r})]
"""
DJANGO = {
    ".python-version": "3.13\n",
    "requirements.txt": "Django==5.2.7\nasgiref==3.9.2\nsqlparse==0.5.3\ndj-database-url==3.0.1\npsycopg2-binary==2.9.10\n"
    "gunicorn==23.0.0\npackaging==25.0\n",
    "Procfile": "worker: python worker.py\n",
    ".env.example": "SECRET_KEY=change-me\n",
    "release.txt": "v1",
    "manage.py": """import os
from django.core.management import execute_from_command_line

os.environ.setdefault("DJANGO_SETTINGS_MODULE", "notes.settings")
execute_from_command_line()
""",
    "notes/__init__.py": "",
    "notes/settings.py": """import os
from pathlib import Path
import dj_database_url

BASE_DIR = Path(__file__).resolve().parent.parent
SECRET_KEY = os.environ["SECRET_KEY"]
DEBUG = False
ALLOWED_HOSTS = os.environ.get("ALLOWED_HOSTS", "").split(",")
INSTALLED_APPS = ["notes"]
MIDDLEWARE = ["django.middleware.common.CommonMiddleware"]
ROOT_URLCONF = "notes.urls"
WSGI_APPLICATION = "notes.wsgi.application"
DATABASES = {"default": dj_database_url.config()}
MEDIA_ROOT = BASE_DIR / "media"
""",
    "notes/wsgi.py": """import os
from django.core.wsgi import get_wsgi_application

os.environ.setdefault("DJANGO_SETTINGS_MODULE", "notes.settings")
application = get_wsgi_application()
""",
    "notes/migrations/__init__.py": "",
    "notes/migrations/0001_initial.py": MIGRATION.format(after=[], sql=NODE["migrations/0001.sql"]),
    "notes/urls.py": """import os
import django
from django.conf import settings
from django.db import connection
from django.http import HttpResponse, JsonResponse
from django.urls import path

def column(query, *values):
    with connection.cursor() as cursor:
        cursor.execute(query, values)
        return [row[0] for row in cursor]

def home(request):
    uploads = [file.name for file in settings.MEDIA_ROOT.glob("*")]
    return HttpResponse(" ".join([(settings.BASE_DIR / "release.txt").read_text(), *uploads]))

def save(request, text):
    (settings.MEDIA_ROOT / text).write_text(text)
    column("INSERT INTO notes (body) VALUES (%s) RETURNING body", text)
    return HttpResponse("saved")

def state(request):
    return JsonResponse({
        "notes": column("SELECT body FROM notes"),
        "migrations": len(column("SELECT name FROM django_migrations")),
        "user": os.getuid(),
        "installed": int(os.path.getmtime(django.__file__)),
    })

urlpatterns = [path("", home), path("notes/<slug:text>", save), path("state", state)]
""",
    "worker.py": """import os
import time
import psycopg2

connection = psycopg2.connect(os.environ["DATABASE_URL"])
connection.autocommit = True
while True:
    connection.cursor().execute("UPDATE notes SET body = upper(body), done = true WHERE NOT done")
    time.sleep(0.3)
""",
}
DJANGO_V2 = {
    "release.txt": "v2",
    "notes/migrations/0002_author.py": MIGRATION.format(after=[("notes", "0001_initial")], sql=NODE_V2["migrations/0002.sql"]),
}


def write(directory: pathlib.Path, files: Mapping[str, str]) -> pathlib.Path:
    for name, text in files.items():
        (directory / name).parent.mkdir(parents=True, exist_ok=True)
        (directory / name).write_text(text)
    return directory


def printed_dockerfile(plane: Plane, directory: pathlib.Path) -> str:
    """What `muster init` would write into the directory."""
    with tempfile.TemporaryDirectory(dir=plane.world.folder) as name:
        copy = shutil.copytree(directory, pathlib.Path(name, directory.name))
        plane.must("init", copy)
        return (copy / "Dockerfile").read_text()


def fill(store: Store, directory: pathlib.Path, dockerfile: str) -> None:
    """Adds the packages of an app that uses npm or pip, and those that its Dockerfile names."""
    python = next((base_images.runtime(tag) for tag in base_images.named_in(dockerfile) if tag.startswith("python:")), None)
    store.add_tools(dockerfile, python)
    if python:
        store.add_pip(python, directory, "--requirement", "requirements.txt")
    else:
        with tempfile.TemporaryDirectory() as copy:
            store.add_npm(shutil.copytree(directory, pathlib.Path(copy, "app")), "install")
