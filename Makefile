# Run `make help` for the main targets. docs/testing.md describes the others.

GO        ?= go
SEEDS     ?= 2000
SEED      ?= 1
MINUTES   ?= 10
DELAY     ?= 0
FUZZTIME  ?= 10s
COUNT     ?= 3
KEYS      ?= 1000000
BASE      ?= HEAD
BENCH     ?= .
BENCHTIME ?= 200ms

BIN     := bin/chord-plugin
PROFILE := bin/cpu.pprof
PGO     ?= off

BENCHSTAT   := golang.org/x/perf/cmd/benchstat@v0.0.0-20260908200009-22c9c6c9d4da
GOVULNCHECK := golang.org/x/vuln/cmd/govulncheck@v1.11.0
STATICCHECK := honnef.co/go/tools/cmd/staticcheck@v0.8.2

SIMS  := ./internal/sim/ringsim ./internal/sim/txnsim
SDK09 := -modfile=sdk09.mod -tags vaultsdk09

# The build of a host that the guides describe, without embedded mode.
PLUGINONLY := -tags chordpluginonly

# Tests skip vet because `make lint` runs it, and on a cold cache it analyzes
# every dependency.
GOTEST = $(GO) test -vet=off

# A target is listed if it has a "## description". A "##@" line starts a group.
.PHONY: help
help:
	@awk -F ':.*## ' '/^##@ / {printf "%s%s:\n", gap, substr($$0, 5); gap = "\n"} \
		/^[a-z%-]+:.*## / {sub(/%/, "SUITE", $$1); printf "  %-14s %s\n", $$1, $$2}' $(MAKEFILE_LIST)

##@ Build and run

.PHONY: build run vault-demo package release generate clean

# Like a release, these builds have neither cgo nor debug information. The tests thus
# cover the code that is released, and the first run compiles faster. .ci/run uses
# the same flags for all targets.
build run test quick lint: export CGO_ENABLED = 0
build run test quick lint: export GOFLAGS := $(shell $(GO) env GOFLAGS) -gcflags=all=-dwarf=false -ldflags=-w

build: ## Build bin/chord-plugin
	$(GO) build -pgo=$(PGO) -o $(BIN) ./cmd/chord-plugin

run: build ## Demo: start five members and a host, then kill two members (KEEP=1 leaves the ring up)
	@$(GO) build -o bin/demo ./integration/demo
	@KEEP=$(KEEP) bin/demo -bin $(BIN)

# SERVER is the name or path of a Vault or OpenBao binary. Recipes may change the directory.
server = $(if $(findstring /,$(SERVER)),$(abspath $(SERVER)),$(SERVER))

vault-demo: ## Demo: run three servers and kill the active one (uses SERVER, vault or bao if on PATH; ADAPTER=1 builds Vault)
	@cd integration/hosts/vault && $(GO) run ./demo -server="$(server)" $(if $(filter-out 0,$(ADAPTER)),-adapter)

package: build ## Build a .deb, an archive, an image and a binary for Linux on amd64 and arm64 in bin/package (VERSION is optional)
	@for arch in amd64 arm64; do GO="$(GO)" PGO="$(PGO)" cmd/chord-plugin/package/build bin/package linux/$$arch "$(or $(VERSION),$$($(BIN) version -short))" || exit 1; done
	@$(GO) -C cmd/chord-plugin/package/image run . -context "$(abspath bin/package)" "$(or $(VERSION),$$($(BIN) version -short))"

release: ## Build reproducible archives for Linux and macOS, .deb files, images and checksums in bin/release (needs VERSION=1.2.3)
	@GO="$(GO)" PGO="$(PGO)" cmd/chord-plugin/package/release "$$VERSION"

generate: ## Regenerate the gRPC code (needs protoc, from Debian's protobuf-compiler)
	$(GO) generate ./plugin/proto

clean: ## Remove build output
	rm -rf bin

##@ Test

.PHONY: test quick test-packages test-beside test-sims lint vulncheck verify test-race race-fast sim sim-node sim-rules mutations model fuzz

# -w omits debug information, so the binaries that tests build link faster.
TEST = GOFLAGS="$$($(GO) env GOFLAGS) -ldflags=-w" $(GOTEST) -timeout 30m -parallel 6

# With -short, the slowest tests use fewer seeds, steps and rings. None is skipped.
SHORT = $(if $(filter-out 0,$(FULL)),,-short)

# These packages test the packaging, the demos, the examples and the tools of other tests, rather than the product.
TOOLING := ./cmd/chord-plugin/package ./docs/hosts ./examples/% ./integration/% ./internal/sim/runseeds \
	$(addprefix ./internal/testutil/,affected fuzzseed history measure)

# The packages under test. `make quick` passes those that a change affects, even if they are in TOOLING.
PACKAGES = $(filter-out $(if $(SHORT),$(TOOLING)),$(patsubst $(shell $(GO) list -m)/%,./%,$(shell $(GO) list ./...)))
SLOWEST := ./chord ./plugin
ordered = $(strip $(filter $(SLOWEST),$(1)) $(filter-out $(SLOWEST) $(SIMS) ./integration ./integration/soak,$(1)))

# $(call test-each,FLAGS,PACKAGES,ARGS) does nothing if there are no packages.
test-each = $(if $(2),$(TEST) $(1) $(2) $(3),@:)

# The slowest packages start first. The ring's conformance suite runs in its own
# process, alongside the rest of ./chord.
test: build ## Run unit tests, protocol scripts, in-process rings, crash tests and short simulations (FULL=1 for the sizes of CI and the tooling)
	@$(MAKE) --no-print-directory -j 2 -k test-packages test-beside

quick: BASE = main
quick: ## Like test, for only the packages that are affected by changes that are uncommitted or not in BASE (main)
	@packages=$$($(GO) run ./internal/testutil/affected $(BASE)) || exit 1; \
	[ -n "$$packages" ] || echo "no package is affected by the changes since $(BASE)"; \
	$(MAKE) --no-print-directory -j 2 -k test-packages test-beside PACKAGES="$$(echo $$packages)"

test-packages:
	$(call test-each,$(SHORT) -p 3 -skip '^TestRingConformance$$',$(call ordered,$(PACKAGES)))

# The simulations are short even with FULL, because test-sims has their full sizes.
test-beside:
	$(call test-each,$(SHORT) -run '^TestRingConformance$$',$(filter ./chord,$(PACKAGES)))
	$(call test-each,-short,$(filter $(SIMS),$(PACKAGES)),-args -seeds=$(if $(SHORT),4,10))

# Both simulations are deterministic. With SINCE, a commit at which they passed, test-sims and mutations leave out one
# whose test binary and files have not changed.
CHANGEDSIMS = $(if $(SINCE),$(shell GO="$(GO)" .ci/changed $(SINCE) $(SIMS)),$(SIMS))

# Both simulations, with 300 and 500 seeds per scenario.
test-sims:
	$(call test-each,,$(CHANGEDSIMS))

# $(call check,DIR,ARGS) runs vet and staticcheck, tests included, in the module at DIR.
check = cd $(1) && $(GO) vet $(2) && GOGC=400 GOMEMLIMIT=2GiB $(abspath bin/staticcheck) $(2)
TAGGED = -tags guide,kubernetes,mutation,node,nodesim,s3,stock $(addprefix ./,$(sort $(dir $(shell git grep -lE '^//go:build (guide|kubernetes|mutation|node|nodesim|s3|stock)$$' -- '*.go'))))

# Some files get only gofmt here, because checking them would compile every
# dependency again: those for other systems, for -race or for builds with cgo,
# and integration/hosts/vault/server, which links Vault. vault-test vets that one.
lint: ## Run gofmt, go vet and staticcheck on all modules, and check the released API
	@out=$$(gofmt -l $$(git ls-files '*.go')); if [ -n "$$out" ]; then echo "these files need gofmt:"; echo "$$out"; exit 1; fi
	GOBIN=$(abspath bin) $(GO) install $(STATICCHECK)
	$(call check,.,./...)
	$(call check,.,$(TAGGED))
	$(call check,.,$(PLUGINONLY) ./backend/hosting)
	$(call check,backend/vault,./...)
	cd backend/vault && $(GO) vet $(SDK09) ./...
	$(call check,backend/openbao,-tags postgres ./...)
	$(call check,bench,./...)
	$(call check,cmd/chord-plugin/package/image,./...)
	$(call check,integration/clients,./...)
	$(call check,integration/ui,./...)
	$(call check,integration/hosts/vault,-tags vaultsdk09 . ./demo ./fleet ./pace)
	$(GOTEST) -count 1 -run 'TestReleasedAPI|TestPluginOnlyBuild' ./internal/testutil/archtest -args -all-modules
	$(GOTEST) -count 1 -run TestGoPrograms ./docs/hosts -args -vet-programs

vulncheck: ## Look for known vulnerabilities in the binary and the adapters (needs access to vuln.go.dev)
	GOBIN=$(abspath bin) $(GO) install $(GOVULNCHECK)
	bin/govulncheck ./cmd/chord-plugin
	bin/govulncheck -C backend/vault .
	bin/govulncheck -C backend/openbao .

# Lint, and check that go.mod is tidy and that everything builds.
verify: lint
	$(GO) mod tidy -diff
	$(GO) mod verify
	$(GO) build ./...

# The race detector needs cgo.
test-race race-fast compile-race: export CGO_ENABLED = 1

# Rings run one at a time. The simulations are single-threaded and left out.
test-race: ## Run the tests under the race detector
	$(GOTEST) -race -p 1 -parallel 1 -timeout 60m $$($(GO) list ./... | grep -v -e internal/sim/ringsim -e internal/sim/txnsim -e integration)

# These tests reopen a store hundreds of times, which takes minutes under the race detector.
RACESLOW := ^(TestFailingOpen|TestCrashAtEverySync|TestIndexesAgainstAModel|TestFileSweep)$$

RACED := ./backend/locking ./backend/memory ./backend/opentx ./chord/store ./chord/txn ./gossip ./internal/base/admission ./mesh \
	$(addprefix ./chord/internal/,core replica list feed watch snapshot) ./httpapi/internal/blocking

# Only the most concurrent code under the race detector, in about ten minutes. Whole rings get one thread:
# all timers of a synctest bubble share one context of the detector, which can crash if two fire at once.
race-fast:
	$(GOTEST) -race -timeout 20m -skip '$(RACESLOW)' $(RACED)
	$(GOTEST) -race -cpu 1 -timeout 20m -run 'TestWatch|TestNobodyIsTold|OpenVote|DuringVotes|TestRivals' ./chord

# $(call compile,DIR,ARGS) compiles packages and their tests into Go's cache, and links nothing.
compile = $(GO) -C $(1) list -export -deps -test $(2) >/dev/null

# .ci/run compiles with these while other tests only wait. They check nothing that a later target does not.
.PHONY: compile-tests compile-race
compile-tests:
	$(call compile,.,./...)
	$(call compile,backend/vault,./...)
	$(call compile,backend/vault,$(SDK09) ./...)
	$(call compile,backend/openbao,./...)
	$(call compile,integration/clients,./...)
	$(call compile,integration/ui,./...)
	$(call compile,cmd/chord-plugin/package/image,./...)
	$(call compile,bench,./...)

compile-race:
	$(call compile,.,-race $(RACED) ./chord)

sim: ## Run SEEDS ring simulations, starting at SEED (SEEDS=0 runs until one fails)
	$(GO) test -timeout 0 -count 1 -v -run TestSeeds ./internal/sim/ringsim -args -seeds=$(SEEDS) -seed=$(SEED)

sim-node: ## Run SEEDS simulations of whole nodes, starting at SEED (ARGS=-cover reports their coverage)
	$(GO) run ./internal/sim/runseeds -go "$(GO)" -seeds $(SEEDS) -seed $(SEED) $(ARGS)

RULES ?= all
sim-rules: SEEDS = 300
sim-rules: ## Disable each of RULES in turn, and report after how many of SEEDS whole-node simulations one fails
	$(GO) run ./internal/sim/runseeds -go "$(GO)" -seeds $(SEEDS) -seed $(SEED) -rules $(RULES) $(ARGS)

mutations: ## Disable each protocol rule and barrier in turn, and check that a test fails
	$(GOTEST) -timeout 30m -tags mutation -run TestMutations ./chord/internal/barrier $(CHANGEDSIMS) ./internal/sim/hostsim ./internal/protocol/vote ./internal/protocol/increment

model: ## Check the Spin model of votes, with and without each rule (installs Debian packages if missing)
	@command -v spin >/dev/null && command -v gcc >/dev/null || $(call apt,spin gcc libc6-dev)
	internal/protocol/vote/model/check

fuzz: ## Run each fuzz target for FUZZTIME
	@set -e; for pkg in $$(grep -rl --include='*_test.go' '^func Fuzz' . | xargs -n1 dirname | sort -u); do \
		for f in $$(grep -rhoE --include='*_test.go' '^func Fuzz[A-Za-z0-9_]+' $$pkg/*_test.go | cut -c6- | sort -u); do \
			echo "$$pkg $$f"; $(GOTEST) -run '^$$' -fuzz "^$$f\$$" -fuzztime $(FUZZTIME) $$pkg; done; done

##@ Test with real processes

.PHONY: integration soak upgrade-test regress hosts-test hosts-fast vault-server vault-test node-test kubernetes-test clients-test postgres-test ui-test s3-test stock-test

# $(call apt,PACKAGES) installs Debian packages, or says how to. Targets that run side by side take turns.
apt = flock Makefile sh -c 'apt-get update && DEBIAN_FRONTEND=noninteractive apt-get install -y --no-install-recommends $(1)' || \
	{ echo "required programs are missing; run as root: apt-get install $(1)" >&2; exit 1; }

integration: build ## Test rings of agents under kills, freezes, partitions and full disks
	$(GOTEST) -count 1 -timeout 20m -parallel 2 ./integration

soak: build ## Inject random faults and ring changes for MINUTES (SEED=n repeats a schedule, DELAY=20ms adds distance)
	$(GOTEST) -timeout 0 -count 1 -v -run TestSoak ./integration/soak -args -minutes=$(MINUTES) -seed=$(SEED) -delay=$(DELAY) -binary=$(abspath $(BIN))

RELEASED := 0.1.0=0ea9599bcb06ad7d753edd0dfd7332280ee22d6f 0.2.0=c40638e4e6dc1fd173fd3fa0edb5c693be80db42 \
	0.3.0=778ba2a36e43327a076f92a99d271194484e57de 0.4.0=2d8b50af38601d23ca2987e9106278a4d82a3de8 \
	0.5.0=d0662afcd121ba54f63da1384bed8aa633552231 0.6.0=70415a7890ea8dde7492e7391486b902ab777ee0
VERSIONS := $(foreach r,$(RELEASED),$(firstword $(subst =, ,$(r))))
RELEASE  := $(lastword $(VERSIONS))

commit-of = $(lastword $(subst =, ,$(filter $(1)=%,$(RELEASED))))

.PHONY: released-commit
released-commit:
	@echo $(call commit-of,$(RELEASE))

# Builds an earlier release. If the Git history lacks its commit, this says so and creates no file.
# Go would compile it again for each checkout, so the binary is kept in Go's cache.
bin/released/%:
	@set -e; commit=$(call commit-of,$*); \
	if [ -z "$$commit" ]; then echo "$* is not a release; choose from $(VERSIONS)" >&2; exit 1; fi; \
	if ! git cat-file -e $$commit^{commit} 2>/dev/null; then echo "version $* is not in the Git history (shallow clone?)"; exit 0; fi; \
	kept="$$($(GO) env GOCACHE)/chord-plugin/$$commit-$$($(GO) env GOOS)-$$($(GO) env GOARCH)"; \
	if [ ! -x "$$kept" ]; then \
		rm -rf bin/source/$*; mkdir -p bin/source/$*; git archive $$commit | tar -x -C bin/source/$*; \
		$(GO) -C bin/source/$* build -o "$$kept.$$$$" ./cmd/chord-plugin; mv "$$kept.$$$$" "$$kept"; rm -rf bin/source/$*; \
	fi; \
	mkdir -p $(@D); cp "$$kept" $@

.PHONY: releases
releases: $(addprefix bin/released/,$(VERSIONS))

upgrade-test: build releases ## Test rolling upgrades from each earlier release, under write load
	@export INTEGRATION_RELEASED=$(abspath bin/released); \
	if ! ls $(addprefix bin/released/,$(VERSIONS)) >/dev/null 2>&1; then \
		echo "testing only the upgrade of data that earlier versions wrote"; unset INTEGRATION_RELEASED; \
	fi; \
	INTEGRATION_BINARY=$(abspath $(BIN)) $(GOTEST) -count 1 -timeout 5m -v -run TestUpgrade ./integration

regress: build bench-program bin/released/$(RELEASE) ## Fail if this checkout serves less or costs more than the last release, or than RELEASE (ARGS=-short)
	@if [ -f bin/released/$(RELEASE) ]; then bin/bench regress -bin $(BIN) -base bin/released/$(RELEASE) $(ARGS); \
	else echo "nothing was compared; run git fetch --unshallow"; fi

hosts-test: node-test ## Test the Vault and OpenBao adapters, real Vault servers, and a Node.js host
	$(MAKE) hosts-fast HOSTARGS=
	$(MAKE) vault-test

# The adapters for Vault (both SDKs) and OpenBao, without the SDKs' slowest suites.
# Then the tests that open a storage run again without embedded mode.
HOSTARGS := -skip ^TestLong
hosts-fast:
	cd backend/vault && $(GOTEST) -timeout 8m $(HOSTARGS) ./...
	cd backend/vault && $(GOTEST) -timeout 8m $(SDK09) $(HOSTARGS) ./...
	cd backend/openbao && $(GOTEST) -timeout 20m $(HOSTARGS) ./...
	$(GOTEST) $(PLUGINONLY) -run 'Stanza|Setting|Embedded|InMemory|Zone' ./backend/hosting
	cd backend/vault && $(GOTEST) $(PLUGINONLY) -run '^Test(Backend|FactoryErrors)$$' .
	cd backend/openbao && $(GOTEST) $(PLUGINONLY) -run '^Test(Backend|FactoryErrors)$$' .

# Compiles and vets Vault, which takes several minutes with an empty cache.
vault-server:
	cd integration/hosts/vault && $(GO) vet -tags vaultsdk09 ./server

# Three real Vault servers, both on the adapter and on the stock "consul" storage.
vault-test: vault-server
	cd integration/hosts/vault && $(GOTEST) -count 1 -timeout 40m -tags vaultsdk09 .

# A host and a plugin written in Node.js.
node-test:
	@command -v npm >/dev/null || $(call apt,nodejs npm)
	cd integration/hosts/node && npm ci --ignore-scripts --no-audit --no-fund && $(GOTEST) -count 1 -timeout 5m -tags node .

kubernetes-test: export PATH := $(abspath bin/kubernetes/bin):$(PATH):/usr/sbin
kubernetes-test: ## Test the Helm chart with a real API server (installs programs from conda-forge if missing)
	@command -v ip >/dev/null || $(call apt,iproute2)
	@for program in helm kubectl kube-apiserver kube-controller-manager etcd; do command -v $$program >/dev/null || \
		micromamba create -qy -p $(abspath bin/kubernetes) -c conda-forge kubernetes-helm kubernetes-server=1.34 kubernetes-client=1.34 etcd || \
		{ echo "$$program is missing; put it, or micromamba, on PATH" >&2; exit 1; }; done
	CGO_ENABLED=0 $(GOTEST) -count 1 -timeout 15m -parallel 6 -tags kubernetes ./integration/kubernetes $(ARGS)

.PHONY: image-test
image-test: ## Build the container image, and run it in Linux user namespaces
	cd cmd/chord-plugin/package/image && $(GOTEST) -count 1 -timeout 10m ./...

clients-test: ## Test Consul's Go client, dskit, consul-template and Patroni (installs Debian packages if missing)
	@command -v patroni >/dev/null && /usr/bin/python3 -c 'import consul' 2>/dev/null && ls /usr/lib/postgresql/*/bin/postgres >/dev/null 2>&1 || \
		$(call apt,patroni python3-consul postgresql)
	cd integration/clients && $(GOTEST) -count 1 -timeout 10m -v ./...
	$(MAKE) old-pgx-test

# A module can have only one release of pgx 5, and ours is newer than those of the hosts.
PGX ?= v5.10.0
.PHONY: old-pgx-test
old-pgx-test:
	mkdir -p bin/pgx && cp integration/clients/go.mod integration/clients/go.sum bin/pgx
	$(GO) mod edit -replace github.com/jackc/pgx/v5=github.com/jackc/pgx/v5@$(PGX) bin/pgx/go.mod
	cd integration/clients && $(GOTEST) -count 1 -timeout 5m -mod=mod -modfile=$(abspath bin/pgx/go.mod) ./drivers

postgres-test: ## Run OpenBao's SDK suites on the PostgreSQL socket and on PostgreSQL (FULL=1 adds the slowest; installs Debian's postgresql if missing)
	@ls /usr/lib/postgresql/*/bin/postgres >/dev/null 2>&1 || $(call apt,postgresql)
	cd backend/openbao && $(GOTEST) -count 1 -timeout 20m -parallel 6 -tags postgres -run '^Test$(if $(SHORT),,(Long)?)Postgres' .

ui-test: ## Test the web UI in Chromium, with screenshots in bin/ui (installs Debian packages if missing)
	@command -v chromium >/dev/null && fc-list | grep -q 'URW Gothic' || $(call apt,chromium fontconfig fonts-dejavu-core fonts-urw-base35)
	cd integration/ui && $(GOTEST) -count 1 -timeout 5m -v ./...

s3-test: export PATH := $(abspath bin/s3/bin):$(PATH)
s3-test: ## Test snapshots with SeaweedFS and age (installs them from conda-forge if missing)
	@for program in weed age age-keygen; do command -v $$program >/dev/null || \
		micromamba create -qy -p $(abspath bin/s3) -c conda-forge seaweedfs=4.18 age || \
		{ echo "$$program is missing; put it, or micromamba, on PATH" >&2; exit 1; }; done
	$(GOTEST) -count 1 -timeout 10m -tags s3 -run TestS3 ./cmd/chord-plugin

# This release of Vault has version 4 of the driver pgx.
OLDVAULT := $(abspath bin/stock-1.19)

NEEDVAULT = command -v vault >/dev/null || micromamba create -qy -p $(abspath bin/stock) -c conda-forge vault=2.0.1 || \
	{ echo "vault is missing; put it, or micromamba, on PATH" >&2; exit 1; }

stock-test guide-test vm-test: export PATH := $(PATH):$(abspath bin/stock/bin):/usr/sbin
stock-test: ## Test official servers on the PostgreSQL socket (installs Vault from conda-forge if missing; SERVER=bao tests OpenBao)
	@[ -n "$(SERVER)" ] || $(NEEDVAULT)
	@[ -n "$(SERVER)" ] || [ -x $(OLDVAULT)/bin/vault ] || micromamba create -qy -p $(OLDVAULT) -c conda-forge vault=1.19.0 || \
		{ echo "Vault 1.19 is missing; put micromamba on PATH, or test only one version with SERVER=vault" >&2; exit 1; }
	$(GOTEST) -count 1 -timeout 20m -parallel 6 -tags stock ./integration/stock $(ARGS) \
		-args -server="$(or $(server),vault)" $(if $(SERVER),,-old-server=$(OLDVAULT)/bin/vault)

.PHONY: guide-test vm-test

GUIDE := $(abspath bin/guide)
GUIDETEST = CGO_ENABLED=0 $(GOTEST) -count 1 -tags guide ./integration/guide
GUIDEFLAGS = -images=$(GUIDE) -packages=$(GUIDE)/packages

# This builds the package in an empty directory, because the manual installs chord-plugin_*.deb.
GUIDEPACKAGES = rm -rf $(GUIDE)/packages && \
	GO="$(GO)" PGO="$(PGO)" cmd/chord-plugin/package/build $(GUIDE)/packages linux/amd64 "$$($(BIN) version -short)"

guide-test: build bin/guide/machine.tar ## Follow the first day's guide on containers with systemd (needs root; installs what is missing)
	@$(NEEDVAULT)
	$(GUIDEPACKAGES) $(BIN)
	$(GUIDETEST) -timeout 20m -run TestGuide $(ARGS) -args $(GUIDEFLAGS)

vm-test: build bin/guide/guest.disk bin/guide/0.5.0 ## Follow the manual's first year in a qemu guest (needs root; installs what is missing)
	@$(NEEDVAULT)
	@command -v qemu-system-x86_64 >/dev/null && command -v qemu-img >/dev/null || $(call apt,qemu-system-x86 qemu-utils)
	$(GUIDEPACKAGES)
	$(GO) -C cmd/chord-plugin/package/image run . -arch amd64 $(GUIDE)/packages "$$($(BIN) version -short)"
	$(GUIDETEST) -timeout 3h -parallel 3 -v $(ARGS) -args $(GUIDEFLAGS) -released=$(GUIDE)/0.5.0 -guest

NEEDMIRROR = command -v mmdebstrap >/dev/null && [ -n "$$(apt-get indextargets)" ] || $(call apt,mmdebstrap)

bin/guide/machine.tar: integration/guide/testdata/image
	@$(NEEDMIRROR)
	mkdir -p $(@D) && $< machine $(@D)

bin/guide/guest.disk: integration/guide/testdata/image integration/guide/testdata/lab.service bin/guide/machine.tar
	@$(NEEDMIRROR)
	@command -v mke2fs >/dev/null || $(call apt,e2fsprogs)
	$< guest $(@D)

# The package of a release, built by that release's own script.
bin/guide/0.5.0:
	rm -rf $(GUIDE)/.source && git clone -q --shared --no-checkout . $(GUIDE)/.source
	cd $(GUIDE)/.source && git checkout -q $(call commit-of,$(@F)) && GO="$(GO)" cmd/chord-plugin/package/build bin/package linux/amd64 $(@F)
	mkdir $@ && mv $(GUIDE)/.source/bin/package/*.deb $@ && rm -rf $(GUIDE)/.source

##@ Benchmark

.PHONY: bench bench-compare bench-program bench-test peers-test profile

# The packages whose Go benchmarks `make bench` runs.
BENCHED = chord chord/ring chord/store mesh \
	$(patsubst %/,%,$(sort $(dir $(shell git grep -l '^func Benchmark' -- 'chord/internal/*_test.go'))))

bench: ## Run the Go microbenchmarks that match BENCH, COUNT times each
	$(GOTEST) -run '^$$' -bench '$(BENCH)' -benchmem -count $(COUNT) $(addprefix ./,$(BENCHED))

# Old and new runs alternate, so that both see the same noise from the machine.
bench-compare: COUNT := 6
bench-compare: ## Compare the microbenchmarks with those of commit BASE, using benchstat
	@set -e; rm -rf bin/compare; mkdir -p bin/compare/base; git archive $(BASE) | tar -x -C bin/compare/base; \
	for p in $(BENCHED); do \
		$(GO) test -c -o bin/compare/$$p/new ./$$p; \
		[ ! -d bin/compare/base/$$p ] || (cd bin/compare/base && $(GO) test -c -o ../$$p/old ./$$p); \
	done; rm -rf bin/compare/base; \
	for i in $$(seq $(COUNT)); do for p in $(BENCHED); do for v in old new; do \
		[ -f bin/compare/$$p/$$v ] || continue; \
		(cd $$p && $(abspath bin/compare)/$$p/$$v -test.run '^$$' -test.bench '$(BENCH)' -test.benchmem -test.benchtime $(BENCHTIME)) >> bin/compare/$$v.txt; \
	done; done; done; \
	$(GO) run $(BENCHSTAT) bin/compare/old.txt bin/compare/new.txt

bench-program:
	@cd bench && $(GO) build -o ../bin/bench .

# Without flags, bench-peers and bench-distance also write their results into bench/results.md.
bench-peers: ARGS ?= $(or $(PEERS),-page bench/results.md -summary docs/benchmarks.md -commit $$(git rev-parse --short HEAD))
bench-distance: ARGS ?= -page bench/results.md -commit $$(git rev-parse --short HEAD)
bench-scale: SUITEARGS = -keys $(KEYS)

bench-%: build bench-program ## Run peers, distance, plugin, reshape, snapshot, increments, scale, strain, cliffs or vault (ARGS=-h lists its flags)
	@bin/bench $* -bin $(BIN) $(SUITEARGS) $(ARGS)

# A brief run of each suite. The vault suite is covered by vault-test.
bench-test:
	cd bench && $(GOTEST) -ldflags=-w -count 1 -timeout 10m ./...

# The earlier name of bench-test.
peers-test: bench-test

profile: build bench-program ## Write a CPU profile of members under load to bin/cpu.pprof
	@bin/bench peers -bin $(BIN) -profile $(PROFILE) -systems ring-http,ring-plugin -rounds 1 -slice 5s \
		-workloads put-1,put-64,get-1,get-64,names-64,counter,locked-64,txn-2,txn-16,put-64-of-5,get-64-of-5,new,names-many
