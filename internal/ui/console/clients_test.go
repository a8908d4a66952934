package console

import (
	"strings"
	"testing"

	"github.com/twmb/franz-go/pkg/kgo"
)

func TestClientsAreShownAsText(t *testing.T) {
	s := serve(t)
	s.topic("orders", 1)
	s.topic("quiet", 1)

	producer, err := kgo.NewClient(kgo.SeedBrokers(s.node.KafkaAddr()), kgo.ClientID("<b>shop"), kgo.SoftwareNameAndVersion("lib", "1.2"))
	s.must(err)
	defer producer.Close()
	s.must(producer.ProduceSync(t.Context(), &kgo.Record{Topic: "orders"}).FirstErr())

	for _, path := range []string{"/clients", "/clients?find=SHOP&sort=-in", "/clients?by=library", "/topic/clients?name=orders"} {
		body := s.page(path)
		if !strings.Contains(body, "&lt;b&gt;shop") || !strings.Contains(body, "lib/1.2") || strings.Contains(body, "<b>shop") {
			t.Errorf("%s:\n%s", path, body)
		}
	}
	s.has("/clients?find=nobody", "No client")
	s.has("/topic/clients?name=quiet", "No client")
}

func TestClientsHaveTheUnitsOfTheGraphs(t *testing.T) {
	const minute = period(60)
	got := []string{minute.ByteRate(90_000_000), minute.Rate(120_000), minute.Rate(30), minute.Delay(2500)}
	if want := "1.5 MB/s, 2,000/s, 0.5/s, 2.5 s"; strings.Join(got, ", ") != want {
		t.Errorf("%q, want %s", got, want)
	}
}

func TestClippedNamesStayText(t *testing.T) {
	for name, want := range map[string]string{
		"<short>":                          "&lt;short&gt;",
		"<b>a-long-client-xid-\x00-<i>äöü": `<span class="start">&lt;b&gt;a-long-client-</span>xid-␀-&lt;i&gt;äöü`,
	} {
		if got := string(clip(name)); got != want {
			t.Errorf("%q: %s, want %s", name, got, want)
		}
	}
}
