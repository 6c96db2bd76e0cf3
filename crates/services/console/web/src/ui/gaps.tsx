// Tells that a part of a page's numbers is missing.
import type { JSX } from "preact";

export function Gaps({ of }: { of: string[] }): JSX.Element | null {
  return of.length === 0 ? null : <div class="notice warn" role="status">{of.map((text) => <div key={text}>{text}</div>)}</div>;
}
