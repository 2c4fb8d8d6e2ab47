import { messageOf } from "../lib/api";
import { toast } from "./toast";

/** A button that copies text, which may have to be loaded first. */
export function Copy({ name, text }: { name: string; text: () => Promise<string> }) {
  async function copy() {
    const loading = text();
    // The clipboard's own error does not say why the text is missing.
    await write(loading).catch(async (error) => (await loading, Promise.reject(error)));
    toast(`Copied the ${name}.`);
  }
  return (
    <button type="button" onClick={() => copy().catch((error) => toast(messageOf(error), "bad"))}>
      Copy {name}
    </button>
  );
}

async function write(loading: Promise<string>) {
  if (navigator.clipboard) {
    // Safari allows a write only during the click, so the item gets a promise.
    const blob = loading.then((text) => new Blob([text], { type: "text/plain" }));
    blob.catch(() => {});
    return navigator.clipboard.write([new ClipboardItem({ "text/plain": blob })]);
  }
  // Over plain HTTP, only a page from localhost has the Clipboard API.
  const text = await loading;
  const fill = (event: ClipboardEvent) => (event.preventDefault(), event.clipboardData?.setData("text/plain", text));
  document.addEventListener("copy", fill);
  const isCopied = document.execCommand("copy");
  document.removeEventListener("copy", fill);
  if (!isCopied) throw new Error("The browser does not allow copying. Use Download.");
}
