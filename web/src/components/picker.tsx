import type { ComponentChildren } from "preact";
import { useEffect, useRef } from "preact/hooks";

interface PickerProps {
  label: string;
  summary: string;
  options: (readonly [value: string, label: string])[];
  chosen: string[];
  /** Gets the values in the order in which they were chosen. */
  onChange: (chosen: string[]) => void;
  /** Buttons below the list. */
  children?: ComponentChildren;
}

/** A drop-down list in which several options can be chosen. Escape or a click elsewhere closes it. */
export function Picker({ label, summary, options, chosen, onChange, children }: PickerProps) {
  const details = useRef<HTMLDetailsElement>(null);
  useEffect(() => {
    const listeners = new AbortController();
    const closeFromOutside = ({ target }: Event) => {
      if (!details.current!.contains(target as Node)) details.current!.open = false;
    };
    for (const type of ["pointerdown", "keyup"]) addEventListener(type, closeFromOutside, listeners);
    return () => listeners.abort();
  }, []);
  function closeOnEscape({ key }: KeyboardEvent) {
    if (key !== "Escape") return;
    details.current!.open = false;
    details.current!.querySelector("summary")!.focus();
  }
  const toggle = (value: string) =>
    onChange(chosen.includes(value) ? chosen.filter((other) => other !== value) : [...chosen, value]);
  return (
    <details class="picker" ref={details} onKeyDown={closeOnEscape}>
      <summary class="button" aria-label={`${label}: ${summary}`}>
        <span class="muted">{label}</span> <span class="chosen">{summary}</span>
      </summary>
      <div class="menu" role="group" aria-label={label}>
        <div class="options">
          {options.map(([value, text]) => (
            <label key={value} class="check">
              <input type="checkbox" checked={chosen.includes(value)} onChange={() => toggle(value)} />
              {text}
            </label>
          ))}
        </div>
        {children && <div class="actions small start">{children}</div>}
      </div>
    </details>
  );
}
