package search

import (
	"testing"

	"github.com/twmb/franz-go/pkg/kgo"
)

func BenchmarkMatch(b *testing.B) {
	record := kgo.StringRecord(`{"id":48151623,"customer":"Zo\u00eb","total":129.95,"items":[{"sku":"A1"},{"sku":"B7"}]}`)
	for name, query := range map[string]string{
		"fields":  "total > 100 and items[1].sku = B7",
		"escaped": "customer = Zoë",
	} {
		b.Run(name, func(b *testing.B) {
			s := Parse(query)
			for b.Loop() {
				if !s.Match(record) {
					b.Fatal("the record does not match")
				}
			}
		})
	}
}
