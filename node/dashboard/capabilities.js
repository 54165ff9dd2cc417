// Plain words for the capabilities that come with the node. Others keep the names that their sellers gave them.

const FUNCTIONS = "Python functions";
const TITLES = new Map([["native", FUNCTIONS], ["native-accepted", FUNCTIONS], ["python", "Python scripts"],
  ["wasm", "WebAssembly programs"]]);

export function capabilityTitle(name) {
  return TITLES.get(name) ?? name;
}

/** Whether it takes pickled functions, which only an Executor can send. */
export function isFunctions(name) {
  return TITLES.get(name) === FUNCTIONS;
}

/** A title that tells a capability's versions and variants apart. */
export function versionedTitle({ name, version }) {
  return `${capabilityTitle(name)} ${version}${name === "native-accepted" ? ", checked by the buyer" : ""}`;
}

/** A message of the node, with plain words where it has `native@3.11-x86_64-3` or the like. */
export function retitle(message) {
  return message.replace(/\bnative(?:-accepted)?@(\d+\.\d+)-(\w+)(?:-\d+)?/g, `${FUNCTIONS} ($1, $2)`)
    .replace(/\bnative-accepted\b/g, FUNCTIONS);
}
