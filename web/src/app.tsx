/** The frame around all pages: navigation, theme and keyboard shortcuts. */

import { useErrorBoundary, useLayoutEffect, useState } from "preact/hooks";
import { OptionList } from "./components/fields";
import { Header, Loaded, Notice } from "./components/layout";
import { Palette } from "./components/palette";
import { Toasts } from "./components/toast";
import { AboutContext } from "./lib/about";
import { messageOf, useQuery } from "./lib/api";
import type { About } from "./lib/responses";
import { href, useRoute } from "./lib/router";
import { session } from "./lib/session";
import { Account } from "./login";
import { type Page, SECTIONS, SERVICE_SETTINGS } from "./pages";

const PAGES = Object.values(SECTIONS).flat();
const THEME_KEY = "ottla.theme";

export function App() {
  const about = useQuery<About>("console", Infinity);
  const user = about.data?.user;
  session.exists = user?.can_log_out ?? false;
  const [section = "overview", name] = useRoute().segments;
  const [isPaletteOpen, setPaletteOpen] = useState(false);
  useShortcuts(() => setPaletteOpen(true));
  return (
    <>
      <button class="skip" onClick={() => document.querySelector("main")!.focus()}>
        Skip to content
      </button>
      <aside class="sidebar">
        <a class="brand" href="#/">
          <img src="static/icon.svg" alt="" width={24} height={24} /> Ottla
        </a>
        {about.data?.read_only && <span class="badge warning">read-only</span>}
        <button class="go-to" onClick={() => setPaletteOpen(true)}>
          Go to… <kbd>Ctrl K</kbd>
        </button>
        <nav aria-label="Pages">
          {Object.entries(SECTIONS).map(([heading, pages]) => (
            <>
              {heading && <h2>{heading}</h2>}
              {pages.map((page) => (
                <a href={href([page.path])} aria-current={page.path === section ? "page" : undefined}>
                  <svg viewBox="0 0 16 16" aria-hidden="true">
                    <path d={page.icon} />
                  </svg>
                  {page.title}
                </a>
              ))}
            </>
          ))}
        </nav>
        {user && <Account user={user} />}
        <footer>
          <ThemeSelect />
          <span class="muted">{about.data?.version}</span>
        </footer>
      </aside>
      <main class="stack" tabIndex={-1}>
        <Loaded query={about}>
          {(data) => (
            <AboutContext.Provider value={data}>
              <Content
                key={`${section}/${name}`}
                page={PAGES.find((page) => page.path === section)}
                name={name}
                about={data}
              />
            </AboutContext.Provider>
          )}
        </Loaded>
      </main>
      {isPaletteOpen && (
        <Palette
          pages={PAGES.map((page) => ({ name: page.title, kind: "page", target: href([page.path]) }))}
          onClose={() => setPaletteOpen(false)}
        />
      )}
      <Toasts />
    </>
  );
}

function Content({ page, name, about }: { page?: Page; name?: string; about: About }) {
  const [error] = useErrorBoundary(reportError);
  useLayoutEffect(() => scrollTo(0, 0), []);
  if (error) return <Notice>This page cannot be shown: {messageOf(error)}</Notice>;
  if (!page) return <Header title="Page not found" />;
  if (page.service && !about.services.includes(page.service)) {
    return (
      <>
        <Header title={page.title} />
        <p class="card empty">
          This service is not configured. Start the console with <code>-c {SERVICE_SETTINGS[page.service]}=URL</code>.
        </p>
      </>
    );
  }
  return name !== undefined && page.detail ? <page.detail name={name} /> : <page.list />;
}

function ThemeSelect() {
  const [theme, setTheme] = useState(localStorage.getItem(THEME_KEY) ?? "system");
  useLayoutEffect(() => {
    document.documentElement.dataset.theme = theme;
    localStorage.setItem(THEME_KEY, theme);
  }, [theme]);
  return (
    <select aria-label="Theme" value={theme} onChange={(event) => setTheme(event.currentTarget.value)}>
      <OptionList options={{ system: "System theme", light: "Light", dark: "Dark" }} />
    </select>
  );
}

function useShortcuts(openPalette: () => void) {
  useLayoutEffect(() => {
    function onKeyDown(event: KeyboardEvent) {
      const target = event.composedPath()[0] as HTMLElement;
      if (event.key === "k" && (event.ctrlKey || event.metaKey)) openPalette();
      else if (event.key === "/" && !target.isContentEditable && !target.matches("input, textarea, select")) {
        document.querySelector<HTMLElement>("main input[type=search]")?.focus();
      } else return;
      event.preventDefault();
    }
    addEventListener("keydown", onKeyDown);
    return () => removeEventListener("keydown", onKeyDown);
  }, []);
}
