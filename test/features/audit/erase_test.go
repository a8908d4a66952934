package audit

import (
	"os"
	"strings"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/chronik-go/chronik/internal/auth/audit"
	"github.com/chronik-go/chronik/internal/cluster/adminapi"
)

// eraseKey erases a key through the console, which sends the tag.
func (c *cluster) eraseKey(m *member) {
	const key = "ann-4711"
	topic := c.newName("t")
	_, err := m.admin.CreateTopic(c.t.Context(), 1, 1, map[string]*string{"cleanup.policy": new("compact")}, topic)
	check(c.t, err)
	check(c.t, m.client.ProduceSync(c.t.Context(), &kgo.Record{Topic: topic, Key: []byte(key), Value: []byte("v")}).FirstErr())

	c.confirm(m, "/topic/erase", "key="+key+"&name="+topic, audit.ErasureBegun, "topic="+topic+" new=0:1")
	c.seen[declared{tagName(adminapi.ErasureTag), audit.ErasureBegun}] = true

	entries, err := os.ReadFile(m.cfg.AuditLog)
	check(c.t, err)
	if strings.Contains(string(entries), key) {
		c.t.Errorf("the audit log has the key: %s", entries)
	}
}
