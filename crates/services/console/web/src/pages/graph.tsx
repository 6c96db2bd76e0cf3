// Draws the map of the flow. Each node is a link, so the keyboard and a screen reader reach it.
import dagre from "@dagrejs/dagre";
import type { JSX } from "preact";
import { useMemo } from "preact/hooks";
import { link } from "../address";
import { compact, rate } from "../format";
import type { Flow, FlowKind, FlowNode } from "../types";
import { LagOf } from "../ui/counts";
import "./graph.css";

/** Five nodes in a row fit into a window of 1,360 pixels. */
const [WIDTH, HEIGHT, GAP] = [182, 88, 32];

const TITLES: Record<FlowKind, string> = {
  source: "Source connector",
  topic: "Topic",
  query: "SQL query",
  application: "Streams application",
  group: "Consumer group",
  sink: "Sink connector",
};

interface Point {
  x: number;
  y: number;
}

function address({ kind, name, table }: FlowNode): string {
  const sql = (text: string): string => `${link("sql")}?${new URLSearchParams({ text })}`;
  if (table) return sql(`SELECT * FROM \`${table.replaceAll("`", "``")}\` EMIT CHANGES;`);
  if (kind === "query") return sql(`EXPLAIN ${name};`);
  return link(kind === "topic" ? "topics" : kind === "source" || kind === "sink" ? "connectors" : "groups", name);
}

function layOut({ nodes, edges }: Flow): { width: number; height: number; places: Point[]; paths: string[] } {
  const graph = new dagre.graphlib.Graph().setGraph({ rankdir: "LR", nodesep: 14, ranksep: GAP, marginx: 3, marginy: 3 });
  nodes.forEach((_, index) => graph.setNode(String(index), { width: WIDTH, height: HEIGHT }));
  edges.forEach(({ from, to }) => graph.setEdge(String(from), String(to), {}));
  dagre.layout(graph);
  const place = (index: number): Point => graph.node(String(index)) as Point;
  const paths = edges.map(({ from, to }) => {
    const [start, end] = [place(from), place(to)];
    const side = (Math.sign(end.x - start.x) * WIDTH) / 2;
    // The inner points lead a long edge around the nodes on its way.
    const inner = (graph.edge(String(from), String(to)).points as Point[]).slice(2, -2);
    let last = { x: start.x + side, y: start.y };
    let path = `M${last.x},${last.y}`;
    for (const next of [...inner, { x: end.x - side, y: end.y }]) {
      const middle = (last.x + next.x) / 2;
      path += `C${middle},${last.y} ${middle},${next.y} ${next.x},${next.y}`;
      last = next;
    }
    return path;
  });
  const { width = 0, height = 0 } = graph.graph();
  return { width, height, places: nodes.map((_, index) => place(index)), paths };
}

export function Graph({ flow }: { flow: Flow }): JSX.Element {
  const { nodes, edges } = flow;
  const shape = JSON.stringify([nodes.length, edges.map(({ from, to }) => [from, to])]);
  const { width, height, places, paths } = useMemo(() => layOut(flow), [shape]);
  const outputs = (index: number): string => edges.filter((it) => it.from === index).map((it) => nodes[it.to]?.name).join(", ");
  return (
    <div class="graph" role="group" aria-label="Map of the flow">
      <div style={{ width: `${width}px`, height: `${height}px` }}>
        <svg width={width} height={height} aria-hidden="true">
          <marker id="arrow" viewBox="0 0 8 8" refX="8" refY="4" markerWidth="5" markerHeight="5" orient="auto">
            <path d="M0,0L8,4L0,8z" />
          </marker>
          {edges.map((edge, index) => <path key={index} class={edge.is_active ? "edge active" : "edge"} d={paths[index]} marker-end="url(#arrow)" />)}
        </svg>
        {nodes.map((node, index) => {
          const { x = 0, y = 0 } = places[index] ?? {};
          const style = { left: `${x - WIDTH / 2}px`, top: `${y - HEIGHT / 2}px`, width: `${WIDTH}px`, height: `${HEIGHT}px` };
          const title = outputs(index) ? `${node.name} feeds ${outputs(index)}` : node.name;
          return (
            <a key={`${node.kind} ${node.name}`} class={`node ${node.kind} ${toneOf(node)}-state`} href={address(node)} style={style} title={title}>
              <small>{node.table ? "SQL table" : TITLES[node.kind]}</small>
              <strong>{node.name.split(/(?<=[_.])/).flatMap((word) => [word, <wbr />])}</strong>
              <Numbers node={node} />
            </a>
          );
        })}
      </div>
    </div>
  );
}

function toneOf(node: FlowNode): "good" | "warn" | "bad" {
  const state = node.state?.toLowerCase() ?? "running";
  return state === "running" || state === "stable" ? "good" : state === "failed" || state === "error" ? "bad" : "warn";
}

function Numbers({ node }: { node: FlowNode }): JSX.Element {
  const state = node.state?.toLowerCase();
  return (
    <span>
      {state && <span class={toneOf(node)}>{state} </span>}
      {node.rate != null && <span>{rate(node.rate)} </span>}
      {node.lag.out_of_range > 0 ? <span class="warn">out of range</span> : node.lag.is_partial ? <span class="warn">lag unknown</span> : node.lag.records && <span>lag <LagOf of={node.lag} format={(it) => compact(Number(it))} /></span>}
    </span>
  );
}
