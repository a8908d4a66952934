package config

import (
	"strings"
	"testing"
)

func TestNumbersThatKafkaTakesStartANode(t *testing.T) {
	for setting, want := range map[string]int64{
		"message.max.bytes=50000000": MaxBatchBytes, "connections.max.reauth.ms=5000": 5000, "connections.max.reauth.ms=-1": 0,
		"socket.request.max.bytes=2147483647": 1 << 30, "socket.request.max.bytes=1000": 1 << 20, "connections.max.idle.ms=500": 1000,
		"num.partitions=20000": MaxPartitionsPerTopic, "default.replication.factor=-1": 1, "offsets.topic.segment.bytes=1000": 1 << 20,
		"group.initial.rebalance.delay.ms=-1": 0, OAuthSkew + "=86400": 300, OAuthRefresh + "=1000": 10_000,
	} {
		name, value, _ := strings.Cut(setting, "=")
		nodes := []*Node{loadProperties(t, setting)}
		if name != "connections.max.idle.ms" { // embedded nodes set the flag
			nodes = append(nodes, Default())
			nodes[1].SetKafka(name, value)
		}
		for _, n := range nodes {
			got := Layers{Static: n.Static()}.BrokerNumber(name)
			if notes := said(t, n); got != want || len(n.Notes()) != 1 || !strings.Contains(notes, setting) {
				t.Errorf("%s counts as %d, want %d: %q", setting, got, want, notes)
			}
		}
	}
	if n := loadProperties(t, "connections.max.idle.ms="+longMax); said(t, n) != "" || n.Limits.IdleTimeout != foreverIdle {
		t.Errorf("the longest idle time counts as %s", n.Limits.IdleTimeout)
	}
}

func TestKafkasLimitsYieldToASmallMachine(t *testing.T) {
	const file = "socket.request.max.bytes=500000000\nmax.connections=100000"
	for m, reduced := range map[Machine]int{
		{Memory: 64 << 30, Files: 1 << 20}: 0, {Memory: 64 << 30, Files: 4096}: 1, {Memory: 256 << 20, Files: 4096}: 2,
	} {
		n := loadProperties(t, file)
		n.Fit(m)
		if notes := said(t, n); len(n.Notes()) != reduced || (n.Limits.MaxFrameBytes == 500000000) != (reduced < 2) ||
			(n.Limits.MaxConnections == 100000) != (reduced < 1) {
			t.Errorf("%+v: %+v, %q", m, n.Limits, notes)
		}
	}
}
