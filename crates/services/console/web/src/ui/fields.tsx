// The fields of forms. Each has a label, and may have a hint or an error.
import type { ComponentChildren, JSX } from "preact";
import { useId } from "preact/hooks";

interface Props<T> {
  label: string;
  value: T;
  set: (value: T) => void;
  hint?: ComponentChildren;
  error?: string | null;
}

type Marks = { id: string; "aria-describedby": string; "aria-invalid": boolean };

function Labelled(props: Pick<Props<string>, "label" | "hint" | "error"> & { children: (marks: Marks) => JSX.Element }): JSX.Element {
  const id = useId();
  return (
    <div class="field">
      <label for={id}>{props.label}</label>
      {props.children({ id, "aria-describedby": `${id}-hint`, "aria-invalid": !!props.error })}
      <small id={`${id}-hint`} class={props.error ? "bad" : "muted"}>{props.error || props.hint}</small>
    </div>
  );
}

interface TextProps extends Props<string> {
  type?: "text" | "number" | "password" | "datetime-local";
  /** Makes a field of several lines. */
  lines?: number;
  required?: boolean;
  placeholder?: string;
  autocomplete?: string;
}

export function Field({ label, hint, error, set, lines, type = "text", ...rest }: TextProps): JSX.Element {
  const onInput = (event: Event): void => set((event.currentTarget as HTMLInputElement).value);
  const common = { autocomplete: "off", spellcheck: false, autocapitalize: "off" as const, onInput, ...rest };
  return (
    <Labelled {...{ label, hint, error }}>
      {(marks) => (lines ? <textarea rows={lines} {...marks} {...common} /> : <input type={type as "text"} {...marks} {...common} />)}
    </Labelled>
  );
}

/** The options are values, or pairs of a value and its title. */
export function Choice<T extends string>({ value, set, options, ...rest }: Props<T> & { options: readonly (T | readonly [T, string])[] }): JSX.Element {
  const pairs = options.map((it) => (typeof it === "string" ? [it, it] : it));
  return (
    <Labelled {...rest}>
      {(marks) => (
        <select {...marks} value={value} onChange={(event) => set(event.currentTarget.value as T)}>
          {pairs.map(([value, title]) => <option key={value} value={value}>{title}</option>)}
        </select>
      )}
    </Labelled>
  );
}

export function Check({ label, value, set }: Props<boolean>): JSX.Element {
  return (
    <label class="check">
      <input type="checkbox" checked={value} onChange={(event) => set(event.currentTarget.checked)} /> {label}
    </label>
  );
}
