package client

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strconv"
	"strings"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/chronik-go/chronik/internal/auth"
	"github.com/chronik-go/chronik/internal/config"
)

// QuotaKind is a resource that a quota limits, with its command-line name and its Kafka name.
type QuotaKind struct{ Name, Key, Unit string }

// ConnectionQuota is the kind of quotas for addresses. The others are for users and client ids.
const ConnectionQuota = "connection_creation_rate"

// QuotaKinds has all kinds of quotas.
var QuotaKinds = []QuotaKind{
	{"produce", "producer_byte_rate", "bytes per second"},
	{"fetch", "consumer_byte_rate", "bytes per second"},
	{"requests", "request_percentage", "percent of one CPU"},
	{"changes", "controller_mutation_rate", "partitions created or deleted per second"},
	{"connections", ConnectionQuota, "new connections per second"},
}

// InBytes says whether the quota is a number of bytes.
func (k QuotaKind) InBytes() bool { return strings.HasSuffix(k.Key, "_byte_rate") }

// maxSize is the largest number of bytes that may have a unit. Kafka's tools store larger ones for "no limit".
const maxSize = 1 << 62

// Format writes a value so that Parse reads it back.
func (k QuotaKind) Format(v float64) string {
	if k.InBytes() && v <= maxSize {
		return config.FormatBytes(int64(v))
	}
	return strconv.FormatFloat(v, 'f', -1, 64)
}

// Parse reads a value as users type it.
func (k QuotaKind) Parse(text string) (float64, error) {
	text = strings.TrimSuffix(strings.TrimSpace(text), "/s")
	if k.Name == "requests" {
		text = strings.TrimSuffix(text, "%")
	}

	v, err := strconv.ParseFloat(text, 64)
	if err != nil && k.InBytes() {
		size, err := config.ParseBytes(text)
		return float64(size), err
	}
	if err != nil {
		return 0, fmt.Errorf("%s: %q is not a number", k.Name, text)
	}
	return v, nil
}

// Quota has the limits that each node applies to an entity, keyed by Kafka's quota names.
type Quota struct {
	Who    Entity             `json:"entity"`
	Limits map[string]float64 `json:"quotas"`
}

// Settings writes the limits as chronik quota set takes them.
func (q Quota) Settings() string {
	var settings []string
	for _, k := range QuotaKinds {
		if v, ok := q.Limits[k.Key]; ok {
			settings = append(settings, k.Name+"="+k.Format(v))
		}
	}
	return strings.Join(settings, " ")
}

// Quotas lists all quotas, or those of one entity if who is not empty.
func (s *Cluster) Quotas(ctx context.Context, who Entity) ([]Quota, error) {
	req := kmsg.NewPtrDescribeClientQuotasRequest()
	req.Strict = len(who) > 0
	for kind, name := range who {
		c := kmsg.DescribeClientQuotasRequestComponent{EntityType: kind, Match: name}
		if name == nil {
			c.MatchType = 1 // everyone without a quota of their own
		}
		req.Components = append(req.Components, c)
	}
	resp, err := req.RequestWith(ctx, s.Client)
	if err == nil {
		err = ResponseError(resp.ErrorCode, resp.ErrorMessage)
	}
	if err != nil {
		return nil, err
	}
	rows := []Quota{}
	for _, e := range resp.Entries {
		row := Quota{Entity{}, map[string]float64{}}
		for _, p := range e.Entity {
			row.Who[p.Type] = p.Name
		}
		for _, v := range e.Values {
			row.Limits[v.Key] = v.Value
		}
		rows = append(rows, row)
	}
	return rows, nil
}

// SetQuotas atomically changes an entity's quotas, which are keyed by Kafka's quota names. A nil value removes a quota.
func (s *Cluster) SetQuotas(ctx context.Context, who Entity, values map[string]*float64) error {
	return s.alterQuotas(ctx, who, values, false)
}

// CheckQuotas asks whether the cluster would accept SetQuotas.
func (s *Cluster) CheckQuotas(ctx context.Context, who Entity, values map[string]*float64) error {
	return s.alterQuotas(ctx, who, values, true)
}

func (s *Cluster) alterQuotas(ctx context.Context, who Entity, values map[string]*float64, dry bool) error {
	entry := kmsg.AlterClientQuotasRequestEntry{}
	for _, kind := range slices.Sorted(maps.Keys(who)) {
		entry.Entity = append(entry.Entity, kmsg.AlterClientQuotasRequestEntryEntity{Type: kind, Name: who[kind]})
	}
	for _, key := range slices.Sorted(maps.Keys(values)) {
		op := kmsg.AlterClientQuotasRequestEntryOp{Key: key, Remove: values[key] == nil}
		if !op.Remove {
			op.Value = *values[key]
		}
		entry.Ops = append(entry.Ops, op)
	}
	req := kmsg.NewPtrAlterClientQuotasRequest()
	req.ValidateOnly = dry
	req.Entries = append(req.Entries, entry)
	resp, err := req.RequestWith(ctx, s.Client)
	if err != nil {
		return err
	}
	var errs []error
	for _, e := range resp.Entries {
		errs = append(errs, ResponseError(e.ErrorCode, e.ErrorMessage))
	}
	return Needing(errors.Join(errs...), OnCluster(auth.AlterConfigs))
}
