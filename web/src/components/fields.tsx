/** Labelled inputs. Those of a form are uncontrolled and read by name; those of a toolbar are bound to the URL. */

import type { ComponentChildren, InputHTMLAttributes, TextareaHTMLAttributes } from "preact";
import { setParams, useRoute } from "../lib/router";
import { withCode } from "./code";

export type Fields = Record<string, string | undefined>;

/** The labels of values, as an object or as pairs. A value alone is its own label. */
type Options = Record<string, string> | readonly (string | readonly [string, string])[];

export const fieldsOf = (form: HTMLFormElement) => Object.fromEntries(new FormData(form)) as Fields;

export const optionalNumber = (text?: string) => (text ? Number(text) : undefined);

interface Labelled {
  label: string;
  hint?: ComponentChildren;
}

export function Field({ label, hint, children }: Labelled & { children: ComponentChildren }) {
  return (
    <div class="field">
      <label>
        <span>{label}</span>
        {children}
      </label>
      {hint && <small>{typeof hint === "string" ? withCode(hint) : hint}</small>}
    </div>
  );
}

type InputProps = Labelled & Omit<InputHTMLAttributes<HTMLInputElement>, "role" | "list">;

export const Input = ({ label, hint, ...input }: InputProps) => (
  <Field label={label} hint={hint}>
    <input autocomplete="off" spellcheck={false} {...(input as InputHTMLAttributes<HTMLInputElement>)} />
  </Field>
);

export const TextArea = ({ label, hint, ...area }: Labelled & TextareaHTMLAttributes<HTMLTextAreaElement>) => (
  <Field label={label} hint={hint}>
    <textarea spellcheck={false} rows={3} {...area} />
  </Field>
);

export function OptionList({ options, selected }: { options: Options; selected?: string }) {
  const entries = Array.isArray(options)
    ? options.map((option) => (typeof option === "string" ? [option, option] : option))
    : Object.entries(options);
  return (
    <>
      {entries.map(([value, label]) => (
        <option key={value} value={value} selected={value === selected}>
          {label}
        </option>
      ))}
    </>
  );
}

interface SelectProps extends Labelled {
  name?: string;
  options: Options;
  selected?: string;
  onSelect?: (value: string) => void;
}

export const Select = ({ label, hint, name, options, selected, onSelect }: SelectProps) => (
  <Field label={label} hint={hint}>
    <select name={name} aria-label={label} onChange={(event) => onSelect?.(event.currentTarget.value)}>
      <OptionList options={options} selected={selected} />
    </select>
  </Field>
);

/** A drop-down list for a parameter of the URL. Its default is the option with the empty value. */
export function ParamSelect({ label, param, options }: { label: string; param: string; options: Options }) {
  const { params } = useRoute();
  return (
    <select
      aria-label={label}
      value={params[param] ?? ""}
      onChange={(event) => setParams({ [param]: event.currentTarget.value, page: "" })}
    >
      <OptionList options={options} />
    </select>
  );
}

export function ParamCheckbox({ label, param }: { label: string; param: string }) {
  const { params } = useRoute();
  return (
    <label class="check">
      <input
        type="checkbox"
        checked={params[param] === "true"}
        onChange={(event) => setParams({ [param]: event.currentTarget.checked, page: "" })}
      />
      {label}
    </label>
  );
}
