/** "Go to": finds pages, topics and groups by name. */

import { useState } from "preact/hooks";
import { get, usePolled, withParams } from "../lib/api";
import type { Listing } from "../lib/responses";
import { href, navigate } from "../lib/router";
import { Dialog } from "./action";

export interface Destination {
  name: string;
  kind: string;
  target: string;
}

async function find(list: string, q: string, signal: AbortSignal): Promise<Destination[]> {
  const { rows } = await get<Listing<{ name: string }>>(withParams(list, { q, size: 6 }), signal);
  return rows.map(({ name }) => ({ name, kind: list.slice(0, -1), target: href([list, name]) }));
}

export function Palette({ pages, onClose }: { pages: Destination[]; onClose: () => void }) {
  const [text, setText] = useState("");
  const [position, setPosition] = useState(0);
  const search = (signal: AbortSignal) => Promise.all(["topics", "groups"].map((list) => find(list, text, signal)));
  const found = usePolled(text, search).data?.flat() ?? [];
  const results = [...pages, ...found].filter(({ name }) => name.toLowerCase().includes(text.toLowerCase()));
  const selected = Math.min(position, results.length - 1);
  const open = (destination?: Destination) => destination && (navigate(destination.target), onClose());

  function onKeyDown(event: KeyboardEvent) {
    if (event.key === "Enter") open(results[selected]);
    else if (event.key === "ArrowDown") setPosition((selected + 1) % results.length || 0);
    else if (event.key === "ArrowUp") setPosition((selected + results.length - 1) % results.length || 0);
    else return;
    event.preventDefault();
  }

  return (
    <Dialog title="Go to" onClose={onClose}>
      <input
        role="combobox"
        aria-label="Page, topic or group"
        aria-expanded
        aria-controls="destinations"
        aria-activedescendant={`destination-${selected}`}
        placeholder="Page, topic or group"
        value={text}
        onInput={(event) => (setText(event.currentTarget.value), setPosition(0))}
        onKeyDown={onKeyDown}
      />
      <ul id="destinations" role="listbox" class="destinations">
        {results.map((result, index) => (
          <li
            key={result.target}
            id={`destination-${index}`}
            role="option"
            aria-selected={index === selected}
            ref={(item) => {
              if (index === selected) item?.scrollIntoView({ block: "nearest" });
            }}
            onClick={() => open(result)}
          >
            {result.name} <span class="muted">{result.kind}</span>
          </li>
        ))}
      </ul>
    </Dialog>
  );
}
