package client

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/chronik-go/chronik/internal/base/partitioner"
	"github.com/chronik-go/chronik/internal/config"
)

// These bound the sample of each topic, except for keyCheckTime, which bounds all samples together.
const (
	keySampleRecords = 2000
	keySampleBytes   = 16 << 20
	keySampleTime    = time.Second
	maxSampledKey    = 1024 // bytes
	keyCheckTime     = 3 * time.Second
)

// AddKeyStatuses adds a status to each ordered share group for each of its topics whose newest records have one key in
// several partitions. It skips the groups whose configs, and the topics whose records, the user can't read.
func (s *Cluster) AddKeyStatuses(ctx context.Context, groups []GroupDetail) {
	ctx, cancel := context.WithTimeout(ctx, keyCheckTime)
	defer cancel()
	for i, g := range groups {
		if g.Type != ShareGroup {
			continue
		}
		if order, _ := s.GroupConfig(ctx, g.Group, config.ShareOrder); order != "key" {
			continue
		}
		partitions := map[string]int{}
		for _, p := range g.Partitions {
			partitions[p.Topic]++
		}
		for _, topic := range slices.Sorted(maps.Keys(partitions)) {
			if status := s.checkKeys(ctx, topic, partitions[topic]); status != "" {
				groups[i].Statuses = append(groups[i].Statuses, status)
			}
		}
	}
}

// checkKeys samples a topic, and describes the keys that are in several partitions. It returns "" if it finds none.
func (s *Cluster) checkKeys(ctx context.Context, topic string, partitions int) string {
	if partitions < 2 {
		return ""
	}
	sample, err := s.Newest(ctx, Newest{Topic: topic, Most: keySampleRecords, Within: keySampleTime, Bytes: keySampleBytes, Clip: maxSampledKey,
		Match: func(r *kgo.Record) bool { return r.Key != nil && len(r.Key) <= maxSampledKey }})
	if err != nil {
		return ""
	}
	byKey := map[string][]int32{}
	var split []string
	for _, r := range sample.Records {
		key := string(r.Key)
		if slices.Contains(byKey[key], r.Partition) {
			continue
		}
		byKey[key] = append(byKey[key], r.Partition)
		if len(byKey[key]) == 2 {
			split = append(split, key)
		}
	}
	if len(split) == 0 {
		return ""
	}
	key := split[0]
	return fmt.Sprintf("jobs of %s can run out of order, because a sample has %d of %d keys in several partitions, such as %.40q in %s and %s. "+
		"Give all producers the same partitioner. Adding partitions also moves keys.", topic, len(split), len(byKey), key,
		withPartitioners(key, byKey[key][0], partitions), withPartitioners(key, byKey[key][1], partitions))
}

// withPartitioners returns a partition's number, and the names of the partitioners that choose it for a key.
func withPartitioners(key string, partition int32, partitions int) string {
	var names []string
	for _, p := range partitioner.All() {
		if p.Partition([]byte(key), partitions) == int(partition) {
			names = append(names, p.String())
		}
	}
	if len(names) == 0 {
		return fmt.Sprint(partition)
	}
	return fmt.Sprintf("%d (%s)", partition, strings.Join(names, " or "))
}
