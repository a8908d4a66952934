// Package tables checks that Iceberg's Java library, pyiceberg and DuckDB read every value that `chronik table write`
// has written, and that Spark maintains the tables beside it. `make suite NAME=tables` installs them. This file starts the servers,
// and the cases are in test_tables.py and test_spark.py.
package tables

import (
	"context"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/chronik-go/chronik/internal/storage/objstore/buckettest"
	"github.com/chronik-go/chronik/test/support/harness"
)

func TestOtherEnginesReadEveryValue(t *testing.T) {
	tools := os.Getenv("CHRONIK_TABLES")
	if tools == "" {
		t.Skip("make suite NAME=tables runs this: it needs CHRONIK_TABLES")
	}

	// Spark 4.1 cannot run on Java 25, which refuses its Hadoop's call of Subject.getSubject.
	findJava := exec.CommandContext(t.Context(), "bash", "../../support/java17.sh")
	findJava.Stderr = os.Stderr
	sparkJava, err := findJava.Output()
	if err != nil {
		t.Fatal(err)
	}

	endpoint, _ := buckettest.S3(t)
	server := harness.BuildForTest(t, "chronik")
	bin := harness.CLIBeside(server)
	registry := harness.AddrsForTest(t, 1)[0]
	cluster := harness.StartForTest(t, time.Minute, server, 1, "--schema-registry-addr", registry)

	ctx, cancel := context.WithTimeout(t.Context(), 25*time.Minute)
	defer cancel()
	python := exec.CommandContext(ctx, filepath.Join(tools, "venv", "bin", "python"), "-m", "unittest", "-v", "-k", os.Getenv("ONLY"),
		"test_spark", "test_tables")
	// The user's own environment could lead the libraries to a real cloud.
	python.Env = []string{
		"PATH=" + os.Getenv("PATH"),
		"HOME=" + t.TempDir(),
		"JAVA_HOME=" + strings.TrimSpace(string(sparkJava)), // Only Spark reads it.
		"LANG=C.UTF-8",
		"PYTHONPYCACHEPREFIX=" + filepath.Join(tools, "pycache"),
		"AWS_EC2_METADATA_DISABLED=true",
		"BIN=" + bin,
		"JARS=" + filepath.Join(tools, "jars"),
		"BROKER=" + cluster.Nodes[0].Kafka,
		"REGISTRY=http://" + registry,
		"S3=" + strings.TrimPrefix(endpoint, "endpoint="),
	}
	python.Stdout = os.Stdout
	python.Stderr = os.Stderr
	if err := python.Run(); err != nil {
		t.Fatal(err)
	}
}
