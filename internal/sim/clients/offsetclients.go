package clients

import (
	"fmt"
	"slices"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/chronik-go/chronik/internal/sim/checks"
)

// offsetClient uses a group without being a member. It commits and fetches offsets, deletes offsets or
// the group, and sometimes waits until they have expired. Sometimes it tries to delete a group that
// has members, or its offsets.
type offsetClient struct {
	*groupMember
	at int64
}

func (w *Load) newKeepers() {
	for i := range w.Workload.Keepers {
		parts := w.Model.Partitions[:min(2, len(w.Model.Partitions))]
		g := w.NewGroup(fmt.Sprint("kept", i), parts)
		g.Memberless = true
		k := &offsetClient{groupMember: &groupMember{g: g, name: "keeper", generation: -1, session: w.Model.Rules.Session, rebalance: w.Model.Rules.Rebalance}}
		for _, p := range parts {
			k.owned = append(k.owned, &ownedPartition{consumer: &consumer{part: p}, positioned: true})
		}
		k.Client = w.NewClient(func(*Client) { k.run() })
	}
}

func (k *offsetClient) run() {
	w := k.w
	for slices.Contains(w.Created, false) {
		k.Sleep(50 * ms)
	}
	for !w.Ending {
		k.Sleep(k.Between(20*ms, 300*ms))
		if k.conn == nil || k.conn.broken {
			k.conn = nil
			k.findCoordinator()
			continue
		}
		switch k.Rand.IntN(12) {
		case 0:
			if w.Model.Rules.Retention < w.Workload.Chaos {
				k.Sleep(k.Between(w.Model.Rules.Retention, 2*w.Model.Rules.Retention))
			}
		case 1:
			_, _ = k.removeGroup(k.g)
		case 2:
			_, _ = k.removeOffset(k.g, k.owned[k.Rand.IntN(len(k.owned))].part)
		case 3:
			k.deleteInUse()
		case 4, 5, 6:
			k.fetchOffsets(k.g.Partitions)
		default:
			k.keep()
		}
	}
	k.hangUp()
}

// keep commits the next offset.
func (k *offsetClient) keep() {
	k.at++
	for _, o := range k.owned {
		o.at = k.at
	}
	k.commit()
}

// deleteInUse tries to delete a group that has members, or an offset that they use.
func (k *offsetClient) deleteInUse() {
	groups := k.w.GroupLogs.Groups
	g := groups[k.Rand.IntN(len(groups))]
	if g.Memberless {
		return
	}
	t := &offsetClient{groupMember: &groupMember{Client: k.Client, g: g, name: k.name, generation: -1}}
	if t.findCoordinator(); t.conn == nil {
		return
	}
	if k.Rand.IntN(2) == 0 {
		_, _ = t.removeGroup(g)
	} else {
		_, _ = t.removeOffset(g, g.Partitions[k.Rand.IntN(len(g.Partitions))])
	}
	t.hangUp()
}

// removeGroup deletes a group.
func (k *offsetClient) removeGroup(g *checks.Group) (*kerr.Error, error) {
	req := kmsg.NewPtrDeleteGroupsRequest()
	req.SetVersion(2)
	req.Groups = []string{g.Name}
	r := g.BeginRemoval(nil)
	return k.removes("delete a group", r, req, func(resp kmsg.Response) int16 { return resp.(*kmsg.DeleteGroupsResponse).Groups[0].ErrorCode })
}

// removeOffset deletes the offset of one partition.
func (k *offsetClient) removeOffset(g *checks.Group, part *checks.Partition) (*kerr.Error, error) {
	req := kmsg.NewPtrOffsetDeleteRequest()
	req.Group = g.Name
	t := kmsg.NewOffsetDeleteRequestTopic()
	p := kmsg.NewOffsetDeleteRequestTopicPartition()
	t.Topic, p.Partition = part.Topic, part.Index
	t.Partitions = append(t.Partitions, p)
	req.Topics = append(req.Topics, t)
	r := g.BeginRemoval(part)
	return k.removes("delete an offset", r, req, func(resp kmsg.Response) int16 {
		o := resp.(*kmsg.OffsetDeleteResponse)
		if o.ErrorCode != 0 {
			return o.ErrorCode
		}
		return o.Topics[0].Partitions[0].ErrorCode
	})
}

// removes sends a removal, and notes its outcome.
func (k *offsetClient) removes(what string, r *checks.Removal, req kmsg.Request, code func(kmsg.Response) int16) (*kerr.Error, error) {
	resp, err := k.conn.Ask(req, func(resp kmsg.Response) {
		switch typed(code(resp)) {
		case nil:
			k.g.CheckRemoval(r)
		case kerr.NonEmptyGroup, kerr.GroupIDNotFound, kerr.GroupSubscribedToTopic, kerr.CoordinatorLoadInProgress, kerr.InvalidGroupID:
			r.Refused = true
		}
	})
	if err != nil {
		k.hangUp()
		return nil, err
	}
	e := typed(code(resp))
	k.w.Counts[what+": "+text(e)]++
	switch e {
	case nil, kerr.NonEmptyGroup, kerr.GroupIDNotFound, kerr.GroupSubscribedToTopic, kerr.CoordinatorLoadInProgress:
	case kerr.NotCoordinator, kerr.CoordinatorNotAvailable:
		k.hangUp()
	default:
		k.w.Fail("%s: to %s: %v", k.g.Name, what, e)
	}
	return e, nil
}
