# `make` lists the targets. CI runs `make test` and `make e2e`.
# The longer targets are implemented in tools/, interop/ and tests/lab/.
SHELL := /bin/bash
.SHELLFLAGS := -eu -o pipefail -c
.DEFAULT_GOAL := help
.DELETE_ON_ERROR:
MAKEFLAGS += --no-builtin-rules

# Tools that bootstrap had to fetch because the system has none.
export PATH := $(CURDIR)/interop/.cache/tools/bin:$(PATH)
# rustc's allocator is jemalloc. Huge pages save it page faults and TLB misses.
ifeq ($(shell uname -s),Linux)
export MALLOC_CONF ?= thp:always,metadata_thp:always
endif
TARGET := $(or $(CARGO_TARGET_DIR),target)
ARGS ?=
# Seconds that `make fuzz` spends on each target.
FUZZ_SECONDS ?= 20
# Seconds that `make sim` spends on new seeds.
SIM_SECONDS ?= 300
# Without console/dist, Cargo builds the console in parallel with the crates. An existing one must not be stale.
REFRESH_CONSOLE = [[ ! -e console/dist ]] || $(MAKE) --no-print-directory console/dist/index.html
LINTS := fmt ruff mypy shell go clippy deny tidy

.PHONY: help run check test e2e test-full dist bench lint console pictures interop lab fmt fuzz sim clean

help: ## List the targets
	@awk -F ':.*## ' '/^[a-z0-9-]+:.*## / { printf "  make %-9s %s\n", $$1, $$2 }' $(MAKEFILE_LIST)

run: ## Build and start a local server with a demo fleet
	@tools/bootstrap run
	@$(REFRESH_CONSOLE)
	@cargo build --locked --profile quick --package muster
	@exec $(TARGET)/quick/muster dev $(ARGS)

check: ## Run the linters, and the tests of the product that has uncommitted changes
	@tools/bootstrap lint
	@$(MAKE) --no-print-directory console/dist/index.html
	@tools/test $(LINTS) changed

# CI builds once, so incremental state and codegen units beyond its cores would only slow it down.
ifdef CI
export CARGO_INCREMENTAL ?= 0
export CARGO_PROFILE_DEV_CODEGEN_UNITS ?= $(shell echo $$((($$(nproc) + 1) / 2)))
endif
test: ## Run the Rust and console tests that need no root, Docker or PostgreSQL
	@tools/bootstrap test
	@tools/test console build start_docs unit await_docs

e2e: ## Run the linters, and the tests with PostgreSQL, third-party agents, Docker and a browser; needs root
	@tools/bootstrap e2e
	@$(MAKE) --no-print-directory console/dist/index.html
	@tools/test peers build start_timers fmt ruff mypy shell deny portable tidy start_lints external interop await_timers lab browser await_lints

test-full: ## Run the long tests too; ARGS=PART runs one part, and ARGS=--list names them
	@tools/test-full $(ARGS)

sim: ## Simulate the whole product on new seeds for SIM_SECONDS; ARGS="play SEED" or "shrink SEED" examines one
	@tools/bootstrap run
	@$(REFRESH_CONSOLE)
	@cargo build --locked --profile simulation --package simulator
	@$(TARGET)/simulation/simulator $(or $(ARGS),search --seconds $(SIM_SECONDS))

dist: ## Build the packages for amd64 and arm64, install.sh and checksums in target/dist (options: docs/guide/install.md)
	@tools/bootstrap dist
ifndef MUSTER_BIN
	@tools/bootstrap run
	@$(REFRESH_CONSOLE)
	@cargo build --locked --release --package muster
endif
	@cross="$(MUSTER_CROSS_BIN)"; \
	  [[ -n "$(MUSTER_BIN)$$cross" ]] || { tools/bootstrap cross; cross=$$(tools/build-cross); }; \
	  [[ $$cross != none ]] || cross=; \
	  tools/dist "$(or $(MUSTER_BIN),$(TARGET)/release/muster)" $${cross:+"$$cross"} "$(TARGET)/dist"

lint: ## Run the format checks, linters, dependency licence and source checks, and cargo xtask tidy
	@tools/bootstrap lint
	@tools/test $(LINTS)

console: ## Lint, type-check, test and build the console
	@tools/bootstrap run
	@tools/test console_lints console

pictures: ## Screenshot every page (three widths, two themes) into var/pictures, and update those in the guide
	@tools/bootstrap pictures
	@$(MAKE) --no-print-directory console/dist/index.html
	@tools/test binaries
	@cd console && MUSTER_BIN=$(abspath $(TARGET))/debug/muster npm run --silent pictures -- ../var/pictures $(ARGS)

interop: ## Test against third-party agents and servers (ARGS=word selects tests by name)
	@tools/bootstrap e2e
	@interop/build
	@$(MAKE) --no-print-directory console/dist/index.html
	@tools/test binaries
	@MUSTER_BIN=$(abspath $(TARGET))/debug/muster interop/run $(ARGS)

lab: ## Test on several hosts with their own Docker engines; needs root (ARGS=word selects tests by name)
	@tools/bootstrap lab
	@$(MAKE) --no-print-directory console/dist/index.html
	@interop/build go
	@$(if $(MUSTER_TEST_FULL),tests/lab/build)
	@tools/test binaries
	@MUSTER_BIN=$(abspath $(TARGET))/debug/muster tests/lab/run $(ARGS)

bench: ## Run the benchmarks against opamp-go, nginx, docker run and other baselines
	@tools/bootstrap bench
	@interop/build bench
	@$(MAKE) --no-print-directory console/dist/index.html
	@cargo build --release --package muster
	@$(TARGET)/release/muster bench compare --tls --yardstick interop/.cache/bin/benchserver $(ARGS)
	@[[ "$(ARGS)" == *--only* ]] || { \
	  echo && $(TARGET)/release/muster bench packages $(filter --quick,$(ARGS)); \
	  echo && $(TARGET)/release/muster bench rollout $(if $(filter --quick,$(ARGS)),--agents 1000); \
	  echo && $(TARGET)/release/muster bench rollout $(if $(filter --quick,$(ARGS)),--agents 1000) --churn $(or $(CHURN),1); \
	  echo && $(TARGET)/release/muster bench layers $(if $(filter --quick,$(ARGS)),--agents 1000); \
	  echo && $(TARGET)/release/muster bench cluster $(filter --quick,$(ARGS)); \
	  echo && $(TARGET)/release/muster bench list $(filter --quick,$(ARGS)); \
	  echo && interop/build go && MUSTER_BIN=$(TARGET)/release/muster python3 -B interop/tests/bench_supervisor.py $(filter --quick,$(ARGS)); \
	  echo && MUSTER_BIN=$(TARGET)/release/muster python3 -B interop/tests/bench_preview.py $(filter --quick,$(ARGS)); \
	  echo && MUSTER_BIN=$(TARGET)/release/muster python3 -B interop/tests/bench_comparison.py; \
	  echo && MUSTER_BIN=$(TARGET)/release/muster python3 -B interop/tests/bench_idle_server.py $(filter --quick,$(ARGS)); \
	  echo && MUSTER_BIN=$(abspath $(TARGET))/release/muster python3 -B interop/tests/bench_waits.py $(filter --quick,$(ARGS)); \
	  echo && $(TARGET)/release/muster bench hosts $(filter --quick,$(ARGS)); \
	  echo && $(TARGET)/release/muster bench charts $(filter --quick,$(ARGS)); \
	  echo && $(TARGET)/release/muster bench usage $(filter --quick,$(ARGS)); \
	  echo && MUSTER_BIN=$(TARGET)/release/muster python3 -B interop/tests/bench_usage.py; \
	  echo && $(TARGET)/release/muster bench hosts --mesh --hosts 300 --projects 20 $(filter --quick,$(ARGS)); \
	  echo && $(TARGET)/release/muster bench growth $(filter --quick,$(ARGS)); \
	  echo && MUSTER_BIN=$(TARGET)/release/muster tests/lab/bench $(filter --quick,$(ARGS)); }

fmt: ## Format the Rust code
	@cargo fmt --all

fuzz: ## Run each fuzz target for FUZZ_SECONDS (default 20)
	@tools/bootstrap fuzz
	@cd fuzz && for target in $$(cargo fuzz list); do \
	  cargo fuzz run --sanitizer none "$$target" -- -max_total_time=$(FUZZ_SECONDS); done

clean: ## Remove build output and downloaded tools
	@cargo clean
	@rm -rf console/dist console/node_modules interop/.cache

# The console's files are compiled into the binary, so they come first.
CONSOLE_SOURCES := $(shell find console -type f -not -path '*/node_modules/*' -not -path 'console/dist/*' 2>/dev/null)
# The console includes the manual. The directories change when a page is removed.
CONSOLE_SOURCES += docs/README.md $(shell find docs/guide docs/reference -type d -o -name '*.md')

console/node_modules/.package-lock.json: console/package-lock.json
	@cd console && npm ci --no-audit --no-fund --loglevel=error
	@touch $@

console/dist/index.html: console/node_modules/.package-lock.json $(CONSOLE_SOURCES)
	@cd console && npm run --silent build
	@touch $@
