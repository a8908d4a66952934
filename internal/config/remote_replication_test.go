package config

import (
	"strings"
	"testing"
)

func TestWhichBucketsOverlap(t *testing.T) {
	const tiered = "s3://data/chronik?region=eu-west-1"
	for address, want := range map[string]bool{
		"": false, tiered: true, "s3://data": true, "s3://data/chronik/replication/": true,
		"s3://data/replication": true, "s3://data-replication": false, "s3://other/chronik": false, "gs://data/chronik": true,
		"s3://data/chronik?endpoint=https://s3.eu-west-1.amazonaws.com": true,
	} {
		if got := overlaps(address, tiered); got != want {
			t.Errorf("%q: got %v", address, got)
		}
	}
}

func TestWhichDirectoriesOverlap(t *testing.T) {
	for address, want := range map[string]bool{
		"file:///srv": true, "file:///srv/tiered/replication": true, "file:///srv/tiered-replication": false, "s3://srv": false,
		"file:///srv/other/../tiered": true,
	} {
		if got := overlaps(address, "file:///srv/tiered"); got != want {
			t.Errorf("%q: got %v", address, got)
		}
	}
}

func TestAzureContainersOfOneAccountOverlap(t *testing.T) {
	t.Setenv("AZURE_STORAGE_ACCOUNT", "shop")
	for address, want := range map[string]bool{
		"azblob://replication?account=shop": true, "azblob://replication": true, "azblob://backups?account=shop2": false,
	} {
		if got := overlaps(address, "azblob://backups/prod?account=shop"); got != want {
			t.Errorf("%q: got %v", address, got)
		}
	}
}

func TestRemoteReplicationStaysOutOfTheBucketThatIsRestored(t *testing.T) {
	n := Default()
	n.Remote.URL = "s3://rehearsal"
	n.Remote.Restore = "monday"
	n.Remote.RestoreFrom = "s3://production/chronik"
	n.RemoteReplicationURL = "s3://production/replication"
	if err := n.Validate(); err == nil || !strings.Contains(err.Error(), "with --restore-from") {
		t.Errorf("got %v", err)
	}
}
