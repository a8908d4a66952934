package connect

import (
	"encoding/json"
	"fmt"
	"os"
	"slices"
	"strings"
	"syscall"
	"testing"

	"github.com/chronik-go/chronik/internal/testutil/poll"
	"github.com/chronik-go/chronik/test/support/harness"
)

// postgres is a PostgreSQL server. The test uses its Unix socket, and the connectors log in over TCP with their passwords.
type postgres struct{ dir, port string }

func startPostgres(t *testing.T, port string) postgres {
	t.Helper()
	// PostgreSQL refuses to run as root, and no other user can enter t.TempDir.
	dir, err := os.MkdirTemp("", "chronik-postgres")
	harness.Check(t, err)
	t.Cleanup(func() { os.RemoveAll(dir) })
	var asOwner []string
	if os.Getuid() == 0 {
		const nobody = 65534
		harness.Check(t, os.Chown(dir, nobody, nobody))
		asOwner = []string{"setpriv", "--reuid", fmt.Sprint(nobody), "--regid", fmt.Sprint(nobody), "--clear-groups", "env", "-C", dir}
	}
	_, err = output("", append(asOwner, "initdb", "-D", dir, "-U", "postgres", "-E", "UTF8", "--no-locale", "--no-sync",
		"--auth-local=trust", "--auth-host=scram-sha-256")...)
	harness.Check(t, err)
	server := harness.StartProcess(t, "postgres.log", append(asOwner, "postgres", "-D", dir, "-k", dir, "-h", "127.0.0.1", "-p", port,
		"--wal_level=logical", "--fsync=off", "--timezone=UTC")...)
	t.Cleanup(func() {
		// Unlike SIGKILL, an immediate shutdown also ends the child processes and frees the shared memory.
		server.Expect()
		harness.Check(t, server.Signal(syscall.SIGQUIT))
		server.Wait()
	})
	pg := postgres{dir: dir, port: port}
	poll.NoError(t, timeout, func() error {
		_, err := pg.sql("postgres", "CREATE DATABASE shop")
		return err
	})
	return pg
}

// sql runs statements in a database, and returns a line for each row.
func (pg postgres) sql(database, statements string) (string, error) {
	connection := fmt.Sprintf("host=%s port=%s dbname=%s user=postgres client_encoding=UTF8", pg.dir, pg.port, database)
	return output(statements, "psql", "--no-psqlrc", "--quiet", "--no-align", "--tuples-only", "--set=ON_ERROR_STOP=1", connection)
}

// shop runs statements in the source database.
func (pg postgres) shop(t *testing.T, statements string) string {
	t.Helper()
	rows, err := pg.sql("shop", statements)
	harness.Check(t, err)
	return rows
}

// compareRows returns the first difference between the source table and a copy. Each line is a row as a JSON object.
func compareRows(source, copied string) error {
	wantRows := slices.Collect(strings.Lines(source))
	gotRows := slices.Collect(strings.Lines(copied))
	if len(gotRows) != len(wantRows) {
		return fmt.Errorf("the copy has %d rows, and the source %d", len(gotRows), len(wantRows))
	}
	for i := range wantRows {
		var want, got map[string]json.RawMessage
		if err := json.Unmarshal([]byte(wantRows[i]), &want); err != nil {
			return err
		}
		if err := json.Unmarshal([]byte(gotRows[i]), &got); err != nil {
			return err
		}
		for column := range want {
			if string(got[column]) != string(want[column]) {
				return fmt.Errorf("order %s: %s is %.200s in the copy, and %.200s in the source", want["id"], column, got[column], want[column])
			}
		}
	}
	return nil
}
