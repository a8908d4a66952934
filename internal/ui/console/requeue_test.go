package console

import (
	"strings"
	"testing"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/chronik-go/chronik/internal/config"
)

func TestASecondClickQueuesNoDeadLetterAgain(t *testing.T) {
	s := serve(t)
	s.topic("t", 1)
	s.topic("dlq.t", 1)
	_, err := s.Admin.FetchOffsets(t.Context(), "w") // waits for the coordinator
	s.must(err)
	_, err = s.Admin.AlterShareGroupOffsets(t.Context(), "w", kadm.Offsets{"t": {0: {}}})
	s.must(err)
	s.must(s.Alter(t.Context(), kmsg.ConfigResourceTypeGroupConfig, []string{"w"}, kadm.AlterConfig{Name: config.DeadLetterTopic, Value: new("dlq.t")}))
	letter := &kgo.Record{Topic: "dlq.t", Value: []byte("job")}
	for name, value := range map[string]string{"group": "w", "topic": "t", "partition": "0", "offset": "0"} {
		letter.Headers = append(letter.Headers, kgo.RecordHeader{Key: "__dlq.errors." + name, Value: []byte(value)})
	}
	s.write(letter)
	form := s.fields(s.page("/group/requeue?name=w"), "/group/requeue")
	s.ask("POST", "/group/requeue", form)
	s.ask("POST", "/group/requeue", form)
	if body := s.page("/group?name=w"); !strings.Contains(body, `"behind">1<`) || !strings.Contains(body, "Requeue dead letters") {
		t.Errorf("the group lacks the job or the button:\n%s", body)
	}
}
