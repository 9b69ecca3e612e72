# Stela. `make help` lists what there is: `make test` while you work, `make ci` before a change lands.
#
# Everything sets itself up: Go's own tools come through `go tool` from the module
# internal/tools, so that go.mod lists only what the product needs; the clients of
# other languages are installed by their smoke tests.

SHELL := bash
.SHELLFLAGS := -eu -o pipefail -c
.DEFAULT_GOAL := help

# Everything is compiled as it is shipped, without C, and so only once; the race detector needs it.
export CGO_ENABLED := 0

GO        ?= go
PLATFORMS := linux/amd64 linux/arm64 darwin/arm64

LINT := $(GO) tool -modfile=internal/tools/go.mod golangci-lint

# How long each fuzz target runs, and how many run at once.
FUZZTIME ?= 20s
FUZZJOBS ?= 3

# The simulation: for how long it draws new seeds, or which seeds it runs ("7", "1-100").
SIMTIME ?= 2m
SEEDS   ?=
# Which types of faults it has, by the names in internal/simtest/faults.go; empty for all.
FAULTS  ?=
# With this tag, virtual time goes on while a goroutine waits for a mutex of franz-go.
SIMFLAGS := -tags synctests

# What the race detector watches: all but what has a step of its own. What takes longest begins first.
RACE = ./replication $(shell $(GO) list ./... | grep --line-buffered -v -e /internal/simtest -e /internal/tidy -e /cmd/)

# The steps of `make test`, in order, and those that only `make ci` adds. The cheap ones come first.
# `make ci` leaves out commands, whose tests are all among those of process.
STEPS := vet tidy module lint unit commands smoke
LONG  := cross race simulation fuzzing process

.PHONY: help
help: ## list the targets
	@grep -hE '^[a-z-]+:.*## ' $(MAKEFILE_LIST) | awk -F ':.*## ' '{printf "  make %-12s %s\n", $$1, $$2}'

.PHONY: build
build: ## build bin/stela and bin/shop
	@mkdir -p bin
	$(GO) build -trimpath -o bin/ ./cmd/...

.PHONY: test
test: ## style, lint, all unit tests, the commands and Kafka's clients: within 10 minutes on two cores
	@MAKE='$(MAKE)' .ci/steps $(STEPS)

.PHONY: ci
ci: ## what must pass before a change lands: `make test`, then the race detector, fuzzing, simulation and crashes
	@MAKE='$(MAKE)' .ci/steps $(filter-out commands,$(STEPS)) $(LONG)

.PHONY: check
check: ## the quick part: vet, style, module, lint and unit tests
	@MAKE='$(MAKE)' .ci/steps vet tidy module lint unit

.PHONY: vet
vet: ## go vet
	$(GO) vet ./...
	$(GO) -C internal/clients vet ./...
	$(GO) -C bench/peers vet ./...

.PHONY: tidy
tidy: ## the house rules: layers, wording, docs
	$(GO) test -count=1 ./internal/tidy
	$(GO) test -count=1 -run TestPages ./cmd/stela

.PHONY: docs
docs: ## write the tables in docs/ that are generated from the code
	$(GO) test -count=1 -run TestPages ./cmd/stela -update

.PHONY: module
module: ## go.mod and go.sum say what is used, and no more
	$(GO) mod tidy -diff
	$(GO) -C internal/clients mod tidy -diff
	$(GO) -C bench/peers mod tidy -diff
	$(GO) -C internal/tools mod tidy -diff
	$(GO) mod verify

.PHONY: lint
lint: ## golangci-lint, built from internal/tools
	$(LINT) run --allow-serial-runners ./...
	cd internal/clients && $(GO) tool -modfile=../tools/go.mod golangci-lint run --allow-serial-runners --config ../../.golangci.yml ./...
	cd bench/peers && $(GO) tool -modfile=../../internal/tools/go.mod golangci-lint run --allow-serial-runners --config ../../.golangci.yml ./...

.PHONY: fmt
fmt: ## format all code, and write it in the newest dialect, as lint wants it
	$(LINT) run --allow-serial-runners --fix --issues-exit-code 0 --enable-only modernize,misspell ./...
	$(LINT) fmt ./...
	cd internal/clients && $(GO) tool -modfile=../tools/go.mod golangci-lint fmt --config ../../.golangci.yml ./...
	cd bench/peers && $(GO) tool -modfile=../../internal/tools/go.mod golangci-lint fmt --config ../../.golangci.yml ./...

.PHONY: cross
cross: ## compile for every platform
	@for platform in $(PLATFORMS); do \
		echo "$$platform"; \
		GOOS=$${platform%/*} GOARCH=$${platform#*/} $(GO) build ./...; \
	done

.PHONY: unit
unit: ## unit tests, and 20 seconds of the simulation
	$(GO) test -timeout 15m $(RACE) ./internal/simtest
	$(GO) -C bench/peers test -timeout 15m ./...

.PHONY: commands
commands: ## the commands and real processes, without the tests that take long
	$(GO) test -short -timeout 15m -p 1 ./cmd/...

.PHONY: race
race: ## unit tests under the race detector
	CGO_ENABLED=1 $(GO) test -race -timeout 25m $(RACE)
	CGO_ENABLED=1 $(GO) -C bench/peers test -race -timeout 15m ./...

.PHONY: simulation
simulation:
	STELA_SIM_TIME=$(SIMTIME) STELA_SIM_SEEDS='$(SEEDS)' STELA_SIM_FAULTS='$(FAULTS)' $(GO) test $(SIMFLAGS) -count=1 -timeout 20m -v -run 'TestSim$$' ./internal/simtest | grep --line-buffered -v -e '^=== RUN'
	$(GO) test -timeout 15m -skip 'TestSim$$' ./internal/simtest

.PHONY: sim
sim: ## more of the simulation: make sim SEEDS=1-500, or SIMTIME=30m, or FAULTS=power,lost-log
	STELA_SIM_TIME=$(SIMTIME) STELA_SIM_SEEDS='$(SEEDS)' STELA_SIM_FAULTS='$(FAULTS)' $(GO) test $(SIMFLAGS) -count=1 -timeout 0 -v -run 'TestSim$$' ./internal/simtest | grep --line-buffered -v -e '^=== RUN'
ifeq ($(strip $(SEEDS)),)
	$(GO) test -count=1 -timeout 0 -v -run TestPowerCut ./replication -cuts | grep --line-buffered -v -e '^=== RUN'
endif

.PHONY: mutants
mutants: ## make mistakes in the product, one at a time, and see the simulation find them; MUTANT='lost log' for one
	STELA_SIM_MUTANTS='$(or $(MUTANT),all)' $(GO) test -count=1 -timeout 0 -v -run 'TestMutants$$' ./internal/simtest | grep --line-buffered -v -e '^=== '

.PHONY: fuzzing
fuzzing:
	@FUZZTIME=$(FUZZTIME) FUZZJOBS=$(FUZZJOBS) GO='$(GO)' .ci/fuzz

.PHONY: fuzz
fuzz: ## fuzz every target: make fuzz FUZZTIME=10m
	@FUZZTIME=$(FUZZTIME) FUZZJOBS=$(FUZZJOBS) GO='$(GO)' .ci/fuzz

.PHONY: process
process: ## tests with real processes: the command line, kill -9, the services; they tell what was measured
	$(GO) build ./cmd/...
	$(GO) test -count=1 -timeout 25m -p 1 -v ./cmd/... | grep --line-buffered -v -e '^=== ' -e '^ *--- PASS: .*(0[.]0.s)'

.PHONY: smoke
smoke: ## the clients that people use, old releases among them, against three processes
	$(GO) -C internal/clients test -count=1 -timeout 25m -v ./...

.PHONY: clients
clients: ## also the clients' own test suites, Kafka's tools, Streams and Connect, while nodes are killed: half an hour
	$(GO) -C internal/clients test -count=1 -timeout 60m -v . -suites

.PHONY: bench
bench: ## the benchmarks of all packages, six times each, for benchstat
	$(GO) test -run '^$$' -bench . -benchmem -count 6 $$($(GO) list ./... | grep --line-buffered -v -e /cmd/ -e /internal/simtest)

.PHONY: bench-peers
bench-peers: ## install what Stela is benchmarked beside: Kafka, NATS, PostgreSQL and an earlier Stela
	@GO='$(GO)' bench/peers/install

.PHONY: clean
clean: ## remove what was built
	rm -rf bin
