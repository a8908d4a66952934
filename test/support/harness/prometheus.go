package harness

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"
	"net/url"
	"os"
	"path/filepath"
	"strconv"
	"testing"
	"time"
)

// Prometheus is a running Prometheus server. test/deploy/monitoring/run.sh puts the program on the PATH.
type Prometheus struct{ url string }

// StartPrometheus starts a server that ends with the test. It keeps its config, log and data in dir.
func StartPrometheus(t testing.TB, dir, config string) *Prometheus {
	t.Helper()
	file := filepath.Join(dir, "prometheus.yml")
	Check(t, os.WriteFile(file, []byte(config), 0o644))

	addr := AddrsForTest(t, 1)[0]
	StartProcess(t, filepath.Join(dir, "prometheus.log"), "prometheus",
		"--config.file="+file, "--storage.tsdb.path="+filepath.Join(dir, "tsdb"), "--web.listen-address="+addr, "--log.level=warn")
	return &Prometheus{"http://" + addr}
}

// Get requests a path of the API, and decodes the data of the response.
func (p *Prometheus) Get(ctx context.Context, path string, data any) error {
	ctx, cancel := context.WithTimeout(ctx, 10*time.Second)
	defer cancel()
	req, err := http.NewRequestWithContext(ctx, http.MethodGet, p.url+"/api/v1/"+path, nil)
	if err != nil {
		return err
	}

	res, err := http.DefaultClient.Do(req)
	if err != nil {
		return err
	}
	defer res.Body.Close()
	body, err := io.ReadAll(res.Body)
	if err != nil {
		return err
	}

	response := struct {
		Error string
		Data  any
	}{Data: data}
	if err := json.Unmarshal(body, &response); err != nil {
		return fmt.Errorf("%s: %w: %s", path, err, body)
	}
	if response.Error != "" {
		return errors.New(response.Error)
	}
	return nil
}

// Sample is the present value of one series.
type Sample struct {
	Labels map[string]string
	Value  float64
}

// Query evaluates an expression whose result is an instant vector.
func (p *Prometheus) Query(ctx context.Context, expr string) ([]Sample, error) {
	var data struct {
		Result []struct {
			Metric map[string]string
			Value  [2]any // the time, and the value as a string
		}
	}
	if err := p.Get(ctx, "query?query="+url.QueryEscape(expr), &data); err != nil {
		return nil, err
	}

	var samples []Sample
	for _, series := range data.Result {
		value, err := strconv.ParseFloat(fmt.Sprint(series.Value[1]), 64)
		if err != nil {
			return nil, err
		}
		samples = append(samples, Sample{Labels: series.Metric, Value: value})
	}
	return samples, nil
}
