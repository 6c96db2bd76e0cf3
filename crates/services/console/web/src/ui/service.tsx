// The pieces that the pages of the registry, of Connect and of SQL share.
import type { JSX } from "preact";
import { useAbout } from "../about";
import { Badge, Code, Page, type Tone } from "./layout";
import { Empty } from "./states";

/** The page of a service whose address the console lacks. */
export function NotSetUp({ title, service, setting }: { title: string; service: string; setting: string }): JSX.Element {
  return (
    <Page title={title}>
      <Empty title={`${service} is not configured`}>
        <div class="stack">
          <p>Add this line to your settings file, and restart. <code>headwater-platform</code> alone runs all services and connects them.</p>
          <Code text={useAbout().setting_prefix + setting} />
        </div>
      </Empty>
    </Page>
  );
}

const TONES: Record<string, Tone> = { RUNNING: "good", FAILED: "bad", ERROR: "bad", PAUSED: "warn", RESTARTING: "warn", FAILING: "bad", RETRYING: "warn" };

/** The state of a connector, a task or a query. */
export function RunState({ of }: { of: string }): JSX.Element {
  return <Badge tone={TONES[of]}>{of ? of[0] + of.slice(1).toLowerCase() : "Starting"}</Badge>;
}

/** The words for a name on a command line. Without the dashes, a name that begins with one would be an option. */
export const positional = (name: string): string[] => (name.startsWith("-") ? ["--", name] : [name]);
