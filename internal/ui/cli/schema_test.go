package cli

import (
	"strings"
	"testing"

	"github.com/chronik-go/chronik/internal/config"
	"github.com/chronik-go/chronik/internal/node/nodetest"
)

func TestSchemasFromTheCommandLine(t *testing.T) {
	beside(t)
	n := nodetest.Start(t, 1, nil, func(c *config.Node) { c.Registry.Addr = "127.0.0.1:0" })[0]
	reach(t, n.KafkaAddr())
	const order = `syntax="proto3"; import "a/b.proto"; message First {} message Order { bool paid = 1; Item item = 2; }`
	const decoded = `7 {"paid":false,"item":{"n":2}}`
	for _, c := range []struct {
		command, input string // @ stands for the registry
		fails          bool
		want           string
	}{
		{"schema @ register t-key -", `"long"`, false, "version 1, with the id 1"},
		{"schema @ register a/b.proto -", `syntax="proto3"; message Item { int32 n = 1; }`, false, "id 2"},
		{"schema @ register t-value - --reference a/b.proto=a/b.proto:1", order, false, "id 3"},
		{"schema @ list", "", false, "t-key 1 1 AVRO live t-value 1 3 PROTOBUF"},
		{"schema @ list t", "", true, "no subject"},
		{"schema @ show a/b.proto", "", false, "int32 n = 1;"},
		{"schema @ check t-key -", `"int"`, true, "can't read the writer's long"},
		{"schema @ compatibility t-key --set forward", "", false, "FORWARD"},
		{"schema @ check t-key -", `"int"`, false, "compatible"},
		{"topic create t -p 1", "", false, ""},
		{"produce t -K = --key-subject t-key --subject t-value --message Order", `7={"item":{"n":2}}`, false, "1 records"},
		{"produce t @ --subject t-value", `{"paid":1}`, true, "record 1: the value does not match version 1"},
		{"produce t --subject t-value", "{\"item\":\"Zo\xeb\"}", true, "--encoding windows-1252"},
		{"produce t --subject t-value", `{"item":"Zo\udceb"}`, true, "half of a surrogate pair"},
		{"produce t --subject none", "", true, "no subject"},
		{"produce t", "plain", false, ""},
		{"topic create names -p 1", "", false, ""},
		{"schema @ register names-key -", `"string"`, false, "version 1"},
		{"produce names -K = --key-subject names-key", `"ann"=hers`, false, "1 records"},
		{"consume names -e --where key=ann", "", false, "hers"},
		{"schema @ delete t-key", "", false, "deleted"},
		{"schema @ show --id 1", "", false, `"long"`},
		{"consume t -e @", "", false, decoded[2:] + " plain"},
		{`consume t -e --decode -f %k\t%s\n`, "", false, decoded},
		{`consume t -e --decode -f %k\t%s\n @`, "", false, decoded},
		{"consume t -e -f %k", "", false, "\x00\x00\x00\x00\x01\x0e"},
		{"schema @ delete t-key --permanent", "", true, "--execute"},
		{"schema @ delete t-key --permanent --execute", "", false, "deleted"},
		{"schema @ show t-key 1", "", true, "40401"},
	} {
		code, out, errs := chronik(t, c.input, strings.Fields(strings.Replace(c.command, "@", "--timeout=1m --registry="+n.RegistryAddr(), 1))...)
		if got := strings.Join(strings.Fields(out+errs), " "); (code != 0) != c.fails || !strings.Contains(got, c.want) {
			t.Errorf("%s: code %d, %q", c.command, code, got)
		}
	}
}
