package gateway

import (
	"context"
	"encoding/json"
	"net/http"
	"slices"
	"strings"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/chronik-go/chronik/internal/config"
	"github.com/chronik-go/chronik/internal/kafka/sharefetch"
	"github.com/chronik-go/chronik/internal/partition/share"
)

var errLockEnded = Refuse(http.StatusConflict, "the lock is no longer held: it has expired, the partition has lost its "+
	"leader, or an earlier request has acknowledged the job")

// settlement is the state of a request that acknowledges jobs, which ends or renews their locks.
type settlement struct {
	x          *exchange
	group      string
	kind       int8 // the acknowledgement type, such as share.Accept
	lockMillis int32
	failures   map[receipt]error
	deadline   time.Time
}

// settled is the acknowledgement result for one receipt.
type settled struct {
	Receipt string `json:"receipt"`
	*refusal
}

// settling returns the handler that acknowledges jobs with the given acknowledgement type.
func settling(kind int8) func(*exchange) error {
	return func(x *exchange) error {
		body, err := x.text()
		if err != nil {
			return err
		}
		if _, err := x.reserveParser(body); err != nil { // The results use this memory afterwards.
			return err
		}
		receipts, err := parseReceipts(body)
		if err != nil {
			return err
		}
		s := &settlement{x: x, group: x.r.PathValue("group"), kind: kind, failures: map[receipt]error{}, deadline: time.Now().Add(writeTimeout)}
		offsets := map[holder][]int64{}
		for _, r := range receipts {
			offsets[r.Holder] = append(offsets[r.Holder], r.Offset)
		}
		for by, list := range offsets {
			slices.Sort(list)
			s.settle(by, slices.Compact(list))
		}
		results := make([]settled, len(receipts))
		for i, r := range receipts {
			results[i] = settled{r.String(), refusalOf(s.failures[r])}
		}
		err = settleError(results)
		answer := struct {
			*refusal
			Results    []settled `json:"results"`
			LockMillis int32     `json:"lock_ms,omitempty"`
		}{refusal: refusalOf(err), Results: results}
		if kind == share.Renew {
			answer.LockMillis = s.lockMillis
		}
		x.answer(statusOf(err), marshal(answer))
		return nil
	}
}

func parseReceipts(body []byte) ([]receipt, error) {
	var tokens short[string]
	if err := json.Unmarshal(body, &tokens); err != nil || tokens == nil {
		return nil, malformed(`the body must be a JSON list of up to %d receipts: ["RECEIPT"]`, maxItems)
	}
	receipts := make([]receipt, len(tokens))
	for i, token := range tokens {
		var ok bool
		if receipts[i], ok = parseReceipt(token); !ok {
			return nil, malformed("receipt %d is invalid: send it exactly as it was returned with the job", i+1)
		}
	}
	return receipts, nil
}

// settle acknowledges ascending offsets, and records those that fail. The broker accepts all or none, so a list
// with a lost lock is bisected until each receipt has its own result.
func (s *settlement) settle(by holder, offsets []int64) {
	err := Refuse(http.StatusServiceUnavailable, "not attempted, because the request timed out on other receipts")
	if time.Now().Before(s.deadline) && s.x.ctx.Err() == nil {
		err = s.x.retrying(func() error { return s.acknowledge(s.x.ctx, by, offsets) })
	}
	if half := len(offsets) / 2; err == errLockEnded && half > 0 {
		s.settle(by, offsets[:half])
		s.settle(by, offsets[half:])
		return
	}
	for _, offset := range offsets {
		s.failures[receipt{by, offset}] = err
	}
}

// acknowledge sends one ShareAcknowledge request for the offsets, without retries.
func (s *settlement) acknowledge(ctx context.Context, by holder, offsets []int64) error {
	part := kmsg.ShareAcknowledgeRequestTopicPartition{Partition: by.Partition}
	for _, offset := range offsets {
		part.AcknowledgementBatches = append(part.AcknowledgementBatches, kmsg.ShareAcknowledgeRequestTopicPartitionAcknowledgementBatch{
			FirstOffset: offset, LastOffset: offset, AcknowledgeTypes: []int8{s.kind},
		})
	}
	// The job may have been acquired through a node with newer metadata, so this node may not know its partition yet.
	if t := s.x.g.cfg.Cluster.Image().TopicsByID.At(by.Topic); t == nil || int(by.Partition) >= len(t.Partitions) {
		if err := s.x.catchUp(); err != nil {
			return err
		}
	}
	resp, err := ask[*kmsg.ShareAcknowledgeResponse](ctx, s.x, &kmsg.ShareAcknowledgeRequest{
		Version: 2, GroupID: &s.group, MemberID: new(by.Worker.member()), ShareSessionEpoch: sharefetch.NoSession, IsRenewAck: s.kind == share.Renew,
		Topics: []kmsg.ShareAcknowledgeRequestTopic{{TopicID: by.Topic, Partitions: []kmsg.ShareAcknowledgeRequestTopicPartition{part}}},
	})
	if err != nil {
		return err
	}
	if err := fromKafka(resp.ErrorCode, resp.ErrorMessage); err != nil {
		return err
	}
	s.lockMillis = resp.AcquisitionLockTimeoutMillis
	got := &resp.Topics[0].Partitions[0]
	switch got.ErrorCode {
	case kerr.InvalidRecordState.Code, kerr.UnknownTopicID.Code, kerr.UnknownTopicOrPartition.Code:
		// Kafka has the same code for a group that forbids renewals.
		if got.ErrorMessage != nil && strings.Contains(*got.ErrorMessage, config.ShareRenew) {
			return Refuse(http.StatusForbidden, "%s", *got.ErrorMessage)
		}
		return errLockEnded
	}
	return fromChange(got.ErrorCode, got.ErrorMessage)
}

// settleError returns the error of a whole request: the receipt error with the highest HTTP status, so that the
// client tries again if that can help any receipt.
func settleError(results []settled) error {
	var worst *refusal
	failed := 0
	for _, r := range results {
		if r.refusal == nil {
			continue
		}
		if failed++; worst == nil || r.status > worst.status {
			worst = r.refusal
		}
	}
	if worst == nil {
		return nil
	}
	code := worst.Code
	if retriable(worst.status) && failed < len(results) {
		code = http.StatusGatewayTimeout
	}
	return Refuse(code, "%d of %d receipts have failed: %s", failed, len(results), worst.Message)
}
