/** Builds a template from a Dockerfile, by the steps of `templatecenter build`. */
import { randomUUID } from "node:crypto";
import { resolve } from "node:path";
import { invalidField } from "../../domain/core.ts";
import type { JobLogLine } from "../../domain/index.ts";
import { type Client, withCallOptions } from "../api/client.ts";
import type { CliIo } from "../api/io.ts";
import { followLog } from "../api/job-lines.ts";
import { cancelBuild, sendUploads } from "../dockerfile/build-calls.ts";
import { BuildProgress } from "../dockerfile/progress.ts";
import { planDockerfileBuild } from "../sandboxes/dockerfile-build.ts";
import { SILENT_IO, onAbort, preferAbortReason } from "./connection.ts";
import { requireTemplateId } from "./template.ts";
import type { BuildOptions } from "./types.ts";
import { type Output, formatOutput } from "../api/plain-text.ts";

type Settings = Omit<BuildOptions, "signal" | "onLog">;

async function planBuild(io: CliIo, client: Client, folder: string, settings: Settings) {
  const { file, dockerfile, name, target, buildArgs = {}, secrets = [], idle, ...rest } = settings;
  const { platform, start, exposed_ports, registry_username, registry_password, ...fields } = rest;
  if (file !== undefined && dockerfile !== undefined)
    throw invalidField("/dockerfile", "contradicts file: give only one of them");
  const env = {
    ...io.env,
    ...(registry_password && { TEMPLATECENTER_REGISTRY_PASSWORD: registry_password }),
  };
  const withText = { ...io, env, readStdin: async () => dockerfile ?? "" };
  const planned = await planDockerfileBuild(withText, (use) => use(client), folder, {
    file: dockerfile === undefined ? file && resolve(folder, file) : "-",
    name,
    target,
    platform,
    idle,
    start: start?.command,
    ready: start?.ready,
    expose: exposed_ports?.slice(),
    buildArg: Object.entries(buildArgs).map(([key, value]) => `${key}=${value}`),
    cache: true,
    secret: [...secrets],
    adviseSecret: (secret) => `add ${secret} to the option secrets to allow it`,
    registryUsername: registry_username,
  });
  return {
    ...planned,
    body: { ...planned.body, ...fields, probe: fields.probe ?? planned.body.probe },
  };
}

async function runBuild(io: CliIo, client: Client, folder: string, settings: Settings) {
  const abortable = withCallOptions(client, { signal: io.interrupted });
  const { body, files, uploads } = await planBuild(io, abortable, folder, settings);
  await sendUploads(io, abortable, uploads, true);
  io.interrupted.throwIfAborted();
  // Without the response, nobody would know the job that an abort must cancel.
  const headers = { "idempotency-key": randomUUID() };
  const { job_id } = await client.call("POST /v1/templates/build", { body, headers });
  const progress = new BuildProgress(files.stages, files.labels);
  const print = (line: JobLogLine) => progress.read(line).forEach((text) => io.err(text));
  return followLog(io, abortable, { jobId: job_id, print }).catch(async (error: unknown) => {
    if (io.interrupted.aborted) await cancelBuild(client, job_id);
    throw error;
  });
}

/** @returns the template's id */
export async function buildTemplate(
  client: Client,
  folder: string,
  { signal, onLog, ...settings }: BuildOptions,
): Promise<string> {
  signal?.throwIfAborted();
  const stop = new AbortController();
  const stopListening = onAbort(signal, () => stop.abort(signal?.reason));
  const err = (output: Output): void => {
    try {
      // A program gets the lines of the log exactly.
      onLog?.((typeof output === "string" ? output : formatOutput(output)).trimEnd());
    } catch (error) {
      stop.abort(error);
    }
  };
  const job = await runBuild(
    { ...SILENT_IO, err, interrupted: stop.signal },
    client,
    folder,
    settings,
  )
    .catch(preferAbortReason(stop.signal))
    .finally(stopListening);
  return requireTemplateId(job);
}
