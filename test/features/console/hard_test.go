package console

import (
	"bytes"
	"context"
	"fmt"
	"net/url"
	"syscall"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/chronik-go/chronik/test/support/harness"
)

// commit makes a group, which has read one record of a topic.
func commit(t *testing.T, cl *kgo.Client, group, topic string) {
	t.Helper()
	o := kadm.Offsets{}
	o.AddOffset(topic, 0, 0, -1)
	if _, err := kadm.NewClient(cl).CommitOffsets(t.Context(), group, o); err != nil {
		t.Fatal(err)
	}
}

// site is a page of a browser on the console of a new node, and a client of that node.
type site struct {
	*tab
	addr, kafka string
	client      *kgo.Client
}

func newSite(t *testing.T) *site {
	t.Helper()
	n := nodes(t, 1)[0]
	return &site{startBrowser(t).tab(t, 1440, false, true), "http://" + n.AdminAddr(), n.KafkaAddr(), client(t, n)}
}

// With 10,000 topics the lists have pages, and a topic is found by its name.
func TestTenThousandTopics(t *testing.T) {
	if !wanted() {
		return
	}
	p := newSite(t)
	admin := kadm.NewClient(p.client)
	for i := 0; i < 10_000; i += 1000 {
		var names []string
		for j := range 1000 {
			names = append(names, fmt.Sprintf("team%03d.events.%05d", (i+j)%700, i+j))
		}
		made, err := admin.CreateTopics(t.Context(), 1, 1, nil, names...)
		if err == nil {
			err = made.Error()
		}
		if err != nil {
			t.Fatal(err)
		}
	}
	p.open(t, p.addr+"/topics")
	p.until(t, `document.querySelectorAll("tbody tr").length === 100 && document.body.innerText.includes("1 to 100 of 10,000")`)
	p.eval(t, `[...document.querySelectorAll(".pages a")].find((a) => a.textContent === "Later").click()`)
	p.until(t, `document.body.innerText.includes("101 to 200 of 10,000")`)
	p.keys(t, "", "/")
	p.until(t, `document.activeElement.name === "find"`)
	p.keys(t, "events.07777", "Enter")
	p.until(t, `document.querySelectorAll("tbody tr").length === 1 && document.querySelector("tbody").innerText.includes("events.07777")`)
	p.open(t, p.addr)
	p.until(t, `document.body.innerText.includes("10,000 topics")`)
	quiet(t, p.tab)
}

// A record of 16 MB is in the list, its page shows the beginning, and the download has all of it.
func TestARecordOf16MB(t *testing.T) {
	if !wanted() {
		return
	}
	p := newSite(t)
	cl, err := kgo.NewClient(kgo.SeedBrokers(p.kafka), kgo.ProducerBatchMaxBytes(16<<20), kgo.ProducerBatchCompression(kgo.NoCompression()))
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(cl.Close)
	most := "16777216"
	if _, err := kadm.NewClient(cl).CreateTopic(t.Context(), 1, 1, map[string]*string{"max.message.bytes": &most}, "large"); err != nil {
		t.Fatal(err)
	}
	value := append(append([]byte(`{"id":4711,"text":"`), bytes.Repeat([]byte("x"), 16<<20-1000)...), `"}`...)
	write(t, cl, &kgo.Record{Topic: "large", Value: value})
	p.open(t, p.addr+"/topic?name=large&find="+url.QueryEscape("id = 4711"))
	p.until(t, `document.querySelector("#records").innerText.includes("17 MB")`)
	p.eval(t, `document.querySelector("#records a").click()`)
	p.until(t, `document.body.innerText.includes("This is the first megabyte")`)
	if got := p.eval(t, `fetch(document.querySelector("a[download]").href).then((r) => r.arrayBuffer()).then((b) => b.byteLength)`); got != float64(len(value)) {
		t.Errorf("the download has %v bytes of %d", got, len(value))
	}
	quiet(t, p.tab)
}

// While a node hangs, an open page says so by itself, every other page answers, and all nodes are
// up once it goes on.
func TestPagesWhileANodeHangs(t *testing.T) {
	if !wanted() {
		return
	}
	ctx, cancel := context.WithTimeout(t.Context(), 5*bound)
	defer cancel()
	c := harness.StartForTest(t, 5*bound, harness.BuildForTest(t), 3)
	cl, err := kgo.NewClient(kgo.SeedBrokers(c.Brokers()...), kgo.RecordPartitioner(kgo.ManualPartitioner()))
	if err != nil {
		t.Fatal(err)
	}
	defer cl.Close()
	if _, err := kadm.NewClient(cl).CreateTopic(ctx, 3, 3, nil, "orders"); err != nil {
		t.Fatal(err)
	}
	for p := range int32(3) {
		write(t, cl, &kgo.Record{Topic: "orders", Partition: p, Value: []byte("hello")})
	}
	commit(t, cl, "orders", "orders")
	addr := "http://" + c.Nodes[0].Admin
	const allUp = `document.body.innerText.includes("3 nodes up") && !document.body.innerText.includes("can't be reached")` // the machine's disk may be a fault
	p := startBrowser(t).tab(t, 1440, false, true)
	p.open(t, addr)
	p.until(t, allUp)
	if err := c.Nodes[2].Signal(syscall.SIGSTOP); err != nil {
		t.Fatal(err)
	}
	p.until(t, `document.body.innerText.includes("can't be reached") && document.body.innerText.includes("chronik cluster remove 3")`)
	for _, path := range everyPage("orders") {
		p.open(t, addr+path)
		if path != "/nothing" {
			p.until(t, `document.querySelector("main") && !document.body.innerText.includes("The request failed")`)
		}
	}
	if err := c.Nodes[2].Signal(syscall.SIGCONT); err != nil {
		t.Fatal(err)
	}
	p.open(t, addr)
	p.until(t, allUp)
	quiet(t, p)
}

// Names lead to their own pages, whatever they contain, and no name changes how the text around it
// reads.
func TestNamesOfAllKindsLeadToTheirPages(t *testing.T) {
	if !wanted() {
		return
	}
	p := newSite(t)
	write(t, p.client, &kgo.Record{Topic: "orders", Value: []byte("hello")})
	names := []string{"a/b", "..", "../topics", "<b>bold</b>", "\u202egnp.exe", "?x=y#z&a=%2e%2e", "'\"`", " two  words "}
	for _, name := range names {
		commit(t, p.client, name, "orders")
	}
	for _, name := range names {
		p.open(t, p.addr+"/groups")
		link := fmt.Sprintf(`[...document.querySelectorAll("tbody a")].find((a) => new URL(a.href).searchParams.get("name") === %q)`, name)
		p.until(t, link+" !== undefined")
		p.eval(t, link+".click()")
		p.until(t, fmt.Sprintf(`location.pathname === "/group" && new URL(location).searchParams.get("name") === %q && document.querySelector("tbody")?.innerText.includes("orders")`, name))
		p.eval(t, `document.querySelector("details.pop summary").focus()`)
		p.keys(t, "", "Enter")
		p.until(t, `document.activeElement.name === "to"`)
		p.keys(t, "end", "Enter")
		p.until(t, `location.pathname === "/group/offsets" && document.querySelector("form.confirm button.main") !== null`)
		if text := p.eval(t, `document.body.innerText`).(string); bytes.ContainsRune([]byte(text), '\u202e') {
			t.Errorf("the page of %q has the character U+202E", name)
		}
		p.eval(t, `document.querySelector("form.confirm button.main").click()`)
		p.until(t, fmt.Sprintf(`location.pathname === "/group" && new URL(location).searchParams.get("name") === %q && document.body.innerText.includes("0 records behind")`, name))
	}
	quiet(t, p.tab)
}

// Of two operators who make the same change at once, the second one is told that the cluster has
// changed.
func TestTwoOperatorsDoTheSameThing(t *testing.T) {
	if !wanted() {
		return
	}
	ann := newSite(t)
	write(t, ann.client, &kgo.Record{Topic: "orders", Value: []byte("hello")})
	bob := ann.browser.tab(t, 1440, false, true)
	for _, path := range []string{"/topic/grow?name=orders&partitions=3", "/quota/change?user=ann&produce=10MiB", "/topic/delete?name=orders"} {
		for _, who := range []*tab{ann.tab, bob} {
			who.open(t, ann.addr+path)
			who.until(t, `document.querySelector("form.confirm button.main") !== null`)
		}
		for i, who := range []*tab{ann.tab, bob} {
			who.eval(t, `(() => { const typed = document.querySelector("[name=typed]"); if (typed) typed.value = "orders"; document.querySelector("form.confirm button.main").click(); })()`)
			if i == 0 {
				who.until(t, `document.querySelector("form.confirm") === null && !document.body.innerText.includes("The request failed")`)
			} else {
				who.until(t, `document.body.innerText.includes("The request failed") && /has changed|no topic/.test(document.body.innerText)`)
			}
		}
	}
}

// A page that follows a topic goes on with the one that has the name now.
func TestFollowingATopicThatIsMadeAgain(t *testing.T) {
	if !wanted() {
		return
	}
	p := newSite(t)
	write(t, p.client, &kgo.Record{Topic: "orders", Value: []byte("the old topic")})
	p.open(t, p.addr+"/topic?name=orders")
	p.eval(t, `document.querySelector("[data-follow]").click()`)
	write(t, p.client, &kgo.Record{Topic: "orders", Value: []byte("followed")})
	p.until(t, `document.querySelector("#records").innerText.includes("followed")`)
	admin := kadm.NewClient(p.client)
	if _, err := admin.DeleteTopic(t.Context(), "orders"); err != nil {
		t.Fatal(err)
	}
	if _, err := admin.CreateTopic(t.Context(), 1, 1, nil, "orders"); err != nil {
		t.Fatal(err)
	}
	fresh, err := kgo.NewClient(kgo.SeedBrokers(p.kafka))
	if err != nil {
		t.Fatal(err)
	}
	defer fresh.Close()
	write(t, fresh, &kgo.Record{Topic: "orders", Value: []byte("the new topic")})
	p.until(t, `document.querySelector("#records").innerText.includes("the new topic") && !document.querySelector("#records").innerText.includes("the old topic")`)
	quiet(t, p.tab)
}

// A page that follows a topic goes on when the leader of a partition dies, and shows each record
// once.
func TestFollowingWhileANodeDies(t *testing.T) {
	if !wanted() {
		return
	}
	all := nodes(t, 3)
	cl, err := kgo.NewClient(kgo.SeedBrokers(all[0].KafkaAddr()), kgo.RecordPartitioner(kgo.ManualPartitioner()), kgo.MetadataMinAge(100*time.Millisecond))
	if err != nil {
		t.Fatal(err)
	}
	defer cl.Close()
	if _, err := kadm.NewClient(cl).CreateTopic(t.Context(), 3, 3, nil, "orders"); err != nil {
		t.Fatal(err)
	}
	p := startBrowser(t).tab(t, 1440, false, true)
	p.open(t, "http://"+all[0].AdminAddr()+"/topic?name=orders")
	writeToAll := func(rows int) {
		for partition := range int32(3) {
			write(t, cl, &kgo.Record{Topic: "orders", Partition: partition, Value: []byte("hello")})
		}
		p.until(t, fmt.Sprintf(`((keys) => keys.length === %d && new Set(keys).size === keys.length)([...document.querySelectorAll("#records tr[data-key]")].map((r) => r.dataset.key))`, rows))
	}
	writeToAll(3)
	if err := all[2].Kill(); err != nil {
		t.Fatal(err)
	}
	writeToAll(6)
	quiet(t, p)
}

// An operator moves the offsets of a group without a pointer.
func TestMovingOffsetsByKeyboard(t *testing.T) {
	if !wanted() {
		return
	}
	p := newSite(t)
	write(t, p.client, &kgo.Record{Topic: "orders", Value: []byte("hello")})
	commit(t, p.client, "billing", "orders")
	tabTo := func(text string) {
		t.Helper()
		for range 30 {
			if p.keys(t, "", "Tab"); p.eval(t, `document.activeElement.textContent`) == text {
				return
			}
		}
		t.Fatalf("Tab does not reach %q", text)
	}
	p.open(t, p.addr+"/group?name=billing")
	tabTo("Reset offsets")
	p.keys(t, "", "Enter")
	p.until(t, `document.activeElement.name === "to"`)
	p.keys(t, "end", "Enter")
	p.until(t, `document.readyState === "complete" && document.body.innerText.includes("skips up to 1 record")`)
	tabTo("Move the offsets")
	p.keys(t, "", "Enter")
	p.until(t, `document.body.innerText.includes("0 records behind")`)
	quiet(t, p.tab)
}
