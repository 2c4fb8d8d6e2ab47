/** The CodeMirror editor. It is a chunk of its own, which only the SQL page loads. */

import {
  acceptCompletion,
  autocompletion,
  closeBrackets,
  type Completion,
  type CompletionContext,
  insertCompletionText,
} from "@codemirror/autocomplete";
import { defaultKeymap, history, historyKeymap } from "@codemirror/commands";
import { keywordCompletionSource, SQLDialect } from "@codemirror/lang-sql";
import { bracketMatching, HighlightStyle, syntaxHighlighting } from "@codemirror/language";
import { EditorView, keymap, lineNumbers, placeholder } from "@codemirror/view";
import { tags } from "@lezer/highlight";
import { type Catalog, identifier, type Relation } from "./catalog";
import { topicTable } from "./examples";

const dialect = SQLDialect.define({
  keywords:
    "advance and as asc between by case cast changes connector connectors create define delete desc describe distinct drop " +
    "else emit end exists explain extended final from full function functions grace group having headers hopping if " +
    "in inner insert into is join key left like limit not on or order outer over partition pause period primary print beginning undefine " +
    "queries replace resume retention right select session set show sink size source stream streams table tables " +
    "terminate then topic topics tumbling type union unset values when where window with within seconds minutes " +
    "hours days idle all cross except filter intersect offset qualify summarize using",
  types: "array bigint boolean bytes date decimal double int integer map string struct time timestamp varchar",
  identifierQuotes: '`"',
});

const colours = HighlightStyle.define([
  { tag: tags.keyword, color: "var(--syntax-key)", fontWeight: "600" },
  { tag: tags.string, color: "var(--syntax-string)" },
  { tag: [tags.number, tags.bool, tags.null, tags.typeName], color: "var(--syntax-literal)" },
  { tag: tags.comment, color: "var(--muted)" },
]);

const theme = EditorView.theme({
  "&": { minHeight: "9rem", maxHeight: "50vh" },
  "&.cm-focused": { outline: "none" },
  ".cm-scroller": { font: "13px/1.6 var(--mono)", minHeight: "9rem" },
  ".cm-content": { caretColor: "var(--text)", padding: "10px 0" },
  ".cm-gutters": { background: "none", border: "none", color: "var(--muted)", padding: "0 6px" },
  ".cm-tooltip": { background: "var(--surface)", border: "1px solid var(--border)", borderRadius: "6px" },
  ".cm-tooltip-autocomplete ul li[aria-selected]": { background: "var(--accent-soft)", color: "var(--text)" },
});

/** Completes the name after FROM or JOIN. After a schema or a double quote, it is a topic. */
function completeSource(context: CompletionContext, { relations, topics }: Catalog) {
  const source = context.matchBefore(/\b(from|join)\s+"?[\w.-]*("[\w.-]*)?/i);
  const [, schema = "", name = ""] = source?.text.match(/^\w+\s+((?:latest|public)\.)?(.*)$/is) ?? [];
  // The second quote ends a name.
  if (!source || name.lastIndexOf('"') > 0) return null;
  if (!name && !schema && !context.explicit) return null;
  const quotes = name.startsWith('"') ? 1 : 0;
  const options: Completion[] = topics.map((label) => ({
    label,
    detail: "topic",
    apply(view, _, from, to) {
      const insert = schema ? `"${label}"` : topicTable(label);
      const end = quotes && view.state.sliceDoc(to, to + 1) === '"' ? to + 1 : to;
      view.dispatch(insertCompletionText(view.state, insert, from - quotes, end));
    },
  }));
  if (!schema && !quotes) options.push(...relations.map(relationCompletion));
  return { from: context.pos - name.length + quotes, options };
}

const relationCompletion = ({ name, type }: Relation): Completion => ({
  label: name,
  apply: identifier(name),
  detail: type.toLowerCase(),
  boost: 2,
});

/** Completes topics within `TOPIC '...'`; elsewhere relations, the columns of those in the text, and functions. */
function complete(context: CompletionContext, catalog: Catalog) {
  const { relations, functions, topics } = catalog;
  const topic = context.matchBefore(/topic\s*=?\s*'[\w.-]*/i);
  if (topic) return { from: topic.from + topic.text.indexOf("'") + 1, options: topics.map((label) => ({ label })) };
  const source = completeSource(context, catalog);
  if (source) return source;
  const word = context.matchBefore(/\w+/);
  if (!word && !context.explicit) return null;
  const text = context.state.doc.toString().toUpperCase();
  const options: Completion[] = [
    ...relations.map(relationCompletion),
    ...relations
      .filter(({ name }) => text.includes(name.toUpperCase()))
      .flatMap(({ fields }) =>
        fields.map(({ name, schema }) => ({
          label: name,
          apply: identifier(name),
          detail: schema.type.toLowerCase(),
          boost: 3,
        })),
      ),
    ...functions.map((label) => ({ label, detail: "function" })),
  ];
  return { from: word?.from ?? context.pos, options, validFor: /^\w*$/ };
}

interface EditorOptions {
  text: string;
  /** Shown while there is no text. */
  example: string;
  catalog: () => Catalog;
  onChange: (text: string) => void;
  onRun: () => void;
}

export function createEditor(host: HTMLElement, { text, example, catalog, onChange, onRun }: EditorOptions) {
  // In a shadow root CodeMirror uses constructed style sheets. The Content-Security-Policy forbids <style> elements.
  const root = host.attachShadow({ mode: "open" });
  const view = new EditorView({
    doc: text,
    root,
    parent: root,
    extensions: [
      keymap.of([
        { key: "Mod-Enter", run: () => (onRun(), true) },
        { key: "Tab", run: acceptCompletion },
        ...defaultKeymap,
        ...historyKeymap,
      ]),
      dialect.language,
      autocompletion({
        icons: false,
        override: [(context) => complete(context, catalog()), keywordCompletionSource(dialect, true)],
      }),
      [
        history(),
        lineNumbers(),
        closeBrackets(),
        bracketMatching(),
        syntaxHighlighting(colours),
        theme,
        EditorView.lineWrapping,
      ],
      placeholder(example),
      EditorView.contentAttributes.of({ "aria-label": "SQL" }),
      EditorView.updateListener.of((update) => update.docChanged && onChange(update.state.doc.toString())),
    ],
  });
  function addSelected(statement: string) {
    const { length } = view.state.doc;
    const insert = `${length ? "\n" : ""}${statement}`;
    view.dispatch({ changes: { from: length, insert }, selection: { anchor: length, head: length + insert.length } });
    view.focus();
  }
  return {
    /** Returns the selected text, or all of it. */
    statements(): string {
      const { from, to, empty } = view.state.selection.main;
      return empty ? view.state.doc.toString() : view.state.sliceDoc(from, to);
    },
    addSelected,
    destroy: () => view.destroy(),
  };
}

export type Editor = ReturnType<typeof createEditor>;
