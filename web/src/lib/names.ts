/** Names of fields and columns in a URL. A dot separates the parts of a path, and a comma the items of a list. */

const ESCAPES: Record<string, string> = { "%": "%25", ",": "%2C", ".": "%2E" };

/** The empty name is `%`. */
export const escapeName = (name: string) => name.replace(/[%,.]/g, (character) => ESCAPES[character]!) || "%";

export const unescapeName = (text: string) =>
  text === "%" ? "" : text.replace(/%(25|2C|2E)/g, (escape) => decodeURIComponent(escape));

/** The empty list is a comma, because a parameter without a value stands for the default. */
export const joinList = (items: string[]) => items.join(",") || ",";

export const splitList = (text: string) => [...new Set(text.split(",").filter(Boolean))];
