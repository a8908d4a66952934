package chronik

import (
	"errors"
	"fmt"
	"maps"
	"slices"

	"github.com/chronik-go/chronik/internal/config"
)

// fields names the fields of Config that stand for flags of the server.
var fields = map[string]string{
	"node-id": "NodeID", "peers": "Peers", "raft-addr": "RaftAddr", "kafka-addr": "KafkaAddr", "advertised-kafka-addr": "AdvertisedKafkaAddr",
	"admin-addr": "AdminAddr", "data-dir": "DataDir", "auto-create-topics": "NoAutoCreateTopics", "kafka-config": "Kafka",
	"log-level": "Logger", "log-format": "Logger",
}

// field returns the part of Config that stands for a flag of the server.
func field(flag string) string {
	if name, ok := fields[flag]; ok {
		return "Config." + name
	}
	if name := config.KafkaName(flag); name != "" {
		return fmt.Sprintf("Config.Kafka[%q]", name)
	}
	return fmt.Sprintf("Config.Settings[%q]", flag)
}

// node converts c to a node configuration, and returns notes for the log. The notes and the error
// refer to server flags.
func (c Config) node() (cfg *config.Node, notes []string, err error) {
	cfg = config.Default()
	var misplaced []error
	for _, name := range slices.Sorted(maps.Keys(c.Settings)) {
		if at := field(name); at != fmt.Sprintf("Config.Settings[%q]", name) {
			misplaced = append(misplaced, fmt.Errorf("Config.Settings[%q] has no effect: set %s", name, at))
			continue
		}
		cfg.Set(name, c.Settings[name])
	}
	cfg.NodeID, cfg.RaftAddr, cfg.AdminAddr, cfg.DataDir = c.NodeID, c.RaftAddr, c.AdminAddr, c.DataDir
	cfg.KafkaAddr, cfg.AdvertisedKafkaAddr = c.KafkaAddr, c.AdvertisedKafkaAddr
	if cfg.KafkaAddr == "" {
		cfg.KafkaAddr = "127.0.0.1:0"
	}
	cfg.AutoCreateTopics = !c.NoAutoCreateTopics
	cfg.Set("peers", c.Peers)
	if c.NodeID == 0 && slices.ContainsFunc(cfg.Peers, func(p config.Peer) bool { return p.ID == 0 }) {
		cfg.Set("node-id", "0")
	}
	for _, name := range slices.Sorted(maps.Keys(c.Kafka)) {
		cfg.SetKafka(name, c.Kafka[name])
	}
	config.ExpandPaths(cfg)
	// The memory and the descriptors belong to the whole program. Only a memory-limit of the
	// broker's own bounds its use of them.
	notes = append(cfg.Fit(config.Machine{}), cfg.Sizes()...)
	return cfg, notes, errors.Join(append(misplaced, cfg.Validate())...)
}

// explain rewrites a broker's error so that it refers to fields of Config instead of flags.
func (c Config) explain(err error) error {
	return config.Renamed(err, func(flag string) string {
		if _, set := c.Settings[flag]; set || config.IsFlag(flag) {
			return field(flag)
		}
		return ""
	})
}
