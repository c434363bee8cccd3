/** Reads templates and root filesystems from a CubeSandbox service (CubeMaster). */
import { unescape } from "node:querystring";
import { Agent, fetch as fetchWith, type Response } from "undici";
import { z } from "zod";
import { AppError, errorText, withTimeLimit } from "../../domain/index.ts";
import { realClock } from "../../system/clock.ts";
import { createConnector } from "../../images/source/connector.ts";

/** CubeMaster's usual port. */
const PORT = 8089;
const CONNECT_MS = 10_000;
const RESPONSE_TIMEOUT_MS = 60_000;
const OK = 200;
const NOT_FOUND = 130_404;
/** The service has no such file, or refuses the token that it gave out for it. */
const GONE: readonly number[] = [130_400, 130_401, NOT_FOUND, 130_593];
const GONE_STATUS: readonly number[] = [400, 401, 403, 404, 410];
/** Most bytes of an error response that are read to find its reason. */
const REASON_BYTES = 65_536;

/** The service leaves out what is empty. */
const text = z
  .string()
  .nullish()
  .transform((value) => value ?? "");
const count = z
  .number()
  .nullish()
  .transform((value) => value ?? 0);
const listSchema = <T extends z.ZodType>(item: T) =>
  z
    .array(item)
    .nullish()
    .transform((value) => value ?? []);

const envelopeSchema = z.looseObject({
  ret: z.looseObject({ ret_code: z.number(), ret_msg: text }),
});

const listedSchema = z.looseObject({
  template_id: z.string(),
  instance_type: text,
  status: text,
  last_error: text,
  display_name: text,
  created_at: text,
  image_info: text,
  job_id: text,
});
export type ListedTemplate = z.infer<typeof listedSchema>;

const templateSchema = listedSchema.extend({
  create_request: z.record(z.string(), z.unknown()).nullish(),
  cube_egress_ca_baked: z.boolean().nullish(),
  cube_egress_ca_fingerprint: text,
  cube_egress_ca_targets_written: count,
});
export type OldTemplate = z.infer<typeof templateSchema>;

const artifactSchema = z.looseObject({
  source_image_ref: text,
  source_image_digest: text,
  ext4_sha256: text,
  ext4_size_bytes: count,
  writable_layer_size: text,
  status: text,
  last_error: text,
});
export type OldArtifact = z.infer<typeof artifactSchema>;

export interface ArtifactName {
  readonly id: string;
  readonly token: string;
}

/** Bytes of a root filesystem, from `start` on. */
export interface ArtifactStream {
  readonly start: number;
  readonly body: AsyncIterable<Uint8Array>;
}

export interface CubeService {
  /** The address as messages name it. */
  readonly name: string;
  /** @throws AppError config_invalid if another service responds; daemon_unreachable */
  templates(): Promise<ListedTemplate[]>;
  /** @throws AppError template_not_found, fetch_failed */
  template(id: string): Promise<OldTemplate>;
  /** Returns what the service knows of a root filesystem; undefined if nothing. */
  artifact(id: string): Promise<OldArtifact | undefined>;
  /** Returns the kind of work that made the template; blank if the service has forgotten it. */
  operation(jobId: string): Promise<string>;
  /**
   * Requests the bytes from `from` on. The service may send all of them.
   * @throws AppError artifact_source_missing when it doesn't have them, artifact_corrupt when it
   * has fewer; other errors may be transient
   */
  download(artifact: ArtifactName, from: number, signal: AbortSignal): Promise<ArtifactStream>;
}

/**
 * Reads an address as people write it: with or without scheme, port, path `/cube` and login.
 * @throws AppError invalid_request
 */
export function serviceAddress(given: string): { base: string; authorization?: string } {
  const hasScheme = /^[a-z][a-z0-9+.-]*:\/\//i.test(given.trim());
  const full = hasScheme ? given.trim() : `http://${given.trim()}`;
  const url = URL.canParse(full) ? new URL(full) : undefined;
  if (url === undefined || !/^https?:$/.test(url.protocol) || url.hostname === "") {
    throw new AppError(
      "invalid_request",
      `${JSON.stringify(given)} is not the address of a service, such as http://10.0.0.5:${PORT}`,
    );
  }
  // A URL leaves out port 80, also where it was typed.
  if (!hasScheme && !/^[^/]*:\d+(?:\/|$)/.test(given.trim())) url.port = String(PORT);
  // Leaves a `%` that begins no escape as it is: passwords are pasted unencoded.
  const login = `${unescape(url.username)}:${unescape(url.password)}`;
  const path = url.pathname.replace(/(?<!\/)\/+$/, "").replace(/\/cube(?:\/.*)?$/, "");
  return {
    base: `${url.origin}${path}`,
    ...(login === ":" ? {} : { authorization: `Basic ${Buffer.from(login).toString("base64")}` }),
  };
}

const describeError = (
  name: string,
  { ret_code, ret_msg }: { ret_code: number; ret_msg: string },
) => `${name} responded: ${ret_msg || "no reason"} (${ret_code})`;

const parsed = (body: string): unknown => {
  try {
    return JSON.parse(body) as unknown;
  } catch {
    return undefined;
  }
};

/** @param interrupted aborts every call */
export function openCubeService(
  given: string,
  interrupted: AbortSignal,
  sendRequest = fetchWith,
): CubeService {
  const { base: name, authorization } = serviceAddress(given);
  const headers = {
    "accept-encoding": "identity",
    ...(authorization === undefined ? {} : { authorization }),
  };
  const dispatcher = new Agent({ connect: createConnector({ timeout: CONNECT_MS }) });
  const wrongServiceError = (cause?: unknown): AppError =>
    new AppError("config_invalid", `${name} does not respond like CubeSandbox`, {
      cause,
      meta: { hint: `give the address of CubeMaster, whose port is ${PORT} unless it was changed` },
    });

  const send = async (
    path: string,
    query: Record<string, string>,
    options: { readonly signal: AbortSignal; readonly range?: string },
  ) => {
    const { signal, range } = options;
    const search = new URLSearchParams(query).toString();
    const url = `${name}/cube/${path}${search === "" ? "" : `?${search}`}`;
    const sent = range === undefined ? headers : { ...headers, range };
    return sendRequest(url, { headers: sent, signal, dispatcher });
  };

  /** Every response has status 200 and says in its body whether it is an error. */
  const request = async (path: string, query: Record<string, string> = {}) => {
    const receive = async (signal: AbortSignal) => (await send(path, query, { signal })).text();
    const toError = () => new Error("the time is over");
    const limit = { clock: realClock, ms: RESPONSE_TIMEOUT_MS, signal: interrupted, toError };
    const body = await withTimeLimit(receive, limit).catch((cause: unknown) => {
      interrupted.throwIfAborted();
      throw new AppError("daemon_unreachable", `${name} does not respond: ${errorText(cause)}`, {
        meta: { hint: "check the address, and that CubeMaster runs there" },
      });
    });
    const envelope = envelopeSchema.safeParse(parsed(body));
    if (!envelope.success) throw wrongServiceError(envelope.error);
    return envelope.data;
  };
  const read = <T extends z.ZodType>(schema: T, value: unknown): z.infer<T> => {
    const result = schema.safeParse(value);
    if (result.success) return result.data;
    throw wrongServiceError(result.error);
  };
  const assertDone = ({ ret }: z.infer<typeof envelopeSchema>): void => {
    if (ret.ret_code !== OK) throw new AppError("fetch_failed", describeError(name, ret));
  };

  return {
    name,
    async templates() {
      const response = await request("template");
      assertDone(response);
      return read(listSchema(listedSchema), response["data"]);
    },
    async template(id) {
      const response = await request("template", { template_id: id, include_request: "true" });
      if (response.ret.ret_code === NOT_FOUND) {
        throw new AppError("template_not_found", describeError(name, response.ret));
      }
      assertDone(response);
      return read(templateSchema, response);
    },
    async artifact(id) {
      const response = await request("rootfs-artifact", { artifact_id: id });
      if (GONE.includes(response.ret.ret_code)) return undefined;
      assertDone(response);
      const job = read(
        z.looseObject({ artifact: artifactSchema.nullish() }).nullish(),
        response["job"],
      );
      return job?.artifact ?? undefined;
    },
    async operation(jobId) {
      if (jobId === "") return "";
      const response = await request("template/from-image", { job_id: jobId });
      if (GONE.includes(response.ret.ret_code)) return "";
      assertDone(response);
      return read(z.looseObject({ operation: text }).nullish(), response["job"])?.operation ?? "";
    },
    async download({ id, token }, from, signal) {
      const response = await send(
        "template/artifact/download",
        { artifact_id: id, token },
        { signal, ...(from === 0 ? {} : { range: `bytes=${from}-` }) },
      );
      const { body, status } = response;
      if (status === 416) {
        throw new AppError("artifact_corrupt", `the root filesystem ${id} has only ${from} bytes`);
      }
      const isFile = /^application\/octet-stream/i.test(response.headers.get("content-type") ?? "");
      if (body === null || (status !== 200 && status !== 206) || !isFile) {
        throw await refusedDownload(name, id, response);
      }
      const [, start = "0"] =
        /^bytes (\d+)-/.exec(response.headers.get("content-range") ?? "") ?? [];
      // Locks the body, because Node.js cancels an unlocked body when it collects the response.
      return { start: status === 206 ? Number(start) : 0, body: body.values() };
    },
  };
}

/** Errors arrive as JSON, with status 200 or a real one, and from some releases without a body. */
async function refusedDownload(name: string, id: string, response: Response): Promise<Error> {
  const said = (await readBodyStart(response)).trim();
  const envelope = envelopeSchema.safeParse(parsed(said));
  const { status } = response;
  const reason = envelope.success
    ? describeError(name, envelope.data.ret)
    : `${name} responded with status ${status} and no file`;
  const isGone = envelope.success
    ? GONE.includes(envelope.data.ret.ret_code)
    : status === 200 || GONE_STATUS.includes(status);
  return isGone
    ? new AppError("artifact_source_missing", `the root filesystem ${id} is gone: ${reason}`)
    : new Error(reason);
}

async function readBodyStart(response: Response): Promise<string> {
  const parts: Uint8Array[] = [];
  let size = 0;
  for await (const part of (response.body ?? []) as AsyncIterable<Uint8Array>) {
    parts.push(part);
    size += part.length;
    if (size >= REASON_BYTES) break;
  }
  return Buffer.concat(parts).toString("utf8");
}
