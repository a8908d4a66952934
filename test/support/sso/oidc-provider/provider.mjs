// Runs oidc-provider on the loopback interface, with the clients and users of ../keycloak.sh. Any password is right.
//
//   sh test/support/sso/oidc-provider/run.sh PORT CONSOLE_URL TOKEN_SECONDS
//
// Two of its defaults differ from Keycloak's. A scope's claims are only in UserInfo unless a client requests them for the
// ID token, and offline_access needs prompt=consent. POST /test/ACTION?user=&group= runs one of the actions below.
import { generateKeyPairSync } from "node:crypto";
import { createServer } from "node:http";
import Provider from "oidc-provider";
import MemoryAdapter from "oidc-provider/lib/adapters/memory_adapter.js";

const [port, consoleURL, seconds] = process.argv.slice(2);
const issuer = `http://localhost:${port}`;

const teams = Array.from({ length: 199 }, (_, i) => `team-${i + 100}-with-a-name-as-long-as-a-uuid`);
const groups = { ann: [...teams, "payments"], bob: ["payments", "contractors"] };

const clients = [
  {
    client_id: "chronik",
    client_secret: "console-secret",
    redirect_uris: [`${consoleURL}/oidc-callback`],
    grant_types: ["authorization_code", "refresh_token", "client_credentials"],
  },
  {
    client_id: "chronik-cli",
    application_type: "native",
    token_endpoint_auth_method: "none",
    redirect_uris: ["http://127.0.0.1/oidc-callback"],
    grant_types: ["authorization_code", "refresh_token", "urn:ietf:params:oauth:grant-type:device_code"],
  },
];

function findAccount(_, name) {
  return groups[name] && { accountId: name, claims: () => ({ sub: name, preferred_username: name, groups: groups[name] }) };
}

// withNewKey returns the request handler of a provider with a new signing key. All of them share their sessions.
function withNewKey() {
  const key = generateKeyPairSync("rsa", { modulusLength: 2048 }).privateKey.export({ format: "jwk" });
  const provider = new Provider(issuer, {
    clients,
    findAccount,
    adapter: (model) => new MemoryAdapter(model),
    jwks: { keys: [key] },
    claims: { openid: ["sub"], profile: ["preferred_username"], groups: ["groups"] },
    ttl: { IdToken: Number(seconds) },
    rotateRefreshToken: true,
    features: {
      claimsParameter: { enabled: true },
      clientCredentials: { enabled: true },
      deviceFlow: { enabled: true },
      revocation: { enabled: true },
      resourceIndicators: {
        defaultResource: (ctx) => (ctx.oidc.params.grant_type === "client_credentials" ? "urn:chronik" : undefined),
        getResourceServerInfo: () => ({ scope: "", audience: "chronik", accessTokenFormat: "jwt" }),
      },
    },
  });
  provider.on("server_error", (_, error) => console.error(error));

  // The built-in pages would load a font from the internet.
  provider.use(async (ctx, next) => {
    await next();
    if (typeof ctx.body === "string") ctx.body = ctx.body.replace(/@import url\(.*?\);/g, "");
  });
  return provider.callback();
}

let handle = withNewKey();
const actions = {
  "/test/replace-key": () => (handle = withNewKey()),
  "/test/remove-member": ({ user, group }) => (groups[user] = groups[user].filter((name) => name !== group)),
  "/test/delete-user": ({ user }) => delete groups[user],
};

createServer((request, response) => {
  const url = new URL(request.url, issuer);
  const action = actions[url.pathname];
  if (!action) return handle(request, response);

  action(Object.fromEntries(url.searchParams));
  response.end();
}).listen(port, "127.0.0.1");
