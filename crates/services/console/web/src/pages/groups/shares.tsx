// The partitions of a share group, with their locks and redeliveries.
import type { JSX } from "preact";
import { count, duration } from "../../format";
import type { GroupOffset, ShareLock } from "../../types";
import { LAG } from "../../ui/counts";
import { Badge } from "../../ui/layout";
import type { Column } from "../../ui/table";
import { long, named } from "./cells";

const FULL = "The group has reached share.partition.max.record.locks here. New records wait until the oldest one is done.";

const oldest = (lock?: ShareLock | null): JSX.Element | null =>
  lock ? (
    <>
      Offset {count(lock.offset)} for {duration(lock.age_ms)}, delivery {lock.delivery_count}
      <div class="muted">{lock.client_id ?? lock.member} {lock.host}</div>
    </>
  ) : null;

const locks = ({ deliveries }: GroupOffset): JSX.Element => (
  <>{deliveries?.window_full && <span title={FULL}><Badge tone="warn">full</Badge> </span>}{count(deliveries?.locks)}</>
);

export const SHARE_OFFSETS: Column<GroupOffset>[] = [
  { title: "Topic", value: (it) => it.topic, cell: (it) => named("topics", it.topic) },
  { title: "Partition", value: (it) => it.partition },
  long("Start offset", (it) => it.committed),
  LAG,
  { title: "Locks", numeric: true, value: (it) => it.deliveries?.locks, cell: locks },
  { title: "Oldest lock", value: (it) => it.deliveries?.oldest_lock?.age_ms, cell: (it) => oldest(it.deliveries?.oldest_lock) },
  long("Redeliveries", (it) => it.deliveries?.redeliveries ?? null),
  long("Dead letters", (it) => it.deliveries?.dead_letters ?? null),
  long("Dropped", (it) => it.deliveries?.dropped ?? null),
];

/** One notice for each reason why dead letters cannot be written. */
export function DeadLetterProblems({ of }: { of: GroupOffset[] }): JSX.Element {
  const problems = new Set(of.flatMap((it) => it.deliveries?.dead_letter_problem ?? []));
  return <>{[...problems].map((it) => <div key={it} class="notice warn">Dead letters cannot be written, so their records hold up the group: {it}</div>)}</>;
}
