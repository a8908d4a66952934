package cli

import (
	"github.com/spf13/pflag"

	"github.com/chronik-go/chronik/internal/config"
)

// podVariables are placeholders for the environment variables that the Helm chart may set in a pod. Nothing is opened
// at these paths and addresses.
var podVariables = []string{
	"CHRONIK_CONFIG=chronik.toml",
	"CHRONIK_NODE_ID=1",
	"CHRONIK_DATA_DIR=/data",
	"CHRONIK_PEERS=1@pod:5001",
	"CHRONIK_RAFT_ADDR=0.0.0.0:5001",
	"CHRONIK_ADVERTISED_RAFT_ADDR=pod:5001",
	"CHRONIK_KAFKA_ADDR=pod:0",
	"CHRONIK_CERTS_DIR=/certs",
	"CHRONIK_REMOTE_URL=file:///bucket",
}

// checkPodSettings finds the mistakes in the text of the chart's chronik.toml. All pods share that file, so a mistake
// would keep every pod from restarting. Unlike chronik-server --check, it needs none of a pod's volumes.
func checkPodSettings(text string) error {
	cfg := config.Default()
	read := func(string) ([]byte, error) { return []byte(text), nil }
	if _, err := config.Load(cfg, new(pflag.FlagSet), podVariables, read); err != nil {
		return err
	}
	return cfg.Validate()
}
