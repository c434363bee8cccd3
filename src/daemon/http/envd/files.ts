/** `/files`: reads a file, and takes uploads while they arrive. */
import { posix } from "node:path";
import { pipeline } from "node:stream/promises";
import type { Readable } from "node:stream";
import { createGunzip } from "node:zlib";
import { attachment, isAppError, type GuestContent } from "../../../domain/index.ts";
import { freeAfterUse, requireWhole, sendParts } from "../kit/bulk-body.ts";
import { parseRange, type RangeChoice } from "../kit/range.ts";
import { sendJson, SAFE_HEADERS } from "./responses.ts";
import { composeFiles } from "./compose.ts";
import { readChunks } from "./connect.ts";
import { METADATA_PREFIX } from "./entries.ts";
import { guestErrno, isFullDisk, toRpcError, RpcError, toHttpStatus } from "./errors.ts";
import type { GuestCall } from "./guest-call.ts";
import { readForm, type FormFile, type FormProblem } from "../kit/multipart.ts";
import { pathFor, findUser, type CallUser } from "./user.ts";

const FILE_FIELD = "file";
const METADATA_HEADER = "x-metadata-";
/** Limits of the file systems: of a name with our prefix, and of everything together. */
const KEY_BYTES = 246;
const METADATA_BYTES = 4_096;

const callUser = ({ access, defaults, url }: GuestCall): Promise<CallUser> =>
  findUser(access, defaults, url.searchParams.get("username") ?? "");

/** A file of unknown size is sent whole. An empty one has a length all the same. */
function responseHead(
  { sizeBytes, modifiedMs }: GuestContent,
  { path, choice }: { readonly path: string; readonly choice: RangeChoice },
) {
  const name = posix.basename(path);
  const range = choice.kind === "range" ? choice.range : undefined;
  const length = range === undefined ? sizeBytes : range.end - range.start + 1;
  return {
    status: range === undefined ? 200 : 206,
    length,
    headers: {
      ...SAFE_HEADERS,
      "content-type": "application/octet-stream",
      "content-disposition": attachment(name),
      "last-modified": new Date(modifiedMs).toUTCString(),
      "accept-ranges": "bytes",
      ...(range === undefined
        ? {}
        : { "content-range": `bytes ${range.start}-${range.end}/${sizeBytes}` }),
    },
  };
}

async function download(call: GuestCall): Promise<void> {
  const { access, request, response, url } = call;
  const path = pathFor(url.searchParams.get("path") ?? "", await callUser(call));
  let file = await access.open(path);
  const requested = request.headers["if-range"] === undefined ? (request.headers.range ?? "") : "";
  const choice = parseRange(requested, file.sizeBytes);
  if (choice.kind === "unsatisfiable" && file.sizeBytes > 0) {
    await file.bytes.return();
    response.writeHead(416, { ...SAFE_HEADERS, "content-range": `bytes */${file.sizeBytes}` });
    return void response.end();
  }
  const { status, headers, length } = responseHead(file, { path, choice });
  if (choice.kind === "range" && choice.range.start > 0) {
    await file.bytes.return();
    file = await access.open(path, { offset: choice.range.start });
  }
  if (request.method === "HEAD") {
    await file.bytes.return();
    response.writeHead(status, { ...headers, "content-length": length });
    return void response.end();
  }
  // Files of the kernel seem to be empty.
  const first = length === 0 ? await file.bytes.next() : undefined;
  if (first?.done === true) {
    response.writeHead(status, { ...headers, "content-length": 0 });
    return void response.end();
  }
  response.writeHead(status, length === 0 ? headers : { ...headers, "content-length": length });
  if (first !== undefined) response.write(first.value);
  await sendParts(file.bytes, response, length === 0 ? undefined : length);
}

/** @throws RpcError invalid_argument above the limits */
function metadataIn({ request }: GuestCall): Record<string, string> {
  const pairs = Object.entries(request.headers).flatMap(([name, value]) =>
    name.startsWith(METADATA_HEADER)
      ? [[name.slice(METADATA_HEADER.length), String(value)] as const]
      : [],
  );
  const bytes = pairs.reduce((sum, [key, value]) => sum + key.length + value.length, 0);
  if (bytes > METADATA_BYTES || pairs.some(([key]) => key === "" || key.length > KEY_BYTES)) {
    const what = `metadata may have ${METADATA_BYTES} bytes, and each key ${KEY_BYTES}`;
    throw new RpcError("invalid_argument", what);
  }
  return Object.fromEntries(pairs);
}

/** Replaces the file's whole metadata. */
async function keepMetadata(
  { access }: GuestCall,
  path: string,
  metadata: Readonly<Record<string, string>>,
): Promise<void> {
  const pairs = Object.entries(metadata).map(([key, value]) => [METADATA_PREFIX + key, value]);
  const attributes = Object.fromEntries(pairs) as Record<string, string>;
  try {
    await access.folders.setAttributes(path, METADATA_PREFIX, attributes);
  } catch (error) {
    // Some file systems have none.
    if (pairs.length > 0) throw error;
  }
}

const invalidForm = (problem: FormProblem, detail: string): RpcError =>
  new RpcError(
    "invalid_argument",
    problem === "content type"
      ? "the form's content type has no boundary"
      : `the form is not valid: ${detail}`,
  );

/** Yields the files of a form one at a time. @throws RpcError invalid_argument */
export async function* readFormFiles(
  body: Readable,
  contentType: string,
): AsyncGenerator<FormFile> {
  const source = readChunks(body)[Symbol.asyncIterator]();
  try {
    const options = { contentType, invalid: invalidForm, fileField: FILE_FIELD };
    for await (const part of readForm(source, options)) {
      if ("fileName" in part) yield part;
      else
        throw new RpcError(
          "invalid_argument",
          `the form's part ${JSON.stringify(part.name)} is no file: name it ${FILE_FIELD}`,
        );
    }
  } finally {
    // The rest has to arrive before the connection can be used again. Not awaited, because the
    // source may be waiting for a client that is waiting for the response.
    const discardRest = () => void body.resume();
    void source.return?.().then(discardRest, discardRest);
  }
}

async function upload(call: GuestCall): Promise<void> {
  const { access, request, response, url } = call;
  const user = await callUser(call);
  const metadata = metadataIn(call);
  const requested = url.searchParams.get("path") ?? "";
  const type = request.headers["content-type"] ?? "";
  const encoding = request.headers["content-encoding"] ?? "identity";
  if (encoding !== "identity" && encoding !== "gzip") {
    throw new RpcError(
      "invalid_argument",
      `Content-Encoding ${encoding} is not supported: use gzip`,
    );
  }
  const written: object[] = [];
  const paths = new Set<string>();
  const put = async (name: string, content: AsyncIterable<Uint8Array>): Promise<void> => {
    if (name === "") throw new RpcError("invalid_argument", "the file has no path");
    const path = pathFor(name, user);
    if (paths.has(path)) {
      throw new RpcError(
        "invalid_argument",
        `the form has several files for ${path}; only the first was written`,
      );
    }
    paths.add(path);
    await access.write(path, content, { user: user.wanted });
    await keepMetadata(call, path, metadata);
    const more = Object.keys(metadata).length === 0 ? {} : { metadata };
    written.push({ name: posix.basename(path), type: "file", path, ...more });
  };
  const isZipped = encoding === "gzip";
  const body = isZipped ? createGunzip() : request;
  if (isZipped) pipeline(request, body as ReturnType<typeof createGunzip>).catch(() => undefined);
  try {
    if (type.toLowerCase().startsWith("multipart/form-data")) {
      for await (const file of readFormFiles(body, type))
        await put(requested || file.fileName, file.content);
    } else await put(requested, requireWhole(freeAfterUse(readChunks(body)), request));
  } finally {
    body.resume();
  }
  if (written.length === 0) throw new RpcError("invalid_argument", "the form has no file");
  sendJson(response, 200, written);
}

function statusFor(error: unknown): number {
  if (isFullDisk(error)) return 507;
  const isMissing = isAppError(error, "file_not_found") && guestErrno(error) !== 0;
  return isMissing ? 404 : toHttpStatus(toRpcError(error).code);
}

export async function serveFiles(call: GuestCall): Promise<void> {
  const { request, response } = call;
  try {
    if (call.url.pathname === "/files/compose") await composeFiles(call);
    else if (request.method === "POST") await upload(call);
    else if (request.method === "GET" || request.method === "HEAD") await download(call);
    else sendJson(response, 405, { code: 405, message: "/files takes GET and POST" });
  } catch (error) {
    call.audit.record(error);
    const code = statusFor(error);
    sendJson(response, code, { code, message: toRpcError(error).message });
  }
}
