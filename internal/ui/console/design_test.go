package console

import (
	"html"
	"net/http"
	"net/url"
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/chronik-go/chronik/internal/admin/diagnose"
	"github.com/chronik-go/chronik/internal/auth"
	"github.com/chronik-go/chronik/internal/config"
	"github.com/chronik-go/chronik/internal/testutil/long"
)

// The button of each finding leads to a page.
func TestEachStepHasAPage(t *testing.T) {
	s := serve(t)
	s.topic("t", 1)
	for step, of := range map[diagnose.Step]string{diagnose.RemoveNode: "1", diagnose.ResumeMoves: "", diagnose.ShowNodes: "", diagnose.ShowMoves: "",
		diagnose.ShowPartitions: "t", diagnose.LowerRetention: "t", diagnose.AddReplicas: "t"} {
		if f := withButton(diagnose.Finding{Step: step, Of: of}); f.Button == "" || !strings.Contains(s.page(f.To), "</html>") {
			t.Errorf("%s: %+v", step, f)
		}
	}
}

// The overview leads from a topic with one replica to a change that gives it three.
func TestAFindingLeadsToMoreReplicas(t *testing.T) {
	long.TestOrRace(t)
	s := serveOf(t, 3)
	s.topic("t", 1)
	s.write(&kgo.Record{Topic: "t"})
	until := func(what string, done func(overview string) bool) {
		t.Helper()
		for end := time.Now().Add(bound); !done(s.page("/")); time.Sleep(20 * time.Millisecond) {
			if time.Now().After(end) {
				t.Fatalf("%s:\n%s", what, s.page("/"))
			}
		}
	}
	const to = "/topic/replicas?name=t"
	until("no button", func(body string) bool { return strings.Contains(body, "3 nodes up") && strings.Contains(body, to) })
	if status, _ := s.ask("POST", "/topic/replicas", url.Values{"name": {"t"}}); status != http.StatusBadRequest {
		t.Errorf("a change that was not shown: %d", status)
	}
	until("the change is refused", func(string) bool { // new internal topics may change the plan
		status, _ := s.ask("POST", "/topic/replicas", s.fields(s.page(to), "/topic/replicas"))
		return status == http.StatusOK
	})
	until("the finding stays", func(body string) bool {
		return strings.Contains(body, "The cluster is healthy") && !strings.Contains(body, to)
	})
}

// A rule is added only with the effect that the page has shown.
func TestRulesAreShownBeforeTheyChange(t *testing.T) {
	s := serve(t, func(c *config.Node) {
		enforced(c)
		c.Kafka[config.AllowWithoutACL] = "true"
	})
	text := func(body string) string {
		return strings.Join(strings.Fields(html.UnescapeString(regexp.MustCompile(`<[^>]*>`).ReplaceAllString(body, " "))), " ")
	}
	expect := func(form url.Values, status, rules int) {
		t.Helper()
		got, _ := s.ask("POST", "/access/add", form)
		if all, err := s.ACLs(t.Context(), ""); got != status || err != nil || len(all) != rules {
			t.Errorf("%d with %v, %v; want %d with %d rules", got, all, err, status, rules)
		}
	}
	const add = "/access/add?who=ann&permission=Allow&op=Read&kind=Topic&name=orders"
	body := s.page(add)
	for _, want := range []string{"ann Write becomes refused", "without ACLs of their own Read becomes refused", "chronik acl allow ann read --topic orders"} {
		if !strings.Contains(text(body), want) {
			t.Errorf("the first rule's page lacks %q: %s", want, text(body))
		}
	}
	s.permit(auth.Allow, auth.Write, auth.Topic, "orders", "*")
	expect(s.fields(body, "/access/add"), http.StatusConflict, 1)
	if body = s.page(add); !strings.Contains(text(body), "ann Read becomes allowed") {
		t.Errorf("the second rule's page: %s", text(body))
	}
	expect(s.fields(body, "/access/add"), http.StatusOK, 2)
	body = text(s.page(strings.Replace(add, "add", "remove", 1)))
	if !strings.Contains(body, "ann, Read on Topic orders becomes refused") ||
		strings.Contains(body, "chronik acl remove") { // it would remove both
		t.Errorf("the page of the removal: %s", body)
	}
}

// The header names the cluster, and its field finds topics and groups. The login page has neither.
func TestTheHeaderFindsTopicsAndGroups(t *testing.T) {
	s := serve(t, func(c *config.Node) {
		c.ConsoleAccess = config.ForUsers
		c.ClusterName = "shop <eu>"
	})
	s.topic("orders", 1)
	s.topic("other", 1)
	s.commit("Order-billing", "orders", 0)
	header := func(body string) bool {
		return strings.Contains(body, `action="/find"`) || strings.Contains(body, s.node.ClusterID()) || strings.Contains(body, "shop")
	}
	if status, body := s.ask("GET", "/find?q=order", nil); status != http.StatusUnauthorized || header(body) {
		t.Errorf("without a login: %d\n%s", status, body)
	}
	s.logIn("ann")
	body := s.page("/find?q=order")
	for _, want := range []string{`action="/find"`, "shop &lt;eu&gt;</span>", "shop &lt;eu&gt;</title>", "/topic?name=orders", "/group?name=Order-billing"} {
		if !strings.Contains(body, want) || strings.Contains(body, "name=other") {
			t.Errorf("the page lacks %s, or has another topic:\n%s", want, body)
		}
	}
}
