package controller

import (
	"cmp"

	"google.golang.org/protobuf/proto"

	"github.com/chronik-go/chronik/internal/cluster/controller/controllerpb"
	"github.com/chronik-go/chronik/internal/cluster/metadata"
	"github.com/chronik-go/chronik/internal/cluster/policy"
	"github.com/chronik-go/chronik/internal/raft/multiraft"
	"github.com/chronik-go/chronik/internal/raft/transport"
)

// round decides requests from one image into one batch. It applies each decision to its builder,
// with the code that applies the batch later, so that the next request is decided from the result.
type round struct {
	controller *Controller
	cfg        *Config // the controller's
	builder    *metadata.Builder
	batch      *controllerpb.Batch
	bytes      int // an estimate of the batch's size
	work       int // an estimate of how long the round takes
	partitions int // the cluster's partition count, including this round's changes

	// cachedPlacer is the result of round.placer. It is computed on first use, and set to nil when it is outdated.
	cachedPlacer *placer
	// folded maps the normalized name (metadata.Fold) of each topic that the current request creates to its real
	// name. These topics are not in the builder yet.
	folded map[string]string
	// review checks the current request against the topic policies. It is nil until round.policies is called.
	review *policy.Review
	// members is the membership of the metadata Raft group. It is set only if a request removes a node.
	members multiraft.Configuration
}

func newRound(c *Controller, img *metadata.Image) *round {
	return &round{
		controller: c,
		cfg:        &c.cfg,
		builder:    metadata.NewBuilder(img),
		batch:      &controllerpb.Batch{BaseIndex: img.Index},
		partitions: img.Groups.Len(),
	}
}

// fieldOverhead is an estimate of the bytes that protobuf needs for the tag and the length of a field.
const fieldOverhead = 4

// encodedSize estimates how many bytes m adds to a command.
func encodedSize(m proto.Message) int { return proto.Size(m) + fieldOverhead }

// maxRoundWork bounds round.work. All other changes wait for a round, and logins while its batch is applied.
const maxRoundWork = 100_000

// Work is counted in ACLs that a filter reads. An item about a topic, a partition or configs takes about itemWork, and
// each new partition partitionWork more.
const (
	itemWork      = 100
	partitionWork = 5
)

// full reports whether the batch is as large as it should get, or has taken as long as it may.
func (r *round) full() bool { return r.bytes >= r.cfg.Limits.CommandBytes || r.work >= maxRoundWork }

// checkImageSize rejects an addition to an image that has reached Limits.ImageBytes. A larger image could not be
// sent, so no node could join or catch up. All bytes of the current batch count as growth, even deletions. The
// headroom between the limit and the maximum message size is needed for partitions, which are larger in the image
// than in their commands.
func (r *round) checkImageSize() *Error {
	limit := r.cfg.Limits.ImageBytes
	if !r.controller.machine.exceeds(limit - r.bytes) {
		return nil
	}
	return reject(ErrPolicy, "the cluster's metadata have reached their limit of %d MiB: "+
		"delete topics, configs, ACLs, users or quotas first", limit>>20)
}

// maxItemBytes bounds the configs that one item sets. A full image and one more item must fit into
// a message together.
const maxItemBytes = 4 << 20

// maxCommandBytes bounds a command. An entry that does not fit into a message would reach no
// follower, and would hold up all later ones. Only a deletion of ACLs can come near it, in an image
// that an earlier release has let grow beyond Limits.ImageBytes.
const maxCommandBytes = transport.MaxBodyBytes - 1<<20

// checkItemSize rejects an item that sets too many bytes of configs.
func checkItemSize(item proto.Message) *Error {
	if size := proto.Size(item); size > maxItemBytes {
		return reject(ErrPolicy, "the name and the configs have %d bytes, at most %d are allowed", size, maxItemBytes)
	}
	return nil
}

// take decides as many items of d as fit into the batch, but at least one. It applies the resulting command to the
// builder, and appends it to the batch.
func (r *round) take(d *decision) {
	r.review = nil
	marks := newItemMarks(r.builder, d)
	cmd := r.command(d, marks)
	if cmd == nil || d.ask.ValidateOnly {
		return
	}

	if marks.anyMarked() {
		cmd.Request = d.id[:]
		cmd.Done = marks.done
	}
	if rejection := r.addCommand(cmd); rejection != nil {
		d.rejectDecided(marks, rejection)
	}
}

// command decides the next items of d, and returns the command that carries them out. It returns nil if nothing has
// to change.
func (r *round) command(d *decision, marks itemMarks) *controllerpb.Command {
	switch w := d.ask.What.(type) {
	case *controllerpb.Ask_CreateTopics:
		return r.createTopics(d, w.CreateTopics.Topics, marks)
	case *controllerpb.Ask_DeleteTopics:
		return r.deleteTopics(d, w.DeleteTopics.Topics, marks)
	case *controllerpb.Ask_CreatePartitions:
		return r.createPartitions(d, w.CreatePartitions.Topics, marks)
	case *controllerpb.Ask_AlterConfigs:
		return r.alterConfigs(d, w.AlterConfigs.Changes, marks)
	case *controllerpb.Ask_Reassign:
		return r.reassign(d, w.Reassign, marks)
	case *controllerpb.Ask_ChangeUsers:
		return r.changeUsers(d, w.ChangeUsers, marks)
	case *controllerpb.Ask_CreateAcls:
		return r.createACLs(d, w.CreateAcls.Acls, marks)
	case *controllerpb.Ask_DeleteAcls:
		return r.deleteACLs(d, w.DeleteAcls.Filters, marks)
	case *controllerpb.Ask_ChangeQuotas:
		return r.changeQuotas(d, w.ChangeQuotas.Entities, marks)
	case *controllerpb.Ask_ChangePolicy:
		return r.changePolicy(d, w.ChangePolicy, marks)
	case *controllerpb.Ask_ChangeRevocation:
		return r.changeRevocation(d, w.ChangeRevocation, marks)

	case *controllerpb.Ask_RegisterNode:
		return d.recordSingle(r.registerNode(d, w.RegisterNode))
	case *controllerpb.Ask_RemoveNode:
		return d.recordSingle(r.removeNode(w.RemoveNode.Node, marks))
	case *controllerpb.Ask_AbandonDirectory:
		return d.recordSingle(r.abandonDirectory(d, w.AbandonDirectory.Node, marks))
	case *controllerpb.Ask_SetVoters:
		return d.recordSingle(r.setVoters(w.SetVoters))
	case *controllerpb.Ask_RequireVersion:
		return d.recordSingle(r.requireVersion(w.RequireVersion))
	case *controllerpb.Ask_ProducerIds:
		return d.recordSingle(r.allocateProducerIDs(d, w.ProducerIds.Count))
	case *controllerpb.Ask_Replace:
		return d.recordSingle(r.replaceReplica(w.Replace))
	case *controllerpb.Ask_ChangeLink:
		return d.recordSingle(r.changeLink(w.ChangeLink))
	case *controllerpb.Ask_EndChange:
		return d.recordSingle(r.endChange(w.EndChange), nil)
	case *controllerpb.Ask_Recover:
		return d.recordSingle(r.advanceRecovery(w.Recover), nil)
	case *controllerpb.Ask_UseBucket:
		return d.recordSingle(r.useBucket(w.UseBucket))
	}
	return nil
}

// addCommand applies cmd to the builder and appends it to the batch. It rejects a command that would make the whole
// batch fail.
func (r *round) addCommand(cmd *controllerpb.Command) *Error {
	data, err := proto.Marshal(cmd)
	if err != nil {
		return notEncodable(err)
	}
	if len(data) > maxCommandBytes {
		return reject(ErrPolicy, "the change has %d bytes, at most %d are allowed: make it in parts",
			len(data), maxCommandBytes)
	}

	rejection, corruption := applyCommand(r.builder, cmd)
	if rejection != nil || corruption != nil {
		// Every replica would reject the command as well. This is a bug: deciding and applying
		// disagree. Do not propose it.
		r.controller.log.Error("a decided metadata command does not apply", "refusal", rejection, "error", corruption)
		return reject(ErrInvalidRequest, "the request was decided and does not apply: %v", cmp.Or(rejection, corruption))
	}

	r.batch.Commands = append(r.batch.Commands, cmd)
	return nil
}

// itemDecider decides item i of a request. alreadyDone says that the log contains the item's change from an earlier
// attempt of the request. The result item may be nil if there is nothing to report. bytes is the size of the change
// that the function has added to the command, or 0 if it has added none.
type itemDecider func(i int, alreadyDone bool) (item *controllerpb.Item, bytes int, rejection *Error)

// decideItems decides the remaining items of d in order until the batch is full, but at least one. It marks every item
// that has added a change to the command.
func (r *round) decideItems(d *decision, marks itemMarks, decide itemDecider) {
	for d.next < d.items {
		i := d.next
		item, bytes, rejection := decide(i, marks.alreadyDone(i))
		if item == nil {
			item = &controllerpb.Item{}
		}
		item.Error = rejection.proto()
		d.answer.Items[i] = item
		d.next++

		if bytes > 0 {
			r.bytes += bytes
			r.work += d.workPerItem // Others count nothing, or a retry would take as many rounds to get as far.
			marks.markDone(i)
		}

		// A dry run goes on, because a later round would not know what its earlier items have used up.
		if r.full() && !d.ask.ValidateOnly {
			return
		}
	}
}
