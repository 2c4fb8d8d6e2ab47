import { request, useQuery } from "../lib/api";
import { counted, someNames } from "../lib/format";
import { Action, type Preview } from "./action";
import { Input, ParamCheckbox } from "./fields";
import { Loaded } from "./layout";
import { Losses } from "./losses";
import { LocalList } from "./table";
import type { LossPreview, ShownSetting } from "../lib/responses";
import { useRoute } from "../lib/router";

type Kind = "topic" | "broker" | "group";

const Value = ({ value, readable, sensitive }: ShownSetting) => (
  <>
    <code>{sensitive ? "[hidden]" : value}</code> {readable && <span class="muted">({readable})</span>}
  </>
);

const Consequences = ({ losses, inheriting, kind }: LossPreview & { kind: Kind }) => (
  <>
    {inheriting.length > 0 && (
      <p>
        This default applies to {counted(inheriting.length, "topic")}: {someNames(inheriting)}.
      </p>
    )}
    <Losses losses={losses} named={kind === "broker"} />
    {losses.length === 0 && kind !== "group" && <p>This change deletes no records.</p>}
  </>
);

function SettingActions({ entry, source, kind }: { entry: ShownSetting; source: string; kind: Kind }) {
  const { name } = entry;
  async function preview(value: string | null): Promise<Preview> {
    const change = { config: { [name]: value } };
    const found = await request<LossPreview>("POST", `${source}/preview`, change);
    async function apply() {
      await request("PATCH", source, change);
      return value === null ? `Reset ${name}.` : `Changed ${name}.`;
    }
    const destructive = found.losses.length > 0;
    const needsConfirmation = destructive || value === null;
    return { content: needsConfirmation && <Consequences {...found} kind={kind} />, apply, destructive };
  }
  return (
    <div class="actions small">
      {entry.source === kind && (
        <Action
          id="config.reset"
          label="Reset"
          title={`Reset ${name}`}
          confirm="Reset to default"
          previewOnOpen
          preview={() => preview(null)}
        >
          <p>
            The default replaces this {kind}'s own value, <Value {...entry} />
          </p>
        </Action>
      )}
      <Action
        id="config.edit"
        label="Edit"
        title={`Edit ${name}`}
        previewLabel="Save"
        confirm="Save anyway"
        preview={({ value = "" }) => preview(value)}
      >
        <Input
          label={`Value${unitExamples(name)}`}
          name="value"
          type={entry.sensitive ? "password" : "text"}
          defaultValue={entry.value ?? ""}
          hint={entry.documentation?.replace(/<\/?(code|p|a|b|i|ul|li|br)\b[^>]*>/g, "")}
        />
      </Action>
    </div>
  );
}

function unitExamples(name: string): string {
  if (/\bbytes\b/.test(name)) return " (a number, or a size such as 500 MB or 1 GiB)";
  return /\.(ms|seconds|minutes|hours)$/.test(name) ? " (a number, or a duration such as 12h or 7d)" : "";
}

/** The configuration of a resource, or its settings whose `names` match. Those that it overrides come first. */
export function Configuration({ source, kind, names }: { source: string; kind: Kind; names?: RegExp }) {
  const query = useQuery<ShownSetting[]>(source, 5000);
  const { changed } = useRoute().params;
  const isOwn = (entry: ShownSetting) => entry.source === kind;
  return (
    <Loaded query={query}>
      {(entries) => (
        <LocalList
          rows={entries
            .filter((entry) => !names || names.test(entry.name))
            .filter((entry) => !changed || !entry.default)
            .sort((a, b) => +isOwn(b) - +isOwn(a))}
          text={(entry) => entry.name}
          rowKey={(entry) => entry.name}
          empty="All settings have their defaults."
          columns={[
            { title: "Setting", cell: (entry) => (isOwn(entry) ? <strong>{entry.name}</strong> : entry.name) },
            { title: "Value", cell: (entry) => <Value {...entry} /> },
            { title: "Source", cell: (entry) => <span class="muted">{entry.source}</span> },
            {
              title: "",
              cell: (entry) => !entry.read_only && <SettingActions entry={entry} source={source} kind={kind} />,
            },
          ]}
        >
          <ParamCheckbox label="Hide defaults" param="changed" />
        </LocalList>
      )}
    </Loaded>
  );
}
