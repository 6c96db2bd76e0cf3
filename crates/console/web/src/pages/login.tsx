// The login with Kafka credentials.
import type { JSX } from "preact";
import { useState } from "preact/hooks";
import { Failed, call, failed, reload } from "../api";
import logo from "../logo.svg";
import { Field } from "../ui/fields";
import { Problem } from "../ui/states";

/** A login holds in one console only. Without this check the form would come back and give no reason. */
async function logIn(user: string, password: string): Promise<void> {
  await call("session.login", { user, password });
  await call("about", {}).catch((error) => {
    if (failed(error).status !== 401) return;
    const remedy = "Allow cookies. Behind a load balancer, turn sticky sessions on.";
    throw new Failed("The password is right, but the next request reached a console that does not know the login.", remedy);
  });
}

export function Login(): JSX.Element {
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
    <main class="login">
      <form class="card" onSubmit={send}>
        <h1 class="row"><img src={logo} alt="" width={32} />Headwater</h1>
        <p class="muted">Log in with your Kafka credentials. The cluster's ACLs decide what you see and do.</p>
        <Field label="User" value={user} set={setUser} autocomplete="username" required />
        <Field label="Password" type="password" value={password} set={setPassword} autocomplete="current-password" required />
        {error && <Problem error={error} />}
        <button type="submit" class="primary" disabled={isBusy}>Log in</button>
      </form>
    </main>
  );
}
