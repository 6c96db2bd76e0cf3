// The verdict and the findings of `headwater cluster health`, in its words.
import type { ComponentChildren, JSX } from "preact";
import { useState } from "preact/hooks";
import { link } from "../../address";
import { useRead } from "../../api";
import { count } from "../../format";
import type { Finding } from "../../types";
import { Badge } from "../../ui/layout";
import { Words } from "../../ui/states";
import { ElectAction } from "./elections";
import { UnthrottleAction } from "./moves";
import { commas, partitionLink } from "./parts";

const SUBJECTS_SHOWN = 8;
const TONES = { critical: "bad", warning: "warn", advice: "plain" } as const;
const SIGNS = { good: "M4 9.5l3.5 3.5L14 5.5", warn: "M9 3.5v7M9 14.5v.01", bad: "M5 5l8 8M13 5l-8 8", "": "M4 9h.01M9 9h.01M14 9h.01" };

export function Verdict({ tone, title, note, children }: { tone: keyof typeof SIGNS; title: string; note?: ComponentChildren; children?: ComponentChildren }): JSX.Element {
  return (
    <section class={`health ${tone}`} aria-label="Health">
      <header>
        <svg viewBox="0 0 18 18" aria-hidden="true"><path d={SIGNS[tone]} /></svg>
        <div role="status">
          <h2>{title}</h2>
          <p class="muted sentence">{note}</p>
        </div>
      </header>
      {children}
    </section>
  );
}

export function Health(): JSX.Element {
  const { data, error } = useRead("cluster.health", {}, 10_000);
  // An old verdict must not stay when the cluster stops answering.
  if (error?.status === 403) {
    return <Verdict tone="" title="You may not see the cluster's health." note="You need the DESCRIBE permission on the cluster, and DESCRIBE_CONFIGS on the topics." />;
  }
  if (error) return <Verdict tone="warn" title="The cluster's health is unknown." note={<Words text={`${error.message}. ${error.remedy ?? ""}`} />} />;
  if (!data) return <Verdict tone="" title="Checking the cluster…" />;
  const isIncomplete = data.is_ok && data.unchecked.length > 0;
  const tone = isIncomplete ? "" : data.is_ok ? "good" : data.findings.some((it) => it.severity === "critical") ? "bad" : "warn";
  const title = isIncomplete ? `The brokers are healthy, but the health of the ${data.unchecked.join(" and the ")} is unknown.` : `The cluster is ${data.is_ok ? "" : "not "}healthy.`;
  const note = data.findings.length === 0 && "All partitions have a leader, and all replicas are in sync.";
  return (
    <Verdict tone={tone} title={title} note={note}>
      {data.findings.length > 0 && <ul>{data.findings.map((it) => <Trouble key={it.kind} of={it} />)}</ul>}
    </Verdict>
  );
}

function subject({ message }: Finding, name: string): ComponentChildren {
  if (message.startsWith("partitions") && /^\S+-\d+$/.test(name)) return partitionLink(name);
  if (message.startsWith("topics") && /^\S+$/.test(name)) return <a href={link("topics", name)}>{name}</a>;
  if (!/^\d+$/.test(name)) return name;
  // A bare id would read as a count.
  return message.startsWith("brokers") ? <a href={link("brokers", name)}>broker {name}</a> : /^(voters|nodes|controllers)/.test(message) ? `node ${name}` : name;
}

function Trouble({ of }: { of: Finding }): JSX.Element {
  const [showsAll, setShowsAll] = useState(false);
  const shown = showsAll ? of.subjects : of.subjects.slice(0, SUBJECTS_SHOWN);
  return (
    <li>
      <Badge tone={TONES[of.severity]}>{of.severity}</Badge>
      <p class="sentence">
        <strong>{of.message}:</strong> {commas(shown.map((name) => subject(of, name)))}
        {of.count > shown.length && ` and ${count(of.count - shown.length)} more`}
        {of.subjects.length > SUBJECTS_SHOWN && <button type="button" onClick={() => setShowsAll(!showsAll)}>{showsAll ? "Show fewer" : "Show more"}</button>}
      </p>
      <p class={of.remedy.startsWith("`") ? "muted" : "muted sentence"}><Words text={of.remedy} /></p>
      {of.kind === "throttled" && <div class="fix"><UnthrottleAction /></div>}
      {of.kind === "not_preferred_leader" && <div class="fix"><ElectAction /></div>}
    </li>
  );
}
