# Turnout: everything a developer runs. `make help` lists the targets.

GO       ?= go
VERSION  ?= $(shell git describe --tags --always --dirty 2>/dev/null || echo unknown)
IMAGE    ?= turnout:$(VERSION)
IMAGE_TEST ?= turnout-test:$(VERSION)
BINARY   ?= bin/turnout
REVISION ?= $(shell git rev-parse HEAD 2>/dev/null || echo unknown)
CA_BUNDLE ?= /etc/ssl/certs/ca-certificates.crt
FUZZTIME ?= 20s
BENCH    ?= .
COMPARE  ?= full
CHAOSTIME ?= 2h
JUDGETIME ?= 2h
HELM_VERSION = v4.3.2
HELM = build/helm-$(HELM_VERSION)
# Released commits from which test/integration/upgrading upgrades.
RELEASED = 8ce4dff ec9f4cc 71954ad
KUBERNETES ?= deploy/kubernetes
PREFIX   ?= /usr/local
DESTDIR  ?=
EPOCH    ?= $(shell git log -1 --format=%ct 2>/dev/null || echo 0)

# All targets compile with the same flags, so that they share the build cache. With -trimpath, other clones share it too.
export CGO_ENABLED := 0
export GOFLAGS := -trimpath $(filter-out -trimpath,$(shell $(GO) env GOFLAGS 2>/dev/null))

# Tests marked parallel wait for timers, elections and slow peers, not for processors.
WAITING := -parallel 8
TWO_AT_A_TIME = +$(MAKE) --no-print-directory --keep-going --jobs 2
TEST_TAGS := integration,chaos,scale
APART    := -exec '$(CURDIR)/test/apart'

# Tests that need Kubernetes, chromedp or FUSE are separate modules, so that users of api/client do not inherit those.
TEST_MODULES := test/deploy test/console test/webhook test/chaos/host
MODULES := . $(TEST_MODULES)
# $(call in-modules,MODULES,COMMAND) runs a command in each module, and stops at the first failure.
in-modules = for module in $(1); do (cd $$module && $(2)) || exit 1; done
# $(call test-files,REGEXP) lists the test files that have a matching line, and $(call dirs,FILES) their directories.
test-files = $(shell grep -rl --include '*_test.go' --exclude-dir build --exclude-dir testdata '$(1)' .)
dirs = $(patsubst ./%/,%,$(sort $(dir $(1))))

LDFLAGS := -s -w -X main.release=$(VERSION)
UNIT    := $(DESTDIR)$(PREFIX)/lib/systemd/system/turnout.service
SHARE   := $(DESTDIR)$(PREFIX)/share
COMPLETIONS := $(SHARE)/bash-completion/completions/turnout $(SHARE)/zsh/site-functions/_turnout $(SHARE)/fish/vendor_completions.d/turnout.fish
STATIC  := $(GO) build -ldflags '$(LDFLAGS)'

.PHONY: test-main test-modules race-main race-modules integration-programs
.PHONY: help build manual install uninstall release demo test race test-integration lint tidy check-modules fuzz bench compare image image-test chaos chaos-long kubernetes ci clean

help: ## list the targets
	@awk -F ':.*## ' '/^[a-z-]+:.*## / {printf "  %-18s %s\n", $$1, $$2}' $(MAKEFILE_LIST)

build: ## compile the static binaries into bin/
	$(STATIC) -o bin/ ./cmd/...

manual: ## write the man pages and shell completions into build/manual
	rm -rf build/manual
	SOURCE_DATE_EPOCH=$(EPOCH) $(GO) run -tags manual ./cmd/turnout build/manual

.PHONY: reference
reference: ## generate the manual's reference pages from the code and the alert rules
	$(GO) test ./cmd/turnout -run '^TestReference$$' -update

# It compiles nothing, so that root needs neither Go nor a cache of its own.
install: ## install what `make build manual` made below PREFIX; DESTDIR is put before it, for packages
	@test -x $(BINARY) && test -d build/manual || { echo "nothing to install yet: run make build manual"; exit 1; }
	install -d $(DESTDIR)$(PREFIX)/bin $(SHARE)/man/man1 $(SHARE)/turnout/prometheus $(SHARE)/turnout/grafana
	install -m 0755 $(BINARY) $(DESTDIR)$(PREFIX)/bin/turnout
	install -m 0644 build/manual/man1/*.1 $(SHARE)/man/man1
	install -d $(dir $(COMPLETIONS))
	install -m 0644 build/manual/completions/turnout.bash $(word 1,$(COMPLETIONS))
	install -m 0644 build/manual/completions/_turnout $(word 2,$(COMPLETIONS))
	install -m 0644 build/manual/completions/turnout.fish $(word 3,$(COMPLETIONS))
	deploy/package/copy-docs.sh $(SHARE)/doc/turnout
	install -m 0644 deploy/prometheus/alerts.yaml $(SHARE)/turnout/prometheus
	install -m 0644 deploy/grafana/turnout.json $(SHARE)/turnout/grafana
	if [ "$$(uname)" = Linux ]; then \
	  install -d $(dir $(UNIT)) && \
	  sed 's|/usr/local/bin/|$(PREFIX)/bin/|' deploy/systemd/turnout.service >$(UNIT) && chmod 0644 $(UNIT); \
	fi

uninstall: ## remove what `make install` installed, with the same PREFIX and DESTDIR; configuration and data stay
	rm -f $(DESTDIR)$(PREFIX)/bin/turnout $(SHARE)/man/man1/turnout.1 $(SHARE)/man/man1/turnout-*.1 $(COMPLETIONS) $(UNIT)
	rm -rf $(SHARE)/doc/turnout $(SHARE)/turnout

release: manual ## archives, deb and rpm packages, SBOM and checksums into dist/; TARGETS="linux/amd64" for fewer systems
	TARGETS='$(TARGETS)' GO='$(GO)' VERSION='$(VERSION)' EPOCH='$(EPOCH)' LDFLAGS='$(LDFLAGS)' deploy/package/release.sh

demo: ## three gateways and two broker clusters in one process; Ctrl-C ends it
	@$(GO) build -o bin/ ./cmd/turnout-demo # go run fails on Ctrl-C, whatever the demo returns
	@bin/turnout-demo $(DEMOFLAGS)

test: ## all tests that need nothing but Go
	$(TWO_AT_A_TIME) test-main test-modules

race: ## the same tests with the race detector (needs a C compiler)
	$(TWO_AT_A_TIME) race-main race-modules

# The compiler and the linker run at a low priority, so that they do not starve the tests that have started.
GO_TEST = $(GO) test -toolexec nice -timeout 30m $(WAITING) $(APART)

# The packages whose tests take longest begin first, so that the others run beside them.
test-main:
	$(GO_TEST) -p 4 ./test ./node/peer ./proxy ./...

test-modules:
	$(call in-modules,$(TEST_MODULES),$(GO_TEST) ./...)

# With the race detector, ./test needs both processors. So it keeps its place near the end, when node/peer has finished.
# Only two packages run at a time, because the other modules run beside them and starved gateways lose their leader.
race-main:
	CGO_ENABLED=1 $(GO_TEST) -race -p 2 ./node/peer ./...

race-modules:
	$(call in-modules,$(TEST_MODULES),CGO_ENABLED=1 $(GO_TEST) -race ./...)

# A suite is a directory with tests behind the integration tag. Two suites run at a time, in this order. The upgrades load
# both processors, so the short suites run beside them and the browser starts later.
FIRST_SUITES := test/integration/upgrading
LAST_SUITES  := test/console test/integration test/deploy
INTEGRATION_FILES = $(call test-files,^//go:build.*integration)
SUITES = $(FIRST_SUITES) $(filter-out $(FIRST_SUITES) $(LAST_SUITES),$(call dirs,$(INTEGRATION_FILES))) $(LAST_SUITES)

# It builds packages for this machine alone.
integration-programs: TARGETS = linux/$(shell $(GO) env GOARCH)
integration-programs: build release $(HELM) $(RELEASED:%=build/turnout-%)

test-integration: integration-programs ## real gateways, brokers, load balancers, packages and a browser; SUITES=test/console TESTFLAGS=-v runs one directory
	$(TWO_AT_A_TIME) $(SUITES:%=%.suite)

# How many parallel tests of a suite run at a time.
AT_ONCE = 4
test/console.suite: AT_ONCE = 2
test/integration/upgrading.suite: AT_ONCE = 8
# These need the machine's network, for the ports of containers and to download modules.
test/deploy.suite test/chaos/stand.suite test/integration/capped.suite: APART =

# It runs only the tagged tests, because `make test` runs the others. Tests that call make must not inherit its flags.
%.suite:
	@tests=$$(grep -l '^//go:build.*integration' $*/*_test.go | xargs sed -n 's/^func \(Test[^(]*\)(.*/\1/p' | paste -sd '|' -); \
	MAKEFLAGS= $(GO) test -C $* -tags integration -count=1 -timeout 20m -parallel $(AT_ONCE) $(APART) \
	  -run "^($$tests)\$$" . $(TESTFLAGS)

lint: ## gofmt, go vet for Linux and macOS, staticcheck; ESLint, tsc and ShellCheck
	.ci/lint-scripts
	@test -z "$$(gofmt -l .)" || { echo "gofmt would change:"; gofmt -l .; exit 1; }
	$(call in-modules,$(MODULES),$(GO) vet ./...)
	$(call in-modules,$(MODULES),$(GO) vet -tags $(TEST_TAGS) ./...)
	$(call in-modules,$(MODULES),GOOS=darwin GOARCH=arm64 $(GO) vet -tags integration ./...)
	GOOS=darwin GOARCH=amd64 $(GO) build ./cmd/...
	staticcheck=$$($(GO) tool -n staticcheck) && \
	  $(call in-modules,$(MODULES),"$$staticcheck" ./... && "$$staticcheck" -tags $(TEST_TAGS) ./...)

tidy: ## update go.mod and go.sum of every module
	$(call in-modules,$(MODULES),$(GO) mod tidy)

check-modules: ## download and verify the dependencies of every module; fails if `make tidy` would change a file
	$(call in-modules,$(MODULES),$(GO) mod download && $(GO) mod verify && $(GO) mod tidy -diff)

# It links one instrumented binary for each package that has a fuzz target.
fuzz: ## every fuzz target for FUZZTIME each
	@set -e; binary='$(CURDIR)/build/fuzz.test'; cache=$$($(GO) env GOCACHE)/fuzz; \
	for dir in $(call dirs,$(call test-files,^func Fuzz)); do ( \
	  cd $$dir; \
	  $(GO) test -c -fuzz . -o "$$binary"; \
	  corpus=$$cache/$$($(GO) list); \
	  targets=$$("$$binary" -test.list '^Fuzz'); \
	  for target in $$targets; do \
	    echo "== $$dir $$target"; \
	    "$$binary" -test.run '^$$' -test.fuzz "^$$target\$$" -test.fuzzcachedir "$$corpus" \
	      -test.fuzztime $(FUZZTIME) -test.fuzzminimizetime 20x -test.paniconexit0; \
	  done \
	); done

bench: ## every benchmark; BENCH=regexp chooses
	$(call in-modules,$(MODULES),$(GO) test -run '^$$' -bench '$(BENCH)' -benchmem ./...)

.PHONY: bench-shared
bench-shared: ## shared topics beside Mosquitto's bridges, about two minutes (docs/development/benchmarks.md)
	$(STATIC) -o bin/ ./cmd/turnout
	$(GO) test -tags integration -run '^$$' -bench Shared -benchtime 1x ./test/applications

.PHONY: one-broker one-broker-long
JUDGE = $(GO) test $(APART) -tags integration -count=1 -timeout 0 -v -run '^TestOneBroker$$' ./test/onebroker

one-broker: build ## seeded histories at one Mosquitto and through three gateways: JUDGEFLAGS="-seeds 1-200" (docs/development/one-broker.md)
	$(JUDGE) $(JUDGEFLAGS)

one-broker-long: build ## the same with new seeds for hours, JUDGETIME=2h; failing histories are shrunk into build/one-broker
	$(JUDGE) -seeds $$(date +%s) -duration $(JUDGETIME) -shrink 60 -keep '$(CURDIR)/build/one-broker' $(JUDGEFLAGS)

compare: build ## the table of docs/development/benchmarks.md, beside HAProxy: about 50 minutes; COMPARE=quick about 7
	$(GO) run $(APART) ./test/compare -quick=$(if $(filter quick,$(COMPARE)),true,false) $(COMPAREFLAGS)

.PHONY: scale scale-real scale-simulated scale-programs
SCALE = APART_CAPS=+sys_nice test/apart build/scale

scale: ## 180,000 real and 3 million simulated sessions, about 11 minutes and 12 GB (docs/development/benchmarks.md)
	$(MAKE) --no-print-directory --keep-going --jobs 1 scale-real scale-simulated

scale-programs:
	$(STATIC) -tags scale -o build/turnout-scale ./cmd/turnout
	$(GO) build -o build/ ./test/scale

# Twenty Raft logs would wait for each other on one disk, and twenty gateways on two CPUs allow only low rates.
scale-real: scale-programs
	TMPDIR=/dev/shm $(SCALE) -gateways 20 -sessions 9000 -connect-rate 1600 -move 25000 -move-rate 1000 $(SCALEFLAGS)

scale-simulated: scale-programs
	$(SCALE) -simulated -sessions 1000000 -connect-rate 45000 -stop 40s -targets -favour $(SCALEFLAGS)

image: build ## container image FROM scratch; needs a docker engine, Debian's ca-certificates (or CA_BUNDLE), no registry
	@test -s $(CA_BUNDLE) || { echo "$(CA_BUNDLE) is not there: install ca-certificates, or name a file of PEM certificates by CA_BUNDLE"; exit 1; }
	rm -rf build/image && mkdir -p build/image
	install -d -m 0700 build/image/data/turnout
	install -d -m 1777 build/image/scratch/tmp
	install -d build/image/scratch/usr/local/bin && ln -s /turnout build/image/scratch/usr/local/bin/turnout
	install -m 0755 $(BINARY) build/image/turnout
	install -m 0644 $(CA_BUNDLE) build/image/ca-certificates.crt
	install -m 0644 Dockerfile build/image/Dockerfile
	docker build --build-arg VERSION=$(VERSION) --build-arg REVISION=$(REVISION) -t $(IMAGE) build/image

image-test: build ## image of what is around gateways in tests; needs a docker engine, Debian's haproxy and mosquitto, no registry
	rm -rf build/image-test && mkdir -p build/image-test/root
	install -d -m 1777 build/image-test/root/tmp
	cd test/chaos/host && $(STATIC) -o '$(CURDIR)/build/image-test/root/host' .
	install -m 0755 bin/turnout-bench build/image-test/root/turnout-bench
	@set -e; for name in haproxy mosquitto; do \
	  program=$$(PATH="$$PATH:/usr/sbin" command -v $$name) || { echo "$$name is not there: install Debian's package"; exit 1; }; \
	  libraries=$$(ldd $$program); \
	  case $$libraries in *"not found"*) echo "$$program: $$libraries"; exit 1;; esac; \
	  install -m 0755 $$program build/image-test/root/$$name; \
	  cp --parents --dereference $$(echo "$$libraries" | grep -o '/[^ ]*') build/image-test/root; \
	done
	install -m 0644 test/chaos/Dockerfile build/image-test/Dockerfile
	docker build -t $(IMAGE_TEST) build/image-test

# Runs use the same tags again, whatever the version is.
chaos chaos-long: IMAGE = turnout:chaos
chaos chaos-long: IMAGE_TEST = turnout-test:chaos
CHAOSTEST = $(GO) test -tags chaos -count=1 -timeout 0 -v
CHAOSIMAGES = -image $(IMAGE) -image-test $(IMAGE_TEST)

chaos: image image-test ## docker containers under a seeded schedule of faults, 3 minutes: CHAOSFLAGS="-seed 7 -seeds 10" (docs/development/chaos.md)
	$(CHAOSTEST) -run '^TestChaos$$' ./test/chaos $(CHAOSIMAGES) $(CHAOSFLAGS)

chaos-long: image image-test ## the same for hours, CHAOSTIME=2h, and with builds that are broken on purpose, each of which has to be noticed
	$(CHAOSTEST) ./test/chaos $(CHAOSIMAGES) -duration $(CHAOSTIME) $(CHAOSFLAGS)

# A released commit is built from the Git history once, and kept in build/.
$(RELEASED:%=build/turnout-%): build/turnout-%:
	rm -rf $@.src && mkdir -p $@.src
	git archive --output $@.src/source.tar $* && tar -xf $@.src/source.tar -C $@.src
	$(GO) build -C $@.src -buildvcs=false -ldflags '-s -w -X main.release=$*' -o '$(CURDIR)/$@' ./cmd/turnout
	rm -rf $@.src

# Helm is built from its Go module once and kept in build/, so that go.mod stays free of it. Most of it is generated code of Kubernetes,
# which compiles a quarter faster without optimization.
$(HELM):
	GOBIN=$(CURDIR)/build $(GO) install -gcflags='k8s.io/...=-N -l' helm.sh/helm/v4/cmd/helm@$(HELM_VERSION)
	mv build/helm $@

kubernetes: $(HELM) ## deploy/kubernetes from the chart in deploy/helm; HELMFLAGS="--values mine.yaml" and KUBERNETES=directory for your own
	$(HELM) lint --strict --quiet deploy/helm/turnout $(HELMFLAGS)
	rm -rf build/kubernetes
	$(HELM) template turnout deploy/helm/turnout --set monitoring.enabled=true $(HELMFLAGS) --output-dir build/kubernetes
	cp -r build/kubernetes/turnout/templates/. $(KUBERNETES)

ci: lint race test-integration ## what the gate runs, without installing anything
	$(GO) run ./cmd/turnout-demo --once

clean: ## remove what the targets above made
	rm -rf bin build dist
