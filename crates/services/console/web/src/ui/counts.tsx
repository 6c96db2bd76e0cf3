// Numbers of records and lags. An estimate has a sign in front.
import type { JSX } from "preact";
import { count } from "../format";
import type { Counted, Lag } from "../types";
import { Badge } from "./layout";
import type { Column } from "./table";

const ESTIMATE = "Estimated from offsets. It may include transaction markers, and aborted or compacted records.";
const OUT_OF_RANGE = "A committed offset is before the start of its log or beyond its end. The consumer's auto.offset.reset decides where it continues.";
const PARTIAL = "A leader or coordinator has not answered, so the real lag may be higher.";

type Format = (value: string) => string;

export function Count({ of, format = count }: { of?: Counted | null; format?: Format }): JSX.Element {
  if (!of) return <>–</>;
  return of.is_estimate ? <span title={ESTIMATE}>≈&nbsp;{format(of.value)}</span> : <>{format(of.value)}</>;
}

export function LagOf({ of: { records, out_of_range, is_partial }, format }: { of: Lag; format?: Format }): JSX.Element {
  if (out_of_range === 0 && !is_partial) return <Count of={records} format={format} />;
  const hasLag = Number(records?.value) > 0;
  return (
    <>
      {hasLag && <><Count of={records} format={format} /> </>}
      {is_partial && <span title={PARTIAL}><Badge tone="warn">{hasLag ? "partly unknown" : "unknown"}</Badge></span>}
      {out_of_range > 0 && <span title={OUT_OF_RANGE}><Badge tone="warn">out of range</Badge></span>}
    </>
  );
}

export function sum(all: (Counted | null)[]): Counted | null {
  const known = all.flatMap((it) => it ?? []);
  if (known.length === 0) return null;
  return { value: String(known.reduce((sum, it) => sum + BigInt(it.value), 0n)), is_estimate: known.some((it) => it.is_estimate) };
}

export const countColumn = <T,>(title: string, of: (row: T) => Counted | null): Column<T> => ({
  title,
  numeric: true,
  value: (row) => Number(of(row)?.value ?? -1),
  cell: (row) => <Count of={of(row)} />,
});

export const LAG: Column<{ lag: Lag }> = { title: "Lag", numeric: true, value: (it) => Number(it.lag.records?.value ?? -1), cell: (it) => <LagOf of={it.lag} /> };

/** Explains the sign, if one of the numbers has it. */
export function Estimates({ of }: { of: (Counted | null | undefined)[] }): JSX.Element | null {
  return of.some((it) => it?.is_estimate) ? <p class="muted">≈ {ESTIMATE}</p> : null;
}
