#!/bin/sh
# Runs Keycloak on the loopback interface until it is interrupted. It needs Java 25 and Maven, and keeps no data.
#
#   sh test/support/sso/keycloak.sh PORT CONSOLE_URL [TOKEN_SECONDS]
#
# issuer    http://localhost:PORT/realms/company
# clients   chronik, with the secret console-secret and a service account, and the public chronik-cli
# users     ann, in payments and 199 other groups; bob, in payments and contractors; admin, for Keycloak itself
#
# Each password is the user's name. A refresh token works only once.
set -eu
usage="usage: keycloak.sh PORT CONSOLE_URL [TOKEN_SECONDS]"
port=${1:?$usage}
console=${2:?$usage}
seconds=${3:-60}
version=26.7.3
cache=${TMPDIR:-/tmp}/chronik-keycloak
home=$cache/keycloak-$version

if [ ! -d "$home" ]; then
  mkdir -p "$cache"
  part=$(mktemp -d "$cache/part.XXXXXX")
  mvn -q -B dependency:copy -Dartifact="org.keycloak:keycloak-quarkus-dist:$version:tar.gz" -DoutputDirectory="$part" >&2
  tar -xzf "$part"/*.tar.gz -C "$part"
  mv "$part/keycloak-$version" "$home"
  rm -r "$part"
fi

# user prints a user with a name and a list of groups.
user() {
  cat <<END
{"username": "$1", "enabled": true, "firstName": "$1", "lastName": "Example", "email": "$1@example.com", "emailVerified": true,
 "credentials": [{"type": "password", "value": "$1"}], "groups": [$2]}
END
}

mapper='{"name": "groups", "protocol": "openid-connect", "protocolMapper": "oidc-group-membership-mapper",
  "config": {"claim.name": "groups", "full.path": "false", "id.token.claim": "true"}}'
audience='{"name": "audience", "protocol": "openid-connect", "protocolMapper": "oidc-audience-mapper",
  "config": {"included.custom.audience": "chronik", "access.token.claim": "true"}}'
team='team-%03g-with-a-name-as-long-as-a-uuid'
mkdir -p "$home/data/import"
cat >"$home/data/import/company-realm.json" <<END
{"realm": "company", "enabled": true, "accessTokenLifespan": $seconds, "revokeRefreshToken": true, "oauth2DevicePollingInterval": 1,
 "groups": [$(seq -f "{\"name\": \"$team\"}," 199) {"name": "payments"}, {"name": "contractors"}],
 "users": [$(user ann "$(seq -f "\"$team\"," 199) \"payments\""), $(user bob '"payments", "contractors"')],
 "clients": [
  {"clientId": "chronik", "publicClient": false, "secret": "console-secret", "redirectUris": ["${console%/}/oidc-callback"],
   "attributes": {"pkce.code.challenge.method": "S256"}, "protocolMappers": [$mapper, $audience], "serviceAccountsEnabled": true},
  {"clientId": "chronik-cli", "publicClient": true, "redirectUris": ["http://127.0.0.1/oidc-callback"],
   "attributes": {"oauth2.device.authorization.grant.enabled": "true", "pkce.code.challenge.method": "S256"}, "protocolMappers": [$mapper]}]}
END

export KC_BOOTSTRAP_ADMIN_USERNAME=admin KC_BOOTSTRAP_ADMIN_PASSWORD=admin
export JAVA_OPTS="-Xmx512m -XX:TieredStopAtLevel=1 -XX:+UseSerialGC"
exec "$home/bin/kc.sh" start-dev --db dev-mem --import-realm --http-host 127.0.0.1 --http-port "$port"
