package gateway

import (
	"context"
	"net/http"
	"strings"
	"testing"

	"github.com/chronik-go/chronik/internal/auth"
	"github.com/chronik-go/chronik/internal/schema/registry"
	"github.com/chronik-go/chronik/internal/storage/notation"
	"github.com/chronik-go/chronik/internal/storage/record"
)

const order = `{"id":48151623,"customer":"Zoë Müller","total":129.95,"items":[{"sku":"A1","count":2},{"sku":"B7","count":1}]}`

// BenchmarkParse reads a body of 500 records.
func BenchmarkParse(b *testing.B) {
	own := `{"key":"48151623","value":` + string(marshal(order)) + "}\n"
	embedded := `{"key":"48151623","value":` + order + "}"
	ownBody := []byte(strings.Repeat(own, 500))
	confluentBody := []byte(`{"records":[` + strings.Repeat(embedded+",", 499) + embedded + "]}")
	form, _ := formatOf("application/vnd.kafka.json.v2+json")

	for name, read := range map[string]func(*input) error{
		"json":      func(in *input) error { return in.readJSON(ownBody, notation.Message{}) },
		"confluent": func(in *input) error { return in.readConfluent(confluentBody, form, anyPartition, nil) },
	} {
		b.Run(name, func(b *testing.B) {
			x := admitted(b, smallGateway(b), "ann", "POST")
			for b.Loop() {
				in := input{x: x}
				if err := read(&in); err != nil {
					b.Fatal(err)
				}
				x.workMemory.reuse(in.size)
			}
		})
	}
}

// BenchmarkShow encodes one record of a response.
func BenchmarkShow(b *testing.B) {
	record := shown{Record: notation.NewRecord(&notation.Message{Key: []byte("48151623"), Value: []byte(order)})}
	for b.Loop() {
		newItem(&record, nil)
	}
}

// BenchmarkDecode decodes one record with a schema that is already known.
func BenchmarkDecode(b *testing.B) {
	g := smallGateway(b)
	g.cfg.Registry = func(context.Context, auth.Connection, registry.Request) (int, []byte, error) {
		return http.StatusOK, []byte(`{"schema":"\"int\""}`), nil
	}
	x := admitted(b, g, "ann", "GET")
	x.decodes = true
	x.enterBudget(Client{})
	d := x.newDecoder()
	seven := record.Record{Key: []byte("48151623"), Value: []byte(framedSeven)}
	b.ReportAllocs()
	for b.Loop() {
		if s, err := x.show(d, "t", 0, 0, seven); err != nil || *s.Value != "7" {
			b.Fatal(s, err)
		}
	}
}
