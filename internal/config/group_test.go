package config

import (
	"errors"
	"strings"
	"testing"
)

func TestGroupConfigsAreRejectedWithKafkasMessages(t *testing.T) {
	l := Layers{Static: map[string]string{"group.streams.max.heartbeat.interval.ms": "55000"}}
	for _, c := range []struct{ name, value, want string }{
		{"consumer.session.timeout.ms", "5", "consumer.session.timeout.ms must be in the range 45000 to 60000 inclusive."},
		{ShareDeliveryLimit, "11", "share.delivery.count.limit must be in the range 2 to 10 inclusive."},
		{StreamsStandbys, "3", "streams.num.standby.replicas must be less than or equal to 2"},
		{StreamsOffsetInterval, "1", "streams.task.offset.interval.ms must be greater than or equal to 15000"},
		{StreamsHeartbeatInterval, "50000", "streams.session.timeout.ms must be greater than streams.heartbeat.interval.ms"},
		{StreamsAssignor, "other", "streams.assignor.name 'other' is not a registered task assignor."},
	} {
		_, err := AlterGroup(nil, []Op{{Name: c.name, Value: &c.value}}, l)
		if !errors.Is(err, ErrInvalidValue) || !strings.HasPrefix(err.Error(), c.want) {
			t.Errorf("%s=%s: got %v, want %q", c.name, c.value, err, c.want)
		}
	}
}

func TestAnUnknownAssignorFromAnEarlierReleaseBlocksNoChange(t *testing.T) {
	stored := map[string]string{StreamsAssignor: "other"}
	if _, err := AlterGroup(stored, []Op{{Name: StreamsStandbys, Value: new("1")}}, Layers{}); err != nil {
		t.Error(err)
	}
}

// The stored limit applies, whatever the bounds of the partition's leader are. With a lower one, jobs are dropped.
func TestAStoredDeliveryLimitStaysInForce(t *testing.T) {
	raised := Layers{Static: map[string]string{"group.share.max.delivery.count.limit": "25"}}
	set, err := AlterGroup(nil, []Op{{Name: ShareDeliveryLimit, Value: new("25")}}, raised)
	if err != nil {
		t.Fatal(err)
	}

	if got := (Layers{}).Group(set).Int(ShareDeliveryLimit); got != 25 {
		t.Errorf("on a node with the default bounds, a job is given up after %d deliveries, want 25", got)
	}
}
