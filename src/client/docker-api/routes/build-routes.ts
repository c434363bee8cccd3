/** The classic `POST /build`, through the translator of Dockerfiles. */
import { existsSync } from "node:fs";
import { mkdir } from "node:fs/promises";
import { join } from "node:path";
import { pipeline } from "node:stream/promises";
import { z } from "zod";
import { type BuildTemplateRequest, SCRATCH, parseArchitecture } from "../../../domain/index.ts";
import { changeArchive } from "../../../formats/archives.ts";
import { normalizedReference, parseReference } from "../../../formats/oci/reference.ts";
import type { ParentImage } from "../../dockerfile/scope.ts";
import { createWaitNotice } from "../../api/registry-wait.ts";
import {
  type TranslateOptions,
  dependsOnPlatform,
  listImages,
} from "../../dockerfile/translate.ts";
import { fetchFirstArchitecture } from "../../api/node-architectures.ts";
import { runTar } from "../../../system/tar-program.ts";
import { unsupported } from "../options/container-config.ts";
import type { Engine, EngineRoutes } from "../engine.ts";
import { DockerError } from "../protocol/errors.ts";
import type { Exchange, Query } from "../protocol/exchange.ts";
import { parseFields } from "../protocol/field-names.ts";
import { toDockerId, toImageId } from "../protocol/ids.ts";
import {
  type BuildContext,
  IMAGE_OPTIONS,
  type ImageBuild,
  buildImage,
} from "../images/image-build.ts";
import { listOptionNotes, readClassicOptions } from "../options/build-options.ts";
import {
  findImage,
  findPlatform,
  pullImage,
  readJsonHeader,
  shortName,
  withErrorLine,
} from "../images/images.ts";
import { loginSchema } from "../images/logins.ts";
import { toMemory } from "../options/sandbox-request.ts";
import { withScratchFolder } from "../scratch-folder.ts";
import { readBuildFile } from "../../dockerfile/build-files.ts";

const pairsSchema = z.record(z.string(), z.string());

const readPairs = (call: Query, name: string) =>
  parseFields(pairsSchema, call.text(name), `the parameter ${name}`);

interface DockerfileBuild extends Pick<ImageBuild, "stepOptions" | "offersSecret"> {
  readonly context: BuildContext & { readonly dockerfile: string };
  readonly names: readonly string[];
  readonly print: (line: string) => void;
  readonly findLogin: (host: string) => Promise<object>;
  /** Returns the image that stands for a name in the Dockerfile. */
  readonly resolveName?: (name: string, architecture: string) => Promise<string>;
  /** Called when the request has proved valid. */
  readonly onStart?: () => void;
}

/** Finds or pulls the images that the Dockerfile names, with the client's logins. */
async function findParents(
  engine: Engine,
  call: Query,
  { findLogin, resolveName, print }: DockerfileBuild,
  text: string,
  options: TranslateOptions,
) {
  const parents = new Map<string, ParentImage & { readonly template: string }>();
  // An image's ENV or ONBUILD can name further stages, so each result may change the list.
  for (;;) {
    const name = listImages(text, { ...options, parents }).find(
      ({ image }) => image !== SCRATCH && !parents.has(image),
    )?.image;
    if (!name) return parents;
    const source = (await resolveName?.(name, options.architecture)) ?? name;
    let image = await findImage(engine.client, source);
    const isOther =
      findPlatform(call) !== undefined && image?.config.architecture !== options.architecture;
    if (image === undefined || ((call.flag("pull") || isOther) && image.source !== undefined)) {
      const reference = parseReference(source);
      const login = reference.kind === "registry" ? await findLogin(reference.host) : {};
      const onWait = createWaitNotice(engine.io.clock, print);
      image = await pullImage(engine, call, source, login, { onWait });
    }
    const { env, shell = [], on_build = [] } = image.config;
    parents.set(name, { env, shell, on_build, template: image.template_id });
  }
}

/** @returns the folder with the files */
export async function unpackContext(
  archive: AsyncIterable<Uint8Array>,
  scratch: string,
): Promise<string> {
  // The archive may set the mode of its own folder, which must stay private.
  const dir = join(scratch, "context");
  await mkdir(dir);
  await runTar(["-x", "-p", "--no-same-owner", "-f", "-", "-C", dir], ({ input, output }) => {
    output.resume();
    return pipeline(
      changeArchive(archive, (entry) => entry),
      input,
    );
  });
  return dir;
}

/** @returns the template's id */
export async function buildDockerfile(
  engine: Engine,
  call: Query,
  wanted: DockerfileBuild,
): Promise<string> {
  const { context, print } = wanted;
  const { dockerfile, file } = context;
  if (!existsSync(dockerfile))
    throw new DockerError(400, `Cannot locate specified Dockerfile: ${file}`);
  const text = await readBuildFile(dockerfile, "the Dockerfile");
  const platform =
    findPlatform(call) ?? parseArchitecture(/^FROM\s+--platform=(\S+)/im.exec(text)?.[1] ?? "");
  const options = {
    ...IMAGE_OPTIONS,
    architecture: platform ?? (await fetchFirstArchitecture(engine.client)),
    file,
    target: call.text("target") || undefined,
    buildArgs: new Map(Object.entries(readPairs(call, "buildargs"))),
  };
  wanted.onStart?.();

  const parents = await findParents(engine, call, wanted, text, options);
  for (const note of listOptionNotes(call)) print(`note: ${note}`);
  const complete = ({ memory, image_changes, ...request }: BuildTemplateRequest) => ({
    ...request,
    platform: dependsOnPlatform(text) ? options.architecture : platform,
    force: call.flag("nocache"),
    memory: call.flag("memory") ? toMemory(Number(call.text("memory"))) : memory,
    image_changes: {
      ...image_changes,
      labels: { ...image_changes?.labels, ...readPairs(call, "labels") },
    },
  });
  return buildImage(engine, call, { ...wanted, text, options, parents, complete });
}

async function build(engine: Engine, call: Exchange, scratch: string): Promise<void> {
  if (call.text("version") === "2")
    throw new DockerError(
      400,
      `${unsupported("BuildKit without buildx").message}: install buildx, or set DOCKER_BUILDKIT=0`,
    );
  const stepOptions = readClassicOptions(call);
  const names = call.url.searchParams.getAll("t").filter((name) => name !== "");
  for (const name of names) parseReference(name);
  const dir = await unpackContext(call.request, scratch);
  const file = call.text("dockerfile") || "Dockerfile";
  const dockerfile = join(dir, join("/", file));
  const print = (line: string) => void (call.flag("q") || call.line({ stream: `${line}\n` }));
  const logins = Object.entries(
    readJsonHeader(call, "x-registry-config", z.record(z.string(), loginSchema)),
  );
  const toHost = (server: string) =>
    server.replace(/^https?:\/\/|\/.*/g, "").replace(/^index\.(?=docker\.io$)/, "");
  const templateId = await buildDockerfile(engine, call, {
    context: { dir, dockerfile, file },
    names,
    print,
    stepOptions,
    findLogin: async (host) => logins.find(([server]) => toHost(server) === host)?.[1] ?? {},
    onStart: () => call.begin(),
  });
  const ID = toImageId(templateId);
  await call.line(call.flag("q") ? { stream: `${ID}\n` } : { aux: { ID } });
  print(`Successfully built ${toDockerId(templateId).slice(0, 12)}`);
  for (const name of names)
    print(`Successfully tagged ${shortName(normalizedReference(parseReference(name)))}`);
}

export const buildRoutes: EngineRoutes = {
  "POST /build": (engine, call) =>
    withErrorLine(call, () => withScratchFolder(engine, (dir) => build(engine, call, dir))),
};
