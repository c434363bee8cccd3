/** Runs a request for BuildKit's Dockerfile frontend as a classic build. */
import { existsSync } from "node:fs";
import { mkdtemp } from "node:fs/promises";
import { join, posix } from "node:path";
import { parseReference } from "../../../formats/oci/reference.ts";
import { readTextFile } from "../../../system/text-file.ts";
import type { ContextCopy } from "../../dockerfile/plan.ts";
import { buildDockerfile, unpackContext } from "../routes/build-routes.ts";
import { unsupported } from "../options/container-config.ts";
import type { Engine } from "../engine.ts";
import type { Query } from "../protocol/exchange.ts";
import { IMAGE_OPTIONS, buildImage } from "../images/image-build.ts";
import { hasLinkedSource, listFollowPaths } from "./context-selection.ts";
import type { GrpcClient } from "./grpc.ts";
import { fetchFolder, fetchLogin, fetchUpload } from "./session.ts";

type Options = ReadonlyMap<string, string>;

interface Solve {
  readonly options: Options;
  readonly exporters: readonly { readonly type: string; readonly options: Options }[];
  /** @param id default: the build's own session */
  readonly getSession: (id?: string) => Promise<GrpcClient>;
  readonly print: (line: string) => void;
  readonly signal: AbortSignal;
}

const HONOURED =
  /^(filename|dockerfilekey|target|platform|no-cache|image-resolve-mode|shm-size|context|(build-arg|label|context|local-sessionid):.*)$/s;
/** Hints for BuildKit's cache and history. */
const IGNORED = /^(cache-from|cache-imports|frontend\.caps|(vcs|sharedkey):.*)$/s;
const FLAGS = new Map(
  Object.entries({
    "add-hosts": "--add-host",
    "force-network-mode": "--network",
    requestid: "--call",
  }),
);
const UPLOAD_URL = "http://buildkit-session/";

/** @returns the image's names @throws DockerError for what the builder cannot do */
function checkRequest({ options, exporters }: Solve): string[] {
  for (const name of options.keys()) {
    if (!HONOURED.test(name) && !IGNORED.test(name))
      throw unsupported(`the option ${FLAGS.get(name) ?? name} of a build`);
  }
  if (options.get("context")?.startsWith(UPLOAD_URL) === false)
    throw unsupported("a URL as a build's context");
  const names = exporters.flatMap(({ type, options: own }) => {
    if (type !== "moby" || own.get("push") === "true")
      throw unsupported("an output other than --load");
    return own.get("name")?.split(",") ?? [];
  });
  for (const name of names) parseReference(name);
  return names;
}

/** Returns the parameters that `POST /build` would have. */
function toQuery({ options, signal }: Solve): Query {
  const collect = (prefix: string) =>
    JSON.stringify(
      Object.fromEntries(
        [...options]
          .filter(([name]) => name.startsWith(prefix))
          .map(([name, value]) => [name.slice(prefix.length), value]),
      ),
    );
  const texts: Record<string, string | undefined> = {
    target: options.get("target"),
    platform: options.get("platform"),
    buildargs: collect("build-arg:"),
    labels: collect("label:"),
  };
  const flags: Record<string, boolean> = {
    nocache: options.has("no-cache"),
    pull: options.get("image-resolve-mode") === "pull",
    shmsize: options.has("shm-size"),
  };
  return { signal, text: (name) => texts[name] ?? "", flag: (name) => flags[name] ?? false };
}

/** The client expects the patterns without comments and in their shortest form. */
async function readPatterns(path: string | undefined): Promise<string[]> {
  if (path === undefined) return [];
  return (await readTextFile(path, "the .dockerignore")).split(/\r\n?|\n/).flatMap((line) => {
    const [, negation = "", pattern] = /^\s*(!?)\s*(.*?)\s*$/.exec(line) ?? [];
    if (!pattern || line.startsWith("#")) return [];
    return negation + posix.normalize(pattern).replace(/^\/(?=.)|(?<=.)\/$/g, "");
  });
}

/** @returns the template's id */
export async function solveDockerfile(
  engine: Engine,
  solve: Solve,
  scratch: string,
): Promise<string> {
  const { options, getSession, print } = solve;
  const [names, query] = [checkRequest(solve), toQuery(solve)];
  const fetchLocal = async (name: string, selection: Parameters<typeof fetchFolder>[3]) => {
    const dir = join(await mkdtemp(join(scratch, "folder-")), "files");
    await fetchFolder(
      await getSession(options.get(`local-sessionid:${name}`)),
      name,
      dir,
      selection,
    );
    return dir;
  };
  /** Ignored and unused files may be large or unreadable, so they stay with the client. */
  const fetchContext = async (
    name: string,
    copies?: readonly ContextCopy[],
    ...ignoreFiles: string[]
  ) => {
    const paths = copies && listFollowPaths(copies);
    if (paths?.length === 0) return mkdtemp(join(scratch, "folder-"));
    const own = join(await fetchLocal(name, { followpaths: [".dockerignore"] }), ".dockerignore");
    const excluded = {
      "exclude-patterns": await readPatterns([...ignoreFiles, own].find(existsSync)),
    };
    if (copies !== undefined && paths !== undefined) {
      const dir = await fetchLocal(name, { ...excluded, followpaths: [".dockerignore", ...paths] });
      if (!(await hasLinkedSource(dir, copies))) return dir;
    }
    return fetchLocal(name, excluded);
  };

  const [file, url] = [options.get("filename") || "Dockerfile", options.get("context")];
  const unpacked =
    url && (await unpackContext(fetchUpload(await getSession(), new URL(url)), scratch));
  const dockerfileDir =
    unpacked && !options.has("dockerfilekey")
      ? unpacked
      : await fetchLocal("dockerfile", { followpaths: [file, `${file}.dockerignore`] });
  const dockerfile = join(dockerfileDir, join("/", file));
  const dir =
    unpacked ||
    ((copies: readonly ContextCopy[]) =>
      fetchContext("context", copies, `${dockerfile}.dockerignore`));

  const text = existsSync(dockerfile) ? await readTextFile(dockerfile, "the Dockerfile") : "";
  if (/--mount=\S*type=secret/.test(text))
    print("note: docker's --secret has no effect: the mounts use those of docker-api --secret");
  for (const [, stage = ""] of text.matchAll(/^\s*FROM\s.*\sAS\s+(\S+)/gim)) {
    if (options.has(`context:${stage.toLowerCase()}`))
      throw unsupported(`a build context that replaces the stage ${stage}`);
  }

  /** A folder of `--build-context` becomes an image with its files. */
  const resolveName = async (name: string, platform: string): Promise<string> => {
    const source = options.get(
      `context:${name.replace(/^docker\.io\/(library\/)?|:latest$/g, "")}`,
    );
    if (source === undefined) return name;
    const [, kind, rest = ""] = /^(docker-image:\/\/|local:)(.*)/s.exec(source) ?? [];
    if (kind === undefined) throw unsupported(`the build context ${source}`);
    if (kind !== "local:") return rest;
    return buildImage(engine, query, {
      text: "FROM scratch\nCOPY . /",
      options: { ...IMAGE_OPTIONS, file: name },
      parents: new Map(),
      context: { dir: await fetchContext(rest), dockerfile: undefined, file: name },
      names: [],
      complete: (request) => ({ ...request, platform }),
    });
  };
  return buildDockerfile(engine, query, {
    context: { dir, dockerfile, file },
    names,
    print,
    resolveName,
    findLogin: async (host) => fetchLogin(await getSession(), host),
  });
}
