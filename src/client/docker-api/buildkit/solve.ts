/** Runs a request for BuildKit's Dockerfile frontend as a classic build. */
import { existsSync } from "node:fs";
import { mkdtemp } from "node:fs/promises";
import { join, posix } from "node:path";
import type { ContextCopy } from "../../dockerfile/plan.ts";
import { buildDockerfile, unpackContext } from "../routes/build-routes.ts";
import { readBuildKitOptions } from "../options/build-options.ts";
import { unsupported } from "../options/container-config.ts";
import type { Engine } from "../engine.ts";
import type { Query } from "../protocol/exchange.ts";
import { IMAGE_OPTIONS, buildImage } from "../images/image-build.ts";
import { hasLinkedSource, listFollowPaths } from "./context-selection.ts";
import type { GrpcClient } from "./grpc.ts";
import { findLinkedRef } from "./linked-builds.ts";
import { fetchFolder, fetchLogin, fetchUpload, offersSecret } from "./session.ts";
import { readBuildFile, readIgnoreFile } from "../../dockerfile/build-files.ts";
import { readInstructions } from "../../dockerfile/instructions.ts";
import { splitWords } from "../../dockerfile/words.ts";

type Options = ReadonlyMap<string, string>;

interface Solve {
  readonly options: Options;
  readonly names: readonly string[];
  /** Waits for another build of the same client. @returns its template's id */
  readonly awaitBuild: (ref: string) => Promise<string>;
  /** @param id default: the build's own session */
  readonly getSession: (id?: string) => Promise<GrpcClient>;
  readonly print: (line: string) => void;
  readonly signal: AbortSignal;
}

const HONOURED =
  /^(filename|dockerfilekey|target|platform|no-cache|image-resolve-mode|shm-size|add-hosts|ulimit|force-network-mode|context|(input-metadata|build-arg|label|context|local-sessionid):.*)$/s;
/** Hints for BuildKit's cache and history. */
const IGNORED = /^(cache-from|cache-imports|frontend\.caps|(vcs|sharedkey):.*)$/s;
const UPLOAD_URL = "http://buildkit-session/";

/** @throws DockerError for what the builder cannot do */
function checkRequest(options: Options): void {
  const call = options.get("requestid")?.replace(/^frontend\./, "");
  if (call !== undefined)
    throw unsupported(`the option ${call === "lint" ? "--check" : `--call=${call}`} of a build`);
  for (const name of options.keys()) {
    if (!HONOURED.test(name) && !IGNORED.test(name))
      throw unsupported(`the option ${name} of a build`);
  }
  if (options.get("context")?.startsWith(UPLOAD_URL) === false)
    throw unsupported("a URL as a build's context");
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
    networkmode: options.get("force-network-mode"),
    shmsize: options.get("shm-size"),
    cachefrom: options.get("cache-imports") ?? options.get("cache-from"),
    buildargs: collect("build-arg:"),
    labels: collect("label:"),
  };
  const flags: Record<string, boolean> = {
    nocache: options.has("no-cache"),
    pull: options.get("image-resolve-mode") === "pull",
  };
  return { signal, text: (name) => texts[name] ?? "", flag: (name) => flags[name] ?? false };
}

/** The client expects the patterns without comments and in their shortest form. */
async function readPatterns(path: string | undefined): Promise<string[]> {
  if (path === undefined) return [];
  return (await readIgnoreFile(path)).lines.flatMap((line) => {
    const [, negation = "", pattern] = /^(!?)\s*(.*)/s.exec(line.trim()) ?? [];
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
  const { options, names, getSession, print } = solve;
  checkRequest(options);
  const [stepOptions, query] = [readBuildKitOptions(options), toQuery(solve)];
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

  const text = existsSync(dockerfile) ? await readBuildFile(dockerfile, "the Dockerfile") : "";
  const { escape, instructions } = readInstructions(text, () => undefined);
  for (const { name, rest } of instructions) {
    const [, , stage] = name === "FROM" ? splitWords(rest, escape) : [];
    if (stage !== undefined && options.has(`context:${stage.toLowerCase()}`))
      throw unsupported(`a build context that replaces the stage ${stage}`);
  }

  /** A folder of `--build-context` becomes an image with its files. */
  const resolveName = async (name: string, platform: string): Promise<string> => {
    const source = options.get(
      `context:${name.replace(/^docker\.io\/(library\/)?|:latest$/g, "")}`,
    );
    if (source === undefined) return name;
    const linked = findLinkedRef(options, source);
    if (linked !== undefined) return solve.awaitBuild(linked);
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
    stepOptions,
    offersSecret: async (name) => offersSecret(await getSession(), name),
    findLogin: async (host) => fetchLogin(await getSession(), host),
  });
}
