/** What the console's server says about itself. */

import { createContext } from "preact";
import type { About } from "./responses";

export type Service = About["services"][number];

export const AboutContext = createContext<About>({
  version: "",
  read_only: true,
  services: [],
  standard_sql: false,
  user: null,
});
