/** Requests to the console's API. None stays open, so any number of tabs share the browser's six connections. */

import { useEffect, useState } from "preact/hooks";
import { parse, stringify } from "./json";
import { browserKey, noticeChallenge, withBrowserKey } from "./session";

const ROOT = "api/v1/";
const CHANGED = "ottla:changed";
export const POLL_MS = 2000;

export type Params = Record<string, string | number | boolean | undefined>;

/** An error response. */
export class ApiError extends Error {
  status: number;

  constructor(message: string, status: number) {
    super(message);
    this.status = status;
  }
}

/** A template tag that percent-encodes its values. */
export const path = (parts: TemplateStringsArray, ...values: (string | number)[]) =>
  String.raw({ raw: parts }, ...values.map(encodeURIComponent));

export function withParams(target: string, params: Params): string {
  const given = Object.entries(params).filter(([, value]) => value !== undefined && value !== "" && value !== false);
  return given.length
    ? `${target}?${new URLSearchParams(given.map(([name, value]) => [name, String(value)]))}`
    : target;
}

/** Returns the URL for a link or a WebSocket. */
export const apiUrl = (target: string) => withBrowserKey(ROOT + target);

export const messageOf = (error: unknown) => (error instanceof Error ? error.message : String(error));

export const request = async <T>(method: string, target: string, body?: unknown, signal?: AbortSignal) =>
  parse<T>(await requestText(method, target, body, signal));

export async function requestText(method: string, target: string, body?: unknown, signal?: AbortSignal) {
  const content = body === undefined ? undefined : stringify(body);
  const headers = { "Ottla-Browser-Key": browserKey(), ...(content && { "Content-Type": "application/json" }) };
  const response = await fetch(ROOT + target, { method, signal, headers, body: content }).catch((error) => {
    throw signal?.aborted ? error : new Error("The console's server is not reachable.");
  });
  const text = await response.text();
  if (response.ok) return text;
  noticeChallenge(response);
  const isJson = response.headers.get("Content-Type")?.includes("json");
  const message = isJson ? parse<{ error: string }>(text).error : `${response.status} ${response.statusText}`;
  throw new ApiError(message, response.status);
}

export const get = <T>(target: string, signal?: AbortSignal) => request<T>("GET", target, undefined, signal);

/** Reloads all data on the page. */
export const refresh = () => dispatchEvent(new Event(CHANGED));

/** Resolves after a delay, or earlier after `refresh` or an abort. In a hidden tab it waits until the tab is shown. */
export function nextPoll(delayMs: number, signal: AbortSignal): Promise<void> {
  return new Promise((resolve) => {
    const listeners = new AbortController();
    const wake = () => {
      if (document.hidden && !signal.aborted) return;
      clearTimeout(timer);
      listeners.abort();
      resolve();
    };
    const timer = Number.isFinite(delayMs) ? setTimeout(wake, delayMs) : undefined;
    addEventListener(CHANGED, wake, listeners);
    document.addEventListener("visibilitychange", wake, listeners);
    signal.addEventListener("abort", wake, listeners);
  });
}

/** Runs an effect with a signal that is aborted when the dependencies change or the component is removed. */
export function useAbortable(effect: (signal: AbortSignal) => unknown, dependencies: unknown[]) {
  useEffect(() => {
    const controller = new AbortController();
    effect(controller.signal);
    return () => controller.abort();
  }, dependencies);
}

export interface Query<T> {
  data?: T;
  error?: string;
  /** The HTTP status of the error. */
  status?: number;
}

/** Loads a value repeatedly. The last one stays while the next is loading, also after an error or a change of `key`. */
export function usePolled<T>(key: string, load: (signal: AbortSignal) => Promise<T>, intervalMs = POLL_MS): Query<T> {
  const [query, setQuery] = useState<Query<T>>({});
  useAbortable(
    async (signal) => {
      while (!signal.aborted) {
        const next = await load(signal).then(
          (data) => ({ data, error: undefined, status: undefined }),
          (error) => ({ error: messageOf(error), status: error instanceof ApiError ? error.status : undefined }),
        );
        if (signal.aborted) return;
        setQuery((previous) => ({ ...previous, ...next }));
        await nextPoll(next.error ? POLL_MS : intervalMs, signal);
      }
    },
    [key],
  );
  return query;
}

export const useQuery = <T>(target: string, intervalMs = POLL_MS) =>
  usePolled(target, (signal) => get<T>(target, signal), intervalMs);

/** Sends a request over a WebSocket, and passes on each message. Resolves at the end of the stream, or on abort. */
export function stream(target: string, body: unknown, signal: AbortSignal, onMessage: (text: string) => void) {
  return new Promise<void>((resolve, reject) => {
    const socket = new WebSocket(new URL(apiUrl(target), location.href).href.replace(/^http/, "ws"));
    signal.addEventListener("abort", () => (resolve(), socket.close()));
    socket.onopen = () => socket.send(stringify(body));
    socket.onmessage = ({ data }) =>
      data.startsWith('{"error"') ? reject(new Error(parse<{ error: string }>(data).error)) : onMessage(data);
    socket.onclose = ({ code, reason }) =>
      code === 1000 ? resolve() : reject(new Error(`The connection to the console's server was closed. ${reason}`));
  });
}
