/** The page's half of a session of single sign-on: a key that pages on other ports cannot read, unlike the cookie. */

const KEY = "ottla.browser-key";

/** The event for a response that asks for a login. Its `detail` says whether passwords are accepted too. */
export const LOGIN_REQUIRED = "ottla:login-required";

export const session = { exists: false };

export function browserKey(): string {
  let key = localStorage.getItem(KEY);
  if (!key) {
    const bytes = crypto.getRandomValues(new Uint8Array(32));
    key = Array.from(bytes, (byte) => byte.toString(16).padStart(2, "0")).join("");
    localStorage.setItem(KEY, key);
  }
  return key;
}

export const discardBrowserKey = () => localStorage.removeItem(KEY);

/** Adds the key to the URL of a download or a WebSocket, which cannot have a header. */
export const withBrowserKey = (url: string) =>
  session.exists ? `${url}${url.includes("?") ? "&" : "?"}browser_key=${browserKey()}` : url;

export function noticeChallenge(response: Response) {
  const challenge = response.headers.get("WWW-Authenticate");
  if (challenge?.startsWith("Ottla-Session ")) {
    dispatchEvent(new CustomEvent(LOGIN_REQUIRED, { detail: challenge.includes("passwords=true") }));
  }
}
