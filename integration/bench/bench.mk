# The Makefile includes this file. docs/benchmarks.md describes the benchmarks.

##@ Benchmark

BENCH     = .
BENCHTIME = 200ms
COUNT     = 3
KEYS      = 1000000
BENCHED   = chord chord/ring chord/internal/store mesh \
	$(patsubst %/,%,$(sort $(dir $(shell git grep -l '^func Benchmark' -- 'chord/internal/*_test.go'))))

bench: ## Run the Go microbenchmarks that match BENCH, COUNT times each
	$(call test,.) -run '^$$' -bench '$(BENCH)' -benchmem -count $(COUNT) $(addprefix ./,$(BENCHED))

bench-compare: BASE = HEAD
bench-compare: COUNT = 6
bench-compare: ## Compare the microbenchmarks with those of commit BASE, using benchstat
	@integration/bench/compare $(BASE) $(COUNT) '$(BENCH)' $(BENCHTIME) $(BENCHED)

bench-program:
	@$(GO) -C integration/bench build -o ../../bin/bench .

# Without flags, these suites also write their results into the pages.
bench-peers: ARGS = $(or $(PEERS),-page integration/bench/results.md -summary docs/benchmarks.md -commit $$(git rev-parse --short HEAD))
bench-distance: ARGS = -page integration/bench/results.md -commit $$(git rev-parse --short HEAD)
bench-helpers: ARGS = -page docs/benchmarks.md
bench-scale: SUITEARGS = -keys $(KEYS)

bench-%: build bench-program ## Run peers, distance, plugin, reshape, snapshot, increments, scale, strain, cliffs, helpers or vault (ARGS=-h lists its flags)
	@bin/bench $* -bin $(BIN) $(SUITEARGS) $(ARGS)

profile: build bench-program ## Write a CPU profile of members under load to bin/cpu.pprof
	@bin/bench peers -bin $(BIN) -profile bin/cpu.pprof -systems ring-http,ring-plugin -rounds 1 -slice 5s \
		-workloads put-1,put-64,get-1,get-64,names-64,counter,locked-64,txn-2,txn-16,put-64-of-5,get-64-of-5,new,names-many
