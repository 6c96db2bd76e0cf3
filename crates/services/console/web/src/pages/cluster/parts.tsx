// The small pieces that the pages about the cluster share.
import type { ComponentChildren, JSX } from "preact";
import { link } from "../../address";
import { bytes } from "../../format";
import type { BrokerRow, Failure, LogFolder } from "../../types";
import { Badge } from "../../ui/layout";
import { Words } from "../../ui/states";
import "./cluster.css";

/** The shares of a disk from which its bar warns, and alarms. */
const [FILLING, FULL] = [0.8, 0.92];

export const commas = (items: ComponentChildren[]): ComponentChildren[] => items.flatMap((item, index) => (index ? [", ", item] : [item]));

/** A link for a partition that is written as `TOPIC-NUMBER`. */
export const partitionLink = (name: string): JSX.Element => <a href={link("topics", name.replace(/-\d+$/, ""), "partitions")}>{name}</a>;

export const brokerLink = (id: number | string): JSX.Element => <a href={link("brokers", id)}>{id}</a>;

/** A bar. The text beside it must tell the same. */
export function Meter({ share, tone = "" }: { share: number; tone?: string }): JSX.Element {
  return <div class={`meter ${tone}`} aria-hidden="true"><div style={{ width: `${100 * Math.min(Math.max(share || 0, 0), 1)}%` }} /></div>;
}

export function State({ of: { state } }: { of: BrokerRow }): JSX.Element {
  return <Badge tone={({ active: "good", cordoned: "warn", down: "bad" } as const)[state]}>{state}</Badge>;
}

/** The used share of a folder's disk, which other programs may use too. */
export const used = (folder: LogFolder): number | null =>
  folder.total_bytes && folder.usable_bytes !== null ? 1 - folder.usable_bytes / folder.total_bytes : null;

export function Disk({ of }: { of: LogFolder }): JSX.Element {
  const share = used(of);
  if (of.error) return <span class="bad">{of.error}</span>;
  if (share === null) return <span class="muted">The broker does not report the disk size.</span>;
  return (
    <div class="disk">
      <Meter share={share} tone={share >= FULL ? "bad" : share >= FILLING ? "warn" : ""} />
      <span class="muted">Disk {Math.round(share * 100)}% used · {bytes(of.usable_bytes)} free</span>
    </div>
  );
}

/** A failure that is part of an answer. */
export function Refused({ of }: { of: Failure }): JSX.Element {
  return (
    <div class="notice bad">
      <strong>{of.message}</strong>
      {of.remedy && <Words text={of.remedy} />}
    </div>
  );
}
