import { useContext, useRef, useState } from "preact/hooks";
import { ParamSelect } from "../../components/fields";
import { Card, Header, Loaded, Notice, State, Tabs } from "../../components/layout";
import { AboutContext } from "../../lib/about";
import { messageOf, refresh, useAbortable, usePolled } from "../../lib/api";
import { setParams, useRoute } from "../../lib/router";
import { type Catalog, identifier, loadCatalog, topicAdvice } from "./catalog";
import type { Editor } from "./editor";
import { type Example, examplesOf, needsServer, topicQuery } from "./examples";
import { Queries } from "./queries";
import { useQuestion } from "./question";
import { Results } from "./results";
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
  const about = useContext(AboutContext);
  const hasServer = about.services.includes("sql");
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
  const advice = failure && topicAdvice(failure.script, failure.error, topics, about);
  const add = (statement: string) => editor.current?.addSelected(statement);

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
      example: topicQuery("orders", about),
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
            {hasServer && <ParamSelect label="Offset" param="offset" options={OFFSETS} />}
          </footer>
        </Card>
        <Notice>{failure?.error}</Notice>
        <Notice tone="warning">{declined && `The script stopped before this statement: ${declined}`}</Notice>
        <Notice tone="warning">{advice}</Notice>
        <Results results={results} />
        {!results.length && !isRunning && !failure && (
          <Examples topics={topics} onChoose={({ sql, view }) => (add(sql), setParams({ view }), run())} />
        )}
        {isRunning && !results.length && <p class="empty loading">Running…</p>}
        {dialog}
      </div>
      <div class="stack">
        {hasServer && (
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
                        <button onClick={() => add(`SELECT * FROM ${identifier(name)} EMIT CHANGES;`)}>Query</button>
                      </div>
                    </details>
                  ))
                ) : (
                  <p class="empty">None yet. Topics can be queried without one.</p>
                )
              }
            </Loaded>
          </Card>
        )}
        {!hasServer && <Notice>{catalog.error}</Notice>}
        {topics.length > 0 && (
          <Card title="Topics">
            <ul class="topics">
              {topics.map((topic) => (
                <li key={topic}>
                  <button title={`Add a query of ${topic}`} onClick={() => add(topicQuery(topic, about))}>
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

/** The examples read the topic that the editor names, or else the first one. */
function Examples({ topics, onChoose }: { topics: string[]; onChoose: (example: Example) => void }) {
  const about = useContext(AboutContext);
  const words: string[] = useRoute().params.sql?.match(/[\w.-]+/g) ?? [];
  const topic = topics.find((name) => words.includes(name)) ?? topics[0];
  if (!about.standard_sql) {
    return (
      <p class="empty">
        For standard SQL on topics, run <code>pip install 'ottla[analytics]'</code> where the console runs.
        {needsServer(about) && " Streams, tables and FROM TOPIC work without it."}
      </p>
    );
  }
  return topic === undefined ? null : (
    <Card title="Every topic is a table">
      <ul class="examples">
        {examplesOf(topic).map((example) => (
          <li>
            <button onClick={() => onChoose(example)}>
              {example.title} <code class="muted">{example.sql}</code>
            </button>
          </li>
        ))}
      </ul>
    </Card>
  );
}
