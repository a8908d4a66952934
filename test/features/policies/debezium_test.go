package policies

import (
	"encoding/json"
	"fmt"
	"io"
	"net/http"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/chronik-go/chronik/internal/testutil/freeport"
	"github.com/chronik-go/chronik/internal/testutil/poll"
)

const workerProperties = `
listeners=http://%s
plugin.path=%s
plugin.discovery=service_load
group.id=payments.connect
config.storage.topic=payments.connect-configs
offset.storage.topic=payments.connect-offsets
status.storage.topic=payments.connect-status
offset.storage.partitions=1
status.storage.partitions=1
key.converter=org.apache.kafka.connect.json.JsonConverter
value.converter=org.apache.kafka.connect.json.JsonConverter
value.converter.schemas.enable=false
exactly.once.source.support=enabled
`

// The connector is MySQL's, because PostgreSQL's has no schema history. It reads from MariaDB, which Debian has.
const connectorProperties = `
connector.class=io.debezium.connector.mysql.MySqlConnector
database.hostname=127.0.0.1
database.port=%d
database.user=root
database.server.id=2
database.include.list=shop
tombstones.on.delete=false
topic.prefix=payments.cdc
topic.creation.default.partitions=1
topic.creation.default.replication.factor=-1
schema.history.internal.kafka.topic=payments.schema-history
schema.history.internal.kafka.bootstrap.servers=%s
schema.history.internal.kafka.recovery.attempts=3000
`

const debeziumACLs = `
  - {principal: debezium, allow: [create, read, write, describe-configs], topic: payments.connect-*}
  - {principal: debezium, allow: read, group: payments.connect}
  - {principal: debezium, allow: write, transactional-id: [connect-cluster-payments.connect, payments.connect-shop-0]}
  - {principal: debezium, allow: [create, write], topic: payments.cdc*}
  - {principal: debezium, allow: [create, read, write, describe-configs], topic: payments.schema-history}
  - {principal: debezium, allow: read, group: payments.cdc-schemahistory}
`

func TestJavaDebeziumUnderTheManualsExample(t *testing.T) {
	connect := jars(t, mirrorMakerPOM)
	plugin := filepath.Dir(jars(t, "test/features/policies/testdata/debezium/pom.xml"))
	c := startWithExample(t)
	c.addUser("debezium", debeziumACLs)

	ports, err := freeport.Ports(2)
	check(t, err)
	sql := startMariaDB(t, ports[0])
	sql(`CREATE TABLE card_payments (id INT PRIMARY KEY); INSERT INTO card_payments VALUES (1), (2);
		CREATE TABLE OpenRefunds (id INT PRIMARY KEY, cents INT); INSERT INTO OpenRefunds VALUES (1, 100)`)

	worker := fmt.Sprint("127.0.0.1:", ports[1])
	properties := fmt.Sprintf(workerProperties, worker, filepath.Dir(plugin)) +
		c.login("debezium", "", "producer.", "consumer.", "admin.")
	background(t, "connect", java(connect, "org.apache.kafka.connect.cli.ConnectDistributed", c.file(properties))...)

	connector := fmt.Sprintf(connectorProperties, ports[0], c.logins[0]) +
		c.login("debezium", "schema.history.internal.producer.", "schema.history.internal.consumer.")
	c.await(func() error {
		return askWorker(t, "PUT", worker+"/connectors/shop/config", asJSON(t, connector))
	})
	c.awaitEvents("card_payments", `r {"id":1}`, `r {"id":2}`)
	c.awaitEvents("OpenRefunds", `r {"id":1,"cents":100}`)

	sql("UPDATE OpenRefunds SET cents = 200; ALTER TABLE card_payments ADD cents INT")
	c.awaitEvents("OpenRefunds", `r {"id":1,"cents":100}`, `u {"id":1,"cents":200}`)
	sql("DELETE FROM card_payments WHERE id = 1")
	events := []string{`r {"id":1}`, `r {"id":2}`, "d null"}
	c.awaitEvents("card_payments", events...)

	// A restarted task knows the columns only from the schema history.
	check(t, askWorker(t, "POST", worker+"/connectors/shop/tasks/0/restart", ""))
	sql("INSERT INTO card_payments VALUES (3, 300)")
	c.awaitEvents("card_payments", append(events, `c {"id":3,"cents":300}`)...)

	// The policy must not have given the history a limit, because Debezium can't start without its first records.
	for _, name := range []string{"retention.ms", "retention.bytes"} {
		if got := c.effectiveConfig("payments.schema-history", name); got != "-1" && got != "9223372036854775807" {
			t.Errorf("%s of the schema history is %s, want no limit", name, got)
		}
	}
	c.checkCompliance()
}

// startMariaDB returns a function that runs statements in the empty database "shop".
func startMariaDB(t *testing.T, port int) (sql func(statements string)) {
	dir := "--datadir=" + t.TempDir()
	execute(t, "mariadb-install-db", "--no-defaults", dir, "--skip-test-db", "--auth-root-authentication-method=normal")

	// The server runs as root only with --user, and ignores that option for other users. With its own version number,
	// the connector would take it for a recent MySQL, and send statements that it lacks.
	background(t, "mariadb", "mariadbd", "--no-defaults", dir, "--user=root", "--socket=socket",
		"--bind-address=127.0.0.1", fmt.Sprint("--port=", port), "--default-time-zone=+00:00",
		"--log-bin=binlog", "--binlog-format=ROW", "--server-id=1", "--version=5.7.19")

	client := []string{"mariadb", "--no-defaults", "--host=127.0.0.1", fmt.Sprint("--port=", port), "--user=root", "-e"}
	poll.NoError(t, bound, func() error {
		return exec.CommandContext(t.Context(), client[0], append(client[1:], "CREATE DATABASE shop")...).Run()
	})
	return func(statements string) { execute(t, append(client, "USE shop; "+statements)...) }
}

// askWorker sends a request to the REST API of Kafka Connect.
func askWorker(t *testing.T, method, target, body string) error {
	req, err := http.NewRequestWithContext(t.Context(), method, "http://"+target, strings.NewReader(body))
	check(t, err)
	req.Header.Set("Content-Type", "application/json")

	resp, err := (&http.Client{Timeout: javaBound}).Do(req)
	if err != nil {
		return err
	}
	defer resp.Body.Close()

	text, err := io.ReadAll(resp.Body)
	if resp.StatusCode >= http.StatusMultipleChoices {
		return fmt.Errorf("%s %s: %s: %s", method, target, resp.Status, text)
	}
	return err
}

// awaitEvents waits until a table's topic has exactly these events. Each is an operation and the row after it.
func (c governed) awaitEvents(table string, want ...string) {
	c.t.Helper()
	c.await(func() error {
		values, err := c.values("payments.cdc.shop."+table, "committed")
		if err != nil {
			return err
		}

		var got []string
		for _, value := range values {
			var event struct {
				Op    string
				After json.RawMessage
			}
			check(c.t, json.Unmarshal([]byte(value), &event))
			got = append(got, fmt.Sprintf("%s %s", event.Op, event.After))
		}
		if !slices.Equal(got, want) {
			return fmt.Errorf("%s has the events %q, want %q", table, got, want)
		}
		return nil
	})
}

// asJSON converts properties, one in each line, to a JSON object.
func asJSON(t *testing.T, properties string) string {
	object := map[string]string{}
	for line := range strings.Lines(properties) {
		if name, value, found := strings.Cut(strings.TrimSpace(line), "="); found {
			object[name] = value
		}
	}

	text, err := json.Marshal(object)
	check(t, err)
	return string(text)
}
