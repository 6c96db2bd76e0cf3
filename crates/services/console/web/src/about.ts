// The facts about this console, for all pages.
import { createContext } from "preact";
import { useContext } from "preact/hooks";
import type { About } from "./types";

export const AboutContext = createContext<About | null>(null);

export function useAbout(): About {
  const about = useContext(AboutContext);
  if (!about) throw new Error("a page is outside the frame");
  return about;
}
