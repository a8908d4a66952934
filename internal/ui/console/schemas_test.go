package console

import (
	"fmt"
	"html"
	"net/url"
	"regexp"
	"strings"
	"testing"
	"uuid"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/chronik-go/chronik/internal/admin/client"
	"github.com/chronik-go/chronik/internal/config"
	"github.com/chronik-go/chronik/internal/schema/catalog"
)

func TestSubjectsAreShownAndEncodeWhatIsWritten(t *testing.T) {
	s := serve(t)
	s.topic("t", 1)
	s.topic(client.SchemasTopic, 1)
	s.has("/schemas", "No schema is registered")
	guid := uuid.New()
	for _, v := range []*catalog.Version{
		{Subject: "t-value", Version: 1, ID: 1, Text: strings.Replace(personSchema, "long", "int", 1)},
		{Subject: "t-value", Version: 2, ID: 2, Text: personSchema, References: []catalog.Reference{{Name: "k", Subject: "t-key", Version: 1}}},
		{Subject: "t-key", Version: 1, ID: 3, Text: `"long"`, GUID: guid.String()},
		{Subject: ":.c:other", Version: 1, ID: 2, Text: `"null"`},
	} {
		r := catalog.Put(v)
		s.write(&kgo.Record{Topic: client.SchemasTopic, Key: r.Key, Value: r.Value})
	}
	s.has("/schemas", "t-key", "BACKWARD")
	s.has("/schema?name=t-value", `"type": "int"</del>`, `"type": "long"</ins>`, "t-key, version 1")
	form := url.Values{"key": {"987654321"}, "value": {`{"name": "ann"}`}, "encode": {"1"}}
	if status, body := s.ask("POST", "/topic/write?name=t", form); status != 400 || !strings.Contains(body, "id: the field is missing") {
		t.Errorf("a value that does not fit: %d\n%s", status, body)
	}
	form.Set("value", `{"name": "ann", "id": 4711}`)
	s.ask("POST", "/topic/write?name=t", form)
	s.write(&kgo.Record{Topic: "t", Key: []byte{0x7f}, Headers: []kgo.RecordHeader{{Key: "__key_schema_id", Value: append([]byte{1}, guid[:]...)}}})
	s.has("/record/value?name=t&partition=0&offset=0", "\x00\x00\x00\x00\x02"+string(annAvro))
	s.has("/topic?name=t", `"key">987654321`, `"key">-64`, `{"id":4711,"name":"ann"}`)
}

func TestDifferencesKeepCommonLines(t *testing.T) {
	const want = "[{ a} {- b} { c} {+ x} { d,} {+ y} { e}]"
	if got := fmt.Sprint(diff(strings.Fields("a b c d e"), strings.Fields("a c x d, y e"))); got != want {
		t.Errorf("%s, and not %s", got, want)
	}
}

func TestAVersionIsCheckedBeforeItIsRegistered(t *testing.T) {
	s := serve(t, func(c *config.Node) { c.Registry.Addr = "127.0.0.1:0" })
	check := func(text, want string) url.Values {
		t.Helper()
		form := url.Values{"name": {"a/b"}, "text": {text}}
		_, body := s.ask("POST", "/schema/new", form)
		if shown := html.UnescapeString(body); !strings.Contains(shown, want) || !strings.Contains(shown, text) {
			t.Fatalf("%s: the page lacks it, or %q:\n%s", text, want, body)
		}
		if mark := regexp.MustCompile(`name="seen" value="(.+?)"`).FindStringSubmatch(body); mark != nil {
			form.Set("seen", mark[1])
		}
		return form
	}
	register := func(form url.Values, want string) {
		t.Helper()
		if _, body := s.ask("POST", "/schema/register", form); !strings.Contains(body, want) {
			t.Fatalf("the page lacks %q:\n%s", want, body)
		}
	}
	outdated := check(`"long"`, "the only version")
	register(check(`"int"`, "the only version"), "Version 1")
	register(outdated, "has changed")
	for text, want := range map[string]string{`"int"`: "already", `"string"`: "can't read version 1", `"typo"`: "Invalid schema"} {
		if check(text, want).Has("seen") {
			t.Errorf("%s can be registered", text)
		}
	}
	register(check(`"long"`, `- "int"</del>`), "Version 2")
	if body := html.UnescapeString(s.page("/schema/new?name=a/b")); !strings.Contains(body, `"long"</textarea>`) {
		t.Errorf("the form lacks the latest version:\n%s", body)
	}
}

func TestTheConsoleOpensNoRegistryThatIsClosed(t *testing.T) {
	for want, edit := range map[string]func(*config.Node){
		"--schema-registry-addr":  func(*config.Node) {},
		"requires authentication": func(c *config.Node) { c.Registry = config.API{Addr: "127.0.0.1:0", Access: config.ForUsers} },
		"lacks the permission": func(c *config.Node) {
			c.Registry.Addr = "127.0.0.1:0"
			c.Kafka = map[string]string{config.SuperUsers: "User:root", config.AuthorizerMode: config.AuthorizerEnforce}
		},
	} {
		form := url.Values{"name": {"s"}, "text": {`"int"`}, "seen": {seen(nil)}}
		if status, body := serve(t, edit).ask("POST", "/schema/register", form); status < 400 || !strings.Contains(body, want) {
			t.Errorf("%d, and not %q:\n%s", status, want, body)
		}
	}
}
