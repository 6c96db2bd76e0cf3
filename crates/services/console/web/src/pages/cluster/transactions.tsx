// The open transactions, and those that no coordinator will end.
import type { JSX } from "preact";
import { useRead } from "../../api";
import { command, count, duration } from "../../format";
import type { HangingTransaction, OpenTransaction } from "../../types";
import { Badge, Card, Code, Page } from "../../ui/layout";
import { Loaded, Words } from "../../ui/states";
import { Table } from "../../ui/table";
import { Refused, brokerLink, commas, partitionLink } from "./parts";

const PARTITIONS_SHOWN = 6;
const COMMANDS_SHOWN = 10;

export function Transactions(): JSX.Element {
  const open = useRead("transactions.open", {}, 3000);
  const hanging = useRead("transactions.hanging", {}, 15_000);
  return (
    <Page title="Transactions">
      <Card title="Hanging">
        <Loaded of={hanging}>
          {({ rows, gap }) => (
            <>
              {gap && <Refused of={{ ...gap, message: `Some partitions were not searched: ${gap.message}` }} />}
              {rows.length ? <Hanging rows={rows} /> : !gap && <p class="muted">There are no hanging transactions in the topics that you may read.</p>}
            </>
          )}
        </Loaded>
      </Card>
      <Card title="Open">
        <Loaded of={open}>
          {({ rows, gap }) => (
            <>
              {gap && <Refused of={{ ...gap, message: `The list may be incomplete: ${gap.message}` }} />}
              <Open rows={rows} />
            </>
          )}
        </Loaded>
      </Card>
    </Page>
  );
}

function Open({ rows }: { rows: OpenTransaction[] }): JSX.Element {
  const partitions = ({ partitions: all }: OpenTransaction): JSX.Element => (
    <span class="long-name">{commas(all.slice(0, PARTITIONS_SHOWN).map(partitionLink))}{all.length > PARTITIONS_SHOWN && ` and ${count(all.length - PARTITIONS_SHOWN)} more`}</span>
  );
  return (
    <>
      <Table
        name="open transactions"
        rows={rows.toSorted((a, b) => (b.age_ms ?? 0) - (a.age_ms ?? 0))}
        search={rows.length > 0}
        empty="A transaction appears here from its first record to its end, if you may describe its transactional id."
        columns={[
          { title: "Transactional id", value: (it) => it.id, cell: (it) => <span class="long-name">{it.id ?? "–"}</span> },
          { title: "State", value: (it) => it.state, cell: (it) => <Badge>{it.state}</Badge> },
          { title: "Age", numeric: true, value: (it) => it.age_ms, cell: (it) => <span class={(it.age_ms ?? 0) > it.timeout_ms / 2 ? "warn" : ""}>{duration(it.age_ms)}</span> },
          { title: "Timeout", numeric: true, value: (it) => it.timeout_ms, cell: (it) => duration(it.timeout_ms) },
          { title: "Partitions", value: (it) => it.partitions.join(" "), cell: partitions },
          { title: "Producer id", numeric: true, value: (it) => it.producer },
          { title: "Coordinator", numeric: true, value: (it) => it.coordinator, cell: (it) => brokerLink(it.coordinator) },
        ]}
      />
      {rows.length > 0 && (
        <p class="muted"><Words text="The coordinator aborts a transaction at its timeout. `headwater transaction abort --transactional-id ID --execute` aborts it now, and fences its producer." /></p>
      )}
    </>
  );
}

function Hanging({ rows }: { rows: HangingTransaction[] }): JSX.Element {
  const producers = [...new Set(rows.map((it) => it.producer))];
  const aborts = producers.length > COMMANDS_SHOWN ? [[]] : producers.map((id) => ["--producer-id", id]);
  return (
    <>
      <div class="notice bad">No coordinator will end these transactions. Consumers with read_committed cannot pass them, and compaction stops at them.</div>
      <Table
        name="hanging transactions"
        rows={rows}
        empty=""
        columns={[
          { title: "Partition", value: (it) => `${it.topic}-${it.partition}`, cell: (it) => partitionLink(`${it.topic}-${it.partition}`) },
          { title: "Transactional id", value: (it) => it.id, cell: (it) => <span class="long-name">{it.id ?? "–"}</span> },
          { title: "Producer id", numeric: true, value: (it) => it.producer },
          { title: "Start offset", numeric: true, cell: (it) => count(it.start_offset) },
          { title: "Since last write", numeric: true, value: (it) => it.silent_ms, cell: (it) => duration(it.silent_ms) },
          { title: "Blocked offsets", numeric: true, value: (it) => it.blocked_offsets, cell: (it) => count(it.blocked_offsets) },
        ]}
      />
      <div class="field">
        <small class="muted">To abort them, run</small>
        <Code text={aborts.map((words) => command("transaction", "abort", ...words, "--execute")).join("\n")} />
      </div>
      {rows.some((it) => it.id === null) && (
        <p class="muted">
          <Words text="A live transaction looks like this too, if you may not describe its id. So the command skips a producer that has written in the last 15 minutes. If you may describe all ids, add `--force`." />
        </p>
      )}
    </>
  );
}
