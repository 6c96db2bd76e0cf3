// The address holds the whole state of a view: its path, and its parameters.
import { useLayoutEffect, useState } from "preact/hooks";

// The server writes these into the page.
const { base = "", clusters = "", cluster = "" } = document.documentElement.dataset;

/** The console's sub-path, or nothing. */
export const BASE = base;
/** The names of all clusters. A console whose settings name no cluster has none. */
export const CLUSTERS = clusters.split(" ").filter(Boolean);
/** The page's cluster. It is empty if the address names an unknown one. */
export const CLUSTER = cluster;

/** The start of a cluster's paths. */
export const prefixOf = (name: string): string => (name ? `${BASE}/clusters/${name}` : BASE);
const PREFIX = prefixOf(CLUSTER);

const isBelow = (path: string, prefix: string): boolean => `${path}/`.startsWith(`${prefix}/`);

/** Adds the sub-path and the cluster to an address that lacks them, so that a shared address has both. */
export function completeAddress(): void {
  const { pathname, search, hash } = location;
  if (isBelow(pathname, PREFIX)) return;
  const start = [BASE, PREFIX.slice(BASE.length)].find((it) => it && isBelow(pathname, it)) ?? "";
  history.replaceState(null, "", PREFIX + pathname.slice(start.length) + search + hash);
}

/** A path from names: `link("topics", name, "records")`. */
export const link = (...names: (string | number)[]): string => `${PREFIX}/${names.map(encodeURIComponent).join("/")}`;

/** The path of a call to the server: `apiUrl("records/download")`. */
export const apiUrl = (name: string): string => `${PREFIX}/api/${name}`;

/** A key of the browser's storage that no other cluster or console on this host uses. */
export const storageKey = (name: string): string => (PREFIX ? `${PREFIX}/${name}` : name);

export function go(address: string, replace = false): void {
  history[replace ? "replaceState" : "pushState"](null, "", address);
  dispatchEvent(new Event("popstate"));
}

function useAddress(): Location {
  const [, setAddress] = useState(location.href);
  useLayoutEffect(() => {
    const changed = (): void => setAddress(location.href);
    changed();
    addEventListener("popstate", changed);
    return () => removeEventListener("popstate", changed);
  }, []);
  return location;
}

/** The names in the path. */
export function usePath(): string[] {
  const names = useAddress().pathname.slice(PREFIX.length).split("/").filter(Boolean);
  try {
    return names.map(decodeURIComponent);
  } catch {
    return names;
  }
}

/** One parameter of the address. The default value stays out of it. */
export function useParam(name: string, usual = ""): [string, (value: string) => void] {
  const set = (value: string): void => {
    const url = new URL(location.href);
    if (value === usual) url.searchParams.delete(name);
    else url.searchParams.set(name, value);
    go(url.href, true);
  };
  return [new URLSearchParams(useAddress().search).get(name) ?? usual, set];
}

/** Follows a plain click on a link without loading the page again. */
export function followLink(event: MouseEvent): void {
  const anchor = (event.target as Element).closest("a");
  const address = anchor?.getAttribute("href");
  const isPlain = !(event.ctrlKey || event.metaKey || event.shiftKey || event.altKey || event.defaultPrevented);
  const isOwn = address?.startsWith(PREFIX) && /^\/(?!api\/|assets\/|clusters\/|\/)/.test(address.slice(PREFIX.length));
  if (!isPlain || !address || !isOwn || anchor?.hasAttribute("download")) return;
  event.preventDefault();
  go(address);
}
