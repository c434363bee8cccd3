/** Calls of functions between the main thread and another one, in both directions. */
import type { MessagePort } from "node:worker_threads";
import { AppError, errorText } from "../../domain/index.ts";

type Methods = Record<string, (...input: never[]) => unknown>;
type Message =
  { id: number; name: string; input: never[] } | { id: number; result?: unknown; error?: string };

export type CallThread<Remote extends Methods> = <Name extends keyof Remote>(
  name: Name,
  ...input: Parameters<Remote[Name]>
) => Promise<Awaited<ReturnType<Remote[Name]>>>;

/** Serves `own`. Calls fail when the port closes. */
export function connectThread<Remote extends Methods>(
  port: MessagePort,
  own: Methods,
): CallThread<Remote> {
  const waiting = new Map<number, { resolve(result: never): void; reject(error: Error): void }>();
  let [lastId, ended] = [0, undefined as Error | undefined];
  port.on("message", (message: Message) => {
    const { id } = message;
    if ("name" in message) {
      new Promise((resolve) => resolve(own[message.name]?.(...message.input))).then(
        (result) => port.postMessage({ id, result }),
        (error: unknown) => port.postMessage({ id, error: errorText(error) }),
      );
      return;
    }
    if (message.error === undefined) waiting.get(id)?.resolve(message.result as never);
    else waiting.get(id)?.reject(new Error(message.error));
    waiting.delete(id);
  });
  port.once("close", () => {
    ended = new AppError("driver_unavailable", "a thread of the daemon has ended");
    for (const call of waiting.values()) call.reject(ended);
  });
  return (name, ...input) =>
    new Promise<never>((resolve, reject) => {
      if (ended !== undefined) return reject(ended);
      waiting.set(++lastId, { resolve, reject });
      port.postMessage({ id: lastId, name, input });
    });
}
