package diagnose

import (
	"testing"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/chronik-go/chronik/internal/config"
)

func TestAPlaceholderIsNotComparedWithOtherNodesValues(t *testing.T) {
	var a agreement
	for value, compared := range map[string]bool{"orders": true, "${env:AUDIENCE}": false} {
		a.addConfigs(1, []kmsg.DescribeConfigsResponseResourceConfig{{Name: config.OAuthAudience, Value: &value}})
		if _, got := a.configs[1][config.OAuthAudience]; got != compared {
			t.Errorf("%s is compared: %v", value, got)
		}
	}
}
