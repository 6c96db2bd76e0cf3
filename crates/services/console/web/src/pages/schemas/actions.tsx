// The changes of subjects. `headwater schema` neither sets a level nor deletes, so those dialogs show curl.
import type { JSX } from "preact";
import { useState } from "preact/hooks";
import { useAbout } from "../../about";
import { go, link } from "../../address";
import { Failed, call, failed } from "../../api";
import { command, quote } from "../../format";
import { onSubject } from "../../permissions";
import type { SchemaDraft, SchemaReference, SchemaVerdict, SchemaVersion } from "../../types";
import { Form } from "../../ui/action";
import { Check, Choice, Field } from "../../ui/fields";
import { positional } from "../../ui/service";
import { Problem } from "../../ui/states";
import { KINDS, indented } from "./text";

const LEVELS: Record<string, string> = {
  BACKWARD: "A new version reads the records of the version before it. Upgrade consumers first.",
  BACKWARD_TRANSITIVE: "A new version reads the records of all earlier versions. Upgrade consumers first.",
  FORWARD: "The version before it reads the records of a new version. Upgrade producers first.",
  FORWARD_TRANSITIVE: "All earlier versions read the records of a new version. Upgrade producers first.",
  FULL: "A new version and the version before it read each other's records.",
  FULL_TRANSITIVE: "A new version and all earlier versions read each other's records.",
  NONE: "The registry accepts any new version.",
};

const written = (it: SchemaReference): string => `${it.name}=${it.subject}:${it.version}`;

function reference(line: string): SchemaReference | undefined {
  const [, name, subject, version] = /^(.+?)=(.+):(\d{1,9})$/.exec(line) ?? [];
  return name && subject ? { name, subject, version: Number(version) } : undefined;
}

/** Registers the first version of a subject, or a version that starts from `base`. */
export function Register({ base }: { base?: SchemaVersion }): JSX.Element {
  const [subject, setSubject] = useState(base?.subject ?? "");
  const [kind, setKind] = useState(base?.kind ?? "AVRO");
  const [schema, setSchema] = useState(() => (base ? indented(base) : ""));
  const [used, setUsed] = useState(base?.references.map(written).join("\n") ?? "");
  const [checked, setChecked] = useState<{ of: string; outcome: SchemaVerdict | Failed }>();
  const lines = used.split("\n").map((line) => line.trim()).filter(Boolean);
  const wrong = lines.find((line) => !reference(line));
  const draft: SchemaDraft = { subject, kind, schema, references: lines.flatMap((line) => reference(line) ?? []) };
  const isWhole = !!subject && !!schema.trim() && !wrong;
  const check = async (): Promise<SchemaVerdict | Failed> => {
    const outcome = await call("schemas.check", draft).catch(failed);
    setChecked({ of: JSON.stringify(draft), outcome });
    return outcome;
  };
  const run = async (): Promise<string> => {
    setChecked(undefined);
    const { id } = await call("schemas.register", draft).catch(async (error: Failed) => {
      // The check gives the reasons one by one.
      const outcome = error.status === 409 && (await check());
      throw outcome && "messages" in outcome && outcome.messages.length ? new Failed("The registry rejected the schema.") : error;
    });
    go(link("schemas", subject));
    return `Registered the schema with id ${id} under ${subject}.`;
  };
  const options = ["--type", kind.toLowerCase(), ...lines.map((line) => `--reference=${line}`)];
  // A line of the schema must not end the shell's here-document.
  let end = "EOF";
  while (schema.includes(end)) end += end;
  const line = `${command("schema", "register", ...options, ...positional(subject), "-")} <<'${end}'\n${schema}\n${end}`;
  return (
    <div class="register">
      <Form submit="Register" command={line} disabled={!isWhole} needs={subject ? onSubject("WRITE", subject) : []} run={run}>
        <div class="fields">
          {!base && <Field label="Subject" hint="orders-value is for the values of the topic orders." value={subject} set={setSubject} required />}
          <Choice label="Type" value={kind} set={setKind} options={KINDS.map((it) => [it.name, it.title] as const)} />
        </div>
        <Field label="Schema" lines={10} value={schema} set={setSchema} required />
        <Field label="References" lines={2} placeholder="money.proto=money:1" hint="The schemas that this one uses, one on each line." error={wrong && `Write NAME=SUBJECT:VERSION instead of ${wrong}`} value={used} set={setUsed} />
        <div class="row"><button type="button" disabled={!isWhole} onClick={check}>Check compatibility</button></div>
        {checked?.of === JSON.stringify(draft) && <Verdict of={checked.outcome} />}
      </Form>
    </div>
  );
}

function Verdict({ of }: { of: SchemaVerdict | Failed }): JSX.Element {
  if (of instanceof Failed) return <Problem error={of} />;
  return (
    <div class={`notice ${of.is_compatible ? "good" : "bad"}`} role="status">
      <strong>This schema is {of.is_compatible ? "" : "not "}compatible.</strong>
      {of.messages.length > 0 && <ul>{of.messages.map((it, index) => <li key={index}>{it}</li>)}</ul>}
    </div>
  );
}

/** Sets the level of a subject, or with `null` that of the registry. */
export function SetLevel({ subject, current }: { subject: string | null; current: string | null }): JSX.Element {
  const [level, setLevel] = useState(current ?? "BACKWARD");
  const url = quote(useAbout().registry + (subject === null ? link("config") : link("config", subject)));
  const body = quote(JSON.stringify({ compatibility: level }));
  const line = level ? `curl -X PUT -H 'Content-Type: application/json' -d ${body} ${url}` : `curl -X DELETE ${url}`;
  const run = async (): Promise<string> => {
    await call("schemas.set_level", { subject, level: level || null });
    return `${subject ?? "The registry"} now uses ${level ? `${level} compatibility` : "the default compatibility"}.`;
  };
  const removal = subject !== null && current ? [["", "The registry's default"] as const] : [];
  return (
    <Form submit="Set" command={line} run={run}>
      <Choice label="Compatibility level" hint={LEVELS[level]} value={level} set={setLevel} options={[...Object.keys(LEVELS), ...removal]} />
    </Form>
  );
}

export function Delete({ subject }: { subject: string }): JSX.Element {
  const [isPermanent, setPermanent] = useState(false);
  const url = useAbout().registry + link("subjects", subject);
  const urls = isPermanent ? [url, `${url}?permanent=true`] : [url];
  const run = async (): Promise<string> => {
    await call("schemas.delete", { subject, is_permanent: isPermanent });
    go(link("schemas"));
    return `Deleted the subject ${subject}.`;
  };
  return (
    <Form submit="Delete" command={`curl -X DELETE ${urls.map(quote).join(" ")}`} confirm={subject} run={run}>
      <p>This deletes all versions. {isPermanent ? "Consumers can no longer read the records that use these schemas." : "Consumers can still look up the schemas by id (soft delete)."}</p>
      <Check label="Delete permanently (hard delete)" value={isPermanent} set={setPermanent} />
    </Form>
  );
}
