// The frame around all pages: the login, the navigation, the theme and announcements.
import { type JSX, render } from "preact";
import { useEffect, useErrorBoundary, useRef, useState } from "preact/hooks";
import { AboutContext } from "./about";
import { CLUSTER, CLUSTERS, completeAddress, followLink, link, usePath } from "./address";
import { Failed, reload, useRead } from "./api";
import logo from "./logo.svg";
import { Entrance, Login, LoginCallback, isCallback, logOut } from "./pages/login";
import { SECTIONS } from "./sections";
import "./style.css";
import type { About } from "./types";
import { ClusterChoice } from "./ui/clusters";
import { Badge, Page } from "./ui/layout";
import { Empty, Loaded, Problem } from "./ui/states";

const ANNOUNCEMENT_MS = 6000;

function App(): JSX.Element {
  if (isCallback(usePath())) return <LoginCallback />;
  if (CLUSTERS.length === 0 || CLUSTER) return <Cluster />;
  return <Entrance><Problem error={new Failed("This console has no cluster with that name.", "Choose another one.")} /></Entrance>;
}

function Cluster(): JSX.Element {
  const about = useRead("about", {});
  if (about.error?.status === 401) return <Login />;
  // The other clusters must stay within reach.
  if (about.error && !about.data && CLUSTERS.length > 1) return <Entrance><Problem error={about.error} retry={reload} /></Entrance>;
  return <Loaded of={about}>{(about) => <Frame about={about} />}</Loaded>;
}

function Frame({ about }: { about: About }): JSX.Element {
  const [name = "", ...path] = usePath();
  const [isOpen, setOpen] = useState(false);
  const main = useRef<HTMLElement>(null);
  const place = `${name}/${path[0] ?? ""}`;
  const last = useRef(place);
  useEffect(() => {
    // The keyboard and a screen reader go on at the new page.
    if (last.current !== place) main.current?.focus();
    last.current = place;
    setOpen(false);
    scrollTo(0, 0);
  }, [place]);
  useEffect(() => {
    // Each refused call tells of the ended login. A further reload would cancel the call that brings the login form.
    addEventListener("login", reload, { once: true });
    return () => removeEventListener("login", reload);
  }, [about]);
  return (
    <AboutContext.Provider value={about}>
      <a class="skip" href="#main">Skip to the content</a>
      <aside class={isOpen ? "open" : ""}>
        <div class="brand">
          <a href={link()}><img src={logo} alt="" />Headwater</a>
          <button type="button" aria-expanded={isOpen} onClick={() => setOpen(!isOpen)}>Menu</button>
        </div>
        <ClusterChoice section={name} />
        <nav aria-label="Main">
          {SECTIONS.map((sections, index) => (
            <div key={index}>
              {sections.map((it) => <a key={it.name} href={link(it.name)} aria-current={it.name === name && "page"}>{it.title}</a>)}
            </div>
          ))}
        </nav>
        <div class="foot stack">
          {about.is_read_only && <div><Badge tone="warn">Read-only</Badge></div>}
          <div class="muted">{about.bootstrap.replaceAll(",", " ")}{about.user && <div>as <strong>{about.user}</strong></div>}</div>
          <div class="row">
            <Theme />
            {about.user && <button type="button" onClick={logOut}>Log out</button>}
          </div>
          <div class="muted">Console {about.version}</div>
        </div>
      </aside>
      <main id="main" class="stack" ref={main} tabIndex={-1}>
        <Content key={place} name={name} path={path} />
      </main>
      <Announcements />
    </AboutContext.Provider>
  );
}

function Content({ name, path }: { name: string; path: string[] }): JSX.Element {
  const [error, retry] = useErrorBoundary();
  const section = SECTIONS.flat().find((it) => it.name === name);
  if (error) return <Problem error={new Failed(`This page failed: ${error}`, "Please report this bug.")} retry={retry} />;
  if (section) return <section.View path={path} />;
  return (
    <Page title="Not found">
      <Empty title="The console has no page at this address">Go to the <a href={link()}>overview</a>.</Empty>
    </Page>
  );
}

const storedTheme = (): string => localStorage.getItem("theme") ?? "light dark";

function Theme(): JSX.Element {
  const [theme, setTheme] = useState(storedTheme);
  useEffect(() => {
    document.documentElement.style.colorScheme = theme;
    localStorage.setItem("theme", theme);
    dispatchEvent(new Event("theme"));
  }, [theme]);
  return (
    <select aria-label="Theme" value={theme} onChange={(event) => setTheme(event.currentTarget.value)}>
      <option value="light dark">System</option>
      <option value="light">Light</option>
      <option value="dark">Dark</option>
    </select>
  );
}

function Announcements(): JSX.Element {
  const [text, setText] = useState("");
  useEffect(() => {
    let timer: number | undefined;
    const show = (event: Event): void => {
      setText((event as CustomEvent<string>).detail);
      clearTimeout(timer);
      timer = window.setTimeout(() => setText(""), ANNOUNCEMENT_MS);
    };
    addEventListener("announce", show);
    return () => removeEventListener("announce", show);
  }, []);
  return <div class="announcement" role="status">{text}</div>;
}

// The login page has no switch for the theme.
document.documentElement.style.colorScheme = storedTheme();
completeAddress();
addEventListener("click", followLink);
render(<App />, document.getElementById("app") ?? document.body);
