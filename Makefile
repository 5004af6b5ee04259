# What each target does: `make help`. Longer chores are in tools/xtask/ (`cargo xtask --help`).

SHELL := /bin/bash
.DEFAULT_GOAL := help
# Cargo uses all cores by itself, and steps that install packages or start clusters must not overlap.
.NOTPARALLEL:

# What is costly to make and belongs to no one clone lies here.
CACHE := $(or $(XDG_CACHE_HOME),$(HOME)/.cache)/trireme

# Where cargo builds: the caller's choice, else the cache's target folder if there is one (`mkdir -p ~/.cache/trireme/target` makes
# all clones share it), else ./target.
ifeq ($(CARGO_TARGET_DIR),)
  CARGO_TARGET_DIR := $(if $(wildcard $(CACHE)/target/.),$(CACHE)/target,$(CURDIR)/target)
endif
export CARGO_TARGET_DIR

# Tests find the binary by this.
export TRIREME_BIN := $(CURDIR)/bin/trireme
# Some tests compare with small Go programs.
export PATH := $(CACHE)/go/bin:$(PATH)
# The distribution's kubectl, for tests with an old one beside the machine's own; unset where there is none.
KUBECTL_OLD := $(CACHE)/kubectl-old/usr/bin/kubectl

# RocksDB is compiled once for a machine; every cargo command below links that archive. A caller may bring an archive of their own.
ifeq ($(ROCKSDB_LIB_DIR),)
  WITH_ROCKSDB = set -e; ROCKSDB_LIB_DIR="$$(cargo xtask rocksdb)"; export ROCKSDB_LIB_DIR ROCKSDB_STATIC=1;
endif

# Tests of real containers need root.
ifneq ($(shell id -u),0)
  AS_ROOT := --config 'target."cfg(unix)".runner = ["sudo", "-E", "env", "PATH=$(PATH)"]'
endif

IN_GUEST := --config 'target."cfg(unix)".runner = ["$(CARGO_TARGET_DIR)/debug/xtask", "guest"]'

.PHONY: help
help: ## Show this
	@echo "Targets:"; sed -nE 's/^([a-z-]+):.*## (.*)/  make \1\t\2/p' $(MAKEFILE_LIST) | expand -t 16

.PHONY: up
up: START := $(shell date +%s)
up: announce-up ## Install what is missing, build a development binary, start a three-zone cluster on this machine
	@echo "[1/4] Installing missing packages"
	@$(MAKE) --no-print-directory packages-up
	@echo "[2/4] Compiling RocksDB, once for this machine"
	@$(MAKE) --no-print-directory rocksdb
	@echo "[3/4] Compiling Trireme and its dependencies"
	@$(MAKE) --no-print-directory build
	@echo "[4/4] Starting the cluster"
	bin/trireme up --detach
	@seconds=$$(( $$(date +%s) - $(START) )); echo "make up took $$(( seconds / 60 )) min $$(( seconds % 60 )) s."
	@echo "  bin/trireme status        every master and node"
	@echo "  make down                 stop the cluster; its data stays"

.PHONY: announce-up
announce-up:
	@echo "This builds a development binary, which is slower than a release. For real use, build one with \`make dist\`."
	@[ -x bin/trireme ] || echo "On two cores, the first build takes 15 to 30 minutes."

.PHONY: down
down: ## Stop the cluster that `make up` started
	bin/trireme down

# With the whole workspace's features, as tests are built, so that they share what is compiled.
.PHONY: build
build: packages-build ## Build bin/trireme for development
	$(WITH_ROCKSDB) cargo build --locked --workspace --bin trireme
	@$(call install_binary,debug)

# Without `jepsen` and `tests`, which links it: they would bring the fail points along. The simulator would bring tokio's paused clock.
BUILD_DIST := build --locked --workspace --exclude trireme-jepsen --exclude trireme-tests --exclude trireme-simulator --bin trireme --profile dist

.PHONY: dist
dist: packages-build ## Build bin/trireme for release: slower to build, faster to run
	$(WITH_ROCKSDB) cargo $(BUILD_DIST)
	@$(call install_binary,dist)

.PHONY: dist-pgo
dist-pgo: packages-build ## Like dist, optimized with a profile of the benchmarks: the fastest binary, and twice the time to build
	$(WITH_ROCKSDB) cargo xtask pgo $(CARGO_TARGET_DIR)/pgo -- $(BUILD_DIST)
	@$(call install_binary,pgo)

PROCESSORS := x86_64 aarch64

.PHONY: packages
packages: packages-build ## Build a .deb, an .rpm and a tarball for x86-64 and arm64 into bin/packages; needs micromamba
	set -e; for processor in $(PROCESSORS); do \
	  cargo xtask portable $$processor $(BUILD_DIST); \
	  cargo xtask pack $$processor $(CARGO_TARGET_DIR)/$$processor-unknown-linux-gnu/dist/trireme bin/packages; \
	done

# Unless it is the same, so that a running cluster keeps its binary.
install_binary = cmp --silent $(CARGO_TARGET_DIR)/$(1)/trireme bin/trireme || install -D --mode=755 $(CARGO_TARGET_DIR)/$(1)/trireme bin/trireme

.PHONY: console
console: ## Build the console's page into console/bundle, which is committed; needs Node.js or micromamba
	cargo xtask console build

.PHONY: docs
docs: ## Build the manual as a searchable site into bin/docs; needs mdBook or micromamba
	cargo xtask docs

.PHONY: rocksdb
rocksdb: packages-build
	@$(WITH_ROCKSDB) echo "RocksDB is in $$ROCKSDB_LIB_DIR"

# With this wrapper, as in CI, clippy lints during the build that `make test` needs anyway. Otherwise it runs alone, which is faster.
ifeq ($(notdir $(RUSTC_WORKSPACE_WRAPPER)),clippy-wrapper.sh)
  LINT := cargo build --locked --workspace --all-targets --timings
else
  LINT := cargo clippy --locked --workspace --all-targets -- --deny warnings
endif

.PHONY: check
check: packages-check ## Check formatting, lints, licences, links and who imports whom; changes nothing; needs micromamba, or cargo-deny, Ruff and Go
	cargo fmt --all --check
	cargo xtask console check
	cargo xtask deny
	cargo xtask ruff
	cargo xtask go
	$(WITH_ROCKSDB) $(LINT)
	cargo test --locked --quiet --package xtask

.PHONY: check-docs
check-docs: packages-check ## Check the links and the markup of doc comments
	$(WITH_ROCKSDB) RUSTDOC=tools/rustdoc-wrapper.sh RUSTDOCFLAGS="--deny warnings --allow rustdoc::private_intra_doc_links" \
	  cargo doc --locked --workspace --no-deps --document-private-items

.PHONY: slowest
slowest: ## Show the slowest crates of the last `cargo build --timings`, and the slowest tests of the last `make test`
	@cargo xtask slowest

.PHONY: fix
fix: packages-check ## Format, and apply what clippy suggests
	$(WITH_ROCKSDB) cargo clippy --locked --workspace --all-targets --fix --allow-dirty --allow-staged
	cargo fmt --all

# Everything is built before any test runs, the binary too, in the one profile. The ignored tests are those that need root.
.PHONY: test
test: packages-test ## Install what tests need and run them, except the long ones
	cargo xtask images patroni
	cargo xtask console test
	$(WITH_ROCKSDB) cargo build --locked --workspace --all-targets
	@$(call install_binary,debug)
	@$(if $(AS_ROOT),sudo -v)
	$(WITH_ROCKSDB) if [ -x $(KUBECTL_OLD) ]; then export TRIREME_KUBECTL_OLD=$(KUBECTL_OLD); fi; \
	if command -v cargo-nextest >/dev/null; then cargo nextest run $(AS_ROOT) --locked --workspace --run-ignored all; \
	else cargo test $(AS_ROOT) --locked --workspace -- --include-ignored --test-threads=1 --skip applications:: --skip long::; fi

.PHONY: jepsen
jepsen: packages-test build ## Build bin/trireme-jepsen, which breaks clusters on purpose
	$(WITH_ROCKSDB) cargo build --locked --workspace --bin trireme-jepsen
	install --mode=755 $(CARGO_TARGET_DIR)/debug/trireme-jepsen bin/trireme-jepsen

.PHONY: test-apps
test-apps: packages-test-apps build ## Run Spark, Prometheus, RabbitMQ, a web shop, programs around the gateway, pulled images and real firewalls; downloads about 700 MB once
	cargo xtask images
	cargo xtask traefik
	cargo xtask oauth2-proxy
	@$(if $(AS_ROOT),sudo -v)
	$(WITH_ROCKSDB) cargo test $(AS_ROOT) --locked --workspace --test e2e --test machines -- --test-threads=1 applications:: traffic::long::

.PHONY: test-kubelet
test-kubelet: packages-test build ## Compare nodes with a real kubelet: both runtimes, and cgroup v2 in a guest; needs micromamba
	cargo xtask kubelet
	cargo xtask guest
	@$(if $(AS_ROOT),sudo -v)
	$(WITH_ROCKSDB) cargo test $(AS_ROOT) --locked --workspace --test kubelet -- --ignored --nocapture --test-threads=1 long::
	$(WITH_ROCKSDB) cargo test $(IN_GUEST) --locked --workspace --test kubelet -- --ignored --nocapture long::embedded

.PHONY: test-upgrade
test-upgrade: packages-test build ## Upgrade running clusters of the releases; builds those once, in about 15 minutes
	$(WITH_ROCKSDB) cargo xtask released
	@$(if $(AS_ROOT),sudo -v)
	$(WITH_ROCKSDB) cargo test $(AS_ROOT) --locked --workspace --test e2e -- --ignored --test-threads=1 released::long::

.PHONY: test-zones
test-zones: packages-test build ## Cut zones off and run drills, with real containers; test self-fencing, and its watchdog in a guest
	@$(if $(AS_ROOT),sudo -v)
	$(WITH_ROCKSDB) cargo test $(AS_ROOT) --locked --workspace --test e2e -- --test-threads=1 zone_failover::long:: drivers::long::
	cargo xtask guest bash tests/fencing/watchdog.sh

.PHONY: test-machines
test-machines: packages-test build ## Configure, upgrade, restore and replace machines of `init` and `join`, on many kinds of networks
	cargo xtask moto
	$(WITH_ROCKSDB) cargo xtask released
	@$(if $(AS_ROOT),sudo -v)
	$(WITH_ROCKSDB) cargo test $(AS_ROOT) --locked --workspace --test machines -- --ignored --test-threads=1 real:: --skip migration::

.PHONY: test-migration
test-migration: packages-test build ## Move running clusters of kubeadm to Trireme and back; needs micromamba
	cargo xtask kubernetes
	cargo xtask kubelet
	cargo xtask images python
	@$(if $(AS_ROOT),sudo -v)
	$(WITH_ROCKSDB) cargo test $(AS_ROOT) --locked --workspace --test machines -- --ignored --nocapture --test-threads=1 migration::

.PHONY: test-storage
test-storage: packages-test build ## Use NFS and iSCSI volumes of real servers, in a guest
	cargo xtask demo-image
	cargo xtask guest bash tests/storage/servers.sh

.PHONY: test-console
test-console: packages-test build ## Compare the console's bundle with a new build, run its long tests in Chromium, and take screenshots
	cargo xtask console compare
	@$(if $(AS_ROOT),sudo -v)
	$(WITH_ROCKSDB) cargo test $(AS_ROOT) --locked --workspace --test e2e -- --ignored console::long::

.PHONY: test-clouds
test-clouds: packages-test build ## Use plugins that misbehave, a real fence agent, and kube-apiserver as a member of a federation; needs micromamba
	cargo xtask fence-agents
	cargo xtask kubernetes
	@$(if $(AS_ROOT),sudo -v)
	$(WITH_ROCKSDB) cargo test $(AS_ROOT) --locked --workspace --test e2e -- --ignored --nocapture --test-threads=1 providers::long:: federation::long::

.PHONY: test-docs
test-docs: packages-test build docs ## Build the manual, and run its examples against local clusters
	cargo xtask demo-image
	$(if $(AS_ROOT),sudo -E env "PATH=$$PATH") tests/isolated-network.sh tests/run-examples.sh

.PHONY: test-benchmarks
test-benchmarks: packages-test build ## Run every load of `trireme bench api` and `cost`, and every phase of `trireme bench scale`, at a tiny size
	@$(if $(AS_ROOT),sudo -v)
	$(WITH_ROCKSDB) cargo test $(AS_ROOT) --locked --workspace --test e2e -- --test-threads=1 bench_api::long:: bench_scale::long::

.PHONY: test-packages
test-packages: packages-test-packages packages ## Install the packages: in a guest with systemd, for a local cluster, and arm64 under qemu
	set -e; for processor in $(PROCESSORS); do bash tests/packages/no-rebuild.sh $$processor $(BUILD_DIST); done
	cargo xtask demo-image
	cargo xtask guest bash tests/packages/systemd.sh
	$(if $(AS_ROOT),sudo) unshare --mount --net bash tests/packages/local-cluster.sh
	$(if $(AS_ROOT),sudo) unshare --net bash tests/packages/arm64.sh
	cargo xtask portable aarch64 test --locked --profile dist --package trireme-storage --tests

.PHONY: test-faults
test-faults: jepsen ## Break clusters for 35 minutes, and check that they keep their promises
	@$(if $(AS_ROOT),sudo -v)
	$(if $(AS_ROOT),sudo) bin/trireme-jepsen run --profile standard
	$(if $(AS_ROOT),sudo) bin/trireme-jepsen run --profile standard --time 5m --tie-breaker

.PHONY: test-simulation
test-simulation: packages-test jepsen ## Find the planted bugs in the simulator, compare outages with Kubernetes, and break simulated clusters with 250 new seeds
	$(WITH_ROCKSDB) cargo test --locked --workspace --test jepsen -- simulate::long:: outages::long::
	bin/trireme-jepsen simulate --seeds 200 --output bin/simulation
	bin/trireme-jepsen simulate --seeds 50 --tie-breaker --output bin/simulation

PARTS := check-docs test-apps test-kubelet test-upgrade test-zones test-machines test-migration test-storage test-console \
  test-clouds test-docs test-benchmarks test-faults test-simulation test-packages

.PHONY: test-long
test-long: ## Run check-docs and the test- targets above, or those in PARTS, also after a failure; takes hours
	@MAKE="$(MAKE)" tests/run-parts.sh bin/test-long $(PARTS)

.PHONY: bench-program
bench-program: packages-build
	$(WITH_ROCKSDB) cargo build --locked --workspace --bin trireme-bench
	install -D --mode=755 $(CARGO_TARGET_DIR)/debug/trireme-bench bin/trireme-bench

.PHONY: bench
bench: build packages-bench ## Measure start-up, memory and failover of a local cluster
	@$(if $(AS_ROOT),sudo -v)
	$(if $(AS_ROOT),sudo) bin/trireme bench cluster

.PHONY: bench-store
bench-store: dist packages-bench-store ## Measure the store side by side with etcd, both with three members, with the release binary
	bin/trireme bench compare-etcd

.PHONY: bench-api
bench-api: dist ## Measure the Kubernetes API of three masters, with the release binary; ARGS go to `trireme bench api`
	bin/trireme bench api --local $(ARGS)

.PHONY: bench-scale
bench-scale: dist ## Fill and break a cluster of 1,000 hollow nodes, with the release binary; ARGS go to `trireme bench scale`
	bin/trireme bench scale --report bin/scale $(ARGS)

.PHONY: bench-soak
bench-soak: dist ## Check in 90 minutes of churn that the masters' memory and disks level off; ARGS go to `trireme bench soak`
	bin/trireme bench soak --report bin/soak $(ARGS)

.PHONY: bench-cost
bench-cost: build packages-bench ## Count the masters' system calls, messages and allocations for each operation; ARGS go to `trireme bench cost`
	@$(if $(AS_ROOT),sudo -v)
	$(if $(AS_ROOT),sudo) bin/trireme bench cost $(ARGS)

.PHONY: bench-growth
bench-growth: build ## Measure what ten times as many CRDs, namespaces and endpoints cost the masters
	bin/trireme bench growth

.PHONY: bench-pods
bench-pods: dist packages-bench ## Measure how soon pods run and are gone, and what idle ones cost, with the release binary
	@$(if $(AS_ROOT),sudo -v)
	$(if $(AS_ROOT),sudo) bin/trireme bench pods

.PHONY: bench-volumes
bench-volumes: dist packages-test ## Measure how soon pods with new volumes of the example CSI driver run, with the release binary
	@$(if $(AS_ROOT),sudo -v)
	$(if $(AS_ROOT),sudo) bin/trireme bench volumes --python $(CACHE)/python/bin/python

.PHONY: bench-pull
bench-pull: dist packages-test ## Measure the pull of an image of 500 MB side by side with containerd, with the release binary
	@$(if $(AS_ROOT),sudo -v)
	$(if $(AS_ROOT),sudo) bin/trireme bench pull

.PHONY: bench-services
bench-services: build packages-bench ## Measure how soon a ready pod is reachable, and what a Service costs
	@$(if $(AS_ROOT),sudo -v)
	$(if $(AS_ROOT),sudo) bin/trireme bench services

.PHONY: bench-policies
bench-policies: dist packages-bench ## Measure how soon a network policy is in force, and what a connection costs, with the release binary
	@$(if $(AS_ROOT),sudo -v)
	$(if $(AS_ROOT),sudo) bin/trireme bench policies

.PHONY: bench-gateway
bench-gateway: dist packages-bench-gateway ## Measure the gateway side by side with nginx and Traefik, with the release binary; needs micromamba
	cargo xtask traefik
	bin/trireme bench gateway --traefik $(CACHE)/traefik/bin/traefik

.PHONY: bench-zones
bench-zones: build packages-bench ## Measure what clients see when a zone or a machine is lost; ARGS go to `trireme bench zones`
	@$(if $(AS_ROOT),sudo -v)
	$(if $(AS_ROOT),sudo) bin/trireme bench zones $(ARGS)

.PHONY: bench-dns
bench-dns: dist packages-bench ## Measure the DNS server side by side with dnsmasq, with the release binary
	bin/trireme bench dns

.PHONY: packages-build packages-up packages-bench packages-check packages-test packages-bench-store packages-bench-gateway \
  packages-test-apps packages-test-packages
packages-build packages-up packages-bench packages-check packages-test packages-bench-store packages-bench-gateway \
  packages-test-apps packages-test-packages: packages-%:
	@tools/check-build-environment.sh
	@cargo xtask packages $*
