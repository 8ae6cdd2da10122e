# All targets work in a clean checkout on Debian 12 with Go 1.27. `make help-all` lists them.

SHELL       := bash
.SHELLFLAGS := -euo pipefail -c
.DEFAULT_GOAL := help

# Tests and checks use the same build flags as the shipped binaries, so that they share the build cache.
export CGO_ENABLED := 0
export GOFLAGS     := $(filter-out -trimpath,$(GOFLAGS)) -trimpath

VERSION  := $(shell cmd/internal/packaging/version/describe.sh version)
COMMANDS := ./cmd/rollcalld ./cmd/rollcall ./cmd/rollcall-vmd
FUZZTIME ?= 50000x
SECONDS  ?= 60
RACKS    ?= 40
SIZES    ?= 1950,2000,10240,63488
STATICCHECK := honnef.co/go/tools/cmd/staticcheck@v0.8.2
REVIVE      := github.com/mgechev/revive@v1.18.0
# LESS_GC lets the compiler and the linters use more memory, which saves about a fifth of their CPU time. It must not
# reach the daemons that tests start.
LESS_GC     := GOGC=400
PYTHON_SOURCES := rollcall setup.py $(abspath $(wildcard docs/*.py tests/python/*.py tests/e2e/testdata/*.py))

# list prints the targets of the first $1 sections.
list = awk -F ':.*\#\# ' '/^\#\#\# / { if (++n > $1) exit; print (n > 1 ? "\n" : "") substr($$0, 5) } \
	/^[a-z0-9-]+:.*\#\# / { printf "  %-21s %s\n", $$1, $$2 }' Makefile

.PHONY: help help-all
help:
	@$(call list,1); printf '\n"make help-all" also lists the demos, the benchmarks and the single checks.\n'
help-all:
	@$(call list,99)

### Everyday targets

# ldflags returns the linker's flags for an architecture. rollcall gets an entry point that records which signals are
# ignored, because the Go runtime replaces that state (see cmd/internal/host/proctree/ignored.go).
STAMP   := -X rollcall/cmd/internal/packaging/version.stamp=$(VERSION)
ldflags  = -ldflags '$(STAMP)' $(if $(filter amd64 arm64,$1),-ldflags './cmd/rollcall=$(STAMP) -E rollcall_entry')

.PHONY: build
build: ## build the commands into bin/ (needs only Go)
	go build -buildvcs=false $(call ldflags,$(shell go env GOARCH)) -o bin/ $(COMMANDS) ./tests/lab/rollcall-lab

.PHONY: run
run: bpffs build ## demo: crash a member and then the leader of 16 nodes (root)
	bin/rollcall-lab run

# LONG matches the tests that begin with must.NeedTime. The flag -short would not do, because it also makes the property
# tests check fewer cases. MECHANISMS matches the end-to-end tests that follow a line //rollcall:mechanism.
grep-tests := grep -r --include='*_test.go' --exclude-dir=bin
names-of    = ($(shell $(grep-tests) -h $1 | grep -oP '^func \KTest\w+' | sort -u | paste -sd '|'))
LONG        = $(call names-of,-B1 must.NeedTime .)
MECHANISMS  = $(call names-of,-A1 '^//rollcall:mechanism ' tests/e2e)

# These patterns match the directories whose tests use simulated time. The LARGE ones simulate thousands of nodes.
SIMULATED := control|tests/(explore|mutants|sim|tidy|world)
LARGE     := cmd/internal/health/degraded/sim|tests/scale
packages-in     = $(shell go list -e ./... | grep -E '^rollcall/($1)(/|$$)')
packages-not-in = $(shell go list -e ./... | grep -vE '^rollcall/($1)(/|$$)')

# Each layer of tests is defined by its arguments for go test. The layers divide the tests by complements, so every test
# is in one of them, and CI runs them all. Unit tests mostly wait, so four packages run at a time. Packages that run
# clusters would starve each other on a small machine, so they run one at a time. End-to-end results are never cached,
# because the cache does not track the daemons that those tests build. Layers with a low priority get a long timeout,
# because it also counts the time in which the other layers use the CPUs.
short       = -skip '^$(LONG)$$'
unit        = $(short) -p 4 $(call packages-not-in,$(SIMULATED)|$(LARGE)|dataplane|tests/e2e)
data-planes = $(short) -p 1 ./dataplane/...
simulated   = $(short) -p 1 -exec '$(GIVING_WAY)' -timeout 1h $(call packages-in,$(SIMULATED))
large       = $(short) -p 1 -timeout 1h $(call packages-in,$(LARGE))
mechanisms  = -run '^$(MECHANISMS)$$' -count=1 ./tests/e2e/...
end-to-end  = -skip '^($(LONG)|$(MECHANISMS))$$' -count=1 ./tests/e2e/...
long        = -run '^$(LONG)$$' -p 1 -timeout 1h $(sort $(dir $(shell $(grep-tests) -lE --exclude-dir=e2e '^func $(LONG)\b' .)))
stress      = -run '^$(LONG)$$' -count=1 ./tests/e2e/...

# These layers repeat tests of the layers above.
quick           = $(short) -p 4 ./tests/tidy ./control/... ./view/... ./cmd/internal/daemon/api ./cmd/internal/health/degraded
race-unit       = -race -count=1 $(unit)
race-planes     = -race -count=1 $(data-planes)
race-end-to-end = $(short) -count=1 -timeout 1h ./tests/e2e

# REPORT prints the progress of a layer, and a summary. The summary of a target in RUNS covers all layers that its
# recipe starts, so that recipe must be a single command line. See tests/testreport.
REPORT := tests/testreport/testreport.sh
RUNS   := test test-long test-race fuzz test-site test-vms-debian13 test-upgrade test-arm64 test-job-scripts test-python
$(RUNS): private SHELL = $(REPORT) run $@ bash
LAYER   = $(REPORT) layer $@
GO_TEST = $(LAYER) go test -json

# Tests with simulated time take the CPU time that the tests with real clocks leave idle. Those of `make test` keep
# enough priority to finish on a busy computer. Their heaps are so small that they would spend a fifth of their time in
# GC with the default GOGC.
GIVING_WAY := env GOGC=600 nice -n 10
WHEN_IDLE  := GOGC=600 nice -n 19
IN_TURN    := --no-print-directory -j1 -k

.PHONY: check
check: layer-quick ## test the pure packages, the API and the rules of the tree, in a minute

# The pipeline carries no data. It runs both commands in the foreground, so that Ctrl-C ends both.
.PHONY: test
test: bpffs-if-root ## also run go vet, the unit tests and an end-to-end test of each mechanism, in five minutes (root, or tests skip)
	@{ $(MAKE) $(IN_TURN) layer-simulated vet >&3 | \
		$(MAKE) $(IN_TURN) layer-unit layer-data-planes layer-mechanisms; } 3>&1

.PHONY: test-long
test-long: bpffs-if-root ## run all tests that `make test` omits: random searches, large simulations, mutants and the other end-to-end tests
	@{ $(MAKE) $(IN_TURN) searches >&3 | $(MAKE) $(IN_TURN) layer-end-to-end layer-stress; } 3>&1

.PHONY: searches
searches:
	@$(WHEN_IDLE) $(MAKE) $(IN_TURN) layer-large layer-long

# The compiler and the linker get a low priority, so that they do not delay the tests that are already running. The
# target vet includes the checks that -vet=off omits. TESTFLAGS=-count=1 ignores cached results.
LAYER_FLAGS = -json -vet=off -toolexec 'env $(LESS_GC) nice -n 10' -timeout 20m
layer-race-unit layer-race-planes: export CGO_ENABLED := 1
layer-race-end-to-end: export ROLLCALL_RACE := 1
layer-%:
	@$(REPORT) layer $* go test $(LAYER_FLAGS) $($*) $(TESTFLAGS)

.PHONY: lint
lint: vet lint-python ## check format, go.mod, vet, staticcheck, revive, flake8 and mypy
	@unformatted=$$(gofmt -l .); \
	if [[ -n $$unformatted ]]; then printf 'not formatted, run gofmt -w:\n%s\n' "$$unformatted"; exit 1; fi
	go mod tidy -diff
	cd tests/memberlist && go mod tidy -diff
	$(LESS_GC) go run $(STATICCHECK) ./...
	$(LESS_GC) go run $(REVIVE) -config .ci/revive.toml $(addsuffix /...,cmd control dataplane tests view)

.PHONY: generate
generate: bpf-tools ## compile the BPF programs (installs clang if it is missing)
	go generate ./dataplane/...

.PHONY: soak
soak: ## run the simulators and explorers with new seeds, for SECONDS (60) in total
	go run ./tests/soak -during $(SECONDS)s

.PHONY: bench
bench: bpffs bench-tools build bin/lab-memberlist ## compare detection, false removals, cost and noise with memberlist and corosync, in about 30 minutes (root; installs corosync)
	bin/rollcall-lab bench --peer bin/lab-memberlist --corosync corosync --json bin/bench.json $(BENCHFLAGS)

.PHONY: packages
packages: build manual ## build a .deb, an .rpm and an archive for users into bin/packages/
	cmd/internal/packaging/packages.sh

# PARTS lists CI, and the checks that take too long for CI or need a quiet computer.
PARTS := ci test-race test-vm test-site test-upgrade test-manual test-degraded sim-degraded test-256 test-arm64 test-host-check
PARTS += test-vm-differential test-fabrics test-job-scripts test-private test-applications test-python test-reference-site
PARTS += test-vms-debian13 test-cloud-image test-alerts long-soak

.PHONY: test-release
test-release: root ## run CI, a soak and all slow checks, or only PARTS; takes hours (root; installs many packages; needs micromamba)
	.ci/install-tools
	@set -- $(PARTS); failed=; \
	ROLLCALL_RESULTS=$$(mktemp -d -t rollcall-results-XXXXXX); trap 'rm -rf "$$ROLLCALL_RESULTS"' EXIT; trap 'exit 130' INT; \
	export ROLLCALL_RESULTS ROLLCALL_REQUIRE_BPF=1 ROLLCALL_FORBID_INCONCLUSIVE=1; \
	while (($$#)); do \
		echo "=== $$1; to resume here, run: make test-release PARTS='$$failed$$*'"; \
		$(REPORT) part $$1 $(MAKE) $(IN_TURN) $$1 TESTFLAGS="-count=1 $${TESTFLAGS-}" || failed+="$$1 "; \
		shift; \
	done; \
	$(REPORT) summary "$$ROLLCALL_RESULTS" || [[ -n $$failed ]]; \
	[[ -z $$failed ]] || { echo "to repeat the parts that failed, run: make test-release PARTS='$${failed% }'"; exit 1; }

### Installation

PREFIX ?= /usr/local

.PHONY: install
install: build manual ## install Rollcall below PREFIX (/usr/local), optionally inside DESTDIR
	PREFIX='$(PREFIX)' DESTDIR='$(DESTDIR)' cmd/internal/packaging/install.sh

.PHONY: uninstall
uninstall: ## remove the installed files, but keep the configuration and keys
	PREFIX='$(PREFIX)' DESTDIR='$(DESTDIR)' cmd/internal/packaging/install.sh --remove

.PHONY: manual
manual: ## write the man pages, manual, shell completions and copyright file into bin/manual/
	GOARCH= go build -tags manual -o bin/manual-writers/ $(COMMANDS)
	rm -rf bin/manual; mkdir bin/manual
	export SOURCE_DATE_EPOCH=$$(cmd/internal/packaging/version/describe.sh time); \
	for writer in bin/manual-writers/*; do $$writer bin/manual; done
	cmd/internal/packaging/copyright.sh $(COMMANDS) >bin/manual/copyright
	sed 's/@VERSION@/$(VERSION)/' view/c/rollcall.pc.in >bin/manual/rollcall.pc

.PHONY: packages-arm64
packages-arm64: manual ## cross-compile the same packages for arm64, into bin/arm64/packages/
	GOARCH=arm64 go build -buildvcs=false $(call ldflags,arm64) \
		-o bin/arm64/ $(COMMANDS)
	GOARCH=arm64 BINARIES=bin/arm64 cmd/internal/packaging/packages.sh

### More demos

.PHONY: run-groups
run-groups: bpffs build ## demo: crash a member, two leaders and a whole group in a cluster of three groups (root)
	bin/rollcall-lab run --groups 3 --per-group 3 --interval 20ms

.PHONY: run-machines
run-machines: bpffs vm-tools build bin/machines ## demo: restart the VMs of a crashed host and of an isolated host (root; installs QEMU)
	bin/rollcall-lab machines

.PHONY: run-mpi
run-mpi: bpffs mpi-tools build ## demo: restart an MPI job after a crash, and show it hanging without Rollcall (root; installs MPICH)
	bin/rollcall-lab mpi

.PHONY: run-degraded
run-degraded: bpffs mpi-tools build ## demo: name a lossy link while an MPI job runs (root; installs MPICH)
	bin/rollcall-lab degraded

.PHONY: run-infiniband
run-infiniband: vm-tools ## demo: kill a daemon and crash the leader on simulated InfiniBand (root; installs QEMU)
	go run -buildvcs=false ./tests/vm/infiniband/demo bin/vm

### Other parts of CI

.PHONY: vet
vet: ## run go vet
	$(LESS_GC) nice -n 10 go vet ./...
	cd tests/memberlist && $(LESS_GC) nice -n 10 go vet ./...

# PORTABLE lists the packages whose tests a contributor can also compile on macOS.
PORTABLE := ./control/... ./view ./view/hostlist ./cmd/internal/health/degraded/... $(addprefix ./tests/,explore/... scale sim soak world/...)

.PHONY: vet-macos
vet-macos: ## check that the tests of the pure packages and the simulators compile for macOS
	GOOS=darwin GOARCH=arm64 $(LESS_GC) go vet $(PORTABLE)

# Skips are allowed here, because CI also runs these tests as root.
.PHONY: test-as-user
test-as-user: root ## run the unit tests as the user nobody, in a temporary copy of the checkout (root)
	@ROLLCALL_FORBID_SKIPS= $(REPORT) layer unit-as-user .ci/as-user go test $(LAYER_FLAGS) -count=1 $(unit) $(TESTFLAGS)

# Debian's interpreter runs the tools, because another python3 may come first in PATH.
.PHONY: lint-python
lint-python: python-tools ## run flake8 and mypy on the Python module, its tests and its example (installs both)
	cd view/python && /usr/bin/python3 -m flake8 $(PYTHON_SOURCES)
	cd view/python && /usr/bin/python3 -m mypy $(PYTHON_SOURCES)

.PHONY: check-generate
check-generate: bpf-tools ## check that the committed BPF objects match their source
	@scratch=$$(mktemp -d); trap 'rm -rf "$$scratch"' EXIT; \
	cp -R bpf control dataplane view go.mod go.sum "$$scratch"; \
	rm -f "$$scratch"/dataplane/*/*_bpfel.o; \
	(cd "$$scratch" && go generate ./dataplane/...); \
	status=0; \
	for name in dataplane/*/*_bpfel.o; do \
		cmp "$$scratch/$$name" "$$name" || status=1; \
	done; \
	[[ $$status = 0 ]] || { echo 'the committed BPF objects do not match bpf/: run make generate and commit the result'; exit 1; }

.PHONY: model
model: model-tools ## check the models of consensus, restarts and the hierarchy exhaustively (installs Spin)
	tests/model/check.sh

.PHONY: fuzz
fuzz: ## run every fuzz test for FUZZTIME (50000x) inputs
	@grep -rn --include='*_test.go' -E '^func Fuzz[A-Za-z0-9_]*\(' . | sort | \
	while IFS=: read -r file _ line; do \
		name=$${line#func }; name=$${name%%(*}; \
		$(REPORT) layer $$name go test -json -vet=off -toolexec 'env $(LESS_GC)' \
			-run '^$$' -fuzz "^$$name\$$" -fuzztime $(FUZZTIME) $$(dirname $$file) </dev/null; \
	done

.PHONY: torture
torture: bpffs build ## run a cluster through every kind of fault, for SECONDS (60) each (root)
	go build -buildvcs=false -ldflags '-X rollcall/cmd/internal/packaging/version.stamp=$(VERSION)-upgrade' \
		-o bin/rollcalld-upgrade ./cmd/rollcalld
	$(LAYER) bin/rollcall-lab torture --test-events --seconds $(SECONDS) --upgrade bin/rollcalld-upgrade $(TORTUREFLAGS)
	$(LAYER) bin/rollcall-lab torture --test-events --heads 3 --groups 4 --nodes 15 --seconds $(SECONDS) \
		--upgrade bin/rollcalld-upgrade $(TORTUREFLAGS)

### Other parts of test-release

.PHONY: test-race
test-race: bpffs race-tools ## run the unit tests, the data planes and the daemons of the end-to-end tests with the race detector (root; installs gcc)
	@$(MAKE) $(IN_TURN) layer-race-unit layer-race-planes layer-race-end-to-end

# The guests that keep virtual time run in pairs. The others need the CPUs for themselves.
GIVEN_KERNEL = -v -timeout 1h ./tests/vm -run '^Test(Kernel|DataPlane)$$' -args -kernel '$(abspath $(KERNEL))'

.PHONY: test-vm
test-vm: vm-tools ## run the tests on Linux 5.10, 6.1 and 6.12, or on the image KERNEL, in VMs (root; installs QEMU)
	@rm -rf bin/vm/tmp; mkdir -p bin/vm/tmp # also removes the leftovers of a killed run
	GOTMPDIR=/tmp TMPDIR=$(CURDIR)/bin/vm/tmp ROLLCALL_VM=$(CURDIR)/bin/vm \
		$(GO_TEST) -count=1 -p 1 -parallel 3 $(if $(KERNEL),$(GIVEN_KERNEL),-timeout 30m ./tests/vm/...)

# The ULFM tests skip unless micromamba is available to install Open MPI 5.
MICROMAMBA := $(shell command -v micromamba)
export ROLLCALL_OPENMPI5 := $(if $(MICROMAMBA),$(CURDIR)/bin/conda/openmpi)

# make -n would execute the whole recipe if it named MAKE directly.
SLURM_TESTS = $(MAKE) $(IN_TURN) test-slurm

.PHONY: test-site
test-site: bpffs site-tools ## run the tests with Slurm, Prometheus, libvirt and other site software (root; installs it)
	$(SLURM_TESTS); \
	ROLLCALL_SITE=1 ROLLCALL_VM=$(CURDIR)/bin/vm $(GO_TEST) -v -count=1 -p 2 -timeout 90m ./tests/site/...

# NEW_QEMU runs a command with QEMU 10. The host has QEMU 7.2.
NEW_QEMU := tests/debian13.sh qemu-system-x86 qemu-utils cpio kmod xz-utils busybox-static nftables bindfs \
	libvirt-daemon libvirt-daemon-driver-qemu libvirt-daemon-log libvirt-clients curl --

# TestConfine needs systemd, so test-site runs it in a VM.
.PHONY: test-vms-debian13
test-vms-debian13: site-tools bin/release-0.6 bin/release-0.7 bin/release-0.8 ## test VM hosting and its upgrades with QEMU 10 (root; installs Debian 13 into bin/)
	ROLLCALL_SITE=1 ROLLCALL_VM=$(CURDIR)/bin/vm $(LAYER) $(NEW_QEMU) go test -json -count=1 -p 1 -skip '^TestConfine$$' ./cmd/internal/vm/...; \
	ROLLCALL_SITE=1 ROLLCALL_VM=$(CURDIR)/bin/vm $(LAYER) $(NEW_QEMU) go test -json -v -count=1 -timeout 90m -skip '^TestConfine$$|TestRelease06|TestOlderRoot' ./tests/site/vms \
		-args -previous $(CURDIR)/bin/release-0.8; \
	ROLLCALL_SITE=1 $(LAYER) $(NEW_QEMU) go test -json -v -count=1 -timeout 30m -run 'TestUpgradeKeepsDisks|TestOlderRoot' ./tests/site/vms \
		-args -previous $(CURDIR)/bin/release-0.7; \
	ROLLCALL_SITE=1 $(LAYER) $(NEW_QEMU) go test -json -v -count=1 -timeout 30m -run 'TestUpgradeKeepsDisks|TestRelease06' ./tests/site/vms \
		-args -previous $(CURDIR)/bin/release-0.6

.PHONY: test-cloud-image
test-cloud-image: bpffs site-tools cloud-tools packages ## follow the guide to VMs with Debian, cloud-init and the package (root; builds an image)
	ROLLCALL_SITE=1 $(GO_TEST) -v -count=1 -timeout 90m -run TestCloudImage ./tests/site/vms \
		-args -deb $(CURDIR)/bin/packages/rollcall_*_amd64.deb

# NEW_SLURM runs a command with Slurm 24.11. The host has Slurm 22.05.
NEW_SLURM := tests/debian13.sh slurmctld slurmd slurm-client munge nftables tcsh python3 gcc libc6-dev pkgconf \
	mpich libmpich-dev openmpi-bin libopenmpi-dev qemu-system-x86 cpio kmod xz-utils busybox-static --

.PHONY: test-slurm
test-slurm: bpffs site-tools $(if $(MICROMAMBA),bin/conda/openmpi) ## run the tests of jobs and of rollcall slurm with Slurm 24.11 (root; installs Debian 13 into bin/)
	ROLLCALL_SITE=1 ROLLCALL_VM=$(CURDIR)/bin/vm $(LAYER) $(NEW_SLURM) go test -json -v -count=1 -p 2 -timeout 60m ./tests/site/mpi ./tests/site/slurm

# RELEASES lists each release as version:commit, because the repository has no tags.
RELEASES := 0.1:79ca8ad 0.2:a77cee4 0.3:06af87a 0.4:9159206a 0.5:8a80a1f7 0.6:d35ec4be 0.7:2d4e5edb 0.8:b614ad52

.PHONY: test-upgrade
test-upgrade: bpffs $(foreach r,$(RELEASES),bin/release-$(firstword $(subst :, ,$r))) ## build each release from git, and roll a mixed cluster to it and back (root)
	for release in $(abspath $(filter bin/%,$^)); do \
		ROLLCALL_REQUIRE_BPF=1 $(GO_TEST) -count=1 ./tests/e2e -run 'TestMixedReleases|TestReleasedDaemons' -args -released-daemon $$release/rollcalld; \
	done; \
	ROLLCALL_REQUIRE_BPF=1 $(GO_TEST) -count=1 ./tests/e2e -run TestUpgradeWithAbsentHeads -args -released-daemon $(CURDIR)/bin/release-0.7/rollcalld; \
	ROLLCALL_REQUIRE_BPF=1 $(GO_TEST) -count=1 ./tests/e2e -run TestNodesChangePlaneInPlace -args -socket-release $(CURDIR)/bin/release-0.3/rollcalld

.PHONY: test-reference-site
test-reference-site: root debian13-tools packages bin/packages-0.6 ## run a site with Slurm in four VMs through an upgrade and power failures (root; installs Debian 13 into bin/)
	ROLLCALL_VM=$(CURDIR)/bin/vm $(LAYER) tests/debian13.sh qemu-system-x86 mmdebstrap e2fsprogs cpio kmod xz-utils busybox-static gcc libmpich-dev -- \
		go test -json -count=1 -v -timeout 2h ./tests/site/reference \
		-args -old-packages $(CURDIR)/bin/packages-0.6 -packages $(CURDIR)/bin/packages $(SITEFLAGS)

.PHONY: test-manual
test-manual: bpffs ## follow the procedures for installing, operating and troubleshooting, on one group and on several (root)
	ROLLCALL_REQUIRE_BPF=1 $(GO_TEST) -count=1 -v -timeout 30m ./tests/e2e -run TestManual -args -manual

.PHONY: test-degraded
test-degraded: bpffs ## check that each kind of gray network fault is named in time (root)
	ROLLCALL_REQUIRE_BPF=1 $(GO_TEST) -count=1 -v -timeout 30m ./tests/e2e -run 'FaultsAreNamed|TogetherAreNamed|TCPIsNamed|IsNoFault|FindingOutlasts' -args -all-faults

.PHONY: test-alerts
test-alerts: bpffs site-tools ## let Prometheus scrape a day of routine work in real time, in about 25 minutes (root; installs site software)
	$(GO_TEST) -count=1 -v -timeout 1h ./tests/site/monitoring -run InRealTime -args -real-time

.PHONY: sim-degraded
sim-degraded: ## measure how fast simulated faults are named, and check 10,000 node-hours for wrong findings
	GOGC=800 $(GO_TEST) -count=1 -timeout 1h -v ./cmd/internal/health/degraded/sim -long

.PHONY: test-256
test-256: bpffs ## start one group of 256 real daemons, crash a member and the leader, and let both rejoin (root)
	ROLLCALL_REQUIRE_BPF=1 $(GO_TEST) -count=1 -v -timeout 15m ./tests/e2e -run 'TestLargestGroup$$' -args -largest-group 256

.PHONY: test-arm64
test-arm64: site-tools arm64-tools ## build and check the arm64 packages, and run their commands in a VM (root; installs QEMU)
	ROLLCALL_SITE=1 $(GO_TEST) -count=1 -timeout 30m ./tests/site/packages -run TestARM64Packages -args -arm64; \
	ROLLCALL_VM=$(CURDIR)/bin/vm $(GO_TEST) -count=1 -timeout 30m ./tests/vm -run TestARM64Guest -args -arm64-packages $(CURDIR)/bin/arm64/packages

.PHONY: test-host-check
test-host-check: vm-tools ## check that a hung disk is named and that busy CPUs are not, in a VM with systemd (root; installs QEMU)
	ROLLCALL_VM=$(CURDIR)/bin/vm $(GO_TEST) -count=1 -v -timeout 20m ./tests/vm -run TestHostCheck -args -host-check

.PHONY: test-vm-differential
test-vm-differential: vm-tools ## compare the BPF programs with their specification on Linux 5.10, in a VM (root; installs QEMU)
	ROLLCALL_VM=$(CURDIR)/bin/vm $(GO_TEST) -count=1 -v -timeout 1h ./tests/vm -run TestDifferential -args -differential-steps 550000

.PHONY: test-fabrics
test-fabrics: vm-tools bin/release-0.3 ## run the InfiniBand tests in all 16 combinations of kernel, mode, IP version and bond (root)
	ROLLCALL_VM=$(CURDIR)/bin/vm $(GO_TEST) -count=1 -v -timeout 2h ./tests/vm -run TestInfiniBand \
		-args -all-fabrics -previous $(CURDIR)/bin/release-0.3/rollcalld

.PHONY: test-job-scripts
test-job-scripts: bpffs site-tools ## run many job scripts with and without rollcall run through faults, on both releases of Slurm (root; over an hour)
	for slurm in '$(NEW_SLURM)' ''; do \
		ROLLCALL_SITE=1 $(LAYER) $$slurm go test -json -v -count=1 -timeout 3h ./tests/site/mpi -run TestWrappedJobFaresNoWorse -args -differential -seeds 40; \
	done

.PHONY: test-private
test-private: bpffs ssh-tools bin/sshd ## test private clusters with OpenSSH, with 64 nodes, and in 200 jobs under load (root; needs cgroup v1)
	ROLLCALL_SITE=1 $(GO_TEST) -count=1 -v -timeout 30m ./tests/site/mpi \
		-run 'TestPrivateClusterSizes|TestPrivateClustersUnderLoad|TestPrivateClusterRecovers|OpenSSH' -args -private-load -sshd $(CURDIR)/bin/sshd

# The package is only unpacked, because its service would otherwise start with the next boot.
bin/sshd:
	mkdir -p $@.d && cd $@.d && apt-get download -qq openssh-server && dpkg-deb --extract *.deb .
	mv $@.d/usr/sbin/sshd $@ && rm -r $@.d

.PHONY: test-applications
test-applications: bpffs site-tools application-tools bin/conda/pytorch-cpu ## run GROMACS, LAMMPS and PyTorch through a crash (root; installs them; needs micromamba and 2 GB)
	ROLLCALL_SITE=1 ROLLCALL_PYTORCH=$(CURDIR)/bin/conda/pytorch-cpu \
		$(GO_TEST) -v -count=1 -parallel 1 -timeout 45m ./tests/site/mpi -run 'TestApplications|TestTorchrun|TestTraining' -args -applications

.PHONY: test-python
test-python: python-tools bin/conda/python3.6 bin/conda/python3.13 ## test and install the Python module with Python 3.6 and 3.13 (needs micromamba)
	for prefix in $(filter bin/%,$^); do ROLLCALL_PYTHON=$(CURDIR)/$$prefix/bin/python $(GO_TEST) -count=1 ./tests/python; done

### More benchmarks

.PHONY: bench-1000
bench-1000: bpffs build ## form a cluster of 1,000 real daemons, and crash a member, a leader, the root and a group (root; needs 16 GB)
	bin/rollcall-lab large $(LARGEFLAGS)

.PHONY: bench-256
bench-256: bpffs build ## measure the cost of a member and of the leader in a group of 256 nodes (root)
	bin/rollcall-lab bench --parts cost --cost-nodes 256 --json bin/bench-256.json

.PHONY: bench-lasting
bench-lasting: bpffs build ## measure a member's memory and CPU time after the work of one day, in about 25 minutes (root)
	bin/rollcall-lab bench --parts lasting --groups 2 --size 8 --settle 4m --json bin/bench-lasting.json $(BENCHFLAGS)

.PHONY: bench-priority
bench-priority: vm-tools ## measure view changes under busy jobs with three policies of the daemon, in a VM (root; installs QEMU)
	ROLLCALL_VM=$(CURDIR)/bin/vm go test -count=1 -v -timeout 1h ./tests/vm -run 'TestHost$$' \
		-args -host '-test.run=^$$ -test.bench=ViewChange -test.benchtime=2x'

.PHONY: bench-rapid
bench-rapid: bpffs build ## run the three failure experiments of Rapid's paper on 100 daemons, in seven minutes (root)
	bin/rollcall-lab rapid $(RAPIDFLAGS)

.PHONY: bench-mpi
bench-mpi: bpffs mpi-tools ## measure how soon an MPICH job computes again after a crash, and the memory per node (root; installs MPICH)
	ROLLCALL_SITE=1 go test ./tests/site/mpi -run '^$$' -bench MPICHRestart -benchtime 5x
	ROLLCALL_SITE=1 go test ./tests/site/mpi -run '^$$' -bench MemoryPerNode -benchtime 1x

.PHONY: load
load: bpffs build ## measure real founders under the load of 10,000 waiting and 2,000 unreachable simulated nodes (root)
	bin/rollcall-lab load
	bin/rollcall-lab load --direct

.PHONY: scale
scale: ## simulate faults in clusters of SIZES (1,950 to 63,488) nodes
	go test ./tests/scale -count=1 -v -timeout 2h -run TestTable -args -nodes $(SIZES)

.PHONY: cold-start
cold-start: ## simulate the cold starts of RACKS (40, at most 248) groups of 256 nodes and print how long they take
	go test ./tests/scale -count=1 -v -timeout 2h -run TestColdStart -args -groups $(RACKS)

# The remaining targets are prerequisites of the targets above.

.PHONY: ci long-soak
ci:
	.ci/run
long-soak:
	$(MAKE) soak SECONDS=1200

.PHONY: bin/machines
bin/machines:
	@rm -rf $@ # removes the leftovers of a killed run
	go run -buildvcs=false ./tests/vm/labimage bin/vm $@

.PHONY: bin/lab-memberlist
bin/lab-memberlist:
	go build -C tests/memberlist -buildvcs=false -o ../../$@ .

# unpack-release puts the source of the release 0.$* into the temporary directory $source.
release-commit = $(or $(patsubst 0.$*:%,%,$(filter 0.$*:%,$(RELEASES))),$(error RELEASES does not list 0.$*))
unpack-release = git cat-file -e $(release-commit) || { echo 'this clone lacks release 0.$*: run git fetch --unshallow'; exit 1; }; \
	source=$$(mktemp -d); trap 'rm -rf "$$source"' EXIT; \
	git archive $(release-commit) | tar -x -C $$source

# These builds always run, so that they complete a directory that an interrupted build has left.
.PHONY: always
bin/release-0.%: always
	$(unpack-release); \
	cd $$source; go build -buildvcs=false -o $(CURDIR)/$@/ ./cmd/rollcall*

bin/packages-0.%:
	$(unpack-release); \
	$(MAKE) -C $$source packages; \
	mkdir -p bin; mv $$source/bin/packages $@

.PHONY: root
root:
	@[[ $$(id -u) = 0 ]] || { echo 'this target needs root, because it creates network namespaces and loads BPF programs'; exit 1; }

.PHONY: bpffs
bpffs: root
	@[[ $$(stat -f -c %T /sys/fs/bpf) = bpf_fs ]] || mount -t bpf bpf /sys/fs/bpf

.PHONY: bpffs-if-root
bpffs-if-root:
	@[[ $$(id -u) != 0 ]] || $(MAKE) --no-print-directory bpffs

# Each list contains the commands and files that some targets need, each with its Debian package.
bpf-needs         := clang:clang llvm-strip:llvm /usr/include/bpf/bpf_helpers.h:libbpf-dev
model-needs       := spin:spin gcc:gcc /usr/include/stdio.h:libc6-dev
race-needs        := gcc:gcc /usr/include/stdio.h:libc6-dev
bench-needs       := corosync:corosync unshare:util-linux
python-needs      := /usr/bin/flake8:flake8 /usr/bin/mypy:mypy /usr/bin/pip3:python3-pip
application-needs := gmx_mpi:gromacs lmp:lammps
mpi-needs         := cc:gcc mpiexec.mpich:mpich /usr/include/*/mpich/mpi.h:libmpich-dev
qemu-needs        := qemu-system-x86_64:qemu-system-x86 cpio:cpio depmod:kmod xz:xz-utils ip:iproute2
qemu-needs        += /var/lib/dpkg/info/busybox-static.md5sums:busybox-static
arm64-needs       := $(qemu-needs) qemu-system-aarch64:qemu-system-arm
vm-needs          := $(qemu-needs) mke2fs:e2fsprogs gcc-12:gcc-12 /usr/lib/*/libelf.so.1:libelf1
ssh-needs         := ssh:openssh-client /usr/lib/*/libwrap.so.0:libwrap0
cloud-needs       := syslinux:syslinux /usr/lib/syslinux/mbr/mbr.bin:syslinux-common mformat:mtools sfdisk:fdisk
debian13-needs    := mmdebstrap:mmdebstrap
site-needs        := chromium:chromium nginx:nginx-light promtool:prometheus curl:curl
site-needs        += scontrol:slurm-client slurmctld:slurmctld slurmd:slurmd munged:munge tcsh:tcsh
site-needs        += $(qemu-needs) qemu-img:qemu-utils libvirtd:libvirt-daemon virsh:libvirt-clients bindfs:bindfs
site-needs        += mmdebstrap:mmdebstrap nodeset:clustershell lintian:lintian rpm:rpm ssh:openssh-client mke2fs:e2fsprogs
site-needs        += $(mpi-needs) mpirun.openmpi:openmpi-bin /usr/lib/*/openmpi/include/mpi.h:libopenmpi-dev pkg-config:pkgconf

TOOL_SETS := $(addsuffix -tools,bpf model race bench python application mpi vm arm64 ssh cloud debian13 site)

# The temporary policy-rc.d prevents the packages from starting their services.
.PHONY: $(TOOL_SETS)
vm-tools: root
$(TOOL_SETS): %-tools:
	@missing=(); \
	for tool in $($*-needs); do \
		command -v "$${tool%:*}" >/dev/null || compgen -G "$${tool%:*}" >/dev/null || missing+=($${tool#*:}); \
	done; \
	[[ $${#missing[@]} = 0 ]] && exit 0; \
	[[ $$(id -u) = 0 ]] || { echo "install these packages first: $${missing[*]}"; exit 1; }; \
	echo "installing $${missing[*]}"; \
	policy=/usr/sbin/policy-rc.d; \
	if [[ ! -e $$policy ]]; then \
		trap "rm -f $$policy" EXIT; \
		install -m 0755 /dev/stdin $$policy <<<$$'#!/bin/sh\nexit 101'; \
	fi; \
	apt-get update -qq --error-on=any && DEBIAN_FRONTEND=noninteractive apt-get install -qq -y --no-install-recommends "$${missing[@]}" >/dev/null

# Debian 12 lacks Open MPI 5, PyTorch 2 and these versions of Python, so they come from conda-forge.
bin/conda/openmpi:     PACKAGE := openmpi=5.0
bin/conda/pytorch-cpu: PACKAGE := pytorch-cpu=2
bin/conda/python3.%:   PACKAGE = python=$(@F:python%=%) pip setuptools wheel
bin/conda/%:
	@command -v micromamba >/dev/null || { echo 'this target needs micromamba, which installs $(PACKAGE) into $@'; exit 1; }
	micromamba create --yes --quiet --prefix $(CURDIR)/$@ --override-channels --channel conda-forge $(PACKAGE) || { rm -rf $@; exit 1; }
