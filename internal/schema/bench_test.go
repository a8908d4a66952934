package schema

import "testing"

// BenchmarkEncode validates a JSON value against a schema, and encodes it.
func BenchmarkEncode(b *testing.B) {
	value := []byte(`{"id":48151623,"customer":"Zoë Müller","total":129.95,"skus":["A1","B7"]}`)
	for of, text := range map[Type]string{
		JSON: `{"type":"object","required":["id"],"properties":{"id":{"type":"integer"},"customer":{"type":"string"},
			"total":{"type":"number","minimum":0},"skus":{"type":"array","items":{"type":"string"}}}}`,
		Avro: `{"type":"record","name":"Order","fields":[{"name":"id","type":"long"},{"name":"customer","type":"string"},
			{"name":"total","type":"double"},{"name":"skus","type":{"type":"array","items":"string"}}]}`,
	} {
		b.Run(string(of), func(b *testing.B) {
			s, err := ParseAs(of, text)
			if err != nil {
				b.Fatal(err)
			}

			for b.Loop() {
				if _, err := s.Encode(1, value); err != nil {
					b.Fatal(err)
				}
			}
		})
	}
}
