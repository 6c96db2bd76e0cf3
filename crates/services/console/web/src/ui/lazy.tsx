// Loads a large library only with the page that needs it.
import type { ComponentType, JSX } from "preact";
import { useEffect, useState } from "preact/hooks";
import { Failed, type Reading } from "../api";
import { Loaded } from "./states";

export function lazy<P extends object>(load: () => Promise<ComponentType<P>>): (props: P) => JSX.Element {
  let known: ComponentType<P> | undefined;
  return function Lazy(props) {
    const [state, setState] = useState<Reading<ComponentType<P>>>({ data: known });
    useEffect(() => {
      const error = new Failed("This part of the console did not load.", "Load the page again.");
      load().then((data) => setState({ data: (known = data) }), () => setState({ error }));
    }, []);
    return <Loaded of={state}>{(Loaded) => <Loaded {...props} />}</Loaded>;
  };
}
