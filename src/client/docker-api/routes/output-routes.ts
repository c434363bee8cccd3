/** Routes for the log and the streams of a container's main command. */
import { once } from "node:events";
import { z } from "zod";
import { isMainRunning } from "../../../domain/index.ts";
import type { Client } from "../../api/client.ts";
import { parseDetachKeys } from "../../sandboxes/detach-keys.ts";
import {
  type Attachment,
  relayProcess,
  resizeTerminal,
  sendOutput,
} from "../containers/attachments.ts";
import { sendLog } from "../containers/container-log.ts";
import type { Container } from "../containers/containers.ts";
import type { Engine, EngineRoutes } from "../engine.ts";
import { DockerError } from "../protocol/errors.ts";
import { Exchange, RAW_STREAM } from "../protocol/exchange.ts";
import { attachProcess } from "../../sandboxes/processes/remote-process.ts";

/** Undefined if the command has ended. */
async function findMainProcess(client: Client, { params }: Container) {
  const { items } = await client.call("GET /v1/sandboxes/{id}/processes", { params });
  const main = items.find((process) => process.main !== undefined);
  return main && { ...params, pid: main.pid };
}

async function attachToRunning(
  { client, io }: Engine,
  container: Container,
  attachment: Attachment,
): Promise<void> {
  const main = await findMainProcess(client, container);
  if (main === undefined) return;
  const process = await attachProcess({ client, clock: io.clock }, main.id, main.pid, {
    onOutput: (source, bytes) => sendOutput([attachment], source, bytes),
    signal: attachment.call.signal,
  });
  await relayProcess(process, [attachment]);
}

async function attach(engine: Engine, call: Exchange, name: string): Promise<void> {
  const { containers, waiting, events } = engine;
  // dockerode sends a body, which is no input.
  await call.json(z.unknown());
  const container = await containers.get(name);
  const {
    id,
    sandbox,
    config: { Tty = false, OpenStdin = false, StdinOnce = false },
  } = container;
  if (sandbox.status === "PAUSED")
    throw new DockerError(409, `container ${id} is paused, unpause the container before attach`);
  const attachment = {
    call,
    stdin: OpenStdin && call.flag("stdin"),
    stdout: call.flag("stdout"),
    stderr: call.flag("stderr"),
    isTerminal: Tty,
    endsInput: StdinOnce,
    detachKeys: parseDetachKeys(call.text("detachKeys")),
  };
  events.publishContainer("attach", container);
  const awaitsStart = call.flag("stream") && !isMainRunning(sandbox);
  if (awaitsStart) waiting.set(id, (waiting.get(id) ?? new Set()).add(attachment));
  call.begin(RAW_STREAM);
  // Only the log continues its earlier output without a gap.
  const followsLog = call.flag("logs") && call.flag("stream") && !awaitsStart && !attachment.stdin;
  if (call.flag("logs") && sandbox.main?.started_at !== undefined)
    await sendLog(engine, call, container, followsLog);
  if (followsLog || !call.flag("stream")) return;
  if (!awaitsStart) return attachToRunning(engine, container, attachment);
  events.subscribe(call.signal, (event) => {
    // A start through this process has taken the attachment already.
    if (
      event.id !== id ||
      !["start", "destroy"].includes(event.action) ||
      !waiting.get(id)?.delete(attachment)
    )
      return;
    void attachToRunning(engine, container, attachment)
      .catch(() => undefined)
      .then(() => call.end());
  });
  if (!call.signal.aborted) await once(call.signal, "abort");
  waiting.get(id)?.delete(attachment);
  if (waiting.get(id)?.size === 0) waiting.delete(id);
}

export const outputRoutes: EngineRoutes = {
  "POST /containers/*/attach": attach,
  async "GET /containers/*/logs"(engine, call, name) {
    if (!call.flag("stdout") && !call.flag("stderr"))
      throw new DockerError(400, "Bad parameters: you must choose at least one stream");
    const container = await engine.containers.get(name);
    call.begin(RAW_STREAM);
    await sendLog(engine, call, container, call.flag("follow"));
  },
  async "POST /containers/*/resize"({ client, containers, events }, call, name) {
    const container = await containers.getRunning(name);
    const main = await findMainProcess(client, container);
    events.publishContainer("resize", container, { height: call.text("h"), width: call.text("w") });
    return main === undefined ? call.send(200) : resizeTerminal(client, main, call);
  },
};
