package cli

import (
	"fmt"
	"os"
	"strings"
	"testing"
)

func TestAMisspeltTopicOrGroupIsNamed(t *testing.T) {
	beside(t)
	single(t)
	must(t, "x\n", "produce", "orders")
	must(t, "", "topic", "create", "old")
	must(t, "", "group", "seek", "billing", "-t", "orders", "--to", "start", "--execute")
	for want, lines := range map[string][]string{
		`there is no topic "ordres": did you mean "orders"?`: {
			"topic describe ordres", "topic alter ordres --set retention.ms=9d", "topic grow ordres -p 4", "topic trim ordres --before end",
			"topic delete old ordres", "consume ordres", "consume ordres --share s --ack accept", "consume orders ordres -g g --from start -n 1",
			"cluster elect ordres", "cluster explain ordres 0", "reassign plan ordres", "reassign cancel -t ordres",
			"txn find-hanging -t ordres", "group seek billing -t ordres --to start", "produce ordres",
		},
		`there is no group "biling": did you mean "billing"?`: {
			"group describe biling", "group offsets biling", "group lag biling", "group delete biling", "group requeue biling",
			"group seek biling --to start", "group seek billing --to-group biling", "config show group:biling",
			"config alter group:biling --set consumer.session.timeout.ms=50s", "consume orders -g biling --from start -n 1",
		},
		`there is no group "other": chronik group list shows all`: {"group offsets other"},
	} {
		for _, line := range lines {
			if _, _, errs := chronik(t, "", strings.Fields(line)...); !strings.Contains(errs, want) || strings.Count(errs, "note: there is no") != 1 {
				t.Errorf("%s:\n%s", line, errs)
			}
		}
	}
}

func TestCommandsWithTwoSessionsTakeAPasswordFromAPipe(t *testing.T) {
	asDeployer(t)
	logInAs(t, "admin", "sesame")
	must(t, "x\n", "produce", "t")
	for _, line := range []string{"consume t -g g --from start -n 1", "produce t"} {
		r, w, err := os.Pipe()
		if err != nil {
			t.Fatal(err)
		}
		defer r.Close()
		fmt.Fprintln(w, "sesame")
		w.Close()
		must(t, "", strings.Fields(fmt.Sprint(line, " --password-file /dev/fd/", r.Fd()))...)
	}
}
