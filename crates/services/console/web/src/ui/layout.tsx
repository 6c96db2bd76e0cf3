// The pieces from which pages are laid out.
import type { ComponentChildren, JSX } from "preact";
import { useEffect, useState } from "preact/hooks";
import { link, usePath } from "../address";

interface Titled {
  title: string;
  actions?: ComponentChildren;
  children?: ComponentChildren;
}

/** A whole page. `within` names the list above it, and its address. */
export function Page({ title, within, actions, children }: Titled & { within?: [string, string] }): JSX.Element {
  useEffect(() => void (document.title = `${title} · Headwater`), [title]);
  return (
    <>
      <header class="page">
        <div>
          {within && <a href={within[1]}>{within[0]}</a>}
          <h1>{title}</h1>
        </div>
        <div class="row">{actions}</div>
      </header>
      {children}
    </>
  );
}

export function Card({ title, actions, children }: Titled): JSX.Element {
  return (
    <section class="card">
      <header>
        <h2>{title}</h2>
        <div class="row">{actions}</div>
      </header>
      {children}
    </section>
  );
}

/** The few figures at the top of a page. */
export function Figures({ of }: { of: Record<string, ComponentChildren> }): JSX.Element {
  return (
    <dl class="figures">
      {Object.entries(of).map(([name, value]) => (
        <div key={name}>
          <dt>{name}</dt>
          <dd>{value}</dd>
        </div>
      ))}
    </dl>
  );
}

/** Links below the path `base`, by their last name. The first tab is `base` itself. */
export function Tabs({ base, tabs }: { base: string[]; tabs: Record<string, string> }): JSX.Element {
  const current = usePath()[base.length] ?? Object.keys(tabs)[0];
  return (
    <nav class="tabs" aria-label="Sections">
      {Object.entries(tabs).map(([name, title], index) => (
        <a key={name} href={index ? link(...base, name) : link(...base)} aria-current={name === current && "page"}>
          {title}
        </a>
      ))}
    </nav>
  );
}

export type Tone = "good" | "warn" | "bad" | "plain";

export function Badge({ tone = "plain", children }: { tone?: Tone; children: ComponentChildren }): JSX.Element {
  return <span class={`badge ${tone}`}>{children}</span>;
}

/** Text to copy, such as a command. */
export function Code({ text }: { text: string }): JSX.Element {
  const [copied, setCopied] = useState<string>();
  const copy = (): void => void navigator.clipboard.writeText(text).then(() => setCopied(text));
  // A terminal may obey a pasted control character, whatever quotes stand around it.
  const shown = text.replace(/(?![\n\t]|\r\n)\p{Cc}/gu, "\ufffd");
  // A line must not break between the hyphens of an option.
  const parts = shown.split(/(?<= )(--[a-z][a-z-]{0,23})/).map((part, at) => (at % 2 ? <span key={at} class="option">{part}</span> : part));
  return (
    <div class="code">
      <pre tabIndex={0}>{parts}</pre>
      {isSecureContext && shown === text && <button type="button" onClick={copy}>{copied === text ? "Copied" : "Copy"}</button>}
    </div>
  );
}
