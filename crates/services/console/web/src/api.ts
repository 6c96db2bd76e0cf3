// The calls to the console's server. types.ts, which Rust generates, names them.
import { useEffect, useState } from "preact/hooks";
import { apiUrl } from "./address";
import type { Changes, Failure, Reads, Streams } from "./types";

/** A call has failed. The status is 0 if no answer came. */
export class Failed extends Error {
  constructor(
    message: string,
    readonly remedy: string | null = null,
    readonly status = 0,
  ) {
    super(message);
  }
}

export const failed = (error: unknown): Failed =>
  error instanceof Failed ? error : new Failed(error instanceof Error ? error.message : String(error));

const away = (): Failed => new Failed("The console's server does not answer.", "Check that it is still running.");

async function post(name: string, input: unknown, signal?: AbortSignal): Promise<Response> {
  const headers = { "content-type": "application/json" };
  const request = { method: "POST", headers, body: JSON.stringify(input), signal };
  const response = await fetch(apiUrl(name), request).catch(() => Promise.reject(away()));
  if (response.ok) return response;
  if (response.status === 401 && name !== "about") dispatchEvent(new Event("login"));
  const general: Failure = { message: `The server answered with status ${response.status}.`, remedy: null };
  const { message, remedy } = (await response.json().catch(() => general)) as Failure;
  throw new Failed(message, remedy, response.status);
}

type Calls = Reads & Changes;

export async function call<N extends keyof Calls>(
  name: N,
  input: Calls[N]["input"],
  signal?: AbortSignal,
): Promise<Calls[N]["output"]> {
  return (await post(name, input, signal)).json();
}

/** Gives the items of a streamed answer. An abort ends it quietly, and ends the work in the server. */
export async function* stream<N extends keyof Streams>(
  name: N,
  input: Streams[N]["input"],
  signal: AbortSignal,
): AsyncGenerator<Streams[N]["output"]> {
  try {
    const reader = (await post(name, input, signal)).body?.pipeThrough(new TextDecoderStream()).getReader();
    let rest = "";
    for (let piece; (piece = await reader?.read().catch(() => undefined)) && !piece.done; ) {
      const lines = piece.value.split("\n");
      lines[0] = rest + lines[0];
      rest = lines.pop() ?? "";
      for (const text of lines) {
        const line = JSON.parse(text) as { item: Streams[N]["output"] } | { failure: Failure } | { end: true };
        if ("end" in line || signal.aborted) return;
        if ("failure" in line) throw new Failed(line.failure.message, line.failure.remedy);
        yield line.item;
      }
    }
    throw new Failed("The answer was cut off.", "Check that the console is still running, and try again.");
  } catch (error) {
    if (!signal.aborted) throw error;
  }
}

export interface Reading<T> {
  /** The last answer. It stays when a later attempt fails. */
  data?: T;
  error?: Failed;
}

/** Has every `useRead` ask again. */
export const reload = (): void => void dispatchEvent(new Event("reload"));

/** Whether an answer is a quick first part, so that the whole must be asked for at once. */
const isOutline = (data: unknown): boolean => data instanceof Object && "is_outline" in data && data.is_outline === true;

/** Reads now, after each change, and every `everyMs` while the page is visible. The input `null` reads nothing. */
export function useRead<N extends keyof Reads>(
  name: N,
  input: Reads[N]["input"] | null,
  everyMs?: number,
): Reading<Reads[N]["output"]> {
  const key = name + JSON.stringify(input);
  const [state, setState] = useState<Reading<Reads[N]["output"]> & { key?: string }>({});
  useEffect(() => {
    if (input === null) return;
    let running = new AbortController();
    let timer: number | undefined;
    const cancel = (): void => {
      running.abort();
      clearTimeout(timer);
    };
    const ask = async (): Promise<void> => {
      cancel();
      const { signal } = (running = new AbortController());
      try {
        const data = (await (await post(name, input, signal)).json()) as Reads[N]["output"];
        if (!signal.aborted) setState({ key, data });
        if (!signal.aborted && isOutline(data)) return void ask();
      } catch (cause) {
        const error = failed(cause);
        // A thing that is gone or forbidden must not stay on the page. Java's Connect answers 409 during a rebalance.
        const keeps = error.status === 0 || error.status === 409 || error.status >= 500;
        if (!signal.aborted) setState((old) => ({ key, error, data: keeps && old.key === key ? old.data : undefined }));
      }
      if (everyMs && !signal.aborted) later();
    };
    const later = (): void => {
      timer = window.setTimeout(() => (document.hidden ? later() : ask()), everyMs);
    };
    void ask();
    addEventListener("reload", ask);
    return () => {
      cancel();
      removeEventListener("reload", ask);
    };
  }, [key, everyMs]);
  return state.key === key ? state : {};
}
