# The Makefile includes this file. It has the checks that CI does not run.

##@ Further checks of release-check

openbao-test: ## Test an official OpenBao on the PostgreSQL socket (needs bao on PATH)
	@command -v bao >/dev/null || { echo "bao is missing; install OpenBao, and put it on PATH" >&2; exit 1; }
	$(STOCK) -args -server=bao

verify: ## Check that go.mod is tidy, and that no module was changed after its download
	$(GO) mod tidy -diff
	$(GO) mod verify

upgrade-test: $(addprefix bin/released/,$(VERSIONS)) ## Test the upgrade from each earlier release, under write load
	$(UPGRADE) -run TestUpgrade ./integration

# The adapter requires the oldest SDK of OpenBao that it supports. This is the newest.
BAO_SDK = v2.7.1
adapters-long-test: ## Run the slowest tests of the adapters, and all on Vault's older SDK and OpenBao's newer one
	$(call test,backend/vault) -timeout 30m -run ^TestLong ./...
	$(call test,backend/vault) -timeout 30m $(SDK09) ./...
	$(call test,backend/openbao) -timeout 60m -run ^TestLong ./...
	mkdir -p bin/baosdk && cp backend/openbao/go.mod backend/openbao/go.sum bin/baosdk
	$(GO) mod edit -require github.com/openbao/openbao/sdk/v2@$(BAO_SDK) bin/baosdk/go.mod
	$(call test,backend/openbao) -timeout 60m -mod=mod -modfile=$(abspath bin/baosdk/go.mod) ./...

postgres-test: need-postgresql ## Run the suites of OpenBao's SDK on the PostgreSQL socket and on PostgreSQL
	$(call test,backend/openbao) -count 1 -timeout 40m -parallel 6 -tags postgres -run '^Test(Long)?Postgres' . $(ARGS)

vault-test: ## Build Vault with the adapter, and test three servers on it and on Consul's API
	$(GO) -C integration/hosts/vault vet -tags vaultsdk09 ./server
	$(call test,integration/hosts/vault) -count 1 -timeout 40m -tags vaultsdk09 .

# A module can have only one release of pgx 5, and ours is newer than those of the hosts.
PGX = v5.10.0
clients-test: need-patroni need-postgresql ## Test Consul's Go client, dskit, consul-template, Patroni and the hosts' drivers
	$(call test,integration/clients) -count 1 -timeout 10m -v ./...
	mkdir -p bin/pgx && cp integration/clients/go.mod integration/clients/go.sum bin/pgx
	$(GO) mod edit -replace github.com/jackc/pgx/v5=github.com/jackc/pgx/v5@$(PGX) bin/pgx/go.mod
	$(call test,integration/clients) -count 1 -timeout 5m -mod=mod -modfile=$(abspath bin/pgx/go.mod) ./drivers

node-test: export PATH := $(abspath bin/node/bin):$(PATH)
node-test: need-node ## Test a host and a plugin written in Node.js
	cd integration/hosts/node && npm ci --ignore-scripts --no-audit --no-fund
	$(call test,.) -count 1 -timeout 5m -tags node ./integration/hosts/node

kubernetes-test: export PATH := $(abspath bin/kubernetes/bin):$(PATH):/usr/sbin
kubernetes-test: need-kubernetes need-iproute2 ## Test the Helm chart and the example's Deployment with a real API server
	$(call test,.) -count 1 -timeout 15m -parallel 6 -tags kubernetes ./integration/kubernetes $(ARGS)

image-test: ## Build the container image, and run it in Linux user namespaces
	$(call test,$(PACKAGING)/image) -count 1 -timeout 10m ./...

s3-test: export PATH := $(abspath bin/s3/bin):$(PATH)
s3-test: need-s3 ## Test snapshots with SeaweedFS and age
	$(call test,.) -count 1 -timeout 10m -tags s3 -run TestS3 ./agent/command

bench-test: ## Run each benchmark suite briefly
	$(call test,integration/bench) -count 1 -timeout 10m ./...

regress: build bench-program last-release ## Fail if this checkout serves less or costs more than the last release, or than RELEASE (ARGS=-short)
	bin/bench regress -bin $(BIN) -base bin/released/$(RELEASE) $(ARGS)

rollout-test: need-iproute2 ## Count through 20 rollouts and 10 changes of size of examples/service, in network namespaces (ARGS=-interval=2m adds an hour of faults)
	$(call test,.) -count 1 -timeout 2h -v -run '^TestRollouts$$' ./integration -args -resizes=10 $(ARGS)

MINUTES = 10
DELAY   = 0
soak: build ## Inject random faults and ring changes for MINUTES (SEED=n repeats a schedule, DELAY=20ms adds distance)
	$(call test,.) -timeout 0 -count 1 -v -run TestSoak ./integration/internal/soak -args -minutes=$(MINUTES) -seed=$(SEED) -delay=$(DELAY) -binary=$(abspath $(BIN))

model: need-spin need-gcc ## Check the Spin model of votes, with and without each rule
	chord/internal/protocol/vote/model/check

mutations: ## Disable each rule of the ring's protocols and each barrier in turn, and check that a test fails
	$(call test,.) -timeout 60m -tags mutation -run TestMutations ./chord/internal/barrier ./chord/internal/sim/ringsim ./chord/internal/sim/txnsim ./chord/internal/protocol/vote ./internal/backup/increment

# Too few seeds reach the rule earlyready. TestReapingWithFloor checks it.
FLOOR_RULES = stayput,nofloor,onebyone,latereplace,latereap,stopinchange,stopbeforejoin,stopapart
deploy-mutations: ## Disable rules of a ring with a floor in turn, and check that one of 200 simulated deployments fails
	$(MAKE) sim-deploy SEEDS=200 SEED=1 ARGS='-rules $(FLOOR_RULES)'

sim-full: ## Run 300 seeds of each scenario of ringsim, and 500 of txnsim
	$(call test,.) -timeout 60m ./chord/internal/sim/ringsim -args -seeds=300
	$(call test,.) -timeout 60m ./chord/internal/sim/txnsim -args -seeds=500

race-rest: need-gcc ## Run the tests of all shipped packages under the race detector
	$(call test,.) -race -cpu 1 -parallel 1 -timeout 90m ./chord
	$(call test,.) -race -p 1 -parallel 1 -timeout 60m $(filter-out ./chord $(TOOLING),$(PACKAGES))

FUZZTIME = 10s
fuzz: ## Run each fuzz target for FUZZTIME
	@targets=$$(git grep -oE '^func Fuzz\w+' -- '*_test.go') && echo "$$targets" | while IFS=': ' read -r file _ name; do \
		$(call test,$${file%/*}) -run '^$$' -fuzz "^$$name\$$" -fuzztime $(FUZZTIME) </dev/null || exit 1; done

vm-test: build need-vault need-qemu bin/guide/guest.disk bin/guide/0.7.0 ## Follow the manual's first year in a qemu guest (needs root)
	$(GUIDEPACKAGES)
	$(GO) -C $(PACKAGING)/image run . -arch amd64 $(GUIDE)/packages $(built-version)
	$(call test,.) -count 1 -timeout 3h -parallel 3 -v -tags guide ./integration/guide $(ARGS) -args $(GUIDEFLAGS) -released=$(GUIDE)/0.7.0 -guest

bin/guide/guest.disk: integration/guide/testdata/image integration/guide/testdata/lab.service bin/guide/machine.tar | need-mmdebstrap need-qemu
	$< guest $(@D)

# The package of a release, built by that release's own script.
bin/guide/0.7.0:
	rm -rf $(GUIDE)/.source && git clone -q --shared --no-checkout . $(GUIDE)/.source
	cd $(GUIDE)/.source && git checkout -q $(call commit-of,$(@F)) && $(PACKAGING)/build bin/package linux/amd64 $(@F)
	mkdir $@ && mv $(GUIDE)/.source/bin/package/*.deb $@ && rm -rf $(GUIDE)/.source

# Each commit has 1,000 seeds of its own, which run in batches of 100.
new-seeds-%: SEED = $(shell echo $$((0x$$(git rev-parse --short=10 HEAD) * 1000 + $* * 100)))
new-seeds-%:
	$(MAKE) -k sim-node sim-deploy sim-hosts sim SEEDS=100 SEED=$(SEED)

##@ Other checks

sim: SEEDS = 2000
sim: ## Run SEEDS ring simulations, starting at SEED (SEEDS=0 runs until one fails)
	$(call test,.) -timeout 0 -count 1 -v -run TestSeeds ./chord/internal/sim/ringsim -args -seeds=$(SEEDS) -seed=$(SEED)

RULES = all
sim-rules: SEEDS = 300
sim-rules: ## Disable each of RULES in turn, and report after how many of SEEDS whole-node simulations one fails
	$(RUNSEEDS) -seeds $(SEEDS) -seed $(SEED) -rules $(RULES) $(ARGS)

# Its result depends on the day and not only on the commit, so release-check does not record it.
vulncheck: ## Look for known vulnerabilities in the binary and the adapters (needs access to vuln.go.dev)
	GOBIN=$(abspath bin) $(GO) install golang.org/x/vuln/cmd/govulncheck@v1.11.0
	bin/govulncheck ./cmd/chord-plugin
	bin/govulncheck -C backend/vault .
	bin/govulncheck -C backend/openbao .
