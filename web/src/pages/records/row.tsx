import { useState } from "preact/hooks";
import { Code, Json } from "../../components/code";
import { Copy } from "../../components/copy";
import { apiUrl, type Params, path, requestText, withParams } from "../../lib/api";
import { bytes, count, time, utcOffset } from "../../lib/format";
import { parse } from "../../lib/json";
import type { DecodedRecord, Rendered } from "../../lib/responses";
import { href } from "../../lib/router";
import { FieldCell, type FieldColumn } from "./columns";
import { objectOf } from "./fields";
import { Produce } from "./produce";
import { withProto } from "./proto";

const SUMMARY_CHARACTERS = 240;
/** A longer key may not fit into a URL. */
const LINKED_KEY_CHARACTERS = 2000;
const FORMS = {
  json: "JSON",
  text: "text",
  bytes: "binary",
  number: "integer",
  float: "floating-point number",
  windowed: "key and start of its window",
  schema: "binary; its schema is unknown or does not match",
  undecodable: "cannot be decoded",
  base64: "Base64",
};

/**
 * Replaces the escapes of non-ASCII characters in JSON, which Python's producers write by default. The search
 * (`formats/display/search.py`) has to replace the same ones.
 */
const readable = ({ text, form }: Rendered) =>
  form === "json"
    ? text.replace(/\\(?:u([0-9a-fA-F]{4})|.)/g, (escape, digits?: string) => {
        const code = parseInt(digits ?? "0", 16);
        return code > 0xa0 ? String.fromCharCode(code) : escape;
      })
    : text;

export function Summary({ content }: { content: Rendered | null }) {
  if (!content) return <i class="muted">null</i>;
  const text = readable(content).slice(0, SUMMARY_CHARACTERS);
  if (content.form === "undecodable") return <i class="muted">{text}</i>;
  return content.form === "json" ? <Json text={text} /> : <>{text}</>;
}

export function Part({ title, content }: { title: string; content: Rendered | null }) {
  const details = content
    ? `${FORMS[content.form]}, ${bytes(content.size)}${content.cut ? ", truncated" : ""}`
    : "null";
  return (
    <div>
      <h3>
        {title} <span class="muted">{details}</span>
      </h3>
      {content && <Code text={readable(content)} json={content.form === "json"} />}
    </div>
  );
}

export function Headers({ headers }: { headers: DecodedRecord["headers"] }) {
  if (!headers.length) return null;
  return (
    <div>
      <h3>Headers</h3>
      <Code json={false} text={headers.map(([name, value]) => `${name}: ${value?.text ?? "null"}`).join("\n")} />
    </div>
  );
}

interface RecordProps {
  topic: string;
  record: DecodedRecord;
  /** The parameters of the API with which the record was decoded. */
  decoding: Params;
}

function RecordActions({ topic, record, decoding }: RecordProps) {
  const { partition, offset } = record;
  const download = withParams(path`topics/${topic}/download`, {
    ...decoding,
    partition,
    from: String(offset),
    until: `${partition}:${BigInt(offset) + 1n}`,
  });
  async function line() {
    const text = (await withProto(decoding.proto, () => requestText("GET", download))).trimEnd();
    if (!text) throw new Error("The record no longer exists.");
    return text;
  }
  const inFull = async (part: "key" | "value") =>
    record[part]!.cut ? parse<Record<typeof part, string>>(await line())[part] : record[part]!.text;
  return (
    <div class="actions small start wrap">
      <Produce topic={topic} label="Produce again" original={record} />
      {record.key && <Copy name="key" text={() => inFull("key")} />}
      {record.value && <Copy name="value" text={() => inFull("value")} />}
      <Copy name="record" text={line} />
      <a href={href(["topics", topic], { ...decoding, from: "offset", at: String(offset), partition })}>
        Link to this record
      </a>
      {record.key?.text && record.key.text.length <= LINKED_KEY_CHARACTERS && (
        <a href={href(["topics", topic], { ...decoding, in: "history", q: record.key.text })}>History of this key</a>
      )}
      <a href={apiUrl(download)} download>
        Download
      </a>
    </div>
  );
}

interface RowProps extends RecordProps {
  /** Without any, and if the value is not a JSON object, the row has the whole value. */
  columns: FieldColumn[];
  showsKey: boolean;
  onOpen: () => void;
}

export function RecordRow({ topic, record, decoding, columns, showsKey, onOpen }: RowProps) {
  const [isOpen, setOpen] = useState(false);
  const { partition, offset, headers } = record;
  const object = columns.length > 0 && objectOf(record);
  const valueCells = columns.length || 1;
  function toggle() {
    if (!isOpen) onOpen();
    setOpen(!isOpen);
  }
  return (
    <>
      <tr class="record" onClick={toggle}>
        <td>
          <button class="disclosure" aria-expanded={isOpen}>
            {time(record.timestamp)} <span class="muted">{utcOffset(record.timestamp)}</span>
          </button>
        </td>
        <td class="numeric">{partition}</td>
        <td class="numeric">{count(offset)}</td>
        {showsKey && (
          <td class="data key">
            <Summary content={record.key} />
          </td>
        )}
        {object ? (
          columns.map((column) => <FieldCell object={object} column={column} />)
        ) : (
          <td class="data value" colSpan={valueCells}>
            <Summary content={record.value} />
          </td>
        )}
      </tr>
      {isOpen && (
        <tr class="opened">
          <td colSpan={(showsKey ? 4 : 3) + valueCells}>
            <div class="stack">
              <Part title="Key" content={record.key} />
              <Part title="Value" content={record.value} />
              <Headers headers={headers} />
              <RecordActions topic={topic} record={record} decoding={decoding} />
            </div>
          </td>
        </tr>
      )}
    </>
  );
}
