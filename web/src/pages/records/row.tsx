import { useState } from "preact/hooks";
import { Code, Json } from "../../components/code";
import { apiUrl, path, withParams } from "../../lib/api";
import { bytes, count, time } from "../../lib/format";
import { href } from "../../lib/router";
import { Produce } from "./produce";
import type { Content, KafkaRecord } from "./reading";

const SUMMARY_CHARACTERS = 240;
const FORMS = {
  json: "JSON",
  text: "text",
  bytes: "binary",
  number: "integer",
  float: "floating-point number",
  windowed: "key and start of its window",
  schema: "unknown schema",
  base64: "Base64",
};

/** Replaces the escapes of non-ASCII characters in JSON, which Python's producers write by default. */
const readable = ({ text, form }: Content) =>
  form === "json"
    ? text.replace(/\\(?:u([0-9a-fA-F]{4})|.)/g, (escape, digits?: string) => {
        const code = parseInt(digits ?? "0", 16);
        return code > 0xa0 ? String.fromCharCode(code) : escape;
      })
    : text;

function Summary({ content }: { content: Content | null }) {
  if (!content) return <i class="muted">null</i>;
  const text = readable(content).slice(0, SUMMARY_CHARACTERS);
  return content.form === "json" ? <Json text={text} /> : <>{text}</>;
}

function Part({ title, content }: { title: string; content: Content | null }) {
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

export function RecordRow({ topic, record, onOpen }: { topic: string; record: KafkaRecord; onOpen: () => void }) {
  const [isOpen, setOpen] = useState(false);
  const { partition, offset, headers } = record;
  function toggle() {
    if (!isOpen) onOpen();
    setOpen(!isOpen);
  }
  return (
    <>
      <tr class="record" onClick={toggle}>
        <td>
          <button class="disclosure" aria-expanded={isOpen}>
            {time(record.timestamp)}
          </button>
        </td>
        <td class="numeric">{partition}</td>
        <td class="numeric">{count(offset)}</td>
        <td class="data key">
          <Summary content={record.key} />
        </td>
        <td class="data value">
          <Summary content={record.value} />
        </td>
      </tr>
      {isOpen && (
        <tr class="opened">
          <td colSpan={5}>
            <div class="stack">
              <Part title="Key" content={record.key} />
              <Part title="Value" content={record.value} />
              {headers.length > 0 && (
                <div>
                  <h3>Headers</h3>
                  <Code
                    json={false}
                    text={headers.map(([name, value]) => `${name}: ${value?.text ?? "null"}`).join("\n")}
                  />
                </div>
              )}
              <div class="actions small start">
                <Produce topic={topic} label="Produce again" original={record} />
                <a href={href(["topics", topic], { from: "offset", at: String(offset), partition })}>
                  Link to this record
                </a>
                <a
                  href={apiUrl(
                    withParams(path`topics/${topic}/download`, {
                      partition,
                      from: String(offset),
                      until: `${partition}:${BigInt(offset) + 1n}`,
                    }),
                  )}
                  download
                >
                  Download
                </a>
              </div>
            </div>
          </td>
        </tr>
      )}
    </>
  );
}
