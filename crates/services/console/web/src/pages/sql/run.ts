// Runs a script, and keeps a bounded part of its results.
import { useEffect, useRef, useState } from "preact/hooks";
import { type Failed, failed, reload, stream } from "../../api";
import type { SqlColumn, SqlEvent, SqlRow } from "../../types";
import type { Chosen } from "./editor";

const ROWS_MAX = 1000;
/** The characters in the cells of one statement. */
const CHARS_MAX = 4 << 20;
/** Earlier statements of a script lose their rows. */
const TABLES_MAX = 10;

/** The outcome of one statement. */
export interface Result {
  words: string;
  said: string[];
  columns?: SqlColumn[];
  isLive?: boolean;
  /** The oldest first. */
  rows: SqlRow[];
  count: number;
  /** Whether rows were left out. */
  isCut?: boolean;
}

export interface Run {
  chosen: Chosen;
  results: Result[];
  isRunning: boolean;
  isStopped?: boolean;
  /** The names that the user must type before the script runs. */
  confirm?: string;
  /** The place counts in the editor's whole text. */
  refusal?: { message: string; line?: number; column?: number };
  error?: Failed;
}

function withRows(result: Result, { rows, count, replaces_all }: Extract<SqlEvent, { kind: "rows" }>): Result {
  const byId = new Map([...(replaces_all ? [] : result.rows), ...rows].map((row) => [row.id, row]));
  const hasKey = result.columns?.some((it) => it.is_key);
  const all = [...byId.values()].filter((row) => !(hasKey && row.is_deleted));
  let chars = 0;
  const last = all.findLastIndex((row) => (chars += row.cells.reduce((sum, it) => sum + (it?.length ?? 0), 0)) > CHARS_MAX);
  const kept = all.slice(Math.min(last + 1, all.length - 1)).slice(-ROWS_MAX);
  return { ...result, rows: kept, count, isCut: result.isCut || replaces_all || kept.length < (hasKey ? all.length : count) };
}

function next(run: Run, event: SqlEvent): Run {
  const change = (it: (last: Result) => Result): Run => ({ ...run, results: [...run.results.slice(0, -1), ...run.results.slice(-1).map(it)] });
  switch (event.kind) {
    case "confirm":
      return { ...run, confirm: event.names };
    case "started": {
      const old = run.results.filter((it) => it.rows.length).slice(0, -TABLES_MAX);
      const results = run.results.map((it) => (old.includes(it) ? { ...it, rows: [], columns: undefined } : it));
      return { ...run, results: [...results, { words: event.words, said: [], rows: [], count: 0 }] };
    }
    case "said":
      return change((last) => ({ ...last, said: [...last.said, event.text] }));
    case "columns":
      return change((last) => ({ ...last, columns: event.columns, isLive: event.is_live }));
    case "rows":
      return change((last) => withRows(last, event));
    case "refused": {
      const { message, line, column } = event;
      if (line === null || column === null) return { ...run, refusal: { message } };
      return { ...run, refusal: { message, line: line + run.chosen.line - 1, column: line === 1 ? column + run.chosen.column - 1 : column } };
    }
  }
}

interface Runner {
  run?: Run;
  start: (chosen: Chosen, from: string, confirmed?: string) => void;
  stop: () => void;
  /** Forgets a script that waits for its confirmation. */
  dismiss: () => void;
}

/** A new start, a stop, and the end of the page each end the running query. */
export function useRun(): Runner {
  const [run, setRun] = useState<Run>();
  const running = useRef<AbortController>(null);
  useEffect(() => () => running.current?.abort(), []);
  const follow = async (chosen: Chosen, from: string, confirmed?: string): Promise<void> => {
    running.current?.abort();
    const { signal } = (running.current = new AbortController());
    let state: Run = { chosen, results: [], isRunning: true };
    setRun(state);
    try {
      for await (const event of stream("sql.run", { text: chosen.text, from, confirmed: confirmed ?? null }, signal)) setRun((state = next(state, event)));
    } catch (error) {
      state = { ...state, error: failed(error) };
    }
    if (signal.aborted) return;
    setRun((shown) => shown && { ...state, isRunning: false });
    reload();
  };
  return {
    run,
    start: (...script) => void follow(...script),
    stop() {
      running.current?.abort();
      setRun((run) => run && { ...run, isRunning: false, isStopped: true });
    },
    dismiss: () => setRun((run) => (run?.confirm === undefined ? run : undefined)),
  };
}
