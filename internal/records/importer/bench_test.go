package importer

import (
	"strings"
	"testing"

	"github.com/twmb/franz-go/pkg/kgo"
)

// BenchmarkImport reads a file of 10,000 records.
func BenchmarkImport(b *testing.B) {
	const count = 10_000
	for format, file := range map[string]string{
		CSV:     "id,customer,total,placed\n" + strings.Repeat("48151623,\"Müller, Zoë\",129.95,2027-01-08T10:00:00Z\n", count),
		Objects: strings.Repeat(`{"id": 48151623, "customer": "Zo\u00eb", "items": [{"sku": "A1", "count": 2}]}`+"\n", count),
		JSON:    strings.Repeat(`{"topic":"t","partition":0,"offset":7,"key":"48151623","value":"{\"total\":129.95}"}`+"\n", count),
	} {
		b.Run(format, func(b *testing.B) {
			options := Options{Format: format}
			if err := options.Check(); err != nil {
				b.Fatal(err)
			}

			for b.Loop() {
				r := Reader{Options: options, Note: func(string) {}, Send: func(*kgo.Record) error { return nil }}
				if err := r.ReadAll(strings.NewReader(file)); err != nil {
					b.Fatal(err)
				}
			}
		})
	}
}
