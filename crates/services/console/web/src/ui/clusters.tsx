// The switch between the clusters of a console.
import type { JSX } from "preact";
import { CLUSTER, CLUSTERS, prefixOf } from "../address";
import { Choice } from "./fields";

/** Opens the same section of another cluster. The page loads again, so it keeps no data of this cluster. */
export function ClusterChoice({ section = "" }: { section?: string }): JSX.Element | null {
  if (CLUSTERS.length === 0) return null;
  const open = (name: string): void => location.assign(`${prefixOf(name)}/${encodeURIComponent(section)}`);
  // The back button may restore this page as it was left, so the list must not keep the other name.
  const restore = (event: Event): void => void ((event.target as HTMLSelectElement).value = CLUSTER);
  return (
    <div onChange={restore}>
      <Choice label="Cluster" value={CLUSTER} set={open} options={CLUSTER ? CLUSTERS : [["", "Choose a cluster"], ...CLUSTERS]} />
    </div>
  );
}
