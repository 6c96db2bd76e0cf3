// One subject: a version's text, or its differences from another.
import type { JSX } from "preact";
import { useMemo } from "preact/hooks";
import { link, useParam } from "../../address";
import { useRead } from "../../api";
import { onSubject } from "../../permissions";
import type { SchemaReference, SchemaSubject, SchemaVersion } from "../../types";
import { Action } from "../../ui/action";
import { Choice } from "../../ui/fields";
import { Card, Code, Figures, Page } from "../../ui/layout";
import { Loaded } from "../../ui/states";
import { type Column, Table } from "../../ui/table";
import { Delete, Register, SetLevel } from "./actions";
import { Differences, indented, kindOf } from "./text";

const REFERENCES: Column<SchemaReference>[] = [
  { title: "Name", value: (it) => it.name },
  { title: "Subject", value: (it) => it.subject, cell: (it) => <a href={`${link("schemas", it.subject)}?version=${it.version}`}>{it.subject}</a> },
  { title: "Version", numeric: true, value: (it) => it.version },
];

export function Subject({ name }: { name: string }): JSX.Element {
  const subject = useRead("schemas.subject", { name });
  const [wanted, setWanted] = useParam("version");
  const number = Number(wanted) || subject.data?.versions.at(-1);
  const version = useRead("schemas.version", subject.data && number ? { subject: name, version: number } : null);
  const actions = subject.data && (
    <>
      {version.data && <Action label="New version" tone="primary" needs={onSubject("WRITE", name)}><Register base={version.data} /></Action>}
      <Action label="Set compatibility" needs={onSubject("ALTER_CONFIGS", name)}><SetLevel subject={name} current={subject.data.has_own_level ? subject.data.level : null} /></Action>
      <Action label="Delete" title={`Delete ${name}`} tone="danger" needs={onSubject("DELETE", name)}><Delete subject={name} /></Action>
    </>
  );
  return (
    <Page title={name} within={["Schemas", link("schemas")]} actions={actions}>
      <Loaded of={subject}>
        {(subject) => (
          <>
            <Facts subject={subject} version={version.data} />
            <Card title="Schema" actions={<Versions all={subject.versions} shown={number} show={setWanted} />}>
              <Loaded of={version}>{(version) => <Text version={version} />}</Loaded>
            </Card>
            {!!version.data?.references.length && (
              <Card title="References"><Table name="references" rows={version.data.references} columns={REFERENCES} empty="" /></Card>
            )}
          </>
        )}
      </Loaded>
    </Page>
  );
}

function Facts({ subject, version }: { subject: SchemaSubject; version?: SchemaVersion }): JSX.Element {
  const facts = {
    Type: kindOf(version?.kind ?? "")?.title ?? version?.kind ?? "–",
    "Schema id": version?.id ?? "–",
    Versions: subject.versions.length,
    [subject.has_own_level ? "Compatibility" : "Compatibility (default)"]: subject.level ?? "–",
    Topic: subject.topic ? <a href={link("topics", subject.topic)}>{subject.topic}</a> : "–",
  };
  return <Figures of={facts} />;
}

function Versions({ all, shown, show }: { all: number[]; shown?: number; show: (version: string) => void }): JSX.Element {
  const [other, setOther] = useParam("compare");
  const options = all.toReversed().map((it, index) => [String(it), index ? String(it) : `${it} (latest)`] as const);
  return (
    <div class="row versions">
      <Choice label="Version" value={String(shown)} set={show} options={options} />
      {all.length > 1 && <Choice label="Compare with" value={other} set={setOther} options={[["", "Nothing"], ...options]} />}
    </div>
  );
}

function Text({ version }: { version: SchemaVersion }): JSX.Element {
  const number = Number(useParam("compare")[0]);
  const other = useRead("schemas.version", number ? { subject: version.subject, version: number } : null);
  const text = useMemo(() => indented(version), [version]);
  if (!number) return <div class="schema"><Code text={text} /></div>;
  return (
    <Loaded of={other}>
      {(other) => (other.version < version.version ? <Differences from={other} to={version} /> : <Differences from={version} to={other} />)}
    </Loaded>
  );
}
