# The targets that run benchmarks. The Makefile includes this file, so paths are relative to the module's root.
TOPICS ?= 10000

##@ Benchmarks

bench: ## compare with Apache Kafka (needs Java 25 and Maven) and NATS: a table in Markdown; ROWS=name,name ROUNDS= DURATION= WARMUP= DIR= in MINUTES at most, or BENCH="flags workload"
	$(GO) run ./bench $(if $(DIR),-dir $(DIR)) $(if $(DURATION),-duration $(DURATION)) $(if $(BENCH),$(BENCH),$(if $(ROWS),-rows $(ROWS)) $(if $(ROUNDS),-rounds $(ROUNDS)) $(if $(WARMUP),-warm-up $(WARMUP)) -limit $(MINUTES)m compare)

VOLUME_ROWS = vol-alone,vol-replay,vol-quiet,vol-bulk,small:vol-bulk,vol-fleet,small:vol-wide,vol-catchup,vol-lag
bench-volumes: MINUTES = 60
bench-volumes: ## compare with Apache Kafka on simulated cloud volumes (needs Linux and root); VOLUME=narrow ROWS= ROUNDS= DURATION= LEADIN= WARMUP= DIR= BIN=
	$(GO) run ./bench -defaults -volume $(or $(VOLUME),narrow) -rows $(or $(ROWS),$(VOLUME_ROWS)) -rounds $(or $(ROUNDS),1) \
	  $(if $(DURATION),-duration $(DURATION)) $(if $(LEADIN),-lead-in $(LEADIN)) $(if $(WARMUP),-warm-up $(WARMUP)) \
	  $(if $(DIR),-dir $(DIR)) $(if $(BIN),-server $(BIN)/chronik-server) -limit $(MINUTES)m compare

bench-endurance: RATE = 4000
bench-endurance: ## 50 producers over TLS at RATE records a second for MINUTES, while retention deletes and a group falls behind; DIR=
	$(GO) run ./bench -tls -producers 50 -waiting 20000 -batch-bytes 16384 -linger 5ms -partitions 100 -groups 2 -members 4 \
	  -rate $(RATE) -duration $(MINUTES)m $(if $(DIR),-dir $(DIR)) endure

TLS_ROWS = fleet-tls,produce-tls,consume-tls,latency,logins
bench-tls: MINUTES = 60
bench-tls: ## compare with Apache Kafka over TLS, between the nodes too: fleet, bulk load, replay, latency, SCRAM logins; ROWS= ROUNDS= DURATION= WARMUP= DIR= MINUTES=
	$(GO) run ./bench -tls -connections 1000 -rows $(if $(ROWS),$(ROWS),$(TLS_ROWS)) $(if $(ROUNDS),-rounds $(ROUNDS)) \
	  $(if $(DURATION),-duration $(DURATION)) -warm-up $(or $(WARMUP),6m) $(if $(DIR),-dir $(DIR)) -limit $(MINUTES)m compare

bench-growth: ## how performance scales with partitions, data and groups, compared with Apache Kafka, with a plot: docs/growth.svg
	$(GO) run ./bench -limit $(MINUTES)m -plot docs/growth.svg growth

bench-groups: ## rebalances, commits, coordinator failover, compared with Apache Kafka, ROUNDS times (needs Java and Maven)
	bash bench/peer.sh $(ROUNDS)

FAULTS = $(GO) run ./bench/faults $(if $(ROWS),-rows $(ROWS)) $(if $(SYSTEMS),-systems $(SYSTEMS)) $(if $(DURATION),-duration $(DURATION)) $(if $(BIN),-bin $(BIN)) $(if $(LOGS),-logs $(LOGS))
bench-faults: ## one node of three is degraded, compared with Apache Kafka (needs Linux and root); ROWS=name,name SYSTEMS=chronik,kafka DURATION= BIN= LOGS=
	$(FAULTS) sick

bench-vanished: ## how long three clients wait for a machine that has vanished, with the same needs and options
	$(FAULTS) vanished

bench-zones: ## distant nodes, slow fsyncs, low bandwidth and a distant link, with the same needs and options
	$(FAULTS) zones

bench-consumers: ## a live consumer's latency beside 300 slow and 300 waiting ones (needs Linux); ONLY=pattern SERVER=kafka or a chronik-server
	CHRONIK_MANY_CONSUMERS=$(or $(SERVER),chronik) $(GO) test ./test/bystanders -run 'TestManyConsumers/$(ONLY)' -count=1 -v -timeout 30m

bench-http: ## compare produce over HTTP with the Kafka protocol, and measure idle streams, in under a minute
	CHRONIK_HTTP_SPEED=1 $(GO) test ./test/gateway -run TestSpeed -count=1 -v

bench-tables: build ## compare chronik table write with a Python consumer that uses pyiceberg, and with fifty topics (needs Python 3.14); ROUNDS= DIR=
	bash test/venv.sh "$(TABLE_TOOLS)/venv" test/tables/requirements.txt -r bench/tables/requirements.txt
	"$(TABLE_TOOLS)/venv/bin/python" bench/tables/compare.py bin/chronik $(if $(ROUNDS),--rounds $(ROUNDS)) $(if $(DIR),--dir $(DIR))
	"$(TABLE_TOOLS)/venv/bin/python" -B bench/tables/many.py bin/chronik $(if $(ROUNDS),--rounds $(ROUNDS)) $(if $(DIR),--dir $(DIR))

console-budget: ## measure the pages of the console with TOPICS topics and a partition of 1 GB
	CHRONIK_CONSOLE_TOPICS=$(TOPICS) $(GO) test ./test/console -run TestBudget -count=1 -v -timeout 60m
