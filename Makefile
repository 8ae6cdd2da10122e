# All targets work in a clean checkout on Debian 12 with Go 1.27. `make help-all` lists them.

SHELL       := bash
.SHELLFLAGS := -euo pipefail -c
.DEFAULT_GOAL := help
# Only the targets in bin/ are files. Layers must not be listed, because make applies no pattern rule to a phony target.
.PHONY: $(shell sed -En '/^layer-/d; s/^([a-z0-9-]+):.*/\1/p' Makefile) bin/machines bin/lab-memberlist

# Tests and checks use the same build flags as the shipped binaries, so that they share the build cache.
export CGO_ENABLED := 0
export GOFLAGS     := $(filter-out -trimpath,$(GOFLAGS)) -trimpath

BIN      := $(CURDIR)/bin
VERSION  := $(shell cmd/internal/packaging/version/describe.sh version)
COMMANDS := ./cmd/rollcalld ./cmd/rollcall ./cmd/rollcall-vmd
PREFIX   ?= /usr/local
SECONDS  ?= 60
FUZZTIME ?= 50000x
RACKS    ?= 40
SIZES    ?= 1950,2000,10240,63488
IN_TURN  := --no-print-directory -j1 -k
# LESS_GC saves the compiler and the linters a fifth of their CPU time. It must not reach the daemons that tests start.
LESS_GC  := GOGC=400

# ldflags returns the linker's flags for an architecture. rollcall gets an entry point that records which signals are
# ignored, because the Go runtime replaces that state (see cmd/internal/host/proctree/ignored.go).
STAMP   := -X rollcall/cmd/internal/packaging/version.stamp=$(VERSION)
ldflags  = -ldflags '$(STAMP)' $(if $(filter amd64 arm64,$1),-ldflags './cmd/rollcall=$(STAMP) -E rollcall_entry')

# REPORT prints the progress of a layer, which is one run of go test, and a summary. The summary of a target in RUNS
# covers all layers that its recipe starts, so that recipe must be a single command line. See tests/testreport.
REPORT := tests/testreport/testreport.sh
RUNS   := test test-long test-race fuzz test-vms-debian13 test-job-scripts test-python
$(RUNS): private SHELL = $(REPORT) run $@ bash

# tests-of returns the arguments of go test for the tests that declare the suite $1 with must.Suite.
tests-of = $$($(REPORT) select $1)

# list prints the targets of the first $1 sections.
list = awk -F ':.*\#\# ' '/^\#\#\# / { if (++n > $1) exit; print (n > 1 ? "\n" : "") substr($$0, 5) } \
	/^[a-z0-9-]+:.*\#\# / { printf "  %-21s %s\n", $$1, $$2 }' Makefile
help:
	@$(call list,1); printf '\n"make help-all" also lists the demos, the benchmarks and the single checks.\n'
help-all:
	@$(call list,99)

### Everyday targets

build: ## build the commands into bin/ (needs only Go)
	go build -buildvcs=false $(call ldflags,$(shell go env GOARCH)) -o bin/ $(COMMANDS) ./tests/lab/rollcall-lab

run: bpffs build ## demo: crash a member and then the leader of 16 nodes (root)
	bin/rollcall-lab run

check: layer-quick ## test the pure packages, the API and the rules of the tree, in a minute

# The pipeline carries no data. It runs both commands in the foreground, so that Ctrl-C ends both.
test: bpffs-if-root ## also run go vet, the unit tests and an end-to-end test of each mechanism, in five minutes (root, or tests skip)
	@{ $(MAKE) $(IN_TURN) layer-simulated vet >&3 | $(MAKE) $(IN_TURN) layer-unit layer-data-planes layer-mechanisms; } 3>&1

test-long: bpffs-if-root ## run all tests that `make test` omits: random searches, large simulations, mutants and the other end-to-end tests
	@{ $(MAKE) $(IN_TURN) searches >&3 | $(MAKE) $(IN_TURN) layer-end-to-end layer-stress; } 3>&1

lint: vet lint-python ## check format, go.mod, vet, staticcheck, revive, flake8 and mypy
	@unformatted=$$(gofmt -l .); [[ -z $$unformatted ]] || { printf 'not formatted, run gofmt -w:\n%s\n' "$$unformatted"; exit 1; }
	go mod tidy -diff
	cd tests/memberlist && go mod tidy -diff
	$(LESS_GC) go run honnef.co/go/tools/cmd/staticcheck@v0.8.2 ./...
	$(LESS_GC) go run github.com/mgechev/revive@v1.18.0 -config .ci/revive.toml $(addsuffix /...,cmd control dataplane tests view)

generate: needs-bpf ## compile the BPF programs
	go generate ./dataplane/...

soak: ## run the simulators and explorers with new seeds, for SECONDS (60) in total
	go run ./tests/soak -during $(SECONDS)s

bench: bpffs needs-bench build bin/lab-memberlist ## compare detection, false removals, cost and noise with memberlist and corosync, in about 30 minutes (root)
	bin/rollcall-lab bench --peer bin/lab-memberlist --corosync corosync --json bin/bench.json $(BENCHFLAGS)

packages: build manual ## build a .deb, an .rpm and an archive for users into bin/packages/
	cmd/internal/packaging/packages.sh

TOOLS := ci
install-tools: ## install the Debian packages that CI needs, or those of TOOLS, such as "site" or "release" (root)
	@tests/tools.sh install '$(TOOLS)' $(call tools,$(TOOLS))

# PARTS lists CI, and the checks that take too long for CI or need a quiet computer. Only a run of all parts can demand
# that every test has run.
PARTS := ci test-race test-vm test-slurm test-site test-upgrade test-manual test-degraded sim-degraded test-256 test-arm64
PARTS += test-host-check test-vm-differential test-fabrics test-job-scripts test-private test-applications test-python
PARTS += test-reference-site test-vms-debian13 test-cloud-image test-alerts long-soak
IS_GATE := $(filter file,$(origin PARTS))

test-release: root needs-$(if $(IS_GATE),release,ci) ## run CI, a soak and all slow checks, or only PARTS; takes hours (root; needs micromamba)
	@set -- $(PARTS); failed=; \
	ROLLCALL_RESULTS=$$(mktemp -d -t rollcall-results-XXXXXX); trap 'rm -rf "$$ROLLCALL_RESULTS"' EXIT; trap 'exit 130' INT; \
	export ROLLCALL_RESULTS ROLLCALL_REQUIRE_BPF=1 ROLLCALL_FORBID_SKIPS=1 ROLLCALL_FORBID_INCONCLUSIVE=1; \
	while (($$#)); do \
		echo "=== $$1; to resume here, run: make test-release PARTS='$$failed$$*'"; \
		$(REPORT) part $$1 $(MAKE) $(IN_TURN) $$1 TESTFLAGS="-count=1 $${TESTFLAGS-}" || failed+="$$1 "; \
		shift; \
	done; \
	$(REPORT) $(if $(IS_GATE),gate,summary) "$$ROLLCALL_RESULTS" || [[ -n $$failed ]]; \
	[[ -z $$failed ]] || { echo "to repeat the parts that failed, run: make test-release PARTS='$${failed% }'"; exit 1; }

### Installation

install: build manual ## install Rollcall below PREFIX (/usr/local), optionally inside DESTDIR
	PREFIX='$(PREFIX)' DESTDIR='$(DESTDIR)' cmd/internal/packaging/install.sh
uninstall: ## remove the installed files, but keep the configuration and keys
	PREFIX='$(PREFIX)' DESTDIR='$(DESTDIR)' cmd/internal/packaging/install.sh --remove
manual: ## write the man pages, manual, shell completions and copyright file into bin/manual/
	GOARCH= go build -tags manual -o bin/manual-writers/ $(COMMANDS)
	rm -rf bin/manual; mkdir bin/manual
	export SOURCE_DATE_EPOCH=$$(cmd/internal/packaging/version/describe.sh time); \
	for writer in bin/manual-writers/*; do $$writer bin/manual; done
	cmd/internal/packaging/copyright.sh $(COMMANDS) >bin/manual/copyright
	sed 's/@VERSION@/$(VERSION)/' view/c/rollcall.pc.in >bin/manual/rollcall.pc
packages-arm64: manual ## cross-compile the same packages for arm64, into bin/arm64/packages/
	GOARCH=arm64 go build -buildvcs=false $(call ldflags,arm64) -o bin/arm64/ $(COMMANDS)
	GOARCH=arm64 BINARIES=bin/arm64 cmd/internal/packaging/packages.sh

### More demos

run-groups: bpffs build ## demo: crash a member, two leaders and a whole group in a cluster of three groups (root)
	bin/rollcall-lab run --groups 3 --per-group 3 --interval 20ms
run-machines: bpffs needs-vm build bin/machines ## demo: restart the VMs of a crashed host and of an isolated host (root; needs QEMU)
	bin/rollcall-lab machines
run-mpi: bpffs needs-mpi build ## demo: restart an MPI job after a crash, and show it hanging without Rollcall (root; needs MPICH)
	bin/rollcall-lab mpi
run-degraded: bpffs needs-mpi build ## demo: name a lossy link while an MPI job runs (root; needs MPICH)
	bin/rollcall-lab degraded
run-infiniband: root needs-vm ## demo: kill a daemon and crash the leader on simulated InfiniBand (root; needs QEMU)
	go run -buildvcs=false ./tests/vm/infiniband/demo bin/vm

### Other parts of CI

# These patterns match the directories whose tests use simulated time. The LARGE ones simulate thousands of nodes.
SIMULATED := control|tests/(explore|mutants|sim|tidy|world)
LARGE     := cmd/internal/health/degraded/sim|tests/scale
packages-in     = $(shell go list -e ./... | grep -E '^rollcall/($1)(/|$$)')
packages-not-in = $(shell go list -e ./... | grep -vE '^rollcall/($1)(/|$$)')

# Each layer of CI is defined by its arguments for go test. The first five divide the packages, and run the tests that
# declare no suite. Unit tests mostly wait, so four packages run at a time. Packages that run clusters would starve each
# other, so they run one at a time. Tests with simulated time take the CPU time that the others leave idle, so they get
# a low priority and a long timeout. Their heaps are so small that the default GOGC would cost a fifth of their time.
# End-to-end results are never cached, because the cache does not track the daemons that those tests build.
unit        = -p 4 $(call packages-not-in,$(SIMULATED)|$(LARGE)|dataplane|tests/e2e)
data-planes = -p 1 ./dataplane/...
simulated   = -p 1 -exec 'env GOGC=600 nice -n 10' -timeout 1h $(call packages-in,$(SIMULATED))
large       = -p 1 -timeout 1h $(call packages-in,$(LARGE))
end-to-end  = -count=1 ./tests/e2e/...
mechanisms  = -count=1 $(call tests-of,mechanisms)
stress      = -count=1 $(call tests-of,stress)
long        = -p 1 -timeout 1h $(call tests-of,long)
# These layers repeat tests of the layers above.
quick           = -p 4 ./tests/tidy ./control/... ./view/... ./cmd/internal/daemon/api ./cmd/internal/daemon/apiserver ./cmd/internal/health/degraded
race-unit       = -race -count=1 $(unit)
race-planes     = -race -count=1 $(data-planes)
race-end-to-end = -timeout 1h $(end-to-end)
layer-race-unit layer-race-planes: export CGO_ENABLED := 1
layer-race-end-to-end: LAYER_ENV := ROLLCALL_RACE=1 ROLLCALL_SUITE=mechanisms

# A layer selects the suite of its own name. The compiler and the linker get a low priority, so that they do not delay
# the tests that are already running. The target vet includes the checks that -vet=off omits.
GO_TEST := go test -json -vet=off -toolexec 'env $(LESS_GC) nice -n 10' -timeout 20m
layer-%:
	@$(REPORT) layer $* env ROLLCALL_SUITE=$* $(LAYER_ENV) $(GO_TEST) $($*) $(TESTFLAGS)
searches:
	@GOGC=600 nice -n 19 $(MAKE) $(IN_TURN) layer-large layer-long

# Skips are allowed here, because CI also runs these tests as root.
test-as-user: root ## run the unit tests as the user nobody, in a temporary copy of the checkout (root)
	@ROLLCALL_FORBID_SKIPS= $(REPORT) layer unit-as-user .ci/as-user env ROLLCALL_SUITE=unit $(GO_TEST) -count=1 $(unit) $(TESTFLAGS)
vet: ## run go vet
	$(LESS_GC) nice -n 10 go vet ./...
	cd tests/memberlist && $(LESS_GC) nice -n 10 go vet ./...
PORTABLE := ./control/... ./view ./view/hostlist ./cmd/internal/health/degraded/... $(addprefix ./tests/,explore/... scale sim soak world/...)
vet-macos: ## check that the tests of the pure packages and the simulators compile for macOS
	GOOS=darwin GOARCH=arm64 $(LESS_GC) go vet $(PORTABLE)
# Debian's interpreter runs the tools, because another python3 may come first in PATH.
PYTHON_SOURCES := rollcall setup.py $(abspath $(wildcard docs/*.py tests/python/*.py tests/e2e/testdata/*.py))
lint-python: needs-python ## run flake8 and mypy on the Python module, its tests and its example
	cd view/python && /usr/bin/python3 -m flake8 $(PYTHON_SOURCES)
	cd view/python && /usr/bin/python3 -m mypy $(PYTHON_SOURCES)
check-generate: needs-bpf ## check that the committed BPF objects match their source
	@scratch=$$(mktemp -d); trap 'rm -rf "$$scratch"' EXIT; \
	cp -R bpf control dataplane view go.mod go.sum "$$scratch"; rm -f "$$scratch"/dataplane/*/*_bpfel.o; \
	go generate -C "$$scratch" ./dataplane/...; \
	for name in dataplane/*/*_bpfel.o; do \
		cmp "$$scratch/$$name" "$$name" || { echo "$$name does not match bpf/: run make generate and commit the result"; exit 1; }; \
	done
model: needs-model ## check the models of consensus, restarts and the hierarchy exhaustively (needs Spin)
	tests/model/check.sh
fuzz: ## run every fuzz test for FUZZTIME (50000x) inputs
	@grep -rnoP --include='*_test.go' '^func \KFuzz\w*(?=\()' . | sort | while IFS=: read -r file _ name; do \
		$(REPORT) layer $$name go test -json -vet=off -toolexec 'env $(LESS_GC)' \
			-run '^$$' -fuzz "^$$name\$$" -fuzztime $(FUZZTIME) $$(dirname $$file) </dev/null; \
	done
TORTURE = $(REPORT) layer $@ bin/rollcall-lab torture --test-events --seconds $(SECONDS) --upgrade bin/rollcalld-upgrade
torture: bpffs build ## run a cluster through every kind of fault, for SECONDS (60) each (root)
	go build -buildvcs=false -ldflags '$(STAMP)-upgrade' -o bin/rollcalld-upgrade ./cmd/rollcalld
	$(TORTURE) $(TORTUREFLAGS)
	$(TORTURE) --heads 3 --groups 4 --nodes 15 $(TORTUREFLAGS)

### Other parts of test-release (all but sim-degraded and test-python need root)

# suite runs the suite $1 with the further flags $2 of go test, below the optional command $3. ROLLCALL_VM caches kernels.
suite = $(REPORT) layer $1 $3 env ROLLCALL_SUITE=$1 ROLLCALL_REQUIRE_BPF=1 ROLLCALL_VM=$(BIN)/vm \
	go test -json -v -count=1 -p 1 -timeout 1h $(call tests-of,$1) $2 $(TESTFLAGS)

# These commands run a command in Debian 13, which they download into bin/. Debian 12 has Slurm 22.05 and QEMU 7.2.
DEBIAN13  := tests/debian13.sh qemu-system-x86 cpio kmod xz-utils busybox-static
NEW_QEMU  := $(DEBIAN13) qemu-utils nftables bindfs libvirt-daemon libvirt-daemon-driver-qemu libvirt-daemon-log libvirt-clients curl --
NEW_SLURM := $(DEBIAN13) slurmctld slurmd slurm-client munge nftables tcsh python3 gcc libc6-dev pkgconf mpich libmpich-dev \
	openmpi-bin libopenmpi-dev --

# RELEASES lists each release as version:commit, because the repository has no tags. Clusters are mixed only with PREVIOUS.
RELEASES := 0.1:79ca8ad 0.2:a77cee4 0.3:06af87a 0.4:9159206a 0.5:8a80a1f7 0.6:d35ec4be 0.7:2d4e5edb 0.8:b614ad52
PREVIOUS := 0.8

test-race: bpffs needs-race ## run the unit tests, the data planes and the daemons of the end-to-end tests with the race detector
	@$(MAKE) $(IN_TURN) layer-race-unit layer-race-planes layer-race-end-to-end
# The guests that keep virtual time run in pairs. The others need the CPUs for themselves.
test-vm: root needs-vm ## run the tests on Linux 5.10, 6.1 and 6.12, or on the image KERNEL, in VMs
	@rm -rf bin/vm/tmp; mkdir -p bin/vm/tmp # also removes the leftovers of a killed run
	GOTMPDIR=/tmp TMPDIR=$(BIN)/vm/tmp $(if $(KERNEL),$(call suite,given-kernel,-kernel '$(abspath $(KERNEL))'),$(call suite,vm,-parallel 3))
test-site test-slurm: export ROLLCALL_OPENMPI5 := $(BIN)/conda/openmpi
test-site: bpffs needs-site bin/conda/openmpi ## run the tests with Slurm 22.05, Prometheus, libvirt and other site software
	$(call suite,site,-p 2 -timeout 90m)
test-slurm: bpffs needs-site bin/conda/openmpi ## run the tests of jobs and of rollcall slurm with Slurm 24.11
	$(call suite,slurm,-p 2,$(NEW_SLURM))
test-job-scripts: bpffs needs-site ## run many job scripts with and without rollcall run through faults, on both releases of Slurm
	for slurm in '$(NEW_SLURM)' ''; do $(call suite,job-scripts,-timeout 3h -differential -seeds 40,$$slurm); done
test-private: bpffs needs-private bin/sshd ## test private clusters with OpenSSH, with 64 nodes, and in 200 jobs under load (needs cgroup v1)
	$(call suite,private,-sshd $(BIN)/sshd)
test-applications: bpffs needs-applications bin/conda/pytorch-cpu ## run GROMACS, LAMMPS and PyTorch through a crash (downloads 2 GB)
	ROLLCALL_PYTORCH=$(BIN)/conda/pytorch-cpu $(call suite,applications,-parallel 1)
test-alerts: bpffs needs-site ## let Prometheus scrape a day of routine work in real time, in about 25 minutes
	$(call suite,alerts)
test-vms-debian13: root needs-site bin/release-$(PREVIOUS) ## test VM hosting and its upgrade with QEMU 10
	$(REPORT) layer vm-unit $(NEW_QEMU) go test -json -count=1 -p 1 ./cmd/internal/vm/...; \
	$(call suite,vms-debian13,-timeout 90m -previous $(BIN)/release-$(PREVIOUS),$(NEW_QEMU))
test-cloud-image: bpffs needs-cloud packages ## follow the guide to VMs with Debian, cloud-init and the package
	$(call suite,cloud-image,-timeout 90m -deb $(BIN)/packages/rollcall_*_amd64.deb)
test-reference-site: root packages bin/packages-$(PREVIOUS) ## run a site with Slurm in four VMs through an upgrade and power failures
	$(call suite,reference-site,-timeout 2h -old-packages $(BIN)/packages-$(PREVIOUS) -packages $(BIN)/packages $(SITEFLAGS), \
		$(DEBIAN13) mmdebstrap e2fsprogs gcc libmpich-dev --)
test-upgrade: bpffs bin/release-$(PREVIOUS) bin/release-0.6 ## build the previous release from git, and upgrade a mixed cluster from it
	$(call suite,upgrade,-released-daemon $(BIN)/release-$(PREVIOUS)/rollcalld -refused-daemon $(BIN)/release-0.6/rollcalld)
test-manual: bpffs ## follow the manual's procedures that take too long for CI, on one group and on several
	$(call suite,manual)
test-degraded: bpffs ## check that each kind of gray network fault is named in time
	$(call suite,degraded)
sim-degraded: ## measure how fast simulated faults are named, and check 10,000 node-hours for wrong findings
	GOGC=800 ROLLCALL_SUITE=$@,long $(REPORT) layer $@ go test -json -v -count=1 -timeout 1h ./cmd/internal/health/degraded/sim -long $(TESTFLAGS)
test-256: bpffs ## start one group of 256 real daemons, crash a member and the leader, and let both rejoin
	$(call suite,256)
test-arm64: root needs-arm64 packages-arm64 ## build and check the arm64 packages, and run their commands in a VM
	$(call suite,arm64)
test-host-check: root needs-vm ## check that a hung disk is named and that busy CPUs are not, in a VM with systemd
	$(call suite,host-check)
test-vm-differential: root needs-vm ## compare the BPF programs with their specification on Linux 5.10, in a VM
	$(call suite,vm-differential)
test-fabrics: root needs-vm bin/release-$(PREVIOUS) ## run the InfiniBand tests in all 16 combinations of kernel, mode, IP version and bond
	$(call suite,fabrics,-timeout 2h -all-fabrics -previous $(BIN)/release-$(PREVIOUS)/rollcalld)
test-python: needs-python bin/conda/python3.6 bin/conda/python3.13 ## test and install the Python module with Python 3.6 and 3.13
	for prefix in $(filter bin/%,$^); do ROLLCALL_PYTHON=$(CURDIR)/$$prefix/bin/python $(REPORT) layer $@ go test -json -count=1 ./tests/python; done
ci:
	.ci/run
long-soak:
	$(MAKE) soak SECONDS=1200

### More benchmarks

bench-1000: bpffs build ## form a cluster of 1,000 real daemons, and crash a member, a leader, the root and a group (root; needs 16 GB)
	bin/rollcall-lab large $(LARGEFLAGS)
bench-256: bpffs build ## measure the cost of a member and of the leader in a group of 256 nodes (root)
	bin/rollcall-lab bench --parts cost --cost-nodes 256 --json bin/bench-256.json
bench-lasting: bpffs build ## measure a member's memory and CPU time after the work of one day, in about 25 minutes (root)
	bin/rollcall-lab bench --parts lasting --groups 2 --size 8 --settle 4m --json bin/bench-lasting.json $(BENCHFLAGS)
bench-priority: root needs-vm ## measure view changes under busy jobs with three policies of the daemon, in a VM (root; needs QEMU)
	ROLLCALL_SUITE=vm ROLLCALL_VM=$(BIN)/vm go test -count=1 -v -timeout 1h ./tests/vm -run 'TestHost$$' \
		-args -host '-test.run=^$$ -test.bench=ViewChange -test.benchtime=2x'
bench-rapid: bpffs build ## run the three failure experiments of Rapid's paper on 100 daemons, in seven minutes (root)
	bin/rollcall-lab rapid $(RAPIDFLAGS)
bench-mpi: bpffs needs-mpi ## measure how soon an MPICH job computes again after a crash, and the memory per node (root; needs MPICH)
	ROLLCALL_SUITE=site go test ./tests/site/mpi -run '^$$' -bench MPICHRestart -benchtime 5x
	ROLLCALL_SUITE=site go test ./tests/site/mpi -run '^$$' -bench MemoryPerNode -benchtime 1x
load: bpffs build ## measure real founders under the load of 10,000 waiting and 2,000 unreachable simulated nodes (root)
	bin/rollcall-lab load
scale: ## simulate faults in clusters of SIZES (1,950 to 63,488) nodes
	go test ./tests/scale -count=1 -v -timeout 2h -run TestTable -args -nodes $(SIZES)
cold-start: ## simulate the cold starts of RACKS (40, at most 248) groups of 256 nodes and print how long they take
	go test ./tests/scale -count=1 -v -timeout 2h -run TestColdStart -args -groups $(RACKS)

# The remaining targets are prerequisites of the targets above.

root:
	@[[ $$(id -u) = 0 ]] || { echo 'this target needs root, because it creates network namespaces and loads BPF programs'; exit 1; }
bpffs: root
	@[[ $$(stat -f -c %T /sys/fs/bpf) = bpf_fs ]] || mount -t bpf bpf /sys/fs/bpf
bpffs-if-root:
	@[[ $$(id -u) != 0 ]] || $(MAKE) --no-print-directory bpffs

bin/machines:
	@rm -rf $@ # removes the leftovers of a killed run
	go run -buildvcs=false ./tests/vm/labimage bin/vm $@
bin/lab-memberlist:
	go build -C tests/memberlist -buildvcs=false -o ../../$@ .

# unpack-release puts the source of the release 0.$* into the temporary directory $source.
release-commit = $(or $(patsubst 0.$*:%,%,$(filter 0.$*:%,$(RELEASES))),$(error RELEASES does not list 0.$*))
unpack-release = git cat-file -e $(release-commit) || { echo 'this clone lacks release 0.$*: run git fetch --unshallow'; exit 1; }; \
	source=$$(mktemp -d); trap 'rm -rf "$$source"' EXIT; git archive $(release-commit) | tar -x -C $$source
# These builds always run, so that they complete a directory that an interrupted build has left.
always:
bin/release-0.%: always
	$(unpack-release); cd $$source; go build -buildvcs=false -o $(CURDIR)/$@/ ./cmd/rollcall*
bin/packages-0.%:
	$(unpack-release); $(MAKE) -C $$source packages; mkdir -p bin; mv $$source/bin/packages $@

# The package is only unpacked, because its service would otherwise start with the next boot.
bin/sshd:
	mkdir -p $@.d && cd $@.d && apt-get download -qq openssh-server && dpkg-deb --extract *.deb .
	mv $@.d/usr/sbin/sshd $@ && rm -r $@.d

# Debian 12 lacks Open MPI 5, PyTorch 2 and these versions of Python, so they are downloaded from conda-forge.
bin/conda/openmpi:     PACKAGE := openmpi=5.0
bin/conda/pytorch-cpu: PACKAGE := pytorch-cpu=2
bin/conda/python3.%:   PACKAGE = python=$(@F:python%=%) pip setuptools wheel
bin/conda/%:
	@command -v micromamba >/dev/null || { echo 'this target needs micromamba, which downloads $(PACKAGE) into $@'; exit 1; }
	micromamba create --yes --quiet --prefix $(CURDIR)/$@ --override-channels --channel conda-forge $(PACKAGE) || { rm -rf $@; exit 1; }

# These are the sets of Debian packages. needs-SET fails if one is missing, and only install-tools installs any.
tools.bpf          := clang llvm libbpf-dev
tools.race         := gcc libc6-dev
tools.model        := $(tools.race) spin
tools.bench        := corosync util-linux
tools.python       := flake8 mypy python3-pip
tools.mpi          := gcc mpich libmpich-dev
tools.vm           := qemu-system-x86 cpio kmod xz-utils iproute2 busybox-static e2fsprogs gcc-12 libelf1
tools.ci           := $(tools.bpf) $(tools.model) $(tools.python) $(tools.vm) bpftool jq clustershell procps tcsh zsh qemu-utils \
	nftables systemd slurm-client strace
tools.site         := $(tools.mpi) $(tools.vm) chromium nginx-light prometheus curl slurm-client slurmctld slurmd munge tcsh qemu-utils \
	libvirt-daemon libvirt-clients bindfs mmdebstrap clustershell lintian rpm openssh-client openmpi-bin libopenmpi-dev pkgconf
tools.private      := $(tools.site) libwrap0
tools.arm64        := $(tools.site) qemu-system-arm
tools.cloud        := $(tools.site) syslinux syslinux-common mtools fdisk
tools.applications := $(tools.site) gromacs lammps
tools.release      := $(tools.ci) $(tools.private) $(tools.arm64) $(tools.cloud) $(tools.applications)
tools = $(sort $(foreach set,$1,$(or $(tools.$(set)),$(error no set of tools is named $(set)))))
needs-%:
	@tests/tools.sh check $* $(call tools,$*)
