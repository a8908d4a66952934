package gossip

import (
	"cmp"
	"encoding/binary"
	"errors"
	"maps"
	"slices"

	"github.com/chronik-go/chronik/internal/cluster/metadata"
	"github.com/chronik-go/chronik/internal/raft/transport"
)

// Wake returns a channel that is signalled when Step has something to send.
func (v *View) Wake() <-chan struct{} { return v.wake }

func (v *View) wakeStep() {
	select {
	case v.wake <- struct{}{}:
	default:
	}
}

// Refresh makes the next Step send the full state to every peer, since gossip may be lost, and forgets Raft groups
// that were deleted.
func (v *View) Refresh() {
	img := v.images.Image()
	v.mu.Lock()
	defer v.mu.Unlock()
	for id := range v.live {
		v.sendAll[id] = true
	}
	if len(v.lagging[v.self]) > 0 {
		v.tellLag()
	}
	for g := range v.leaders {
		if _, ok := img.Groups.Get(g); !ok && g != metadata.MetadataGroup && g < img.NextGroup {
			delete(v.leaders, g)
		}
	}
	v.wakeStep()
}

// Step tells every connected peer which leaderships this node has gained since the last Step, and
// its metadata index if that has changed. Peers that have connected since are told everything that
// this node leads.
func (v *View) Step() (more bool) {
	index := v.images.Image().Index
	v.mu.Lock()
	unsent, sendAll, newIndex := v.unsent, v.sendAll, index != v.sentIndex
	v.unsent, v.sendAll, v.sentIndex = make(map[uint64]uint64), make(map[int32]bool), index
	peers := slices.Sorted(maps.Keys(v.live))
	var complete, update []byte // nil: there is nothing to send
	if len(sendAll) > 0 {
		all := maps.Clone(v.leading)
		all[completeMark] = 1
		complete = encodeGossip(index, all)
	}
	if len(unsent) > 0 || newIndex {
		update = encodeGossip(index, unsent)
	}
	v.mu.Unlock()
	for _, id := range peers {
		body := update
		if sendAll[id] {
			body = complete
		}
		if body != nil {
			v.sender.Send(id, transport.Envelope{Kind: transport.KindLeaders, Body: body})
		}
	}
	return false
}

// HandleGossip processes a KindLeaders message from a peer.
//
// The first gossip from a peer after it has connected makes this node send its full state to that peer again. The
// peer may have missed the earlier message, because a starting node is reachable but drops incoming messages. Every
// node gossips to all peers in its first Step, so the resend always happens.
func (v *View) HandleGossip(from int32, body []byte) error {
	index, leads, err := decodeGossip(body)
	if err != nil {
		return err
	}
	v.mu.Lock()
	defer v.mu.Unlock()
	if !v.heardFrom[from] && v.live[from] {
		v.heardFrom[from], v.sendAll[from] = true, true
		v.tellLag()
		v.wakeStep()
	}
	if index > v.indexes[from] {
		v.indexes[from] = index
		v.raiseLatest(index)
	}
	if len(leads) > 0 && leads[0].raftGroup == completeMark {
		leads = leads[1:]
		v.endAllBut(from, leads)
	}
	for _, l := range leads {
		v.setLeader(l.raftGroup, l.term, from)
	}
	v.notify()
	return nil
}

// endAllBut ends every known leadership of a node that is missing from leads, the complete list that the node has
// sent.
func (v *View) endAllBut(node int32, leads []raftGroupTerm) {
	for id, l := range v.leaders {
		if l.node != node {
			continue
		}
		if _, found := slices.BinarySearchFunc(leads, id, func(l raftGroupTerm, id uint64) int { return cmp.Compare(l.raftGroup, id) }); !found {
			v.endLeadership(id, node)
		}
	}
}

// raftGroupTerm is a leadership in gossip: its sender leads this Raft group in this term.
type raftGroupTerm struct{ raftGroup, term uint64 }

const gossipVersion = 1

// completeMark is sent in place of a Raft group's id, before all others, if the list has everything that the sender
// leads. No Raft group has this id. Releases that do not know this marker treat it as a Raft group, and forget it as
// they forget deleted Raft groups.
const completeMark = 0

// encodeGossip encodes: the version, the metadata index, the number of leaderships, then the Raft
// group and term of each, by ascending Raft group. All but the version are uvarints.
func encodeGossip(index uint64, leads map[uint64]uint64) []byte {
	b := make([]byte, 0, 16+len(leads)*6)
	b = append(b, gossipVersion)
	b = binary.AppendUvarint(b, index)
	b = binary.AppendUvarint(b, uint64(len(leads)))
	for _, g := range slices.Sorted(maps.Keys(leads)) {
		b = binary.AppendUvarint(b, g)
		b = binary.AppendUvarint(b, leads[g])
	}
	return b
}

var errGossip = errors.New("leader gossip does not decode")

func decodeGossip(b []byte) (index uint64, leads []raftGroupTerm, err error) {
	if len(b) == 0 || b[0] != gossipVersion {
		return 0, nil, errGossip
	}
	b = b[1:]
	next := func() uint64 {
		x, n := binary.Uvarint(b)
		if n <= 0 {
			err, b = errGossip, nil
			return 0
		}
		b = b[n:]
		return x
	}
	index = next()
	n := next()
	if err != nil || n > uint64(len(b)/2) { // a leadership takes two bytes or more
		return 0, nil, errGossip
	}
	leads = make([]raftGroupTerm, 0, n)
	for range n {
		leads = append(leads, raftGroupTerm{raftGroup: next(), term: next()})
	}
	if err != nil || len(b) != 0 {
		return 0, nil, errGossip
	}
	return index, leads, nil
}
