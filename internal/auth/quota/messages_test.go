package quota

import (
	"strings"
	"testing"
)

// Scripts match these parts of Kafka's messages.
func TestInvalidEntitiesHaveKafkasText(t *testing.T) {
	for want, entity := range map[string]Entity{
		"Invalid quota entity combination": {User: Named("alice"), IP: Named("127.0.0.1")},
		"not a valid IP":                   {IP: Named("not an address")},
	} {
		err := entity.Check()
		if err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%+v: got %v, want %s", entity, err, want)
		}
	}
}
