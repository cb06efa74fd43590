# The commands that matter: `make quick` needs no server and takes seconds; `make test` installs what the tests need and
# runs them all; `make check` is what CI runs.

MODULES    = $(shell go list -m -f '{{.Dir}}')
# The modules with code that are not in the workspace.
OUTSIDE    = tools test/orm test/clientgo test/sim
export PAWL_SERVERS ?= $(HOME)/.cache/pawl/servers
FUZZTIME  ?= 10000x
SIMTIME   ?= 10m
# Four packages at a time keep two processors busy. If tests miss their timeouts on a slow machine, use fewer.
TESTFLAGS ?= -p 4
# In the order of their names, so that those of one backend, which start many servers, do not run side by side.
TESTED     = $(shell go list -f '{{.Name}} {{.ImportPath}}' work | grep -Ev /test/install\|/test/compat\|/conda | sort | cut -d' ' -f2)
# What `make race` runs: all code with goroutines, over one server of each kind.
RACED     := . ./driver/... ./internal/... ./memlock ./filelock ./redlock ./fence/... ./idempotency ./cronlock/... ./admin ./otel \
	./redislock ./redislock/goredis ./redislock/integration/plain ./sqllock/integration/server ./sqllock/tables/integration/plain ./etcdlock \
	./etcdlock/integration/faults ./zklock ./cmd/pawl
# The packages that `make race-short` runs whole.
CORE      := . ./memlock ./fence/... ./idempotency ./otel ./redislock/internal/...
# The packages that run the client suite.
CLIENTS   := ./filelock ./redlock ./internal/drivers/records ./redislock ./redislock/goredis ./sqllock/integration/server \
	./etcdlock/integration/client ./zklock

.PHONY: test-sim simulate replay reverts compat test-conda test-orm quick dist test test-install test-oldest race race-short race-build check deps deps-conda test-tools fmt vet vet-workspace vet-others staticcheck pawlvet tidy fuzz torture torture-short bench bench-peers bench-counts interop-shedlock

# What needs no server: the core and the suites over memory. For while you write.
quick:
	go test . ./driver/... ./memlock ./fence/... ./record ./idempotency ./internal/...

# -count=1, since the test cache does not see the servers, nor pages and programs outside the module of a test.
test: deps
	@dpkg-query -W -f '$${Package} $${Version}\n' redis-server mariadb-server postgresql etcd-server zookeeper 2>/dev/null || true
	@scripts/test.sh '$(TESTED)' -count=1 $(TESTFLAGS)

# The tests of the tools that run the tests.
test-tools: bin/gotestsum bin/testguard
	GOWORK=off go -C tools test -count=1 ./...

# Releases the working tree into a repository of its own, and installs each module from there as a user would.
test-install:
	go test -count=1 -timeout 25m ./test/install

# Builds the released commits from git history: their programs, commands and stored data must still work.
compat: deps deps-conda
	go test -count=1 -timeout 20m ./test/compat

# The servers that Debian lacks: MySQL, other versions of Redis and Valkey, kube-apiserver and SeaweedFS. make test leaves
# out the packages named conda.
test-conda: deps deps-conda
	scripts/test-mysql.sh
	scripts/test-redis-versions.sh
	scripts/test.sh '$(shell go list work | grep /conda)' -count=1 -p 1
	cd test/clientgo && GOWORK=off ../../scripts/test.sh ./... -count=1

# The examples for GORM, sqlx, ent, bun and sqlc: a module outside the workspace, so that make test need not compile them.
test-orm: deps
	cd test/orm && GOWORK=off ../../scripts/test.sh ./...

# The workspace has new versions of the client libraries. This tests the oldest ones, which the modules require.
test-oldest: deps deps-conda
	cd redislock/goredis && GOWORK=off ../../scripts/test.sh ./... -skip 'Conformance|Client'
	cd sqllock && GOWORK=off ../scripts/test.sh ./integration/server -run '^TestConformance$$'
	cd etcdlock && GOWORK=off ../scripts/test.sh . -run '^TestConformance$$'
	cd s3lock && GOWORK=off ../scripts/test.sh ./integration/conda -run 'TestSeaweedFS/^(Probe|Errors|Responses|Cleanup|Pages|Rotation|Race)$$'
	for m in admin cronlock otel; do (cd $$m && GOWORK=off ../scripts/test.sh ./...) || exit; done

# The simulator: docs/internals/simulator.md. Only these targets build with the overlay of the Go runtime.
SIM = GOWORK=off go -C test/sim test -vet=off -count=1 -timeout 30m $$(bin/simoverlay .cache/simoverlay)

# Fixed seeds on every simulated backend, and the conformance of the model of Redis.
test-sim: bin/simoverlay
	$(SIM) . $(SIMFLAGS)

# New seeds, for SIMTIME. Failing programs are shrunk, and saved in .cache/sim.
simulate: bin/simoverlay
	@mkdir -p .cache/sim
	$(SIM) -v -timeout 0 -run '^TestSearch$$' . -for $(SIMTIME) -out $(CURDIR)/.cache/sim $(SIMFLAGS)

# Runs the saved program PROGRAM, and prints its calls and messages.
replay: bin/simoverlay
	@test -f '$(PROGRAM)' || { echo 'name a saved program: make replay PROGRAM=FILE'; exit 1; }
	$(SIM) -v -run '^TestReplay$$' . -program $(abspath $(PROGRAM)) $(SIMFLAGS)

# Puts known faults back, one at a time, and fails unless the simulator finds each. PATCHES names some of them.
reverts: bin/simoverlay
	scripts/reverts.sh $(SIMTIME) $(PATCHES)

# The race detector makes tests three times as slow. For all of them: make test TESTFLAGS=-race.
race: deps
	scripts/test.sh '$(RACED)' -count=1 -race

# The part of it that make check runs: the root package, and the client suite over each backend.
race-short: deps
	scripts/test.sh '$(CORE)' -count=1 -race
	scripts/test.sh '$(CLIENTS)' -count=1 -race -run '^TestClient$$'

# Only compiles for race-short, which make check does while other tests wait for their servers.
race-build:
	go list -race -test -export $(CORE) $(CLIENTS) >/dev/null

check:
	scripts/check.sh

# For people without Go: binaries, Debian packages, checksums. VERSION=vX.Y.Z names a tag of scripts/release; without it, the last commit.
dist:
	scripts/dist $(VERSION)

# Debian packages: servers that the tests start for themselves.
deps:
	scripts/deps.sh
	@# An etcd of the current line is built once, from its own module, and kept in the build cache.
	@GOWORK=off go -C etcdlock/etcdtest/server tool -n go.etcd.io/etcd/server/v3 >/dev/null

# The servers that Debian lacks.
deps-conda:
	scripts/conda.sh

bin/testguard: tools/testguard/main.go
	GOWORK=off go -C tools build -o ../$@ ./testguard

bin/simoverlay: $(wildcard tools/simoverlay/*)
	GOWORK=off go -C tools build -o ../$@ ./simoverlay

bin/gotestsum bin/staticcheck: tools/go.mod tools/go.sum
	GOWORK=off go -C tools build -o ../$@ $$(GOWORK=off go -C tools list tool | grep /$(@F))
	@touch $@

fmt:
	@out=$$(gofmt -l $$(git ls-files '*.go')); test -z "$$out" || { echo "not gofmt-ed:"; echo "$$out"; exit 1; }

vet: vet-workspace vet-others

vet-workspace:
	go vet work

vet-others:
	for m in $(OUTSIDE); do GOWORK=off go -C $$m vet ./... || exit; done
	@# The compiled code is never run. Without inlining it takes a third less time.
	for os in darwin windows; do GOOS=$$os go vet -gcflags='all=-l -dwarf=false' . ./driver ./memlock ./filelock ./fence ./record || exit; done

staticcheck: bin/staticcheck
	@bad=0; for m in $(MODULES); do echo "staticcheck $$m"; (cd $$m && $(CURDIR)/bin/staticcheck ./...) || bad=1; done; exit $$bad
	for m in $(OUTSIDE); do (cd $$m && GOWORK=off $(CURDIR)/bin/staticcheck ./...) || exit; done

# pawl's own code and examples have none of the mistakes that its linter knows.
pawlvet:
	go run ./pawlvet -test=false work

# Every go.mod is tidy, so that what the repository says is what is built.
tidy:
	@bad=0; for m in $(MODULES) $(OUTSIDE) tools/dist; do echo "tidy $$m"; (cd $$m && GOWORK=off go mod tidy -diff) || bad=1; done; exit $$bad

fuzz:
	scripts/fuzz.sh $(FUZZTIME)

# The guarantees, shown by breaking things: every backend and fault, in about half an hour; writes the table in docs/guarantees.md.
torture: deps deps-conda
	go run ./test/faults -seed 1 -duration 10s -pairs 2 -parallel 3 -table docs/guarantees.md

# A minute of it, always the same faults.
torture-short: deps
	go run ./test/faults -seed 1 -duration 6s -parallel 3 -backend redis,postgres,etcd \
		-faults "client killed,hooks blocked,host vanished,maxmemory,address moved"

# One hot key and many held leases on Redis, beside other libraries, in one run of a minute.
bench: deps
	cd test/bench && go run .

# pawl beside its peers, on real servers, in about a quarter of an hour; writes docs/benchmarks.md.
bench-peers: deps deps-conda
	cd test/bench && go run . -peers ../../docs/benchmarks.md

# The counts that have little noise, on every backend; fails if one is above its goal.
bench-counts: deps deps-conda
	cd test/bench && go run . -counts || { echo 'once more: something else may have disturbed the counts'; go run . -counts; }

# sqllock/tables beside ShedLock itself, which Maven downloads (Debian's packages maven and default-jdk-headless).
interop-shedlock: deps
	@command -v mvn >/dev/null || { echo "please install maven"; exit 1; }
	cd sqllock/tables && go test -count=1 -tags maven -timeout 10m ./integration/interop
