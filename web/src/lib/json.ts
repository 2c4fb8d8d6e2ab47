/** JSON without rounding: offsets and the numbers in records can have more digits than a double. */

declare global {
  interface JSON {
    rawJSON(text: string): object;
    isRawJSON(value: unknown): boolean;
  }
}

/** An integer of the API. It is a bigint only if a number cannot hold it. */
export type Long = number | bigint;

type Reviver = (key: string, value: unknown, context?: { source: string }) => unknown;

const largeIntegers: Reviver = (_, value, context) =>
  typeof value === "number" && !Number.isSafeInteger(value) && context && /^-?\d+$/.test(context.source)
    ? BigInt(context.source)
    : value;

const verbatimNumbers: Reviver = (_, value, context) =>
  typeof value === "number" && context && String(value) !== context.source ? JSON.rawJSON(context.source) : value;

export const parse = <T>(text: string): T => JSON.parse(text, largeIntegers);

/** Parses user data, whose numbers `stringify` then writes with the same digits. An error has `name`. */
export function parseVerbatim<T>(text: string, name = "text"): T {
  try {
    return JSON.parse(text, verbatimNumbers);
  } catch (error) {
    throw new Error(`The ${name} is not valid JSON: ${(error as Error).message}`);
  }
}

/** These two classify what `parseVerbatim` returns. */
export const isJsonNumber = (value: unknown) => typeof value === "number" || JSON.isRawJSON(value);

export const isJsonObject = (value: unknown): value is Record<string, unknown> =>
  typeof value === "object" && value !== null && !Array.isArray(value) && !JSON.isRawJSON(value);

export const stringify = (value: unknown): string =>
  JSON.stringify(value, (_, item) => (typeof item === "bigint" ? JSON.rawJSON(String(item)) : item));

export const TOKEN = /"(?:[^"\\]|\\.)*"|\{\s*\}|\[\s*\]|[{}[\],:]|[^\s{}[\],:"]+/g;

/** Indents JSON without parsing its values, so numbers and the order of keys stay. Returns other text unchanged. */
export function indent(text: string): string {
  try {
    JSON.parse(text);
  } catch {
    return text;
  }
  let depth = 0;
  const newline = () => "\n" + "  ".repeat(Math.min(depth, 40));
  const tokens = (text.match(TOKEN) ?? []).map((token) => {
    if (token === "{" || token === "[") return (depth++, token + newline());
    if (token === "}" || token === "]") return (depth--, newline() + token);
    return token === "," ? token + newline() : token === ":" ? ": " : token;
  });
  return tokens.join("");
}
