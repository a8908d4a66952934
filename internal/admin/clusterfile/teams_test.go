package clusterfile

import (
	"os"
	"path/filepath"
	"slices"
	"testing"

	"github.com/chronik-go/chronik/internal/admin/client"
	"github.com/chronik-go/chronik/internal/auth"
)

func TestAPrefixCoversNothingThatTeamsShare(t *testing.T) {
	scope := Scope{"shop-", "kafka", "10."}
	for a, want := range map[auth.ACL]bool{
		reading("shop-orders", auth.Literal):                                  true,
		reading("shop-", auth.Prefixed):                                       true,
		reading("shop", auth.Prefixed):                                        false,
		reading("*", auth.Literal):                                            false,
		{Resource: auth.Resource{Type: auth.Cluster, Name: auth.ClusterName}}: false,
	} {
		if scope.coversACL(a) != want || !Scope(nil).coversACL(a) {
			t.Errorf("%v: want %t", a, want)
		}
	}
	for want, entities := range map[bool][]client.Entity{
		true:  {{"user": new("shop-a")}, {"client-id": new("shop-a")}, {"user": new("shop-a"), "client-id": nil}},
		false: {{"user": nil}, {"ip": new("10.0.0.1")}, {"user": new("bank"), "client-id": new("shop-a")}},
	} {
		for _, who := range entities {
			if scope.coversQuota(who) != want || !Scope(nil).coversQuota(who) {
				t.Errorf("%v: want %t", who, want)
			}
		}
	}
}

func TestBatchesAreBoundedByTopicsAndPartitions(t *testing.T) {
	for _, c := range []struct{ partitions, want []int }{
		{nil, nil},
		{make([]int, batchTopics+1), []int{batchTopics, 1}},
		{[]int{batchPartitions - 1, 1, 1}, []int{2, 1}},
		{[]int{1, batchPartitions + 1, 1}, []int{1, 1, 1}},
	} {
		var topics []topic
		for _, count := range c.partitions {
			topics = append(topics, topic{partitions: count})
		}
		var got []int
		for _, batch := range batches(topics) {
			got = append(got, len(batch))
		}
		if !slices.Equal(got, c.want) {
			t.Errorf("%v: batches of %v", c.partitions, got)
		}
	}
}

func TestADirectoryYieldsEachFileOnce(t *testing.T) {
	t.Chdir(t.TempDir())
	check := func(err error) {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
	}
	if _, err := FilesIn("."); err == nil {
		t.Error("an empty directory is accepted")
	}
	for _, path := range []string{"..data/a.yaml", "..data/team/b.YML", "c.json", "c.json~", "README.md"} {
		check(os.MkdirAll(filepath.Dir(path), 0o700))
		check(os.WriteFile(path, nil, 0o600))
	}
	check(os.Symlink("..data/a.yaml", "a.yaml"))
	check(os.Symlink("..data/team", "team"))
	if got, err := FilesIn("."); err != nil || !slices.Equal(got, []string{"a.yaml", "c.json", "team/b.YML"}) {
		t.Errorf("%v, %v", got, err)
	}
	for _, target := range []string{"gone", "."} {
		check(os.Symlink(target, "link"))
		if _, err := FilesIn("."); err == nil {
			t.Errorf("a link to %s is accepted", target)
		}
		check(os.Remove("link"))
	}
}
