/** All pages, in the order of the navigation. */

import type { ComponentType } from "preact";
import { BrokerPage, Brokers } from "./cluster/brokers";
import { Overview } from "./cluster/overview";
import { Partitions } from "./cluster/partitions";
import { Reassignments } from "./cluster/reassignments";
import { Tiers } from "./cluster/tiers";
import { ConnectorPage } from "./connectors/detail";
import { Connectors } from "./connectors/list";
import { GroupPage } from "./groups/detail";
import { Groups } from "./groups/list";
import { Lineage } from "./lineage";
import { SubjectPage } from "./schemas/detail";
import { Subjects } from "./schemas/list";
import { Acls } from "./security/acls";
import { Quotas } from "./security/quotas";
import { Users } from "./security/users";
import { Sql } from "./sql/page";
import { TopicPage } from "./topics/detail";
import { Topics } from "./topics/list";
import type { Service } from "../lib/about";

export interface Page {
  path: string;
  title: string;
  /** An SVG path in a box of 16 by 16. */
  icon: string;
  /** The page at `#/PATH`. */
  list: ComponentType;
  /** The page at `#/PATH/NAME`. */
  detail?: ComponentType<{ name: string }>;
  service?: Service;
}

export const SERVICE_SETTINGS: Record<Service, string> = {
  registry: "schema.registry.url",
  connect: "ottla.console.connect.url",
  sql: "ottla.console.sql.url",
};

export const SECTIONS: Record<string, Page[]> = {
  "": [
    { path: "overview", title: "Overview", icon: "M1 8h3l2-5 4 10 2-5h3", list: Overview },
    {
      path: "lineage",
      title: "Lineage",
      icon: "M1 6h4v4H1zM11 2h4v4h-4zM11 10h4v4h-4zM5 8h3M11 4H8v8h3",
      list: Lineage,
    },
  ],
  Data: [
    { path: "topics", title: "Topics", icon: "M2 4h12M2 8h8M2 12h10", list: Topics, detail: TopicPage },
    { path: "groups", title: "Groups", icon: "M8 2v8M5 7l3 3 3-3M2 10v4h12v-4", list: Groups, detail: GroupPage },
    {
      path: "schemas",
      title: "Schemas",
      icon: "M6 2H4v4L2 8l2 2v4h2M10 2h2v4l2 2-2 2v4h-2",
      list: Subjects,
      detail: SubjectPage,
      service: "registry",
    },
    {
      path: "connectors",
      title: "Connectors",
      icon: "M6 1v4M10 1v4M4 5h8v3a4 4 0 0 1-8 0zM8 12v3",
      list: Connectors,
      detail: ConnectorPage,
      service: "connect",
    },
    { path: "sql", title: "SQL", icon: "M2 4l4 4-4 4M8 12h6", list: Sql },
  ],
  Cluster: [
    {
      path: "brokers",
      title: "Brokers",
      icon: "M2 2h12v5H2zM2 9h12v5H2zM5 4.5h.1M5 11.5h.1",
      list: Brokers,
      detail: BrokerPage,
    },
    { path: "partitions", title: "Partitions", icon: "M2 3h12v10H2zM6 3v10M10 3v10", list: Partitions },
    { path: "reassignments", title: "Reassignments", icon: "M2 5h12l-3-3M14 11H2l3 3", list: Reassignments },
    { path: "tiers", title: "Storage tiers", icon: "M8 2l6 3-6 3-6-3zM2 8l6 3 6-3M2 11l6 3 6-3", list: Tiers },
  ],
  Security: [
    { path: "users", title: "Users", icon: "M8 2a3 3 0 1 0 0 6 3 3 0 0 0 0-6M2 14c1-5 11-5 12 0", list: Users },
    { path: "acls", title: "ACLs", icon: "M3 7h10v7H3zM5 7V5a3 3 0 0 1 6 0v2", list: Acls },
    { path: "quotas", title: "Quotas", icon: "M3 13a6.5 6.5 0 1 1 10 0M8 9l3-3", list: Quotas },
  ],
};
