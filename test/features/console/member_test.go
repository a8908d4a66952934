package console

import (
	"context"
	"fmt"
	"math"
	"testing"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"

	uiclient "github.com/chronik-go/chronik/internal/admin/client"
	"github.com/chronik-go/chronik/internal/auth"
	"github.com/chronik-go/chronik/internal/config"
	"github.com/chronik-go/chronik/internal/node"
	"github.com/chronik-go/chronik/internal/node/history"
	"github.com/chronik-go/chronik/internal/node/nodetest"
	"github.com/chronik-go/chronik/internal/ui/console"
)

// inspect checks that the open page is accessible and no wider than the window.
func (p *tab) inspect(t *testing.T, name string, width int) {
	t.Helper()
	p.until(t, fmt.Sprint(`document.readyState === "complete" && document.documentElement.scrollWidth <= `, width))
	p.look(t, fmt.Sprint(name, "-", width))

	if found := p.violations(t); found != "" {
		t.Errorf("%s at %d pixels:\n%s", name, width, found)
	}
}

// teamCluster has the topics, groups and ACLs of the team "payments", of which ann is a member.
func teamCluster(t *testing.T) *node.Node {
	n := nodetest.Start(t, 1, func(n *node.Node) node.Console { return console.New(n) }, func(c *config.Node) {
		c.Kafka = map[string]string{config.SuperUsers: "User:ANONYMOUS;User:admin", config.AuthorizerMode: config.AuthorizerEnforce}
	})[0]

	cl := client(t, n)
	const price = `{"schema":{"type":"struct","fields":[{"type":"int32","name":"io.debezium.time.Date","field":"since"},{"type":"bytes",` +
		`"name":"org.apache.kafka.connect.data.Decimal","parameters":{"scale":"2"},"field":"price"}]},"payload":{"price":%q,"since":20484}}`
	for _, unscaled := range []string{"B88=", "AMc=", "B88="} {
		write(t, cl, &kgo.Record{Topic: "payments-prices", Value: fmt.Appendf(nil, price, unscaled)})
	}
	write(t, cl, &kgo.Record{Topic: "payments-avro", Value: []byte("\x00\x00\x00\x00\x11\x06ann")})
	commit(t, cl, "payments-billing", "payments-prices")

	acl := func(permission auth.Permission, kind auth.ResourceType, prefix string) auth.ACL {
		resource := auth.Resource{Type: kind, Name: prefix, Pattern: auth.Prefixed}
		return auth.ACL{Resource: resource, Principal: "User:ann", Host: "*", Operation: auth.Read, Permission: permission}
	}
	acls := []auth.ACL{acl(auth.Allow, auth.Topic, "payments-"), acl(auth.Allow, auth.Group, "payments-"), acl(auth.Deny, auth.Topic, "payments-cards")}
	c := &uiclient.Cluster{Client: cl, Admin: kadm.NewClient(cl), Timeout: bound, Note: func(string) {}}
	if err := c.CreateACLs(t.Context(), acls); err != nil {
		t.Fatal(err)
	}
	if err := c.SetPassword(t.Context(), "ann", "correct horse"); err != nil {
		t.Fatal(err)
	}
	return n
}

func TestATeamMemberFindsAPrice(t *testing.T) {
	if !wanted() {
		return
	}
	root := "http://" + teamCluster(t).AdminAddr()

	for width, dark := range map[int]bool{1280: false, 360: true} {
		p := startBrowser(t).axeTab(t, width, dark)
		p.open(t, root+"/access")
		p.until(t, `getComputedStyle(document.querySelector(".deny")).backgroundColor === getComputedStyle(document.body).color`)
		p.inspect(t, "access", width)

		p.open(t, root+"/login")
		p.eval(t, `document.querySelector("[name=user]").value = "ann", document.querySelector("[name=password]").focus()`)
		p.keys(t, "correct horse", "Enter")
		p.until(t, `document.body.innerText.includes("payments-billing")`)
		p.inspect(t, "member", width)

		p.press(t, "payments-avro")
		p.until(t, `document.body.innerText.includes("chronik acl allow ann read --topic _schemas")`)
		p.inspect(t, "undecoded", width)

		p.open(t, root+"/topic?name=payments-prices&find=price+%3D+19.99")
		p.until(t, `document.querySelectorAll("#records tr[data-key]").length === 2`)
		p.press(t, `{"price":19.99,"since":"2026-01-31"}`)
		p.until(t, `document.querySelector("#records pre").offsetWidth === document.querySelector("#records").offsetWidth`)
		p.inspect(t, "opened", width)

		p.press(t, "Show the whole record with its schema")
		p.press(t, "Show them as stored")
		p.until(t, `document.body.innerText.includes("B88=")`)
		p.inspect(t, "stored", width)

		p.press(t, "Log out")
		p.until(t, `!document.body.innerText.includes("Log out")`)
	}
}

// busyDisks is a node whose history has made-up I/O for every node.
type busyDisks struct{ *node.Node }

func (busyDisks) History(_ context.Context, q history.Query) (a history.Answer, _ []int32) {
	for _, id := range q.Nodes {
		n := history.NodeIO{Node: id}
		for p := range q.IOPoints {
			point := map[string]history.IO{}
			for i, class := range []string{"commit", "cold_read", "flush", "scrub"} {
				operations := 200 + 90*math.Sin(float64(p)/9+float64(i*int(id)))
				point[class] = history.IO{Bytes: operations * (128 << 10), Operations: operations, Wait: 0.02 + float64(i)}
			}
			n.Points = append(n.Points, point)
		}
		a.IO = append(a.IO, n)
	}
	return a, nil
}

func TestTheNodesLeadToTheirDiskIO(t *testing.T) {
	if !wanted() {
		return
	}
	n := nodetest.Start(t, 3, func(n *node.Node) node.Console { return console.New(busyDisks{n}) })[0]

	for width, dark := range map[int]bool{1280: false, 360: true} {
		p := startBrowser(t).axeTab(t, width, dark)
		p.open(t, "http://"+n.AdminAddr()+"/nodes")
		p.inspect(t, "nodes", width)

		p.press(t, "Node 2")
		p.until(t, `document.querySelectorAll("figure").length === 4 * 3`)
		p.inspect(t, "io", width)
	}
}
