//! Facts about npm packages.

use crate::Engine;

/// Server frameworks and their names. A framework stands before those that it is built on.
pub(super) const SERVERS: &[(&str, &str)] = &[
    ("@nestjs/core", "Nest"),
    ("@adonisjs/core", "AdonisJS"),
    ("@feathersjs/feathers", "Feathers"),
    ("express", "Express"),
    ("fastify", "Fastify"),
    ("hono", "Hono"),
    ("koa", "Koa"),
    ("@hapi/hapi", "hapi"),
    ("restify", "restify"),
    ("polka", "Polka"),
    ("elysia", "Elysia"),
    ("@apollo/server", "Apollo Server"),
    ("apollo-server", "Apollo Server"),
    ("socket.io", "Socket.IO"),
];

/// Frameworks that make a package of a workspace an app.
pub(super) const APPS: &[&str] = &[
    "next",
    "nuxt",
    "astro",
    "gatsby",
    "react-scripts",
    "@sveltejs/kit",
    "@angular/core",
    "@react-router/dev",
    "@remix-run/dev",
    "@tanstack/react-start",
    "@docusaurus/core",
    "@11ty/eleventy",
];

/// Without a server, these make an app a worker.
pub(super) const WORKERS: &[&str] = &[
    "discord.js",
    "telegraf",
    "grammy",
    "node-telegram-bot-api",
    "bullmq",
    "bull",
    "node-cron",
    "kafkajs",
    "amqplib",
];

/// Programs that develop or serve a static site.
pub(super) const SITE_TOOLS: &[&str] = &[
    "vite",
    "react-scripts",
    "craco",
    "react-app-rewired",
    "ng",
    "vue-cli-service",
    "webpack",
    "webpack-dev-server",
    "parcel",
    "astro",
    "gatsby",
    "eleventy",
    "@11ty/eleventy",
    "docusaurus",
    "vitepress",
    "serve",
    "http-server",
    "live-server",
    "lite-server",
    "browser-sync",
    "sirv",
    "gulp",
    "grunt",
];

/// Programs that are no use in production, and have no equivalent that can be derived.
pub(super) const DEVELOPMENT_TOOLS: &[&str] = &[
    "concurrently",
    "npm-run-all",
    "run-p",
    "turbo",
    "lerna",
    "nx",
    "wrangler",
    "vercel",
    "netlify",
    "tsc-watch",
    "nodemon",
];

/// Programs that belong in the build when a start script runs them first.
pub(super) const COMPILERS: &[&str] = &[
    "tsc",
    "tsc-alias",
    "babel",
    "swc",
    "esbuild",
    "tsup",
    "webpack",
    "rollup",
    "vite",
    "rimraf",
    "tailwindcss",
];

/// Programs that install Git hooks or check the package manager, which a build has no use for.
pub(super) const HOOK_TOOLS: &[&str] = &["husky", "lefthook", "simple-git-hooks", "only-allow", "git "];

/// Development packages that a program needs, other than the package of its own name. `/` ends a prefix.
pub(super) const TOOL_PACKAGES: &[(&str, &[&str])] = &[
    ("ts-node", &["typescript", "tsconfig-paths", "@types/", "@tsconfig/", "@swc/"]),
    ("typeorm-ts-node-commonjs", &["typeorm", "ts-node", "typescript", "@types/"]),
    ("typeorm-ts-node-esm", &["typeorm", "ts-node", "typescript", "@types/"]),
    ("knex", &["ts-node", "tsx", "typescript"]),
    ("babel-node", &["@babel/"]),
    ("sequelize", &["sequelize-cli"]),
    ("mikro-orm", &["@mikro-orm/"]),
    ("fastify", &["fastify-cli"]),
    ("dotenv", &["dotenv-cli"]),
];

/// Packages that are compiled on installation when they find no prebuilt binary.
pub(super) const NATIVE: &[&str] = &[
    "better-sqlite3",
    "sqlite3",
    "bcrypt",
    "argon2",
    "canvas",
    "node-pty",
    "re2",
    "isolated-vm",
    "node-sass",
    "pg-native",
    "node-gyp",
    "node-rdkafka",
    "zeromq",
];

/// A package, its first major version that is not affected, and the newest Node that the ones before it work with.
pub(super) const NODE_LIMITS: &[(&str, u32, u32)] = &[
    ("better-sqlite3", 12, 22),
    ("better-sqlite3", 10, 20),
    ("better-sqlite3", 8, 18),
    ("node-sass", 10, 20),
    ("node-sass", 9, 18),
    ("node-sass", 8, 16),
];

pub(super) const DRIVERS: &[(&str, Engine)] = &[
    ("pg", Engine::Postgres),
    ("postgres", Engine::Postgres),
    ("pg-promise", Engine::Postgres),
    ("slonik", Engine::Postgres),
    ("@mikro-orm/postgresql", Engine::Postgres),
    ("@prisma/orm-postgres", Engine::Postgres),
    ("mysql2", Engine::Mysql),
    ("mysql", Engine::Mysql),
    ("mariadb", Engine::Mysql),
    ("mongoose", Engine::Mongodb),
    ("mongodb", Engine::Mongodb),
    ("ioredis", Engine::Redis),
    ("redis", Engine::Redis),
    ("bullmq", Engine::Redis),
    ("bull", Engine::Redis),
];

/// Drivers that reach only their provider's databases.
pub(super) const HOSTED_DRIVERS: &[&str] =
    &["@neondatabase/serverless", "@vercel/postgres", "@planetscale/database"];

pub(super) const SQLITE_DRIVERS: &[&str] =
    &["better-sqlite3", "sqlite3", "sqlite", "@libsql/client", "libsql"];

pub(super) const UPLOADERS: &[&str] = &[
    "multer",
    "formidable",
    "busboy",
    "multiparty",
    "express-fileupload",
    "@fastify/multipart",
    "@koa/multer",
    "koa-body",
    "@nestjs/platform-express",
];

/// Scripts that apply migrations, in order of preference.
pub(super) const MIGRATION_SCRIPTS: &[&str] = &[
    "migrate:deploy",
    "db:migrate:deploy",
    "db:deploy",
    "migrate:prod",
    "db:migrate:prod",
    "migration:run",
    "migrate:latest",
    "migrate:up",
    "db:migrate",
    "migrate",
];

/// Words of commands that write new migrations, or destroy data.
pub(super) const UNSAFE_MIGRATION_WORDS: &[&str] = &[
    "dev", "reset", "fresh", "refresh", "drop", "make", "create", "down", "undo", "rollback", "seed",
    "wrangler",
];

/// Caches of tools, which a working directory has.
pub(super) const IGNORED: &[&str] = &[
    "**/.next",
    "**/.nuxt",
    "**/.svelte-kit",
    "**/.turbo",
    "**/.angular",
    ".nx",
    ".pnpm-store",
    ".yarn/cache",
    ".pnp.*",
    ".yarn/install-state.gz",
];
