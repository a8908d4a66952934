// Package console drives the console of real nodes with a real browser. make suite NAME=console runs it.
package console

import (
	"crypto/rand"
	"fmt"
	"math"
	"net/url"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/chronik-go/chronik/internal/config"
	"github.com/chronik-go/chronik/internal/node"
	"github.com/chronik-go/chronik/internal/node/history"
	"github.com/chronik-go/chronik/internal/node/nodetest"
	"github.com/chronik-go/chronik/internal/ui/console"
)

// wanted says whether the tests with a browser shall run.
func wanted() bool { return os.Getenv("CHRONIK_CONSOLE") != "" }

// nodes starts a cluster in this process. Its nodes keep their data in memory.
func nodes(t *testing.T, n int) []*node.Node {
	t.Helper()
	return nodetest.Start(t, n, func(n *node.Node) node.Console { return console.New(n) }, func(c *config.Node) { c.ClusterName = "production" })
}

func client(t *testing.T, n *node.Node) *kgo.Client {
	t.Helper()
	cl, err := kgo.NewClient(kgo.SeedBrokers(n.KafkaAddr()), kgo.AllowAutoTopicCreation())
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(cl.Close)
	return cl
}

func write(t *testing.T, cl *kgo.Client, records ...*kgo.Record) {
	t.Helper()
	if err := cl.ProduceSync(t.Context(), records...).FirstErr(); err != nil {
		t.Fatal(err)
	}
}

// quiet fails if the browser has reported a script that failed, or something that the content
// security policy forbids.
func quiet(t *testing.T, p *tab) {
	t.Helper()
	for _, c := range p.complaints() {
		t.Error("the browser reports:", c)
	}
}

// In the first minute somebody names a topic, writes to it, and sees the first record without
// touching the page, all by keyboard.
func TestTheFirstMinute(t *testing.T) {
	if !wanted() {
		return
	}
	n := nodes(t, 1)[0]
	p := startBrowser(t).tab(t, 1440, false, true)
	p.open(t, "http://"+n.AdminAddr())
	p.until(t, `document.activeElement.name === "name"`)
	p.keys(t, "orders", "Enter")
	p.until(t, `document.body.innerText.includes("chronik produce orders") && document.querySelector("[data-follow]")?.getAttribute("aria-pressed") === "true"`)
	write(t, client(t, n), &kgo.Record{Topic: "orders", Value: []byte("hello")})
	p.until(t, `document.querySelector("#records")?.innerText.includes("hello") && !document.querySelector("#empty")`)
	// Write one by keyboard: the menu opens by its button, and its first field has the focus.
	p.eval(t, `[...document.querySelectorAll("details.pop summary")].find((s) => s.textContent === "Write a record").focus()`)
	p.keys(t, "", "Enter")
	p.until(t, `document.activeElement.name === "key"`)
	p.keys(t, "ann", "Tab")
	p.keys(t, "by hand", "Tab", "Tab", "Tab", "Tab", "Enter")
	p.until(t, `document.querySelector("#records")?.innerText.includes("by hand")`)
	p.keys(t, "", "/")
	p.until(t, `document.activeElement.name === "find"`)
	p.keys(t, "by", "Enter")
	p.until(t, `location.search.includes("find=by") && document.querySelectorAll("#records tr[data-key]").length === 1`)
	quiet(t, p)
}

// Without JavaScript every page shows its data, and forms work.
func TestPagesWithoutJavaScript(t *testing.T) {
	if !wanted() {
		return
	}
	n := nodes(t, 1)[0]
	cl := client(t, n)
	write(t, cl, &kgo.Record{Topic: "orders", Value: []byte("hello")})
	p := startBrowser(t).tab(t, 360, true, false)
	p.open(t, "http://"+n.AdminAddr()+"/topic?name=orders")
	for path, want := range map[string]string{
		"/": "The cluster is healthy", "/topics": "orders", "/topic?name=orders": "hello", "/nodes": "Yes",
		"/access": "ACLs are off",
	} {
		p.open(t, "http://"+n.AdminAddr()+path)
		var out struct{ OuterHTML string }
		var doc struct{ Root struct{ NodeID int } }
		p.must(t, p.call(p.session, "DOM.getDocument", obj{}, &doc))
		p.must(t, p.call(p.session, "DOM.getOuterHTML", obj{"nodeId": doc.Root.NodeID}, &out))
		if !strings.Contains(out.OuterHTML, want) {
			t.Errorf("%s lacks %q", path, want)
		}
	}
}

// Without JavaScript a record opens in its place, a table is sorted, and graphs are drawn.
func TestRecordsOpenAndTablesSortWithoutJavaScript(t *testing.T) {
	if !wanted() {
		return
	}
	n := nodes(t, 1)[0]
	write(t, client(t, n), &kgo.Record{Topic: "a"}, &kgo.Record{Topic: "b"}, &kgo.Record{
		Topic: "b", Key: []byte(strings.Repeat("k", 500)), Value: []byte(`{"id":1}`),
	})
	p := startBrowser(t).tab(t, 360, false, false)
	p.open(t, "http://"+n.AdminAddr()+"/topics")
	p.clickUntil(t, `a[href="?sort=-records"]`, `document.querySelector("tbody tr").dataset.key === "b"`)
	p.open(t, "http://"+n.AdminAddr()+"/topic?name=b&find=id%3E0")
	p.until(t, `!document.querySelector(".j-name").checkVisibility()`)
	p.clickUntil(t, "#records details:not([open]) summary", `document.querySelector(".j-name").checkVisibility()`)
	p.until(t, `((k) => k.innerText.length === 500 && k.scrollWidth <= k.clientWidth)(document.querySelector(".key")) && document.documentElement.scrollWidth === 360`)
	p.clickUntil(t, `.tabs a[href*=traffic]`, `document.querySelectorAll("figure svg").length === 3`)
}

// Names and records that look like HTML run nothing, and no page is wider than a small screen.
func TestNothingInARecordRuns(t *testing.T) {
	if !wanted() {
		return
	}
	n := nodes(t, 1)[0]
	cl := client(t, n)
	const evil = "<img src=x onerror=alert(1)>\u202e<script>alert(2)</script>"
	write(t, cl, &kgo.Record{Topic: "t", Key: []byte(evil), Value: []byte(evil), Headers: []kgo.RecordHeader{{Key: evil, Value: []byte(evil)}}})
	o := kadm.Offsets{}
	o.AddOffset("t", 0, 0, -1)
	if _, err := kadm.NewClient(cl).CommitOffsets(t.Context(), evil, o); err != nil {
		t.Fatal(err)
	}
	p := startBrowser(t).tab(t, 360, false, true)
	for _, path := range []string{"/", "/topics", "/topic?name=t", "/topic/partitions?name=t",
		"/topic/settings?name=t", "/record?name=t&partition=0&offset=0", "/groups", "/group?name=" + url.QueryEscape(evil),
		"/group/offsets?to=end&name=" + url.QueryEscape(evil), "/nodes", "/moves", "/access", "/transactions?all=1", "/settings", "/find?q=img"} {
		p.open(t, "http://"+n.AdminAddr()+path)
		p.until(t, `document.querySelector("main") !== null`)
		if w := p.eval(t, `document.documentElement.scrollWidth`); w != 360.0 {
			t.Errorf("%s is %v pixels wide on a screen with 360", path, w)
		}
		if found := p.eval(t, `document.querySelectorAll("img[onerror], main script").length`); found != 0.0 {
			t.Errorf("%s has elements from a record", path)
		}
	}
	quiet(t, p)
}

// When a node dies, an open page says so by itself, with what to do.
func TestAnOpenPageTellsOfADeadNode(t *testing.T) {
	if !wanted() {
		return
	}
	all := nodes(t, 3)
	p := startBrowser(t).tab(t, 1440, false, true)
	p.open(t, "http://"+all[0].AdminAddr()+"/topics")
	write(t, client(t, all[0]), &kgo.Record{Topic: "orders", Value: []byte("hello")})
	p.open(t, "http://"+all[0].AdminAddr())
	p.until(t, `document.querySelectorAll("tbody tr").length === 3`)
	if err := all[2].Kill(); err != nil {
		t.Fatal(err)
	}
	p.until(t, `document.body.innerText.includes("node 3") && document.body.innerText.includes("chronik cluster remove 3")`)
	quiet(t, p)
}

// TestPictures makes the pictures of README and the manual: CHRONIK_PICTURES is the directory.
func TestPictures(t *testing.T) {
	dir := os.Getenv("CHRONIK_PICTURES")
	if dir == "" {
		return
	}
	all := nodes(t, 3)
	fill(t, client(t, all[0]))
	b := startBrowser(t)
	for _, dark := range []bool{false, true} {
		p := b.tab(t, 1280, dark, true)
		p.open(t, "http://"+all[0].AdminAddr()+"/topic?name=orders&find="+url.QueryEscape("sum > 20 and customer.name != bob"))
		p.until(t, `document.querySelectorAll("#records tr[data-key]").length > 10`)
		p.eval(t, `document.querySelectorAll("#records details")[2].open = true`)
		name := map[bool]string{false: "console-light.png", true: "console-dark.png"}[dark]
		p.picture(t, filepath.Join(dir, name), 1280, 774)
	}
	anHour(t, all)
	for name, dark := range map[string]bool{"console-graphs-light.png": false, "console-graphs-dark.png": true} {
		p := b.tab(t, 1280, dark, true)
		p.open(t, "http://"+all[0].AdminAddr())
		p.picture(t, filepath.Join(dir, name), 1280, 570)
	}
}

// anHour writes and reads records, and has the nodes take that for the traffic of the last hour.
func anHour(t *testing.T, all []*node.Node) {
	cl := client(t, all[0])
	cl.AddConsumeTopics("clicks")
	time.Sleep(time.Until(time.Now().Truncate(history.Step).Add(history.Step + time.Second))) // behind the nodes' own sample
	for i, now := 0, time.Now(); i <= history.Points; i++ {
		var records []*kgo.Record
		for range 300 + i + int(120*math.Sin(float64(i)/14)) + i*i%47 {
			records = append(records, &kgo.Record{Topic: "clicks", Key: []byte("ann"), Value: []byte(rand.Text())})
		}
		write(t, cl, records...)
		for read := 0; read < len(records); {
			read += cl.PollFetches(t.Context()).NumRecords()
		}
		for _, n := range all {
			node.RecordHistory(n, now.Add(time.Duration(i-history.Points)*history.Step))
		}
	}
}

// fill writes what a small shop might.
func fill(t *testing.T, cl *kgo.Client) {
	t.Helper()
	admin := kadm.NewClient(cl)
	for name, partitions := range map[string]int32{"orders": 6, "payments": 3, "customers": 3, "clicks": 12} {
		if _, err := admin.CreateTopic(t.Context(), partitions, 3, nil, name); err != nil {
			t.Fatal(err)
		}
	}
	people := []string{"ann", "bob", "carla", "dmitri", "emeka", "fatima", "grace", "hiro"}
	goods := []string{"espresso beans", "paper filters", "milk jug", "hand grinder", "cups, set of 4"}
	now := time.Now()
	for i := range 400 {
		who := people[i*i%len(people)]
		at := now.Add(-time.Duration(400-i) * 1743 * time.Millisecond)
		cl.Produce(t.Context(), &kgo.Record{Topic: "orders", Key: []byte(who), Timestamp: at,
			Value: fmt.Appendf(nil, `{"id":%d,"customer":{"id":%d,"name":"%s"},"item":"%s","sum":%d.50,"currency":"EUR"}`,
				904411+i, 4700+i%len(people), who, goods[i%len(goods)], 4+i*7%60)}, nil)
		cl.Produce(t.Context(), &kgo.Record{Topic: "payments", Key: []byte(who), Timestamp: at, Value: fmt.Appendf(nil, `{"order":%d,"paid":true}`, 904411+i)}, nil)
	}
	if err := cl.Flush(t.Context()); err != nil {
		t.Fatal(err)
	}
	o := kadm.Offsets{}
	o.AddOffset("orders", 0, 12, -1)
	o.AddOffset("orders", 1, 20, -1)
	for _, group := range []string{"billing", "shipping"} {
		if _, err := admin.CommitOffsets(t.Context(), group, o); err != nil {
			t.Fatal(err)
		}
	}
}
