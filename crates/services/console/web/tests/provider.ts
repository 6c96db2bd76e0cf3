// A certified OpenID Connect provider on loopback. Its built-in pages load fonts from another host, so it gets plain ones.
import { execFileSync } from "node:child_process";
import { generateKeyPairSync, randomUUID } from "node:crypto";
import { once } from "node:events";
import { readFileSync } from "node:fs";
import type { IncomingMessage, ServerResponse } from "node:http";
import { createServer } from "node:https";
import type { AddressInfo } from "node:net";
import { join } from "node:path";
import Provider from "oidc-provider";

/** It has characters that a client must encode. */
export const CLIENT_SECRET = "a secret:+%/&";

export interface IdentityProvider {
  issuer: string;
  /** The file of its self-signed certificate. */
  certificate: string;
  /** Replaces the signing key, and forgets all logins. */
  rotate: () => void;
  stop: () => Promise<void>;
  resume: () => Promise<void>;
}

const html = (body: string): string => `<!doctype html><html lang="en"><title>Provider</title><link rel="icon" href="data:,">${body}</html>`;
const LOGIN = html(`<form><label>Account <input name="account"></label><button name="answer" value="allow">Allow</button><button name="answer" value="deny">Deny</button></form>`);

function newProvider(issuer: string, consoleUrl: string): Provider {
  const key = generateKeyPairSync("rsa", { modulusLength: 2048 }).privateKey.export({ format: "jwk" });
  return new Provider(issuer, {
    clients: [{ client_id: "console", client_secret: CLIENT_SECRET, redirect_uris: [`${consoleUrl}/login/callback`], post_logout_redirect_uris: [`${consoleUrl}/`] }],
    jwks: { keys: [{ ...key, kid: randomUUID() }] },
    cookies: { keys: [randomUUID()] },
    pkce: { required: () => true },
    ttl: { AccessToken: 600, Grant: 600, IdToken: 600, Interaction: 600, Session: 600 },
    claims: { email: ["email", "email_verified"], profile: ["name"] },
    findAccount: (_, sub) => ({ accountId: sub, claims: () => ({ sub, email: `${sub}@example.test`, email_verified: sub !== "unverified" }) }),
    renderError: (context, { error }) => void (context.body = html(error)),
    features: {
      devInteractions: { enabled: false },
      rpInitiatedLogout: {
        logoutSource: (context, form) => void (context.body = html(`${form}<button form="op.logoutForm" name="logout" value="yes">Sign out</button>`)),
        postLogoutSuccessSource: (context) => void (context.body = html("Signed out")),
      },
    },
  });
}

/** The page at which a person names an account, and gives or denies consent. */
async function interact(provider: Provider, request: IncomingMessage, answer: ServerResponse): Promise<void> {
  const given = new URLSearchParams(request.url?.split("?")[1]);
  if (!given.has("answer")) return void answer.writeHead(200, { "content-type": "text/html" }).end(LOGIN);
  if (given.get("answer") === "deny") return provider.interactionFinished(request, answer, { error: "access_denied" });
  const accountId = given.get("account") ?? "";
  const grant = new provider.Grant({ accountId, clientId: "console" });
  grant.addOIDCScope("openid profile email");
  return provider.interactionFinished(request, answer, { login: { accountId }, consent: { grantId: await grant.save() } });
}

/** Its host differs from the console's, so the browser treats it as another site. */
export async function startProvider(directory: string, consoleUrl: string): Promise<IdentityProvider> {
  const [key, certificate] = [join(directory, "provider.key"), join(directory, "provider.pem")];
  const subject = ["-subj", "/CN=provider", "-addext", "subjectAltName=DNS:localhost", "-addext", "basicConstraints=CA:FALSE"];
  execFileSync("openssl", ["req", "-x509", "-newkey", "rsa:2048", "-noenc", ...subject, "-keyout", key, "-out", certificate], { stdio: "ignore" });
  const server = createServer({ key: readFileSync(key), cert: readFileSync(certificate) });
  const listen = async (port: number): Promise<void> => void (await once(server.listen(port, "127.0.0.1"), "listening"));
  await listen(0);
  const { port } = server.address() as AddressInfo;
  const issuer = `https://localhost:${port}`;
  let provider = newProvider(issuer, consoleUrl);
  server.on("request", (request, answer) => {
    const work = request.url?.startsWith("/interaction/") ? interact(provider, request, answer) : provider.callback()(request, answer);
    work.catch((error) => answer.writeHead(500).end(String(error)));
  });
  return {
    issuer,
    certificate,
    rotate: () => void (provider = newProvider(issuer, consoleUrl)),
    stop: () => new Promise((closed) => server.close(() => closed()).closeAllConnections()),
    resume: () => listen(port),
  };
}
