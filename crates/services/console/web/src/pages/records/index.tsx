// The records of a topic, the action that produces one, and the links to the topic's schemas.
import type { JSX } from "preact";
import { useEffect, useState } from "preact/hooks";
import { useAbout } from "../../about";
import { link, useParam } from "../../address";
import { useRead } from "../../api";
import { onTopic } from "../../permissions";
import { Action } from "../../ui/action";
import { Controls } from "./controls";
import { Detail } from "./detail";
import { ProduceForm } from "./produce";
import { type View, address, queryOf, queryOfRecord, shareAddress, show, useView } from "./query";
import { Live, Paged } from "./reading";
import "./records.css";
import { type Selected, SelectionBar } from "./resend";
import { useStored } from "./stored";

interface Props {
  topic: string;
  /** The count of the topic's partitions. */
  partitions: number;
}

/** The key keeps a selection from moving to another topic. */
export const Records = (props: Props): JSX.Element => <OfTopic key={props.topic} {...props} />;

function OfTopic({ topic, partitions }: Props): JSX.Element {
  const view = useView(topic);
  const [record, setRecord] = useParam("record");
  const [attempt, setAttempt] = useState(0);
  const [records, set] = useState<Selected[]>([]);
  const selection = useAbout().is_read_only ? undefined : { records, set };
  const query = queryOf(topic, view, useStored("files", topic));
  const retry = (): void => setAttempt((count) => count + 1);
  const isLive = view.from === "live";
  // A plain page reads again after a change. A filter may have taken minutes.
  useEffect(() => {
    if (isLive || view.filter) return;
    addEventListener("reload", retry);
    return () => removeEventListener("reload", retry);
  }, [isLive, view.filter]);
  const apply = (next: View): void => (address(topic, next) === address(topic, view) ? retry() : show(topic, view, next));
  const turn = (page: string): void => {
    show(topic, view, { ...view, page });
    scrollTo(0, 0);
  };
  const setColumns = (columns: string[]): void => apply({ ...view, columns: columns.join(",") });
  const common = { query, retry, selection, setColumns, addressOf: (record: string) => address(topic, view, record) };
  const key = JSON.stringify([query, attempt]);
  return (
    <div class="stack">
      <Controls topic={topic} view={view} partitions={partitions} apply={apply} />
      {isLive ? <Live key={key} {...common} /> : <Paged key={key} {...common} turn={turn} />}
      {selection && <SelectionBar query={query} selection={selection} />}
      {record && <Detail key={record} query={queryOfRecord(query, record)} record={record} partitions={partitions} address={shareAddress(topic, view, record)} closed={() => setRecord("")} />}
    </div>
  );
}

export function Produce({ topic, partitions }: Props): JSX.Element {
  return (
    <Action label="Produce" title={`Produce a record to ${topic}`} tone="primary" needs={onTopic("WRITE", topic)}>
      <ProduceForm topic={topic} partitions={partitions} />
    </Action>
  );
}

export function SchemaLinks({ topic }: { topic: string }): JSX.Element {
  const subjects = useRead("records/subjects", useAbout().registry ? { name: topic } : null).data ?? [];
  const one = (part: string, title: string): JSX.Element | false => subjects.includes(`${topic}-${part}`) && <a class="button" href={link("schemas", `${topic}-${part}`)}>{title}</a>;
  return <>{one("key", "Key schema")}{one("value", "Value schema")}</>;
}
