// The choices that this browser remembers for a topic: decoders and columns, .proto files, and saved filters.
import { useLayoutEffect, useMemo, useState } from "preact/hooks";
import { storageKey } from "../../address";
import { announce } from "../../ui/action";

type Kind = "view" | "files" | "filters";

/** Texts by name. */
export type Stored = Record<string, string>;

/** A changed format needs a new version here. */
const keyOf = (kind: Kind, topic: string): string => storageKey(`records.v1/${kind}/${topic}`);

function read(key: string): string | null {
  try {
    return localStorage.getItem(key);
  } catch {
    return null;
  }
}

function parse(text: string | null): Stored {
  try {
    return Object.fromEntries(Object.entries(JSON.parse(text ?? "{}") as object).filter(([, value]) => typeof value === "string"));
  } catch {
    return {};
  }
}

export function store(kind: Kind, topic: string, value: Stored): void {
  try {
    if (Object.keys(value).length) localStorage.setItem(keyOf(kind, topic), JSON.stringify(value));
    else localStorage.removeItem(keyOf(kind, topic));
  } catch {
    announce("The browser could not save this. Its storage is full or turned off.");
  }
  dispatchEvent(new Event("storage"));
}

/** It also follows the changes of other tabs. */
export function useStored(kind: Kind, topic: string): Stored {
  const key = keyOf(kind, topic);
  const [, setSeen] = useState<string | null>();
  useLayoutEffect(() => {
    const changed = (): void => setSeen(read(key));
    addEventListener("storage", changed);
    return () => removeEventListener("storage", changed);
  }, [key]);
  const text = read(key);
  return useMemo(() => parse(text), [text]);
}

export const without = (stored: Stored, name: string): Stored => Object.fromEntries(Object.entries(stored).filter(([it]) => it !== name));
