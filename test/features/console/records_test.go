package console

import (
	"encoding/binary"
	"fmt"
	"os"
	"path/filepath"
	"reflect"
	"strings"
	"testing"

	"github.com/twmb/franz-go/pkg/kgo"
)

var cities = []string{"Oslo", "Lagos", "São Paulo", "Kyoto"}

// cloudEvent returns an order in the structured mode of CloudEvents.
func cloudEvent(i int) *kgo.Record {
	return &kgo.Record{
		Topic: "events", Key: fmt.Appendf(nil, "order-%d", 9000+i),
		Headers: []kgo.RecordHeader{{Key: "content-type", Value: []byte("application/cloudevents+json")}},
		Value: fmt.Appendf(nil, `{"specversion":"1.0","source":"https://shop.example.com/checkout","type":"com.example.shop.order.%s",`+
			`"id":"6e8bc430-9c3a-41d9-9669-%012d","time":"2026-01-31T12:00:00Z","datacontenttype":"application/json",`+
			`"data":{"order":%d,"total":%d.5,"customer":{"id":%d,"city":%q},"items":[{"sku":"A%[2]d","quantity":2}]}}`,
			[]string{"created", "paid", "shipped"}[i%3], i, 9000+i, 40*i, 4700+i, cities[i%4]),
	}
}

// changeEvent returns the change of a row as Debezium's PostgreSQL connector writes it with Connect's JsonConverter.
func changeEvent(i int) *kgo.Record {
	structure := func(field, members string) string {
		var all []string
		for name := range strings.FieldsSeq(members) {
			all = append(all, fmt.Sprintf(`{"type":"string","optional":true,"field":%q}`, name))
		}
		return fmt.Sprintf(`{"type":"struct","fields":[%s],"optional":true,"field":%q}`, strings.Join(all, ","), field)
	}
	row := fmt.Sprintf(`{"id":%d,"first_name":"Ann","last_name":"Müller","email":"ann%d@example.com","city":%q}`, 1000+i, i, cities[i%4])
	change := [][3]string{{"c", "null", row}, {"u", strings.Replace(row, "Müller", "Lee", 1), row}, {"d", row, "null"}}[i%3]
	const columns = "id first_name last_name email city"
	return &kgo.Record{
		Topic: "shop.public.customers",
		Key:   fmt.Appendf(nil, `{"schema":%s,"payload":{"id":%d}}`, structure("key", "id"), 1000+i),
		Value: fmt.Appendf(nil, `{"schema":{"type":"struct","fields":[%s,%s,%s],"name":"shop.public.customers.Envelope"},`+
			`"payload":{"before":%s,"after":%s,"source":{"version":"3.0.0.Final","connector":"postgresql","db":"shop","schema":"public",`+
			`"table":"customers","lsn":%d},"transaction":null,"op":%q,"ts_ms":1769860800000}}`,
			structure("before", columns), structure("after", columns), structure("source", "version connector db schema table lsn"),
			change[1], change[2], 24023128+i, change[0]),
	}
}

// press clicks the visible link, button or label with a text.
func (p *tab) press(t *testing.T, text string) {
	t.Helper()
	element := fmt.Sprintf(`[...document.querySelectorAll("a, button, summary, label")].find((e) => e.checkVisibility() && e.innerText.trim() === %q)`, text)
	p.until(t, `document.readyState === "complete" && !!`+element)
	p.eval(t, element+".click()")
}

// look takes a picture for a person, if CHRONIK_STEPS names a directory.
func (p *tab) look(t *testing.T, name string) {
	t.Helper()
	if dir := os.Getenv("CHRONIK_STEPS"); dir != "" {
		p.picture(t, filepath.Join(dir, name+".png"), int(p.eval(t, "innerWidth").(float64)), 760)
	}
}

// Rows of events differ at first sight, and chosen columns last through a search and while the topic is followed.
func TestEventsAreToldApartAndFieldsBecomeColumns(t *testing.T) {
	if !wanted() {
		return
	}
	n := nodes(t, 1)[0]
	cl := client(t, n)
	for field, event := range map[string]func(int) *kgo.Record{"customer.city": cloudEvent, "city": changeEvent} {
		for i := range 12 {
			write(t, cl, event(i))
		}
		topic := event(0).Topic
		p := startBrowser(t).tab(t, 1280, false, true)
		p.open(t, "http://"+n.AdminAddr()+"/topic?name="+topic)
		p.until(t, `new Set([...document.querySelectorAll("#records summary")].map((s) => s.innerText.slice(0, 40))).size === 12`)
		p.look(t, topic)
		p.press(t, "Columns")
		p.press(t, field)
		p.look(t, topic+"-choice")
		p.press(t, "Show as columns")
		p.until(t, `document.querySelector("td.field")?.innerText === "Kyoto"`)
		p.keys(t, "", "/")
		p.keys(t, "total > 100 or email contains ann1", "Enter")
		p.until(t, `document.querySelectorAll("th.field").length === 3`)
		p.press(t, "Follow")
		write(t, cl, event(13))
		p.until(t, `document.querySelector("td.field").innerText === "Lagos"`)
		p.eval(t, `document.querySelectorAll("#records details")[2].open = true`)
		p.look(t, topic+"-columns")
		quiet(t, p)
		for _, width := range []int{360, 700} {
			narrow := startBrowser(t).tab(t, width, true, false)
			narrow.open(t, p.eval(t, "location.href").(string))
			narrow.until(t, fmt.Sprint(`document.documentElement.scrollWidth <= `, width))
			narrow.look(t, fmt.Sprint(topic, "-", width))
			narrow.eval(t, `document.querySelectorAll(".pop").forEach((d) => d.open = true)`)
			narrow.until(t, `[...document.querySelectorAll(".pop > form")].every((f) => f.getBoundingClientRect().left >= 0)`)
		}
	}
}

// A browser changes no byte of a record that it produces again, and an edited number is binary again.
func TestARecordIsDecodedAndProducedAgain(t *testing.T) {
	if !wanted() {
		return
	}
	n := nodes(t, 1)[0]
	cl := client(t, n)
	want := &kgo.Record{Topic: "counts", Key: []byte("\n\ta &amp; </textarea>\n"), Value: binary.BigEndian.AppendUint64(nil, 41),
		Headers: []kgo.RecordHeader{{Key: "trace", Value: []byte(" a=b ")}}}
	write(t, cl, want)
	p := startBrowser(t).tab(t, 1280, false, true)
	p.open(t, "http://"+n.AdminAddr()+"/topic?name=counts")
	p.press(t, "Decode")
	p.look(t, "binary")
	p.press(t, "Decode values as long")
	p.press(t, "41")
	p.press(t, "Produce again…")
	p.until(t, `document.querySelector("textarea[name=value]")?.value === "41"`)
	p.eval(t, `document.querySelector("textarea[name=value]").value = "42"`)
	p.look(t, "again")
	p.press(t, "Produce")
	p.until(t, `document.body.innerText.includes("counts, partition 0, offset 1")`)
	p.look(t, "copied")
	cl.AddConsumePartitions(map[string]map[int32]kgo.Offset{"counts": {0: kgo.NewOffset().At(1)}})
	got := cl.PollFetches(t.Context()).Records()[0]
	if string(got.Key) != string(want.Key) || binary.BigEndian.Uint64(got.Value) != 42 || !reflect.DeepEqual(got.Headers, want.Headers) {
		t.Errorf("the copy has %q, %x, %q", got.Key, got.Value, got.Headers)
	}
	quiet(t, p)
}

// The forms of a page pass the chosen schema on, so that a record which is written there is Avro like the others.
func TestARecordIsWrittenWithTheChosenSchema(t *testing.T) {
	if !wanted() {
		return
	}
	n := nodes(t, 1)[0]
	cl := client(t, n)
	write(t, cl, &kgo.Record{Topic: "names", Value: []byte("\x06ann")})
	p := startBrowser(t).tab(t, 1280, false, true)
	p.open(t, "http://"+n.AdminAddr()+"/topic?name=names")
	p.press(t, "Decode")
	p.eval(t, `document.querySelector("textarea[name=text]").value = '"string"'`)
	p.eval(t, `document.querySelector("textarea[name=text]").form.requestSubmit()`)
	p.until(t, `document.querySelector("#records")?.innerText.includes('"ann"')`)

	p.press(t, "Write a record")
	p.until(t, `document.body.innerText.includes("encoded with the chosen schema")`)
	p.eval(t, `document.querySelector("textarea[name=value]").value = '"bob"'`)
	p.look(t, "write-avro")
	p.press(t, "Write")
	p.until(t, `document.querySelector("#records")?.innerText.includes('"bob"')`)

	cl.AddConsumePartitions(map[string]map[int32]kgo.Offset{"names": {0: kgo.NewOffset().At(1)}})
	if got := cl.PollFetches(t.Context()).Records()[0]; string(got.Value) != "\x06bob" {
		t.Errorf("the record has %q", got.Value)
	}
	quiet(t, p)
}
