package manual

import (
	"strings"
	"testing"
)

// checkedCluster starts three nodes with the settings that the checklist asks for.
const checkedCluster = `
chronik cert ca
chronik cert client alice
export CHRONIK_CLIENT_CERTS_DIR=alice
for node in '1 9092 5001 9644' '2 9093 5002 9645' '3 9094 5003 9646'; do
  set -- $node
  chronik cert node $1 localhost
  chronik-server --node-id $1 --data-dir data-$1 --certs-dir node-$1 --peers 1@localhost:5001,2@localhost:5002,3@localhost:5003 \
    --kafka-addr ssl://localhost:$2 --raft-addr localhost:$3 --admin-addr localhost:$4 --rack zone-$1 --trust-local=false \
    --bootstrap-user-cert alice/client.crt --auto-create-topics=false --memory-limit 2GiB >node-$1.log 2>&1 &
done`

func TestAClusterThatFollowsTheChecklistPassesItsChecks(t *testing.T) {
	t.Parallel()
	sh := open(t).shell(t)
	sh.run(checkedCluster)
	sh.await("cat node-?.log | grep -c '^chronik ready'", "3")
	page := blocks(t, "docs/production.md")
	steps, checks := page[:len(page)-1], page[len(page)-1].code
	sh.follow(steps...)
	sh.run("chronik acl mode trial --execute")
	if out, err := sh.try(checks); err == nil {
		t.Errorf("the checks pass before permissions are enforced:\n%s", out)
	}
	sh.run("chronik acl mode enforce")
	for check := range strings.Lines(checks) {
		sh.await(check+"echo exit code $?", "exit code 0")
	}

	// The defaults that the page warns of: seven days, and no limit of size.
	for name, value := range map[string]string{"retention.ms": "604800000", "retention.bytes": "-1"} {
		if !strings.Contains(read(t, "docs/configuration.md"), "| `"+name+"` | `"+value+"` |") {
			t.Errorf("the default of %s is no longer %s", name, value)
		}
	}
}
