package tokengroups

import (
	"fmt"
	"testing"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"
)

// BenchmarkGroups makes one request of one record at a time, so that authorization weighs as much as it can. Each of the
// 200 groups has an ACL on the topic.
func BenchmarkGroups(b *testing.B) {
	for _, count := range []int{0, 200} {
		b.Run(fmt.Sprint(count), func(b *testing.B) {
			c := start(b, 1)
			var principals []string
			for _, group := range among(200) {
				principals = append(principals, "Group:"+group)
			}
			c.addACLs(b, kadm.NewACLs().Allow(principals...).Topics("pay"))
			token := c.token("bob", among(count)...)
			b.Run("fetch", func(b *testing.B) {
				k := dial(b, c.nodes[0].KafkaAddr(), token)
				for b.Loop() {
					_, err := k.fetch(0)
					check(b, err)
				}
			})
			b.Run("http", func(b *testing.B) {
				for b.Loop() {
					if status, _, err := c.send("POST", c.nodes[0].HTTPAddr()+"/topics/pay/records", "*/*", token, "x"); status != 200 {
						b.Fatal(status, err)
					}
				}
			})
			b.Run("produce", func(b *testing.B) {
				cl := connect(b, c.nodes[0].KafkaAddr(), token)
				value := make([]byte, 100)
				for b.Loop() {
					check(b, cl.ProduceSync(b.Context(), &kgo.Record{Topic: "pay", Value: value}).FirstErr())
				}
			})
		})
	}
}
