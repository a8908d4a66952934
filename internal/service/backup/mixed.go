package backup

import (
	"context"
	"slices"

	"github.com/chronik-go/chronik/internal/cluster/metadata"
	"github.com/chronik-go/chronik/internal/raft/transport"
	"github.com/chronik-go/chronik/internal/service/tier"
	"github.com/chronik-go/chronik/internal/storage/objformat"
)

// This file takes the backups of clusters with nodes of release 0.4.0, which don't support point-in-time backups.

// mixed reports whether the cluster has a node of release 0.4.0.
func (s *Service) mixed() bool { return !s.Controller.AllSpeak(transport.MomentVersion) }

// stage orders the topics of a backup. Groups' offsets come first, so that none is ahead of its
// topic. Schemas come last, so that the backup has the schema of every record.
type stage int

const (
	offsetsStage stage = iota
	recordsStage
	schemasStage
)

func stageOf(topic string) stage {
	switch topic {
	case metadata.OffsetsTopic:
		return offsetsStage
	case metadata.SchemasTopic:
		return schemasStage
	}
	return recordsStage
}

// pinInOrder pins all topics, stage by stage. The manifest has the metadata of the last stage.
func (a *attempt) pinInOrder(ctx context.Context) (result, error) {
	a.number = objformat.Nonce()
	var whole result
	for _, st := range []stage{offsetsStage, recordsStage, schemasStage} {
		r, err := a.pinStage(ctx, st)
		if err != nil {
			return result{}, err
		}
		whole.Image = r.Image
		whole.Topics = append(whole.Topics, r.Topics...)
		whole.bytes += r.bytes
		whole.deleted = append(whole.deleted, r.deleted...)
	}
	return whole, nil
}

// pinStage pins the topics of one stage.
func (a *attempt) pinStage(ctx context.Context, st stage) (result, error) {
	img, err := a.Controller.Read(ctx)
	if err != nil {
		return result{}, err
	}
	m, err := a.manifest(img)
	if err != nil {
		return result{}, err
	}
	m.Topics = slices.DeleteFunc(m.Topics, func(t objformat.Topic) bool { return stageOf(t.Name) != st })
	pins, err := a.await(ctx, tier.StepOwnEnd, groupsOf(img, m.Topics), nil)
	if err != nil {
		return result{}, err
	}
	return withPins(m, img, pins), nil
}
