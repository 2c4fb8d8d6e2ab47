import { indent, TOKEN } from "../lib/json";

const HIGHLIGHTED_CHARACTERS_MAX = 20_000;

/** JSON with syntax colours. It is only ever rendered as text nodes. */
export function Json({ text }: { text: string }) {
  if (text.length > HIGHLIGHTED_CHARACTERS_MAX) return <>{text}</>;
  const parts = [];
  let end = 0;
  for (const { 0: token, index } of text.matchAll(TOKEN)) {
    const next = index + token.length;
    const kind = token[0] === '"' ? (text[next] === ":" ? "key" : "string") : /^[\w-]/.test(token) ? "literal" : "";
    if (!kind) continue;
    parts.push(text.slice(end, index), <span class={`json-${kind}`}>{token}</span>);
    end = next;
  }
  return (
    <>
      {parts}
      {text.slice(end)}
    </>
  );
}

/** Formats the parts of a sentence that are in backticks. */
export const withCode = (text: string) =>
  text.split("`").map((part, index) => (index % 2 ? <code>{part}</code> : part));

/** A block of text, which is indented and coloured if it is JSON. */
export const Code = ({ text, json = /^\s*[[{]/.test(text) }: { text: string; json?: boolean }) => (
  <pre class="code" tabIndex={0}>
    {json ? <Json text={indent(text)} /> : text}
  </pre>
);
