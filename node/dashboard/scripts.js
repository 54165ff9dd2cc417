// The capabilities `python` and `wasm` take a program in a JSON object, and return its run as another.

export const EXAMPLE_SCRIPT = "print(sum(n * n for n in range(1000)))";
const MODULE_START = "\0asm";

export function isScript(capability) {
  return capability === "python";
}

/** The task's input for what somebody typed or chose. A request that is JSON already stays as it is. */
export async function encodeProgram(capability, given) {
  if (!isScript(capability) && capability !== "wasm") return given;
  const bytes = new Uint8Array(await new Blob([given]).arrayBuffer());
  if (String.fromCharCode(...bytes.subarray(0, MODULE_START.length)) === MODULE_START && capability === "wasm") {
    return JSON.stringify({ module: btoa(Array.from(bytes, (byte) => String.fromCharCode(byte)).join("")) });
  }
  const text = decode(bytes);
  const request = parse(text);
  if (request?.script !== undefined || request?.module !== undefined) return text;
  if (!isScript(capability)) throw new Error("Expected a WebAssembly module: choose its .wasm file.");
  if (!text.trim()) throw new Error("The script is empty: type one, or choose its file.");
  return JSON.stringify({ script: text });
}

/** A program's result as a terminal would show it. Other results stay as they are. */
export function describeRun(capability, text) {
  const run = isScript(capability) || capability === "wasm" ? parse(text) : null;
  if (typeof run?.output !== "string" || typeof run.errors !== "string") return text;
  const files = Object.keys(run.files ?? {});
  return [run.output, run.errors, run.exit_code && `It ended with exit code ${run.exit_code}.`,
    files.length && `It wrote ${files.join(", ")}; the saved result holds them.`]
    .filter(Boolean).map((part) => part.replace(/\n$/, "")).join("\n") || "It printed nothing.";
}

function decode(bytes) {
  const encoding = { "255,254": "utf-16le", "254,255": "utf-16be" }[bytes.subarray(0, 2).join()] ?? "utf-8";
  try {
    return new TextDecoder(encoding, { fatal: true }).decode(bytes);
  } catch {
    throw new Error("The file is not UTF-8 text: save it as UTF-8.");
  }
}

function parse(text) {
  try {
    return JSON.parse(text);
  } catch {
    return null;
  }
}
