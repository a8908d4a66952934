package partition

import (
	"bytes"
	"errors"
	"fmt"
	"math"

	"github.com/chronik-go/chronik/internal/base/clock"
	"github.com/chronik-go/chronik/internal/storage/record"
)

// admit checks a batch on its own, without the partition's state. It runs on the caller's goroutine. It returns the
// batch to propose, whose header agrees with its records even if the client's header did not. The batch may have been
// prepared by another leader before, and then has an offset, a leader epoch and an append time already.
//
// txn is nil for a non-transactional batch. surveyed is the result of an earlier scan of the records, which saves
// another scan; it may be nil.
func (m *Manager) admit(
	b []byte, cfg *TopicConfig, txn *Transaction, surveyed *record.Surveyed,
) ([]byte, record.Header, error) {
	if cfg.ReadOnly != nil {
		return nil, record.Header{}, cfg.ReadOnly
	}
	h, err := validateBatch(b, cfg, txn)
	if err != nil {
		return nil, h, err
	}

	// Scan the records once: during the conversion to the topic's codec, if one is needed.
	rules := m.rules(cfg)
	var found record.Found
	codec := h.Codec()
	if cfg.Recompress && codec != cfg.Compression {
		codec = cfg.Compression
		var out []byte
		out, found, err = record.Recompress(b, codec, cfg.Levels, record.MaxInflated, cfg.MaxMessageBytes, &rules)
		if out != nil {
			b = bytes.Clone(out) // The log's cache keeps the batch, and out has the capacity of the original.
		}
	} else if known, ok := surveyed.Under(&rules); ok {
		found = known
	} else {
		found, err = record.Inspect(b, record.MaxInflated, &rules)
	}
	if err != nil {
		return nil, h, batchError(err)
	}
	if len(found.Faults) > 0 {
		return nil, h, recordErrors(found.Faults, &rules)
	}

	if found.Scattered { // The offsets of the records are not consecutive.
		b, err = record.Renumber(b, codec, cfg.Levels, record.MaxInflated, cfg.MaxMessageBytes)
		if err != nil {
			return nil, h, batchError(err)
		}
		b = bytes.Clone(b)
	}

	// The steps above may have replaced the batch, and with it the header.
	h, err = record.ParseHeader(b)
	if err != nil {
		return nil, h, batchError(err)
	}
	record.Correct(b, &h, &found)
	return b, h, nil
}

// validateBatch checks a batch's form, CRC, kind and size, and returns its header.
func validateBatch(b []byte, cfg *TopicConfig, txn *Transaction) (record.Header, error) {
	validate := record.Validate
	if fromCoordinator := txn != nil && txn.Number != 0; fromCoordinator {
		validate = record.ValidateOffsets
	}

	h, err := validate(b)
	switch {
	case err != nil:
		return h, batchError(err)
	case h.IsControl():
		return h, fmt.Errorf("%w: clients may not write control batches", ErrInvalidRecord)
	case h.IsTransactional() != (txn != nil):
		return h, fmt.Errorf("%w: a batch belongs to a transaction, or has a transactional id, but not both", ErrInvalidRecord)
	case len(b) > cfg.MaxMessageBytes:
		return h, tooLarge(len(b), cfg)
	}
	return h, nil
}

func tooLarge(n int, cfg *TopicConfig) error {
	return fmt.Errorf("%w: %d bytes, max.message.bytes is %d", ErrRecordTooLarge, n, cfg.MaxMessageBytes)
}

// batchError translates errors of package record. Only a wrong CRC means that the bytes changed on
// the way, so that sending them again may help.
func batchError(err error) error {
	switch {
	case errors.Is(err, ErrCorrupt):
		return err
	case errors.Is(err, record.ErrTooLarge):
		return fmt.Errorf("%w: %w", ErrRecordTooLarge, err)
	}
	return fmt.Errorf("%w: %w", ErrInvalidRecord, err)
}

// maxRecordErrors bounds how many records an error lists.
const maxRecordErrors = 64

// rules returns the requirements of a topic's configuration for records: timestamps within
// message.timestamp.{before,after}.max.ms if clients set them, and keys if the topic is compacted.
func (m *Manager) rules(cfg *TopicConfig) record.Rules {
	r := record.Rules{Earliest: math.MinInt64, Latest: math.MaxInt64, Keys: cfg.RequireKeys, MaxFaults: maxRecordErrors}
	if cfg.TimestampType == CreateTime {
		r.Earliest = saturatingSub(clock.Earliest(m.cfg.Clock).UnixMilli(), cfg.TimestampBeforeMaxMs)
		r.Latest = saturatingAdd(clock.Latest(m.cfg.Clock).UnixMilli(), cfg.TimestampAfterMaxMs)
	}
	return r
}

// Faults returns the first records of a well-formed batch that a topic's configuration would refuse
// now.
func (m *Manager) Faults(batch []byte, cfg *TopicConfig) []RecordError {
	rules := m.rules(cfg)
	found, _ := record.Inspect(batch, record.MaxInflated, &rules)
	return recordErrors(found.Faults, &rules).Records
}

// recordErrors lists the faults of records. As in Kafka it is ErrInvalidTimestamp if any of the
// timestamps is wrong.
func recordErrors(faults []record.Fault, rules *record.Rules) *RecordErrors {
	out := &RecordErrors{Err: ErrInvalidRecord, Records: make([]RecordError, len(faults))}
	for i, f := range faults {
		out.Records[i] = RecordError{Index: f.Index, Message: "a compacted topic needs keys"}
		if !f.NoKey {
			out.Err = ErrInvalidTimestamp
			out.Records[i].Message = fmt.Sprintf("timestamp %d is outside of [%d, %d], which the topic's message.timestamp.before.max.ms "+
				"and message.timestamp.after.max.ms allow", f.Timestamp, rules.Earliest, rules.Latest)
		}
	}
	return out
}

func saturatingAdd(a, b int64) int64 {
	if b > 0 && a > math.MaxInt64-b {
		return math.MaxInt64
	}
	return a + b
}

func saturatingSub(a, b int64) int64 {
	if b > 0 && a < math.MinInt64+b {
		return math.MinInt64
	}
	return a - b
}
