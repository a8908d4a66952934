package config

import (
	"fmt"
	"strings"
	"testing"
)

func TestAVariableThatAsksForSafetyIsNotIgnored(t *testing.T) {
	for variable := range strings.FieldsSeq(`CHRONIK_CERT_DIR=hunter2 CHRONIK_TLS=true CHRONIK_SSL_PORT=9093 CHRONIK_ACL=on
		CHRONIK_ADMIN_PASSWORD=hunter2 CHRONIK_BOOTSTRAP_USERS=a CHRONIK_CONFIG_FILE=a CHRONIK_DATADIR=/d CHRONIK_PEER=1@a:1
		KAFKA_SSL_CLIENT_AUTH=required KAFKA_CFG_SSL_KEY_PASSWORD=hunter2 KAFKA_AUTHORIZER_CLASS_NAME=` + StandardAuthorizer + `
		KAFKA_LISTENERS=PLAINTEXT://:1,SASL_SSL://:2 KAFKA_LISTENER_SECURITY_PROTOCOL_MAP=OUT:SSL,SSL:SSL KAFKA_CLIENT_USERS=ann
		KAFKA_LISTENER_NAME_OUT_PLAIN_SASL_JAAS_CONFIG=hunter2 KAFKA_SASL_ENABLED_MECHANISMS=PLAIN
		KAFKA_CONTROLLER_QUORUM_VOTERS=1@a:1,2@b:1 KAFKA_LOG_DIRS=/d KAFKA_LOG_RETENTION_MS=-1`) {
		name, _, _ := strings.Cut(variable, "=")
		n, _, _ := load(t, nil, []string{variable}, "")
		if text := fmt.Sprint(n.Validate()); !strings.Contains(text, name) || strings.Contains(text, "hunter2") {
			t.Errorf("%s: %s", variable, text)
		}

		n, _, _ = load(t, []string{"--kafka-env=false"}, []string{variable}, "")
		if err := n.Validate(); (err == nil) != strings.HasPrefix(name, "KAFKA_") {
			t.Errorf("%s with --kafka-env=false: %v", variable, err)
		}
	}
}

func TestOtherProgramsVariablesStopNoNode(t *testing.T) {
	environ := strings.Fields(`CHRONIK_VERSION=1 CHRONIK_ORACLE=1 CHRONIK_TLS= KAFKA_SSL_CLIENT_AUTH=none KAFKA_NUM_PARTITIONS=2
		KAFKA_SECURITY_PROTOCOL=SSL KAFKA_SASL_MECHANISM=PLAIN KAFKA_SASL_PASSWORD=a KAFKA_LISTENERS=PLAINTEXT://:9092
		KAFKA_LISTENER_SECURITY_PROTOCOL_MAP=C:PLAINTEXT,SSL:SSL,SASL_PLAINTEXT:SASL_PLAINTEXT,SASL_SSL:SASL_SSL`)
	for _, name := range commandVariables {
		environ = append(environ, name+"=a")
	}
	for _, service := range []string{"CHRONIK", "CHRONIK_TLS", "CHRONIK_PEERS", "KAFKA", "KAFKA_LISTENER_NAME_A_SSL"} {
		for rest := range strings.FieldsSeq(`SERVICE_HOST=10.0.0.1 SERVICE_PORT=9092 SERVICE_PORT_SSL=9093 PORT=tcp://10.0.0.1:9092
			PORT_9092_TCP=tcp://10.0.0.1:9092 PORT_9092_TCP_ADDR=10.0.0.1 NAME=/app/broker ENV_CHRONIK_CERTS_DIR=/c`) {
			environ = append(environ, service+"_"+rest)
		}
	}

	n, _, _ := load(t, nil, environ, "")
	if err := n.Validate(); err != nil {
		t.Error(err)
	}
}

func TestASettingThatAsksForSafetyIsNotDroppedFromAFile(t *testing.T) {
	for file, want := range map[string]string{"certs-dir=/c": "--certs-dir", "data.dir=/d": "--data-dir",
		"create.topic.policy.class.name=com.example.Rules": "topic policies"} {
		if err := loadProperties(t, file).Validate(); !strings.Contains(fmt.Sprint(err), want) {
			t.Errorf("%s: %v", file, err)
		}
	}
	if err := loadProperties(t, "", "--config=tls.toml").Validate(); !strings.Contains(fmt.Sprint(err), "tls.toml") {
		t.Errorf("two files: %v", err)
	}
}

func TestTheImagesVariableMovesNoRecordsOutOfTheirVolume(t *testing.T) {
	for _, file := range []string{"data-dir='/volume'", "kafka-config.log.dirs='/volume'"} {
		for dir, refused := range map[string]bool{imageDataDir: true, "/volume": false, "/chosen": false} {
			n, _, _ := load(t, []string{"--config=chronik.toml"}, []string{"CHRONIK_DATA_DIR=" + dir}, file)
			if err := n.Validate(); (err != nil) != (refused && !n.hasStarted()) {
				t.Errorf("%s with %s: %v", file, dir, err)
			}
		}
	}
}
