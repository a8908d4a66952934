package config

import (
	"fmt"
	"slices"
	"testing"
)

func TestMemoryHighFailsNoStartAndLowersNoState(t *testing.T) {
	cluster := []string{"--node-id", "1", "--peers", "1@a:1,2@b:1,3@c:1", "--raft-addr", "a:1", "--advertised-kafka-addr", "a:2"}
	seen := map[string]bool{}
	for _, flags := range [][]string{
		nil, {"--max-connections-per-addr", "4000"}, {"--max-connections", "20000"}, {"--max-request-bytes", "200MiB"},
		{"--request-memory", "1GiB"}, {"--wal-cache-bytes", "1GiB"}, {"--remote-url", "s3://b/p"}, {"--max-open-files", "2000"},
		{"--kafka-config", "socket.request.max.bytes=104857600"}, {"--kafka-config", "max.connections.per.ip=3000"},
		{"--kafka-config", "max.connections=30000"}, {"--remote-url", "s3://b/p", "--remote-memory", "512MiB"},
	} {
		flags = slices.Concat(cluster, flags)
		for _, memory := range []int64{512 << 20, 1 << 30, 2 << 30, 4 << 30, 6 << 30, 16 << 30, 64 << 30} {
			for _, files := range []int64{1024, 4096, 65536, 1 << 20} {
				whole, _ := fitted(t, Machine{Memory: memory, Files: files}, flags...)
				if whole.Validate() != nil {
					continue
				}
				for _, high := range []int64{1, 300 << 20, memory / 2, memory / 10 * 9} {
					n, _ := fitted(t, Machine{Memory: memory, Files: files, MemoryHigh: high}, flags...)
					report := func(kind string, what any) {
						key := fmt.Sprint(kind, flags[len(cluster):])
						if !seen[key] {
							t.Errorf("%s, %d MiB, high %d MiB, %d files: %v", key, memory>>20, high>>20, files, what)
						}
						seen[key] = true
					}
					if err := n.Validate(); err != nil {
						report("start", err)
					}
					for b := range budgetCount {
						if !budgetRules[b].buffer && n.Budget(b) < whole.Budget(b) {
							report(budgetRules[b].name, fmt.Sprint(n.Budget(b), " < ", whole.Budget(b)))
						}
					}
				}
			}
		}
	}
}
