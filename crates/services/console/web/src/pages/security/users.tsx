// The users with SCRAM passwords. The equal command reads the password from standard input, so it never shows it.
import type { JSX } from "preact";
import { useState } from "preact/hooks";
import { link } from "../../address";
import { call, useRead } from "../../api";
import { command } from "../../format";
import { onCluster } from "../../permissions";
import { Action, Form } from "../../ui/action";
import { Field } from "../../ui/fields";
import { Badge } from "../../ui/layout";
import { Loaded } from "../../ui/states";
import { Table } from "../../ui/table";

/** The command line would take a name that begins with a hyphen for an option. */
const plain = (name: string): string[] => (name.startsWith("-") ? ["--", name] : [name]);

export function Users(): JSX.Element {
  return (
    <Loaded of={useRead("users.list", {}, 5000)}>
      {(users) => (
        <Table
          name="users"
          rows={users}
          id={(it) => it.name}
          search={<Action label="Create user" tone="primary" needs={onCluster("ALTER")}><Password taken={users.map((it) => it.name)} /></Action>}
          empty="The cluster stores no SCRAM passwords. Users of PLAIN, OAuth or certificates do not appear here."
          columns={[
            { title: "User", value: (it) => it.name },
            { title: "Mechanisms", cell: (it) => <div class="row">{it.mechanisms.map((name) => <Badge key={name}>{name}</Badge>)}</div> },
            { title: "Permissions", cell: (it) => <a href={`${link("security", "acls")}?${new URLSearchParams({ "ACLs.search": `User:${it.name}` })}`}>ACLs</a> },
            {
              title: "Actions",
              numeric: true,
              cell: ({ name }) => (
                <div class="row end">
                  <Action label="Set password" title={`Set the password of ${name}`} needs={onCluster("ALTER")}><Password user={name} /></Action>
                  <Action label="Delete" title={`Delete user ${name}`} tone="danger" needs={onCluster("ALTER")}><Delete name={name} /></Action>
                </div>
              ),
            },
          ]}
        />
      )}
    </Loaded>
  );
}

function Password({ user, taken = [] }: { user?: string; taken?: string[] }): JSX.Element {
  const [name, setName] = useState(user ?? "");
  const [password, setPassword] = useState("");
  const [again, setAgain] = useState("");
  const isTaken = taken.includes(name);
  const run = async (): Promise<string> => {
    await call("users.set", { name, password, is_new: !user });
    return user ? `${name} has a new password.` : `Created user ${name}.`;
  };
  return (
    <Form submit={user ? "Set password" : "Create"} command={command("user", "set", "--password-file", "-", ...plain(name || "NAME"))} disabled={!name || isTaken || !password || password !== again} run={run}>
      {!user && <Field label="Name" value={name} set={setName} error={isTaken ? "This user already exists." : null} hint="Without the User: prefix. A new user has no permissions until you add ACLs." />}
      <div class="fields">
        <Field label="Password" type="password" autocomplete="new-password" value={password} set={setPassword} hint="For SCRAM-SHA-256 and SCRAM-SHA-512." />
        <Field label="Repeat the password" type="password" autocomplete="new-password" value={again} set={setAgain} error={password.startsWith(again) ? null : "The passwords differ."} />
      </div>
    </Form>
  );
}

function Delete({ name }: { name: string }): JSX.Element {
  const run = async (): Promise<string> => {
    await call("users.delete", { name });
    return `Deleted user ${name}.`;
  };
  return (
    <Form submit="Delete" confirm={name} command={command("user", "delete", ...plain(name))} run={run}>
      <p>The user loses its connections and its delegation tokens. Its ACLs and its quotas stay.</p>
    </Form>
  );
}
