package change

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"math"
	"slices"
	"strconv"
	"strings"

	"github.com/twmb/franz-go/pkg/kadm"

	"github.com/chronik-go/chronik/internal/admin/client"
	"github.com/chronik-go/chronik/internal/admin/diagnose"
	"github.com/chronik-go/chronik/internal/config"
)

// ParseRate parses a throttle in bytes per second.
func ParseRate(text string) (int64, error) {
	rate, err := config.ParseBytes(strings.TrimSuffix(strings.TrimSpace(text), "/s"))
	if err == nil && rate == 0 {
		err = errors.New("0 would stop the reassignment: give a higher rate, or cancel the reassignment (chronik reassign cancel)")
	}
	if err != nil {
		return 0, fmt.Errorf("the throttle, in bytes per second: %w", err)
	}
	return rate, nil
}

// Throttle limits the traffic of all reassignments, including those that start later. It ends with the drain that is in
// progress, or else with the next one.
type Throttle struct {
	// Rate is in bytes per second. 0 removes all throttles, also Kafka's.
	Rate int64
}

// ParseThrottle parses a rate, or "none".
func ParseThrottle(text string) (Throttle, error) {
	if strings.EqualFold(strings.TrimSpace(text), "none") {
		return Throttle{}, nil
	}
	rate, err := ParseRate(text)
	return Throttle{rate}, err
}

// Plan implements Change.
func (t Throttle) Plan(ctx context.Context, c *client.Cluster) (*Plan, error) {
	if t.Rate == 0 {
		return planNoThrottle(ctx, c)
	}

	o, err := readOverview(ctx, c)
	if err != nil {
		return nil, err
	}

	edits := brokerEdits{"": {setRate(config.ReassignmentRate, t.Rate)}}
	end := "the next drain has ended, or you remove the throttle (chronik reassign throttle none)"
	if drains := o.Drains(); len(drains) > 0 {
		edits = brokerEdits{}
		for _, id := range drains {
			edits[fmt.Sprint(id)] = []kadm.AlterConfig{setRate(config.DrainRate, t.Rate)}
		}
		end = "the drain has ended"
	}

	// The lower of two throttles counts. So a rate that reassign start has set must follow, or it could not be raised.
	listed, known := o.ListedRate()
	if len(o.Moving) > 0 && (!known || listed < math.MaxInt64) {
		if err := edits.addListedRate(ctx, c, t.Rate); err != nil {
			return nil, err
		}
	}

	p := edits.plan(ctx, c, fmt.Sprintf("Reassignments are throttled to %s on each node until %s.", client.Rate(t.Rate), end))
	p.Command = []string{"reassign", "throttle", config.FormatBytes(t.Rate)}
	return p, nil
}

func planNoThrottle(ctx context.Context, c *client.Cluster) (*Plan, error) {
	nodes, err := diagnose.Nodes(ctx, c)
	if err != nil {
		return nil, err
	}

	edits := brokerEdits{"": unsetAll(config.ReassignmentRate)}
	for _, n := range nodes {
		edits[fmt.Sprint(n.ID)] = unsetAll(config.DrainRate)
	}
	p := edits.plan(ctx, c, "replication is not throttled")
	p.Command = []string{"reassign", "throttle", "none"}

	if removeRates := p.execute; removeRates != nil {
		p.execute = func(ctx context.Context) (Report, error) {
			if err := RemoveListedThrottle(ctx, c); err != nil {
				return Report{}, err
			}
			return removeRates(ctx)
		}
	}
	return p, nil
}

// brokerEdits has edits of broker configs by node id. The empty id stands for all nodes.
type brokerEdits map[string][]kadm.AlterConfig

func (edits brokerEdits) send(ctx context.Context, c *client.Cluster, dry bool) error {
	for _, node := range slices.Sorted(maps.Keys(edits)) {
		if err := c.ConfigureOrCheck(ctx, node, dry, edits[node]...); err != nil {
			return err
		}
	}
	return nil
}

// plan returns a plan that makes the edits. result describes the cluster afterwards.
func (edits brokerEdits) plan(ctx context.Context, c *client.Cluster, result string) *Plan {
	p := &Plan{Report: Report{Lines: []string{result}}, Refused: edits.send(ctx, c, true)}
	if p.Refused != nil {
		p.Lines = nil
		return p
	}

	p.execute = func(ctx context.Context) (Report, error) {
		if err := edits.send(ctx, c, false); err != nil {
			return Report{}, err
		}
		return p.Report, nil
	}
	return p
}

func setRate(name string, rate int64) kadm.AlterConfig {
	return kadm.AlterConfig{Name: name, Value: new(strconv.FormatInt(rate, 10))}
}

func unsetAll(names ...string) (edits []kadm.AlterConfig) {
	for _, name := range names {
		edits = append(edits, kadm.AlterConfig{Op: kadm.DeleteConfig, Name: name})
	}
	return edits
}
