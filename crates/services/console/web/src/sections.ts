// The sections of the console, by the first name in the path. A section gets the rest of the path.
import type { ComponentType } from "preact";
import { FlowPage } from "./pages/flow";
import { Brokers } from "./pages/cluster/brokers";
import { Mirrors } from "./pages/cluster/mirrors";
import { Overview } from "./pages/cluster/overview";
import { Transactions } from "./pages/cluster/transactions";
import { Connectors } from "./pages/connectors";
import { Schemas } from "./pages/schemas";
import { Sql } from "./pages/sql";
import { Security } from "./pages/security";
import { Groups } from "./pages/groups";
import { Topics } from "./pages/topics";

export interface Section {
  name: string;
  title: string;
  View: ComponentType<{ path: string[] }>;
}

/** The navigation has a gap between the lists. */
export const SECTIONS: Section[][] = [
  [
    { name: "", title: "Overview", View: Overview },
    { name: "flow", title: "Flow", View: FlowPage },
  ],
  [
    { name: "topics", title: "Topics", View: Topics },
    { name: "groups", title: "Consumer groups", View: Groups },
    { name: "transactions", title: "Transactions", View: Transactions },
  ],
  [
    { name: "schemas", title: "Schemas", View: Schemas },
    { name: "connectors", title: "Connectors", View: Connectors },
    { name: "sql", title: "SQL", View: Sql },
  ],
  [
    { name: "brokers", title: "Brokers", View: Brokers },
    { name: "mirrors", title: "Mirrors", View: Mirrors },
    { name: "security", title: "Security", View: Security },
  ],
];
