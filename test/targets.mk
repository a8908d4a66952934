# The targets that run tests. The Makefile includes this file, so paths are relative to the module's root.
CYCLES ?= 10
SCENARIO ?= mixed
FROM ?= 1
SEEDS ?= 200
CUTS ?= 10000
WALKS ?= 200
FUZZTIME ?= 5s
SEED ?= 1
RECORDS ?= 1000000
LINES ?= 100000

# These pass make's variables to the tests (internal/testutil/testenv). The argument of with_seeds is a number of seeds.
FOR_MINUTES = CHRONIK_TEST_DURATION=$(MINUTES)m
WITH_SEED = CHRONIK_TEST_SEED=$(SEED)
with_seeds = CHRONIK_TEST_SEED=$(FROM)-$$(($(FROM) + $(1) - 1))

##@ Tests that need only Go

long: ## the tests that take too long for a plain "go test", and more of those that repeat
	tests=$$($(GO) run ./test/longtests) && CHRONIK_LONG=1 $(GO) test -vet=off -p 3 -timeout 30m $$tests

conformance-recorded: ## the long tests of client-visible behavior: Kafka's recorded responses, the guarantees, the manual's commands
	$(GO) test -vet=off -p 3 -count=1 ./test/conformance ./test/guarantees ./test/manual \
	  -run '^(TestAnswersAreKafkas|TestEveryClientGetsWhatKafkaPromises|TestPrograms|TestTutorial|TestQueues)$$'

RACE = CGO_ENABLED=1 $(GO) test -race -vet=off -timeout 20m
RACE_PACKAGES = $(addprefix ./internal/,storage/wal storage/segment/files raft/transport raft/multiraft/... coord kafka/broker)
RACE_CLUSTERS = CloseUnderLoadLosesNothing|PartitionMovesUnderLoad|TransactionsAreThereWholeOrNotAtAll|ShareConsumersFinishAllJobsThroughFailovers|ConsumerGroupRebalancesAndSurvivesItsCoordinator
race: ## the race detector on the packages with goroutines; BRIEF=1 on the server's core and a few clusters
ifdef BRIEF
	$(RACE) $(RACE_PACKAGES)
	$(RACE) ./internal/node -run '^Test($(RACE_CLUSTERS))$$'
else
	$(RACE) $$($(GO) list ./internal/... | grep -vE '/internal(/sim)?$$') ./chroniktest .
endif

fuzz: ## every fuzz target for FUZZTIME, two at a time
	GO="$(GO)" FUZZTIME=$(FUZZTIME) sh test/fuzz.sh

mutants: ## mutation tests: a test must catch each mutant; ONLY=id,id runs those, SAMPLE=1 a few, LIST=1 only lists them
	$(GO) run ./test/mutants/run $(if $(ONLY),-only $(ONLY)) $(if $(SAMPLE),-sample) $(if $(LIST),-list)

upgrade: MINUTES = 0
upgrade: RELEASES = $(PREVIOUS_RELEASE) $(if $(BRIEF),,3d978c7c 4836abab 74af6e0f e2732a96 ca231d9d e197422 d31a3a6)
upgrade: ## upgrade a cluster of each release under load, then further ones in every order for MINUTES; BRIEF=1 only the previous release
	$(GO) test ./test/upgrade -run TestStoredDirectoriesOpen -count=1
	for from in $(RELEASES); do CHRONIK_UPGRADE_FROM=$$from $(FOR_MINUTES) $(WITH_SEED) $(GO) test ./test/upgrade -count=1 -v -timeout 0 || exit 1; done

cluster: ## real processes, leaders killed -9 CYCLES times under load
	CHRONIK_CLUSTER_CYCLES=$(CYCLES) $(GO) test ./test/cluster -count=1 -v -timeout 60m

coordinators: ## coordinators of a consumer group killed -9 20 times while it consumes RECORDS
	CHRONIK_GROUP_RECORDS=$(RECORDS) $(GO) test ./test/cluster -run TestGroupMissesNothing -count=1 -v -timeout 60m

chaos: ## inject process, network and disk faults into real servers for MINUTES; SEED repeats a schedule
	$(FOR_MINUTES) $(WITH_SEED) $(GO) test ./test/chaos -count=1 -v -timeout 0

idle: ## three real servers with 1,000 idle partitions for MINUTES: no elections, and their cost
	$(FOR_MINUTES) $(GO) test ./test/cluster -run TestIdleClusterElectsNobody -count=1 -v -timeout 0

##@ Simulated clusters and disks

sim: ## deterministic simulation of SEEDS clusters, starting at seed FROM; SCENARIO=name as in "chronik sim --help"
	$(GO) run ./cmd/chronik sim --scenario $(SCENARIO) --from $(FROM) --seeds $(SEEDS) --require-all-faults

soak: ## the same for MINUTES, each time from other seeds
	$(GO) run ./cmd/chronik sim --from $$(date +%s)000 --seeds 1000000000 --minutes $(MINUTES) --require-all-faults

sim-reassignment: ## clusters with random reassignments, node removals and cancellations, with and without checked clients, WALKS of them from FROM on
	$(call with_seeds,$(WALKS)) $(GO) test ./internal/sim -run 'TestRandomMoves|TestRandomNodes|TestRandomOldDisks|TestRandomClients|TestRandomPowerCuts' -count=1 -timeout 0

powercuts: ## the power of whole clusters fails CUTS times, from seed FROM on: nothing acknowledged may be lost
	$(GO) run ./cmd/chronik sim --scenario power --cuts $(CUTS) --from $(FROM) --require-all-faults

everycut: SEEDS = 4
everycut: ## the power fails before every operation of the file system, SEEDS times from seed FROM on; 100 times as many runs with kills and errors
	$(call with_seeds,$(SEEDS)) $(GO) test ./internal/partition -run 'TestThePowerMayFailAtEveryOperation|TestAProcessMayBeKilledAtAnyOperation|TestAnyOperationMayFail' -count=1 -v -timeout 0

everyfault: ## all cases of corruption and power cuts in tiny logs, on one replica and on three; go test runs a sample
	CHRONIK_EVERY_FAULT=1 $(GO) test ./internal/partition -run TestEveryFault -count=1 -v -timeout 0
	CHRONIK_EVERY_FAULT=1 $(GO) test ./internal/storage/segment -run . -count=1 -timeout 0

compaction: MINUTES = 60
compaction: FROM =
compaction: ## random compaction, corruption and repair of replicas for MINUTES, with new seeds or those from FROM on
	CHRONIK_TEST_SEED=$(FROM) $(FOR_MINUTES) $(GO) test ./internal/partition -run 'TestRandomCompactionDamageAndRepair|TestRandomChangesBetweenChunks|TestRandomLossesOfDirectories|TestRandomLossesOfOpenFiles' -count=1 -timeout 0

sim-otherprocessor: ## the same seeds on amd64 and arm64 (QEMU): the same traces
	GO="$(GO)" sh test/sim/otherprocessor.sh

sim-otherprocessor-prepare: ## install and build what that needs, and no more
	GO="$(GO)" sh test/sim/otherprocessor.sh -prepare

##@ Tests with other programs, which they install

clients: ## real clients of many languages against a cluster, LINES records each; ONLY=name,name runs some, BRIEF=1 leaves out transactions, MirrorMaker, TLS and most cases of queues
	$(GO) run ./test/clients -lines $(LINES) $(if $(BRIEF),-brief) $(if $(ONLY),-only $(ONLY),$(if $(CI)$(BRIEF),,-docs docs/compatibility.md))

clients-prepare: ## install the programs that it needs
	$(GO) run ./test/clients -prepare $(if $(BRIEF),-brief)

manual: ## the examples of docs/clients.md that need Java, Maven, Python, Node or Compose
	CHRONIK_MANUAL=1 $(GO) test ./test/manual -run TestInstalled -count=1 -v -timeout 30m

conformance: ## record Kafka's responses again and compare Chronik's with them (needs Java and Maven)
	bash test/conformance/run.sh

kafka-tools: ## record the output of Kafka's command-line tools again and compare ours with it (needs Java and Maven)
	KAFKA_NODES=1 bash test/kafka/kafka.sh with $(GO) test -vet=off ./internal/ui/kafkatools -run TestOutputIsKafkas -count=1 -v -timeout 30m -rewrite
	$(GO) test -vet=off ./internal/ui/kafkatools -run TestOutputIsKafkas -count=1

sequences: ## random request sequences on Kafka and on Chronik, COUNT of each kind from the seed FIRST (needs Java and Maven)
	bash test/conformance/sequences.sh

SERVER ?= chronik
bystanders: ## ordinary clients fill each shared limit while another must go on; ONLY=regexp, SERVER=kafka or a program (needs Linux)
	CHRONIK_BYSTANDERS=$(SERVER) $(GO) test -vet=off ./test/bystanders -run 'TestEveryLimit/($(ONLY))' -count=1 -v -timeout 40m

kafka-tests: ## Apache Kafka's own integration tests; ONLY=regexp, SERVER=kafka or a program, LANES=, RESULTS=directory to continue in, SOFT=1 (needs Linux, Java and Maven)
	$(GO) run ./test/kafka-tests -server '$(SERVER)' -only '$(value ONLY)' -results '$(RESULTS)' $(if $(LANES),-lanes $(LANES)) $(if $(SOFT),-soft)

guarantees-kafka: ## the client guarantees, checked on Apache Kafka (needs Java and Maven)
	bash test/kafka/kafka.sh with bash -c 'CHRONIK_PROMISES_BROKERS=$$KAFKA_BROKERS $(GO) test ./test/guarantees -run TestEveryClient -count=1 -v'

dump-segments: ## Kafka's own DumpLogSegments reads our segments (needs Java and Maven)
	bash test/dumplogsegments/run.sh

KAFKAS ?= 4.4.0 3.9.1
links: ## migrate from each Apache Kafka version in KAFKAS over a link, with TLS, authentication, kills and Kafka Streams (needs Java and Maven)
	for v in $(KAFKAS); do KAFKA_VERSION=$$v CHRONIK_LINKS=1 $(GO) test -vet=off ./test/runbooks -run FromApacheKafka -count=1 -v -timeout 20m || exit 1; done

connect: ## Debezium copies a PostgreSQL table into a database and an Iceberg table, with kills (needs Linux, Java, Maven and Python)
	GO="$(GO)" bash test/connect/run.sh

disaster-recovery: ## an application with all features goes through a restore, a failover and failback, and a recovery (needs Java and Maven)
	CHRONIK_SURVIVE=1 $(GO) test -vet=off ./test/disaster -count=1 -v -timeout 30m

AVRO_JARS ?= $(HOME)/.cache/chronik-avro
avro-java: ## compare formatting and compatibility checks with Avro's Java library on 10,000 random schema pairs, from SEED (needs Java and Maven)
	rm -rf $(AVRO_JARS)
	mvn -q -B -f test/avro/pom.xml validate dependency:copy-dependencies -DoutputDirectory=$(AVRO_JARS)
	$(GO) run ./test/avro -jars $(AVRO_JARS) -seed $(SEED)

BUCKET_TESTS = $(GO) test -vet=off ./internal/storage/objstore ./test/runbooks -run 'Store|Bucket' -count=1
VERSITYGW_VERSION = v1.12.0
tiered: ## tiered storage and backups with a real S3 server
	GOBIN="$$($(GO) env GOPATH)/bin" $(GO) install github.com/versity/versitygw/cmd/versitygw@$(VERSITYGW_VERSION)
	CHRONIK_VERSITYGW="$$($(GO) env GOPATH)/bin/versitygw" $(BUCKET_TESTS)

remote-replication: ## remote replication with a real S3 server behind a slow proxy, and three producers (needs Java, Maven and kcat)
	GOBIN="$$($(GO) env GOPATH)/bin" $(GO) install github.com/versity/versitygw/cmd/versitygw@$(VERSITYGW_VERSION)
	CHRONIK_VERSITYGW="$$($(GO) env GOPATH)/bin/versitygw" $(GO) test ./test/remote -count=1 -v -timeout 30m -run '$(ONLY)'

TABLE_TOOLS ?= $(HOME)/.cache/chronik-tables
tables: ## Spark, Iceberg's Java library, pyiceberg and DuckDB use our tables; ONLY=spark selects cases (needs Java, Maven and Python 3.14, and installs Java 17 for Spark)
	GOBIN="$$($(GO) env GOPATH)/bin" $(GO) install github.com/versity/versitygw/cmd/versitygw@$(VERSITYGW_VERSION)
	rm -rf "$(TABLE_TOOLS)/jars"
	mvn -q -B -f test/tables/pom.xml validate dependency:copy-dependencies -DoutputDirectory="$(TABLE_TOOLS)/jars"
	mvn -q -B -f test/tables/pom.xml dependency:copy -DoutputDirectory="$(TABLE_TOOLS)/jars/spark"
	bash test/venv.sh "$(TABLE_TOOLS)/venv" test/tables/requirements.txt
	CHRONIK_VERSITYGW="$$($(GO) env GOPATH)/bin/versitygw" CHRONIK_TABLES="$(TABLE_TOOLS)" $(GO) test -vet=off ./test/tables -count=1 -v -timeout 30m

FAKE_GCS_VERSION = v1.56.1
AZURITE_VERSION = 3.38.0
EMULATORS ?= $(HOME)/.cache/chronik-emulators
emulators: ## the same with emulators of Google's and Azure's object storage (needs Node)
	GOBIN="$(EMULATORS)" $(GO) install github.com/fsouza/fake-gcs-server@$(FAKE_GCS_VERSION)
	npm install --silent --no-audit --ignore-scripts --prefix "$(EMULATORS)" azurite@$(AZURITE_VERSION)
	CHRONIK_AZURITE="$(EMULATORS)/node_modules/.bin/azurite-blob" $(BUCKET_TESTS)
	CHRONIK_FAKE_GCS="$(EMULATORS)/fake-gcs-server" $(BUCKET_TESTS)

console: ## a real browser uses the console (needs Chromium)
	CHRONIK_CONSOLE=1 sh test/console/run.sh $(GO) test ./test/console -count=1 -v

sso: ## a real browser and chronik login use Keycloak and oidc-provider while nodes restart; ONLY=name runs one (needs Chromium, Java, Maven and Node)
	CHRONIK_SSO=1 sh test/console/run.sh $(GO) test ./test/console -run 'TestSingleSignOn/$(ONLY)' -count=1 -v -timeout 30m

kerberos: ## Java, librdkafka, the CLI and a link from Apache Kafka log in at MIT's KDC (needs Debian, Java and Maven)
	CHRONIK_KERBEROS=1 sh test/kerberos/run.sh $(GO) test ./test/kerberos -run '$(ONLY)' -count=1 -v -timeout 20m

http: ## third-party clients and the manual's commands use the HTTP gateway (needs Java, Maven, Python, Node, curl and jq)
	CHRONIK_HTTP_CLIENTS=1 $(GO) test ./test/gateway -run 'TestOtherPeoplesClients|TestTheManuals' -count=1

policies: ## Streams, MirrorMaker, Debezium and Flink work under the manual's topic policy (needs Java, Maven, and root or MariaDB)
	PATH="$$PATH:/usr/sbin" command -v mariadbd >/dev/null || bash test/clients/apt-install.sh mariadb-server-core mariadb-client-core
	PATH="$$PATH:/usr/sbin" CHRONIK_POLICIES_JAVA=1 $(GO) test ./test/policies -run TestJava -count=1 -v -timeout 30m

powercuts-real: ROUNDS = 12
powercuts-real: ## ROUNDS of power cuts of real servers on ext4 and XFS, and a control that must lose records; ONLY=pattern runs some (needs Linux and root)
	$(WITH_SEED) GO="$(GO)" sh test/powercut/run.sh $(if $(ONLY),-run '$(ONLY)') -powercut.rounds $(ROUNDS)

monitoring: ## alert rules and dashboard with a real Prometheus: each alert must fire for its fault
	GO="$(GO)" sh test/monitoring/run.sh

chaos-production: MINUTES = 60
chaos-production: ## nine secured nodes go through an upgrade, a lost rack and a restore in MINUTES; LOGS=new directory (needs Debian, root, Java, Maven and Python)
	GOBIN="$$($(GO) env GOPATH)/bin" $(GO) install github.com/versity/versitygw/cmd/versitygw@$(VERSITYGW_VERSION)
	$(FOR_MINUTES) CHRONIK_PRODUCTION_FROM=$(PREVIOUS_RELEASE) CHRONIK_PRODUCTION_DIR="$(abspath $(LOGS))" \
	  CHRONIK_VERSITYGW="$$($(GO) env GOPATH)/bin/versitygw" \
	  sh test/kerberos/run.sh sh test/monitoring/run.sh $(GO) test ./test/chaos/production -count=1 -v -timeout 0

kubernetes: ## the Helm chart on a real control plane; ONLY=pattern runs some tests (needs Linux, root, and micromamba or conda)
	GO="$(GO)" bash test/kubernetes/run.sh $(if $(ONLY),-test.run '$(ONLY)')

containers: ## Kafka's quickstart, the manual's Compose files and Testcontainers in podman (needs Debian and root)
	GO="$(GO)" bash test/containers/run.sh

release-check: release release-check-prepare ## install, start and upgrade the packages in dist/
	bash test/release/run.sh

release-check-prepare: ## install the programs that it needs
	bash test/release/prepare.sh
