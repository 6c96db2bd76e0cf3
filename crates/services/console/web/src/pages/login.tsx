// The login, with Kafka credentials or by single sign-on.
import type { ComponentChildren, JSX } from "preact";
import { useEffect, useState } from "preact/hooks";
import { BASE, link } from "../address";
import { Failed, call, failed, reload } from "../api";
import logo from "../logo.svg";
import { ClusterChoice } from "../ui/clusters";
import { Field } from "../ui/fields";
import { Problem } from "../ui/states";

/** The tab keeps its address under this key while it is at the identity provider. */
const RETURN_TO = `${BASE}/return-to`;

/** A page without the navigation. */
export function Entrance({ children }: { children: ComponentChildren }): JSX.Element {
  return (
    <main class="login">
      <div class="card stack">
        <h1 class="row"><img src={logo} alt="" width={32} />Headwater</h1>
        <ClusterChoice />
        {children}
      </div>
    </main>
  );
}

export function Login(): JSX.Element {
  return <Entrance>{document.documentElement.dataset.login === "sso" ? <SingleSignOn /> : <Password />}</Entrance>;
}

export async function logOut(): Promise<void> {
  const provider = await call("session.logout", {}).catch(() => null);
  if (provider) location.assign(provider);
  else reload();
}

/** Without the second call, a lost cookie would bring the form back and give no reason. */
async function logIn(user: string, password: string): Promise<void> {
  await call("session.login", { user, password });
  await call("about", {}).catch((error) => {
    if (failed(error).status !== 401) return;
    const remedy = "Allow cookies. Consoles behind a load balancer need the same `session.keys`.";
    throw new Failed("The password is correct, but the console did not recognize your session.", remedy);
  });
}

function Password(): JSX.Element {
  const [user, setUser] = useState("");
  const [password, setPassword] = useState("");
  const [isBusy, setBusy] = useState(false);
  const [error, setError] = useState<Failed>();
  const send = async (event: Event): Promise<void> => {
    event.preventDefault();
    setBusy(true);
    await logIn(user, password).then(reload, (error) => setError(failed(error)));
    setBusy(false);
  };
  return (
    <form class="stack" onSubmit={send}>
      <p class="muted">Log in with your Kafka credentials. The cluster's ACLs decide what you see and do.</p>
      <Field label="User" value={user} set={setUser} autocomplete="username" required />
      <Field label="Password" type="password" value={password} set={setPassword} autocomplete="current-password" required />
      {error && <Problem error={error} />}
      <button type="submit" class="primary" disabled={isBusy}>Log in</button>
    </form>
  );
}

/** It waits for a click, because an automatic redirect would loop when a login fails. `failure` is that of the last attempt. */
function SingleSignOn({ failure }: { failure?: Failed }): JSX.Element {
  const [isBusy, setBusy] = useState(false);
  const [error, setError] = useState(failure);
  const begin = async (): Promise<void> => {
    setBusy(true);
    if (!failure) sessionStorage.setItem(RETURN_TO, location.href);
    await call("session.sso", {}).then((provider) => location.assign(provider), (error) => setError(failed(error)));
    setBusy(false);
  };
  return (
    <>
      <p class="muted">Log in with your organization's account. The cluster's ACLs decide what you see and do.</p>
      {error && <Problem error={error} />}
      <button type="button" class="primary" disabled={isBusy} onClick={begin}>Log in with single sign-on</button>
    </>
  );
}

export const isCallback = (path: string[]): boolean => path.join("/") === "login/callback";

/** The page to which the identity provider sends the browser back. */
export function LoginCallback(): JSX.Element {
  const [failure, setFailure] = useState<Failed>();
  useEffect(() => {
    const given = new URLSearchParams(location.search);
    // The code must not stay in the browser's history.
    history.replaceState(null, "", location.pathname);
    const answer = { state: given.get("state") ?? "", code: given.get("code"), iss: given.get("iss"), error: given.get("error") };
    const goBack = (): void => {
      const address = sessionStorage.getItem(RETURN_TO);
      sessionStorage.removeItem(RETURN_TO);
      location.replace(address?.startsWith(`${location.origin}/`) ? address : link());
    };
    call("session.callback", answer).then(goBack, (error) => setFailure(failed(error)));
  }, []);
  return <Entrance>{failure ? <SingleSignOn failure={failure} /> : <div class="loading" role="status">Logging in…</div>}</Entrance>;
}
