package clients

import (
	"errors"
	"fmt"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/chronik-go/chronik/internal/cluster/adminapi"
	"github.com/chronik-go/chronik/internal/sim/checks"
)

// Execute sends any node a command about backups, once.
func (c *Client) Execute(o adminapi.BucketCommand) error {
	k := c.AnyNode()
	if k == nil {
		return errRefused
	}
	defer k.Close()
	req := kmsg.NewPtrIncrementalAlterConfigsRequest()
	req.SetVersion(1)
	adminapi.Put(&req.UnknownTags, adminapi.BucketTag, o)
	resp, err := k.Ask(req, nil)
	if err != nil {
		return err
	}
	result, err := adminapi.Get[adminapi.BucketResult](&resp.(*kmsg.IncrementalAlterConfigsResponse).UnknownTags, adminapi.BucketTag)
	if result.Error != "" {
		return errors.New(result.Error)
	}
	return err
}

// StartBackups starts a client that makes and deletes backups until the load ends.
func StartBackups(w *Load, b *checks.Bucket) {
	w.NewClient(func(c *Client) {
		for n := 0; !w.Ending && n < 6; n++ {
			c.Sleep(c.Between(200*ms, w.Workload.Chaos/2))
			name := fmt.Sprint("b", n)
			b.Ordered[name] = map[*checks.Partition]int64{}
			for _, p := range w.Partitions {
				b.Ordered[name][p] = p.AckedEnd
			}
			_ = c.Execute(adminapi.BucketCommand{Create: name}) // The checks read the outcome from the bucket.
			if c.Rand.IntN(2) == 0 {
				_ = c.Execute(adminapi.BucketCommand{Delete: fmt.Sprint("b", c.Rand.IntN(n+1))})
			}
		}
	})
}
