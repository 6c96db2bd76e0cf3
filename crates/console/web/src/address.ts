// The address holds the whole state of a view: its path, and its parameters.
import { useLayoutEffect, useState } from "preact/hooks";

/** A path from names: `link("topics", name, "records")`. */
export const link = (...names: (string | number)[]): string => "/" + names.map(encodeURIComponent).join("/");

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
  const names = useAddress().pathname.split("/").filter(Boolean);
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
  if (!isPlain || !address?.match(/^\/(?!api\/|assets\/|\/)/) || anchor?.hasAttribute("download")) return;
  event.preventDefault();
  go(address);
}
