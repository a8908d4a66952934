//go:build unix

package table_test

import (
	"fmt"
	"os"
	"testing"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/chronik-go/chronik/internal/table/iceberg/icebergtest"
)

func TestReusedOffsetsArePointedOut(t *testing.T) {
	w := newWorld(t)
	w.produce(2, 0)
	w.catchUp("")
	w.must("topic delete orders --execute")
	w.must("topic create orders -p 2")
	w.catchUp("--continue-at start", "order rows by _time")
	w.must(status, "past gaps    1", "STOPPED-AT", "CONTINUED-AT")
}

func TestAddedColumnsAreNamed(t *testing.T) {
	w := newWorld(t)
	send := func(kind, total string) {
		const envelope = `{"schema":{"type":"struct","fields":[{"field":"total","type":%q}]},"payload":{"total":%s}}`
		check(t, w.client().ProduceSync(t.Context(), kgo.StringRecord(fmt.Sprintf(envelope, kind, total))).FirstErr())
	}
	send("int64", "1")
	w.must(write + "-e")
	send("string", `"one"`)
	w.must(write+"-e", `new columns: ["total_2"]`)
}

func TestWrongKeysOfTheBucketShowAtTheStart(t *testing.T) {
	w := newWorld(t)
	w.catchUp("")
	w.lake.Intercept(func(r icebergtest.Request) icebergtest.Fault {
		if r.Kind == icebergtest.Get {
			return icebergtest.Refuse
		}
		return icebergtest.None
	})
	w.fails(write+"-e", "check the credentials")
}

func TestADefaultFormatVersionIsOverridden(t *testing.T) {
	w := newWorld(t)
	properties, err := os.ReadFile(w.lake.PropertiesFile())
	check(t, err)
	check(t, os.WriteFile(w.lake.PropertiesFile(), append(properties, "table-default.format-version=3\n"...), 0o600))
	w.catchUp("")
}

func TestATableRemembersItsGroupPrefix(t *testing.T) {
	w := newWorld(t)
	w.produce(1, 0)
	w.catchUp("--group-prefix lake2-")
	w.produce(1, 0)
	w.catchUp("")

	w.must("group describe lake2-"+name, "lag 0")
	w.fails("group describe table-" + name)
	w.must(status, "lake2-"+name)
}

func TestANewTableDoesNotHideTheLagOfItsNamesake(t *testing.T) {
	w := newWorld(t)
	first := t.TempDir()
	second := t.TempDir()
	w.produce(1, 0)
	w.must(write + "-e --dir " + first)
	w.produce(2, 0)

	w.fails(write+"-e --dir "+second, "another catalog", "--group-prefix")
	w.fails(write+"-e", "another catalog")
	w.must(write + "-e --group-prefix second- --dir " + second)
	w.must("group describe table-"+name, "lag 2")

	// A table that is dropped and created again keeps its group.
	check(t, os.RemoveAll(first))
	w.must(write + "-e --dir " + first)
	w.must("group describe table-"+name, "lag 0")

	w.must("group delete table-" + name + " --execute")
	w.catchUp("")
}
