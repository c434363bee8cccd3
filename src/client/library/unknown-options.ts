/** Warns about options that have no effect. Refusing them would break released programs. */
import { nearest } from "../../domain/core.ts";

/** The daemon gets all of the method's options, and refuses those that it does not know. */
export const BY_DAEMON = "by daemon";
export const NO_OPTIONS = [0, []] as const;

type Method = (...args: never[]) => unknown;
type OptionsOf<T> = {
  readonly [Name in keyof T as T[Name] extends Method ? Name : never]:
    readonly [position: number, known: readonly string[]] | typeof BY_DAEMON;
};

/** Names of other libraries, with the option that they mean here. */
const MEANINGS = new Map([
  ["url", "server"],
  ["baseUrl", "server"],
  ["apiUrl", "server"],
  ["host", "server"],
  ["apiKey", "token"],
  ["timeout", "timeoutMs"],
  ["workdir", "cwd"],
  ["tty", "terminal"],
  ["pty", "terminal"],
  ["stdin", "input"],
]);

/** A call in a loop warns once. */
const warned = new Set<string>();

export function warnAboutOptions(call: string, options: unknown, known: readonly string[]): void {
  // As a callback, a method also gets such arguments as an index, an array or an event.
  if (Object.prototype.toString.call(options) !== "[object Object]") return;
  for (const [name, value] of Object.entries(options as object)) {
    if (value === undefined || known.includes(name)) continue;
    const meant =
      call === "sandbox.exec" && name === "background"
        ? "sandbox.spawn"
        : (known.find((one) => one === MEANINGS.get(name)) ?? nearest(name, known));
    const text = `${call} ignores the unknown option ${name}${meant ? `; did you mean ${meant}?` : ""}`;
    if (!warned.has(text)) process.emitWarning(text, { code: "TEMPLATECENTER_UNKNOWN_OPTION" });
    warned.add(text);
  }
}

/** Wraps the object's methods in place. A method that the table lacks does not compile. */
export function withOptionWarnings<T extends object>(
  noun: string,
  object: T,
  table: OptionsOf<T>,
): T {
  for (const [name, entry] of Object.entries(table as OptionsOf<Record<string, Method>>)) {
    if (entry === BY_DAEMON) continue;
    const [position, known] = entry;
    const method = Reflect.get(object, name) as Method;
    Reflect.set(object, name, function (this: unknown, ...args: never[]) {
      warnAboutOptions(`${noun}.${name}`, args[position], known);
      return method.apply(this, args);
    });
  }
  return object;
}
