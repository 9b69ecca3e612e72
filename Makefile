# Stela. `make help` lists the targets. `make demo` and `make test` need only Go and make.
#
# Go tools come through `go tool` from the modules internal/tools and packaging, so that go.mod lists
# only what the product needs.

SHELL := bash
.SHELLFLAGS := -eu -o pipefail -c
.DEFAULT_GOAL := help

# Everything is compiled as it is shipped, so only the packages that the tag synctests affects are
# compiled twice. With -trimpath, clones in different directories also share the build cache.
# Only debuggers need DWARF, which takes long to write. One tag removes gRPC's trace pages, whose
# templates make the linker keep every method. The other removes gonum's image formats, because the
# benchmark draws only SVG.
BUILDFLAGS         := -trimpath -gcflags=all=-dwarf=false -ldflags=-w -tags=grpcnotrace,minimal
export CGO_ENABLED := 0
export GOFLAGS     += $(BUILDFLAGS)
export GO          ?= go
# The compiler and the linker need a seventh less time if they collect their garbage less often.
export GOFLAGS     += '-toolexec=env GOGC=400'

PLATFORMS := linux/amd64 linux/arm64 darwin/arm64
MODULES   := . examples tests/clients bench/peers
SCRIPTS   := $(wildcard .ci/*) tests/clients/install tests/devnode/with-podman tests/openapi/check packaging/dist packaging/check $(wildcard packaging/deb/p*)
WEB       := tests/browser
LINT      := $(GO) tool -modfile='$(CURDIR)/internal/tools/go.mod' golangci-lint
CLIENTS   := $${STELA_CLIENTS:-$$HOME/.cache/stela-clients}
CONFIG    := --config '$(CURDIR)/.golangci.yml'

# GOTEST NAME ARGUMENTS runs `go test` and keeps each test's result in test-results/. The tests
# that start processes share the programs in bin/.
GOTEST := STELA_TEST_PROGRAMS='$(CURDIR)/bin' '$(CURDIR)/.ci/gotest'
# With the tag synctests, virtual time advances while a goroutine waits for a mutex of franz-go. The
# static checks use it too, so that they share the compiled tests.
TAGS   := -tags grpcnotrace,minimal,synctests
SIM    := $(GO) test $(TAGS) -count=1 -timeout 0 -v
QUIET  := grep --line-buffered -v '^=== '

# The seed of the property tests in the gate, and of the comparison with Kafka. `make soak` draws new seeds.
SEED ?= 1

# `make test` runs these packages, and these tests of cmd/stela on real processes. Each package costs
# a few seconds of compiling and linking. Those that wait longest are first.
CORE_PACKAGES := ./server/internal/api/kafka ./replication/... ./server/internal/partitions/broker ./log/... ./client \
	$(addprefix ./server/internal/,cluster/meta partitions/producers coordination/group coordination/transaction events/streams events/eventstore queues/delivery)
PROCESS_TESTS := TestDemo TestKillLeader TestKillAll TestStreamCommit TestQueueLife TestReadCommitted TestBackupAndRestoreCommands

# With ALL=1, as in `make ci`, it runs every package, except for three that have targets of their own.
PACKAGES = $(shell $(GO) list ./... | grep -vE '/tests/(charttest|crossing|endurance)$$')

# These tests run in `make chart`, `make long`, `make crossings` and `make endurance`, which have what they need.
APART := ^Test(Chart|ChartExample|ChartValues|Crossings|ErasureByBytes|Endurance)$$

# The files of browser tests to run, without .test.js.
PAGES ?= *

# How long each fuzz target runs, and how many run at once.
FUZZTIME ?= 10s
FUZZJOBS ?= 2

# The simulation runs SEEDS ("7", "1-100"), or else new seeds for SIMTIME. FAULTS restricts the
# types of faults, by their names in tests/simtest/faults.go.
SIMTIME ?= 2m
SEEDS   ?=
FAULTS  ?=

##@ Every day

.PHONY: help
help: ## list the targets
	@awk -F ':.*## ' '/^##@/ {printf "\n%s\n", substr($$0, 5)} /^[a-z-]+:.*## / {printf "  make %-13s %s\n", $$1, $$2}' $(MAKEFILE_LIST)

.PHONY: build
build: ## build bin/stela and bin/shop
	@.ci/build stela shop

# Go compiles every package again if one of these settings differs.
.PHONY: env
env: ## print the settings with which go commands reuse what make has compiled: eval "$(make env)"
	@echo "export CGO_ENABLED=$(CGO_ENABLED) GOFLAGS='$(BUILDFLAGS)'"

.PHONY: demo
demo: ## build, then run three nodes and the order services, kill a leader and rebuild a database
	@.ci/build stela
	bin/stela demo $(DEMOFLAGS)

# The gate: fixed seeds, saved fuzz inputs, and no assertions on wall-clock time.

.PHONY: test
test: build ## run the core packages' tests and a few on real processes; ALL=1 runs those of every package
ifdef ALL
	@$(MAKE) --no-print-directory --jobs=2 test-product test-peers test-examples
	@{ compgen -G '/usr/lib/postgresql/*/bin/initdb' || command -v initdb; } >/dev/null || \
		echo 'SKIPPED: the tests of read models in PostgreSQL need its server: apt-get install postgresql'
else
	@$(MAKE) --no-print-directory --jobs=2 test-core test-processes
	@echo 'make test ALL=1 adds all other packages and commands, the services, the simulation, the examples and the house rules'
endif

# With -short, rapid runs a fifth of its checks, so 500 gives its usual 100. The tests' heaps are
# small, so by default the garbage collector would take a quarter of their time.
SHORT_ENV := GOGC=300 RAPID_SEED=$(SEED) RAPID_CHECKS=500

# These two do without .ci/gotest, whose formatter would have to be downloaded and compiled first.
.PHONY: test-core test-processes
test-core:
	@echo 'testing $(CORE_PACKAGES)'
	@$(SHORT_ENV) $(GO) test $(TAGS) -short -count=1 -vet=off -p 3 $(CORE_PACKAGES)

# Real processes need no virtual time. Without its tag, the test reuses all that `make build` has compiled.
test-processes:
	@echo 'testing ./cmd/stela on real processes: $(PROCESS_TESTS)'
	@$(SHORT_ENV) STELA_TEST_PROGRAMS='$(CURDIR)/bin' $(GO) test -short -count=1 -vet=off \
		-run "^($$(tr ' ' '|' <<<'$(PROCESS_TESTS)'))$$" ./cmd/stela

# Many tests mostly wait for processes, so more packages run at once than a small machine has cores.
# Those that wait longest start first, or they would run alone at the end.
.PHONY: test-product test-peers test-examples
test-product:
	@$(SHORT_ENV) $(GOTEST) test $(TAGS) -short -p 4 -timeout 20m \
		./cmd/stela ./services/framework ./tests/shop ./server/internal/api/kafka ./tests/compat ./tests/simtest $(PACKAGES)

test-peers:
	@cd bench/peers && $(GOTEST) peers $(TAGS) -short -timeout 10m ./...

test-examples:
	@cd examples && $(GOTEST) examples -short -timeout 10m ./...

.PHONY: fmt
fmt: ## format the code and modernize it as the linter asks
	$(LINT) run --allow-serial-runners --fix --issues-exit-code 0 --enable-only modernize,misspell ./...
	for module in $(MODULES); do (cd $$module && $(LINT) fmt $(CONFIG) ./...); done

.PHONY: check
check: ## the static checks: modules, vet, linters and house rules
	@MAKE='$(MAKE)' .ci/steps module vet lint tidy

.PHONY: tools
tools: ## install what `make ci` needs, on Debian or Ubuntu (asks for sudo if a package is missing)
	.ci/install

.PHONY: ci
ci: ## what must pass before a change lands; stops at the first failure
	@MAKE='$(MAKE)' ALL=1 PAGES='restricted shop' .ci/steps static test system

##@ Parts of `make ci`

# With warm caches, each of these keeps only one processor busy.
.PHONY: static
static:
	@$(MAKE) --no-print-directory --jobs=2 --output-sync=target module vet lint lint-web build cross

.PHONY: system
system:
	@$(MAKE) --no-print-directory --jobs=2 --output-sync=target long smoke polyglot browser

.PHONY: module
module: ## check that go.mod and go.sum list exactly what is used
	for module in $(MODULES) internal/tools packaging; do $(GO) -C $$module mod tidy -diff; done
	$(GO) mod verify

.PHONY: vet
vet: ## run go vet
	for module in $(MODULES); do $(GO) -C $$module vet $(TAGS) ./...; done

.PHONY: lint
lint: ## run golangci-lint and shellcheck
	for module in $(MODULES); do (cd $$module && $(LINT) run $(CONFIG) --build-tags $(lastword $(TAGS)) --allow-serial-runners ./...); done
	shellcheck $(SCRIPTS)

$(WEB)/node_modules: $(WEB)/package-lock.json
	npm --prefix $(WEB) ci --ignore-scripts --no-audit --no-fund && touch $@

.PHONY: lint-web
lint-web: $(WEB)/node_modules ## run ESLint and TypeScript's checker on the pages and their tests (needs Node.js)
	$(WEB)/node_modules/.bin/eslint --config $(WEB)/eslint.config.js $(WEB) internal/webui server/internal/api/console services/shop/gateway tests/serializers/javascript
	$(WEB)/node_modules/.bin/tsc --project $(WEB)

.PHONY: tidy
tidy: ## check the house rules: layers, wording and docs
	$(GO) test -count=1 ./tests/tidy
	$(GO) test $(TAGS) -count=1 -run TestPages ./cmd/stela ./server/internal/cluster/meta

# Go does not cache linking, so this compiles all packages and links only the programs that are shipped.
# It keeps them, because Go does skip a program that is up to date. A version stamp would outdate every
# main package with each commit.
.PHONY: cross
cross: ## compile for every platform
	for platform in $(PLATFORMS); do \
		export GOOS=$${platform%/*} GOARCH=$${platform#*/}; \
		$(GO) list -buildvcs=false -export ./... >/dev/null; \
		$(GO) build -buildvcs=false -ldflags '-s -w' -o "$${XDG_CACHE_HOME:-$$HOME/.cache}/stela-cross/$$platform/" ./cmd/stela ./cmd/shop; \
	done

# Each crossing starts a cluster with all its clients. The gate keeps those of a loss, retention, an erasure and an upgrade.
SOAK_CROSSINGS := ^TestCrossings$$/^(restore|nodes|tiering|gathering|compaction|trim|conversion|recreation|promotion|partitions)$$

.PHONY: long
long: build ## upgrades (need git), full disks, the alerts, a disaster, lost regions, crossed features and the start pages
	@$(GOTEST) long $(TAGS) -p 3 -timeout 20m -skip '$(SOAK_CROSSINGS)' \
		-run '^Test(RollingUpgrade|NewClusterOfTwoReleases|ServiceUpgrade|OldRegistryDuringAnUpgrade|ShopUpgrade|ShopOnTieredTopics|FullDisks|DiskWithoutASize|Prometheus|Disaster|LossOfARegion|RegionsPage|ConfirmRestore|Forget.*|StartPages|FirstExamples|Crossings|ErasureByBytes|ErasureSearch)$$' \
		./tests/compat ./cmd/stela ./cmd/shop ./tests/crossing ./cmd/internal/monitoring

.PHONY: smoke
smoke: build ## run franz-go, sarama and kafka-go against three processes
	@cd tests/clients && $(GOTEST) smoke -short -timeout 10m .

PYTHON ?= python3
# These import packages that only `make soak` installs or generates.
PYTHON_TESTS := $(wildcard tests/serializers/*.py) tests/openapi/generated.py tests/clients/librdkafka/consume.py tests/clients/librdkafka/share_remote.py \
	tests/clients/kafka-python/pinned.py $(wildcard tests/clients/*/rack.py)

client/typescript/node_modules: client/typescript/package-lock.json
	npm --prefix $(@D) ci --ignore-scripts --no-audit --no-fund && touch $@

client/python/.venv/installed: client/python/test/requirements.txt
	$(PYTHON) -m venv $(@D) && $(@D)/bin/pip install --quiet --no-compile --requirement $< && touch $@

# Checkstyle also reads the two programs at the end. Starting afresh leaves no jars of other versions behind.
client/java/target/checked: $(wildcard client/java/*.xml client/java/src/main/java/*/*/*/*/*.java client/java/src/test/java/*.java) \
		tests/clients/java/Inherit.java tests/openapi/Generated.java
	rm -rf $(@D)
	MAVEN_OPTS="-XX:TieredStopAtLevel=1 -XX:+UseSerialGC $${MAVEN_OPTS:-}" mvn --batch-mode --quiet --file client/java --activate-profiles ci verify
	touch $@

.PHONY: lint-clients
lint-clients: client/typescript/node_modules client/python/.venv/installed client/java/target/checked ## lint and type-check the clients for TypeScript, Python and Java
	cd client/typescript && npx eslint . && npx tsc --strict
	cd client/python && .venv/bin/ruff check && .venv/bin/ruff format --check --quiet && .venv/bin/mypy .
	client/python/.venv/bin/ruff check --target-version py315 $(PYTHON_TESTS)
	MYPYPATH=tests/serializers client/python/.venv/bin/mypy --strict --python-version 3.15 --ignore-missing-imports --explicit-package-bases $(PYTHON_TESTS)

.PHONY: polyglot
polyglot: build lint-clients ## test the clients for Go, TypeScript, Python and Java on three processes; FULL=1 for the long runs
	@cd tests/clients && $(GOTEST) polyglot $(if $(FULL),,-short -skip TestSubscriberMemory) -parallel 4 -timeout 20m ./polyglot

.PHONY: browser
browser: build $(WEB)/node_modules ## test the console and the shop's page (needs Node.js and Chromium); PAGES=shop for one file
	cd $(WEB) && node --test --test-concurrency=1 --test-reporter=spec $(addsuffix .test.js,$(PAGES))

##@ Searching for new bugs (the results vary from run to run)

.PHONY: soak
soak: ## search for new bugs: all tests with new seeds, the race detector, simulation, fuzzing, all clients and the packages
	@MAKE='$(MAKE)' FULL=1 .ci/steps --keep-going setup full crossings browser proxy openapi race sim sim-tier sim-link sim-schemas sim-regions cuts fuzz clients small-disks polyglot schemas packages containers chart

.PHONY: setup
setup: ## install the Kafka clients of other languages, and SeaweedFS
	tests/clients/install

.PHONY: proxy
proxy: build $(WEB)/node_modules ## run the browser tests through the manual's nginx, with TLS and a sub-path (installs nginx)
	PATH=$$PATH:/usr/sbin command -v nginx || { apt-get update -qq && apt-get install -y -qq --no-install-recommends nginx openssl; }
	cd $(WEB) && STELA_TEST_NGINX=1 node --test --test-concurrency=1 --test-reporter=spec nginx.soak.js $(addsuffix .test.js,$(PAGES))

.PHONY: openapi
openapi: build ## check openapi.yaml against a node with generated clients and schemathesis; EXAMPLES=500 for more
	tests/openapi/check

.PHONY: full
full: build ## run the tests at their full length, with new seeds
	@$(GOTEST) full $(TAGS) -p 3 -timeout 40m -skip '$(APART)' ./...
	@cd bench/peers && $(GOTEST) full-peers -timeout 15m ./...
	@cd examples && $(GOTEST) full-examples -timeout 15m ./...

# The simulation and the processes that the commands' tests start would not run under the detector.
.PHONY: race
race: build ## run the tests under the race detector (needs a C compiler)
	@CGO_ENABLED=1 $(GOTEST) race -race -timeout 40m -skip '$(APART)' $$($(GO) list ./... | grep -v -e /tests/simtest -e /tests/tidy -e /cmd/ -e /tests/compat -e /tests/crossing -e /tests/endurance)
	@cd bench/peers && CGO_ENABLED=1 $(GOTEST) race-peers -race -timeout 15m ./...

.PHONY: crossings
crossings: build ## cross every change that removes, moves or rewinds data with every holder of a position
	@$(GOTEST) crossings $(TAGS) -timeout 20m -run '^TestCrossings$$' ./tests/crossing

# In `make soak`, they are a part of `make full`.
.PHONY: seeds
seeds: ## simulate all seeds that once found bugs; run this after a change to the log, replication or the broker
	@$(GOTEST) seeds $(TAGS) -timeout 40m -run '^TestRegressions$$' ./tests/simtest

.PHONY: sim
sim: ## simulate clusters under faults: make sim SEEDS=1-500, or SIMTIME=30m, or FAULTS=power,lost-log
	STELA_SIM_TIME=$(SIMTIME) STELA_SIM_SEEDS='$(SEEDS)' STELA_SIM_FAULTS='$(FAULTS)' $(SIM) -run 'TestSim$$' ./tests/simtest | $(QUIET)

.PHONY: sim-tier
sim-tier: ## simulate new seeds with tiered topics for SIMTIME, and ten times the size of the disks
	@STELA_SIM_TIERED=1 $(MAKE) sim
	@$(MAKE) sim SEEDS=3000000000 FAULTS=tier-capacity
	@$(MAKE) sim SEEDS=3000000180 # It found a backup that was dated by a disputed clock.
	@$(MAKE) sim SEEDS=3000000065 # It removes a chain's head and first point, after which the health must ask the operator.

.PHONY: sim-link
sim-link: ## simulate migrations with a link, with new seeds for SIMTIME
	@$(MAKE) sim FAULTS=link
	@$(MAKE) sim FAULTS=link SEEDS=2 # It found that retention deleted a copy's first gap right after the promotion.

.PHONY: sim-schemas
sim-schemas: ## simulate the schema registry under faults, restores and take-overs, with new seeds for SIMTIME
	@$(MAKE) sim FAULTS=schemas

.PHONY: sim-regions
sim-regions: ## simulate regions under faults and take-overs, each with new seeds for SIMTIME, and every layout busy and calm
	@$(MAKE) sim FAULTS=regions
	@$(MAKE) sim FAULTS=take-over
	@$(MAKE) sim FAULTS=regions-load SEEDS=1-8
	@$(MAKE) sim FAULTS=regions-calm SEEDS=1-4

# The gate leaves out these programs' linters that need the clients, which take minutes to install and compile.
.PHONY: schemas
schemas: $(WEB)/node_modules ## test the schema registry of three secured nodes with the serializers for Python, Go, JavaScript and Java (needs a C compiler)
	@.ci/build stela
	@tests/clients/install serializers
	cd tests/serializers/go && export CGO_ENABLED=1 && $(GO) mod tidy -diff && $(GO) build -o '$(CURDIR)/bin/serializers' . && $(LINT) run $(CONFIG) --allow-serial-runners
	$(WEB)/node_modules/.bin/tsc --project tests/serializers/javascript
	javac -Xlint:all,-path -Werror -d bin/flink -cp "$(CLIENTS)/flink/lib/*" tests/serializers/java/Flink.java
	"$(CLIENTS)/serializers/bin/python3" -B tests/serializers/check.py

.PHONY: avro
avro: ## compare the registry's verdicts on 5,000 pairs of Avro schemas with Java's, and look up Java's prints of 5,000 schemas, as a part of `make clients` (needs Java and Maven)
	@tests/clients/install avro
	@$(GOTEST) avro $(TAGS) -run 'TestAvroAgreesWithJava|TestAvroSurvivesJava' ./internal/schemas/evolution ./server/internal/api/registry \
		-args -seed $(SEED) -java-avro "$${STELA_CLIENTS:-$$HOME/.cache/stela-clients}/avro/lib/*"

.PHONY: cuts
cuts: ## cut the power of every set of nodes before every disk operation
	@$(GOTEST) cuts -timeout 0 -run 'TestPowerCut$$' ./replication -args -cuts

.PHONY: fuzz
fuzz: ## fuzz every target: make fuzz FUZZTIME=10m
	@FUZZTIME=$(FUZZTIME) FUZZJOBS=$(FUZZJOBS) .ci/fuzz

.PHONY: clients
clients: setup build avro ## run all clients, their own test suites, Kafka's tools, Streams and Connect, while nodes are killed
	@cd tests/clients && $(GOTEST) clients -timeout 60m -skip TestBeyondTheDisks . -args -suites -seed $(SEED)

.PHONY: small-disks
small-disks: setup build ## tier ten times the size of three nodes' disks to SeaweedFS, under kills (needs Linux)
	@cd tests/clients && $(GOTEST) small-disks -timeout 30m -exec 'unshare --map-root-user --mount' -run TestBeyondTheDisks .

LENGTH    ?= 1h
ENDURANCE := $(CURDIR)/test-results/endurance

.PHONY: endurance
endurance: lint-clients ## run the built archive with services and workers for LENGTH under faults, from an upgrade to a restore (needs Linux and PostgreSQL)
	@packaging/dist "$$($(GO) env GOOS)/$$($(GO) env GOARCH)"
	rm -rf '$(ENDURANCE)' && mkdir -p '$(ENDURANCE)/package' && tar -xf dist/*.tar.gz --strip-components 1 -C '$(ENDURANCE)/package'
	CI=true STELA_TEST_PROGRAMS='$(ENDURANCE)/package' $(SIM) ./tests/endurance -length $(LENGTH) -seed $(SEED) -dir '$(ENDURANCE)'

.PHONY: packages
packages: ## run the demo from the archive, the Debian package (installs it; needs root) and `go install`
	@packaging/check

.PHONY: containers
containers: build ## run the image and compose.yaml under Podman, and the fixtures of docs/testing.md (needs root and micromamba)
	@tests/clients/install containers
	@packaging/dist "$$($(GO) env GOOS)/$$($(GO) env GOARCH)"
	@$(GOTEST) containers $(TAGS) -timeout 15m -exec '$(CURDIR)/tests/devnode/with-podman' ./tests/devnode \
		-args -tools "$${STELA_CLIENTS:-$$HOME/.cache/stela-clients}"

.PHONY: chart
chart: ## run the Helm chart's pods as processes under Kubernetes' control plane (needs root and micromamba)
	@.ci/build stela
	@tests/clients/install kubernetes
	STELA_KUBERNETES="$(CLIENTS)/kubernetes/env/bin" STELA_TEST_PROGRAMS='$(CURDIR)/bin' \
		$(SIM) -vet=off ./tests/charttest

.PHONY: mutants
mutants: ## plant bugs one at a time and check that the simulation finds them; MUTANT='lost log' for one
	STELA_SIM_MUTANTS='$(or $(MUTANT),all)' $(SIM) -run 'TestMutants$$' ./tests/simtest | $(QUIET)

.PHONY: vulnerable
vulnerable: ## look for known vulnerabilities in the code that the programs reach (needs the internet)
	$(GO) run golang.org/x/vuln/cmd/govulncheck@v1.10.0 ./cmd/stela ./cmd/shop

##@ Packages

.PHONY: services
services: ## build each order service as a program of its own, such as bin/shop-order
	$(GO) build -o bin/ ./services/shop/cmd/...

.PHONY: dist
dist: ## build archives, Debian packages and checksums in dist/; PLATFORMS=linux/amd64 for one platform
	@packaging/dist $(PLATFORMS)

VERSION = $(shell sed -n 's/^const Number = "\(.*\)"/\1/p' internal/version/version.go)

.PHONY: release
release: ## upload the packages of a tagged commit as a draft release on GitHub (needs gh)
	@[[ -n $$(git tag --points-at HEAD v$(VERSION)) ]] || { echo 'this commit is version $(VERSION); tag it v$(VERSION) first' >&2; exit 1; }
	@$(MAKE) --no-print-directory dist
	gh release create v$(VERSION) --draft --verify-tag --title 'Stela $(VERSION)' --notes 'See CHANGELOG.md and docs/upgrading.md.' dist/*

##@ Maintenance and measurement

.PHONY: docs
docs: ## write the tables in docs/ and the README that are generated from the code and the results
	$(GO) test $(TAGS) -count=1 -p 1 -run TestPages ./cmd/stela ./server/internal/cluster/meta -update
	$(GO) test -count=1 -run 'TestFigures|TestVersion' ./tests/tidy -update

.PHONY: screenshots
screenshots: build $(WEB)/node_modules ## retake the pictures in docs/images; SHOTS=directory takes every page in every look
	node $(WEB)/screenshots.js $(SHOTS)

.PHONY: bench
bench: ## run the benchmarks of all packages six times, for benchstat
	$(GO) test -run '^$$' -bench . -benchmem -count 6 $$($(GO) list ./... | grep -v -e /cmd/ -e /tests/compat -e /tests/crossing -e /tests/endurance -e /tests/simtest)

.PHONY: bench-clients
bench-clients: build lint-clients ## compare the appends of the clients for TypeScript and Python with their bare HTTP libraries
	cd tests/clients && STELA_TEST_PROGRAMS='$(CURDIR)/bin' $(GO) test -run '^$$' -bench Appends -benchtime 15x ./polyglot

.PHONY: bench-web
bench-web: build $(WEB)/node_modules ## time the console's pages with 10,000 topics, 1,000 groups and 10 million records
	node $(WEB)/scale.js

.PHONY: bench-peers
bench-peers: ## install the benchmark's peers: Kafka, NATS, PostgreSQL, RabbitMQ, Restate and an earlier Stela
	@bench/peers/install

.PHONY: clean
clean: ## remove the programs, the packages and the test results
	rm -rf bin dist test-results
