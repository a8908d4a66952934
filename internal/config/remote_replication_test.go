package config

import "testing"

func TestWhichBucketsOverlap(t *testing.T) {
	const tiered = "s3://data/chronik?region=eu-west-1"
	for address, want := range map[string]bool{
		"": false, tiered: true, "s3://data": true, "s3://data/chronik/replication/": true,
		"s3://data/replication": true, "s3://data-replication": false, "s3://other/chronik": false, "gs://data/chronik": false,
		"s3://data/chronik?endpoint=https://elsewhere": false,
	} {
		if got := overlaps(address, tiered); got != want {
			t.Errorf("%q: got %v", address, got)
		}
	}
}

func TestWhichDirectoriesOverlap(t *testing.T) {
	for address, want := range map[string]bool{
		"file:///srv": true, "file:///srv/tiered/replication": true, "file:///srv/tiered-replication": false, "s3://srv": false,
	} {
		if got := overlaps(address, "file:///srv/tiered"); got != want {
			t.Errorf("%q: got %v", address, got)
		}
	}
}
