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

func TestAnUnknownAssignorFromAnEarlierReleaseIsIgnored(t *testing.T) {
	stored := map[string]string{StreamsAssignor: "other"}
	set, err := AlterGroup(stored, []Op{{Name: StreamsStandbys, Value: new("1")}}, Layers{})
	if err != nil {
		t.Fatal(err)
	}
	if got := (Layers{}).Group(set).String(StreamsAssignor); got != stickyAssignor {
		t.Errorf("the assignor is %q", got)
	}
}

func TestGroupConfigsAreClampedToNarrowedBounds(t *testing.T) {
	set := map[string]string{
		"consumer.session.timeout.ms": "6000", ShareLockDuration: "90000", StreamsStandbys: "5", ShareDeliveryLimit: "3",
		StreamsInitialDelay: "0",
	}
	v := Layers{Static: map[string]string{"group.streams.max.standby.replicas": "3"}}.Group(set)
	for name, want := range map[string]int64{
		"consumer.session.timeout.ms": 45000, ShareLockDuration: 60000, StreamsStandbys: 3, ShareDeliveryLimit: 3,
		StreamsInitialDelay: 0,
	} {
		if got := v.Int(name); got != want {
			t.Errorf("%s=%s counts as %d, want %d", name, set[name], got, want)
		}
	}
}
