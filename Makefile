# The commands of this repository; `make` lists them. CI runs `make test` and nothing else.
# What the longer ones do is written in tools/ (bootstrap, test), interop/ and tests/lab/ (build, run).
SHELL := /bin/bash
.SHELLFLAGS := -eu -o pipefail -c
.DEFAULT_GOAL := help
.DELETE_ON_ERROR:
MAKEFLAGS += --no-builtin-rules

# Tools that bootstrap had to fetch because the system has none.
export PATH := $(CURDIR)/interop/.cache/tools/bin:$(PATH)
TARGET := $(or $(CARGO_TARGET_DIR),target)
ARGS ?=
# Seconds that `make fuzz` spends on each target.
FUZZ_SECONDS ?= 20
# Without console/dist, Cargo builds the console in parallel with the crates. An existing one must not be stale.
REFRESH_CONSOLE = [[ ! -e console/dist ]] || $(MAKE) --no-print-directory console/dist/index.html
LINTS := fmt ruff mypy shell go clippy deny tidy

.PHONY: help run check test test-full dist bench lint console pictures interop lab fmt fuzz clean

help: ## list the commands
	@awk -F ':.*## ' '/^[a-z-]+:.*## / { printf "  make %-9s %s\n", $$1, $$2 }' $(MAKEFILE_LIST)

run: ## install what is missing, build, and start a server with a demo agent on this machine
	@tools/bootstrap run
	@$(REFRESH_CONSOLE)
	@cargo build --locked --profile quick --package muster
	@exec $(TARGET)/quick/muster dev $(ARGS)

check: ## lints and unit tests: run this after each change
	@tools/bootstrap lint
	@$(MAKE) --no-print-directory console/dist/index.html
	@tools/test $(LINTS) lib

test: ## everything that CI runs
	@tools/bootstrap test
	@tools/test

test-full: ## make test, plus the second Docker engine, long fault runs, cargo install and the released binary
	@MUSTER_TEST_FULL=1 $(MAKE) --no-print-directory test

dist: ## tarball, .deb, container image and checksums in target/dist (MUSTER_BIN packages an existing binary)
ifndef MUSTER_BIN
	@tools/bootstrap run
	@$(REFRESH_CONSOLE)
	@cargo build --locked --release --package muster
endif
	@tools/dist "$(or $(MUSTER_BIN),$(TARGET)/release/muster)" "$(TARGET)/dist"

lint: ## formatting, linters, licences and sources of dependencies, the repository's own rules
	@tools/bootstrap lint
	@tools/test $(LINTS)

console: ## types, unit tests and build of the console
	@tools/bootstrap run
	@tools/test console

pictures: ## every screen at three widths in two themes into var/pictures, and the guide's pictures
	@tools/bootstrap pictures
	@$(MAKE) --no-print-directory console/dist/index.html
	@cargo build --package muster
	@cd console && MUSTER_BIN=$(abspath $(TARGET))/debug/muster npm run --silent pictures -- ../var/pictures $(ARGS)

interop: ## the tests with other makers' agents and servers (ARGS="word" runs only those with the word in their name)
	@tools/bootstrap test
	@interop/build
	@cargo build --package muster --package opamp-client --bins --examples
	@MUSTER_BIN=$(abspath $(TARGET))/debug/muster interop/run $(ARGS)

lab: ## the tests on several hosts with their own Docker engines, as root (ARGS="word" as above)
	@tools/bootstrap lab
	@$(MAKE) --no-print-directory console/dist/index.html
	@interop/build go
	@$(if $(MUSTER_TEST_FULL),tests/lab/build)
	@cargo build --workspace --bin muster --example agent --test engine
	@MUSTER_BIN=$(abspath $(TARGET))/debug/muster tests/lab/run $(ARGS)

bench: ## measure what agents and hosts cost, beside a stateless server on opamp-go and beside docker run
	@tools/bootstrap bench
	@interop/build bench
	@cargo build --release --package muster
	@$(TARGET)/release/muster bench compare --yardstick interop/.cache/bin/benchserver $(ARGS)
	@[[ "$(ARGS)" == *--only* ]] || { \
	  echo && $(TARGET)/release/muster bench packages $(filter --quick,$(ARGS)); \
	  echo && $(TARGET)/release/muster bench rollout $(if $(filter --quick,$(ARGS)),--agents 1000); \
	  echo && $(TARGET)/release/muster bench cluster $(filter --quick,$(ARGS)); \
	  echo && $(TARGET)/release/muster bench list $(filter --quick,$(ARGS)); \
	  echo && interop/build go && MUSTER_BIN=$(TARGET)/release/muster python3 -B interop/tests/bench_supervisor.py $(filter --quick,$(ARGS)); \
	  echo && $(TARGET)/release/muster bench hosts $(filter --quick,$(ARGS)); \
	  echo && MUSTER_BIN=$(TARGET)/release/muster tests/lab/bench $(filter --quick,$(ARGS)); }

fmt: ## format the Rust code
	@cargo fmt --all

fuzz: ## fuzz decoders and sessions, FUZZ_SECONDS (20) each
	@tools/bootstrap fuzz
	@cd fuzz && for target in $$(cargo fuzz list); do \
	  cargo fuzz run --sanitizer none "$$target" -- -max_total_time=$(FUZZ_SECONDS); done

clean: ## remove everything that was built or fetched here
	@cargo clean
	@rm -rf console/dist console/node_modules interop/.cache

# The console's files are compiled into the binary, so they come first.
CONSOLE_SOURCES := $(shell find console -type f -not -path '*/node_modules/*' -not -path 'console/dist/*' 2>/dev/null)

console/node_modules/.package-lock.json: console/package-lock.json
	@cd console && npm ci --no-audit --no-fund --loglevel=error
	@touch $@

console/dist/index.html: console/node_modules/.package-lock.json $(CONSOLE_SOURCES)
	@cd console && npm run --silent build
	@touch $@
