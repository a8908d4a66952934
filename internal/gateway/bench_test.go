package gateway

import (
	"strings"
	"testing"

	"github.com/chronik-go/chronik/internal/storage/notation"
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
