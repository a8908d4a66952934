package broker

import (
	"strings"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/chronik-go/chronik/internal/auth"
	"github.com/chronik-go/chronik/internal/cluster/adminapi"
	"github.com/chronik-go/chronik/internal/cluster/controller"
	"github.com/chronik-go/chronik/internal/cluster/metadata"
	"github.com/chronik-go/chronik/internal/kafka/request"
	"github.com/chronik-go/chronik/internal/partition"
)

// This file has the dry run that DeleteTopics and DeleteRecords lack, and the checks that it shares with them.

var (
	errDeletionDisabled = request.Coded(kerr.TopicDeletionDisabled, "Topic deletion is disabled.")
	errDeletesInternal  = request.Coded(kerr.InvalidTopicException,
		"The topic is internal and can't be deleted: it has the state of consumer groups or transactions.")
)

// maxDeletionQuery bounds the bytes of an adminapi.DeletionQuery that are decoded.
const maxDeletionQuery = adminapi.MaxDeletions * 256

// describeDeletions answers an adminapi.DeletionQuery, if the tags have a valid one.
func (b *Broker) describeDeletions(rc *request.Context, from, to *kmsg.Tags) {
	if text, _ := adminapi.Bytes(from, adminapi.DeletionsTag); len(text) > maxDeletionQuery {
		return
	}
	query, err := adminapi.Get[adminapi.DeletionQuery](from, adminapi.DeletionsTag)
	if err != nil || len(query.Topics) > adminapi.MaxDeletions {
		return
	}

	log := b.changesOf(rc)
	log.dryRun = true
	defer log.end()

	img := b.env.Cluster.Image()
	results := make([]adminapi.DeletionResult, len(query.Topics))
	for i, name := range query.Topics {
		if refusal := b.deletionRefusal(rc, img, name, query.Records); refusal != nil {
			log.failure(refusal, "topics", name)
			results[i] = adminapi.DeletionResult{Code: request.CodeOf(refusal), Error: request.MessageOf(refusal)}
		}
	}
	adminapi.Put(to, adminapi.DeletionsTag, results)
}

// deletionRefusal returns the error for the deletion of a topic, or of its oldest records.
func (b *Broker) deletionRefusal(rc *request.Context, img *metadata.Image, name string, records bool) error {
	t := img.Topics.At(name)
	switch {
	case t == nil && b.guard.Sees(rc.Subject, auth.Describe, auth.Topic, name):
		return kerr.UnknownTopicOrPartition
	case !b.guard.May(rc.Subject, auth.Delete, auth.Topic, name):
		return errTopicAccess
	case t == nil || name == metadata.MetadataTopic:
		return kerr.UnknownTopicOrPartition
	case records:
		return b.truncationRefusal(img, t)
	case b.deletionDisabled(img):
		return errDeletionDisabled
	case t.Internal:
		return errDeletesInternal
	}

	if refusal := controller.CheckDeletion(t, img.Policies); refusal != nil {
		return refusal
	}
	return nil
}

func (b *Broker) deletionDisabled(img *metadata.Image) bool {
	return strings.EqualFold(b.nodeConfigs.configLayers(img).BrokerValue("delete.topic.enable"), "false")
}

// truncationRefusal returns the error for DeleteRecords on a topic.
func (b *Broker) truncationRefusal(img *metadata.Image, t *metadata.Topic) error {
	if err := checkTruncatable(t); err != nil {
		return err
	}
	if violation := img.Policies.CheckTruncation(t.Name); violation != nil {
		return request.Coded(kerr.PolicyViolation, violation.Error())
	}

	configs := b.nodeConfigs.configLayers(img).Topic(t.Configs)
	if configs.Has("cleanup.policy", "compact") && !configs.Has("cleanup.policy", "delete") {
		return partition.ErrPolicy
	}
	return nil
}

// checkTruncatable returns an error for the topics whose records belong to the server or to a link.
func checkTruncatable(t *metadata.Topic) error {
	switch {
	case t.Internal, t.OfRegistry():
		return request.Coded(kerr.InvalidTopicException, "Cannot delete records of internal topic "+t.Name)
	case t.Mirror.ReadOnly():
		return partition.ErrMirror
	}
	return nil
}
