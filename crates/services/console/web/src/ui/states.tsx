// Empty, loading and failed states. Each says what to do.
import type { ComponentChildren, JSX } from "preact";
import { type Failed, type Reading, reload } from "../api";

export function Empty({ title, children }: { title: string; children?: ComponentChildren }): JSX.Element {
  return (
    <div class="empty">
      <strong>{title}</strong>
      {children && <div>{children}</div>}
    </div>
  );
}

/** A sentence of the command line. It has its commands in backticks. */
export function Words({ text }: { text: string }): JSX.Element {
  return <span class="words">{text.split("`").map((part, index) => (index % 2 ? <code key={index}>{part}</code> : part))}</span>;
}

export function Problem({ error, retry }: { error: Failed; retry?: () => void }): JSX.Element {
  const remedy = error.remedy ?? (error.status === 403 ? "Ask an administrator for the permission." : null);
  return (
    <div class="notice bad" role="alert">
      <strong>{error.message}</strong>
      {remedy && <Words text={remedy} />}
      {retry && <button type="button" onClick={retry}>Try again</button>}
    </div>
  );
}

/** Shows its children once the data is there. */
export function Loaded<T>({ of, children }: { of: Reading<T>; children: (data: T) => ComponentChildren }): JSX.Element {
  return (
    <>
      {of.error && <Problem error={of.error} retry={reload} />}
      {of.data !== undefined ? children(of.data) : !of.error && <div class="loading" role="status">Loading…</div>}
    </>
  );
}
