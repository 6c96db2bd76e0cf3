// Each change goes through a dialog that shows the equal command. A deletion asks for the name.
import { type ComponentChildren, type JSX, createContext } from "preact";
import { useContext, useId, useLayoutEffect, useRef, useState } from "preact/hooks";
import { useAbout } from "../about";
import { type Failed, failed, reload } from "../api";
import { useDenial } from "../permissions";
import type { Need } from "../types";
import { Field } from "./fields";
import { Code } from "./layout";
import { Problem } from "./states";

const Close = createContext<() => void>(() => {});

interface ActionProps {
  label: string;
  /** The dialog's title, if the label does not say enough. */
  title?: string;
  tone?: "primary" | "danger";
  /** The permissions that the action needs. Without one of them the button is disabled, and gives the reason. */
  needs?: Need | Need[];
  /** A component that renders a `Form`. It exists only while the dialog is open, so each opening starts afresh. */
  children: ComponentChildren;
}

/** A button that opens a dialog. A console that is read-only shows none. */
export function Action({ label, title = label, tone, needs, children }: ActionProps): JSX.Element | null {
  const [isOpen, setOpen] = useState(false);
  if (useAbout().is_read_only) return null;
  return (
    <>
      <Guarded {...{ label, tone, needs }} run={() => setOpen(true)} />
      {isOpen && <Dialog title={title} closed={() => setOpen(false)}>{children}</Dialog>}
    </>
  );
}

/** A button that needs permissions. Without them it keeps its focus, so that a click, a tap or a key shows the reason. */
export function Guarded({ label, tone, needs, run }: Pick<ActionProps, "label" | "tone" | "needs"> & { run: () => void }): JSX.Element {
  const denial = useDenial(needs);
  return (
    <button type="button" class={denial ? undefined : tone} aria-disabled={denial ? true : undefined} title={denial ?? undefined} onClick={denial ? () => announce(denial) : run}>
      {label}
    </button>
  );
}

export function Dialog({ title, closed, children }: { title: string; closed: () => void; children: ComponentChildren }): JSX.Element {
  const dialog = useRef<HTMLDialogElement>(null);
  const id = useId();
  useLayoutEffect(() => dialog.current?.showModal(), []);
  return (
    <dialog ref={dialog} onClose={closed} aria-labelledby={id}>
      <h2 id={id}>{title}</h2>
      <Close.Provider value={() => dialog.current?.close()}>{children}</Close.Provider>
    </dialog>
  );
}

interface FormProps {
  submit: string;
  /** The equal command. */
  command: string;
  /** The name that the user must type first. */
  confirm?: string;
  disabled?: boolean;
  /** The permissions that depend on the form's fields, such as those on a topic that the user chooses. */
  needs?: Need | Need[];
  /** Makes the change, and gives a sentence that tells of it. */
  run: () => Promise<string>;
  children?: ComponentChildren;
}

export function Form({ submit, command, confirm, disabled, needs, run, children }: FormProps): JSX.Element {
  const close = useContext(Close);
  const [typed, setTyped] = useState("");
  const [isBusy, setBusy] = useState(false);
  const [error, setError] = useState<Failed>();
  const form = useRef<HTMLFormElement>(null);
  const denial = useDenial(needs);
  const isReady = !isBusy && !disabled && !denial && (confirm === undefined || typed === confirm);
  const send = async (event: Event): Promise<void> => {
    event.preventDefault();
    if (!isReady) return;
    setBusy(true);
    setError(undefined);
    try {
      announce(await run());
      close();
      reload();
    } catch (error) {
      // The change goes on if the user closes the dialog.
      if (form.current) setError(failed(error));
      else announce(`“${submit}” failed: ${failed(error).message}`);
    }
    setBusy(false);
  };
  return (
    <form ref={form} class="stack" onSubmit={send}>
      {children}
      {confirm !== undefined && <Field label="Type the name to confirm" hint={<code>{confirm}</code>} value={typed} set={setTyped} />}
      <div class="field">
        <small class="muted">Equivalent command (add your connection settings)</small>
        <Code text={command} />
      </div>
      {denial && <div class="notice warn" role="status">{denial}</div>}
      {error && <Problem error={error} />}
      <div class="row end">
        <button type="button" onClick={close}>Cancel</button>
        <button type="submit" class={confirm === undefined ? "primary" : "danger"} disabled={!isReady}>{isBusy ? "Working…" : submit}</button>
      </div>
    </form>
  );
}

/** Shows a sentence for some seconds. */
export const announce = (text: string): void => void dispatchEvent(new CustomEvent("announce", { detail: text }));
