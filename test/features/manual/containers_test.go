package manual

import (
	"context"
	"fmt"
	"regexp"
	"strings"
	"testing"

	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"
)

// likeTheImage gives the terminal the variables of the container image, but for the data directory.
func (s *terminal) likeTheImage(t *testing.T) {
	t.Helper()
	variables := regexp.MustCompile(`CHRONIK_\w+=[^"]+`).FindAllString(read(t, "deploy/release/image.go"), -1)
	if variables == nil {
		t.Fatal("found none of the image's variables")
	}
	s.export(append(variables, "CHRONIK_DATA_DIR=data")...)
}

// Compose accepts the file. Its command starts a node that passes its health check, and advertises
// to the host and to other containers the addresses that the page names.
func TestInstalledCompose(t *testing.T) {
	s := openWith(t, "compose")
	s.likeTheImage(t)
	sh := s.shell(t)
	file := section(t, clientsPage, "Compose")[0]
	sh.follow(file)
	sh.run("docker-compose -f compose.yaml config --quiet")

	command := "chronik-server"
	for _, flag := range regexp.MustCompile(`--\S+`).FindAllString(file.code, -1) {
		command += " '" + flag + "'"
	}
	s.serve(t, command)
	health := regexp.MustCompile(`test: \[CMD, (.*)\]`).FindStringSubmatch(file.code)
	if health == nil {
		t.Fatal("the file has no health check")
	}
	sh.run(strings.ReplaceAll(health[1], ",", ""))
	s.browse(t, "/topics", "Topics")

	ctx, cancel := context.WithTimeout(t.Context(), bound)
	defer cancel()
	for listener, want := range map[string]string{"localhost:9092": "localhost:9092", "localhost:19092": "chronik:19092"} {
		client, err := kgo.NewClient(kgo.SeedBrokers(s.ports.Replace(listener)), kgo.DisableClientMetrics())
		if err != nil {
			t.Fatal(err)
		}
		defer client.Close()
		res, err := kmsg.NewPtrMetadataRequest().RequestWith(ctx, client.SeedBrokers()[0])
		if err != nil || len(res.Brokers) != 1 || fmt.Sprint(res.Brokers[0].Host, ":", res.Brokers[0].Port) != s.ports.Replace(want) {
			t.Errorf("%s: %+v, %v; want the address %s", listener, res, err, want)
		}
	}
}

func TestInstalledTestcontainers(t *testing.T) {
	s := openWith(t, "testcontainers")
	s.likeTheImage(t)
	s.save(t, "conftest.py", read(t, "test/features/manual/testdata/conftest.py"))
	s.shell(t).follow(section(t, clientsPage, "Testcontainers")...)
}
