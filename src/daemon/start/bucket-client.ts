/** Speaks S3, with the proxies and the CAs of pulls. Follows no redirect. */
import { createHash, getFips } from "node:crypto";
import type { SecureContext } from "node:tls";
import { S3mini } from "s3mini";
import { fetch as fetchWith, type Dispatcher, type RequestInit } from "undici";
import {
  backoffMs,
  errorText,
  untilAborted,
  type Clock,
  type Log,
  type Random,
} from "../../domain/index.ts";
import type { ObjectStore } from "../control/bucket/object-store.ts";
import type { Config } from "../host/config.ts";
import { findProxy, readProxies } from "../../system/outgoing/proxies.ts";
import { ProxyError } from "../../system/outgoing/proxy-error.ts";
import { AUTHORITY_ADVICE, CERTIFICATE_ERRORS, errorCode } from "../../system/tls-failures.ts";
import { createRoute } from "../../images/source/proxy-route.ts";
import { serverTrustPaths } from "../../images/source/search-paths.ts";
import { TrustStore } from "../../images/source/trust.ts";
import { readBucketCredentials } from "./bucket-secrets.ts";

const CONNECT_MS = 5_000;
const SILENCE_MS = 20_000;
/**
 * S3 responds with 503 for seconds while it scales, so retries last 12 to 24 s. A bucket that has
 * never responded, or has outlasted these retries, must not keep every further caller waiting.
 */
const ATTEMPTS = { whileWorking: 8, whileFailing: 3 };
const RETRY = { firstMs: 250, maxMs: 8_000 };
const PIECE_BYTES = 64 * 1024;
const HASH_BYTES_PER_TURN = 1024 ** 2;

const ADVICE: Readonly<Record<string, string>> = {
  AccessDenied: "the credentials must allow listing, reading, writing and deleting",
  InvalidAccessKeyId: "check the credentials",
  SignatureDoesNotMatch: "check the credentials and bucket_region",
  AuthorizationHeaderMalformed: "check bucket_region",
  PermanentRedirect: "check bucket_url and bucket_region",
  RequestTimeTooSkewed: "check this host's clock",
  NoSuchBucket: "create the bucket, or check bucket_url",
};

export interface BucketClientDeps {
  readonly config: Pick<
    Config,
    | "bucket_url"
    | "bucket_prefix"
    | "bucket_region"
    | "bucket_credentials_file"
    | "registry_ca_file"
    | "ca_file"
    | "proxy"
    | "no_proxy"
  >;
  readonly environment: Readonly<Record<string, string | undefined>>;
  /** Ends all requests. */
  readonly signal: AbortSignal;
  readonly clock: Clock;
  readonly random: Random;
  readonly log: Log;
}

/** The library does not export the class of its errors. */
const statusOf = (error: unknown): number | undefined =>
  error instanceof Error && "status" in error ? Number(error.status) : undefined;

const serviceCodeOf = (error: unknown): string =>
  error instanceof Error && "body" in error
    ? (/<Code>(\w{1,64})</.exec(String(error.body))?.[1] ?? "")
    : "";

const isMissingObject = (error: unknown): boolean =>
  statusOf(error) === 404 && serviceCodeOf(error) === "NoSuchKey";

function rootCause(error: unknown): unknown {
  return error instanceof Error && error.cause !== undefined ? rootCause(error.cause) : error;
}

/** A timeout is not repeated, because callers would wait for minutes. */
function isTransient(error: unknown): boolean {
  const status = statusOf(error);
  if (status === 400) return /^(BadDigest|RequestTimeout)$/.test(serviceCodeOf(error));
  if (status !== undefined) return (status >= 500 && status !== 501) || [408, 429].includes(status);
  const cause = rootCause(error);
  if (cause instanceof ProxyError) return cause.isTransient;
  const code = errorCode(cause);
  return /^(ECONNRESET|ECONNREFUSED|EPIPE|EAI_AGAIN|UND_ERR_SOCKET)$/.test(code);
}

function describeFailure(url: string, error: unknown): string {
  const status = statusOf(error);
  if (status !== undefined) {
    const code = serviceCodeOf(error);
    const advice = ADVICE[code] === undefined ? "" : `: ${ADVICE[code]}`;
    return `${`${url} responded with ${status} ${code}`.trimEnd()}${advice}`;
  }
  const cause = rootCause(error);
  const code = errorCode(cause);
  if (CERTIFICATE_ERRORS.test(code)) {
    return `the certificate of ${url} is not trusted (${code}): ${AUTHORITY_ADVICE}`;
  }
  return code === "" ? `${url}: ${errorText(cause)}` : `${url} cannot be reached (${code})`;
}

async function* splitIntoPieces(body: AsyncIterable<Uint8Array>): AsyncGenerator<Uint8Array> {
  for await (const bytes of body) {
    for (let at = 0; at < bytes.length; at += PIECE_BYTES)
      yield bytes.subarray(at, at + PIECE_BYTES);
  }
}

/** undici restarts `headersTimeout` with each piece. Otherwise it would limit a whole upload. */
const sendInPieces: Dispatcher.DispatcherComposeInterceptor = (dispatch) => (options, handler) => {
  if (options.method !== "PUT" || !options.body) return dispatch(options, handler);
  // `fetch` passes an iterable, which undici accepts although its types do not.
  const body: unknown = splitIntoPieces(options.body as AsyncIterable<Uint8Array>);
  return dispatch({ ...options, body: body as typeof options.body }, handler);
};

/** Object Lock demands a checksum, and MD5 is the only checksum that all servers know. */
async function toChecksumHeader(bytes: Uint8Array, clock: Clock): Promise<Record<string, string>> {
  // A host in FIPS mode has no MD5.
  const [algorithm, header] =
    getFips() === 1 ? ["sha256", "x-amz-checksum-sha256"] : ["md5", "content-md5"];
  const hash = createHash(algorithm);
  for (let at = 0; at < bytes.length; at += HASH_BYTES_PER_TURN) {
    if (at > 0) await clock.sleep(0);
    hash.update(bytes.subarray(at, at + HASH_BYTES_PER_TURN));
  }
  return { [header]: hash.digest("base64") };
}

/** @returns a function that gives the connections, and new ones when the authorities have changed */
function openRoutes({ config, environment, signal, log }: BucketClientDeps) {
  const trust = new TrustStore(serverTrustPaths(environment, config), log);
  const routes = new Map<SecureContext | undefined, Dispatcher>();
  signal.addEventListener("abort", () => {
    for (const route of routes.values()) route.destroy().catch(() => undefined);
  });
  return async (): Promise<Dispatcher> => {
    const url = new URL(config.bucket_url);
    const proxy = findProxy(readProxies(config, environment), url);
    const mayUseTls = url.protocol === "https:" || proxy !== undefined;
    const secureContext = mayUseTls ? await trust.contextFor(url.host) : undefined;
    const connect = { timeout: CONNECT_MS, ...(secureContext && { secureContext }) };
    const waits = { headersTimeout: SILENCE_MS, bodyTimeout: SILENCE_MS };
    const route =
      routes.get(secureContext) ??
      createRoute({ connect, ...waits, allowH2: false }, url.protocol, proxy).compose(sendInPieces);
    routes.set(secureContext, route);
    return route;
  };
}

/** Drops the library's `content-length`: `fetch` adds its own, and undici refuses a second one. */
export function fetchThrough(dispatcher: Dispatcher): typeof fetch {
  const send = (to: string, init: RequestInit & { readonly headers: Record<string, string> }) => {
    const { "content-length": _length, ...headers } = init.headers;
    return fetchWith(to, { ...init, headers, dispatcher, redirect: "manual" });
  };
  return send as unknown as typeof fetch;
}

/** @returns a function that reads the credentials anew. Its results share their connections. */
export function createBucketClient(deps: BucketClientDeps): () => Promise<ObjectStore> {
  const { config, environment, signal, clock, random } = deps;
  const { bucket_url: url, bucket_region: region } = config;
  const root = `${config.bucket_prefix}/`;
  const findRoute = openRoutes(deps);
  let isWorking = false;

  const retrying = async <T>(request: () => Promise<T>): Promise<T> => {
    const attempts = isWorking ? ATTEMPTS.whileWorking : ATTEMPTS.whileFailing;
    for (let attempt = 1; ; attempt++) {
      signal.throwIfAborted();
      try {
        const result = await untilAborted(request(), signal);
        isWorking = true;
        return result;
      } catch (error) {
        signal.throwIfAborted();
        if (attempt === attempts) isWorking = false;
        if (attempt === attempts || !isTransient(error))
          throw new Error(describeFailure(url, error));
        // Half of each pause is random, so that throttled nodes do not return together.
        const share = 0.5 + (random.bytes(1)[0] ?? 0) / 512;
        await clock.sleep(share * backoffMs(RETRY, attempt), { signal });
      }
    }
  };

  return async () => {
    const credentials = await readBucketCredentials(config.bucket_credentials_file, environment);
    const dispatcher = await findRoute();
    const s3 = new S3mini({
      ...credentials,
      endpoint: url,
      region,
      fetch: fetchThrough(dispatcher),
    });
    return {
      async put(name, bytes) {
        const checksum = await toChecksumHeader(bytes, clock);
        await retrying(async () => {
          const response = await s3.putObject(root + name, bytes, undefined, undefined, checksum);
          // Frees the connection.
          await response.arrayBuffer();
        });
      },
      get: (name, range) =>
        retrying(async () => {
          const { start = 0, length = 0 } = range ?? {};
          try {
            const response = await s3.getObjectRaw(root + name, !range, start, start + length);
            return new Uint8Array(await response.arrayBuffer());
          } catch (error) {
            // The range lies beyond the end of an object that was cut short.
            if (statusOf(error) === 416) return new Uint8Array();
            if (isMissingObject(error)) return undefined;
            throw error;
          }
        }),
      list: (prefix) =>
        retrying(async () => {
          const objects = await s3.listObjects("/", root + prefix);
          if (objects === null) throw new Error(`no such bucket: ${ADVICE["NoSuchBucket"] ?? ""}`);
          // Some servers list folders as objects.
          return objects.flatMap(({ Key }) => (Key.endsWith("/") ? [] : Key.slice(root.length)));
        }),
      async remove(name) {
        await retrying(() =>
          s3.deleteObject(root + name).catch((error: unknown) => {
            // Unlike S3, Google Cloud Storage reports that the object is gone.
            if (!isMissingObject(error)) throw error;
          }),
        );
      },
    };
  };
}
