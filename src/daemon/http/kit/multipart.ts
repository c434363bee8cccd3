/** Reads the files of a form while it arrives. */
import { once } from "node:events";
import type { Readable } from "node:stream";
import { pipeline } from "node:stream/promises";
import { Busboy, type BusboyFileStream } from "@fastify/busboy";
import { partsOf } from "../envd/connect.ts";
import { RpcError } from "../envd/errors.ts";

export interface FormFile {
  /** The file's name as the client gave it, which may be a path. */
  readonly name: string;
  /** @throws RpcError invalid_argument if the form ends or breaks within the file */
  readonly content: AsyncIterable<Uint8Array>;
}

const LIMITS = { parts: 100_000, fieldSize: 65_536, headerPairs: 100 } as const;

const invalid = ({ message }: Error): RpcError =>
  new RpcError("invalid_argument", `the form is not valid: ${message}`);

async function* contentOf(file: Readable): AsyncGenerator<Uint8Array> {
  try {
    yield* partsOf(file);
  } catch (error) {
    throw invalid(error as Error);
  }
}

/**
 * Yields one file at a time. The next one comes when the content of this one was read.
 * @throws RpcError invalid_argument for a malformed form
 */
export async function* filesOf(
  body: Readable,
  contentType: string,
): AsyncGenerator<FormFile, void> {
  let form;
  try {
    const headers = { "content-type": contentType };
    form = new Busboy({ headers, preservePath: true, limits: LIMITS });
  } catch {
    throw new RpcError("invalid_argument", "the form's content type has no boundary");
  }
  const waiting: { name: string; content: BusboyFileStream }[] = [];
  let last: BusboyFileStream | undefined;
  let [isOver, failure] = [false, undefined as Error | undefined];
  const changed = new EventTarget();
  const tell = () => changed.dispatchEvent(new Event("change"));
  let isWanted = true;
  form.on("file", (_field, content, name: string | undefined) => {
    last = content;
    content.on("error", () => undefined);
    if (!isWanted) return void content.resume();
    waiting.push({ name: name ?? "", content });
    tell();
  });
  const isRead = pipeline(body, form).then(
    () => (isOver = true),
    (error: unknown) => {
      failure = error instanceof Error ? error : new Error("the form was cut off");
      last?.destroy(failure);
    },
  );
  void isRead.then(tell);
  try {
    for (;;) {
      const next = waiting.shift();
      if (next !== undefined) yield { name: next.name, content: contentOf(next.content) };
      else if (failure !== undefined) throw invalid(failure);
      else if (isOver) return;
      else await once(changed, "change");
    }
  } finally {
    // The rest has to arrive before the connection can be used again.
    isWanted = false;
    last?.resume();
    for (const { content } of waiting) content.resume();
  }
}
