// The map of the flow, as a page and as a card of the overview.
import type { JSX } from "preact";
import { link, useParam } from "../address";
import { useRead } from "../api";
import { Card, Page } from "../ui/layout";
import { lazy } from "../ui/lazy";
import { Empty, Loaded } from "../ui/states";

const EVERY_MS = 2000;
/** The overview shows only a map that fits into a glance. */
const CARD_NODES_MAX = 14;

const Graph = lazy(async () => (await import("./graph")).Graph);

export function FlowPage(): JSX.Element {
  const [search, setSearch] = useParam("search");
  const flow = useRead("flow", { search }, EVERY_MS);
  const field = (
    <input type="search" aria-label="Search the map" placeholder="Show the flow around a name" value={search} onInput={(event) => setSearch(event.currentTarget.value)} />
  );
  return (
    <Page title="Flow" actions={field}>
      <Loaded of={flow}>
        {(flow) => (
          <>
            {flow.gaps.map((gap) => <div key={gap} class="notice warn">{gap}</div>)}
            {flow.is_cut && <div class="notice">The cluster is too large for one map. Search for a name to see the flow around it.</div>}
            {flow.nodes.length > 0 ? (
              <div class="card"><Graph flow={flow} /></div>
            ) : search ? (
              <Empty title="Nothing on the map has this name">Change or clear the search. A topic appears once a connector, a query or a consumer group uses it.</Empty>
            ) : (
              <Empty title="No data flow yet">
                Create a <a href={link("connectors")}>connector</a> or a <a href={link("sql")}>query</a>, or read a <a href={link("topics")}>topic</a> with a consumer group.
              </Empty>
            )}
            <p class="muted">Rates are estimates in records per second, and ≈ marks an estimated lag. Kafka does not report who writes to a topic, so producers and the outputs of applications have no arrow.</p>
          </>
        )}
      </Loaded>
    </Page>
  );
}

export function FlowCard(): JSX.Element | null {
  const { data } = useRead("flow", { search: "" }, EVERY_MS);
  if (!data?.edges.length || data.nodes.length > CARD_NODES_MAX) return null;
  return <Card title="Flow" actions={<a href={link("flow")}>Open the map</a>}><Graph flow={data} /></Card>;
}
