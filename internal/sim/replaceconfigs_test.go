package sim

import (
	"testing"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/chronik-go/chronik/internal/sim/clients"
)

// Two clients replace the configs for all brokers at the same time. One of them comes last, and
// only its config may be left: a mix of the two is a state that neither has asked for.
func TestTwoReplacementsOfTheConfigsForAllBrokersDoNotMix(t *testing.T) {
	s := newTrial(t, 3)
	s.serves(1)
	answered := 0
	for _, name := range []string{"log.retention.ms", "log.retention.bytes"} {
		s.w.NewClient(func(c *clients.Client) {
			defer func() { answered++ }()
			k := c.Dial(1)
			defer k.Close()
			req := kmsg.NewPtrAlterConfigsRequest()
			req.Resources = []kmsg.AlterConfigsRequestResource{{ResourceType: kmsg.ConfigResourceTypeBroker,
				Configs: []kmsg.AlterConfigsRequestResourceConfig{{Name: name, Value: kmsg.StringPtr("60000000")}}}}
			resp, err := k.Ask(req, nil)
			if err == nil {
				err = kerr.ErrorForCode(resp.(*kmsg.AlterConfigsResponse).Resources[0].ErrorCode)
			}
			if err != nil {
				t.Errorf("%s: %v", name, err)
			}
		})
	}
	s.await("both are answered", func() bool { return answered == 2 })
	if got := s.w.Nodes[0].Image().BrokerConfigs[-1]; len(got) != 1 {
		t.Errorf("the configs are %v, want those of one request", got)
	}
}
