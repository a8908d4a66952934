package audit

import (
	"slices"
	"sync"
	"testing"

	"github.com/twmb/franz-go/pkg/kadm"

	"github.com/chronik-go/chronik/internal/auth/audit"
)

// An operator lengthens a retention while a reconciler applies the short one again. If the reconciler's request is the
// later one, it has shortened the retention.
func TestAConfigChangeThatUndoesAConcurrentOneIsLogged(t *testing.T) {
	const short, long = "60000", "-1"
	c := start(t, 1)
	m, topic := c.nodes[0], c.newTopic()
	operator, reconciler := m.admin, kadm.NewClient(c.connect(m.endpoint))
	set := func(by *kadm.Client, value string) {
		got, err := by.AlterTopicConfigs(t.Context(), []kadm.AlterConfig{{Name: "retention.ms", Value: &value}}, topic)
		if err != nil || got[0].Err != nil {
			t.Error(got, err)
		}
	}

	for round := range 100 {
		set(reconciler, short)
		c.newEntries()

		var both sync.WaitGroup
		both.Go(func() { set(operator, long) })
		both.Go(func() { set(reconciler, short) })
		both.Wait()

		configs, err := operator.DescribeTopicConfigs(t.Context(), topic)
		check(t, err)
		i := slices.IndexFunc(configs[0].Configs, func(c kadm.Config) bool { return c.Key == "retention.ms" })
		now := configs[0].Configs[i].MaybeValue()
		if entries := c.newEntries(); !anyEntry(entries, audit.ConfigChanged, "new="+now) {
			t.Fatalf("round %d: the last change has set retention.ms to %s, but the log has only %v", round, now, entries)
		}
	}
}
