// Tells whether the user has the permissions for an action. This only disables buttons: the server checks each call.
import { useEffect, useState } from "preact/hooks";
import { call } from "./api";
import type { Need } from "./types";

type Operation = Need["operation"];

const on = (resource: Need["resource"]) => (operation: Operation, name: string): Need => ({ operation, resource, name });

export const onTopic = on("topic");
export const onGroup = on("group");
export const onSubject = on("subject");
export const onConnector = on("connector");
export const onCluster = (operation: Operation): Need => ({ operation, resource: "cluster", name: "" });

/** As `NEEDS_MAX` in the server. */
const NEEDS_MAX = 200;
/** A changed ACL shows after this time. */
const CHECK_EVERY_MS = 10_000;
/** A name that the user types is checked after this pause, because a broker logs each name that it denies. */
const TYPING_MS = 400;

/** The next call. All buttons that ask at the same moment share it. */
let batch: { needs: Map<string, Need>; reasons: Promise<Map<string, string | null>> } | undefined;

async function check(need: Need): Promise<string | null> {
  if (!batch || batch.needs.size >= NEEDS_MAX) {
    const needs = new Map<string, Need>();
    const send = async (): Promise<Map<string, string | null>> => {
      await new Promise((resolve) => setTimeout(resolve));
      if (batch?.needs === needs) batch = undefined;
      // If the check fails, the action stays enabled and reports its own error.
      const reasons = await call("permissions.check", [...needs.values()]).catch(() => []);
      return new Map([...needs.keys()].map((key, index) => [key, reasons[index] ?? null]));
    };
    batch = { needs, reasons: send() };
  }
  const key = JSON.stringify(need);
  batch.needs.set(key, need);
  return (await batch.reasons).get(key) ?? null;
}

/** The reason why the user lacks one of these permissions. It is `null` if the user has all, and until that is known. */
export const useDenial = (needs: Need | Need[] = []): string | null => useReason(needs) ?? null;

/** Whether the user is known to have this permission. */
export const useIsAllowed = (need: Need): boolean => useReason(need) === null;

/** It is `undefined` until the server has answered. */
function useReason(needs: Need | Need[]): string | null | undefined {
  const all = [needs].flat();
  const key = JSON.stringify(all);
  const [state, setState] = useState<{ key: string; reason: string | null }>();
  useEffect(() => {
    if (all.length === 0) return;
    let isCurrent = true;
    const ask = async (): Promise<void> => {
      const reason = (await Promise.all(all.map(check))).find(Boolean) ?? null;
      if (isCurrent) setState({ key, reason });
    };
    const timer = window.setTimeout(ask, state ? TYPING_MS : 0);
    addEventListener("reload", ask);
    addEventListener("check-permissions", ask);
    return () => {
      isCurrent = false;
      clearTimeout(timer);
      removeEventListener("reload", ask);
      removeEventListener("check-permissions", ask);
    };
  }, [key]);
  return state?.key === key ? state.reason : undefined;
}

setInterval(() => document.hidden || dispatchEvent(new Event("check-permissions")), CHECK_EVERY_MS);
