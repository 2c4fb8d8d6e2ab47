/** Single sign-on: the login page, the return from the identity provider, and the logout. */

import { useLayoutEffect, useState } from "preact/hooks";
import { Notice } from "./components/layout";
import { toast } from "./components/toast";
import { messageOf, request } from "./lib/api";
import type { CurrentUser } from "./lib/responses";
import { discardBrowserKey, LOGIN_REQUIRED } from "./lib/session";

/** In `localStorage` from a login until a logout. Meanwhile a session that ends is replaced without a click. */
const WAS_LOGGED_IN = `ottla.logged-in:${location.pathname}`;
/** In the tab's `sessionStorage`. */
const PLACE = "ottla.login.place";
const LAST_AUTOMATIC = "ottla.login.automatic";
const AUTOMATIC_PAUSE_MS = 30_000;

interface Prompt {
  hasPasswords: boolean;
}

/** If the provider has sent the browser here, completes the login and restores the place. Resolves with any error. */
export async function finishLogin(): Promise<string | undefined> {
  const url = new URL(location.href);
  if (!url.searchParams.has("state")) return;
  const names = ["state", "code", "error", "error_description"];
  const response = Object.fromEntries(names.map((name) => [name, url.searchParams.get(name) ?? ""]));
  url.search = "";
  url.hash = sessionStorage.getItem(PLACE) ?? "";
  sessionStorage.removeItem(PLACE);
  history.replaceState(null, "", url);
  try {
    await request("POST", "session", response);
    localStorage.setItem(WAS_LOGGED_IN, "true");
  } catch (error) {
    return messageOf(error);
  }
}

/** Returns a prompt once the server has asked for a login. It waits while a form is open, whose input would be lost. */
export function useLoginPrompt(): Prompt | undefined {
  const [prompt, setPrompt] = useState<Prompt>();
  useLayoutEffect(() => {
    function onLoginRequired(event: Event) {
      if (document.querySelector("dialog form, form.stack")) {
        toast("Your session has ended. To keep your input, log in again in another tab.", "bad");
      } else setPrompt({ hasPasswords: (event as CustomEvent<boolean>).detail });
    }
    addEventListener(LOGIN_REQUIRED, onLoginRequired);
    return () => removeEventListener(LOGIN_REQUIRED, onLoginRequired);
  }, []);
  return prompt;
}

/** `failure` is that of the login from which the browser has just returned. */
export function LoginPage({ hasPasswords, failure }: Prompt & { failure?: string }) {
  const [error, setError] = useState(failure);

  async function logIn() {
    setError(undefined);
    try {
      const { url } = await request<{ url: string }>("POST", "login", { page: location.origin + location.pathname });
      sessionStorage.setItem(PLACE, location.hash);
      location.assign(url);
    } catch (error) {
      setError(messageOf(error));
    }
  }

  useLayoutEffect(() => {
    if (failure || !localStorage.getItem(WAS_LOGGED_IN)) return;
    if (Date.now() - Number(sessionStorage.getItem(LAST_AUTOMATIC)) < AUTOMATIC_PAUSE_MS) {
      setError(
        "The session has ended right after its login. Allow cookies for this site, and let a load balancer send " +
          "each browser to the same console.",
      );
    } else {
      sessionStorage.setItem(LAST_AUTOMATIC, String(Date.now()));
      logIn();
    }
  }, []);

  return (
    <main class="login">
      <div class="card stack">
        <h1>
          <img src="static/icon.svg" alt="" width={32} height={32} /> Ottla
        </h1>
        <Notice>{error}</Notice>
        <button class="primary" data-action="session.log-in" onClick={logIn}>
          Log in with single sign-on
        </button>
        {hasPasswords && <a href={`password${location.hash}`}>Log in with a password</a>}
      </div>
    </main>
  );
}

export function Account({ user }: { user: CurrentUser }) {
  return (
    <section class="account" aria-label="Logged in as">
      <div>
        <strong title={user.name}>{user.name}</strong>
        {user.principal && (
          <small class="muted" title={user.principal}>
            {user.principal}
          </small>
        )}
      </div>
      {user.can_log_out && (
        <button data-action="session.log-out" onClick={() => logOut().catch((error) => toast(messageOf(error), "bad"))}>
          Log out
        </button>
      )}
    </section>
  );
}

async function logOut() {
  localStorage.removeItem(WAS_LOGGED_IN);
  const { url } = await request<{ url: string | null }>("DELETE", "session");
  discardBrowserKey();
  if (url) location.assign(url);
  else location.reload();
}
