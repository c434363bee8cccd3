/** `docker commit` and `docker import`, which make an image from files and a list of changes. */
import { createWriteStream } from "node:fs";
import { join } from "node:path";
import { pipeline } from "node:stream/promises";
import { z } from "zod";
import {
  type BuildTemplateRequest,
  fromDockerHealthCheck,
  isMainRunning,
  parseReference,
} from "../../../domain/index.ts";
import { changeArchive } from "../../../formats/archives.ts";
import { requireReady } from "../../api/job-follow.ts";
import { watchJob } from "../../api/job-watch.ts";
import { containerConfigSchema, unsupported } from "../options/container-config.ts";
import { inspectContainer } from "../containers/container-views.ts";
import type { Container } from "../containers/containers.ts";
import type { Engine, EngineRoutes } from "../engine.ts";
import { DockerError, ignoreErrors } from "../protocol/errors.ts";
import { Exchange } from "../protocol/exchange.ts";
import { toImageId } from "../protocol/ids.ts";
import { IMAGE_OPTIONS, buildImage } from "../images/image-build.ts";
import { getImage, joinName } from "../images/images.ts";
import { extractPortRuns } from "../options/port-runs.ts";
import { toEnvironment } from "../options/sandbox-request.ts";
import { withScratchFolder } from "../scratch-folder.ts";

const CHANGE =
  /^\s*(CMD|ENTRYPOINT|ENV|EXPOSE|HEALTHCHECK|LABEL|ONBUILD|STOPSIGNAL|USER|VOLUME|WORKDIR)\s/i;
const FILE = "changes";

const quote = (text: string): string => `"${text.replaceAll(/["$\\]/g, "\\$&")}"`;

/** Reads the query before any work is done. */
function readQuery(call: Exchange) {
  const changes = call.url.searchParams
    .getAll("changes")
    .flatMap((text) => text.split("\n"))
    .filter((line) => line.trim() !== "");
  const wrong = changes.find((line) => !CHANGE.test(line));
  if (wrong !== undefined) throw new DockerError(400, `${wrong} is not a valid change command`);
  const names = call.text("repo") === "" ? [] : [joinName(call.text("repo"), call.text("tag"))];
  for (const name of names) parseReference(name);
  return { changes, names };
}

const toBuild = (dir: string, lines: readonly string[]) => ({
  text: lines.join("\n"),
  options: { ...IMAGE_OPTIONS, file: FILE },
  context: { dir, dockerfile: join(dir, FILE), file: FILE },
});

/** Gives the work a temporary template with the container's root disk and variables. */
async function withTemplate<T>(
  { io, client, containers }: Engine,
  container: Container,
  work: (templateId: string) => Promise<T>,
): Promise<T> {
  const { sandbox_id, node_id } = container.sandbox;
  const job = await containers.withGuest(container, async () => {
    const { job_id } = await client.call("POST /v1/templates/commit", {
      body: { sandbox_id, distribution_scope: [node_id], mode: "filesystem" },
    });
    return watchJob(
      client,
      io,
      job_id,
      { onJob: () => undefined },
      { signal: io.interrupted, intervalMs: 1_000 },
    );
  });
  try {
    requireReady(job);
    return await work(job.template_id);
  } finally {
    await client
      .call("DELETE /v1/templates/{id}", { params: { id: job.template_id }, silenceMs: 0 })
      .catch(ignoreErrors("template_not_found"));
  }
}

async function commit(engine: Engine, call: Exchange, dir: string): Promise<void> {
  const { changes, names } = readQuery(call);
  const given = await call.json(containerConfigSchema.extend({ Image: z.string().optional() }));
  const container = await engine.containers.get(call.text("container"));
  const { template_id, variant_of = template_id } = container.sandbox;
  const { config: parent } = await getImage(engine.client, variant_of);
  const { Config: own, Image: parentId } = inspectContainer(container, engine.io.clock.now());
  const [user, folder] = [given.User || own.User, given.WorkingDir || own.WorkingDir];
  // Each EXPOSE copies the list of UDP ports, so a line for each port of a range would be slow.
  const { runs, rest } = extractPortRuns({ ...own.ExposedPorts, ...given.ExposedPorts });
  const lines = [
    "FROM container",
    ...(user ? [`USER ${quote(user)}`] : []),
    // This instruction boots a guest.
    ...(folder && folder !== parent.working_dir ? [`WORKDIR ${quote(folder)}`] : []),
    // These variables may have the passwords of another container, and no instruction removes a variable.
    ...(container.linkVariables?.length
      ? [`ENV ${container.linkVariables.map((name) => `${quote(name)}=""`).join(" ")}`]
      : []),
    ...Object.entries(toEnvironment(given.Env)).map(
      ([name, value]) => `ENV ${name}=${quote(value)}`,
    ),
    ...[...Object.keys(rest), ...runs].map((port) => `EXPOSE ${quote(port)}`),
    ...Object.keys({ ...own.Volumes, ...given.Volumes }).map(
      (path) => `VOLUME ${JSON.stringify([path])}`,
    ),
    ...changes,
  ];
  const complete = ({ image_changes: changed = {}, ...request }: BuildTemplateRequest) => ({
    ...request,
    parent_image: parentId,
    image_changes: {
      health_check: fromDockerHealthCheck(given.Healthcheck ?? own.Healthcheck, {}) ?? null,
      stop_signal: given.StopSignal || own.StopSignal,
      ...changed,
      entrypoint: changed.entrypoint ?? given.Entrypoint ?? own.Entrypoint ?? [],
      cmd: changed.cmd ?? given.Cmd ?? own.Cmd,
      labels: { ...own.Labels, ...given.Labels, ...changed.labels },
    },
  });
  const build = (template: string) => {
    const parents = new Map([
      [
        "container",
        { template, env: container.stored.env, shell: parent.shell ?? [], on_build: [] },
      ],
    ]);
    return buildImage(engine, call, { ...toBuild(dir, lines), parents, names, complete });
  };
  const templateId = await withTemplate(engine, container, build).catch(async (error: unknown) => {
    // Its command may have ended meanwhile.
    const now = await engine.containers.get(container.id);
    if (!isMainRunning(container.sandbox) || isMainRunning(now.sandbox)) throw error;
    return withTemplate(engine, now, build);
  });
  engine.events.publishContainer("commit", container, {
    comment: call.text("comment"),
    imageID: toImageId(templateId),
  });
  call.send(201, { Id: toImageId(templateId) });
}

export async function importImage(engine: Engine, call: Exchange, dir: string): Promise<void> {
  if (call.text("fromSrc") !== "-") throw unsupported("an import from a URL");
  const { changes, names } = readQuery(call);
  // ADD would copy a file that is no archive, and this refuses it.
  await pipeline(
    changeArchive(call.request, (entry) => entry),
    createWriteStream(join(dir, "root.tar")),
  );
  call.begin();
  const build = toBuild(dir, ["FROM scratch", "ADD root.tar /", ...changes]);
  // As in docker, each import is a new image.
  const complete = (request: BuildTemplateRequest) => ({ ...request, force: true });
  const templateId = await buildImage(engine, call, {
    ...build,
    parents: new Map(),
    names,
    complete,
  });
  engine.events.publishImage("import", await getImage(engine.client, templateId));
  await call.line({ status: toImageId(templateId) });
}

export const commitRoutes: EngineRoutes = {
  "POST /commit": (engine, call) => withScratchFolder(engine, (dir) => commit(engine, call, dir)),
};
