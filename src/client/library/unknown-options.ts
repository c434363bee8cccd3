/** Refuses unknown options, because an ignored option may have been meant as a restriction. */
import { AppError, isAppError, nearest } from "../../domain/core.ts";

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

/** These methods return no promise, and so throw. */
const ITERATING = ["stream", "readStream"];

/** @throws AppError invalid_request */
export function assertKnownOptions(call: string, options: unknown, known: readonly string[]): void {
  // As a callback, a method also gets such arguments as an index, an array or an event.
  if (Object.prototype.toString.call(options) !== "[object Object]") return;
  for (const [name, value] of Object.entries(options as object)) {
    if (value === undefined || known.includes(name)) continue;
    const meant =
      call === "sandbox.exec" && name === "background"
        ? "sandbox.spawn"
        : (known.find((option) => option === MEANINGS.get(name)) ?? nearest(name, known));
    const advice = meant ? `did you mean ${meant}?` : "leave it out";
    throw new AppError("invalid_request", `${call} has no option ${name}; ${advice}`);
  }
}

/** Wraps the object's methods in place. A method that the table lacks does not compile. */
export function withOptionChecks<T extends object>(
  noun: string,
  object: T,
  table: OptionsOf<T>,
): T {
  for (const [name, entry] of Object.entries(table as OptionsOf<Record<string, Method>>)) {
    if (entry === BY_DAEMON) continue;
    const [position, known] = entry;
    const method = Reflect.get(object, name) as Method;
    Reflect.set(object, name, function (this: unknown, ...args: never[]) {
      try {
        assertKnownOptions(`${noun}.${name}`, args[position], known);
      } catch (error) {
        if (ITERATING.includes(name) || !isAppError(error)) throw error;
        return Promise.reject(error);
      }
      return method.apply(this, args);
    });
  }
  return object;
}
