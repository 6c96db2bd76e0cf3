// The marks of the topics and groups that a service owns.
import type { JSX } from "preact";
import { named } from "../pages/groups/cells";
import type { Owner } from "../types";
import { Badge } from "./layout";

/** A link to a topic or a group, with its service. */
export function Owned({ section, name, owner }: { section: "topics" | "groups"; name: string; owner: Owner | null }): JSX.Element {
  const anchor = named(section, name);
  return owner ? <div class="row"><Badge>{owner.service}</Badge>{anchor}</div> : anchor;
}

/** The warning in a dialog that deletes. */
export function Loss({ of, children }: { of: Owner | null; children: string }): JSX.Element | null {
  return of && <div class="notice warn"><strong>{of.loss}</strong>{children}</div>;
}
