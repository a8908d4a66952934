# Chronik. `make` alone lists the targets.
GO ?= go
STATICCHECK_VERSION = v0.8.2
PROTOC_GEN_GO_VERSION = v1.36.12

.DEFAULT_GOAL := help

##@ Start here

build: ## static binaries in bin/
	CGO_ENABLED=0 $(GO) build -trimpath -ldflags='-s -w' -o bin/ ./cmd/...

test: ## the quick tests, as "go test ./..."
	$(GO) test ./...

check: fmt-check vet staticcheck test ## before you send any change: the linters and the quick tests

check-storage: ## also after a change of storage or replication: simulated faults, power cuts and the upgrade
	CUTS=1000 BRIEF=1 test/suite sim powercuts everycut upgrade

check-protocol: ## also after a change of Kafka's APIs: Kafka's recorded responses, and the race detector
	test/suite answers some-races

docs: ## regenerate the generated pages in docs/
	CHRONIK_WRITE_DOCS=1 $(GO) test ./internal/config ./internal/node ./internal/kafka/broker ./internal/ui/cli ./test/support/ci -run TestDocs -count=1

SITE_TOOLS ?= $(HOME)/.cache/chronik-site
site: ## the manual as a web site in site/; fails on a broken link or a page that mkdocs.yml lacks (needs Python 3.15)
	bash test/support/venv.sh "$(SITE_TOOLS)" deploy/site/requirements.txt
	"$(SITE_TOOLS)/bin/python" deploy/site/build.py

##@ The suites of test/suites.txt

# Make passes the variables of its command line on. ONLY is a pattern, so make must not expand its dollar signs.
override ONLY := $(value ONLY)
export ONLY
unexport NAME

suite: ## run a suite, as in "make suite NAME=chaos MINUTES=5"; without NAME, list them with their variables
	@test/suite $(NAME)

sim: ## simulate SEEDS clusters, from the seed FROM; SCENARIO=name as in "chronik sim --help"
	@test/suite sim

upgrade: ## upgrade a cluster of each release; BRIEF=1 only of the previous one
	@test/suite upgrade

bench: ## compare with Apache Kafka (needs Java 25 and Maven) and NATS; ROWS=name,name ROUNDS= DIR=
	@test/suite bench

##@ Packages, generated code and linters

help: ## list the targets
	@sed -nE 's/^##@ (.*)/\n\1/p; s/^([a-z-]+):.*## /  \1\t/p' $(MAKEFILE_LIST) | expand -t 30

release: ## all packages, for all systems, in dist/; DEBIAN_MIRROR=url for Bash, BusyBox and their sources
	cd deploy && $(GO) run ./release -o $(CURDIR)/dist

ENGINE ?= $(if $(shell command -v docker),docker,podman)
image: ## build the images chronik:local and chronik:local-kafka, and load them; ENGINE=docker or podman, DEBIAN_MIRROR=url
	cd deploy && $(GO) run ./release -o $(CURDIR)/bin -platforms linux/$$($(GO) env GOARCH) -images local
	$(ENGINE) load -i bin/chronik-image.tar
	$(ENGINE) load -i bin/chronik-kafka-image.tar

proto: ## regenerate protobuf code (needs protoc)
	$(GO) install google.golang.org/protobuf/cmd/protoc-gen-go@$(PROTOC_GEN_GO_VERSION)
	PATH="$$($(GO) env GOPATH)/bin:$$PATH" $(GO) generate ./internal/raft/transport/... ./internal/cluster/controller/...

console-pictures: ## the console screenshots in README and docs/ (needs Chromium)
	CHRONIK_PICTURES=$(CURDIR)/docs sh test/features/console/run.sh $(GO) test ./test/features/console -run TestPictures -count=1

fmt-check: ## fails if gofmt would change a file
	@out=$$(gofmt -l $$(git ls-files '*.go')); test -z "$$out" || { echo "gofmt would change:"; echo "$$out"; exit 1; }

vet: ## go vet
	$(GO) vet ./...

staticcheck: ## staticcheck, installed by its module name
	@test -x "$$($(GO) env GOPATH)/bin/staticcheck" && "$$($(GO) env GOPATH)/bin/staticcheck" -version | grep -q '($(STATICCHECK_VERSION:v%=%))' \
	  || $(GO) install honnef.co/go/tools/cmd/staticcheck@$(STATICCHECK_VERSION)
	"$$($(GO) env GOPATH)/bin/staticcheck" ./...

ACTIONLINT_VERSION = v1.7.12
workflows: ## check the GitHub workflows with actionlint, installed by its module name
	$(GO) run github.com/rhysd/actionlint/cmd/actionlint@$(ACTIONLINT_VERSION) .github/workflows/*.yml

# No target makes a file of its name.
.PHONY: $(shell sed -nE 's/^([a-z-]+):.*/\1/p' $(MAKEFILE_LIST))
