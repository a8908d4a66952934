// Command go-serializers runs the case registry-api of test/kafka/clients/README.md with franz-go's sr.
package main

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"encoding/json"
	"errors"
	"fmt"
	"net/http"
	"os"
	"runtime/debug"
	"strings"
	"time"

	"github.com/twmb/franz-go/pkg/sr"
)

func main() {
	info, _ := debug.ReadBuildInfo()
	line := map[string]string{"client": "franz-go sr", "version": info.Deps[0].Version[1:], "case": "registry-api", "result": "ok"}
	defer func() {
		if failure := recover(); failure != nil {
			debug.PrintStack()
			line["result"], line["detail"] = "failed", fmt.Sprint(failure)
		}
		_ = json.NewEncoder(os.Stdout).Encode(line)
	}()
	run(context.Background())
}

func must[T any](v T, err error) T {
	equal(err, nil)
	return v
}

func equal(got, want any) {
	if got != want {
		panic(fmt.Sprintf("%v, and not %v", got, want))
	}
}

func status(_ sr.SubjectSchema, err error) any {
	if refusal, ok := errors.AsType[*sr.ResponseError](err); ok {
		return refusal.StatusCode
	}
	return err
}

func client(password string) *sr.Client {
	roots := x509.NewCertPool()
	roots.AppendCertsFromPEM(must(os.ReadFile(os.Getenv("SSL_CA"))))
	return must(sr.NewClient(sr.URLs(strings.Split(os.Getenv("REGISTRY"), ",")...), sr.BasicAuth(os.Getenv("SASL_USERNAME"), password),
		sr.HTTPClient(&http.Client{Timeout: time.Minute, Transport: &http.Transport{TLSClientConfig: &tls.Config{RootCAs: roots}}})))
}

func run(ctx context.Context) {
	cl, other := client(os.Getenv("SASL_PASSWORD")), sr.Schema{Schema: `"null"`}
	for i, schema := range []sr.Schema{
		{Type: sr.TypeAvro, Schema: `{"type": "long"}`},
		{Type: sr.TypeJSON, Schema: `{"type": "integer"}`},
		{Type: sr.TypeProtobuf, Schema: `syntax = "proto3"; message M { int64 n = 1; }`},
	} {
		subject := fmt.Sprint(os.Getenv("PREFIX"), "/", schema.Type)
		created := must(cl.CreateSchema(ctx, subject, schema))
		if i == 0 {
			equal(must(http.Post(os.Getenv("CONTROL")+"/kill?topic=_schemas&partition=0", "", nil)).StatusCode, 200)
		}
		equal(must(cl.SchemaByID(ctx, created.ID)).Type, schema.Type)
		equal(must(cl.SchemaTextByID(ctx, created.ID)), created.Schema.Schema)
		equal(must(cl.CreateSchema(ctx, subject, schema)).ID, created.ID)
		equal(must(cl.LookupSchema(ctx, subject, schema)).Version, 1)
		equal(must(cl.CheckCompatibility(ctx, subject, -1, other)).Is, false)
		equal(status(cl.CreateSchema(ctx, subject, other)), 409)
		equal(cl.SetCompatibility(ctx, sr.SetCompatibility{Level: sr.CompatNone}, subject)[0].Err, nil)
		equal(cl.Compatibility(ctx, subject)[0].Level, sr.CompatNone)
		equal(must(cl.CreateSchema(ctx, subject, other)).Version, 2)
		equal(len(must(cl.Schemas(ctx, subject))), 2)
	}
	equal(cl.Mode(ctx)[0].Mode, sr.ModeReadWrite)
	equal(status(cl.CreateSchema(ctx, "foreign-value", other)), 403)
	equal(status(client("wrong").CreateSchema(ctx, "foreign-value", other)), 401)
}
