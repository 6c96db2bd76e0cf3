// The list of subjects.
import type { JSX } from "preact";
import { useAbout } from "../../about";
import { link } from "../../address";
import { useRead } from "../../api";
import { count } from "../../format";
import { onSubject } from "../../permissions";
import type { SchemaSubjects } from "../../types";
import { Action } from "../../ui/action";
import { Figures, Page } from "../../ui/layout";
import { NotSetUp } from "../../ui/service";
import { Loaded } from "../../ui/states";
import { type Column, Table } from "../../ui/table";
import { Register, SetLevel } from "./actions";
import "./schemas.css";
import { Subject } from "./subject";
import { kindOf } from "./text";

export function Schemas({ path: [name] }: { path: string[] }): JSX.Element {
  if (!useAbout().registry) return <NotSetUp title="Schemas" service="The schema registry" setting="schema.registry.url=http://HOST:8081" />;
  return name === undefined ? <Subjects /> : <Subject name={name} />;
}

function Subjects(): JSX.Element {
  const subjects = useRead("schemas.list", {});
  const actions = subjects.data && (
    <>
      <Action label="Set default compatibility" needs={onSubject("ALTER_CONFIGS", "")}><SetLevel subject={null} current={subjects.data.level} /></Action>
      <Action label="Register schema" tone="primary"><Register /></Action>
    </>
  );
  return <Page title="Schemas" actions={actions}><Loaded of={subjects}>{(it) => <List {...it} />}</Loaded></Page>;
}

function List({ names, latest, level }: SchemaSubjects): JSX.Element {
  const known = new Map(Object.entries(latest));
  const subject: Column<string> = { title: "Subject", value: (name) => name, cell: (name) => <a href={link("schemas", name)}>{name}</a> };
  const details: Column<string>[] = [
    { title: "Type", value: (name) => kindOf(known.get(name)?.kind ?? "")?.title },
    { title: "Latest version", numeric: true, value: (name) => known.get(name)?.version },
    { title: "Schema id", numeric: true, value: (name) => known.get(name)?.id },
  ];
  return (
    <>
      <Figures of={{ Subjects: count(names.length), "Default compatibility": level ?? "–" }} />
      <Table name="subjects" rows={names} columns={[subject, ...(known.size ? details : [])]} search empty="Register a schema, or let a producer do it." />
    </>
  );
}
