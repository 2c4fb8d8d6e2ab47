// An identity provider on 127.0.0.1: node provider.mjs PACKAGE_DIRECTORY REDIRECT_URI... It prints its issuer.
// Any user name logs in. `/test` changes `options` with its JSON body, and returns the tokens and the events so far.
import { generateKeyPairSync } from "node:crypto";
import { once } from "node:events";
import { createServer } from "node:http";
import { text } from "node:stream/consumers";
import { pathToFileURL } from "node:url";

const [directory, ...uris] = process.argv.slice(2);
const { default: Provider } = await import(pathToFileURL(`${directory}/lib/index.js`));
const RESOURCE = "urn:kafka";
const options = {};
const seen = { tokens: [], events: [] };

const server = createServer().listen(0, "127.0.0.1");
await once(server, "listening");
const issuer = `http://127.0.0.1:${server.address().port}`;

// The package's own pages would load fonts from the internet.
const provider = new Provider(issuer, {
  clients: [
    {
      client_id: "ottla",
      client_secret: "console-secret",
      grant_types: ["authorization_code", "refresh_token"],
      redirect_uris: uris,
      post_logout_redirect_uris: uris,
    },
  ],
  jwks: { keys: [generateKeyPairSync("rsa", { modulusLength: 2048 }).privateKey.export({ format: "jwk" })] },
  cookies: { keys: ["of the tests"] },
  pkce: { required: () => true },
  claims: { openid: ["sub"], profile: ["name"], email: ["email"] },
  findAccount: (_, sub) => ({ accountId: sub, claims: () => ({ sub, name: `${sub.toUpperCase()} of Example` }) }),
  issueRefreshToken: () => true,
  rotateRefreshToken: true,
  renderError: (context, error) => (context.body = error),
  features: {
    devInteractions: { enabled: false },
    revocation: { enabled: true },
    rpInitiatedLogout: {
      logoutSource: (context, form) =>
        (context.body = `${form}<button form="op.logoutForm" name="logout" value="yes">Sign out</button>`),
      postLogoutSuccessSource: (context) => (context.body = "Signed out"),
    },
    resourceIndicators: {
      defaultResource: () => RESOURCE,
      useGrantedResource: () => true,
      getResourceServerInfo: () => ({
        scope: "",
        audience: options.audience,
        accessTokenFormat: options.format,
        accessTokenTTL: options.seconds,
      }),
    },
  },
});

provider.use(async (context, next) => {
  if (context.path === "/test") {
    Object.assign(options, JSON.parse(await text(context.req)));
    context.body = seen;
  } else if (options.isDown) context.status = 503;
  else if (options.refusesRefresh && context.path === "/token") {
    options.refusesRefresh = false;
    Object.assign(context, { status: 400, body: { error: "invalid_grant" } });
  } else if (context.path.startsWith("/interaction/")) await interact(context);
  else await next();
});

provider.on("grant.success", ({ body, oidc }) => {
  seen.tokens.push(...[body.access_token, body.refresh_token, body.id_token].filter(Boolean));
  seen.events.push(oidc.params.grant_type);
});
provider.on("refresh_token.destroyed", () => seen.events.push("revocation"));

async function interact(context) {
  const { req, res } = context;
  const { session } = await provider.interactionDetails(req, res);
  const accountId = session?.accountId ?? new URLSearchParams(await text(req)).get("user");
  if (!accountId) {
    context.body = '<form method="post"><input name="user"><button>Sign in</button></form>';
    return;
  }
  const grant = new provider.Grant({ accountId, clientId: "ottla" });
  grant.addOIDCScope("openid profile email");
  const result = { login: { accountId }, consent: { grantId: await grant.save() } };
  context.status = 303;
  context.redirect(await provider.interactionResult(req, res, result));
}

server.on("request", provider.callback());
console.log(issuer);
