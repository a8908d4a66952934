package console

import (
	"fmt"
	"os"
	"strings"
	"testing"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	uiclient "github.com/chronik-go/chronik/internal/admin/client"
	"github.com/chronik-go/chronik/internal/auth"
	"github.com/chronik-go/chronik/internal/config"
)

// everyPage has the addresses of all pages about a topic and a group, both with that name.
func everyPage(name string) []string {
	pages := strings.Fields(`/ /topics /topic?name=NAME /topic/partitions?name=NAME /topic/groups?name=NAME /topic/settings?name=NAME /record?name=NAME&partition=0&offset=0
		/clients /topic/clients?name=NAME
		/topic/delete?name=NAME /topic/grow?name=NAME&partitions=50 /groups /group?name=NAME /group/offsets?name=NAME&to=end /nodes /node/drain?node=1 /moves /access
		/access/mode?mode=trial /quotas /quota?user=ann /transactions?all=1 /settings /setting?of=brokers&config=log.retention.ms /nothing
		/find?q=NAME /topic/traffic?name=NAME /topic?name=NAME&order=oldest&find=id%3E1 /topic/replicas?name=NAME /backups /links
		/record/produce?name=NAME&partition=0&offset=0 /group/delete-offsets?name=NAME&topic=NAME`)
	for i := range pages {
		pages[i] = strings.ReplaceAll(pages[i], "NAME", name)
	}
	return pages
}

// axe-core finds nothing wrong with any page, in light on a wide screen and in dark on a narrow
// one.
func TestPagesAreAccessible(t *testing.T) {
	if !wanted() {
		return
	}
	n := nodes(t, 1)[0]
	cl := client(t, n)
	write(t, cl, &kgo.Record{Topic: "orders", Key: []byte("ann"), Value: []byte(`{"id":4711}`), Headers: []kgo.RecordHeader{{Key: "trace", Value: []byte("7")}}})
	commit(t, cl, "orders", "orders")
	secure(t, cl)
	b := startBrowser(t)
	for width, dark := range map[int]bool{1440: false, 360: true} {
		p := b.axeTab(t, width, dark)
		for _, path := range append(everyPage("orders"), "/access/grant?role=producer&who=ann&topic=orders") {
			p.open(t, "http://"+n.AdminAddr()+path)
			found := p.violations(t)
			if found != "" {
				t.Errorf("%s at %d pixels, dark %v:\n%s", path, width, dark, found)
			}
		}
	}
}

// axeTab opens a tab in which axe-core can run.
func (b *browser) axeTab(t *testing.T, width int, dark bool) *tab {
	p := b.tab(t, width, dark, true)
	p.must(t, b.call(p.session, "Page.setBypassCSP", obj{"enabled": true}, nil)) // for axe-core alone
	return p
}

// violations opens all menus and records of the page, and returns what axe-core finds wrong.
func (p *tab) violations(t *testing.T) string {
	script, err := os.ReadFile("axe/node_modules/axe-core/axe.min.js")
	if err != nil {
		t.Fatal(err)
	}

	p.eval(t, string(script)+"\n;0")
	found := p.eval(t, `document.querySelectorAll("details").forEach((d) => d.open = true),
				axe.run(document, { resultTypes: ["violations"] }).then((r) => r.violations.map((v) => v.id + ": " + v.help + ": " + v.nodes.map((n) => n.target + " " + n.failureSummary).join("; ")).join("\n"))`)
	return fmt.Sprint(found)
}

// secure makes a user, an ACL and a quota, so that the pages list some.
func secure(t *testing.T, cl *kgo.Client) {
	t.Helper()
	c := &uiclient.Cluster{Client: cl, Admin: kadm.NewClient(cl), Timeout: bound, Note: func(string) {}}
	trial, rate := config.AuthorizerTrial, 1e6
	read := auth.ACL{
		Resource: auth.Resource{Type: auth.Topic, Name: "orders", Pattern: auth.Literal}, Principal: "User:ann",
		Host: "*", Operation: auth.Read, Permission: auth.Deny,
	}
	for _, err := range []error{c.SetPassword(t.Context(), "ann", "correct horse"),
		c.Alter(t.Context(), kmsg.ConfigResourceTypeBroker, []string{""}, kadm.AlterConfig{Name: config.AuthorizerMode, Value: &trial}),
		c.CreateACLs(t.Context(), []auth.ACL{read}),
		c.SetQuotas(t.Context(), uiclient.Entity{"user": nil}, map[string]*float64{"producer_byte_rate": &rate})} {
		if err != nil {
			t.Fatal(err)
		}
	}
}
