/** The responses of the console's API that several pages use. */

import { createContext } from "preact";
import type { Long } from "./json";

export type Service = "registry" | "connect" | "sql";

export interface About {
  version: string;
  read_only: boolean;
  services: Service[];
}

export const AboutContext = createContext<About>({ version: "", read_only: true, services: [] });

export interface Listing<Row> {
  rows: Row[];
  total: number;
}

export interface Series {
  times: number[];
  values: number[];
}

export interface Topic {
  name: string;
  internal: boolean;
  partitions: number;
  replication_factor: number;
  under_replicated: number;
  offline: number;
  records: Long;
  size: Long | null;
  rate: number;
}

export interface Partition {
  topic: string;
  partition: number;
  leader: number;
  replicas: number[];
  isr: number[];
  state: string;
  start: Long | null;
  end: Long | null;
  size: Long | null;
  rate: number;
}

export interface TopicDetail {
  topic: Topic;
  partitions: Partition[];
  rate: Series;
  /** The service that keeps its state in the topic. */
  state_of: string | null;
}

export interface Group {
  name: string;
  type: string;
  state: string;
  members: number;
  lag: Long | null;
  unknown: number;
  rate: number;
  topics: { topic: string; lag: Long; rate: number }[];
}

export interface Broker {
  node_id: number;
  host: string;
  port: number;
  rack: string | null;
  controller: boolean;
  fenced: boolean;
  leaders: number;
  replicas: number;
  behind: number;
}

export interface Warnings {
  warnings: string[];
}
