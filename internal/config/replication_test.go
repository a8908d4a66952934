package config

import "testing"

func TestOnlyAnInternalFactorOfTwoIsRaised(t *testing.T) {
	for _, c := range []struct{ configured, nodes, want int }{
		{2, 1, 1}, {2, 2, 2}, {2, 3, 3}, {2, 9, 3}, {1, 3, 1}, {3, 2, 2}, {3, 9, 3}, {4, 9, 4},
	} {
		if got := InternalReplication(c.configured, c.nodes); got != c.want {
			t.Errorf("%+v: got %d", c, got)
		}
	}
}

func TestEachFactorOfTwoGetsAWarning(t *testing.T) {
	for name, advice := range map[string]string{
		"default.replication.factor":               "chronik reassign plan TOPIC -r 3",
		"offsets.topic.replication.factor":         "counts as 3",
		"transaction.state.log.replication.factor": "counts as 3",
	} {
		if notes := said(t, loadProperties(t, name+" = 2")); !hasLine(notes, name, advice) {
			t.Errorf("%s=2: %q", name, notes)
		}
		for _, other := range []string{"1", "3"} {
			if notes := said(t, loadProperties(t, name+"="+other)); notes != "" {
				t.Errorf("%s=%s: %q", name, other, notes)
			}
		}
	}
	if notes := said(t, loadProperties(t, "", "--replication-factor=2")); !hasLine(notes, "--replication-factor", "-r 3") {
		t.Errorf("the flag: %q", notes)
	}
}
