package controller

import (
	"fmt"
	"maps"
	"math"
	"net"
	"slices"

	"github.com/google/uuid"
	"google.golang.org/protobuf/proto"

	"github.com/chronik-go/chronik/internal/cluster/controller/controllerpb"
	"github.com/chronik-go/chronik/internal/cluster/metadata"
	"github.com/chronik-go/chronik/internal/cluster/policy"
	"github.com/chronik-go/chronik/internal/raft/multiraft"
	"github.com/chronik-go/chronik/internal/raft/transport"
)

// decision holds the results decided so far for a request. The request's items are decided in
// order, in one round, or in several if there are many. It is used by one goroutine at a time.
type decision struct {
	id  uuid.UUID
	ask *controllerpb.Ask
	// again says that an earlier attempt of the request may have been carried out.
	again bool
	// term is the latest Raft term in which the sender of this attempt knew a leader, or 0 if the request names no
	// term.
	term uint64
	// planned is the image from which the leader planned its own request, or nil for a client's request. A
	// partition that has changed since that image, for example by a client's reassignment, is skipped.
	planned *metadata.Image
	// cleared is set if the request may retire a data directory.
	cleared *clearance
	n       int // the number of items in the request
	// next is the first item that is not decided. committed is the first one whose decision is not
	// applied yet.
	next, committed int
	ans             *controllerpb.Answer
	dups            map[string]bool // items that the request names twice, by key
}

func newDecision(a *controllerpb.Ask, maxItems int) (*decision, error) {
	id, err := uuid.FromBytes(a.Id)
	if err != nil || id == uuid.Nil {
		return nil, refuse(ErrInvalidRequest, "request id %x", a.Id)
	}
	d := &decision{id: id, ask: a, again: a.Again, term: a.Term, ans: &controllerpb.Answer{}, dups: map[string]bool{}}
	switch w := a.What.(type) {
	case *controllerpb.Ask_CreateTopics:
		d.n = len(w.CreateTopics.Topics)
		d.findDups(func(i int) string { return w.CreateTopics.Topics[i].Name })
	case *controllerpb.Ask_DeleteTopics:
		d.n = len(w.DeleteTopics.Topics)
		d.findDups(func(i int) string { return deleteKey(w.DeleteTopics.Topics[i]) })
	case *controllerpb.Ask_CreatePartitions:
		d.n = len(w.CreatePartitions.Topics)
		d.findDups(func(i int) string { return w.CreatePartitions.Topics[i].Name })
	case *controllerpb.Ask_AlterConfigs:
		d.n = len(w.AlterConfigs.Changes)
		d.findDups(func(i int) string { return changeKey(w.AlterConfigs.Changes[i]) })
	case *controllerpb.Ask_Reassign:
		d.n = len(w.Reassign.Partitions)
		d.findDups(func(i int) string {
			p := w.Reassign.Partitions[i]
			return partitionKey(p.Topic, p.Partition)
		})
	case *controllerpb.Ask_AbandonDirectory:
		d.n = 1
	case *controllerpb.Ask_ChangeUsers:
		d.n = len(w.ChangeUsers.Changes)
	case *controllerpb.Ask_Recover:
		d.n = 1
	case *controllerpb.Ask_CreateAcls:
		d.n = len(w.CreateAcls.Acls)
	case *controllerpb.Ask_UseBucket, *controllerpb.Ask_ChangeLink, *controllerpb.Ask_ChangePolicy:
		d.n = 1
	case *controllerpb.Ask_DeleteAcls:
		d.n = len(w.DeleteAcls.Filters)
	case *controllerpb.Ask_ChangeQuotas:
		d.n = len(w.ChangeQuotas.Entities)
	case *controllerpb.Ask_ProducerIds, *controllerpb.Ask_RegisterNode, *controllerpb.Ask_Replace, *controllerpb.Ask_EndChange,
		*controllerpb.Ask_RemoveNode, *controllerpb.Ask_SetVoters, *controllerpb.Ask_RequireVersion:
		d.n = 1
	case *controllerpb.Ask_Barrier:
	default:
		return nil, refuse(ErrInvalidRequest, "the leader (an older version of Chronik?) does not know this kind of request")
	}
	if d.n > maxItems {
		return nil, refuse(ErrPolicy, "%d items in one request, at most %d are allowed", d.n, maxItems)
	}
	d.ans.Items = make([]*controllerpb.Item, d.n)
	return d, nil
}

// repeatable reports whether the request can be carried out twice without harm. The image does not
// remember such requests.
func (d *decision) repeatable() bool {
	switch d.ask.What.(type) {
	case *controllerpb.Ask_UseBucket, *controllerpb.Ask_ChangeLink:
		return true
	case *controllerpb.Ask_ProducerIds, *controllerpb.Ask_RegisterNode, *controllerpb.Ask_Replace, *controllerpb.Ask_EndChange, *controllerpb.Ask_SetVoters,
		*controllerpb.Ask_RequireVersion, *controllerpb.Ask_Recover, *controllerpb.Ask_Barrier:
		return true
	}
	return d.ask.ValidateOnly
}

func (d *decision) findDups(key func(i int) string) {
	seen := make(map[string]bool, d.n)
	for i := range d.n {
		k := key(i)
		if seen[k] {
			d.dups[k] = true
		}
		seen[k] = true
	}
}

// rollback drops the items decided since the last commit.
func (d *decision) rollback() {
	clear(d.ans.Items[d.committed:d.next])
	d.next = d.committed
}

// refuseDecided refuses the items that were accepted since the last commit, except those that an
// earlier attempt has carried out (mark).
func (d *decision) refuseDecided(mark metadata.RequestMark, e *Error) {
	for i := d.committed; i < d.next; i++ {
		if item := d.ans.Items[i]; item.Error == nil && !mark.Has(i) {
			item.Error, item.Acls = e.proto(), nil
		}
	}
}

// commit marks the decided items as applied: the image of index contains them. It reports whether
// all items are decided.
func (d *decision) commit(index uint64) bool {
	d.committed = d.next
	d.ans.Index = index
	return d.committed == d.n
}

func (d *decision) answer() *controllerpb.Answer { return d.ans }

// round decides requests from one image into one batch. It applies each decision to its builder,
// with the code that applies the batch later, so that the next request is decided from the result.
type round struct {
	c          *Controller
	b          *metadata.Builder
	batch      *controllerpb.Batch
	bytes      int
	partitions int // the cluster's partition count, including this round's changes
	// places caches the replica placer. It is computed on first use, and set to nil when it is outdated.
	places *placer
	// folded maps the normalized name (metadata.Fold) of each topic that the current request creates to its real
	// name. These topics are not in b yet.
	folded map[string]string
	// review checks the current request against the topic policies. It is nil until round.policies is called.
	review *policy.Review
	// members is the membership of the metadata Raft group. It is set only if a request removes a node.
	members multiraft.Configuration
}

func newRound(c *Controller, img *metadata.Image) *round {
	return &round{c: c, b: metadata.NewBuilder(img), batch: &controllerpb.Batch{BaseIndex: img.Index}, partitions: img.Groups.Len()}
}

// full reports whether the batch is as large as it should get.
func (r *round) full() bool { return r.bytes >= r.c.cfg.Limits.CommandBytes }

// checkImageSize refuses an addition to an image that has reached Limits.ImageBytes. A larger image could not be
// sent, so no node could join or catch up. All bytes of the current batch count as growth, even deletions. The
// headroom between the limit and the maximum message size is needed for partitions, which are larger in the image
// than in their commands.
func (r *round) checkImageSize() *Error {
	most := r.c.cfg.Limits.ImageBytes
	if !r.c.machine.exceeds(most - r.bytes) {
		return nil
	}
	return refuse(ErrPolicy, "the cluster's metadata have reached their limit of %d MiB: "+
		"delete topics, configs, ACLs, users or quotas first", most>>20)
}

// maxItemBytes bounds the configs that one item sets. A full image and one more item must fit into
// a message together.
const maxItemBytes = 4 << 20

// maxCommandBytes bounds a command. An entry that does not fit into a message would reach no
// follower, and would hold up all later ones. Only a deletion of ACLs can come near it, in an image
// that an earlier release has let grow beyond Limits.ImageBytes.
const maxCommandBytes = transport.MaxBodyBytes - 1<<20

// checkItemSize refuses an item that sets too many bytes of configs.
func checkItemSize(item proto.Message) *Error {
	if size := proto.Size(item); size > maxItemBytes {
		return refuse(ErrPolicy, "the name and the configs have %d bytes, at most %d are allowed", size, maxItemBytes)
	}
	return nil
}

// take decides as many items of d as fit into the batch, but at least one.
func (r *round) take(d *decision) {
	r.review = nil
	var cmd *controllerpb.Command
	mark, _ := r.b.Request(d.id)
	done := make([]byte, (d.n+7)/8)
	switch w := d.ask.What.(type) {
	case *controllerpb.Ask_CreateTopics:
		cmd = r.createTopics(d, w.CreateTopics.Topics, mark, done)
	case *controllerpb.Ask_DeleteTopics:
		cmd = r.deleteTopics(d, w.DeleteTopics.Topics, mark, done)
	case *controllerpb.Ask_CreatePartitions:
		cmd = r.createPartitions(d, w.CreatePartitions.Topics, mark, done)
	case *controllerpb.Ask_AlterConfigs:
		cmd = r.alterConfigs(d, w.AlterConfigs.Changes, mark, done)
	case *controllerpb.Ask_ProducerIds:
		cmd = r.producerIDs(d, w.ProducerIds.Count)
	case *controllerpb.Ask_RegisterNode:
		cmd = r.registerNode(d, w.RegisterNode)
	case *controllerpb.Ask_Reassign:
		cmd = r.reassign(d, w.Reassign, mark, done)
	case *controllerpb.Ask_Replace:
		cmd = r.replace(d, w.Replace)
	case *controllerpb.Ask_EndChange:
		cmd = r.endChange(d, w.EndChange)
	case *controllerpb.Ask_AbandonDirectory:
		cmd = abandonDirectory(r, d, w.AbandonDirectory.Node, mark, done)
	case *controllerpb.Ask_RemoveNode:
		cmd = r.removeNode(d, w.RemoveNode.Node, mark, done)
	case *controllerpb.Ask_RequireVersion:
		cmd = r.requireVersion(d, w.RequireVersion)
	case *controllerpb.Ask_SetVoters:
		cmd = r.setVoters(d, w.SetVoters)
	case *controllerpb.Ask_Recover:
		cmd = decideRecover(r, d, w.Recover)
	case *controllerpb.Ask_ChangeUsers:
		cmd = r.changeUsers(d, w.ChangeUsers, mark, done)
	case *controllerpb.Ask_CreateAcls:
		cmd = r.createACLs(d, w.CreateAcls.Acls, mark, done)
	case *controllerpb.Ask_UseBucket:
		cmd = useBucket(d, w.UseBucket)
	case *controllerpb.Ask_ChangeLink:
		cmd = changeLink(r, d, w.ChangeLink)
	case *controllerpb.Ask_ChangePolicy:
		cmd = r.changePolicy(d, w.ChangePolicy, mark, done)
	case *controllerpb.Ask_DeleteAcls:
		cmd = r.deleteACLs(d, w.DeleteAcls.Filters, mark, done)
	case *controllerpb.Ask_ChangeQuotas:
		cmd = r.changeQuotas(d, w.ChangeQuotas.Entities, mark, done)
	case *controllerpb.Ask_Barrier:
	}
	if cmd == nil || d.ask.ValidateOnly {
		return
	}
	if slices.ContainsFunc(done, func(b byte) bool { return b != 0 }) {
		cmd.Request, cmd.Done = d.id[:], done
	}
	data, err := proto.Marshal(cmd)
	if err != nil { // The batch would fail, with all of its requests.
		d.refuseDecided(mark, notEncodable(err))
		return
	}
	if len(data) > maxCommandBytes {
		d.refuseDecided(mark, refuse(ErrPolicy, "the change has %d bytes, at most %d are allowed: make it in parts", len(data), maxCommandBytes))
		return
	}
	refusal, damage := applyCommand(r.b, cmd)
	if refusal != nil || damage != nil {
		// Every replica would refuse the command as well. This is a bug: deciding and applying
		// disagree. Do not propose it.
		r.c.log.Error("a decided metadata command does not apply", "refusal", refusal, "error", damage)
		d.refuseDecided(mark, refuse(ErrInvalidRequest, "the request was decided and does not apply: %v", firstError(refusal, damage)))
		return
	}
	r.batch.Commands = append(r.batch.Commands, cmd)
}

func firstError(errs ...error) error {
	for _, err := range errs {
		if err != nil {
			return err
		}
	}
	return nil
}

// each decides the items of d in order until the batch is full. fn decides one item: already says that the log
// contains its change from an earlier attempt of the request. fn returns the result for the item, and the size in
// bytes of the change that it has added to the command, 0 for none. For every item with a change, each sets the
// item's bit in done.
func (r *round) each(d *decision, mark metadata.RequestMark, done []byte, fn func(i int, already bool) (item *controllerpb.Item, bytes int, err *Error)) {
	for first := true; d.next < d.n && (first || !r.full()); first = false {
		i := d.next
		item, bytes, err := fn(i, mark.Has(i))
		if item == nil {
			item = &controllerpb.Item{}
		}
		item.Error = err.proto()
		d.ans.Items[i] = item
		if bytes > 0 {
			r.bytes += bytes
			done[i/8] |= 1 << (i % 8)
		}
		d.next++
	}
}

func (r *round) producerIDs(d *decision, n int64) *controllerpb.Command {
	d.next = 1
	item := &controllerpb.Item{}
	d.ans.Items[0] = item
	first := r.b.NextProducerID()
	switch {
	case n <= 0 || n > 1<<20:
		item.Error = refuse(ErrInvalidRequest, "%d producer ids asked for, 1 to %d are handed out at a time", n, 1<<20).proto()
		return nil
	case first > math.MaxInt64-n:
		item.Error = refuse(ErrPolicy, "no producer ids are left").proto()
		return nil
	}
	d.ans.FirstProducerId = first
	r.bytes += 32
	return &controllerpb.Command{Op: &controllerpb.Command_AllocateProducerIds{
		AllocateProducerIds: &controllerpb.AllocateProducerIDs{First: first, Count: n}}}
}

func (r *round) registerNode(d *decision, pn *controllerpb.Node) *controllerpb.Command {
	d.next = 1
	item := &controllerpb.Item{}
	d.ans.Items[0] = item
	n, err := nodeFromProto(pn)
	if err != nil {
		item.Error = refuse(ErrInvalidRequest, "%v", err).proto()
		return nil
	}
	if e := checkNode(n); e != nil {
		item.Error = e.proto()
		return nil
	}
	if e := r.checkEndpoints(n); e != nil {
		item.Error = e.proto()
		return nil
	}
	if n.Version < r.b.MinVersion() { // The node may have connected before MinVersion was raised.
		item.Error = refuse(ErrOlderNode, "the cluster uses features that the release of node %d does not know: upgrade it", n.ID).proto()
		return nil
	}
	if e, ok := notRetired(r.b, n).(*Error); ok {
		item.Error = e.proto()
		return nil
	}
	old := r.b.Node(n.ID)
	replaces := old != nil && old.Dir != n.Dir
	switch {
	case replaces:
		if e := mayReplace(r, d, old, n); e != nil {
			item.Error = e.proto()
			return nil
		}
		n.MetadataReplica, n.Voter = r.b.NextReplica(), old.Voter // the new replica votes once it has caught up
	case old != nil:
		n.MetadataReplica, n.Voter = old.MetadataReplica, old.Voter
	default:
		if e := r.checkClusterSize(n.ID); e != nil {
			item.Error = e.proto()
			return nil
		}
		if n.ID == 0 && r.c.cfg.TakesZero != nil && !r.c.cfg.TakesZero() {
			item.Error = refuse(ErrOlderNode,
				"a node with id 0 can't join while others are down, or run a release that can't connect to it: start and "+
					"upgrade them first, or give it another id").proto()
			return nil
		}
		n.MetadataReplica, n.Voter = r.b.NextReplica(), false
	}
	d.ans.Node, d.ans.ClusterId = nodeProto(n), r.b.ClusterID()
	members := map[int32]*metadata.Node{n.ID: n}
	r.b.EachNode(func(m *metadata.Node) {
		if m.ID != n.ID {
			members[m.ID] = m
		}
	})
	d.ans.Members = nil
	for _, id := range slices.Sorted(maps.Keys(members)) {
		d.ans.Members = append(d.ans.Members, nodeProto(members[id]))
	}
	if replaces {
		return replaceDirectory(r, old, n)
	}
	if old != nil && old.Equal(n) {
		return nil
	}
	cmd := &controllerpb.Command{Op: &controllerpb.Command_RegisterNode{RegisterNode: &controllerpb.RegisterNode{Node: d.ans.Node}}}
	r.bytes += proto.Size(cmd)
	r.places = nil // the cached placer has the old node list
	return cmd
}

// checkEndpoints rejects a node with multiple or named listeners while another node may run a release that drops such
// listeners from the metadata.
func (r *round) checkEndpoints(n *metadata.Node) *Error {
	if len(n.Endpoints) == 0 || r.c.cfg.Current == nil {
		return nil
	}
	var others []int32
	known := false // some node has endpoints, so all nodes read them
	r.b.EachNode(func(m *metadata.Node) {
		known = known || len(m.Endpoints) > 0
		if m.ID != n.ID {
			others = append(others, m.ID)
		}
	})
	if older := r.c.cfg.Current(others); !known && len(older) > 0 {
		return refuse(ErrInvalidRequest, "node %d has listeners that older releases do not support, and node %d may run "+
			"such a release: upgrade and start it, or give node %d one listener of the form host:port until then", n.ID, older[0], n.ID)
	}
	return nil
}

// MaxEndpoints is how many listeners a node may have.
const MaxEndpoints = 16

func checkNode(n *metadata.Node) *Error {
	seen := map[string]bool{}
	for _, e := range n.Endpoints {
		if e.Listener == "" || len(e.Listener) > 100 || seen[e.Listener] || e.Host == "" || len(e.Host) > 253 || e.Port < 1 || e.Port > 65535 {
			return refuse(ErrInvalidRequest, "node %d: clients can't connect to listener %q at %s, or its name is there twice",
				n.ID, e.Listener, net.JoinHostPort(e.Host, fmt.Sprint(e.Port)))
		}
		seen[e.Listener] = true
	}
	switch {
	case len(n.Endpoints) > MaxEndpoints:
		return refuse(ErrInvalidRequest, "node %d has %d listeners, at most %d are allowed", n.ID, len(n.Endpoints), MaxEndpoints)
	case n.KafkaHost == "" || len(n.KafkaHost) > 253:
		return refuse(ErrInvalidRequest, "node %d: %q is not a valid advertised host", n.ID, n.KafkaHost)
	case n.KafkaPort < 1 || n.KafkaPort > 65535:
		return refuse(ErrInvalidRequest, "node %d: %d is not a valid advertised port", n.ID, n.KafkaPort)
	case len(n.RaftAddr) > 300 || len(n.Rack) > 255:
		return refuse(ErrInvalidRequest, "node %d: address or rack too long", n.ID)
	}
	return nil
}

// derivedID computes a topic's id from the request that creates it, so that a repeated request gets
// the same id.
func derivedID(request uuid.UUID, topic string) uuid.UUID {
	return uuid.NewSHA1(request, []byte(topic))
}

func describe(t *metadata.Topic) *controllerpb.Item {
	return &controllerpb.Item{Name: t.Name, Id: t.ID[:], Partitions: int32(len(t.Partitions)), ReplicationFactor: int32(len(t.Partitions[0].Target()))}
}

func itemf(name string) *controllerpb.Item { return &controllerpb.Item{Name: name} }

func deleteKey(k *controllerpb.AskDeleteTopics_Key) string {
	if len(k.Id) > 0 {
		return fmt.Sprintf("%x", k.Id)
	}
	return "/" + k.Name
}

func changeKey(c *controllerpb.AskAlterConfigs_Change) string {
	return fmt.Sprintf("%d/%s", c.Type, c.Resource)
}
