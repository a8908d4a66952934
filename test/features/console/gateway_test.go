package console

import (
	"fmt"
	"net/http"
	"net/http/httptest"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/chronik-go/chronik/internal/config"
	"github.com/chronik-go/chronik/internal/node/nodetest"
	"github.com/chronik-go/chronik/test/support/harness"
)

// These tests are about --http-addr. They are here because they need the browser.

// post writes a record over HTTP, and says whether that has succeeded.
func post(addr, value string) bool {
	resp, err := http.Post("http://"+addr+"/topics/t/records?key="+value, "text/plain", strings.NewReader(value))
	if err != nil {
		return false
	}
	defer resp.Body.Close()
	return resp.StatusCode == http.StatusOK
}

func TestEventSourceSeesEachOffsetOnceWhileNodesAreKilled(t *testing.T) {
	if !wanted() {
		return
	}
	p := startBrowser(t).tab(t, 1440, false, true)
	c := harness.NewForTest(t, harness.BuildForTest(t), 3, "--num-partitions", "6")
	addrs, err := c.ServeGateway()
	p.must(t, err)
	c.RunForTest(t, 5*bound)
	balancer, err := harness.NewBalancer()
	p.must(t, err)
	defer balancer.Close()
	balancer.Serve(addrs)

	var stored []string
	tries := 0
	writeSome := func() {
		for goal, late := len(stored)+40, time.Now().Add(bound); len(stored) < goal; tries++ {
			if value := strconv.Itoa(tries); post(addrs[tries%len(addrs)], value) {
				stored = append(stored, value)
			} else if time.Now().After(late) {
				t.Fatal("no record can be written")
			}
		}
	}
	seesAll := func() { p.until(t, "["+strings.Join(stored, ",")+"].every(v => seen.has(String(v)))") }
	writeSome()
	p.open(t, "http://"+balancer.Addr())
	p.eval(t, `var seen = new Set(), next = {}, wrong = [], opened = 0;
		var source = new EventSource("/topics/t/records?from=start");
		source.onopen = () => opened++;
		source.onmessage = event => {
			for (const r of JSON.parse(event.data).records) {
				if (r.offset !== (next[r.partition] ?? 0)) wrong.push(r);
				next[r.partition] = r.offset + 1;
				seen.add(r.value);
			}
		}; true`)
	for _, victims := range [][]*harness.Node{c.Nodes[:1], c.Nodes[1:2], c.Nodes[2:], c.Nodes[:2], c.Nodes} {
		seesAll()
		writeSome()
		for _, n := range victims {
			n.Kill()
		}
		if len(victims) == 1 {
			writeSome()
		}
		for _, n := range victims {
			p.must(t, n.Start())
		}
		for _, n := range victims {
			p.must(t, n.AwaitReady(t.Context()))
		}
		writeSome()
	}
	seesAll()
	if wrong, opened := p.eval(t, "JSON.stringify(wrong)"), p.eval(t, "opened").(float64); wrong != "[]" || opened < 3 {
		t.Errorf("in %v connections these records were out of order: %v", opened, wrong)
	}
}

func TestAForeignPageWritesNoRecord(t *testing.T) {
	if !wanted() {
		return
	}
	n := nodetest.Start(t, 1, nil, func(c *config.Node) { c.HTTP.Addr = "127.0.0.1:0" })[0]
	target := "http://" + n.HTTPAddr() + "/topics/t/records?key=k"
	foreign := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
		fmt.Fprintf(w, `<html><form method="post" action=%q></form>`, target)
	}))
	defer foreign.Close()
	p := startBrowser(t).tab(t, 1440, false, true)
	p.open(t, foreign.URL)
	send := fmt.Sprintf(`fetch(%q, {method: "POST", mode: "no-cors", body: "x"}).then(r => r.text(), String)`, target)
	p.eval(t, send)
	p.eval(t, `document.forms[0].submit()`)
	p.until(t, `document.body.innerText.includes("cross-origin requests")`)
	if own := p.eval(t, send); !strings.Contains(own.(string), `"offset":0`) { // The tab is at the node's address now.
		t.Errorf("the node's own page gets %v", own)
	}
}

func TestAPageOfAListedOriginWritesAndStreams(t *testing.T) {
	if !wanted() {
		return
	}
	app := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) { fmt.Fprint(w, "<html>") }))
	defer app.Close()
	n := nodetest.Start(t, 1, nil, func(c *config.Node) { c.HTTP.Addr, c.HTTPOrigins = "127.0.0.1:0", app.URL })[0]
	p := startBrowser(t).tab(t, 1440, false, true)
	p.open(t, app.URL)
	got := p.eval(t, fmt.Sprintf(`fetch(%q, {method: "POST", credentials: "include", headers: {"Content-Type": "application/json"}, body: "7"})
		.then(r => new Promise(done => new EventSource(r.url + "?from=start").onmessage = e => done(e.data)), String)`,
		"http://"+n.HTTPAddr()+"/topics/t/records"))
	if !strings.Contains(got.(string), `"value":"7"`) {
		t.Errorf("the page gets %v", got)
	}
}
