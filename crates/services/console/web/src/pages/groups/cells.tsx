// The cells that the tables of groups and topics share.
import type { JSX } from "preact";
import { link } from "../../address";
import { count } from "../../format";
import { Badge } from "../../ui/layout";
import type { Column } from "../../ui/table";

/** A column of 64-bit numbers. */
export const long = <T,>(title: string, of: (row: T) => string | null): Column<T> => ({
  title,
  numeric: true,
  value: (row) => Number(of(row) ?? -1),
  cell: (row) => count(of(row)),
});

/** A link to a topic or a group. */
export const named = (section: "topics" | "groups", name: string): JSX.Element => <a class="long-name" href={link(section, name)}>{name}</a>;

export function State({ of }: { of: string }): JSX.Element {
  return <Badge tone={of === "Stable" ? "good" : ["Empty", "Dead", ""].includes(of) ? "plain" : "warn"}>{of || "Unknown"}</Badge>;
}
