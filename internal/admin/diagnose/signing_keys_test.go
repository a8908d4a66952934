package diagnose

import (
	"testing"

	"github.com/chronik-go/chronik/internal/cluster/adminapi"
	"github.com/chronik-go/chronik/internal/config"
)

func TestANodeWithoutSigningKeysStopsARollout(t *testing.T) {
	type keys = []adminapi.SigningKeys
	none := keys{{Issuer: "a", Failing: true}}
	other := keys{{Issuer: "b", Failing: true}}
	fresh := keys{{Issuer: "a", Keys: 1, Stored: true}}
	stored := keys{{Issuer: "a", Keys: 1, Stored: true, Failing: true}}
	inMemory := keys{{Issuer: "a", Keys: 1, Failing: true}}

	for _, c := range []struct {
		name          string
		first, second keys
		stop          int32
		fault, waits  bool
	}{
		{"all is well", fresh, fresh, -1, false, false},
		{"an outage that all nodes bridge", stored, stored, 2, false, false},
		{"a mistake that is being rolled out", none, fresh, 2, true, true},
		{"the restart that corrects it", none, fresh, 1, true, false},
		{"an upgrade during an outage", none, nil, -1, true, true},
		{"keys that a restart would lose", none, inMemory, -1, true, true},
		{"a startup probe during an outage", none, stored, -1, true, false},
		{"the last node with keys", none, stored, 2, true, true},
		{"a correction that is being rolled out", none, fresh, -1, true, false},
		{"another issuer's keys are missing everywhere", append(other, none...), append(other, inMemory...), -1, true, true},
		{"nothing to lose", none, none, -1, true, false},
	} {
		o := &Overview{nodes: []*Node{{ID: 1, Up: true, signingKeys: c.first}, {ID: 2, Up: true, signingKeys: c.second}}}
		o.agreement.configs = map[int32]map[string]string{2: {config.OAuthIssuer: "a"}}

		var j checker
		o.checkSigningKeys(&j)
		if fault := len(j.found) > 0 && j.found[0].Bad; fault != c.fault {
			t.Errorf("%s: the findings are %+v", c.name, j.found)
		}

		reason, remarks := o.keysAgainstStopping(c.stop)
		if (reason != "") != c.waits || (len(remarks) > 0) != (c.fault && !c.waits) {
			t.Errorf("%s: the reason is %q, with the remarks %q", c.name, reason, remarks)
		}
	}
}

func TestAMistypedIssuerStopsARolloutAtItsFirstNode(t *testing.T) {
	type keys = []adminapi.SigningKeys
	working := adminapi.SigningKeys{Issuer: "a", Keys: 1}
	unreachable := adminapi.SigningKeys{Issuer: "a", Failing: true}
	mistyped := adminapi.SigningKeys{Issuer: "b", Failing: true}
	next := adminapi.SigningKeys{Issuer: "c", Keys: 1}

	for name, c := range map[string]struct {
		own, other keys
		stops      bool
	}{
		"a mistyped issuer":           {keys{mistyped}, keys{working}, true},
		"its correction":              {keys{working}, keys{mistyped}, false},
		"a move to another provider":  {keys{next}, keys{working}, false},
		"a new node during an outage": {keys{unreachable}, keys{working}, false},
		"an additional issuer":        {keys{working, mistyped}, keys{working}, false},
		"the first issuer":            {keys{mistyped}, nil, false},
		"the removal of all issuers":  {nil, keys{working}, false},
		"no keys to lose":             {keys{mistyped}, keys{unreachable}, false},
		"a removal beside an outage":  {keys{unreachable}, keys{unreachable, next}, false},
		"a new node during a removal": {keys{unreachable}, keys{working, next}, false},
		"a mistake beside an outage":  {keys{unreachable, mistyped}, keys{unreachable, next}, true},
	} {
		o := &Overview{nodes: []*Node{{ID: 1, signingKeys: c.own}, {ID: 2, signingKeys: c.other}}}
		if reason := o.ReplacesWorkingIssuer(1); (reason != "") != c.stops {
			t.Errorf("%s: the reason is %q", name, reason)
		}
		if reason := o.ReplacesWorkingIssuer(3); reason != "" {
			t.Errorf("%s: an unknown node has the reason %q", name, reason)
		}
	}
}
