// The records of a topic, and the action that produces one.
import type { JSX } from "preact";
import { useEffect, useState } from "preact/hooks";
import { useParam } from "../../address";
import { Action } from "../../ui/action";
import { Controls } from "./controls";
import { Detail } from "./detail";
import { ProduceForm } from "./produce";
import { type View, address, queryOf, queryOfRecord, shareAddress, show, useView } from "./query";
import { Live, Paged } from "./reading";
import "./records.css";

interface Props {
  topic: string;
  /** The count of the topic's partitions. */
  partitions: number;
}

export function Records({ topic, partitions }: Props): JSX.Element {
  const view = useView();
  const [record, setRecord] = useParam("record");
  const [attempt, setAttempt] = useState(0);
  const query = queryOf(topic, view);
  const retry = (): void => setAttempt((count) => count + 1);
  const isLive = view.from === "live";
  // A plain page reads again after a change. A filter may have taken minutes.
  useEffect(() => {
    if (isLive || view.filter) return;
    addEventListener("reload", retry);
    return () => removeEventListener("reload", retry);
  }, [isLive, view.filter]);
  const apply = (next: View): void => (address(topic, next) === address(topic, view) ? retry() : show(topic, next));
  const turn = (page: string): void => {
    show(topic, { ...view, page });
    scrollTo(0, 0);
  };
  const common = { query, retry, addressOf: (record: string) => address(topic, view, record) };
  const key = JSON.stringify([query, attempt]);
  return (
    <div class="stack">
      <Controls view={view} partitions={partitions} apply={apply} />
      {isLive ? <Live key={key} {...common} /> : <Paged key={key} {...common} turn={turn} />}
      {record && <Detail key={record} query={queryOfRecord(query, record)} record={record} partitions={partitions} address={shareAddress(topic, view, record)} closed={() => setRecord("")} />}
    </div>
  );
}

export function Produce({ topic, partitions }: Props): JSX.Element {
  return (
    <Action label="Produce" title={`Produce a record to ${topic}`} tone="primary">
      <ProduceForm topic={topic} partitions={partitions} />
    </Action>
  );
}
