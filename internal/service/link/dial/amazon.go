package dial

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net/http"
	"os"
	"strings"
	"time"

	"github.com/minio/minio-go/v7/pkg/credentials"
	"github.com/twmb/franz-go/pkg/sasl"
	"github.com/twmb/franz-go/pkg/sasl/aws"
)

// amazonWait bounds each request for keys.
const amazonWait = 5 * time.Second

// usesAmazon reports whether the properties name a class of Amazon's library aws-msk-iam-auth. The library can also
// send its credentials through OAUTHBEARER, but the brokers accept AWS_MSK_IAM on the same port.
func (p properties) usesAmazon() bool {
	handler := p.get("sasl.login.callback.handler.class", "sasl.client.callback.handler.class")
	return strings.HasPrefix(handler, "software.amazon.msk.")
}

// amazon authenticates to Amazon MSK as an IAM identity. options are those of Amazon's IAMLoginModule.
func (p properties) amazon(options map[string]string) sasl.Mechanism {
	return aws.ManagedStreamingIAM(func(context.Context) (aws.Auth, error) {
		transport := &http.Transport{Proxy: http.ProxyFromEnvironment, DisableKeepAlives: true}
		via := &credentials.CredContext{Client: &http.Client{Transport: transport, Timeout: amazonWait}}
		keys, err := p.amazonIdentity(options).RetrieveWithCredContext(via)
		if err == nil && (keys.AccessKeyID == "" || keys.SecretAccessKey == "") {
			err = errors.New("the access key or its secret is missing")
		}
		if err != nil {
			// The parser of the file quotes a line that it can't read, which may be a secret.
			reason := err.Error()
			if strings.Contains(reason, "delimiter not found") {
				reason = "a line of the file is not name = value"
			}
			return aws.Auth{}, fmt.Errorf("AWS_MSK_IAM has no keys (%s): set AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY, "+
				"or aws.credentials to a file with profiles, or aws.credentials=instance for the role of the machine or pod", reason)
		}
		if role := options["awsRoleArn"]; role != "" {
			if keys, err = assumeRole(keys, options).RetrieveWithCredContext(via); err != nil {
				return aws.Auth{}, fmt.Errorf("assuming the role %s: %w", role, err)
			}
		}
		return aws.Auth{AccessKey: keys.AccessKeyID, SecretKey: keys.SecretAccessKey, SessionToken: keys.SessionToken}, nil
	})
}

// amazonIdentity decides where the keys come from. Unlike Amazon's library, it asks the machine's
// metadata service only if the properties say so.
func (p properties) amazonIdentity(options map[string]string) credentials.Provider {
	profile := options["awsProfileName"]
	switch from := p.get("aws.credentials"); {
	case options["awsRoleAccessKeyId"] != "":
		return &credentials.Static{Value: credentials.Value{
			AccessKeyID:     options["awsRoleAccessKeyId"],
			SecretAccessKey: options["awsRoleSecretAccessKey"],
			SessionToken:    options["awsRoleSessionToken"],
		}}
	case from == "instance":
		return &credentials.IAM{Endpoint: os.Getenv("AWS_EC2_METADATA_SERVICE_ENDPOINT")}
	case from != "":
		return &credentials.FileAWSCredentials{Filename: p.path(from), Profile: profile}
	case profile == "" && os.Getenv("AWS_ACCESS_KEY_ID") != "":
		return &credentials.EnvAWS{}
	}
	return &credentials.FileAWSCredentials{Profile: profile}
}

// assumeRole returns the source of temporary keys for the role in some options.
func assumeRole(keys credentials.Value, options map[string]string) *credentials.STSAssumeRole {
	region := cmp.Or(options["awsStsRegion"], os.Getenv("AWS_REGION"), "us-east-1")
	endpoint := "https://sts." + region + ".amazonaws.com"
	if strings.HasPrefix(region, "cn-") {
		endpoint += ".cn"
	}
	return &credentials.STSAssumeRole{
		STSEndpoint: cmp.Or(os.Getenv("AWS_ENDPOINT_URL_STS"), endpoint),
		Options: credentials.STSAssumeRoleOptions{
			AccessKey:       keys.AccessKeyID,
			SecretKey:       keys.SecretAccessKey,
			SessionToken:    keys.SessionToken,
			Location:        region,
			RoleARN:         options["awsRoleArn"],
			RoleSessionName: cmp.Or(options["awsRoleSessionName"], "chronik-link"),
			ExternalID:      options["awsRoleExternalId"],
		},
	}
}
