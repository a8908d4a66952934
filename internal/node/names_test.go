package node

import (
	"net/http"
	"net/url"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/sasl/scram"

	"github.com/chronik-go/chronik/internal/base/pseudonyms"
	"github.com/chronik-go/chronik/internal/config"
)

// The requests of this test look like those that a port forwarder passes on.
func TestAProtectedNodeShowsNamesOnlyForCredentials(t *testing.T) {
	t.Parallel()
	admins := filepath.Join(t.TempDir(), "admins")
	if err := os.WriteFile(admins, []byte("root:correct horse\n"), 0o600); err != nil {
		t.Fatal(err)
	}
	n := newTestNode(t, 1, func(c *config.Node) { c.KafkaAddr, c.BootstrapUserFile = "sasl_plaintext://127.0.0.1:0", admins })

	read := func(user *url.Userinfo) string {
		_, text := get(t, (&url.URL{Scheme: "http", User: user, Host: n.AdminAddr(), Path: "/metrics"}).String())
		return text
	}
	login := kgo.SASL(scram.Auth{User: "root", Pass: "correct horse"}.AsSha512Mechanism())
	pseudonym := regexp.MustCompile(`chronik_topic_produced_records_total\{topic="hidden-\w+"\} 1\n`)
	var seen []string
	for _, trusts := range []bool{false, false, true} {
		if trusts {
			n.cfg.TrustLocal = &trusts
		}
		n.start()
		c := client(t, []*testNode{n}, login)
		if seen == nil {
			createTopics(t, c, 1, 1, "salaries")
		}
		produce(t, c, "salaries", 0, "secret")

		anonymous := read(nil)
		seen = append(seen, pseudonym.FindString(anonymous))
		if strings.Contains(anonymous, "salaries") != trusts || strings.Contains(read(url.UserPassword("root", "guess")), "salaries") != trusts {
			t.Errorf("trusts its machine: %v, and the metrics are\n%s", trusts, anonymous)
		}
		if !strings.Contains(anonymous, "chronik_user_produced_bytes_total{") || strings.Contains(anonymous, `user="root"`) != trusts {
			t.Errorf("trusts its machine: %v, and the users' metrics are in\n%s", trusts, anonymous)
		}
		if !strings.Contains(read(url.UserPassword("root", "correct horse")), "salaries") {
			t.Error("a user gets no names")
		}
		if status := n.readAdmin("/debug/pprof/heap", "", "", nil); (status == http.StatusOK) != trusts {
			t.Errorf("trusts its machine: %v, and a profile has the status %d", trusts, status)
		}
		c.Close()
		n.stop()
	}

	if seen[0] == "" || seen[0] != seen[1] {
		t.Errorf("alerts can't follow the topic across a restart: %q", seen)
	}
}

// A new label must be added to one of the two lists.
func TestEachLabelIsHiddenOrHasNoName(t *testing.T) {
	t.Parallel()
	harmless := strings.Fields(`api budget cause class client_rack codec dir error expired_node file goversion limit listener
		needed_rack operation path peer quota reason revision sick_node side status type version`)
	for name, m := range allMetrics(t) {
		for _, label := range config.SplitList(m.labels) {
			if !slices.Contains(harmless, label) && !slices.Contains(pseudonyms.Labels, label) {
				t.Errorf("may everyone see the label %s of %s?", label, name)
			}
		}
	}
}
