// The login with Kafka credentials.
import type { JSX } from "preact";
import { useState } from "preact/hooks";
import { type Failed, call, failed, reload } from "../api";
import logo from "../logo.svg";
import { Field } from "../ui/fields";
import { Problem } from "../ui/states";

export function Login(): JSX.Element {
  const [user, setUser] = useState("");
  const [password, setPassword] = useState("");
  const [isBusy, setBusy] = useState(false);
  const [error, setError] = useState<Failed>();
  const send = async (event: Event): Promise<void> => {
    event.preventDefault();
    setBusy(true);
    await call("session.login", { user, password }).then(reload, (error) => setError(failed(error)));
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
