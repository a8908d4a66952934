//go:build unix

package table_test

import (
	"fmt"
	"os"
	"path/filepath"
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

func TestTablesOfOneNameKeepTheirOwnLags(t *testing.T) {
	w := newWorld(t)
	const group = "table-" + name
	first := write + "-e --dir " + t.TempDir()
	secondDir := t.TempDir()
	second := write + "-e --dir " + secondDir
	w.produce(1, 0)

	// Both tables exist, and the offsets name neither.
	w.must(second)
	w.must("group delete " + group + " --execute")
	w.must("group seek " + group + " -t orders --to start --execute")
	w.must(first)
	w.must("group describe "+group, "lag 0")

	w.produce(2, 0)
	w.must(second, "this table uses "+group+"-")
	w.must("group describe "+group, "lag 2")
	w.must("table status "+name+" --dir "+secondDir, group+"-")

	// A new table steps aside too.
	w.catchUp("", "this table uses "+group+"-")
	w.must("group describe "+group, "lag 2")
}

func TestATableKeepsItsGroupIfItIsCreatedAgainOrItsCatalogHasAnotherAddress(t *testing.T) {
	w := newWorld(t)
	dir := t.TempDir()
	link := filepath.Join(t.TempDir(), "lake")
	check(t, os.Symlink(dir, link))
	w.produce(1, 0)
	w.must(write + "-e --dir " + dir)

	check(t, os.RemoveAll(filepath.Join(dir, "shop")))
	for _, address := range []string{dir, link} {
		w.produce(1, 0)
		w.must(write + "-e --dir " + address)
		w.must("group describe table-"+name, "lag 0")
	}
}
