// The limits on the rates of users, client ids and addresses.
import type { JSX } from "preact";
import { useState } from "preact/hooks";
import { call, useRead } from "../../api";
import { bytes, command, rate } from "../../format";
import { onCluster } from "../../permissions";
import type { Quota } from "../../types";
import { Action, Form } from "../../ui/action";
import { Choice, Field } from "../../ui/fields";
import { Loaded } from "../../ui/states";
import { Table } from "../../ui/table";

const KINDS: Record<string, string> = { user: "User", "client-id": "Client id", ip: "IP address" };
const NEEDS = onCluster("ALTER_CONFIGS");
const perSecond = (value: number): string => `${bytes(value)}/s`;

const LIMITS = [
  { name: "producer_byte_rate", title: "Produce", unit: "bytes per second", format: perSecond },
  { name: "consumer_byte_rate", title: "Consume", unit: "bytes per second", format: perSecond },
  { name: "request_percentage", title: "Request time", unit: "percent of one thread", format: (value: number) => `${value}%` },
  { name: "controller_mutation_rate", title: "Controller mutations", unit: "partitions created or deleted per second", format: rate },
  { name: "connection_creation_rate", title: "Connections", unit: "new connections per second", format: rate, isOfAddress: true },
];

const parts = (entity: Quota["entity"]): [string, string | null][] => Object.entries(entity).toReversed().map(([kind, name]) => [kind, name ?? null]);
const label = (entity: Quota["entity"]): string => parts(entity).map(([kind, name]) => `${kind}=${name ?? "<default>"}`).join(", ");

function line({ entity, limits }: Quota): string {
  const clients = parts(entity).flatMap(([kind, name]) => (name === null ? [`--default-${kind}`] : name.startsWith("-") ? [`--${kind}=${name}`] : [`--${kind}`, name]));
  const values = Object.entries(limits).map(([name, value]) => `${name}=${value ?? "none"}`);
  return command("quota", "set", ...clients, ...(values.length ? values : ["QUOTA=VALUE"]));
}

export function Quotas(): JSX.Element {
  return (
    <Loaded of={useRead("quotas.list", {}, 5000)}>
      {(quotas) => (
        <Table
          name="quotas"
          rows={quotas}
          id={(it) => JSON.stringify(it.entity)}
          search={<Action label="Set a quota" tone="primary" needs={NEEDS}><Edit all={quotas} /></Action>}
          empty="A quota throttles a client that exceeds it."
          columns={[
            { title: "Clients", value: (it) => label(it.entity) },
            ...LIMITS.map(({ name, title, format }) => ({
              title,
              numeric: true,
              value: (it: Quota) => it.limits[name],
              cell: (it: Quota) => (it.limits[name] == null ? null : format(it.limits[name])),
            })),
            {
              title: "Actions",
              numeric: true,
              cell: (it) => (
                <div class="row end">
                  <Action label="Change" title={`Change the quota of ${label(it.entity)}`} needs={NEEDS}><Edit all={quotas} old={it} /></Action>
                  <Action label="Remove" title={`Remove the quota of ${label(it.entity)}`} tone="danger" needs={NEEDS}><Remove old={it} /></Action>
                </div>
              ),
            },
          ]}
        />
      )}
    </Loaded>
  );
}

/** Reads a number above 0. Bytes may have a unit, as on the command line. */
function parse(name: string, text: string): number {
  const [, digits, unit] = /^([\d.]+) *([kmg]i?b)?$/.exec(text.trim().toLowerCase()) ?? [];
  if (!unit) return Number(digits) || NaN;
  const size = (unit.includes("i") ? 1024 : 1000) ** ("kmg".indexOf(unit.charAt(0)) + 1);
  return (name.endsWith("byte_rate") && Math.round(Number(digits) * size)) || NaN;
}

function Edit(props: { all: Quota[]; old?: Quota }): JSX.Element {
  // The form keeps the limits with which it was opened.
  const [{ all, old }] = useState(props);
  const [kinds, setKinds] = useState("user");
  const [names, setNames] = useState<Record<string, string>>({});
  const [texts, setTexts] = useState<Record<string, string>>({});
  const entity = old?.entity ?? Object.fromEntries(kinds.split(" ").toReversed().map((kind) => [kind, names[kind] || null]));
  const offered = LIMITS.filter((it) => !!it.isOfAddress === "ip" in entity);
  // Only the limits that the user has touched change.
  const limits: Quota["limits"] = {};
  for (const { name } of offered) {
    const text = texts[name]?.trim();
    if (text) limits[name] = parse(name, text);
    else if (text === "" && old?.limits[name] != null) limits[name] = null;
  }
  const values = Object.values(limits);
  const run = async (): Promise<string> => {
    const was = (old ?? all.find((it) => JSON.stringify(it.entity) === JSON.stringify(entity)))?.limits ?? {};
    await call("quotas.set", { quota: { entity, limits }, was });
    return `Set the quota of ${label(entity)}.`;
  };
  return (
    <Form submit="Set" command={line({ entity, limits })} disabled={!values.length || values.some((it) => it !== null && !Number.isFinite(it))} run={run}>
      {!old && (
        <div class="fields">
          <Choice label="Applies to" value={kinds} set={setKinds} options={[["user", "A user"], ["client-id", "A client id"], ["user client-id", "A client id of a user"], ["ip", "An IP address"]]} />
          {kinds.split(" ").map((kind) => (
            <Field key={kind} label={KINDS[kind] ?? kind} value={names[kind] ?? ""} set={(name) => setNames({ ...names, [kind]: name })} placeholder="<default>" hint="Leave it empty to set the default quota." />
          ))}
        </div>
      )}
      <div class="fields" style={{ gridTemplateColumns: "repeat(auto-fit, minmax(220px, 1fr))" }}>
        {offered.map(({ name, title, unit }) => (
          <Field
            key={name}
            label={title}
            value={texts[name] ?? String(old?.limits[name] ?? "")}
            set={(text) => setTexts({ ...texts, [name]: text })}
            placeholder="No limit"
            hint={`In ${unit}${name.endsWith("byte_rate") ? ", such as 10MiB" : ""}.`}
            error={Number.isNaN(limits[name]) ? "Enter a number above 0." : null}
          />
        ))}
      </div>
      <p class="muted">Each broker enforces the limits separately.</p>
    </Form>
  );
}

function Remove({ old: { entity, limits } }: { old: Quota }): JSX.Element {
  const change = { entity, limits: Object.fromEntries(Object.keys(limits).map((name) => [name, null])) };
  const run = async (): Promise<string> => {
    await call("quotas.set", { quota: change, was: limits });
    return `Removed the quota of ${label(entity)}.`;
  };
  return (
    <Form submit="Remove" confirm={parts(entity)[0]?.[1] ?? "default"} command={line(change)} run={run}>
      <p>These clients then get the default quota, if there is one.</p>
    </Form>
  );
}
