package config

import "testing"

func TestTheRegistryIsNoMoreOpenThanKafka(t *testing.T) {
	for _, c := range [][3]string{
		{"localhost:9092", "127.0.0.1:8081", ForEveryone},
		{"0.0.0.0:9092", "0.0.0.0:8081", ForEveryone},
		{"localhost:9092", "0.0.0.0:8081", ForUsers},
		{"sasl_ssl://0.0.0.0:9092", "localhost:8081", ForUsers},
	} {
		n := Default()
		if err := settingNamed("kafka-addr").set(n, c[0]); err != nil {
			t.Fatal(err)
		}
		if n.Registry.Addr = c[1]; n.Registry.For(n) != c[2] {
			t.Errorf("%s beside %s is for %s", c[1], c[0], n.Registry.For(n))
		}
	}
}
