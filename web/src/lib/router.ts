/** The state of a page is in the fragment of its URL: `#/topics/orders?tab=config`. */

import { useLayoutEffect, useState } from "preact/hooks";
import { type Params, withParams } from "./api";

export interface Route {
  segments: string[];
  params: Record<string, string | undefined>;
}

function split(): [string, Route["params"]] {
  const [, target = "", query = ""] = location.hash.match(/^#\/?([^?]*)\??(.*)$/) ?? [];
  return [target, Object.fromEntries(new URLSearchParams(query))];
}

function decode(segment: string): string {
  try {
    return decodeURIComponent(segment);
  } catch {
    return segment;
  }
}

export function useRoute(): Route {
  const [, setHash] = useState(location.hash);
  useLayoutEffect(() => {
    const update = () => setHash(location.hash);
    addEventListener("hashchange", update);
    return () => removeEventListener("hashchange", update);
  }, []);
  const [target, params] = split();
  return { segments: target.split("/").filter(Boolean).map(decode), params };
}

export const href = (segments: (string | number)[], params: Params = {}) =>
  withParams(`#/${segments.map(encodeURIComponent).join("/")}`, params);

export function navigate(target: string) {
  location.hash = target;
}

/** Changes parameters of the current page, by default without a new entry in the browser's history. */
export function setParams(changes: Params, { isNewEntry = false } = {}) {
  const [target, params] = split();
  history[isNewEntry ? "pushState" : "replaceState"](null, "", withParams(`#/${target}`, { ...params, ...changes }));
  dispatchEvent(new HashChangeEvent("hashchange"));
}
