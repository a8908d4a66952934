package cli

import (
	"strings"
	"testing"
	"time"

	"github.com/chronik-go/chronik/internal/config"
)

func TestAnImportStopsAtARecordThatRetentionWouldDelete(t *testing.T) {
	beside(t)
	single(t, func(cfg *config.Node) { cfg.Kafka["log.retention.ms"] = "3600000" })
	must(t, "", "topic", "create", "short")
	must(t, "", "topic", "create", "forever", "-c", "retention.ms=-1")
	must(t, "", "topic", "create", "stamped", "-c", "message.timestamp.type=LogAppendTime")

	old := time.Now().Add(-2 * time.Hour).UTC().Format(time.RFC3339)
	inputs := map[string]string{
		"--input json":                 `{"value":"v","timestamp":"` + old + `"}`,
		"--input csv --time-column at": "at\n" + old,
		"--time " + old:                "v",
	}
	for flags, input := range inputs {
		for topic, refused := range map[string]bool{
			"short": true, "absent": true, "forever": false, "stamped": false, "short --allow-data-loss": false,
		} {
			code, _, errs := chronik(t, input, strings.Fields("produce "+topic+" "+flags)...)
			if (code != 0) != refused || strings.Contains(errs, "would delete it at once") != refused {
				t.Errorf("%s %s: code %d, %s", topic, flags, code, errs)
			}
		}
	}

	if out := must(t, "", "consume", "absent", "-e"); out != "" {
		t.Errorf("refused records were written: %q", out)
	}
}
