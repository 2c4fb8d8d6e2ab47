import { useContext, useRef, useState } from "preact/hooks";
import { ParamSelect } from "../../components/fields";
import { Card, Header, Loaded, Notice, State, Tabs } from "../../components/layout";
import { AboutContext } from "../../lib/about";
import { messageOf, refresh, useAbortable, usePolled } from "../../lib/api";
import { setParams, useRoute } from "../../lib/router";
import { type Catalog, loadCatalog, mistakenTopic } from "./catalog";
import type { Editor } from "./editor";
import { Queries } from "./queries";
import { useQuestion } from "./question";
import { ResultView } from "./results";
import { type Result, runScript } from "./run";

const NO_CATALOG: Catalog = { relations: [], functions: [], topics: [] };
const OFFSETS = { "": "Push queries read from the start", latest: "Push queries read new records" };

export const Sql = () => (
  <>
    <Header title="SQL" />
    <Tabs tabs={{ editor: ["Editor", <Workbench />], queries: ["Running queries", <Queries />] }} />
  </>
);

function Workbench() {
  const { params } = useRoute();
  const hasServer = useContext(AboutContext).services.includes("sql");
  const catalog = usePolled("catalog", (signal) => loadCatalog(signal, hasServer), 30_000);
  const host = useRef<HTMLDivElement>(null);
  const editor = useRef<Editor | null>(null);
  const running = useRef<AbortController | null>(null);
  const [isRunning, setRunning] = useState(false);
  const [results, setResults] = useState<Result[]>([]);
  const [failure, setFailure] = useState<{ script: string; error: string }>();
  const [declined, setDeclined] = useState<string>();
  const { confirm, dialog } = useQuestion("Run statement");
  const { topics } = catalog.data ?? NO_CATALOG;
  const mistaken = failure && mistakenTopic(failure.script, failure.error, topics);

  async function run() {
    running.current?.abort();
    const controller = (running.current = new AbortController());
    const isCurrent = () => running.current === controller;
    setResults([]);
    setFailure(undefined);
    setDeclined(undefined);
    setRunning(true);
    const properties = { "auto.offset.reset": params.offset ?? "earliest" };
    const script = editor.current?.statements() ?? "";
    const { signal } = controller;
    const report = (all: Result[]) => isCurrent() && setResults(all);
    try {
      const question = await runScript({ sql: script, properties, signal, confirm, report });
      if (isCurrent()) setDeclined(question?.statement);
    } catch (error) {
      if (!signal.aborted) setFailure({ script, error: messageOf(error) });
    }
    if (isCurrent()) setRunning(false);
    refresh();
  }

  // The editor outlives a render, so it gets the current values through a reference.
  const latest = useRef({ run, catalog });
  latest.current = { run, catalog };
  useAbortable(async (signal) => {
    const { createEditor } = await import("./editor");
    if (signal.aborted) return;
    editor.current = createEditor(host.current!, {
      text: params.sql ?? "",
      catalog: () => latest.current.catalog.data ?? NO_CATALOG,
      onChange: (sql) => setParams({ sql }),
      onRun: () => latest.current.run(),
    });
    signal.onabort = () => (running.current?.abort(), editor.current?.destroy());
  }, []);

  return (
    <div class="workbench">
      <div class="stack">
        <Card>
          <div ref={host} class="editor" />
          <footer class="toolbar">
            <button class="primary" data-action="sql.run" onClick={run}>
              Run <kbd>Ctrl Enter</kbd>
            </button>
            {isRunning && (
              <button class="live" data-action="sql.stop" onClick={() => running.current?.abort()}>
                Stop
              </button>
            )}
            <span class="grow" />
            <ParamSelect label="Offset" param="offset" options={OFFSETS} />
          </footer>
        </Card>
        <Notice>{failure?.error}</Notice>
        <Notice tone="warning">{declined && `The script stopped before this statement: ${declined}`}</Notice>
        <Notice tone="warning">{mistaken && `${mistaken} is a topic. Query it with FROM TOPIC '${mistaken}'.`}</Notice>
        {results.map((result) => (
          <ResultView result={result} />
        ))}
        {dialog}
      </div>
      <div class="stack">
        <Card title="Streams and tables">
          <Loaded query={catalog}>
            {({ relations }) =>
              relations.length ? (
                relations.map(({ name, type, fields }) => (
                  <details key={name}>
                    <summary>
                      {name} <State value={type} />
                    </summary>
                    <ul class="fields">
                      {fields.map((field) => (
                        <li>
                          <code>{field.name}</code> <span class="muted">{field.schema.type.toLowerCase()}</span>
                        </li>
                      ))}
                    </ul>
                    <div class="toolbar actions small start">
                      <button onClick={() => editor.current?.addQuery(name)}>Query</button>
                    </div>
                  </details>
                ))
              ) : (
                <p class="empty">None yet. Topics can be queried without one.</p>
              )
            }
          </Loaded>
        </Card>
        {topics.length > 0 && (
          <Card title="Topics">
            <ul class="topics">
              {topics.map((topic) => (
                <li key={topic}>
                  <button
                    title={`Add a query of ${topic}`}
                    onClick={() => editor.current?.addTopicQuery(topic, hasServer)}
                  >
                    {topic}
                  </button>
                </li>
              ))}
            </ul>
          </Card>
        )}
      </div>
    </div>
  );
}
