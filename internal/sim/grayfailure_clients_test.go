package sim

import (
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/chronik-go/chronik/internal/config"
	"github.com/chronik-go/chronik/internal/sim/clients"
	"github.com/chronik-go/chronik/internal/sim/engine"
	"github.com/chronik-go/chronik/internal/sim/faults"
	"github.com/chronik-go/chronik/internal/testutil/long"
)

// newPatientTrial starts three nodes with the timing of a server and patient clients. Node 1 leads the
// metadata, and node 3 the topic t.
func newPatientTrial(t *testing.T) trial {
	s := trial{newScript(3, 1, func(set *settings) {
		set.tick, set.beat, set.patience, set.closed = 100*ms, 2, 25*time.Second, 0
		set.retention, set.offsetParts = time.Hour, 3
		set.transactional = transactional{txnStates: 3, txnExpiration: time.Hour}
	}), t}
	t.Cleanup(s.Close)
	s.must(s.Topic("t", 1, 3, "", 3, 1, 2))
	s.lead(1, "__cluster_metadata")
	s.lead(3, "t")
	s.must(s.Run(7 * time.Second))
	return s
}

// afflict gives node 3 a permanent gray failure, and waits until it must be mitigated.
func (s trial) afflict(name string) {
	i := slices.IndexFunc(faults.GrayFailures, func(a faults.GrayFailure) bool { return a.Name == name })
	faults.GrayFailures[i].Begin(s.w.Cluster, s.w.Nodes[2], s.w.Clock.Now().Add(10*time.Minute))
	s.must(s.Run(mitigatedWithin))
	if !s.w.Nodes[2].Process.Core.Health().Unhealthy() {
		s.t.Fatal("set-up: node 3 is not shunned")
	}
}

// askAnew sends a request on a new connection. The answer is nil if the connection has ended.
func (s trial) askAnew(node int32, req kmsg.Request) (resp kmsg.Response, took time.Duration) {
	began := s.w.Clock.Now()
	s.asClient(func(c *clients.Client) {
		if k := c.Dial(node); k != nil {
			defer k.Close()
			resp, _ = k.Ask(req, nil)
		}
	})
	return resp, s.w.Clock.Now().Sub(began)
}

func metadataAbout(topic string) kmsg.Request {
	return &kmsg.MetadataRequest{Version: 9, Topics: []kmsg.MetadataRequestTopic{{Topic: &topic}}}
}

func (s trial) enforceWithSuperUsers(users string) {
	s.configureAll(brokerConfig{Name: config.SuperUsers, Value: &users}, brokerConfig{Name: config.AuthorizerMode, Value: new(config.AuthorizerEnforce)})
}

func (s trial) expectNoDegradedNode() {
	s.configureAll(brokerConfig{Name: config.SickNodeDetection, Value: new("false")})
}

type brokerConfig = kmsg.IncrementalAlterConfigsRequestResourceConfig

func (s trial) configureAll(configs ...brokerConfig) {
	s.serves(1)
	resp, _ := s.askAnew(1, &kmsg.IncrementalAlterConfigsRequest{Version: 1, Resources: []kmsg.IncrementalAlterConfigsRequestResource{{
		ResourceType: kmsg.ConfigResourceTypeBroker,
		Configs:      configs,
	}}})
	if r, _ := resp.(*kmsg.IncrementalAlterConfigsResponse); r == nil || r.Resources[0].ErrorCode != 0 {
		s.t.Fatalf("set-up: %+v", resp)
	}
}

func (s trial) anonymousMay(permission kmsg.ACLPermissionType, kind kmsg.ACLResourceType, name string) {
	resp, _ := s.askAnew(1, &kmsg.CreateACLsRequest{Version: 3, Creations: []kmsg.CreateACLsRequestCreation{{
		ResourceType: kind, ResourceName: name, ResourcePatternType: kmsg.ACLResourcePatternTypeLiteral,
		Principal: "User:ANONYMOUS", Host: "*", Operation: kmsg.ACLOperationAll, PermissionType: permission,
	}}})
	if r, _ := resp.(*kmsg.CreateACLsResponse); r == nil || r.Results[0].ErrorCode != 0 {
		s.t.Fatalf("set-up: %+v", resp)
	}
}

func TestAnAnsweredACLCountsAtASickNode(t *testing.T) {
	long.Test(t)
	for name, slowFor := range map[string]time.Duration{"before the verdict": 0, "after it": mitigatedWithin} {
		t.Run(name, func(t *testing.T) {
			s := newPatientTrial(t)
			s.w.Config.Configure = func(c *config.Node) {
				s.w.set.configure(c)
				c.Kafka[config.AuthorizerMode] = config.AuthorizerEnforce
				c.Kafka[config.AllowWithoutACL] = "true"
				if c.NodeID != 3 {
					c.Kafka[config.SuperUsers] = "User:ANONYMOUS"
				}
			}
			for _, n := range s.w.Nodes {
				s.Kill(n.ID)
				s.must(s.Start(n.ID))
			}
			s.must(s.Run(8 * time.Second))
			s.lead(1, "__cluster_metadata")
			s.must(s.Topic("single", 1, 1, "", 3))
			s.askAnew(3, metadataAbout("single"))
			s.w.Nodes[2].Process.Slowness = engine.Slowness{Sync: 400 * ms, Write: 400 * ms, Until: s.w.Clock.Now().Add(time.Hour)}
			s.must(s.Run(slowFor))
			s.anonymousMay(kmsg.ACLPermissionTypeDeny, kmsg.ACLResourceTypeTopic, "single")
			got, err := s.Put(3, "single", "k=v")
			if err != nil && strings.Contains(err.Error(), "operation=Write") {
				return // The simulator reports each refusal of an anonymous client.
			}
			s.must(err)
			s.must(s.Run(5 * time.Second))
			if s.replica(s.w.Nodes[2], "single").HighWatermark() > 0 {
				t.Errorf("a record that was sent after the answer to DENY is stored: %s", got)
			}
		})
	}
}

var stranding = []string{"hanging disk", "only small packets", "cut off from peers"}

func TestANewClientDoesNotWaitForPermissions(t *testing.T) {
	long.Test(t)
	for _, ailment := range stranding {
		t.Run(ailment, func(t *testing.T) {
			s := newPatientTrial(t)
			s.enforceWithSuperUsers("User:ANONYMOUS")
			s.afflict(ailment)
			s.must(s.Topic("later", 8, 2, ""))
			s.must(s.Run(30 * time.Second))
			if resp, took := s.askAnew(3, metadataAbout("t")); took > time.Second {
				t.Errorf("Metadata takes %v, answered: %v", took, resp != nil)
			}
		})
	}
}

func TestANewClientDoesNotWaitForTheController(t *testing.T) {
	long.Test(t)
	for _, ailment := range stranding {
		t.Run(ailment, func(t *testing.T) {
			s := newPatientTrial(t)
			s.afflict(ailment)
			if resp, took := s.askAnew(3, &kmsg.InitProducerIDRequest{Version: 4, ProducerID: -1, ProducerEpoch: -1}); took > time.Second {
				t.Errorf("InitProducerId takes %v: %+v", took, resp)
			}
		})
	}
}

func TestNoNodeKeepsDenyingATopicThatWasCreated(t *testing.T) {
	long.Test(t)
	for _, ailment := range stranding {
		t.Run(ailment, func(t *testing.T) {
			s := newPatientTrial(t)
			s.afflict(ailment)
			s.must(s.Topic("later", 1, 2, "", 1, 2))
			s.must(s.Run(20 * time.Second))
			denied := 0
			s.asClient(func(c *clients.Client) {
				k := c.Dial(3)
				for i := 0; k != nil && i < 5; i++ {
					resp, err := k.Ask(metadataAbout("later"), nil)
					if err != nil {
						return
					}
					if resp.(*kmsg.MetadataResponse).Topics[0].ErrorCode == kerr.UnknownTopicOrPartition.Code {
						denied++
					}
				}
			})
			if denied > 1 {
				t.Errorf("20 s after its creation the topic is unknown in %d of 5 answers on one connection", denied)
			}
		})
	}
}

func TestTheSickEndOfALinkKeepsNoClientFromTheLeader(t *testing.T) {
	long.Test(t)
	s := newPatientTrial(t)
	s.must(s.Topic("single", 1, 1, "", 3))
	s.afflict(faults.OneLinkDown)
	s.lead(2, "t")
	s.must(s.Run(20 * time.Second))
	var leaders []int32
	var brokers []kmsg.MetadataResponseBroker
	s.asClient(func(c *clients.Client) {
		k := c.Dial(3)
		for i := 0; k != nil && i < 5; i++ {
			resp, err := k.Ask(metadataAbout("t"), nil)
			if err != nil {
				return
			}
			m := resp.(*kmsg.MetadataResponse)
			leaders, brokers = append(leaders, m.Topics[0].Partitions[0].Leader), m.Brokers
		}
	})
	if len(leaders) == 5 && leaders[4] != 2 {
		t.Errorf("node 2 has led for 20 s; node 3 names %v, lists %v, and keeps the connection", leaders, brokers)
	}
}

func TestANodeGetsSickAfterAnotherHasRecovered(t *testing.T) {
	long.Test(t)
	s := newPatientTrial(t)
	s.afflict("slow syncs")
	s.w.Nodes[2].Process.Slowness = engine.Slowness{}
	s.must(s.Run(4 * time.Second))
	began := s.w.Clock.Now()
	s.w.Nodes[0].Process.Slowness = engine.Slowness{Sync: 400 * ms, Until: began.Add(time.Hour)}
	s.await("node 1 is sick", func() bool { return s.w.Nodes[1].Process.Core.Health().IsDegraded(1) })
	if took := s.w.Clock.Now().Sub(began); took > mitigatedWithin {
		t.Errorf("node 1 is named after %v", took)
	}
}

// Node 3 stays in the list of brokers, because it has a partition with one replica.
func TestClientsAreFastBesideATopicWithOneReplica(t *testing.T) {
	long.Test(t)
	for _, a := range faults.GrayFailures {
		if a.Expect == faults.Harmless {
			continue
		}
		t.Run(a.Name, func(t *testing.T) {
			s := newPatientTrial(t)
			s.must(s.Topic("single", 1, 1, "", 3))
			run := grayFailureRun{world: s.w, grayFailure: a, target: s.w.Nodes[2]}
			run.startTimed()
			s.must(s.Run(4 * time.Second))
			began := s.w.Clock.Now()
			s.afflict(a.Name)
			s.must(s.Run(8 * time.Second))
			run.checkTimings(began)
			s.must(s.failure())
		})
	}
}
