# Run `make help` for the main targets. CONTRIBUTING.md describes the others.

GO ?= go
export GO

# The command line can set these. The environment cannot, so it cannot weaken a check by accident.
ARGS   =
SERVER =
SEED   = 1
PGO    = off

BIN := bin/chord-plugin

# Each set of build flags compiles every dependency again, so all targets use the same. Like a release, they have neither
# cgo nor debug information. The compiler and the linker need less CPU time if they collect garbage less often.
export CGO_ENABLED = 0
export GOFLAGS := $(shell $(GO) env GOFLAGS) -gcflags=all=-dwarf=false -ldflags=-w '-toolexec=env GOGC=400'

# $(call test,MODULE) runs tests. It skips vet because `make lint` runs it, and on a cold cache it analyzes every dependency.
# archtest reads these commands from `make -n`, so give each one a line of its own.
test = $(GO) -C $(1) test -vet=off

# A target is listed if it has a "## description". A "##@" line starts a group.
help:
	@awk -F ':.*## ' '/^##@ / {printf "%s%s:\n", gap, substr($$0, 5); gap = "\n"} \
		/^[a-z0-9%-]+:.*## / {sub(/%/, "SUITE", $$1); printf "  %-18s %s\n", $$1, $$2}' $(MAKEFILE_LIST)

##@ Build and run

build: ## Build bin/chord-plugin
	$(GO) build -pgo=$(PGO) -o $(BIN) ./cmd/chord-plugin

run: build ## Demo: start five members and a host, then kill two members (KEEP=1 leaves the ring up)
	@$(GO) build -o bin/demo ./integration/demo
	@KEEP=$(KEEP) bin/demo -bin $(BIN)

# SERVER is the name or path of a Vault or OpenBao binary. Tests run in other directories.
server = $(if $(findstring /,$(SERVER)),$(abspath $(SERVER)),$(SERVER))

vault-demo: ## Demo: run three servers and kill the active one (uses SERVER, vault or bao if on PATH; ADAPTER=1 builds Vault)
	@$(GO) -C integration/hosts/vault run ./demo -server="$(server)" $(if $(filter-out 0,$(ADAPTER)),-adapter)

PACKAGING := cmd/chord-plugin/package
built-version = "$$($(BIN) version -short)"

package: build ## Build a .deb, an archive, an image and a binary for Linux on amd64 and arm64 in bin/package (VERSION is optional)
	@for arch in amd64 arm64; do PGO="$(PGO)" $(PACKAGING)/build bin/package linux/$$arch $(or $(VERSION),$(built-version)) || exit 1; done
	@$(GO) -C $(PACKAGING)/image run . -context "$(abspath bin/package)" $(or $(VERSION),$(built-version))

release: ## Build the files of a release in bin/release, once release-check has passed (needs VERSION=1.2.3)
	@PGO="$(PGO)" $(PACKAGING)/release "$$VERSION"

generate: ## Regenerate the gRPC code (needs protoc, from Debian's protobuf-compiler)
	$(GO) generate ./plugin/proto

clean: ## Remove build output, and the results of release-check
	rm -rf bin

##@ Test

# The tests of these packages are about the manual, the packaging, the examples, the simulations and the test tools.
TOOLING = ./$(PACKAGING) ./docs% ./examples/% ./integration/% ./chord/internal/sim/% ./internal/host/hostsim \
	$(addprefix ./internal/testutil/,affected archtest fuzzseed history measure runchecks)

# The tests of chord and of the commands also exercise these packages, whose own tests take minutes to build.
COMPONENTS = $(filter-out ./chord/internal/protocol/%,$(filter ./chord/internal/% ./agent/internal/% ./agent/command/internal/%,$(PACKAGES)))

# The packages that take longest start first. Several mostly wait, so more packages run at once than there are cores.
FIRST    = ./chord ./plugin ./plugin/plugintest ./agent/command ./backend/hosting ./mesh
TESTED   = $(shell $(GO) list -find -f '{{if or .TestGoFiles .XTestGoFiles}}{{.ImportPath}}{{end}}' ./...)
PACKAGES = $(FIRST) $(filter-out $(FIRST) ./integration,$(TESTED:github.com/chord-plugin/chord-plugin/%=./%))
SLOW     = $(shell sed -n 's,/,$$/^,g; s,^Test.*,^&$$,p' .ci/slow-tests | paste -sd '|' -)
UNIT     = $(call test,.) -timeout 30m -p 4 -parallel 6

test: build ## Run the cheap tests of the shipped packages, in four minutes
	@$(UNIT) -short -skip '$(SLOW)' $(filter-out $(TOOLING) $(COMPONENTS),$(PACKAGES))

BASE = main
quick: ## Run the short tests of the packages that are affected by changes that are uncommitted or not in BASE (main)
	@packages=$$($(GO) run ./internal/testutil/affected $(BASE)) || exit 1; \
	packages=$$(echo "$$packages" | grep -vx ./integration) || { echo "no package is affected by the changes since $(BASE)"; exit; }; \
	$(UNIT) -short -skip '^TestSoak$$' $$packages

# Every test belongs to one of these checks; archtest enforces that. Those in the background need only CPU time. They
# run beside the tests with real processes, which mostly wait.
CI            = build integration stock-test guide-test ui-test last-upgrade-test test test-full adapters-test race
CI_BACKGROUND = last-release precompile lint sim-hosts host-mutations sim-node sim-deploy
NEW_SEEDS     = $(addprefix new-seeds-,0 1 2 3 4 5 6 7 8 9)
RELEASE_ONLY  = openbao-test verify upgrade-test adapters-long-test postgres-test vault-test clients-test node-test \
	kubernetes-test image-test s3-test bench-test regress rollout-test soak model mutations deploy-mutations sim-full race-rest fuzz vm-test $(NEW_SEEDS)

COMMIT     = $(shell git rev-parse HEAD)
WEAKENING  = $(strip $(filter-out GO=%,$(MAKEOVERRIDES)) $(filter -short% -run=% -skip=% -list=% -count=0 -test.%,$(GOFLAGS)) \
	$(if $(INTEGRATION_BINARY),INTEGRATION_BINARY))
RUN_CHECKS = $(if $(WEAKENING),$(error make $@ runs each check as it is defined; remove $(WEAKENING))) \
	bin/runchecks -background '$(CI_BACKGROUND)'

ci: runchecks ## Run the checks of each change, in 45 minutes (needs root on Debian; installs what is missing)
	rm -rf bin/ci
	$(RUN_CHECKS) -dir bin/ci -timeout 45m $(CI)

release-check: runchecks ## Run every check on this commit, which takes hours; run it again to continue
	$(RUN_CHECKS) -dir bin/release-check/$(COMMIT) -commit $(COMMIT) -timeout 4h $(CI) $(RELEASE_ONLY)

runchecks:
	$(GO) build -o bin/runchecks ./internal/testutil/runchecks

##@ Checks of ci

test-full: ## Run all tests of the main module that need no other software, at their full sizes
	@$(UNIT) -skip '^TestSoak$$' $(PACKAGES)

# $(call lint,MODULE,ARGS) runs vet and staticcheck, tests included.
lint   = cd $(1) && $(GO) vet $(2) && GOGC=400 GOMEMLIMIT=2GiB $(abspath bin/staticcheck) $(2)
TAGGED = -tags guide,kubernetes,mutation,node,nodesim,s3,stock \
	$(addprefix ./,$(sort $(dir $(shell git grep -lE '^//go:build (guide|kubernetes|mutation|node|nodesim|s3|stock)$$' -- '*.go'))))

# The build of a host that the guides describe, without embedded mode, and the build for Vault's older SDK.
PLUGINONLY := -tags chordpluginonly
SDK09      := -modfile=sdk09.mod -tags vaultsdk09

# Some files get only gofmt here, because checking them would compile every dependency again: those for other systems,
# for -race or for builds with cgo, and integration/hosts/vault/server, which links Vault. vault-test vets that one.
lint: ## Run gofmt, go vet and staticcheck on all modules, and check what hosts link
	@out=$$(gofmt -l $$(git ls-files '*.go')); if [ -n "$$out" ]; then echo "these files need gofmt:"; echo "$$out"; exit 1; fi
	GOBIN=$(abspath bin) $(GO) install honnef.co/go/tools/cmd/staticcheck@v0.8.2
	$(call lint,.,./...)
	$(call lint,.,$(TAGGED))
	$(call lint,.,$(PLUGINONLY) ./backend/hosting)
	$(call lint,backend/vault,./...)
	$(GO) -C backend/vault vet $(SDK09) ./...
	$(call lint,backend/openbao,-tags postgres ./...)
	$(call lint,integration/bench,./...)
	$(call lint,$(PACKAGING)/image,./...)
	$(call lint,integration/clients,./...)
	$(call lint,integration/ui,./...)
	$(call lint,integration/hosts/vault,-tags vaultsdk09 . ./demo)
	$(call test,.) -count 1 -run 'TestPluginOnlyBuild|TestHostsLink' ./internal/testutil/archtest -args -all-modules
	$(call test,.) -count 1 -run TestGoPrograms ./docs/hosts -args -vet-programs

RACED = ./backend/hosting ./internal/locking ./internal/backup ./internal/host/mirror ./internal/host/pgsocket ./internal/host/hostsim \
	./internal/host/supervisor ./mesh $(addprefix ./chord/internal/,core feed replica watch)

# The race detector needs cgo. All timers of a synctest bubble share one context of the detector, which can crash if two
# fire at once, so tests with many timers get one thread.
race race-rest: export CGO_ENABLED = 1
race: need-gcc ## Run the socket, hosting, the mirror, the backups and the core of a node under the race detector
	$(call test,.) -race -cpu 1 -timeout 30m $(RACED)

# This fills Go's cache for later checks, and checks nothing that they do not.
precompile: need-gcc
	$(GO) list -export -deps -test ./... >/dev/null
	CGO_ENABLED=1 $(GO) list -export -deps -test -race $(RACED) >/dev/null

RUNSEEDS = $(GO) run ./chord/internal/sim/runseeds -go "$(GO)"

sim-node: SEEDS = 60
sim-node: ## Run SEEDS simulations of whole nodes, starting at SEED (ARGS=-cover reports their coverage)
	$(RUNSEEDS) -seeds $(SEEDS) -seed $(SEED) $(ARGS)

sim-deploy: SEEDS = 16
sim-deploy: ## Run SEEDS simulations of an orchestrator that replaces and scales the members, starting at SEED
	$(RUNSEEDS) -dir bin/deploysim -seeds $(SEEDS) -seed $(SEED) $(ARGS) -- -scenario deployment

sim-hosts: SEEDS = 50
sim-hosts: ## Run SEEDS simulations of servers on the socket and on an adapter, starting at SEED
	$(RUNSEEDS) -sim hosts -seeds $(SEEDS) -seed $(SEED) $(ARGS)

host-mutations: ## Disable each rule of the socket, hosting and the mirror in turn, and check that a test or one of 50 seeds fails
	$(RUNSEEDS) -sim hosts -seeds 50 -rules all $(ARGS)

adapters-test: ## Test the adapters for Vault and OpenBao on their current SDKs, also without embedded mode
	$(call test,backend/vault) -timeout 20m -skip ^TestLong ./...
	$(call test,backend/openbao) -timeout 20m -skip ^TestLong ./...
	$(call test,.) $(PLUGINONLY) -run 'Stanza|Setting|Embedded|InMemory|Zone' ./backend/hosting
	$(call test,backend/vault) $(PLUGINONLY) -run '^Test(Backend|FactoryErrors)$$' .
	$(call test,backend/openbao) $(PLUGINONLY) -run '^Test(Backend|FactoryErrors)$$' .

integration: need-iproute2 ## Test rings of agents under kills, freezes, partitions and full disks, and rollouts of a service
	$(call test,.) -count 1 -timeout 20m -parallel 2 ./integration

RELEASED := 0.1.0=0ea9599bcb06ad7d753edd0dfd7332280ee22d6f 0.2.0=c40638e4e6dc1fd173fd3fa0edb5c693be80db42 \
	0.3.0=778ba2a36e43327a076f92a99d271194484e57de 0.4.0=2d8b50af38601d23ca2987e9106278a4d82a3de8 \
	0.5.0=d0662afcd121ba54f63da1384bed8aa633552231 0.6.0=70415a7890ea8dde7492e7391486b902ab777ee0 \
	0.7.0=28ba4b623f05a75738799242669f7c0d43bd2136
VERSIONS := $(foreach r,$(RELEASED),$(firstword $(subst =, ,$(r))))
RELEASE  := $(lastword $(VERSIONS))
commit-of = $(or $(lastword $(subst =, ,$(filter $(1)=%,$(RELEASED)))),$(error $(1) is not a release; choose from $(VERSIONS)))
UPGRADE   = INTEGRATION_RELEASED=$(abspath bin/released) $(call test,.) -count 1 -timeout 10m -v

bin/released/%:
	.ci/build-commit $(call commit-of,$*) $@

last-release: bin/released/$(RELEASE)
last-upgrade-test: last-release ## Test a rolling upgrade from the last release and the way back, under write load
	$(UPGRADE) -run '^TestUpgrade(Rolling|KeepsCLIs)$$/^$(RELEASE)$$' ./integration

stock-test openbao-test guide-test vm-test: export PATH := $(PATH):$(abspath bin/stock/bin):/usr/sbin
STOCK = $(call test,.) -count 1 -timeout 20m -parallel 6 -tags stock ./integration/stock $(ARGS)

stock-test: $(if $(SERVER),,need-vault need-old-vault) ## Test official Vault, or SERVER, on the PostgreSQL socket
	$(STOCK) -args $(if $(SERVER),-server=$(server),-server=vault -old-server=$(abspath bin/stock-1.19/bin/vault))

GUIDE      := $(abspath bin/guide)
GUIDEFLAGS := -images=$(GUIDE) -packages=$(GUIDE)/packages

# This builds the package in an empty directory, because the manual installs chord-plugin_*.deb.
GUIDEPACKAGES = rm -rf $(GUIDE)/packages && PGO="$(PGO)" $(PACKAGING)/build $(GUIDE)/packages linux/amd64 $(built-version)

guide-test: build need-vault bin/guide/machine.tar ## Follow the first day's guide on containers with systemd (needs root)
	$(GUIDEPACKAGES) $(BIN)
	$(call test,.) -count 1 -timeout 20m -tags guide -run TestGuide ./integration/guide $(ARGS) -args $(GUIDEFLAGS)

bin/guide/machine.tar: integration/guide/testdata/image | need-mmdebstrap
	mkdir -p $(@D) && $< machine $(@D)

ui-test: need-chromium ## Test the web UI in Chromium, with screenshots in bin/ui
	$(call test,integration/ui) -count 1 -timeout 10m -v ./...

need-%:
	@.ci/install $*

include .ci/release.mk integration/bench/bench.mk

# No target is a file, except those below bin/.
.PHONY: $(shell sed -n '/ = /d; s/^\([a-z][a-z0-9-]*\):.*/\1/p' $(MAKEFILE_LIST))
